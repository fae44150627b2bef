using ShardForge.Replication.RowLocks;
using ShardForge.Sql.Catalog;
using ShardForge.Sql.Language;
using ShardForge.Sql.Language.Syntax;
using ShardForge.Sql.Session;
using ShardForge.Sql.Session.Locks;
using ShardForge.Transactions;

namespace ShardForge.Sql.Execution.Changes;

/// <summary>A key to lock, with the table that it belongs to and what to do if another transaction has it.</summary>
internal readonly record struct KeyToLock(Table Table, RowLockWish Wish, LockWait Wait = LockWait.Wait);

/// <summary>Locks keys for the statements of one transaction, in the order in which they are given (R52).</summary>
/// <remarks>All keys are tried at once, with one request for each shard. If one is blocked, those after it are released again before the
/// wait begins. So a statement holds what it would hold in PostgreSQL, which locks one row after the other, and it is in no deadlock that
/// it would not be in there.</remarks>
internal sealed class RowLocker(TransactionStore store)
{
    // Most waits for a busy row end within the first, and are spared the timers and the entry in the wait-for graph.
    private static readonly TimeSpan s_firstWait = TimeSpan.FromMilliseconds(10), s_laterWait = TimeSpan.FromMilliseconds(500);

    public RowTraces Traces { get; set; }

    private TransactionRowLocks Locks => store.Transaction.Rows;

    /// <summary>Whether the keys of a table are locked, and not only validated at the commit.</summary>
    public bool LocksRowsOf(Table table) => !store.SkipsLocks && !store.Tables!.IsOwn(table);

    /// <summary>Locks a key of a system table for a write, and reads it.</summary>
    public async ValueTask<byte[]?> LockSystemKeyAsync(byte[] key, CancellationToken cancellationToken)
    {
        RowLockWish wish = new(key, new RowLockLevel(RowLockMode.Update, Writes: true), RowLockKeep.Always);
        RowLockResult result = Locks.Find(key).Level.Covers(wish.Level) && FindOwn(key) is { } own ? own
            : await WaitAsync(new KeyToLock(SystemTables.Version, wish), Timestamp.Max, knowsValue: false, cancellationToken)
                .ConfigureAwait(false);
        return (FindOwn(key) ?? result).Value;
    }

    /// <summary>Locks keys and reads their newest values. What the transaction has written itself is not read from the shards.</summary>
    /// <param name="keys">In the order in which they are waited for.</param>
    /// <param name="snapshot">When the caller read the keys, or <see cref="Timestamp.Max"/> if it has not.</param>
    /// <param name="knowsValues">Values that have not changed since the snapshot are not wanted.</param>
    /// <param name="stopsAtDuplicate">Nothing is waited for after a key that is present. The rest stays postponed.</param>
    /// <param name="cancellationToken">Ends a wait.</param>
    /// <exception cref="SqlException">55P03 for NOWAIT or after <c>lock_timeout</c>; 40P01.</exception>
    public async ValueTask<RowLockResult[]> LockAsync(
        IReadOnlyList<KeyToLock> keys, Timestamp snapshot, bool knowsValues, bool stopsAtDuplicate, CancellationToken cancellationToken)
    {
        RowLockResult[] results = new RowLockResult[keys.Count];
        List<int> open = await AnswerWithoutLocksAsync(keys, results, knowsValues, cancellationToken).ConfigureAwait(false);
        while (open.Count > 0)
        {
            int blocked = open is [var only] && keys[only].Wait == LockWait.Wait ? 0
                : await TryLockAsync(keys, open, results, snapshot, knowsValues, cancellationToken).ConfigureAwait(false);
            if (blocked < 0 || (stopsAtDuplicate && Array.Exists(results[..open[blocked]], static result => result.IsPresent)))
                break;
            KeyToLock key = keys[open[blocked]];
            if (key.Wait == LockWait.NoWait)
                throw new SqlException(RuntimeState.LockNotAvailable, $"could not obtain lock on row in relation \"{key.Table.Name}\"");
            RowLockResult result = await WaitAsync(key, snapshot, knowsValues, cancellationToken).ConfigureAwait(false);
            results[open[blocked]] = FindOwn(key.Wish.Key) ?? result;
            open.RemoveRange(0, blocked + 1);
        }

        return results;
    }

    /// <summary>Tells which keys are free, with one request for each shard. It locks none.</summary>
    public async ValueTask<bool[]> PeekAsync(IReadOnlyList<KeyToLock> keys, CancellationToken cancellationToken) => Array.ConvertAll(
        await Locks.PeekAsync([.. keys.Select(static key => key.Wish)], cancellationToken).ConfigureAwait(false),
        static result => !result.IsBlocked);

    /// <summary>Raises the locks of rows that the transaction has locked already, as when an update turns out to change a key.</summary>
    public async ValueTask StrengthenAsync(
        Table table, IEnumerable<(byte[] Key, RowLockLevel Level)> rows, CancellationToken cancellationToken)
    {
        KeyToLock[] weaker = !LocksRowsOf(table) ? [] : [.. rows.Where(row => !Locks.Find(row.Key).Level.Covers(row.Level))
            .Select(row => new KeyToLock(table, new RowLockWish(row.Key, row.Level, RowLockKeep.Always)))];
        if (weaker.Length > 0)
            await LockAsync(weaker, Timestamp.Max, knowsValues: true, stopsAtDuplicate: false, cancellationToken).ConfigureAwait(false);
    }

    /// <summary>A row that was locked for a change is not changed after all. It stays locked, and no longer holds up an INSERT.</summary>
    public void KeepLockOnly(byte[] key)
    {
        if (Locks.Find(key) is { Level.Writes: true } claim && !store.Transaction.Writes.Contains(key))
            Locks.Restore([(key, claim with { Level = new RowLockLevel(claim.Level.Mode) })]);
    }

    private RowLockResult? FindOwn(byte[] key) => !store.Transaction.Writes.TryGet(key, out byte[]? own) ? null
        : new RowLockResult(own is null ? RowLockOutcome.Absent : RowLockOutcome.Present, own);

    /// <returns>The places of the keys that need a request for a lock.</returns>
    private async ValueTask<List<int>> AnswerWithoutLocksAsync(
        IReadOnlyList<KeyToLock> keys, RowLockResult[] results, bool knowsValues, CancellationToken cancellationToken)
    {
        List<int> open = new(keys.Count);
        List<int>? unread = null;
        (Table? table, bool locks) = (null, false);
        for (int i = 0; i < keys.Count; i++)
        {
            if (!ReferenceEquals(table, keys[i].Table))
                (table, locks) = (keys[i].Table, LocksRowsOf(keys[i].Table));
            RowLockWish wish = keys[i].Wish;

            // Nobody else sees a row that the transaction has inserted, so its lock need not be raised.
            if (FindOwn(wish.Key) is { } own && Locks.Find(wish.Key).Level is var held
                && (held.Mode == RowLockMode.None || held.Covers(wish.Level)))
            {
                results[i] = own;
                continue;
            }

            results[i] = new RowLockResult(locks ? RowLockOutcome.Postponed : RowLockOutcome.Present);
            if (locks)
                open.Add(i);
            else if (!knowsValues)
                (unread ??= new(keys.Count)).Add(i);
        }

        // These are validated from the statement's moment when they are written.
        byte[]?[] values = unread is null ? [] : await store
            .GetManyAsync(unread.ConvertAll(i => (ReadOnlyMemory<byte>)keys[i].Wish.Key), cancellationToken).ConfigureAwait(false);
        for (int i = 0; i < values.Length; i++)
            results[unread![i]] = new RowLockResult(values[i] is null ? RowLockOutcome.Absent : RowLockOutcome.Present, values[i]);
        return open;
    }

    /// <returns>The position in <paramref name="open"/> of the first key that is blocked and not skipped, or -1.</returns>
    private async ValueTask<int> TryLockAsync(IReadOnlyList<KeyToLock> keys, List<int> open, RowLockResult[] results, Timestamp snapshot,
        bool knowsValues, CancellationToken cancellationToken)
    {
        RowLockWish[] wishes = new RowLockWish[open.Count];
        KeyClaim[] before = new KeyClaim[open.Count];
        for (int i = 0; i < wishes.Length; i++)
            before[i] = Locks.Find((wishes[i] = keys[open[i]].Wish).Key);
        RowLockResult[] answers = await Locks.TryLockAsync(wishes, snapshot, knowsValues, cancellationToken).ConfigureAwait(false);
        for (int i = 0; i < answers.Length; i++)
        {
            results[open[i]] = answers[i].IsBlocked ? answers[i] : FindOwn(wishes[i].Key) ?? answers[i];
            if (!answers[i].IsBlocked || keys[open[i]].Wait == LockWait.SkipLocked)
                continue;
            HashSet<byte[]> kept = new(wishes.Take(i).Select(static wish => wish.Key), ByteOrder.Instance);
            Locks.Restore(wishes.Zip(before).Skip(i + 1).Where(each => !kept.Contains(each.First.Key))
                .Select(static each => (each.First.Key, each.Second)));
            results[open[i]] = new RowLockResult(RowLockOutcome.Postponed);
            return i;
        }

        return -1;
    }

    private async ValueTask<RowLockResult> WaitAsync(
        KeyToLock key, Timestamp snapshot, bool knowsValue, CancellationToken cancellationToken)
    {
        RowLockResult result = await Locks.WaitAsync(key.Wish, snapshot, knowsValue, s_firstWait, cancellationToken).ConfigureAwait(false);
        return result.IsBlocked ? await WaitLongAsync(key, result, knowsValue, cancellationToken).ConfigureAwait(false) : result;
    }

    private async ValueTask<RowLockResult> WaitLongAsync(
        KeyToLock key, RowLockResult result, bool knowsValue, CancellationToken cancellationToken)
    {
        try
        {
            SessionWait wait = new(WaitKind.Row) { Table = new TableLock(key.Table.Id, TableLockMode.None), RowKey = key.Wish.Key };
            await store.Session!.Waits.RunAsync(wait, async cancellation =>
            {
                // A blocked answer says which version the statement is waiting for.
                while (result.IsBlocked)
                    result = await Locks.WaitAsync(key.Wish, result.Written, knowsValue, s_laterWait, cancellation).ConfigureAwait(false);
            }, cancellationToken).ConfigureAwait(false);
            return result;
        }
        finally
        {
            Locks.StopWaiting();
        }
    }
}
