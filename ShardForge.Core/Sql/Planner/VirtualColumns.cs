using ShardForge.Sql.Binder;
using ShardForge.Sql.Binder.Aggregates;
using ShardForge.Sql.Binder.Expressions;
using ShardForge.Sql.Catalog;
using ShardForge.Sql.Executor.Operators;
using ShardForge.Sql.Planner.Changes;
using ShardForge.Sql.Planner.Costs;
using ShardForge.Sql.Planner.Joins;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Syntax.Tree;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Planner;

/// <summary>Binds and plans virtual generated columns, which are computed from the other columns when they are read.</summary>
internal static class VirtualColumns
{
    /// <summary>Sets <see cref="ScopeTable.Virtual"/>. <paramref name="names"/> has the table's columns in their order.</summary>
    public static void Bind(PlanContext plan, Table table, ScopeTable names)
    {
        if (names.Virtual is not null || !table.Columns.Any(static column => column.IsVirtual))
            return;

        // Reading the generated column needs no privilege on the others, and does not make a view depend on them.
        Scope scope = new(outer: null);
        scope.Tables.Add(new ScopeTable(table.Name, [.. table.Columns.Where(static column => !column.IsHidden).Select((column, i) =>
            new ScopeColumn(plan.Layout, column.Name, column.DeclaredType, column.Modifier)
            {
                Computation = table.Columns.Any(each => each.IsVirtual && ExpressionColumns.Mentions(each.Generated!, column.Name))
                    ? names.Columns[i].Read(table: null, isStored: true) : null,
            })]));
        names.Virtual = plan.BindStoredText(() => table.Columns.Index().Where(static each => each.Item.IsVirtual)
            .Select(each => (names.Columns[each.Index], BindValue(plan, each.Item, scope))).ToArray());
    }

    /// <summary>Plans a scan whose conditions and order have the columns' expressions in place of the columns.</summary>
    public static AccessPath Plan(PlanContext plan, TableItem item, IReadOnlyList<BoundExpression> conditions, RowGoal goal)
    {
        // SET and RETURNING are bound after the scan is planned.
        if (plan.Targets.Count == 0 && !item.Table.Columns.Where((each, i) => each.IsVirtual && item.Names.Columns[i].UsedSlot >= 0).Any())
            return new AccessPlanner(plan, item).Choose(conditions, goal.Order);
        Bind(plan, item.Table, item.Names);
        (ScopeColumn Column, BoundExpression Value)[] columns = item.Names.Virtual!;
        (BoundExpression Written, BoundExpression? Restated)[] all = [.. conditions.Select(condition => (condition, Restate(condition)))];
        SortKey[] order =
            [.. goal.Order.Select(key => Restate(key.Value) is { } value ? key with { Value = value } : null).OfType<SortKey>()];
        AccessPath scan = new AccessPlanner(plan, item).Choose(
            [.. all.Select(static each => each.Restated).OfType<BoundExpression>()], order.Length == goal.Order.Count ? order : []);
        ScopeTable computed = new(item.Names.Name, Array.ConvertAll(columns, static each => each.Column));
        SubqueryScanNode node = new(scan.Node, Array.ConvertAll(columns, static each => each.Value), computed) { IsMerged = true };
        return scan.Then(node)
            .Filter([.. all.Where(static each => each.Restated is null).Select(static each => each.Written)], Selectivity.Unknown);

        BoundExpression? Restate(BoundExpression value) =>
            SlotFinder.Replace(value, slot => Array.Find(columns, each => each.Column.UsedSlot == slot).Value);
    }

    // As in PostgreSQL, the expression may use nothing that a user has defined, because it runs with the privileges of each reader.
    private static BoundExpression BindValue(PlanContext plan, Column column, Scope scope)
    {
        if (IsOfUser(column.DeclaredType))
            throw SqlException.NotSupported($"A user-defined type for the virtual generated column \"{column.Name}\"");
        using BindContext.SealScope stored = plan.Under(Seal.Read(column.Generated!));
        int routines = plan.CalledRoutines.Count;
        BoundExpression written = plan.Expressions.Bind(StoredSpelling.Read(column.Generated!), scope);
        if (plan.CalledRoutines.Count > routines || Has(written, static each => each is FunctionValue { Function.Schema: not null }
            or FunctionValue { ReadsTextSearchCatalog: true }))
            throw new SqlException(SqlState.FeatureNotSupported, "generation expression uses user-defined function");
        if (Has(written, static each => IsOfUser(each.DeclaredType)))
            throw new SqlException(SqlState.FeatureNotSupported, "generation expression uses user-defined type");
        if (scope.Subqueries.Count > 0)
            throw new SqlException(SqlState.FeatureNotSupported, "cannot use subquery in column generation expression");
        BoundExpression value = new ModifyPlanner(plan).BindStored(column, written, position: 0);
        return VolatilityCheck.IsImmutable(value) ? CollationBinder.Relabel(value, column.Type.Collation)
            : throw new SqlException(SqlState.InvalidObjectDefinition, "generation expression is not immutable");
    }

    private static bool IsOfUser(SqlType type) => type.IsUserDefined || type.Element?.IsUserDefined == true;

    private static bool Has(BoundExpression value, Func<BoundExpression, bool> isMeant) =>
        isMeant(value) || value.Operands.Any(operand => Has(operand, isMeant));
}
