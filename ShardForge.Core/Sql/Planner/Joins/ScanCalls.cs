using ShardForge.Sql.Binder.Expressions;
using ShardForge.Sql.Binder.Subqueries;
using ShardForge.Sql.Executor;
using ShardForge.Sql.Planner.Routines;

namespace ShardForge.Sql.Planner.Joins;

/// <summary>Moves a condition that calls a routine with effects from the end of a join to the only relation that it reads.</summary>
/// <remarks>
/// In <c>from a join b on … where audit(a.x)</c>, PostgreSQL calls <c>audit</c> once for each row that it reads from <c>a</c>, with or
/// without partners. The call follows the relation's own plan, so it sees no row that a policy or a security barrier hides. A routine
/// without effects stays after the joins, where its calls cannot be counted and are usually fewer.
/// </remarks>
internal static class ScanCalls
{
    /// <summary>Removes such conditions from the list, and adds them to <see cref="JoinRelation.Calls"/>.</summary>
    public static void Move(PlanContext plan, JoinGraph graph, List<BoundExpression> conditions)
    {
        if (graph.Relations.Count < 2 || plan.CalledRoutines.Count == 0)
            return;
        ILookup<JoinRelation?, BoundExpression> byRelation = conditions.ToLookup(condition => FindRelation(plan, graph, condition));
        foreach (IGrouping<JoinRelation?, BoundExpression> own in byRelation)
        {
            // A join does not keep the result of a call, which another condition may need: f(a.x) between 0 and b.y.
            if (own.Key is not { } relation || graph.QueriesOf(own).Intersect(graph.QueriesOf(conditions.Except(own))).Any())
                continue;
            HashSet<int> computed = [];
            foreach (BoundExpression condition in own)
            {
                relation.Calls.Add((condition, graph.QueriesOf([condition]).FindAll(query => computed.Add(query.Slot))));
                conditions.Remove(condition);
            }
        }
    }

    private static JoinRelation? FindRelation(PlanContext plan, JoinGraph graph, BoundExpression condition)
    {
        List<Subquery> queries = graph.QueriesOf([condition]);
        if (!queries.Exists(query => query.IsCall && query.Query.Node is RoutineCallNode call
            && (call.IsVolatile || RevealingRoutines.Include(call.Routine, plan))))
        {
            return null;
        }

        // A condition on the nullable side of an outer join must also see the rows of NULLs.
        RelationSet reads = queries.SelectMany(static query => query.Inputs)
            .Aggregate(graph.ReadBy(condition), (set, input) => set | graph.ReadBy(input));
        return graph.Relations.Find(relation => relation is { IsOuter: false, Semi: null } && relation.Self == reads);
    }
}
