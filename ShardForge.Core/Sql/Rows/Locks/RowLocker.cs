using ShardForge.Common;
using ShardForge.Replication;
using ShardForge.Replication.RowLocks;
using ShardForge.Sql.Catalog;
using ShardForge.Sql.Rows.CatalogStore;
using ShardForge.Sql.Rows.Transactions;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Syntax.Tree;
using ShardForge.Sql.Types;
using ShardForge.Transactions;
using ShardForge.Transactions.Locks;

namespace ShardForge.Sql.Rows.Locks;

/// <summary>A key to lock, with its table and the wait policy for when another transaction holds the lock.</summary>
internal readonly record struct KeyToLock(Table Table, RowLockItem Item, LockWait Wait = LockWait.Wait)
{
    /// <summary>The version of the row that the statement has read, or null if it has not read the row.</summary>
    public byte[]? Read { get; init; }
}

/// <summary>Takes row locks for the statements of one transaction, in the order in which the keys are given (R52).</summary>
/// <remarks>
/// All keys are tried at once, with one request for each shard. If a key is blocked, the keys after it are released before the wait begins.
/// A waiting statement therefore holds the same locks as in PostgreSQL, which locks one row at a time, and has no deadlocks that PostgreSQL
/// would not have.
/// </remarks>
internal sealed class RowLocker(TransactionStore store)
{
    private const int SpareKeysMax = 4_096;

    // Most lock waits end within the short first wait, and so avoid the timers and the entry in the wait-for graph.
    private static readonly TimeSpan s_firstWait = TimeSpan.FromMilliseconds(10), s_laterWait = TimeSpan.FromMilliseconds(500);

    // What the locks that were taken ahead have read. Each result is used at most once.
    private Dictionary<byte[], RowLockResult>? _ahead;
    private bool _hasFailedAhead;
    private UnwrittenRows? _unwritten;

    public RowTraces Traces { get; set; }

    /// <summary>The notes of the open cursors that WHERE CURRENT OF may name.</summary>
    public MovedRows[] Cursors { get; set; } = [];

    /// <summary>The row that an autocommit statement has taken from <see cref="RowGuesses"/>, or null if it has guessed none.</summary>
    public KeyToLock? Guessed { get; private set; }

    /// <summary>The key at which the last <see cref="LockAsync"/> had to wait, so that a failed wait can be blamed on its row.</summary>
    public byte[]? Awaited { get; private set; }

    private TransactionRowLocks Locks => store.Transaction.Rows;

    /// <summary>Whether the keys of a table are locked, and not only validated at the commit.</summary>
    public bool LocksRowsOf(Table table) => !store.Mode.SkipsLocks && !store.Tables!.IsOwn(table);

    /// <summary>Whether a lock is really taken. A statement that skips locks (R52) still locks the parents of its row.</summary>
    public bool IsLocked(Table table, RowLockLevel level) =>
        (!store.Mode.SkipsLocks || level.Mode == RowLockMode.KeyShare) && !store.Tables!.IsOwn(table);

    /// <summary>Whether <see cref="LocksAhead"/> is worth a try. After one failure, the transaction takes its locks one by one.</summary>
    public bool MayLockAhead =>
        store.Mode is { HasNoSnapshot: true, SkipsLocks: false } && store.Mode.Paths.HasAny(FastPaths.LocksAhead) && !_hasFailedAhead;

    /// <summary>Locks all the keys without waiting, or none of them. Later calls of <see cref="LockAsync"/> use the results.</summary>
    public async ValueTask<bool> TryLockAheadAsync(RowLockItem[] items, KeyDraw? draw, CancellationToken cancellationToken)
    {
        // A round in flight may still release the lock of one of the keys (R155).
        if (store.Transaction.Writes.Staged is not null)
            await store.Transaction.Staging.SettleAsync(cancellationToken).ConfigureAwait(false);
        (byte[] Key, KeyClaim Claim)[] before = Locks.FindAll(items);
        RowLockResult[] results = await Locks.TryLockAsync(items, draw, cancellationToken).ConfigureAwait(false);
        if (draw is not null)
            (items, before) = ([.. items, .. draw.Items], [.. before, .. draw.Before]);
        _hasFailedAhead = draw is { Numbers: null } or { HasKeys: true, Items: [] } || !RowLockResult.AreKept(items, results);
        if (_hasFailedAhead)
        {
            Locks.Restore(before);
            return false;
        }

        for (int i = 0; i < items.Length; i++)
            (_ahead ??= new(KeyComparer.Instance))[items[i].Key] = results[i];
        store.Instruments.Count(FastPaths.LocksAhead);
        return true;
    }

    /// <summary>Locks a key of a system table for a write, and reads it.</summary>
    public async ValueTask<byte[]?> LockSystemKeyAsync(byte[] key, CancellationToken cancellationToken)
    {
        RowLockItem item = new(key, new RowLockLevel(RowLockMode.Update, Writes: true), RowLockKeep.Always);
        RowLockResult result = Locks.Find(key).Level.Covers(item.Level) && FindOwn(key) is { } own ? own
            : await WaitAsync(new KeyToLock(SystemTables.Version, item), Timestamp.Max, knowsValue: false, cancellationToken)
                .ConfigureAwait(false);
        return (FindOwn(key) ?? result).Value;
    }

    /// <summary>Locks keys and reads their newest values. Keys that the transaction has written are answered from its own writes.</summary>
    /// <param name="keys">The keys, in the order in which to wait for them.</param>
    /// <param name="snapshot">The timestamp at which the caller read the keys, or <see cref="Timestamp.Max"/> if it has not read
    /// them.</param>
    /// <param name="knowsValues">True to omit values that have not changed since the snapshot.</param>
    /// <param name="stopsAtDuplicate">True to stop waiting after a key that exists. The remaining keys are reported as postponed.</param>
    /// <param name="cancellationToken">Cancels a wait.</param>
    /// <exception cref="SqlException">55P03 for NOWAIT or after <c>lock_timeout</c>; 40P01 for a deadlock.</exception>
    /// <exception cref="TransactionConflictException">A row has changed since a REPEATABLE READ or SERIALIZABLE snapshot.</exception>
    public async ValueTask<RowLockResult[]> LockAsync(
        IReadOnlyList<KeyToLock> keys, Timestamp snapshot, bool knowsValues, bool stopsAtDuplicate, CancellationToken cancellationToken)
    {
        Awaited = null;
        if (store.Transaction.Writes.Staged is not null)
            await store.Transaction.Staging.RecallAsync(keys.Select(static key => key.Item.Key), cancellationToken).ConfigureAwait(false);

        RowLockResult[] results = new RowLockResult[keys.Count];
        List<int> open = await AnswerWithoutLocksAsync(keys, results, knowsValues, cancellationToken).ConfigureAwait(false);
        for (int i = _ahead is { Count: > 0 } || _unwritten is not null ? open.Count - 1 : -1; i >= 0; i--)
        {
            RowLockResult? ahead = TakeAhead(keys[open[i]].Item, knowsValues);
            if (((snapshot == Timestamp.Max ? ahead : null) ?? _unwritten?.TryLock(keys[open[i]].Item, snapshot)) is not { } known)
                continue;
            results[open[i]] = known;
            open.RemoveAt(i);
        }

        // With a transaction-wide snapshot, a newer version fails the statement whoever holds the row, so it must not wait first (R45).
        // A request without a snapshot reports the newest version of blocked rows too. KEY SHARE accepts some newer versions.
        bool hasSnapshot = !store.Snapshot.IsZero && snapshot != Timestamp.Max;
        bool refusesNewer = hasSnapshot && keys.All(static key => key.Item.Level.Mode > RowLockMode.KeyShare);
        while (open.Count > 0)
        {
            int blocked = !hasSnapshot && !store.Mode.SkipsLocks && open is [var only] && keys[only].Wait == LockWait.Wait ? 0
                : await TryLockAsync(keys, open, results, refusesNewer ? Timestamp.Max : snapshot, knowsValues, cancellationToken)
                    .ConfigureAwait(false);

            // In PostgreSQL, a statement that waits for a parent holds the keys of its own row.
            if (blocked >= 0 && store.Mode.SkipsLocks)
                throw new TransactionConflictException("The statement has to wait for a parent row with locks. Nothing was written.");
            if (refusesNewer && HasVersionAfter(results, snapshot))
                throw RowVersions.Conflict(keys[0].Item.Key);
            if (blocked < 0 || (stopsAtDuplicate && Array.Exists(results[..open[blocked]], static result => result.IsPresent)))
                break;
            KeyToLock key = keys[open[blocked]];
            Awaited = key.Item.Key;
            if (key.Wait == LockWait.NoWait && !KeyShareLocks.MustWait(key, results[open[blocked]]))
                throw new SqlException(SqlState.LockNotAvailable, $"could not obtain lock on row in relation \"{key.Table.Name}\"");
            key = key with { Item = key.Item with { ReportsNewer = hasSnapshot && key.Item.Keep == RowLockKeep.IfPresent } };
            RowLockResult result = await WaitAsync(key, snapshot, knowsValues, cancellationToken).ConfigureAwait(false);
            results[open[blocked]] = FindOwn(key.Item.Key) ?? result;
            open.RemoveRange(0, blocked + 1);
        }

        open.Clear();
        if (keys.Count <= SpareKeysMax)
            Spare<List<int>>.Return(open);
        for (int i = 0; i < results.Length; i++)
        {
            if (keys[i].Item.Level is { IsExclusive: true, Writes: false })
                (_unwritten ??= new(store.Transaction)).Note(keys[i], results[i]);
        }

        return results;
    }

    private static bool HasVersionAfter(RowLockResult[] results, Timestamp snapshot) =>
        Array.Exists(results, result => result.Written > snapshot && result.Written != Timestamp.Max);

    /// <inheritdoc cref="TransactionRowLocks.PeekAsync"/>
    public ValueTask<RowLockResult[]> PeekAsync(KeyToLock[] keys, Timestamp snapshot, CancellationToken cancellationToken) =>
        Locks.PeekAsync(Array.ConvertAll(keys, static key => key.Item), snapshot, cancellationToken);

    /// <summary>Upgrades the locks on rows that the transaction has already locked, as when an update turns out to change a key.</summary>
    public async ValueTask StrengthenAsync(
        Table table, IEnumerable<(byte[] Key, RowLockLevel Level)> rows, CancellationToken cancellationToken)
    {
        KeyToLock[] weaker = !LocksRowsOf(table) ? [] : [.. rows.Where(row => !Locks.Find(row.Key).Level.Covers(row.Level))
            .Select(row => new KeyToLock(table, new RowLockItem(row.Key, row.Level, RowLockKeep.Always)))];
        if (weaker.Length > 0)
            await LockAsync(weaker, Timestamp.Max, knowsValues: true, stopsAtDuplicate: false, cancellationToken).ConfigureAwait(false);
    }

    /// <summary>
    /// Records that a row locked for writing will not be written after all. The row stays locked, but no longer blocks an INSERT of its
    /// key.
    /// </summary>
    public void KeepLockOnly(byte[] key)
    {
        if (Locks.Find(key) is { Level.Writes: true } claim && !store.Transaction.Writes.Contains(key))
            Locks.Restore([(key, claim with { Level = new RowLockLevel(claim.Level.Mode) })]);
    }

    // The result holds while the lock does, and until the transaction writes the key. KEY SHARE only keeps the row in existence.
    private RowLockResult? TakeAhead(RowLockItem item, bool knowsValue) =>
        _ahead is not null && _ahead.Remove(item.Key, out RowLockResult result) && Locks.Find(item.Key).Level is var held
            && held.Covers(item.Level) && (knowsValue || held.Mode != RowLockMode.KeyShare) && item.IsKeptFor(result.IsPresent)
            && !store.Transaction.Writes.Contains(item.Key) ? result : null;

    /// <summary>Reads a key for an autocommit statement without a lock or a snapshot, and has the commit validate it (R82).</summary>
    /// <remarks>A new key, or a row to be changed, is only guessed. The statement then writes it, so the commit finds out.</remarks>
    private async ValueTask<RowLockResult> ReadNewestAsync(KeyToLock key, CancellationToken cancellationToken)
    {
        RowLockItem item = key.Item;
        TransactionContext context = store.Client.Context;

        // A key is validated from its first read. If the leader answered that one, the commit would not notice a wrong guess.
        if (item.Keep == RowLockKeep.IfAbsent && Locks.Find(item.Key).Moment.IsZero
            && context.Local is { } local && local.SeemsAbsent(item.Key, out Timestamp since))
        {
            Locks.ValidateFrom(item.Key, since, evenUnwritten: false);
            return new RowLockResult(RowLockOutcome.Absent);
        }

        if (item.Level is { IsExclusive: true, Writes: true } && Locks.Find(item.Key).Moment.IsZero && context.Local is { } replicas
            && store.Mode.Paths.HasAny(FastPaths.GuessedRow)
            && store.Session!.Engine.Guesses.Guess(key.Table, item.Key, replicas) is var (guess, guessedAt)
            && item.IsKeptFor(isPresent: guess is not null))
        {
            Guessed = key;
            store.Instruments.Count(FastPaths.GuessedRow);
            Locks.ValidateFrom(item.Key, guessedAt, evenUnwritten: false);
            store.NoteRowVersion(guessedAt);
            return new RowLockResult(guess is null ? RowLockOutcome.Absent : RowLockOutcome.Present, guess, guessedAt);
        }

        (byte[]? value, Timestamp written) = await context.Reads.AskAsync(item.Key, readAt: null, cancellationToken).ConfigureAwait(false);
        Locks.ValidateFrom(item.Key, Timestamp.Later(written, store.Transaction.Start), evenUnwritten: false);
        store.NoteRowVersion(written);
        return new RowLockResult(value is null ? RowLockOutcome.Absent : RowLockOutcome.Present, value, written);
    }

    private RowLockResult? FindOwn(byte[] key) => !store.Transaction.Writes.TryGet(key, out byte[]? own) ? null
        : new RowLockResult(own is null ? RowLockOutcome.Absent : RowLockOutcome.Present, own);

    /// <summary>Fills in the results that need no lock request, and returns the indexes of the keys that do need one.</summary>
    private async ValueTask<List<int>> AnswerWithoutLocksAsync(
        IReadOnlyList<KeyToLock> keys, RowLockResult[] results, bool knowsValues, CancellationToken cancellationToken)
    {
        List<int> open = keys.Count <= SpareKeysMax ? Spare<List<int>>.Take() : new(keys.Count);
        List<int>? unread = null;
        List<ReadOnlyMemory<byte>>? unreadKeys = null;
        (Table? table, RowLockLevel level, bool locks) = (null, default, false);
        for (int i = 0; i < keys.Count; i++)
        {
            RowLockItem item = keys[i].Item;
            if (!ReferenceEquals(table, keys[i].Table) || level != item.Level)
                (table, level, locks) = (keys[i].Table, item.Level, IsLocked(keys[i].Table, item.Level));

            // No other transaction sees a row that this transaction has inserted, so its lock needs no upgrade.
            if (FindOwn(item.Key) is { } own && Locks.Find(item.Key).Level is var held
                && (held.Mode == RowLockMode.None || held.Covers(item.Level)))
            {
                results[i] = own;
                continue;
            }

            results[i] = new RowLockResult(locks ? RowLockOutcome.Postponed : RowLockOutcome.Present);
            if (locks)
                open.Add(i);
            else if (!knowsValues && store.Mode is { HasNoSnapshot: true, SkipsLocks: true })
                results[i] = await ReadNewestAsync(keys[i], cancellationToken).ConfigureAwait(false);
            else if (!knowsValues)
            {
                (unread ??= new(keys.Count)).Add(i);
                (unreadKeys ??= new(keys.Count)).Add(item.Key);
            }
        }

        // These keys are read without a lock. If they are written, the commit validates them against the statement's snapshot.
        byte[]?[] values = unreadKeys is null ? [] : await store.GetManyAsync(unreadKeys, cancellationToken).ConfigureAwait(false);
        for (int i = 0; i < values.Length; i++)
            results[unread![i]] = new RowLockResult(values[i] is null ? RowLockOutcome.Absent : RowLockOutcome.Present, values[i]);
        return open;
    }

    /// <summary>
    /// Tries all open keys without waiting. Returns the position in <paramref name="open"/> of the first key that is blocked and not
    /// skipped, or -1.
    /// </summary>
    private async ValueTask<int> TryLockAsync(IReadOnlyList<KeyToLock> keys, List<int> open, RowLockResult[] results, Timestamp snapshot,
        bool knowsValues, CancellationToken cancellationToken)
    {
        RowLockItem[] items = new RowLockItem[open.Count];
        KeyClaim[]? before = null;
        for (int i = 0; i < items.Length; i++)
        {
            // NOWAIT must not fail because of a session that holds the key of a row that is gone.
            items[i] = keys[open[i]].Item with { ReportsNewer = keys[open[i]].Wait == LockWait.NoWait };
            if (Locks.Find(items[i].Key) is var claim && claim != default)
                (before ??= new KeyClaim[items.Length])[i] = claim;
        }

        RowLockResult[] answers = await Locks.TryLockAsync(items, snapshot, knowsValues, cancellationToken).ConfigureAwait(false);
        for (int i = 0; i < answers.Length; i++)
        {
            results[open[i]] = answers[i].IsBlocked ? answers[i] : FindOwn(items[i].Key) ?? answers[i];
            if (!store.Snapshot.IsZero && results[open[i]].Written > snapshot && KeyShareLocks.HasOtherKeys(keys[open[i]], answers[i]))
                throw RowVersions.Conflict(items[i].Key);
            if (!answers[i].IsBlocked || (keys[open[i]].Wait == LockWait.SkipLocked && !KeyShareLocks.MustWait(keys[open[i]], answers[i])))
                continue;
            ReleaseAfter(i, items, before ?? new KeyClaim[items.Length]);
            if (keys[open[i]].Wait != LockWait.NoWait)
                results[open[i]] = answers[i] with { Outcome = RowLockOutcome.Postponed };
            return i;
        }

        return -1;
    }

    private void ReleaseAfter(int blocked, RowLockItem[] items, KeyClaim[] before)
    {
        HashSet<byte[]> kept = new(items.Take(blocked).Select(static item => item.Key), ByteOrder.Instance);
        Locks.Restore(items.Zip(before).Skip(blocked + 1).Where(each => !kept.Contains(each.First.Key))
            .Select(static each => (each.First.Key, each.Second)));
    }

    private async ValueTask<RowLockResult> WaitAsync(
        KeyToLock key, Timestamp snapshot, bool knowsValue, CancellationToken cancellationToken)
    {
        RowLockResult result = await Locks.WaitAsync(key.Item, snapshot, knowsValue, s_firstWait, cancellationToken).ConfigureAwait(false);
        return result.IsBlocked ? await WaitLongAsync(key, result, knowsValue, cancellationToken).ConfigureAwait(false) : result;
    }

    private async ValueTask<RowLockResult> WaitLongAsync(
        KeyToLock key, RowLockResult result, bool knowsValue, CancellationToken cancellationToken)
    {
        // A holder who wants a stronger mode does not queue behind anybody.
        IRowsSession session = store.Session!;
        using LocalLockQueues.Position? position = !Locks.Find(key.Item.Key).Level.IsNone ? null : session.Engine.Locks.Queues
            .Join((Convert.ToBase64String(key.Item.Key), key.Item.Level), session.ProcessId, LocalLockQueues.RowWaitersMax);
        try
        {
            SessionWait wait = new(WaitKind.Row)
            {
                Table = new TableLock(key.Table.Id, TableLockMode.None),
                RowKey = key.Item.Key,
                Position = position,
            };
            await session.Waits.RunAsync(wait, async cancellation =>
            {
                if (position is { IsParked: true })
                {
                    Locks.StopWaiting(mayBeOvertaken: false);
                    await position.WaitAsync(session.TableLocks.Shared, cancellation).ConfigureAwait(false);
                }

                // A blocked result carries the timestamp of the version that the statement is waiting for.
                for (RowLockItem item = key.Item; result.IsBlocked;)
                {
                    if (item.ReportsNewer && result.Value is not null)
                    {
                        item = item.Level.Mode == RowLockMode.KeyShare && !KeyShareLocks.HasOtherKeys(key, result)
                            ? item with { ReportsNewer = false } : throw RowVersions.Conflict(item.Key);
                    }

                    result = await Locks.WaitAsync(item, result.Written, knowsValue, s_laterWait, cancellation).ConfigureAwait(false);
                }
            }, cancellationToken).ConfigureAwait(false);
            return result;
        }
        finally
        {
            Locks.StopWaiting(mayBeOvertaken: true);
        }
    }
}
