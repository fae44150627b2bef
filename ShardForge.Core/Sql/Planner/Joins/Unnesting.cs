using ShardForge.Sql.Binder;
using ShardForge.Sql.Binder.Expressions;
using ShardForge.Sql.Binder.Subqueries;
using ShardForge.Sql.Planner.Sources;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Types.Formats;

namespace ShardForge.Sql.Planner.Joins;

/// <summary>
/// Rewrites EXISTS, IN, NOT EXISTS and NOT IN conditions as semi-joins and anti-joins, so that the planner can choose the join order.
/// </summary>
/// <remarks>
/// A subquery qualifies if it refers to the enclosing query only in its WHERE clause, and at least one equality connects the two. Other
/// subqueries run once for each row. <see cref="ParameterizedLookup"/> keeps that from taking quadratic time.
/// </remarks>
internal sealed class Unnesting(PlanContext plan, List<JoinItem> items, List<BoundExpression> conditions, bool locksRows)
{
    private SubquerySet Queries => plan.Subqueries.ConditionSubqueries;

    /// <summary>Applies the rewrite in place to the items and the conditions.</summary>
    public void Apply(Scope scope)
    {
        Queries.MoveFrom(scope);
        foreach (BoundExpression condition in conditions.ToArray())
        {
            bool isAnti = condition is NotValue;
            if ((isAnti ? condition.Operands[0] : condition) is not SlotValue slot
                || Queries.Find(slot.Slot) is not { Guards: [], Kind: SubqueryKind.Exists or SubqueryKind.Any } query
                || TryCreate(query, isAnti) is not { } join)
                continue;
            conditions.Remove(condition);
            items.Add(join);
            plan.HasSemiJoins = true;
        }
    }

    private SemiJoinItem? TryCreate(Subquery query, bool isAnti)
    {
        if (FindMembershipTies(query) is not { } ties)
            return null;
        SelectSource? select = query.Plan is { HasSideEffects: false, Source: SelectSource source } && source.CanBeUnnested(query)
            ? source : null;
        if ((select is null && query.Plan.IsCorrelated) || (isAnti && ties.Count > 0 && !IsNotInAnAntiJoin(ties, select)))
            return null;

        // Of the subquery's conditions, those that refer to the enclosing query become the conditions of the join.
        HashSet<SlotValue> references = [.. query.References];
        List<BoundExpression> own = [], correlated = [], residual = [];
        foreach (BoundExpression condition in select?.Conditions.SelectMany(each => Conjunction.Factor(each, Queries)) ?? [])
            (SlotFinder.Leaves(condition).Any(references.Contains) ? correlated : own).Add(condition);
        if (!references.IsSubsetOf(select?.Conditions.SelectMany(SlotFinder.Leaves) ?? []) || Queries.NeededBy(correlated).Count > 0)
            return null;
        foreach (BoundExpression condition in correlated)
        {
            if (Comparison.Of(condition, select!.IsOwned) is { IsHashable: true, Column.Type.IsRow: false } tie
                && !SlotFinder.Any(tie.Column, slot => !select.IsOwned(slot)) && !SlotFinder.Any(tie.Value, select.IsOwned))
                ties.Add(tie);
            else
                residual.Add(condition);
        }

        if (!SlotFinder.All(ties.Select(static tie => tie.Value)).Any(read => items.Exists(item => item.Owns(read))))
            return null;
        BoundExpression[] keys = [.. ties.Select(static tie => tie.Column)];
        if (select?.Items is [TableItem table] && Queries.NeededBy(own).Count == 0 && Array.TrueForAll(keys, table.IsOwn))
            return Create(table, own, keys, residual);

        // Anything but a single table becomes a subquery in FROM, whose columns are the values that the join compares.
        SlotValue[] compared = [.. residual.SelectMany(SlotFinder.Leaves).Where(leaf => select!.IsOwned(leaf.Slot))
            .DistinctBy(static leaf => leaf.Slot)];
        List<OutputColumn> columns = [.. keys.Concat(compared).Select(static value => new OutputColumn("key", value))];
        QueryPlan inner = references.Count == 0 ? query.Plan with { Columns = columns }
            : new QueryPlan(select!.WithoutCorrelation(own, columns), columns, isCorrelated: false);
        DerivedItem derived = new FromBinder(plan).CreateDerived(inner, "subquery", alias: null);
        SlotValue[] outputs = [.. derived.Tables[0].Columns.Select(static column => column.Read(table: null))];
        BoundExpression[] translated = [.. residual.Select(condition => SlotFinder.Replace(condition, OutputOf)).OfType<BoundExpression>()];
        return translated.Length < residual.Count ? null : Create(derived, [], outputs[..keys.Length], translated);

        SlotValue? OutputOf(int slot) =>
            Array.FindIndex(compared, leaf => leaf.Slot == slot) is >= 0 and int at ? outputs[keys.Length + at] : null;

        // The subquery's own conditions come first, because they may guard its keys, as in "select 10 / n from t where n <> 0".
        SemiJoinItem Create(JoinItem item, List<BoundExpression> first, BoundExpression[] values, IEnumerable<BoundExpression> last) =>
            new(item, [.. first, .. values.Select((value, i) => plan.Expressions.Equal(ties[i].Value, value, 0)), .. last], values)
            {
                IsAnti = isAnti,
                IsEquijoin = residual.Count == 0,
            };
    }

    /// <summary>Returns the equalities of IN, none for EXISTS, and null if a join cannot evaluate the comparison.</summary>
    private List<Comparison>? FindMembershipTies(Subquery query)
    {
        List<Comparison> ties = [];
        foreach (BoundExpression part in query.Comparison is null ? [] : Conjunction.Split(query.Comparison))
        {
            if (part is not FunctionValue { Operands: [var left, var right] } call
                || SlotFinder.Replace(left, slot => query.Outer.FirstOrDefault(each => each.Slot == slot).Value) is not { } outer
                || new Comparison(right, call.Function.Name, outer) is not { IsHashable: true, Column.Type.IsRow: false } tie
                || Queries.NeededBy([outer]).Count > 0)
                return null;
            ties.Add(tie);
        }

        return ties;
    }

    /// <summary>
    /// Returns whether NOT IN means the same as NOT EXISTS. It does not if either side can be NULL: <c>1 not in (null)</c> is NULL. It also
    /// differs for a row that changes while the statement waits to lock it, for which PostgreSQL evaluates only NOT IN again.
    /// </summary>
    private bool IsNotInAnAntiJoin(List<Comparison> ties, SelectSource? select) => !locksRows && select is not null
        && ties.TrueForAll(tie => IsNeverNull(tie.Value, items, conditions) && IsNeverNull(tie.Column, select.Items, select.Conditions));

    private static bool IsNeverNull(BoundExpression value, IReadOnlyList<JoinItem> from, IReadOnlyList<BoundExpression> where) =>
        (value is CastValue cast && (cast.IsRelabelling || cast.Operand.Type.Format is IntegerFormat) ? cast.Operand : value)
            is SlotValue column
        && (where.Any(condition => Conjunction.RejectsNulls(condition, slot => slot == column.Slot)) || IsNotNullColumn(column.Slot, from));

    private static bool IsNotNullColumn(int slot, IReadOnlyList<JoinItem> from) => from.Any(item => item is TableItem table
        ? !table.Names.IsNullable && table.FindColumn(slot) is { IsNotNull: true }
        : IsNotNullColumn(slot, StackGuard.Descend(item.Parts)));
}
