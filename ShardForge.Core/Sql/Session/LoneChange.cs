using ShardForge.Replication;
using ShardForge.Sql.Catalog;
using ShardForge.Sql.Session.SchemaChanges;
using ShardForge.Sql.Types;
using ShardForge.Transactions;

namespace ShardForge.Sql.Session;

/// <summary>A <see cref="PureChange"/> outside of a transaction, where this node has the only replicas of its shards.</summary>
/// <remarks><code>
/// a timestamp ─ the catalog is the plan's ─ the row ─ its unique keys are free ─ the table's gate ─ JointCommit
/// </code>
/// All of that runs on the caller's thread, so it needs no transaction and no open snapshot: the commit checks the keys and the table's
/// epoch from that timestamp on (R12, R47). Where anything else comes up, nothing was done, and the statement takes the ordinary way.
/// Safe for concurrent use.</remarks>
internal sealed class LoneChange(PureChange change, SqlType[] givenTypes, string settings)
{
    private readonly ShardFence _fence = TableEpoch.FenceOf([change.Table.Storage]);

    public StatementResult Changed => change.Changed;

    /// <returns>Null: nothing was done. Else its commit, which no cancellation ends; after a transient error nothing was written.</returns>
    public ValueTask<Timestamp>? TryStart(SqlSession session, StatementParameter[] parameters)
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
            return gates.TryEnter(writer, change.Table.Id, stays: true, out _) is null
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

    private CommitSpec? TryPrepare(SqlSession session, StatementParameter[] parameters)
    {
        TransactionContext context = session.Engine.Client.Context;
        CatalogImage catalog = change.Plan.Catalog;
        if (context.Timestamps.NextAtOnce() is not { IsZero: false } now || !session.Engine.Catalogs.IsCurrent(catalog, context, now))
            return null;
        OperationId id = context.NextId();
        if (change.TryBuild(session, parameters, now, TransactionStore.RowMarkOf(id), context.Limits.TransactionBytesMax) is not { } built)
            return null;
        KeyWrite[] writes = new KeyWrite[built.Count];
        for (int i = 0; i < writes.Length; i++)
            writes[i] = built[i].Value is { } value ? new KeyWrite(built[i].Key, value) : new KeyWrite(built[i].Key, Value: null);
        return new CommitSpec { Id = id, Age = now, Start = now, Known = now, Writes = writes, Fence = _fence, IsPatient = true };
    }
}
