using ShardForge.Sql.Catalog;
using ShardForge.Sql.Execution;
using ShardForge.Sql.Plan.Costs;
using ShardForge.Sql.Plan.Expressions;
using ShardForge.Sql.Statistics;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Plan.Joins;

/// <summary>A table.</summary>
internal sealed class TableItem(Table table, ScopeTable names) : JoinItem
{
    private ScopeTable[] _tables = [names];

    public Table Table { get; } = table;

    public ScopeTable Names { get; } = names;

    public override IReadOnlyList<ScopeTable> Tables => _tables;

    /// <summary>See <see cref="TableScanNode.KeySlot"/>.</summary>
    public int KeySlot { get; private set; } = -1;

    public int ValueSlot { get; private set; } = -1;

    /// <summary>Its rows are to be locked or changed, so each brings its key and its stored value. No name means them.</summary>
    public void KeepEntries(RowLayout layout)
    {
        if (KeySlot >= 0)
            return;
        ScopeColumn key = new(layout, "key", SqlTypes.Bytea, TypeModifier.None);
        ScopeColumn value = new(layout, "value", SqlTypes.Bytea, TypeModifier.None);
        (KeySlot, ValueSlot) = (key.Slot, value.Slot);
        _tables = [Names, new ScopeTable("", [key, value])];
    }

    /// <summary>The columns of the primary key, whether the user may read them or not.</summary>
    public IEnumerable<SlotValue> ReadKey() =>
        Table.PrimaryKey.Columns.Select(key => Names.Columns[Table.IndexOfColumn(key.ColumnId)].Read(table: null, isStored: true));

    public override Access Plan(PlanContext plan, IReadOnlyList<BoundExpression> conditions, RowGoal goal) =>
        new AccessPlanner(plan, this).Choose(conditions, goal.Order);

    /// <summary>A table that was nearly empty a moment ago is probably being filled.</summary>
    public double CountRows(PlanContext plan) => Math.Max(plan.Estimates.Of(Table).Rows, 10);

    /// <summary>Known before a row of the table is read.</summary>
    public bool IsFree(BoundExpression expression) => !SlotFinder.Any(expression, Owns) && !VolatilityCheck.IsVolatile(expression);

    public Column? FindColumn(int slot) => Table.Columns.ElementAtOrDefault(Names.FindSlot(slot));

    public override ColumnEstimate? Describe(PlanContext plan, int slot)
    {
        if (FindColumn(slot) is not { } column)
            return null;
        double rows = CountRows(plan);
        ColumnStatistics? statistics = plan.Estimates.Of(Table).Find(column);
        double distinct = Table.Indexes.Any(index => index is { IsKey: true, Columns: [var only] } && only.ColumnId == column.Id) ? rows
            : statistics is { Distinct: not 0 } ? statistics.CountDistinct(rows) : ColumnEstimate.DistinctDefault;
        return new ColumnEstimate(Math.Clamp(distinct, 1, rows), rows, statistics);
    }
}
