using ShardForge.Sql.Binder;
using ShardForge.Sql.Binder.Expressions;
using ShardForge.Sql.Binder.Subqueries;
using ShardForge.Sql.Catalog;
using ShardForge.Sql.Executor.Operators;
using ShardForge.Sql.Syntax.Tree;
using ShardForge.Sql.Types;
using ShardForge.Sql.Types.Overloads;

namespace ShardForge.Sql.Executor.Changes.Triggers;

/// <summary>A trigger's WHEN condition. <paramref name="Steps"/> are the calls that run before it is evaluated.</summary>
internal sealed record TriggerCondition(BoundExpression Value, IReadOnlyList<Subquery> Steps, ScopeTable Old, ScopeTable New)
{
    public async ValueTask<bool> HoldsAsync(SqlValue[]? old, SqlValue[]? row, StatementRun run)
    {
        SqlValue[] slots = new SqlValue[run.Width];
        Fill(Old, old, slots);
        Fill(New, row, slots);
        await SubqueryNode.ComputeAsync(Steps, slots, run).ConfigureAwait(false);
        return Value.Evaluate(slots, run) is { IsNull: false, Boolean: true };
    }

    public bool Uses(int ordinal) => Old.Columns[ordinal].UsedSlot >= 0 || New.Columns[ordinal].UsedSlot >= 0;

    private static void Fill(ScopeTable names, SqlValue[]? values, SqlValue[] slots)
    {
        if (names.Columns[^1].UsedSlot is >= 0 and int tableOid)
            slots[tableOid] = SqlValue.From((long)names.RelationOid);
        for (int i = 0; i < values?.Length; i++)
        {
            if (names.Columns[i].UsedSlot is >= 0 and int slot)
                slots[slot] = values[i];
        }

        if (values is not null)
            names.ComputeVirtual(slots);
    }
}

/// <summary>A trigger for one operation, resolved against one version of the catalog. Its rows have no hidden columns.</summary>
internal sealed class BoundTrigger
{
    private readonly int[] _generated;

    public BoundTrigger(CatalogImage catalog, RelationEntry relation, Trigger definition, TriggerType operation)
    {
        (Catalog, Relation, Definition, Operation) = (catalog, Oids.IdOf(relation.Oid), definition, operation);
        Call = new TriggerCall
        {
            Function = Trigger.BuiltInFunctions.TryGetValue(definition.Function, out string? name)
                ? new Routine(0, SystemRelation.PgCatalog, name) { Parameters = [], Result = SqlTypes.Trigger.Oid, Body = "" }
                : catalog.Defined.Routines[definition.Function],
            TriggerId = definition.Id,
            Name = definition.Name,
            When = definition.TimeWords,
            IsForEachRow = definition.IsForEachRow,
            Operation = Trigger.WordOf(operation),
            RelationOid = relation.Oid,
            TableSchema = relation.Schema.Name,
            TableName = relation.Name,
            RowType = catalog.Types.Get(CatalogTypes.RowOidOf(relation)),
            Arguments = definition.Arguments,
        };
        _generated = definition.Has(TriggerType.Before) && operation == TriggerType.Update
            ? [.. Enumerable.Range(0, relation.Columns.Count).Where(i => relation.Columns[i].Column?.Generated is not null)] : [];
    }

    public CatalogImage Catalog { get; }

    public long Relation { get; }

    public Trigger Definition { get; }

    public TriggerType Operation { get; }

    public TriggerCall Call { get; }

    public TriggerCondition? Condition { get; init; }

    /// <summary>Whether the trigger may read tables at the statement's snapshot. A volatile function takes its own snapshots.</summary>
    public bool NeedsSnapshot => (Call.Function.Volatility != Volatility.Volatile && !IsSelfContained) || Condition?.Steps.Count > 0;

    /// <summary>Whether the function reads or writes no table, so that it cannot tell whether earlier rows have been written.</summary>
    public bool IsSelfContained { get; set; }

    /// <summary>Whether the function is self-contained and sends no notice, so that a call for a row too many leaves no trace.</summary>
    public bool IsSilent { get; set; }

    /// <summary>For an update, whether it assigns the column with an ordinal. Null for other operations.</summary>
    public Func<int, bool>? IsUpdated { get; init; }

    /// <summary>The columns that the function may use, or null if it may use all.</summary>
    public IReadOnlySet<string>? UsedColumns { get; set; }

    public bool IsBuiltIn => Definition.Function < Oids.FirstUserOid || Call.Function.Extension is not null;

    /// <summary>Whether the function may begin while earlier inserts are still in an <see cref="InsertBatch"/>, and add to it.</summary>
    public bool SharesInserts => !IsBuiltIn && Call.Function.Settings.Count == 0 && Definition.Timing == ConstraintTiming.Immediate;

    /// <summary>Returns whether the trigger needs the value of a column. If not, a large value may stay unread in its rows.</summary>
    /// <remarks>A deferred trigger may run a later version of its function, and a row may be checked against its domains.</remarks>
    public bool Uses(int ordinal) => Definition.OldTable is not null || Definition.NewTable is not null
        || (Definition.IsForEachRow && Call.RowType.Fields!.ElementAtOrDefault(ordinal) is { } column
            && (UsedColumns?.Contains(column.Name) != false || Condition?.Uses(ordinal) == true
                || Definition.Timing != ConstraintTiming.Immediate || column.Type.Contains(static part => part.IsDomain)));

    /// <summary>Returns whether the trigger fires in this session for a change.</summary>
    public ValueTask<bool> AppliesAsync(SqlValue[]? old, SqlValue[]? row, StatementRun run) =>
        Definition.Mode != TriggerMode.Always && run.Session.Settings.View.IsReplica != (Definition.Mode == TriggerMode.Replica)
            ? new(result: false) : Condition?.HoldsAsync(old, row, run) ?? new(result: true);

    /// <returns>The function's result, or null to skip the row.</returns>
    public ValueTask<SqlValue[]?> FireAsync(SqlValue[]? old, SqlValue[]? row, StatementRun run, TriggerCall? call = null)
    {
        run.Cancellation.ThrowIfCancellationRequested();
        if (IsBuiltIn)
            return new(BuiltInTriggers.Call(this, old, row, run.Context));

        // Generated columns are computed after the BEFORE triggers.
        if (row is not null && _generated.Length > 0)
        {
            row = [.. row];
            foreach (int ordinal in _generated)
                row[ordinal] = SqlValue.Null;
        }

        return run.Session.CallTriggerAsync(call ?? Call, old, row, run);
    }

    /// <summary>Returns the trigger as a later version of the catalog has it, or null if it was dropped.</summary>
    public BoundTrigger? In(CatalogImage later) => later == Catalog ? this
        : later.FindRules(Relation)?.Triggers.FirstOrDefault(each => each.Id == Definition.Id) is { } now
            ? new BoundTrigger(later, later.Objects.GetRelation(Relation), now, Operation) : null;
}
