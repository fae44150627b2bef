using System.Buffers.Binary;
using System.Diagnostics.CodeAnalysis;
using ShardForge.Storage;

namespace ShardForge.Mvcc;

/// <summary>Iterates, forward or in reverse, over the prewrite locks in a key range that can affect a read. Not thread-safe.</summary>
/// <remarks>
/// The cursor follows an in-memory index of the locked keys and reads only those from the engine. Scanning the engine's lock space would
/// step over the tombstones of released locks: hundreds of thousands after one large transaction, until a compaction drops them.
/// </remarks>
internal sealed class LockCursor : IDisposable
{
    // Stands for a staged key whose writes are all rolled back. It affects no read.
    private static readonly LockRecord s_void =
        new() { MinimumCommit = Timestamp.Max, Transaction = default, Start = default, Primary = [] };

    private readonly IStorageEngine _engine;
    private readonly KeyRange _range;
    private readonly bool _reverse;
    private readonly Timestamp _upTo;
    private readonly IStorageSnapshot _snapshot;
    private readonly SortedMapCursor _keys;
    private readonly List<StagedCursor> _staged = [];
    private (byte[] Key, LockRecord Lock)? _nextLock;
    private StagedCursor? _current;
    private StagedTransaction[]? _unopened;
    private bool _begun;

    /// <param name="engine">The engine to read.</param>
    /// <param name="locked">Every key that may be locked in the snapshot, mapped to a lower bound of its lock's minimum commit timestamp,
    /// as encoded by <see cref="EncodeLowest"/>.</param>
    /// <param name="range">The user keys to visit.</param>
    /// <param name="reverse">Whether to go from the last key to the first.</param>
    /// <param name="upTo">Locks whose minimum commit timestamp is above this timestamp are skipped.</param>
    /// <param name="snapshot">The engine snapshot to read.</param>
    /// <param name="staged">The transactions whose staged writes in the range count as locks too (R87).</param>
    public LockCursor(IStorageEngine engine, SortedMap locked, KeyRange range, bool reverse, Timestamp upTo, IStorageSnapshot snapshot,
        StagedTransaction[] staged)
    {
        _engine = engine;
        _range = range;
        _reverse = reverse;
        _upTo = upTo;
        _snapshot = snapshot;
        _keys = locked.GetCursor();
        _unopened = staged;
    }

    /// <summary>The locked user key.</summary>
    public byte[] Key { get; private set; } = [];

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
        if (_current is null)
            _nextLock = FindNextLock();
        else if (!_current.MoveNext() && _staged.Remove(_current))
            _current.Dispose();
        OpenStaged();

        _current = null;
        (Key, Lock) = _nextLock is { } next ? next : (Key, null);
        foreach (StagedCursor each in _staged)
        {
            if (Lock is null || each.Key.SequenceCompareTo(Key) * (_reverse ? -1 : 1) < 0)
                (Key, Lock, _current) = (each.Key.ToArray(), s_void, each);
        }
        if (_current is { Write: { } write })
            Lock = _current.Transaction.ToLock(write);
        return Lock is not null;
    }

    /// <summary>Whether the current lock is a staged write that has already become a version, and so no longer counts (R89).</summary>
    public bool IsPublished() => _current is not null && StagedKey.IsPublished(_engine, _current.Transaction, Key, _snapshot);

    public void Dispose() => _staged.ForEach(static each => each.Dispose());

    private void OpenStaged()
    {
        foreach (StagedTransaction each in _unopened ?? [])
        {
            StagedCursor cursor = new(_engine, each, _range, _reverse, new StorageScanOptions { Snapshot = _snapshot });
            _staged.Add(cursor);
            if (!cursor.MoveNext() && _staged.Remove(cursor))
                cursor.Dispose();
        }
        _unopened = null;
    }

    private (byte[] Key, LockRecord Lock)? FindNextLock()
    {
        while (MoveToNextKey())
        {
            if (new Timestamp(BinaryPrimitives.ReadUInt64LittleEndian(_keys.Value)) > _upTo
                || MvccReader.ReadLock(_engine, _keys.Key, _snapshot) is not { } bytes)
                continue;
            return (_keys.Key, LockRecord.Decode(bytes));
        }
        return null;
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
