using ShardForge.Mvcc;
using ShardForge.Replication.Protocol;
using ShardForge.Storage;

namespace ShardForge.Replication.Reads;

/// <summary>Serves the reads of a search from one engine snapshot. It must not be held across an await.</summary>
/// <remarks>
/// A method returns false if it meets the lock of an undecided transaction.
/// Ranges without locks share one cursor, because a seek is much cheaper than a new iterator.
/// </remarks>
internal sealed class SearchReader(ScanReads scans, IStorageEngine engine, ShardShape shape, ScanRequest request) : IDisposable
{
    private MvccCursor? _cursor;
    private byte[] _head = [], _rest = [];

    public required KeyRange Reach { get; init; }

    /// <summary>The staged transactions and the locked keys, both fetched before the snapshot was taken.</summary>
    public required (StagedTransaction[] Staged, SortedMap Keys) Locks { get; init; }

    public required IStorageSnapshot Snapshot { get; init; }

    public required VacantRange[] Vacant { get; init; }

    /// <summary>The undecided lock that a read has met, or null.</summary>
    public (byte[] Key, LockRecord Lock)? Blocker { get; private set; }

    public byte[]? UnknownVacancy => _cursor?.UnknownVacancy;

    /// <summary>Adds the entries of a range to a result, until that is full.</summary>
    public bool TryScan(KeyRange range, IScanResult result)
    {
        if (Locks.Keys.HasAny(range) || StagedIn(range).Length > 0)
            return TryScanThroughLocks(range, result);
        _cursor ??= new MvccCursor(engine, Reach, request.ReadAt, reverse: false, Snapshot, Vacant);
        _cursor.Seek(range.Start.Span);
        if (result is IPrefixResult rests && !shape.MayHoldForeign)
        {
            ReadRests(_cursor, rests);
            return true;
        }

        ReadOnlySpan<byte> end = range.End.Span;
        while (!result.IsFull && _cursor.MoveNext(out ReadOnlySpan<byte> value) && _cursor.Key.SequenceCompareTo(end) < 0)
        {
            if (!shape.Hides(_cursor.Key))
                result.Add(_cursor.Key, value);
        }

        return true;
    }

    public bool TryGet(ReadOnlySpan<byte> key, out byte[]? value)
    {
        if (Locks.Staged.Length == 0 && !Locks.Keys.TryGet(key, out _))
        {
            value = MvccReader.Read(engine, key, request.ReadAt, Snapshot).Value;
            return true;
        }

        OneValue found = new();
        bool isRead = TryScanThroughLocks(KeyRange.Between(key.ToArray(), (byte[])[.. key, 0]), found);
        value = found.Value;
        return isRead;
    }

    public void Dispose() => _cursor?.Dispose();

    // Decoding whole keys would be a quarter of the work, and all keys of a posting list start alike.
    private void ReadRests(MvccCursor cursor, IPrefixResult result)
    {
        if (_head.Length < MvccKey.BytesMax(result.Prefix.Length))
            _head = new byte[2 * MvccKey.BytesMax(result.Prefix.Length)];
        ReadOnlySpan<byte> head = _head.AsSpan(0, MvccKey.WriteStart(_head, result.Prefix));
        for (bool isWanted = !result.IsFull; isWanted && cursor.MoveNext(out ReadOnlySpan<byte> value);)
        {
            ReadOnlySpan<byte> key = cursor.EngineKey;
            if (!key.StartsWith(head))
                return;
            if (_rest.Length < key.Length)
                _rest = new byte[2 * key.Length];
            if (!MvccKey.TryReadRest(key[head.Length..], _rest, out int length))
                MvccCursor.ThrowMalformed(key);
            isWanted = result.AddRest(_rest.AsSpan(0, length), value);
        }
    }

    private StagedTransaction[] StagedIn(KeyRange range) => Array.FindAll(Locks.Staged, each => each.Overlaps(range));

    private bool TryScanThroughLocks(KeyRange range, IScanResult result)
    {
        ScanRequest part = request with { Range = range, Program = new Feed(result), EntriesMax = int.MaxValue, BytesMax = int.MaxValue };
        using MvccCursor versions = new(engine, range, request.ReadAt, reverse: false, Snapshot, Vacant);
        using LockCursor locks = new(engine, Locks.Keys, range, reverse: false, request.ReadAt, Snapshot, StagedIn(range));
        if (scans.MergeLocks(shape, new ScanPage(part), versions, locks, part) || result.IsFull)
            return true;
        Blocker = (locks.Key, locks.Lock!.WithoutValue());
        return false;
    }

    private sealed class Feed(IScanResult result) : IScanPushdown
    {
        public IScanResult Begin() => result;
    }

    private sealed class OneValue : IScanResult
    {
        public byte[]? Value { get; private set; }

        public void Add(ReadOnlySpan<byte> key, ReadOnlySpan<byte> value) => Value = value.ToArray();
    }
}
