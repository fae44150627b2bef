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

    private readonly IStorageEngine _engine = engine;
    private readonly KeySpace _space = space;
    private IStorageIterator _iterator = engine.Scan(KeyRange.Prefix(new[] { (byte)space }), s_uncached);
    private bool _isInOthers;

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

    public bool MoveNext() => _isInOthers ? _iterator.MoveNext() && FindSpace() : _iterator.MoveNext() || EnterOthers(s_others);

    /// <summary>Moves to the first entry at or after an engine key. The cursor cannot seek back to an earlier namespace.</summary>
    public bool Seek(ReadOnlySpan<byte> engineKey)
    {
        if (_isInOthers)
            return _iterator.Seek(engineKey) && FindSpace();
        return engineKey[0] == (byte)KeySpace.Namespace ? EnterOthers(engineKey) : _iterator.Seek(engineKey) || EnterOthers(s_others);
    }

    public void Dispose() => _iterator.Dispose();

    private bool EnterOthers(ReadOnlySpan<byte> from)
    {
        IStorageIterator others = _engine.Scan(KeyRange.Prefix(s_others), s_uncached);
        _iterator.Dispose();
        _iterator = others;
        _isInOthers = true;
        return _iterator.Seek(from) && FindSpace();
    }

    // Skips forward to the next entry of the wanted space, in the current namespace or a later one.
    private bool FindSpace()
    {
        while (true)
        {
            ReadOnlySpan<byte> key = _iterator.Key;
            KeySpace found = MvccKey.SpaceOf(key);
            if (found == _space)
                return true;
            if (found == KeySpace.None)
                throw new InvalidDataException($"The replica's data is corrupt. Invalid namespace key: {Convert.ToHexString(key)}.");

            // Seek to the wanted space in this namespace if it is still ahead, and otherwise in the next namespace.
            byte its = key[1];
            bool isHere = found < _space;
            if (!isHere && its == byte.MaxValue)
                return false;
            ReadOnlySpan<byte> next = [(byte)KeySpace.Namespace, isHere ? its : (byte)(its + 1), (byte)_space];
            if (!_iterator.Seek(next))
                return false;
        }
    }
}
