using ShardForge.Sql.Binder;
using ShardForge.Sql.Binder.Aggregates;
using ShardForge.Sql.Binder.Expressions;
using ShardForge.Sql.Catalog;
using ShardForge.Sql.Executor.Operators;
using ShardForge.Sql.Planner.Costs;
using ShardForge.Sql.Planner.Statistics;
using ShardForge.Sql.Rows.Tables;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Planner.Joins;

/// <summary>A base table in the FROM clause, or the target of a data-modifying statement.</summary>
internal sealed class TableItem(Table table, ScopeTable names) : JoinItem
{
    private ScopeTable[] _tables = [names];

    public Table Table { get; } = table;

    public ScopeTable Names { get; } = names;

    public override IReadOnlyList<ScopeTable> Tables => _tables;

    /// <summary>See <see cref="TableScanNode.KeySlot"/>.</summary>
    public int KeySlot { get; private set; } = -1;

    public int ValueSlot { get; private set; } = -1;

    /// <summary>
    /// The conditions of row-level security, and then those of each security barrier view. Each list hides rows from the later ones, and
    /// from the conditions of the statement.
    /// </summary>
    public List<List<BoundExpression>> Barriers { get; private init; } = [];

    /// <summary>The order of a top-N sort above whose keys are all from this table, or an empty list. It is only a hint.</summary>
    public IReadOnlyList<SortKey> TopOrder { get; set; } = [];

    public override bool HasSideEffects => Barriers.Exists(static barrier => barrier.Exists(VolatilityCheck.IsVolatile));

    public TableItem WithoutLastBarrier() =>
        new(Table, Names)
        {
            KeySlot = KeySlot,
            ValueSlot = ValueSlot,
            _tables = _tables,
            Barriers = Barriers[..^1],
            Partitions = Partitions
        };

    /// <summary>The partitions that stand in for the table's own storage, or null.</summary>
    public PartitionTree? Partitions { get; set; }

    /// <summary>Makes the scan of a partition store its rows' keys and values in the slots of the partitioned table.</summary>
    public void ShareEntries(TableItem whole) => (KeySlot, ValueSlot) = (whole.KeySlot, whole.ValueSlot);

    /// <summary>Adds hidden slots for each row's storage key and stored value, which are needed to lock or modify the row.</summary>
    public void KeepEntries(RowLayout layout)
    {
        if (KeySlot >= 0)
            return;
        ScopeColumn key = new(layout, "key", SqlTypes.Bytea, TypeModifier.None);
        ScopeColumn value = new(layout, "value", SqlTypes.Bytea, TypeModifier.None);
        (KeySlot, ValueSlot) = (key.Slot, value.Slot);
        _tables = [Names, new ScopeTable("", [key, value])];
        _ = Partitions?.TableOid.Slot;
    }

    /// <summary>Reads the primary key columns, without checking the user's column privileges.</summary>
    public IEnumerable<SlotValue> ReadKey() =>
        Table.PrimaryKey.Columns.Select(key => Names.Columns[Table.IndexOfColumn(key.ColumnId)].Read(table: null, isStored: true));

    /// <summary>Reads what identifies a row. The key alone does not, in a transaction that has reused one (<c>FreedKeys</c>).</summary>
    public IEnumerable<BoundExpression> ReadIdentity() => ReadKey().Append(ReadXmin());

    /// <summary>Reads <c>xmin</c>, or NULL if a released build has let the table have a column of that name.</summary>
    public BoundExpression ReadXmin() => Names.Columns.FirstOrDefault(static column => column is { IsSystem: true, Name: "xmin" })
        ?.Read(table: null, isStored: true) ?? (BoundExpression)new ConstantValue(SqlTypes.Xid, SqlValue.Null);

    public override AccessPath Plan(PlanContext plan, IReadOnlyList<BoundExpression> conditions, RowGoal goal) =>
        Barriers.Count > 0 ? SecuredScan.Plan(plan, this, conditions, goal)
            : Partitions?.Plan(conditions, goal) ?? (Table.Columns.Any(static column => column.IsVirtual)
            ? VirtualColumns.Plan(plan, this, conditions, goal) : new AccessPlanner(plan, this).Choose(conditions, goal.Order));

    /// <summary>
    /// Estimates the row count as at least 10, because a table that was nearly empty a moment ago is probably being filled.
    /// </summary>
    public double CountRows(PlanContext plan) => Math.Max(Partitions?.Rows ?? plan.Estimates.Of(Table).Rows, 10);

    /// <summary>
    /// Returns whether an expression can be evaluated once before the scan: it reads no column of this table and is not volatile.
    /// </summary>
    public bool IsKnownBeforeScan(BoundExpression expression) =>
        !SlotFinder.Any(expression, Owns) && !VolatilityCheck.IsVolatile(expression);

    public Column? FindColumn(int slot) => Table.Columns.ElementAtOrDefault(Names.FindSlot(slot));

    public override ColumnEstimate? Describe(PlanContext plan, int slot)
    {
        if (FindColumn(slot) is not { } column)
            return null;
        double rows = CountRows(plan);
        ColumnStatistics? statistics = Partitions is null ? plan.Estimates.Of(Table).Find(column) : Partitions.Describe(column);
        double distinct = Table.Indexes.Any(index => index.Columns is [var only] && only.ColumnId == column.Id && index.IsKey) ? rows
            : statistics is { Distinct: not 0 } ? statistics.CountDistinct(rows) : ColumnEstimate.DistinctDefault;
        return new ColumnEstimate(Math.Clamp(distinct, 1, rows), rows, statistics) { Unseen = plan.Estimates.Of(Table).Unseen };
    }

    public override ColumnEstimate? Describe(PlanContext plan, BoundExpression value)
    {
        foreach ((int id, IndexLayout layout, int position) in TableStatistics.ExpressionsOf(Table))
        {
            TableStatistics all = plan.Estimates.Of(Table);
            if (all.Find(id, layout.Columns[position].Type) is not { Distinct: not 0 } statistics
                || !new IndexMatch(this, layout.Index).IsColumn(position, value))
                continue;
            double rows = CountRows(plan);
            return new ColumnEstimate(Math.Clamp(statistics.CountDistinct(rows), 1, rows), rows, statistics) { Unseen = all.Unseen };
        }

        return null;
    }

    /// <summary>Returns whether the conditions give one value to each column of a unique key.</summary>
    public bool IsOneRow(IReadOnlyList<BoundExpression> conditions) =>
        Table.Indexes.Any(index => index.IsKey && new IndexPath(this, new IndexMatch(this, index), conditions, []).IsOneRow);
}
