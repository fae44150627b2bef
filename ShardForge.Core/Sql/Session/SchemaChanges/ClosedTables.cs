using System.Diagnostics;
using ShardForge.Sql.Execution;
using ShardForge.Sql.Language;
using ShardForge.Transactions;

namespace ShardForge.Sql.Session.SchemaChanges;

/// <summary>The tables that one transaction has closed to other writers. They stay so until it ends.</summary>
internal sealed class ClosedTables(SqlSession session, TransactionStore store)
{
    private static readonly TimeSpan s_firstHold = TimeSpan.FromMilliseconds(250);

    private readonly HashSet<long> _tables = [];
    private readonly TaskCompletionSource _ended = new(TaskCreationOptions.RunContinuationsAsynchronously);

    private ClusterGates Gates => session.Engine.SchemaChanges.Gates;

    private TransactionContext Context => session.Engine.Client.Context;

    public bool Contains(long table) => _tables.Contains(table);

    /// <summary>Holds new writers back and waits for the present ones. Those that outlast the wait fail at their commits.</summary>
    /// <remarks>One slow transaction must not stop all others: after a short time the tables are opened again until it has ended, and the
    /// next try holds them twice as long.</remarks>
    /// <exception cref="SqlException">55P03: <c>lock_timeout</c> is over.</exception>
    public async ValueTask CloseAsync(IEnumerable<long> tables, CancellationToken cancellationToken)
    {
        long[] wanted = [.. tables.Except(_tables)];
        if (wanted.Length == 0)
            return;
        foreach (long table in wanted)
            await store.Writer(session).WaitAsync(table, stays: false, cancellationToken).ConfigureAwait(false);
        SettingsView settings = session.Settings.View;
        bool givesUp = settings.LockTimeout > TimeSpan.Zero;
        TimeSpan patience = givesUp ? settings.LockTimeout : settings.SchemaChangeWait;
        long begun = Stopwatch.GetTimestamp();
        for (TimeSpan hold = s_firstHold; ; hold *= 2)
        {
            TimeSpan left = patience - Stopwatch.GetElapsedTime(begun);
            bool isLast = left <= hold;
            if (await TryCloseAsync(wanted, isLast ? s_firstHold : hold, inAnyCase: isLast && !givesUp, cancellationToken)
                .ConfigureAwait(false))
                return;
            if (isLast)
                throw new SqlException(RuntimeState.LockNotAvailable, "canceling statement due to lock timeout");
            await Gates.WatchAsync(store.Operation, wanted, left - hold, cancellationToken).ConfigureAwait(false);
        }
    }

    /// <summary>The transaction has ended.</summary>
    public void Open() => _ended.TrySetResult();

    private async ValueTask<bool> TryCloseAsync(long[] tables, TimeSpan hold, bool inAnyCase, CancellationToken cancellationToken)
    {
        GateRequest request = new(GateStep.Close, Context.NextId(), store.Operation, tables);
        bool isClosed = false;
        try
        {
            isClosed = await Gates.DrainAsync(request, hold, cancellationToken).ConfigureAwait(false) || inAnyCase;
            return isClosed;
        }
        finally
        {
            if (isClosed)
            {
                _tables.UnionWith(tables);
                Context.Background.Track(HoldAsync(request));
            }
            else
            {
                await Gates.AskAsync(request with { Step = GateStep.Open }).ConfigureAwait(false);
            }
        }
    }

    private async Task HoldAsync(GateRequest request)
    {
        while (true)
        {
            await _ended.Task.WaitAsync(TableGates.Life / 5, Context.Stopping).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
            if (_ended.Task.IsCompleted || Context.Stopping.IsCancellationRequested || store.Transaction.IsOverdue)
                break;
            await Gates.AskAsync(request).ConfigureAwait(false);
        }

        await Gates.AskAsync(request with { Step = GateStep.Open, Committed = store.Transaction.Committed ?? default })
            .ConfigureAwait(false);
    }
}
