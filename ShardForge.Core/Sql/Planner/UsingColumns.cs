using ShardForge.Sql.Binder;
using ShardForge.Sql.Binder.Expressions;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Syntax.Tree;
using ShardForge.Sql.Types;
using ShardForge.Sql.Types.Overloads;

namespace ShardForge.Sql.Planner;

/// <summary>
/// Binds USING and NATURAL joins. Each pair of columns with the same name is merged into one column, which reads the side that is never
/// null-extended.
/// </summary>
internal sealed class UsingColumns(PlanContext plan, Join join)
{
    private readonly List<ScopeColumn> _computed = [], _widened = [];

    /// <summary>
    /// The merged columns that must be computed, by <see cref="Values"/>: those of a full join, and those that need a cast.
    /// </summary>
    public ScopeTable Computed => field ??= new ScopeTable("", _computed);

    public List<BoundExpression> Values { get; } = [];

    /// <summary>Adds the merged columns to the scope, and returns the join conditions.</summary>
    public List<BoundExpression> Bind(Scope scope, int firstLeft, int firstRight)
    {
        ScopeColumn[] lefts = [.. Scope.ShownColumnsOf(scope.Tables[firstLeft..firstRight])];
        ScopeColumn[] rights = [.. Scope.ShownColumnsOf(scope.Tables[firstRight..])];
        plan.Names?.Joined.UnionWith(lefts.Concat(rights));
        List<BoundExpression> on = [];
        List<ScopeColumn> shown = [];
        foreach (string name in join.IsNatural ? NamesOf(lefts).Intersect(NamesOf(rights)) : join.Using)
        {
            (ScopeColumn left, ScopeColumn right) = (Find(lefts, name, "left"), Find(rights, name, "right"));
            on.AddRange(Conjunction.Split(plan.Expressions.Equal(left.Read(table: null), right.Read(table: null), join.Position)));
            shown.Add(Merge(left, right));
            (left.IsMerged, right.IsMerged) = (left != shown[^1], right != shown[^1]);
        }

        if (join.IsNatural)
            plan.Names?.NaturalJoins[join.Position] = (join.End, [.. NamesOf([.. shown])]);
        scope.Tables[firstLeft].Leading.InsertRange(0, shown);
        if (_computed.Count > 0)
            scope.Tables.Add(Computed);
        if (_widened.Count > 0)
            scope.Tables.Add(new ScopeTable("", _widened));
        if (join.UsingAlias is { } alias)
        {
            scope.Tables.Add(new ScopeTable(alias, shown.ConvertAll(column =>
                new ScopeColumn(plan.Layout, column.Name, column.DeclaredType, column.Modifier) { Original = column, IsMerged = true })));
        }

        return on;
    }

    private static IEnumerable<string> NamesOf(ScopeColumn[] columns) => columns.Select(static column => column.Name);

    private static bool IsPlainText(SqlType type) => type == SqlTypes.Text || type == SqlTypes.VarChar;

    private static int CommonModifier(ScopeColumn left, ScopeColumn right) =>
        left.Type == right.Type && left.Modifier == right.Modifier ? left.Modifier : TypeModifier.None;

    /// <summary>Returns the merged column, which has the common type of both sides.</summary>
    private ScopeColumn Merge(ScopeColumn left, ScopeColumn right)
    {
        SqlType type = CommonType.Require("JOIN/USING", [left.Type, right.Type], join.Position);
        if (join.Kind == JoinKind.Full)
            return Coalesce(left, right, type);
        ScopeColumn present = join.Kind == JoinKind.Right || (join.Kind == JoinKind.Inner && left.Type != type) ? right : left;
        int modifier = CommonModifier(left, right);
        if (present.Type.Collation != type.Collation)
            return Compute(left.Name, plan.Types.CastImplicitly(present.Read(table: null), type));
        if (present.Type == type && present.Modifier == modifier
            && (present.DeclaredType.Parent is null || left.DeclaredType == right.DeclaredType))
            return present;

        // Widening an integer, or converting between text and varchar, does not change the value, so no computed column is needed.
        if (type != present.Type && type != SqlTypes.Int8 && type != SqlTypes.Int4 && !(IsPlainText(type) && IsPlainText(present.Type)))
            return Compute(left.Name, plan.Types.CastImplicitly((join.Kind == JoinKind.Right ? right : left).Read(table: null), type));
        _widened.Add(new ScopeColumn(plan.Layout, present.Name, type, modifier) { Original = present });
        return _widened[^1];
    }

    private ScopeColumn Coalesce(ScopeColumn left, ScopeColumn right, SqlType type)
    {
        BoundExpression[] sides =
            [plan.Types.CastImplicitly(left.Read(table: null), type), plan.Types.CastImplicitly(right.Read(table: null), type)];
        return Compute(left.Name, new CoalesceValue(DomainBinder.CommonTypeOf(type, sides), CommonModifier(left, right), sides));
    }

    private ScopeColumn Compute(string name, BoundExpression value)
    {
        Values.Add(value);
        _computed.Add(new ScopeColumn(plan.Layout, name, value.DeclaredType, value.Modifier));
        return _computed[^1];
    }

    private ScopeColumn Find(ScopeColumn[] columns, string name, string side) => Array.FindAll(columns, each => each.Name == name) switch
    {
        [var only] => only,
        [] => throw new SqlException(SqlState.UndefinedColumn,
            $"column \"{name}\" specified in USING clause does not exist in {side} table", join.Position),
        _ => throw new SqlException(SqlState.AmbiguousColumn,
            $"common column name \"{name}\" appears more than once in {side} table", join.Position),
    };
}
