using ShardForge.Sql.Catalog;
using ShardForge.Sql.Execution;
using ShardForge.Sql.Execution.Changes;
using ShardForge.Sql.Plan;
using ShardForge.Sql.Types;
using ShardForge.Transactions;

namespace ShardForge.Sql.Session;

/// <summary>A key that a <see cref="PureChange"/> writes; a null value deletes it.</summary>
/// <remarks><paramref name="WasRead"/>: of the row or a unique entry. Nobody else may write it between that read and the commit.
/// <paramref name="Found"/>: what that read gave.</remarks>
internal readonly record struct RowWrite(byte[] Key, byte[]? Value, bool WasRead, byte[]? Found);

/// <summary>Works out what the insert, update or delete of one row would write, where that <see cref="IRowChange.IsPure"/>.</summary>
/// <remarks>It reads shards that this node leads, on the caller's thread, and has no effect. So a short way may give up after it. Safe
/// for concurrent use.</remarks>
internal sealed class PureChange(StatementPlan plan, IRowChange change)
{
    private readonly bool _mayReadClock = StatementParameter.MayReadClock(plan.ParameterTypes);
    private readonly TableScanNode? _lookup = change.Lookup;
    private readonly TableIndex[] _indexes = [.. change.Table.Indexes.Where(static index => !index.IsPrimary)];

    public StatementPlan Plan => plan;

    public Table Table { get; } = change.Table;

    public bool IsInsert => _lookup is null;

    public StatementResult Changed { get; } = new() { Tag = plan.Tag, ChangedCount = 1 };

    /// <summary>Null: the plan does more.</summary>
    public static PureChange? TryCreate(StatementPlan plan, IRowChange change) =>
        plan.Rows.Columns.Count == 0 && change.IsPure(plan.Catalog.GetReferences(change.Table)) ? new PureChange(plan, change) : null;

    /// <param name="session">Whose statement it is.</param>
    /// <param name="parameters">Of the types that the plan was made for.</param>
    /// <param name="readAt">The statement's snapshot. What its transaction has written is not seen.</param>
    /// <param name="rowMark">The transaction's.</param>
    /// <param name="bytesMax">Of all keys and values.</param>
    /// <returns>In the order of their keys, the row first; good until the session's next statement. Null: no row is found, a key is taken
    /// or cannot be read now, or a rule or a limit refuses the row.</returns>
    public List<RowWrite>? TryBuild(
        SqlSession session, StatementParameter[] parameters, Timestamp readAt, uint rowMark, long bytesMax)
    {
        TransactionContext context = session.Engine.Client.Context;
        try
        {
            ShortRun run = ShortRun.Begin(session, plan, parameters, _mayReadClock);
            run.Statement.TransactionId = rowMark;
            run.Writes.Clear();
            return TryAddRow(run, new Target(run.Writes, context.Reads, readAt)) && Fit(run.Writes, context.Limits, bytesMax)
                ? run.Writes : null;
        }
        catch (Exception error) when (ShortRun.GivesUpAt(error))
        {
            return null;
        }
    }

    private bool TryAddRow(ShortRun run, Target target)
    {
        (TableStorage storage, StatementRun statement) = (Table.Storage, run.Statement);
        if (_lookup is null)
        {
            SqlValue[] added = change.ComputePure(old: null, run.Places, statement)!;
            return target.TryAdd(new(storage.KeyOf(added), storage.ValueOf(added, statement.TransactionId)), isUnique: true, isNew: true)
                && TryAddEntries(old: null, added, target);
        }

        if (_lookup.SingleKeyOf(statement, run.Places) is not { } key || !target.Reads.TryGet(key, target.ReadAt, out byte[]? stored)
            || stored is null || !_lookup.TryRead(key, stored, run.Places, statement))
        {
            return false;
        }

        SqlValue[] old = storage.Read(key, stored);
        SqlValue[]? row = change.ComputePure(old, run.Places, statement);
        target.Writes.Add(new RowWrite(key, row is null ? null : storage.ValueOf(row, statement.TransactionId), WasRead: true, stored));
        return TryAddEntries(old, row, target);
    }

    private bool TryAddEntries(SqlValue[]? old, SqlValue[]? row, Target target)
    {
        foreach (TableIndex index in _indexes)
        {
            (byte[]? gone, StoredEntry? written) = Table.Storage.ChangeOf(index, old, row);
            if ((gone is not null && !target.TryAdd(new StoredEntry(gone, Value: null), index.IsUnique, isNew: false))
                || (written is { } entry && !target.TryAdd(entry, index.IsUnique, isNew: true)))
            {
                return false;
            }
        }

        return true;
    }

    private static bool Fit(List<RowWrite> writes, Limits limits, long bytesLeft)
    {
        foreach ((byte[] key, byte[]? value, _, _) in writes)
        {
            if (key.Length > limits.KeyBytesMax || value?.Length > limits.ValueBytesMax)
                return false;
            bytesLeft -= key.Length + (value?.Length ?? 0);
        }

        return bytesLeft >= 0;
    }

    private readonly record struct Target(List<RowWrite> Writes, SnapshotReads Reads, Timestamp ReadAt)
    {
        /// <returns>False: a unique key cannot be read now, or is new to the row and taken.</returns>
        public bool TryAdd(StoredEntry entry, bool isUnique, bool isNew)
        {
            byte[]? stored = null;
            if (isUnique && (!Reads.TryGet(entry.Key, ReadAt, out stored) || (isNew && stored is not null)))
                return false;
            int at = Writes.Count;
            while (at > 0 && Writes[at - 1].Key.AsSpan().SequenceCompareTo(entry.Key) > 0)
                at--;
            Writes.Insert(at, new RowWrite(entry.Key, entry.Value, WasRead: isUnique, stored));
            return true;
        }
    }
}
