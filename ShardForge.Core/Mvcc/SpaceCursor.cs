using ShardForge.Storage;

namespace ShardForge.Mvcc;

/// <summary>Iterates over one key space in all namespaces: the user's first, then the others, each in key order. Not thread-safe.</summary>
/// <remarks>
/// This cursor serves maintenance of a whole shard: cleaning up after a split, collecting old versions and expired values, and loading the
/// locks at startup. Normal reads stay in one namespace and use <see cref="MvccCursor"/>. The user's keys are read as of the cursor's
/// creation, the others as of the moment at which the cursor reaches them. The blocks that it reads stay out of the block cache.
/// </remarks>
internal sealed class SpaceCursor(IStorageEngine engine, KeySpace space) : IDisposable
{
    private static readonly byte[] s_others = [(byte)KeySpace.Namespace];
    private static readonly StorageScanOptions s_uncached = new() { BypassesCache = true };

    private IStorageIterator _iterator = engine.Scan(KeyRange.Prefix(new[] { (byte)space }), s_uncached);
    private int _namespace;

    /// <summary>Whether an engine holds any key outside the user's namespace.</summary>
    public static bool HasOthers(IStorageEngine engine)
    {
        using IStorageIterator others = engine.Scan(KeyRange.Prefix(s_others), s_uncached);
        return others.MoveNext();
    }

    /// <summary>The current engine key, valid until the next move.</summary>
    public ReadOnlySpan<byte> Key => _iterator.Key;

    /// <summary>The current value, valid until the next move.</summary>
    public ReadOnlySpan<byte> Value => _iterator.Value;

    public bool MoveNext()
    {
        while (!_iterator.MoveNext())
        {
            if (!TryEnter(_namespace + 1))
                return false;
        }

        return true;
    }

    /// <summary>Moves to the first entry at or after an engine key. The cursor cannot seek back to an earlier namespace.</summary>
    public bool Seek(ReadOnlySpan<byte> engineKey)
    {
        if (engineKey is [(byte)KeySpace.Namespace, byte its, ..] && its > _namespace && !TryEnter(its))
            return false;
        return _iterator.Seek(engineKey) || (TryEnter(_namespace + 1) && MoveNext());
    }

    public void Dispose() => _iterator.Dispose();

    // Each namespace gets an iterator with its own bounds. A seek past the space would walk the deleted keys of the next one.
    private bool TryEnter(int next)
    {
        if (next > byte.MaxValue)
            return false;
        if (!Enum.IsDefined((KeyNamespace)next))
        {
            using IStorageIterator later = engine.Scan(KeyRange.Prefix(s_others), s_uncached);
            if (!later.Seek([(byte)KeySpace.Namespace, (byte)next]))
                return false;
            next = later.Key[1];
        }

        IStorageIterator entered = engine.Scan(KeyRange.Prefix(new[] { (byte)KeySpace.Namespace, (byte)next, (byte)space }), s_uncached);
        _iterator.Dispose();
        (_iterator, _namespace) = (entered, next);
        return true;
    }
}
