using ShardForge.Sql.Binder;
using ShardForge.Sql.Binder.Expressions;
using ShardForge.Sql.Catalog;
using ShardForge.Sql.Executor;
using ShardForge.Sql.Executor.Operators;
using ShardForge.Sql.Executor.Partitions;
using ShardForge.Sql.Planner.Costs;
using ShardForge.Sql.Planner.Statistics;
using ShardForge.Sql.Rows.Locks;
using ShardForge.Sql.Rows.Partitions;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Planner.Joins;

/// <summary>
/// The partitions of one reference to a partitioned table. It plans the scan, without the partitions that conditions exclude. A table with
/// children is read the same way, with itself and each child as a leaf.
/// </summary>
/// <remarks>
/// Each partition is an item of its own, whose columns are aliases of the table's. Its scan and its write operators therefore fill and read
/// the table's slots, in whatever order it stores the columns, and no expression is bound twice.
/// </remarks>
internal sealed class PartitionTree(PlanContext plan, TableItem root)
{
    private readonly Dictionary<long, TableItem> _items = [];
    private readonly HashSet<long> _scanned = [];
    private double? _rows;

    /// <summary>Whether the reference has ONLY, and so finds no rows.</summary>
    public bool IsEmpty { get; init; }

    public Table[] Leaves => field ??= [.. plan.Catalog.FamilyOf(plan.Catalog.GetTable(root.Table.Id))
        .Where(static table => !table.IsPartitioned)];

    public ScopeColumn TableOid { get; } = root.Names.Columns.First(static column => column is { IsSystem: true, Name: "tableoid" });

    public double Rows => _rows ??= Leaves.Sum(leaf => plan.Estimates.Of(leaf).Rows);

    /// <summary>Returns the statistics of the largest leaf. They say nothing about a column that decides the partition.</summary>
    public ColumnStatistics? Describe(Column column) => Leaves.MaxBy(leaf => plan.Estimates.Of(leaf).Rows) is { } largest
        && !plan.Catalog.LineOf(largest).Any(table => table.IsPartitioned && table.GetPartitionKey().DependsOn(
            table.Columns.ElementAtOrDefault(table.FindColumn(column.Name)) ?? column)) && !column.IsHidden
        ? plan.Estimates.Of(largest).Find(largest.Columns[column.OrdinalIn(largest)]) : null;

    public TableItem ItemOf(Table partition)
    {
        if (!_items.TryGetValue(partition.Id, out TableItem? item))
            _items[partition.Id] = item = new TableItem(partition, NamesIn(partition, root.Names));
        item.ShareEntries(root);
        return item;
    }

    /// <summary>Returns the columns of a row of the partitioned table in the order of a partition.</summary>
    public ScopeTable NamesIn(Table partition, ScopeTable whole) => new(whole.Name,
    [
        .. partition.Columns.Select(column => new ScopeColumn(plan.Layout, column.Name, column.DeclaredType, column.Modifier)
        {
            IsHidden = column.IsHidden,
            Original = !column.IsHidden ? whole.Columns[OrdinalOf(column)]
                : root.Table.PrimaryKey.IsHidden ? whole.Columns[root.Table.Columns.Count - 1] : null,
        }),
        .. whole.Columns.Where(column => column.IsSystem && column != TableOid),
    ]);

    /// <summary>Returns the ordinal in the table of a leaf's visible column.</summary>
    public int OrdinalOf(Column own) => root.Table.IsUnion ? Inheritance.OrdinalOf(own, root.Table.Columns) : own.OrdinalIn(root.Table);

    public AccessPath Plan(IReadOnlyList<BoundExpression> conditions, RowGoal goal)
    {
        List<(Table Leaf, double Share)> leaves = [];
        List<LatePruning> pruning = [];
        if (root.Table.IsUnion)
            leaves.AddRange(Leaves.Select(static leaf => (leaf, 1.0)));
        else if (!IsEmpty)
            Prune(root.Table, conditions, share: 1, leaves, pruning);
        List<AccessPath> paths = leaves.ConvertAll(each => PlanLeaf(each.Leaf, conditions, goal));
        if (paths is [var only])
            return only;
        bool isOrdered = goal.Order.Count > 0 && paths.TrueForAll(static path => path.IsOrdered);
        if (!isOrdered && paths.Exists(static path => path.IsOrdered))
            paths = leaves.ConvertAll(each => PlanLeaf(each.Leaf, conditions, RowGoal.All));
        PartitionScanNode node = new(root.Names, [.. paths.Select(static path => path.Node)], [.. pruning], isOrdered ? goal.Order : []);
        return new AccessPath(node, Math.Max(Sum(static path => path.Rows), 1), Sum(static path => path.Cost) + CostModel.Rerun)
        {
            IsOrdered = isOrdered,
            UsesRange = paths.Exists(static path => path.UsesRange),
        };

        double Sum(Func<AccessPath, double> of) => paths.Select((path, i) => of(path) * leaves[i].Share).Sum();
    }

    private AccessPath PlanLeaf(Table leaf, IReadOnlyList<BoundExpression> conditions, RowGoal goal)
    {
        Interrupts.Check();
        if (root.KeySlot < 0)
            plan.NoteRelation(leaf.Id);
        else if (_scanned.Add(leaf.Id))
            plan.AddTarget(leaf.Id, TableLockMode.RowShare);
        int oid = TableOid.UsedSlot;
        if (oid < 0)
            return ItemOf(leaf).Plan(plan, conditions, goal);
        ILookup<bool, BoundExpression> byOid = conditions.ToLookup(condition => SlotFinder.Any(condition, slot => slot == oid));
        AccessPath path = ItemOf(leaf).Plan(plan, [.. byOid[false]], goal);
        return path.Then(new ProjectNode(path.Node, [new ConstantValue(SqlTypes.Oid, SqlValue.From((long)Oids.Of(leaf.Id)))], [oid]))
            .Filter([.. byOid[true]], Selectivity.Unknown);
    }

    /// <summary>Lists the leaves that constants do not exclude, each with the share of executions that are expected to read it.</summary>
    private void Prune(
        Table table, IReadOnlyList<BoundExpression> conditions, double share, List<(Table, double)> leaves, List<LatePruning> pruning)
    {
        StackGuard.Check();
        if (!table.IsPartitioned)
        {
            leaves.Add((table, share));
            return;
        }

        // DDL on a level between the table and its leaves locks that level first, so a statement that locks rows must do so too.
        if (root.KeySlot >= 0 && table.Id != root.Table.Id && _scanned.Add(table.Id))
            plan.AddTarget(table.Id, plan.TableLocks.Find(each => each.Id == root.Table.Id).Mode);
        plan.NoteRelation(table.Id);
        PartitionMap map = PartitionMap.Of(plan.Catalog, table.Id);
        IndexMatch key = new(ItemOf(table), table.GetPartitionKey());

        // Versions before 0.7 have put the empty jsonb array into the range of the other arrays.
        bool isReliable = !key.Layout.HasFormerResults
            && (table.Strategy != PartitionStrategy.Range || Array.TrueForAll(key.Layout.Columns, static column => column.IsInOrder));
        PartitionFilter filter = FindFilter(key, isReliable && key.FitsSession(plan) ? conditions : []);
        bool[] marks = filter.Apply(map, seed: null, EvaluationRun.ForConstants);
        bool isLate = filter.Reads.Any(static value => !value.IsConstant);
        double count = Math.Max(marks.Count(static mark => mark), 1);
        share *= !isLate ? 1 : filter.Equal.Length == map.Types.Length
            ? Math.Min(Math.Max(filter.Equal[0].Values.Count, 1) / count, 1) : 0.5;
        int[] starts = new int[marks.Length + 1];
        for (int i = 0; i <= marks.Length; i++)
        {
            starts[i] = leaves.Count;
            if (i < marks.Length && marks[i])
                Prune(map.Partitions[i], conditions, share, leaves, pruning);
        }

        if (isLate)
            pruning.Add(new LatePruning(map, filter, starts));
    }

    private PartitionFilter FindFilter(IndexMatch key, IReadOnlyList<BoundExpression> conditions)
    {
        StackGuard.Check();
        List<KeyCondition> equal = [];
        List<ColumnCondition> next = [], used = [];
        while (equal.Count < key.Layout.Columns.Length)
        {
            next = [.. conditions.Select(each => FindCondition(key, equal.Count, each)).OfType<ColumnCondition>()];
            if (next.Find(static each => each.Equal is not null) is not { } found)
                break;
            equal.Add(found.Equal!);
            used.Add(found);
            next = [];
        }

        PartitionFilter[][] choices = [.. conditions
            .Where(condition => condition is LogicValue { IsAnd: false } && !used.Exists(each => each.Source == condition))
            .Select(choice => choice.Operands.Select(each => FindFilter(key, Conjunction.Split(each))).ToArray())
            .Where(static choice => !Array.Exists(choice, static each => each is { Equal: [], Low: null, High: null, Choices: [] }))];
        return new PartitionFilter([.. equal], next.Find(static each => each.Low is not null)?.Low,
            next.Find(static each => each.High is not null)?.High, choices);
    }

    // A boolean key is usually tested as "archived" or "not archived".
    private ColumnCondition? FindCondition(IndexMatch key, int position, BoundExpression condition) =>
        (condition is NotValue not ? not.Operands[0] : condition) is var tested && key.IsColumn(position, tested)
            ? new ColumnCondition(condition,
                new KeyCondition([new ConstantValue(SqlTypes.Boolean, SqlValue.From(tested == condition))], ArrayOfValues: null),
                    Low: null, High: null)
            : ColumnCondition.Find(root, key, position, condition);
}
