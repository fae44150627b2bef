using System.Buffers.Binary;
using System.Diagnostics.CodeAnalysis;
using ShardForge.Storage;

namespace ShardForge.Mvcc;

/// <summary>Iterates, forward or in reverse, over the prewrite locks in a key range that can affect a read. Not thread-safe.</summary>
/// <remarks>
/// The cursor follows an in-memory index of the locked keys and reads only those from the engine. Scanning the engine's lock space would
/// step over the tombstones of released locks: hundreds of thousands after one large transaction, until a compaction drops them.
/// </remarks>
internal sealed class LockCursor
{
    private readonly IStorageEngine _engine;
    private readonly KeyRange _range;
    private readonly bool _reverse;
    private readonly Timestamp _upTo;
    private readonly IStorageSnapshot _snapshot;
    private readonly SortedMapCursor _keys;
    private bool _begun;

    /// <param name="engine">The engine to read.</param>
    /// <param name="locked">Every key that may be locked in the snapshot, mapped to a lower bound of its lock's minimum commit timestamp,
    /// as encoded by <see cref="EncodeLowest"/>.</param>
    /// <param name="range">The user keys to visit.</param>
    /// <param name="reverse">Whether to go from the last key to the first.</param>
    /// <param name="upTo">Locks whose minimum commit timestamp is above this timestamp are skipped.</param>
    /// <param name="snapshot">The engine snapshot to read.</param>
    public LockCursor(IStorageEngine engine, SortedMap locked, KeyRange range, bool reverse, Timestamp upTo, IStorageSnapshot snapshot)
    {
        _engine = engine;
        _range = range;
        _reverse = reverse;
        _upTo = upTo;
        _snapshot = snapshot;
        _keys = locked.GetCursor();
    }

    /// <summary>The locked user key.</summary>
    public byte[] Key => _keys.Key;

    /// <summary>The current lock.</summary>
    public LockRecord? Lock { get; private set; }

    public static byte[] EncodeLowest(Timestamp minimumCommit)
    {
        byte[] bytes = new byte[sizeof(ulong)];
        BinaryPrimitives.WriteUInt64LittleEndian(bytes, minimumCommit.Value);
        return bytes;
    }

    /// <exception cref="InvalidDataException">The stored lock is corrupt.</exception>
    [MemberNotNullWhen(true, nameof(Lock))]
    public bool MoveNext()
    {
        while (MoveToNextKey())
        {
            if (new Timestamp(BinaryPrimitives.ReadUInt64LittleEndian(_keys.Value)) > _upTo
                || MvccReader.ReadLock(_engine, _keys.Key, _snapshot) is not { } bytes)
                continue;
            Lock = LockRecord.Decode(bytes);
            return true;
        }

        Lock = null;
        return false;
    }

    private bool MoveToNextKey()
    {
        bool any = _begun ? (_reverse ? _keys.ToPrevious() : _keys.ToNext())
            : !_reverse ? _keys.ToFirstAtOrAfter(_range.Start.Span)
            : _range.HasEnd ? _keys.ToLastBefore(_range.End.Span) : _keys.ToLast();
        _begun = true;
        if (any && _range.Contains(_keys.Key) && !_range.ContainsOfNamespace(_keys.Key))
            any = _reverse ? _keys.ToLastBefore(NamespaceKey.Reserved.Start.Span) : _keys.ToFirstAtOrAfter(NamespaceKey.Reserved.End.Span);
        return any && _range.ContainsOfNamespace(_keys.Key);
    }
}
