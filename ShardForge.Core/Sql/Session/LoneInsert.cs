using ShardForge.Replication;
using ShardForge.Sql.Catalog;
using ShardForge.Sql.Execution;
using ShardForge.Sql.Plan;
using ShardForge.Sql.Session.SchemaChanges;
using ShardForge.Sql.Types;
using ShardForge.Transactions;

namespace ShardForge.Sql.Session;

/// <summary>The INSERT of one row outside of a transaction, where this node has the only replicas of its shards.</summary>
/// <remarks><code>
/// a timestamp ─ the catalog is the plan's ─ the row ─ its unique keys are free ─ the table's gate ─ JointCommit
/// </code>
/// All of that runs on the caller's thread, so it needs no transaction and no open snapshot: the commit checks the keys and the table's
/// epoch from that timestamp on (R12, R47). Where anything else comes up, nothing was done, and the statement takes the ordinary way.
/// Safe for concurrent use.</remarks>
internal sealed class LoneInsert(PureInsert insert, SqlType[] givenTypes, string settings)
{
    private readonly ShardFence _fence = TableEpoch.LastingFenceOf(insert.Table.StorageId);
    private readonly bool _mayReadClock = StatementParameter.MayReadClock(insert.Plan.ParameterTypes);

    /// <returns>Null: nothing was done. Else its commit, which no cancellation ends; after a transient error nothing was written.</returns>
    public ValueTask<Timestamp>? TryStart(SqlSession session, IReadOnlyList<StatementParameter> parameters)
    {
        TransactionContext context = session.Engine.Client.Context;
        if (session is not { Transaction.Status: TransactionStatus.Idle, HasWorkAtCommit: false, Locks.HoldsAny: false })
            return null;
        session.Settings.EndTransaction();
        if (session.Settings.View is not { HasModes: false } view || view.Key != settings || !PreparedText.HasTypes(givenTypes, parameters)
            || !JointCommit.MayStart(context, CatalogRows.VersionKey) || TryPrepare(session, parameters) is not { } spec)
        {
            return null;
        }

        // Once its timestamp is fixed, a change of the table waits for it by reading.
        TableGates gates = session.Engine.SchemaChanges.Gates.Local;
        TableGates.Writer writer = new(spec.Id);
        try
        {
            return gates.TryEnter(writer, insert.Table.Id, stays: true, out _) is null
                ? JointCommit.TryStart(context, spec)?.WaitAsync(view.Transactions.Timeout, CancellationToken.None) : null;
        }
        catch (TransactionConflictException)
        {
            return null;
        }
        finally
        {
            gates.Leave(writer);
        }
    }

    private (StatementRun, PureInsert.Buffers) BeginRun(SqlSession session)
    {
        StatementPlan plan = insert.Plan;
        EvaluationContext evaluation = _mayReadClock ? session.CreateContext(plan.Catalog) : session.GetTimelessContext(plan.Catalog);
        (LoneInsert? last, StatementRun? run, PureInsert.Buffers built) = session.LastLoneInsert;
        if (last == this && ReferenceEquals(run!.Context, evaluation))
            return (run, built);

        run = new() { Parameters = new SqlValue[plan.ParameterTypes.Count], Context = evaluation, Store = null!, Width = plan.Width };
        session.LastLoneInsert = (this, run, built = last == this ? built : insert.CreateBuffers());
        return (run, built);
    }

    private CommitSpec? TryPrepare(SqlSession session, IReadOnlyList<StatementParameter> parameters)
    {
        TransactionContext context = session.Engine.Client.Context;
        CatalogImage catalog = insert.Plan.Catalog;
        if (context.Timestamps.NextAtOnce() is not { IsZero: false } now || !session.Engine.Catalogs.IsCurrent(catalog, context, now))
            return null;
        OperationId id = context.NextId();
        (StatementRun run, PureInsert.Buffers built) = BeginRun(session);
        run.TransactionId = TransactionStore.RowMarkOf(id);
        if (!insert.TryBuild(parameters, run, context.Limits, built))
            return null;
        KeyWrite[] writes = new KeyWrite[built.Entries.Count];
        for (int i = 0; i < writes.Length; i++)
        {
            ((byte[] key, byte[]? value), bool isUnique) = built.Entries[i];
            if (isUnique && (!context.Reads.TryGet(key, now, out byte[]? stored) || stored is not null))
                return null;
            writes[i] = new KeyWrite(key, value);
        }

        Array.Sort(writes, static (left, right) => left.Key.Span.SequenceCompareTo(right.Key.Span));
        return new CommitSpec { Id = id, Age = now, Start = now, Known = now, Writes = writes, Fence = _fence, IsPatient = true };
    }
}
