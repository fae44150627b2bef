using ShardForge.Sql.Binder.Expressions;
using ShardForge.Sql.Catalog;
using ShardForge.Sql.Executor;
using ShardForge.Sql.Executor.Changes;
using ShardForge.Sql.Executor.Changes.Triggers;
using ShardForge.Sql.Executor.Ctes;
using ShardForge.Sql.Executor.Partitions;
using ShardForge.Sql.Planner.Joins;
using ShardForge.Sql.Rows.Locks;
using ShardForge.Sql.Rows.Partitions;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Syntax.Tree;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Planner.Changes;

/// <summary>
/// Plans the changes of a table. For a partitioned table it builds an ordinary operator for each leaf, from the expressions that were bound
/// for the table and the leaf's own constraints.
/// </summary>
internal sealed class PartitionChangePlanner(PlanContext plan, TableItem item)
{
    private readonly WorkTableScanNode _batch = new("partition");
    private bool _hasTriggers;

    private PartitionTree Tree => item.Partitions!;

    /// <summary>The slots for the new value of each visible column.</summary>
    private SlotValue[] Next => field ??= [.. item.Table.Columns.Where(static column => !column.IsHidden)
        .Select(column => new SlotValue(column.Type, column.Modifier, plan.Layout.Allocate()))];

    public PlanNode Insert(InsertNode whole)
    {
        if (item.Partitions is null)
            return whole;
        plan.NeedsLocks |= whole.OnConflict is not null;

        // COPY cannot restart once it has read data, so it locks all leaves first.
        if (whole.IsCopy && !whole.Source.AndAllBelow().Any(static node => node is WorkTableScanNode))
            Array.ForEach(Tree.Leaves, leaf => plan.AddTarget(leaf.Id, TableLockMode.RowExclusive));
        else
            plan.Targets.AddRange(Tree.Leaves.Select(static leaf => leaf.Id));
        return new PartitionInsertNode(whole, PlanRouting(whole.OnConflict, whole.Triggers, whole.Policies));
    }

    public PlanNode Delete(TargetRows found, TriggerSet? triggers, PolicyCheck? policies = null) => item.Partitions is null
        ? new DeleteNode(found) { Triggers = triggers, Policies = policies }
        : new PartitionChangeNode(found, isDelete: true, PlanDeletes(found, triggers, policies));

    public PlanNode Update(TargetRows found, RowUpdate update)
    {
        if (item.Partitions is null)
            return new UpdateNode(found, update);
        Dictionary<long, RowUpdate> updates = Tree.Leaves.ToDictionary(static leaf => leaf.Id, leaf => Translate(update, leaf));
        Dictionary<long, TriggerSet> early = updates.Where(static each => each.Value.Triggers?.HasBeforeRow == true)
            .ToDictionary(static each => (long)Oids.Of(each.Key), static each => each.Value.Triggers!);
        if (item.Table.IsUnion || (early.Count == 0 && !AssignsKey(update)))
            return new PartitionChangeNode(found, isDelete: false,
                ForLeaves(leaf => new UpdateNode(RowsOf(leaf, found), updates[leaf.Id])));

        plan.NeedsLocks = true;
        TargetRows locked = new(found.Source, found.Target, recheck: null);
        BoundExpression[] values = [.. Next.Select((_, i) => update.Values[i] ?? item.Names.Columns[i].Read(table: null, isStored: true))];
        BoundExpression?[] computed = [.. Next.Select((next, i) => early.Count > 0 || update.Values[i] is not null ? next : null)];
        Dictionary<long, PartitionWriter> staying = ForLeaves(leaf => new UpdateNode(RowsOf(leaf, locked), updates[leaf.Id] with
        {
            Values = Arrange(computed, leaf),
            Triggers = TriggerSet.OfPartition(leaf, updates[leaf.Id].Triggers, item.Table, update.Triggers, firesBefore: false),
        }));
        return new PartitionChangeNode(found, isDelete: false, staying, new RowMover(found, values,
            PlanRouting(conflict: null, update.Triggers, update.Policies), PlanDeletes(locked, update.Triggers, update.OldRowPolicies))
        {
            Triggers = early,
            OldRow = update.OldRow,
            IsRowByRow = _hasTriggers,
        });
    }

    private bool AssignsKey(RowUpdate update) => plan.Catalog.TreeOf(item.Table).Where(static table => table.IsPartitioned).Any(
        table => item.Table.Columns.Where((_, i) => update.Values[i] is not null)
            .Any(column => table.GetPartitionKey().DependsOn(table.Columns[column.OrdinalIn(table)])));

    private Dictionary<long, PartitionWriter> PlanDeletes(TargetRows found, TriggerSet? whole, PolicyCheck? policies) => ForLeaves(
        leaf => new DeleteNode(RowsOf(leaf, found)) { Triggers = BindTriggers(leaf, TriggerType.Delete, whole), Policies = policies });

    private TriggerSet? BindTriggers(Table leaf, TriggerType operation, TriggerSet? whole, BoundExpression?[]? assigned = null)
    {
        TriggerSet? set = TriggerSet.OfPartition(
            leaf, new TriggerPlanner(plan).Bind(leaf, operation, ordinal => assigned![ordinal] is not null), item.Table, whole);
        _hasTriggers |= set is not null;
        return set;
    }

    // A writer compares its catalog with the present one, so the plan must not be reused in a later version.
    private Dictionary<long, PartitionWriter> ForLeaves(Func<Table, PlanNode> build) => Tree.Leaves.ToDictionary(
        static leaf => (long)Oids.Of(leaf.Id),
        leaf => new PartitionWriter(CatalogDependencies.NoteAll(plan.Catalog), leaf, _batch, build(leaf)));

    private TargetRows RowsOf(Table leaf, TargetRows found) => found.With(_batch, found.Target.Leaves![Oids.Of(leaf.Id)]);

    private BoundExpression?[] Arrange(BoundExpression?[] values, Table leaf) =>
        [.. leaf.Columns.Select(column => column.IsHidden ? null : values[Tree.OrdinalOf(column)])];

    private (RowConstraints Rules, AsyncChecks? Checks) BindRules(Table leaf) =>
        new ModifyPlanner(plan).BindRules(leaf, Tree.ItemOf(leaf).Names);

    private RowUpdate Translate(RowUpdate update, Table leaf)
    {
        (RowConstraints rules, AsyncChecks? checks) = BindRules(leaf);
        BoundExpression?[] values = Arrange(update.Values, leaf);
        if (leaf.Inherits.Count > 0
            && leaf.Columns.Where((column, i) => column.Identity == IdentityKind.Always && values[i] is not null).Any())
            throw SqlException.NotSupported("Updating an identity column of a child table through its parent");
        return new RowUpdate(leaf, values, rules, checks, update.Condition)
        {
            ConditionSteps = update.ConditionSteps,
            Steps = update.Steps,
            OldRow = update.OldRow,
            Triggers = BindTriggers(leaf, TriggerType.Update, update.Triggers, values),
            Policies = update.Policies,
            OldRowPolicies = update.OldRowPolicies,
        };
    }

    private RowRouting PlanRouting(ConflictAction? conflict, TriggerSet? triggers, PolicyCheck? policies)
    {
        Dictionary<long, PartitionWriter> inserts = ForLeaves(leaf =>
        {
            (RowConstraints rules, AsyncChecks? checks) = BindRules(leaf);
            return new InsertNode
            {
                Source = _batch,
                Table = leaf,
                Values = Arrange(Next, leaf),
                Sequences = new Sequence?[leaf.Columns.Count],
                Rules = rules,
                Checks = checks,
                Triggers = BindTriggers(leaf, TriggerType.Insert, triggers),
                Policies = policies,
                OnConflict = conflict is null ? null : Translate(conflict, leaf),
            };
        });
        return new RowRouting(PartitionRouter.Of(plan.Catalog, item.Table), Array.ConvertAll(Next, static value => value.Slot),
            Tree.TableOid.Slot, plan.Layout.Allocate(), inserts)
        {
            KeepsOrder = _hasTriggers,
        };
    }

    private ConflictAction Translate(ConflictAction conflict, Table leaf)
    {
        if (conflict.Indexes is null && leaf.Indexes.Any(static index => index.IsDeferrable))
            throw new SqlException(SqlState.NotInRequiredState, "ON CONFLICT does not support deferrable unique constraints as arbiters");
        IReadOnlyList<TableIndex>? indexes = conflict.Indexes;
        foreach (Table table in plan.Catalog.LineOf(leaf).TakeWhile(table => table.Id != item.Table.Id).Reverse())
            indexes = indexes?.Select(parent => table.Indexes.FirstOrDefault(index => index.Parent == parent.Oid)).OfType<TableIndex>()
                .ToArray();
        return indexes is []
            ? throw new SqlException(
                SqlState.InvalidColumnReference, "there is no unique or exclusion constraint matching the ON CONFLICT specification")
            : new ConflictAction(indexes, conflict.Excluded is null ? null : Tree.NamesIn(leaf, conflict.Excluded),
                conflict.Update is null ? null : Translate(conflict.Update, leaf));
    }
}
