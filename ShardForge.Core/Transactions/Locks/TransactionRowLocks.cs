using System.Runtime.InteropServices;
using ShardForge.Replication;
using ShardForge.Replication.RowLocks;
using ShardForge.Routing;

namespace ShardForge.Transactions.Locks;

/// <summary>A transaction's claim on one key: its lock, and the timestamp from which the commit validates the key (R62).</summary>
/// <remarks>
/// A key that is written is always validated from <paramref name="Moment"/>. One that is only locked is not, because the commit fails if
/// the lock is lost (R101). One that is read without a lock is validated if <paramref name="IsValidatedUnwritten"/> is set.
/// </remarks>
[StructLayout(LayoutKind.Auto)]
internal readonly record struct KeyClaim(RowLockLevel Level, Timestamp Moment, bool IsValidatedUnwritten)
{
    /// <summary>The number of the last savepoint before the key was first claimed.</summary>
    public int Savepoint { get; init; }

    /// <summary>Whether the row is the parent of a new child, so that only a rollback may release its lock (R50).</summary>
    public bool IsReferenced { get; init; }
}

/// <summary>The client-side record of one SQL transaction's row locks, with the timestamps at which their keys were read.</summary>
/// <remarks>
/// A new leader rebuilds its lock table from this record (R60), and a rollback to a savepoint undoes changes to it.
/// <see cref="RowLockCalls"/> sends the requests. Only the transaction's thread changes the record; other threads read it under the gate.
/// </remarks>
internal sealed class TransactionRowLocks
{
    // The bytes that each lock counts against Limits.TransactionBytesMax, in addition to its key.
    private const int OverheadBytes = 8;

    private readonly Lock _gate = new();
    private readonly Dictionary<byte[], KeyClaim> _claims = new(KeyComparer.Instance);
    private readonly TransactionContext _context;
    private readonly ClientTransaction _transaction;
    private readonly RowLockCalls _calls;
    private List<(byte[] Key, KeyClaim Before, int Savepoint)>? _undo;
    private (RowLockItem Item, Timestamp Since)? _waiting;
    private long _lockedBytes;

    // The locks of the last round of staged writes. A new leader must learn of them until that round has succeeded (R155).
    private (Task Round, List<(byte[] Key, RowLockLevel Level)> Locks)? _handedOver;

    public TransactionRowLocks(TransactionContext context, ClientTransaction transaction)
    {
        (_context, _transaction) = (context, transaction);
        _calls = new RowLockCalls(context, transaction, this);
    }

    /// <summary>
    /// The latest timestamp at which any of the keys was read. Keys derived from a locked row, such as index entries, are validated from
    /// it.
    /// </summary>
    public Timestamp Newest { get; private set; }

    /// <summary>The number of locks in the shard that answered last, which tells how many rows SKIP LOCKED may have to pass.</summary>
    public int LocksSeen => _calls.LocksSeen;

    /// <summary>While this is set, a shard that blocks a request lists its other locked rows here.</summary>
    public LockListing? Listing { get; set; }

    public int ClaimCount => _claims.Count;

    public bool IsEmpty => _lockedBytes == 0;

    /// <summary>The estimated memory of the locks, here and on the leaders.</summary>
    public long MemoryBytes => TransactionMemory.OfLocks(_claims.Count, _lockedBytes);

    /// <summary>Records that the transaction has read at a timestamp, so that derived keys are not validated from an earlier one.</summary>
    public void NoteRead(Timestamp moment) => Newest = Timestamp.Later(Newest, moment);

    public KeyClaim Find(byte[] key) => _claims.GetValueOrDefault(key);

    /// <summary>Returns the claim on a key, and the array under which it is kept if there is one.</summary>
    public KeyClaim Find(ReadOnlySpan<byte> key, out byte[]? kept)
    {
        kept = null;
        return _claims.Count > 0 && _claims.GetAlternateLookup<ReadOnlySpan<byte>>().TryGetValue(key, out kept, out KeyClaim claim)
            ? claim : default;
    }

    public (byte[] Key, KeyClaim Claim)[] FindAll(RowLockItem[] items) => Array.ConvertAll(items, item => (item.Key, Find(item.Key)));

    /// <summary>Records the timestamp at which a key was read without a lock. The first timestamp recorded for a key stays.</summary>
    public void ValidateFrom(byte[] key, Timestamp moment, bool evenUnwritten)
    {
        KeyClaim before = Find(key);
        if (!before.Moment.IsZero && (before.IsValidatedUnwritten || !evenUnwritten))
            return;
        lock (_gate)
            SetLocked(key, before,
                before with { Moment = before.Moment.IsZero ? moment : before.Moment, IsValidatedUnwritten = evenUnwritten });
    }

    /// <summary>Keeps a locked row at least FOR KEY SHARE, even if an outer statement puts back a claim from before this call.</summary>
    public void NoteReference(byte[] key)
    {
        KeyClaim before = Find(key);
        Invariant.Check(before.Level.Mode >= RowLockMode.KeyShare);
        if (before.IsReferenced)
            return;
        lock (_gate)
            SetLocked(key, before, before with { IsReferenced = true });
    }

    /// <summary>The keys that the commit validates although it does not write them.</summary>
    public List<(byte[] Key, Timestamp Moment)> Unwritten
    {
        get
        {
            List<(byte[] Key, Timestamp Moment)> keys = [];
            foreach ((byte[] key, KeyClaim claim) in _claims)
            {
                if (claim.IsValidatedUnwritten && !_transaction.Writes.Contains(key))
                    keys.Add((key, claim.Moment));
            }

            return keys;
        }
    }

    /// <summary>All keys that the commit may have to validate.</summary>
    public IEnumerable<(byte[] Key, Timestamp Moment)> Read =>
        _claims.Where(static each => !each.Value.Moment.IsZero).Select(static each => (each.Key, each.Value.Moment));

    // ---- taking locks

    /// <summary>Locks and reads the keys that are free, with one request for each shard. It never waits for another transaction.</summary>
    /// <param name="items">The keys. Their <see cref="RowLockItem.Held"/> is filled in here.</param>
    /// <param name="snapshot">See <see cref="RowLockRequest.Snapshot"/>.</param>
    /// <param name="knowsValues">See <see cref="RowLockRequest.KnowsValues"/>.</param>
    /// <param name="cancellationToken">Ends the call. The locks that it has taken are released then.</param>
    public ValueTask<RowLockResult[]> TryLockAsync(
        RowLockItem[] items, Timestamp snapshot, bool knowsValues, CancellationToken cancellationToken) =>
        LockAsync(RowLockStep.Try, items, snapshot, knowsValues, TimeSpan.Zero, cancellationToken);

    /// <summary>Locks and reads the keys that are free, and then those of a draw.</summary>
    public ValueTask<RowLockResult[]> TryLockAsync(RowLockItem[] items, KeyDraw? draw, CancellationToken cancellationToken) =>
        LockAsync(RowLockStep.Try, items, Timestamp.Max, knowsValues: false, TimeSpan.Zero, cancellationToken, draw);

    /// <summary>Records a write of a row that has been locked exclusively since a timestamp. Its leader is not told (R94).</summary>
    public bool TryBecomeWriter(RowLockItem item, Timestamp moment)
    {
        _transaction.CheckWritable();
        KeyClaim before = Find(item.Key);
        if (!before.Level.Allows(item.Level) || before.Moment != moment)
            return false;
        lock (_gate)
            SetLocked(item.Key, before, before with { Level = before.Level.With(item.Level) });
        return true;
    }

    /// <summary>Tells which keys other transactions have locked, and locks none.</summary>
    /// <remarks>Unless the snapshot is <see cref="Timestamp.Max"/>, the result for a free key may have a version after it.</remarks>
    public ValueTask<RowLockResult[]> PeekAsync(RowLockItem[] items, Timestamp snapshot, CancellationToken cancellationToken) =>
        LockAsync(RowLockStep.Peek, items, snapshot, knowsValues: true, TimeSpan.Zero, cancellationToken);

    /// <summary>Waits in the queue of a key for at most <paramref name="patience"/>. The position is kept for the next call.</summary>
    public async ValueTask<RowLockResult> WaitAsync(
        RowLockItem item, Timestamp snapshot, bool knowsValue, TimeSpan patience, CancellationToken cancellationToken)
    {
        RowLockResult result =
            (await LockAsync(RowLockStep.Wait, [item], snapshot, knowsValue, patience, cancellationToken).ConfigureAwait(false))[0];
        if (result.IsBlocked || _waiting is not null)
        {
            lock (_gate)
                _waiting = result.IsBlocked ? _waiting ?? (item, _context.Timestamps.LastKnown) : null;
        }

        return result;
    }

    /// <summary>The transactions that this one waits for at a key, as the key's leader knows them now.</summary>
    public ValueTask<OperationId[]> FindBlockersAsync(byte[] key) => _calls.InspectAsync(key);

    private async ValueTask<RowLockResult[]> LockAsync(RowLockStep step, RowLockItem[] items, Timestamp snapshot, bool knowsValues,
        TimeSpan patience, CancellationToken cancellationToken, KeyDraw? draw = null)
    {
        _transaction.CheckWritable();
        long bytes = _lockedBytes;
        for (int i = 0; i < items.Length; i++)
        {
            _context.CheckAnyKey(items[i].Key);
            items[i] = items[i] with { Held = Find(items[i].Key).Level };
            if (items[i] is { Level.Mode: RowLockMode.Update, Held.Mode: RowLockMode.NoKeyUpdate } stronger
                && _transaction.Writes.Contains(stronger.Key))
            {
                items[i] = stronger with { Level = stronger.Level with { FollowsUpdate = true } };
            }

            bytes += items[i].Held.IsNone ? items[i].Key.Length + OverheadBytes : 0;
        }

        if (bytes > _context.Limits.TransactionBytesMax && _transaction.Writes.Journal is null && step != RowLockStep.Peek)
            throw new LimitExceededException(nameof(Limits.TransactionBytesMax), _context.Limits.TransactionBytesMax, bytes);
        if (bytes > _lockedBytes && step != RowLockStep.Peek)
            _transaction.ReserveMemory(TransactionMemory.OfLocks(items.Length, bytes - _lockedBytes));
        if (step == RowLockStep.Wait)
            _transaction.StepAside();
        RowLockRequest request = new()
        {
            Step = step,
            Transaction = _transaction.Id,
            Items = items,
            Start = _transaction.Start,
            Snapshot = snapshot,
            KnowsValues = knowsValues,
            WaitMilliseconds = (int)patience.TotalMilliseconds,
            ListedPrefix = step == RowLockStep.Try ? Listing?.Prefix : null,
        };
        try
        {
            // If a leader collected the locks of these keys meanwhile, the report lacked these grants, so request them again (R60).
            while (true)
            {
                long recoveries = _context.RowLocks.Recoveries;
                RowLockResult[] results = await _calls.LockAsync(request, draw, cancellationToken).ConfigureAwait(false);
                if (draw is not null)
                    (request, draw) = (request with { Items = items = [.. items, .. draw.Items] }, null);
                if (step == RowLockStep.Peek || TryRecord(items, results, recoveries))
                    return results;
            }
        }
        catch
        {
            lock (_gate)
                _waiting = null;
            _calls.Lower([.. items, .. draw?.Items ?? []], mayBeOvertaken: true);
            throw;
        }
    }

    private bool TryRecord(RowLockItem[] items, RowLockResult[] results, long recoveries)
    {
        lock (_gate)
        {
            for (int i = 0; i < items.Length && _context.RowLocks.Recoveries != recoveries; i++)
            {
                if (_context.RowLocks.WasCollected(NamespaceKey.SlotOf(items[i].Key), recoveries))
                    return false;
            }

            if (items.Length > _claims.Count)
                _claims.EnsureCapacity(_claims.Count + items.Length);
            _undo?.EnsureCapacity(_undo.Count + items.Length);
            for (int i = 0; i < items.Length; i++)
            {
                (byte[] key, RowLockLevel level, _) = items[i];
                if (results[i].IsBlocked || !items[i].IsKeptFor(results[i].IsPresent))
                    continue;

                // FOR KEY SHARE lets other transactions update the row, so the commit must not treat a newer version as a conflict.
                KeyClaim before = Find(key);
                bool fixesValue = level.Mode > RowLockMode.KeyShare;
                Timestamp moment = before.Moment.IsZero && (fixesValue || level.Writes)
                    ? Timestamp.Later(results[i].Written, _transaction.Start) : before.Moment;
                SetLocked(key, before, before with { Level = before.Level.With(level), Moment = moment });
            }

            return true;
        }
    }

    private void SetLocked(byte[] key, KeyClaim before, KeyClaim claim, bool isUndone = true)
    {
        int savepoint = _transaction.Writes.SavepointCount;
        if (isUndone)
            _undo?.Add((key, before, savepoint));
        if (isUndone && claim != default)
            claim = claim with { Savepoint = before == default ? savepoint : before.Savepoint };
        if (claim == default)
            _claims.Remove(key);
        else
            _claims[key] = claim;
        Newest = Timestamp.Later(Newest, claim.Moment);
        if (before.Level.IsNone != claim.Level.IsNone)
            _lockedBytes += (before.Level.IsNone ? 1 : -1) * (key.Length + OverheadBytes);
    }

    // ---- releasing locks

    /// <summary>Completes when the leaders have heard of every release so far, or could not be reached.</summary>
    public Task Released => _calls.Released;

    /// <summary>Resets keys to claims that they had earlier, or to weaker ones, and downgrades their locks.</summary>
    public void Restore(IEnumerable<(byte[] Key, KeyClaim Claim)> claims) => Restore(claims, isUndone: true);

    private void Restore(IEnumerable<(byte[] Key, KeyClaim Claim)> claims, bool isUndone)
    {
        Dictionary<byte[], RowLockItem>? lowered = null;
        lock (_gate)
        {
            foreach ((byte[] key, KeyClaim wanted) in claims)
            {
                KeyClaim before = Find(key);
                KeyClaim claim = isUndone && before.IsReferenced
                    ? wanted with { Level = wanted.Level.With(new RowLockLevel(RowLockMode.KeyShare)), IsReferenced = true } : wanted;
                SetLocked(key, before, claim, isUndone);
                if (before.Level != claim.Level)
                    (lowered ??= new(KeyComparer.Instance))[key] = new RowLockItem(key, default, RowLockKeep.Never) { Held = claim.Level };
            }
        }

        if (lowered is not null)
            _calls.Lower([.. lowered.Values], mayBeOvertaken: false);
    }

    /// <summary>Leaves the lock queue after a <see cref="WaitAsync"/> call that ended without the lock.</summary>
    /// <param name="mayBeOvertaken">Whether that call may not have been answered.</param>
    public void StopWaiting(bool mayBeOvertaken)
    {
        if (_waiting is not var (item, _))
            return;
        lock (_gate)
            _waiting = null;
        _calls.Lower([item with { Held = Find(item.Key).Level }], mayBeOvertaken);
    }

    /// <summary>Joins the write buffer's last savepoint, and returns its number, to pass to <see cref="RollbackTo"/>.</summary>
    public int Mark()
    {
        _undo ??= [];
        return _transaction.Writes.SavepointCount;
    }

    public void RollbackTo(int mark)
    {
        int kept = _undo?.FindLastIndex(each => each.Savepoint < mark) + 1 ?? 0;
        if (_undo is null || _undo.Count == kept)
            return;

        Restore(_undo.Skip(kept).Reverse().Select(static each => (each.Key, each.Before)), isUndone: false);
        _undo.RemoveRange(kept, _undo.Count - kept);
        _transaction.ReleaseUnusedMemory();
    }

    /// <summary>Releases all locks. <paramref name="releasedIn"/> has the shards in which the commit has already done that.</summary>
    public void End(IReadOnlyList<ShardId>? releasedIn = null) => _calls.End(releasedIn);

    /// <summary>Whether a commit by prewrites has released any lock before its decision (R95).</summary>
    public bool HasReleasedEarly(IReadOnlyList<ShardId>? releasedIn) => (_calls.HasEnded && !IsEmpty) || (releasedIn is [_, ..]
        && _claims.Any(each => !each.Value.Level.IsNone && releasedIn.Contains(_context.Router.Maps.Current!.Find(each.Key).Shard)));

    // ---- staged writes, which stand for their keys' locks (R85)

    /// <summary>See <see cref="RowLockCalls.ReleaseAfter"/>.</summary>
    public void ReleaseAfter(Task work) => _calls.ReleaseAfter(work);

    /// <summary>Returns, oldest first, the levels that keys had before their claims were changed after a savepoint.</summary>
    public ILookup<byte[], (int Savepoint, RowLockLevel Before)> FindUpgrades() => (_undo ?? [])
        .Where(static each => each.Before != default && each.Before.Savepoint < each.Savepoint)
        .ToLookup(static each => each.Key, static each => (each.Savepoint, each.Before.Level), KeyComparer.Instance);

    /// <summary>Drops the claims of keys that a round stages. Their leaders drop the locks when they apply it.</summary>
    /// <remarks>Each key comes once, with the level of its claim.</remarks>
    public void Forget(List<(byte[] Key, RowLockLevel Level)> keys, Task round)
    {
        lock (_gate)
        {
            _handedOver = round.IsCompletedSuccessfully ? null : (round, keys);
            if (keys.Count == _claims.Count)
            {
                _claims.Clear();
                _undo?.Clear();
                _lockedBytes = 0;
                return;
            }

            foreach ((byte[] key, RowLockLevel level) in keys)
                _lockedBytes -= _claims.Remove(key) && !level.IsNone ? key.Length + OverheadBytes : 0;
            _undo?.RemoveAll(each => !_claims.ContainsKey(each.Key));
        }
    }

    /// <summary>Claims a staged key again, at the level of its write. Returns false if the key still had a claim.</summary>
    public bool Reclaim(byte[] key, RowLockLevel level)
    {
        KeyClaim before = Find(key);
        if (level.IsNone || before.Level.Covers(level))
            return false;

        // Nobody else has written the key since it was staged, so any timestamp after its own read will do.
        lock (_gate)
            SetLocked(key, before, before with { Level = before.Level.With(level), Moment = Timestamp.Later(Newest, _transaction.Start) });
        return before == default;
    }

    // ---- for other threads

    /// <summary>Reports the locks and the wait within some slots, for a leader that is rebuilding its lock table.</summary>
    public void Report(SlotRange slots, List<ReportedRowLock> target, int heldMax = int.MaxValue)
    {
        if (_transaction.Lease.HasEnded)
            return;
        lock (_gate)
        {
            foreach ((byte[] key, RowLockLevel level) in _claims.Select(static each => (each.Key, each.Value.Level))
                .Concat(_handedOver is ({ IsCompletedSuccessfully: false }, var locks) ? locks : []))
            {
                if (target.Count >= heldMax)
                    break;
                if (!level.IsNone && slots.Contains(NamespaceKey.SlotOf(key)))
                    target.Add(new ReportedRowLock(_transaction.Id, key, level, WaitingSince: default));
            }

            if (_waiting is var (item, since) && slots.Contains(NamespaceKey.SlotOf(item.Key)))
                target.Add(new ReportedRowLock(_transaction.Id, item.Key, item.Level, since));
        }
    }

    public void SendHeartbeats(TimeSpan young) => _calls.SendHeartbeats(young);
}
