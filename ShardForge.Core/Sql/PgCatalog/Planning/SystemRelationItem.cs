using ShardForge.Sql.Binder;
using ShardForge.Sql.Binder.Expressions;
using ShardForge.Sql.Catalog;
using ShardForge.Sql.Catalog.Security;
using ShardForge.Sql.Executor;
using ShardForge.Sql.Planner;
using ShardForge.Sql.Planner.Costs;
using ShardForge.Sql.Planner.Joins;
using ShardForge.Sql.Syntax.Tree;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.PgCatalog.Planning;

/// <summary>
/// A <c>pg_catalog</c> or <c>information_schema</c> relation in a FROM clause. Any of its columns can be used for a lookup.
/// </summary>
internal sealed class SystemRelationItem(SystemRelation relation, ScopeTable names) : JoinItem
{
    private const double RowsAssumed = 1_000, UnkeyedLookupCost = 3;

    public override IReadOnlyList<ScopeTable> Tables { get; } = [names];

    /// <summary>
    /// Binds a name to a system relation. Unqualified names are looked up in <c>pg_catalog</c> first, regardless of the search path.
    /// </summary>
    /// <returns>Null if the name is not that of a system relation.</returns>
    public static SystemRelationItem? TryBind(PlanContext plan, NamedTable source)
    {
        string name = source.Name.Name;
        SystemRelation? relation = null;
        if (source.Name.Schema is { } schema)
            SystemRelation.TryGet(IsOfExtension(plan, schema, name) ? SystemRelation.PgCatalog : schema, name, out relation);
        else if (!SystemRelation.TryGet(SystemRelation.PgCatalog, name, out relation) && IsInPath(plan))
            SystemRelation.TryGet(SystemRelation.InformationSchema, name, out relation);
        if (relation is null)
            return null;
        Authorization.Check(plan, relation.Oid, Privileges.Select);
        FromBinder.CheckAliases(source.Alias, relation.Columns.Count, source.Alias?.Name ?? name);
        ScopeColumn[] columns = [.. relation.Columns.Select((column, i) => new ScopeColumn(
            plan.Layout, source.Alias is { } alias && i < alias.Columns.Count ? alias.Columns[i] : column.Name, column.Type,
                column.Modifier))];
        if (!relation.IsView)
            columns = [.. columns, ScopeColumn.OfSystem(plan.Layout, "tableoid", SqlTypes.Oid)];
        return new SystemRelationItem(relation, new ScopeTable(source.Alias?.Name ?? name, columns)
        {
            Schema = source.Alias is null ? relation.Schema : null,
            CatalogKey = relation.IsView ? [] : [.. columns.SkipLast(1).Where((_, i) => IsInKey(name, relation.Columns[i].Name))],
        });
    }

    private static bool IsInKey(string catalog, string column) => catalog switch
    {
        "pg_attribute" => column is "attrelid" or "attnum",
        "pg_db_role_setting" => column is "setdatabase" or "setrole",
        "pg_description" or "pg_shdescription" or "pg_init_privs" or "pg_seclabel" or "pg_shseclabel" =>
            column is "objoid" or "classoid" or "objsubid" or "provider",
        "pg_inherits" => column is "inhrelid" or "inhseqno",
        "pg_statistic" => column is "starelid" or "staattnum" or "stainherit",
        "pg_ts_config_map" => column is "mapcfg" or "maptokentype" or "mapseqno",
        _ => column is "oid" or "aggfnoid" or "ftrelid" or "indexrelid" or "partrelid" or "rngtypid" or "seqrelid",
    };

    // The views of pg_stat_statements are built in, but tools look for them in the schema in which the extension was created.
    private static bool IsOfExtension(PlanContext plan, string schema, string name) =>
        name is "pg_stat_statements" or "pg_stat_statements_info"
        && plan.Catalog.Defined.Extensions.Any(each => each.Name == "pg_stat_statements" && each.Schema == schema);

    private static bool IsInPath(PlanContext plan) => plan.Evaluation.SearchPath.Contains(SystemRelation.InformationSchema);

    public override ColumnEstimate? Describe(PlanContext plan, int slot) =>
        new(RowsAssumed / RowsPerValue(names.FindSlot(slot)), RowsAssumed);

    /// <summary>
    /// Estimates the rows per distinct value from the column's name, because the rows are only built when a statement reads them.
    /// </summary>
    private double RowsPerValue(int column) => relation.Columns.ElementAtOrDefault(column)?.Name switch
    {
        "oid" or "indexrelid" => 1,
        [.., 'n', 'a', 'm', 'e'] => 2,
        [.., 'i', 'd'] => 4,
        _ => 50,
    };

    public override AccessPath Plan(PlanContext plan, IReadOnlyList<BoundExpression> conditions, RowGoal goal)
    {
        double rows = Math.Max(RowsAssumed * new Selectivity(plan, [this]).Of(conditions), 1);
        AccessPath best = new(new SystemScanNode(relation, names, keyColumn: -1, key: null, conditions), rows,
            RowsAssumed + (relation.Rows.BuiltIn?.Count ?? 0));
        foreach (BoundExpression condition in conditions)
        {
            (int column, BoundExpression value) = condition switch
            {
                FunctionValue { Function.Name: "=", Operands: [var left, var right] } =>
                    FindKey(left, right, right.Type) is >= 0 and int found ? (found, right) : (FindKey(right, left, left.Type), left),
                ArrayComparisonValue { IsMembership: true, Operands: [var left, { Type: { IsArray: true, Element: { } type } } list] } =>
                    (FindKey(left, list, type) is >= 0 and int found && SystemKeys.Has(relation, found) ? found : -1, list),
                LogicValue { IsAnd: false } => FindList(condition.Operands) ?? (-1, condition),
                _ => (-1, condition),
            };
            if (column < 0)
                continue;
            BoundExpression[] others = [.. conditions.Where(other => other != condition)];

            // Rows that are not cached are rebuilt for each lookup. Other lookups build them once, unless the column is a key.
            double cost = !relation.Rows.IsCached ? RowsAssumed - (1 / RowsPerValue(column))
                : column == 0 && relation.Rows.BuiltIn is not null ? CostModel.HashProbe
                : RowsPerValue(column) + (SystemKeys.Has(relation, column) ? 0 : UnkeyedLookupCost);
            if (cost < best.Cost)
                best = new AccessPath(new SystemScanNode(relation, names, column, value, others), rows, cost);
        }

        return best;
    }

    /// <summary>Matches <c>relname = 'a' or relname = 'b'</c>, which is how IN is bound, and returns the values as an array.</summary>
    private (int Column, BoundExpression Values)? FindList(IReadOnlyList<BoundExpression> alternatives)
    {
        if (alternatives is not [FunctionValue { Operands: [var key, { Type: var type } first] }, ..]
            || FindKey(key, first, type) is not (>= 0 and int column) || !SystemKeys.Has(relation, column)
            || !alternatives.All(each => each is FunctionValue { Function.Name: "=", Operands: [var left, var right] }
                && right.Type == type && FindKey(left, right, type) == column))
        {
            return null;
        }

        return (column, new ArrayValue(type.Array, [.. alternatives.Select(static each => each.Operands[1])]));
    }

    /// <returns>The index of the lookup column, or -1 if the expression is not a column or the value is not known before the
    /// scan.</returns>
    private int FindKey(BoundExpression expression, BoundExpression value, SqlType type)
    {
        while (expression is CastValue { IsRelabelling: true } cast)
            expression = cast.Operand;
        if (expression is not SlotValue slot || SlotFinder.Any(value, Owns) || VolatilityCheck.IsVolatile(value))
            return -1;
        for (int i = 0; i < relation.Columns.Count; i++)
        {
            if (names.Columns[i].UsedSlot == slot.Slot)
                return HaveSameForm(relation.Columns[i].Type, type) ? i : -1;
        }

        return -1;
    }

    private static bool HaveSameForm(SqlType column, SqlType value) =>
        (IsWhole(column) && IsWhole(value)) || (IsText(column) && IsText(value));

    private static bool IsWhole(SqlType type) => type.Category == TypeCategory.Numeric && type != SqlTypes.Numeric
        && type != SqlTypes.Float4
        && type != SqlTypes.Float8;

    private static bool IsText(SqlType type) => type.IsString && type != SqlTypes.Char;
}
