using System.Numerics;
using System.Runtime.CompilerServices;
using ShardForge.Common;
using ShardForge.Storage.Lsm.Memtables;
using ShardForge.Storage.Lsm.Table;

namespace ShardForge.Storage.Lsm.Reads;

/// <summary>
/// A batched <see cref="VersionSeek"/> for several keys, applied to each memtable and sorted run from newest to oldest. The caller is in a
/// read epoch.
/// </summary>
/// <remarks>
/// <code>
/// one key       filter ─ wait ─ index ─ wait ─ tags of the block ─ wait ─ entry
/// many keys     all filters ─ all indexes ─ all tags ─ all entries
/// </code>
/// Reading a cached block mostly waits on CPU cache misses. Each step runs for all keys and prefetches what the next step needs, so the
/// waits overlap (group prefetching; Chen et al., "Improving hash join performance through prefetching", 2004). A run outside the range of
/// the keys costs one check.
/// </remarks>
internal ref struct MultiVersionSeek
{
    private const int NeighbourBlocksMax = 4;

    private readonly VersionSeek _seek;
    private readonly ByteList _keys, _values;
    private readonly Span<int> _found;
    private readonly ReadOnlySpan<byte> _lowest, _highest;
    private uint _open;     // a bit for each key that is still unresolved

    /// <summary>
    /// Starts a batch. <paramref name="seek"/> must write to <paramref name="values"/>, and <paramref name="found"/> must mark all keys as
    /// absent.
    /// </summary>
    public MultiVersionSeek(VersionSeek seek, ByteList keys, ByteList values, Span<int> found)
    {
        Invariant.Check(keys.Count is > 0 and <= IMultiVersionGet.KeysMax);
        _seek = seek;
        _found = found;
        (_keys, _values, _open) = (keys, values, uint.MaxValue >> (IMultiVersionGet.KeysMax - keys.Count));
        _lowest = _highest = keys[0];
        for (int i = 1; i < keys.Count; i++)
        {
            if (ShortBytes.Compare(keys[i], _highest) > 0)
                _highest = keys[i];
            else if (ShortBytes.Compare(keys[i], _lowest) < 0)
                _lowest = keys[i];
        }
    }

    public void Search(Memtable memtable)
    {
        // One seek to the lowest key rules out all keys before the entry that it finds. A single key does not need this.
        ReadOnlySpan<byte> first = default;
        if (BitOperations.PopCount(_open) > 1 && !memtable.TrySeek(_lowest, _seek.Trailer, out first, out _, out _))
            return;
        foreach (int i in new Bits(_open))
        {
            ReadOnlySpan<byte> key = _keys[i];
            if (ShortBytes.Compare(key, first) >= 0 || KeyGroup.Same(key, first, _seek.SuffixBytes))
                Settle(i, HasRoom ? _seek.In(memtable, key) : LsmVersionRead.NeedsMerge);
        }
    }

    [SkipLocalsInit]
    public void Search(TableRun run)
    {
        if (_open == 0 || _highest.SequenceCompareTo(run[0].GroupStart) < 0 || _lowest.SequenceCompareTo(run[run.Count - 1].End) >= 0)
            return;
        if (TrySearchNeighbours(run))
            return;
        Span<(int Table, int Block, ulong Hash)> places = stackalloc (int, int, ulong)[IMultiVersionGet.KeysMax];
        uint wanted = _open;
        foreach (int i in new Bits(wanted))
        {
            if ((places[i].Table = run.FindEndingAfter(_keys[i])) < run.Count)
                run[places[i].Table].Reader.PrefetchFilter(places[i].Hash = BloomFilter.Hash(_keys[i], _seek.SuffixBytes));
            else
                wanted &= ~(1u << i);
        }

        foreach (int i in new Bits(wanted))
        {
            if (run[places[i].Table].Reader is var table && table.MayContain(places[i].Hash))
                places[i].Block = table.Index.Peek(_keys[i], _seek.Trailer);
            else
                wanted &= ~(1u << i);
        }

        foreach (int i in new Bits(wanted))
            run[places[i].Table].Reader.TryPrefetchTags(places[i].Block);
        foreach (int i in new Bits(wanted))
            run[places[i].Table].Reader.PrefetchEntry(places[i].Block, places[i].Hash);
        foreach (int i in new Bits(wanted))
            Settle(i, HasRoom ? _seek.In(run[places[i].Table].Reader, places[i].Block, _keys[i], places[i].Hash)
                : LsmVersionRead.NeedsMerge);
    }

    // Fast path for keys in a few adjacent cached blocks, such as rows in insertion order. The block tags then replace the Bloom filter.
    [SkipLocalsInit]
    private bool TrySearchNeighbours(TableRun run)
    {
        int at = run.FindEndingAfter(_lowest);
        if (_highest.SequenceCompareTo(run[at].End) >= 0)
            return false;
        TableReader table = run[at].Reader;
        int first = table.Index.Peek(_lowest, _seek.Trailer), last = table.Index.Peek(_highest, _seek.Trailer);
        if (first == BlockIndex.Unknown || last == BlockIndex.Unknown || last - first >= NeighbourBlocksMax)
            return false;
        for (int block = first; block <= last; block++)
        {
            if (!table.TryPrefetchTags(block))
                return false;
        }

        Span<(int Block, ulong Hash)> places = stackalloc (int, ulong)[IMultiVersionGet.KeysMax];
        foreach (int i in new Bits(_open))
        {
            places[i] = (table.Index.PeekAmong(_keys[i], _seek.Trailer, first, last), BloomFilter.Hash(_keys[i], _seek.SuffixBytes));
            table.PrefetchEntry(places[i].Block, places[i].Hash);
        }

        foreach (int i in new Bits(_open))
            Settle(i, HasRoom ? _seek.In(table, places[i].Block, _keys[i], places[i].Hash) : LsmVersionRead.NeedsMerge);
        return true;
    }

    private readonly bool HasRoom => _values.Bytes < IMultiVersionGet.ValueBytesMax;

    private void Settle(int key, LsmVersionRead read)
    {
        if (read == LsmVersionRead.NotHere)
            return;
        _found[key] = read == LsmVersionRead.Found ? _values.EndItem() : IMultiVersionGet.Unknown;
        _open &= ~(1u << key);
    }

    /// <summary>Enumerates the positions of the set bits, ascending.</summary>
    private struct Bits(uint bits)
    {
        private uint _left = bits;

        public int Current { get; private set; }

        public readonly Bits GetEnumerator() => this;

        [MethodImpl(MethodImplOptions.AggressiveInlining)]
        public bool MoveNext()
        {
            if (_left == 0)
                return false;
            Current = BitOperations.TrailingZeroCount(_left);
            _left &= _left - 1;
            return true;
        }
    }
}
