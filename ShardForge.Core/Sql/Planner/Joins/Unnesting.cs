using ShardForge.Sql.Binder;
using ShardForge.Sql.Binder.Expressions;
using ShardForge.Sql.Binder.Subqueries;
using ShardForge.Sql.Planner.Sources;

namespace ShardForge.Sql.Planner.Joins;

/// <summary>
/// Rewrites IN, EXISTS and NOT EXISTS conditions as semi-joins and anti-joins, so that the planner can choose the join order.
/// </summary>
/// <remarks>Other subqueries run once for each row. <see cref="ParameterizedLookup"/> keeps that from taking quadratic time.</remarks>
internal static class Unnesting
{
    /// <summary>Applies the rewrite in place to <paramref name="items"/> and <paramref name="conditions"/>.</summary>
    public static void Apply(PlanContext plan, Scope scope, List<JoinItem> items, List<BoundExpression> conditions)
    {
        SubquerySet queries = plan.Subqueries.ConditionSubqueries;
        queries.MoveFrom(scope);
        foreach (BoundExpression condition in conditions.ToArray())
        {
            bool isNegated = condition is NotValue;
            if ((isNegated ? condition.Operands[0] : condition) is not SlotValue slot
                || queries.Find(slot.Slot) is not { Guards: [] } query
                || !(query.Kind == SubqueryKind.Exists || (query.Kind == SubqueryKind.Any && !isNegated))
                || Decorrelate(query) is not var (inner, ties))
                continue;
            BoundExpression[] outer = [.. ties.Select(static tie => tie.Value)];
            // The anti-join detects unmatched rows with IS NULL, which would also be true for a composite value whose fields are all NULL.
            if ((isNegated && outer is [{ Type.IsRow: true }, ..]) || outer.Any(VolatilityCheck.IsVolatile)
                || queries.NeededBy(outer).Count > 0
                || !SlotFinder.All(outer).Any(read => items.Exists(item => item.Owns(read))))
                continue;
            DerivedItem keys = CreateItem(plan, inner, [.. ties.Select(static tie => tie.Column)]);
            SlotValue[] columns = [.. keys.Tables[0].Columns.Select(static column => column.Read(table: null))];
            BoundExpression[] on = [.. columns.Select((column, i) => plan.Expressions.Equal(outer[i], column, position: 0))];
            conditions.Remove(condition);
            conditions.AddRange(isNegated ? [new NullTestValue(columns[0], isNegated: false)] : on);
            JoinItem added = isNegated ? new OuterJoinItem(JoinedItem.Of([.. items], []), keys, on) : keys;
            if (isNegated)
                items.Clear();
            items.Add(added);
        }
    }

    /// <summary>
    /// Decorrelates a subquery. Returns the uncorrelated query and the equalities that join it to the outer row, or null if that is not
    /// possible.
    /// </summary>
    private static (QueryPlan Inner, List<Comparison> Ties)? Decorrelate(Subquery query)
    {
        List<Comparison> ties = [];
        foreach (BoundExpression part in query.Comparison is null ? [] : Conjunction.Split(query.Comparison))
        {
            if (part is not FunctionValue { Operands: [var left, var right] } call
                || SlotFinder.Replace(left, slot => query.Outer.FirstOrDefault(each => each.Slot == slot).Value) is not { } outer)
                return null;
            ties.Add(new Comparison(right, call.Function.Name, outer));
        }

        QueryPlan inner = query.Plan;
        if (query.References.Count > 0)
        {
            if (inner.HasSideEffects || inner.Source is not SelectSource select
                || select.Decorrelate(query.References) is not var (untied, more))
                return null;
            inner = new QueryPlan(untied, inner.Columns, isCorrelated: select.OuterUses > query.References.Count);
            ties.AddRange(more);
        }

        return !inner.IsCorrelated && ties.TrueForAll(static tie => tie.IsHashable && !tie.Column.Type.IsRow) ? (inner, ties) : null;
    }

    private static DerivedItem CreateItem(PlanContext plan, QueryPlan inner, BoundExpression[] keys)
    {
        QueryPlan distinct = new(new DistinctSource(inner, keys), [.. keys.Select(static key => new OutputColumn("key", key))],
            inner.IsCorrelated);
        return new FromBinder(plan).CreateDerived(distinct with { HasSideEffects = inner.HasSideEffects }, "subquery", alias: null);
    }
}
