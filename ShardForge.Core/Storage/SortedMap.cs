namespace ShardForge.Storage;

/// <summary>An immutable version of an ordered map of byte strings: a copy-on-write B+ tree whose versions share unchanged nodes.</summary>
/// <remarks>
/// <code>
/// root (inner) ─┬─ leaf  k1 v1 | k2 v2 | ...      entries in key order
///               └─ leaf  k7 v7 | ...              separator i: not above any key of child i, above all of child i-1
/// </code>
/// A snapshot or iterator is just a reference to a version, so readers take no lock. A writer copies the nodes from the root to the leaf it
/// changes, once per <see cref="SortedMapEditor"/> (path copying; Driscoll et al. 1989, as in LMDB). A node is removed when it is empty but
/// never merged, so deletes can leave underfull nodes. Threads: a version and its nodes never change once the editor has published them.
/// </remarks>
internal sealed class SortedMap
{
    internal SortedMap(SortedMapNode? root, int count, long bytes)
    {
        Root = root;
        Count = count;
        Bytes = bytes;
    }

    public static SortedMap Empty { get; } = new(null, 0, 0);

    public int Count { get; }

    /// <summary>The total size of all keys and values.</summary>
    public long Bytes { get; }

    internal SortedMapNode? Root { get; }

    /// <summary>Returns false if the key is absent. A present key may have a null value, whose meaning is up to the map's owner.</summary>
    public bool TryGet(ReadOnlySpan<byte> key, out byte[]? value) => TryGet(Root, key, out value);

    internal static bool TryGet(SortedMapNode? node, ReadOnlySpan<byte> key, out byte[]? value)
    {
        value = null;
        while (node is SortedMapInner inner)
            node = inner.Children[inner.ChildOf(key)];
        if (node is not SortedMapLeaf leaf || !leaf.TryFind(key, out int index))
            return false;
        value = leaf.Entries[index].Value;
        return true;
    }

    /// <summary>Whether any key lies in a range.</summary>
    public bool HasAny(KeyRange range)
    {
        if (Count == 0)
            return false;
        SortedMapCursor cursor = GetCursor();
        return cursor.ToFirstAtOrAfter(range.Start.Span) && range.Contains(cursor.Key);
    }

    /// <summary>The entries of a range, in key order or in reverse.</summary>
    public IEnumerable<SortedMapEntry> In(KeyRange range, bool reverse)
    {
        if (Count == 0)
            yield break;
        SortedMapCursor cursor = GetCursor();
        bool any = !reverse ? cursor.ToFirstAtOrAfter(range.Start.Span)
            : range.HasEnd ? cursor.ToLastBefore(range.End.Span) : cursor.ToLast();
        for (; any && range.Contains(cursor.Key); any = reverse ? cursor.ToPrevious() : cursor.ToNext())
            yield return new(cursor.Key, cursor.Value);
    }

    /// <summary>All entries, in key order.</summary>
    public SortedMapEntry[] ToArray()
    {
        if (Root is null)
            return [];
        SortedMapEntry[] entries = new SortedMapEntry[Count];
        CopyTo(Root, entries);
        return entries;
    }

    // Returns the unused rest of the target.
    private static Span<SortedMapEntry> CopyTo(SortedMapNode node, Span<SortedMapEntry> target)
    {
        if (node is SortedMapLeaf leaf)
        {
            leaf.Entries.AsSpan(0, leaf.Count).CopyTo(target);
            return target[leaf.Count..];
        }

        foreach (SortedMapNode child in ((SortedMapInner)node).Children.AsSpan(0, node.Count))
            target = CopyTo(child, target);
        return target;
    }

    public SortedMapCursor GetCursor() => new(this);
}

internal abstract class SortedMapNode(object owner)
{
    public const int WidthMax = 32;

    /// <summary>The number of entries in a leaf, or of children in an inner node. Never 0 for a node in a tree.</summary>
    public int Count { get; set; }

    /// <summary>
    /// The token of the editor that created the node. Only that editor may change the node, and only until it publishes the map.
    /// </summary>
    public object Owner { get; } = owner;
}

internal readonly record struct SortedMapEntry(byte[] Key, byte[]? Value);

internal sealed class SortedMapLeaf(object owner, int room = SortedMapNode.WidthMax) : SortedMapNode(owner)
{
    /// <summary>The initial capacity of a map's first leaf. Most transactions write no more keys than this.</summary>
    public const int FirstRoom = 6;

    private SortedMapEntry[] _entries = new SortedMapEntry[room];

    public SortedMapEntry[] Entries => _entries;

    /// <summary>Grows the leaf, if needed, to hold one more entry. Only the owning editor may call this.</summary>
    public void MakeRoom()
    {
        if (Count == _entries.Length)
            Array.Resize(ref _entries, WidthMax);
    }

    /// <summary>Finds the index of the key or, if the key is absent, of the first greater key.</summary>
    public bool TryFind(ReadOnlySpan<byte> key, out int index)
    {
        // Probe the last entry first, because bulk loads mostly insert ascending keys.
        int low = 0, high = Count;
        for (int middle = high - 1; low < high; middle = (low + high) >>> 1)
        {
            int order = key.SequenceCompareTo(Entries[middle].Key);
            if (order == 0)
            {
                index = middle;
                return true;
            }

            if (order < 0)
                high = middle;
            else
                low = middle + 1;
        }

        index = low;
        return false;
    }
}

internal sealed class SortedMapInner(object owner) : SortedMapNode(owner)
{
    public SortedMapNode[] Children { get; } = new SortedMapNode[WidthMax];

    /// <summary>The lower bound of each child's keys. The separator of child 0 is unused.</summary>
    public byte[][] Separators { get; } = new byte[WidthMax][];

    /// <summary>Returns the index of the child whose range contains the key.</summary>
    public int ChildOf(ReadOnlySpan<byte> key)
    {
        int low = 1, high = Count;
        for (int middle = high - 1; low < high; middle = (low + high) >>> 1)
        {
            if (key.SequenceCompareTo(Separators[middle]) < 0)
                high = middle;
            else
                low = middle + 1;
        }

        return low - 1;
    }
}

/// <summary>A position in one version of a map. Not thread-safe.</summary>
internal sealed class SortedMapCursor(SortedMap map)
{
    private SortedMap _map = map;
    // Sixteen levels with at least 16 children per node hold more entries than fit in an address space. Deletes never add a level.
    private const int DepthMax = 16;
    private readonly SortedMapInner[] _path = new SortedMapInner[DepthMax];
    private readonly int[] _children = new int[DepthMax];
    private int _depth, _index;
    private SortedMapLeaf? _leaf;

    public byte[] Key => Entry.Key;

    public byte[]? Value => Entry.Value;

    private SortedMapEntry Entry
    {
        get
        {
            Invariant.Require(_leaf is not null);
            return _leaf.Entries[_index];
        }
    }

    public bool ToFirst() => ToFirstAtOrAfter([]);

    public bool ToFirstAtOrAfter(ReadOnlySpan<byte> key)
    {
        if (!Descend(key))
            return false;
        _leaf!.TryFind(key, out _index);
        return _index < _leaf.Count || ToNeighbourLeaf(1);
    }

    public bool ToLastAtOrBefore(ReadOnlySpan<byte> key)
    {
        if (!Descend(key))
            return false;
        if (!_leaf!.TryFind(key, out _index))
            _index--;
        return _index >= 0 || ToNeighbourLeaf(-1);
    }

    public bool ToLastBefore(ReadOnlySpan<byte> key)
    {
        if (!Descend(key))
            return false;
        _leaf!.TryFind(key, out _index);
        _index--;
        return _index >= 0 || ToNeighbourLeaf(-1);
    }

    public bool ToLast()
    {
        _depth = 0;
        _leaf = null;
        return _map.Root is not null && DescendToEdge(_map.Root, last: true);
    }

    public bool ToNext()
    {
        Invariant.Require(_leaf is not null);
        return ++_index < _leaf.Count || ToNeighbourLeaf(1);
    }

    public bool ToPrevious()
    {
        Invariant.Require(_leaf is not null);
        return --_index >= 0 || ToNeighbourLeaf(-1);
    }

    /// <summary>Drops the references to the map, so that it can be garbage-collected.</summary>
    public void Clear()
    {
        _map = SortedMap.Empty;
        Array.Clear(_path);
        _leaf = null;
    }

    private bool Descend(ReadOnlySpan<byte> key)
    {
        _depth = 0;
        SortedMapNode? node = _map.Root;
        while (node is SortedMapInner inner)
        {
            int child = inner.ChildOf(key);
            Push(inner, child);
            node = inner.Children[child];
        }

        _leaf = (SortedMapLeaf?)node;
        return _leaf is not null;
    }

    private bool ToNeighbourLeaf(int step)
    {
        while (_depth > 0)
        {
            SortedMapInner inner = _path[--_depth];
            int child = _children[_depth] + step;
            if (child >= 0 && child < inner.Count)
            {
                Push(inner, child);
                return DescendToEdge(inner.Children[child], last: step < 0);
            }
        }

        _leaf = null;
        return false;
    }

    private bool DescendToEdge(SortedMapNode node, bool last)
    {
        while (node is SortedMapInner inner)
        {
            int child = last ? inner.Count - 1 : 0;
            Push(inner, child);
            node = inner.Children[child];
        }

        _leaf = (SortedMapLeaf)node;
        _index = last ? _leaf.Count - 1 : 0;
        return true;
    }

    private void Push(SortedMapInner inner, int child)
    {
        Invariant.Require(_depth < DepthMax);
        _path[_depth] = inner;
        _children[_depth++] = child;
    }
}
