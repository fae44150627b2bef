using ShardForge.Sql.Rows.Tables;
using ShardForge.Sql.Rows.Transactions;
using ShardForge.Transactions;
using ShardForge.Transactions.Commits;
using ShardForge.Transactions.History;

namespace ShardForge.Sql.Session;

/// <summary>Lets a session's READ COMMITTED transaction give up history between its statements (R145). Thread-safe.</summary>
/// <remarks>
/// <para>Such a transaction needs old versions and tombstones only because its commit validates keys from the timestamps at which they
/// were read. So that is done in instalments. A row is locked at 50, and a refresh at 80 finds it unchanged. The commit then validates it
/// from 80, and everything before that may be collected.</para>
/// <code>
/// take a timestamp ─► between statements: list the keys ─► validate, beside any statement ─► between statements: move the transaction
/// </code>
/// A key that joins after the listing is read after the timestamp was taken, so it needs no validation up to it.
/// </remarks>
internal sealed class TransactionRefresh(SqlSession session) : ISnapshotOwner
{
    private const int RequestKeysMax = 4_096;

    // While the gate is held and no call is open, the session's transaction belongs to the holder.
    private readonly Lock _gate = new();
    private int _openCalls;
    private Action? _whenIdle;
    private bool _isRefreshing;
    private OperationId _refused;

    public int ProcessId => session.ProcessId;

    public bool HoldsHistory
    {
        get
        {
            lock (_gate)
                return _openCalls > 0 || FindMovable() is not { } store || store.Transaction.Id == _refused;
        }
    }

    private TransactionContext Context => session.Engine.Client.Context;

    public string Describe() => $"session {ProcessId} (user {session.Settings.Login.Name}, database {session.DatabaseName}"
        + (session.Settings.Values.GetValueOrDefault("application_name") is [_, ..] name ? $", application {name})" : ")");

    /// <summary>Keeps a refresh from touching the session's transaction until the result is disposed.</summary>
    public Call Enter()
    {
        lock (_gate)
            _openCalls++;
        return new Call(this);
    }

    public void Refresh(Timestamp now)
    {
        lock (_gate)
        {
            if (!_isRefreshing)
                WhenIdleLocked(() => BeginLocked(now));
        }
    }

    private void Leave()
    {
        lock (_gate)
        {
            _openCalls--;
            if (_whenIdle is { } step)
                WhenIdleLocked(step);
        }
    }

    private void WhenIdleLocked(Action step)
    {
        _whenIdle = _openCalls > 0 ? step : null;
        if (_openCalls == 0)
            step();
    }

    // Uncommitted DDL, the key-value view, an exported snapshot and a cursor all read at earlier timestamps again.
    private TransactionStore? FindMovable() =>
        session.Transaction.Store is { Snapshot.IsZero: true, Mode.ReadsPast: false, Schema: null } store
        && store.Transaction is { IsOpen: true, HasRead: false, LockCount: 0, BeforeFirstRead: null }
        && session.Activity.Snapshots is null && session.Cursors.All.All(static cursor => cursor.Transaction is null) ? store : null;

    private void BeginLocked(Timestamp now)
    {
        if (FindMovable() is not { Transaction: var transaction, Tables: { } tables } store || now <= transaction.Start)
            return;
        List<(byte[] Key, Timestamp Moment)> keys =
        [
            .. transaction.Rows.Read,
            .. tables.Fences.Select(static fence => (EpochKeyOf(fence.Storage), fence.Moment)),
            .. tables.FindExclusive().Select(static each => (EpochKeyOf(each.Table.Storage), each.Since)),
        ];
        if (store.FullId?.Row is { } id)
            keys.Add((id.Key, id.AssignedAt));
        if (Context.Staging.Open.ContainsKey(transaction.Id))
            keys.Add((transaction.Staging.OutcomeKey, transaction.First));
        (PlacedRange, Timestamp)[] ranges =
            [.. store.UnchangedRanges, .. tables.FindExclusive().Select(static each => (RowSnapshot.RowsOf(each.Table), each.Since))];
        _isRefreshing = true;
        Context.Background.Track(Task.Run(() => ValidateAsync(store, keys, ranges, now), CancellationToken.None));

        static byte[] EpochKeyOf(TableStorage storage) => storage.EpochKeyOf(TableEpoch.PartAtHome(storage.Table));
    }

    private async Task ValidateAsync(
        TransactionStore store, List<(byte[] Key, Timestamp Moment)> keys, (PlacedRange Range, Timestamp Moment)[] ranges, Timestamp now)
    {
        bool isValid = true;
        try
        {
            foreach ((Timestamp from, byte[][] some) in Group(keys))
                isValid = isValid && await IsUnchangedAsync([.. some], [], from).ConfigureAwait(false);
            foreach ((Timestamp from, PlacedRange[] some) in Group(ranges))
                isValid = isValid && await IsUnchangedAsync([], some, from).ConfigureAwait(false);
        }
        catch (Exception error) when (error is OperationCanceledException or ObjectDisposedException)
        {
            isValid = false;
        }

        lock (_gate)
            WhenIdleLocked(() => EndLocked(store, now, isValid));

        Task<bool> IsUnchangedAsync(ReadOnlyMemory<byte>[] someKeys, PlacedRange[] someRanges, Timestamp from) =>
            ReadValidation.IsUnchangedAsync(Context, store.Transaction.Id, someKeys, someRanges, (from, now), Context.Stopping);

        IEnumerable<(Timestamp, T[])> Group<T>(IEnumerable<(T Read, Timestamp Moment)> reads) => reads.Where(each => each.Moment < now)
            .GroupBy(each => Timestamp.Later(each.Moment, store.Transaction.RefreshedTo), static each => each.Read)
            .SelectMany(static group => group.Chunk(RequestKeysMax), static (group, some) => (group.Key, some));
    }

    // After a conflict the transaction keeps its history, so that its commit finds the same conflict.
    private void EndLocked(TransactionStore store, Timestamp now, bool isValid)
    {
        (_isRefreshing, _refused) = (false, isValid ? default : store.Transaction.Id);
        if (isValid && FindMovable() == store && now > store.Transaction.Start)
            store.RefreshTo(now);
    }

    /// <summary>A call of the session's client. The default value stands for none.</summary>
    public readonly struct Call(TransactionRefresh? owner) : IDisposable
    {
        public void Dispose() => owner?.Leave();
    }
}
