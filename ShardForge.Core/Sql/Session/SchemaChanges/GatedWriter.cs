using System.Diagnostics;
using ShardForge.Sql.Execution;
using ShardForge.Sql.Language;

namespace ShardForge.Sql.Session.SchemaChanges;

/// <summary>
/// A transaction's side of <see cref="TableGates"/>: it passes the gate of a table before it first locks or writes there.
/// </summary>
internal sealed class GatedWriter(SqlSession session, TransactionStore store)
{
    private static readonly TimeSpan s_look = TimeSpan.FromMilliseconds(100);

    private readonly TableGates _gates = session.Engine.SchemaChanges.Gates.Local;
    private readonly TableGates.Writer _writer = new(store.Operation);

    /// <exception cref="StatementOutdatedException">A table may have another definition than the statement was planned with.</exception>
    public async ValueTask EnterAsync(IReadOnlyList<long> tables, CancellationToken cancellationToken)
    {
        session.Transaction.RequireWritable("a statement that locks or changes rows", session.Context.Server!.Catalog, tables);
        for (int i = 0; i < tables.Count; i++)
        {
            if (!_writer.Tables.Contains(tables[i]))
                await WaitAsync(tables[i], stays: true, cancellationToken).ConfigureAwait(false);
        }
    }

    /// <summary>The same without a wait. False: the statement has to begin again, and go through <see cref="EnterAsync"/>.</summary>
    public bool TryEnter(IReadOnlyList<long> tables)
    {
        for (int i = 0; i < tables.Count; i++)
        {
            if (!_writer.Tables.Contains(tables[i])
                && (_gates.TryEnter(_writer, tables[i], stays: true, out Timestamp changedAt) is not null || changedAt > store.ReadAt))
            {
                return false;
            }
        }

        return true;
    }

    /// <summary>Waits while another transaction has the table closed. <paramref name="stays"/>: as a writer of it.</summary>
    public async ValueTask WaitAsync(long table, bool stays, CancellationToken cancellationToken)
    {
        long? begun = null;
        Timestamp changedAt;
        while (_gates.TryEnter(_writer, table, stays, out changedAt) is { } opened)
        {
            begun ??= Stopwatch.GetTimestamp();
            if (session.Settings.View.LockTimeout is { Ticks: > 0 } limit && Stopwatch.GetElapsedTime(begun.Value) > limit)
                throw new SqlException(RuntimeState.LockNotAvailable, "canceling statement due to lock timeout");
            await opened.WaitAsync(s_look, cancellationToken).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
            cancellationToken.ThrowIfCancellationRequested();
            store.Transaction.CheckInTime();
        }

        // The other levels keep their snapshots, and learn of a change at the commit.
        if (store is CommittedStore { Use: SnapshotUse.Statement } && (begun is not null || changedAt > store.ReadAt))
            throw new StatementOutdatedException();
    }

    public void Leave() => _gates.Leave(_writer);
}
