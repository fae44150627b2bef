using ShardForge.Sql.Catalog;
using ShardForge.Sql.Catalog.Sessions;
using ShardForge.Sql.Planner.Changes;
using ShardForge.Sql.Rows.Locks;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Syntax.Tree;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Planner.Rules;

/// <summary>Applies the rules of CREATE RULE, which turn an INSERT, UPDATE or DELETE into any number of queries.</summary>
/// <remarks><code>
/// create rule r as on update to t where new.n > old.n do also insert into log values (old.id)
///
/// update t set n = n + 1 where a = 7    1. insert into log select t.id from t where a = 7 and t.n + 1 > t.n
///                                       2. update t set n = n + 1 where a = 7
/// </code>
/// An INSERT comes before its actions, and an UPDATE or DELETE after them, so that the actions see the rows. An action is rewritten in
/// turn. <paramref name="plan"/> only checks the statements and collects their locks, because each query gets a context of its own.
/// </remarks>
internal sealed class Rewriter(PlanContext plan)
{
    // Rules with several actions multiply the queries at each level.
    private const int ActionsMax = 1_000;

    private readonly List<RuleQuery> _queries = [];
    private int _actionCount;

    /// <summary>Returns whether a statement has to be rewritten. A stored text that is only bound depends on no rule.</summary>
    public static bool HasRules(Statement statement, PlanContext plan) => statement is Insert or Update or Delete && !plan.OnlyBinds
        && new RuleQuery(statement, Origin: null) is var query && FindTargets(query, plan).Exists(id => IsAffected(query, id, plan));

    /// <summary>Returns the statement's target, and the relations below it for as long as they are automatically updatable views.</summary>
    private static List<long> FindTargets(RuleQuery query, PlanContext plan)
    {
        List<long> found = [];
        for (ObjectName? name = query.Table?.Name; name is not null;)
        {
            View? view = plan.FindView(name);
            if ((view?.Id ?? plan.FindTable(name)?.Id) is not { } id || found.Contains(id))
                break;
            found.Add(id);
            name = view is null || new TriggerPlanner(plan).FindStandIn(view, query.Needed) is not null ? null
                : (ModifyTarget.FindSimple(view)?.From[0] as NamedTable)?.Name;
        }

        return found;
    }

    private static bool IsAffected(RuleQuery query, long relation, PlanContext plan) =>
        FindRules(relation, query.Event, plan).Length > 0 || MeetsUpdateRule(query, relation, plan);

    private static bool MeetsUpdateRule(RuleQuery query, long relation, PlanContext plan) =>
        query.Statement is Insert { OnConflict: not null }
        && plan.Catalog.FindRules(relation)?.Rewrites.Any(static rule => rule.Event == TriggerType.Update) == true;

    private static RewriteRule[] FindRules(long relation, TriggerType operation, PlanContext plan) =>
        plan.Catalog.FindRules(relation)?.Rewrites is not [_, ..] rules ? []
        : [.. rules.Where(rule => rule.Event == operation && (rule.Mode == TriggerMode.Always || rule.Mode
            == (plan.Evaluation.Server?.Session.Settings.View.IsReplica == true ? TriggerMode.Replica : TriggerMode.Origin)))];

    public StatementPlan Plan(Statement statement)
    {
        Rewrite(new RuleQuery(statement, Origin: null));

        // The count is that of the statement itself, or else of the last INSTEAD action of the same kind.
        int main = _queries.FindIndex(static query => query.Origin is null) is >= 0 and int own ? own
            : _queries.FindLastIndex(query => query.Origin!.Rule!.IsInstead && query.Statement.GetType() == statement.GetType());
        if (_queries.FindIndex(static query => query.Returning.Count > 0) is >= 0 and int returning && returning != main)
            throw SqlException.NotSupported("RETURNING from an action of a rule that does not set the command's row count");
        if (main < 0 && plan.Evaluation.IsReferentialAction)
            throw SqlException.NotSupported("A referential action that a rule replaces by another kind of statement or by nothing");
        StatementPlan[] plans = [.. _queries.Select(PlanAlone)];
        return StatementPlan.OfRules(statement, new RewrittenNode(plans, main < 0 ? null : plans[main]), plan);
    }

    private StatementPlan PlanAlone(RuleQuery query)
    {
        PlanContext own = new(plan.Catalog, plan.Evaluation, plan.Parameters)
        {
            Estimates = plan.Estimates,
            Values = plan.Values,
            ReadsWhileWriting = query.Table is not null,
        };
        StatementPlan planned = query.Plan(own);
        plan.UnpopulatedView ??= own.UnpopulatedView;
        return planned;
    }

    private void Rewrite(RuleQuery query)
    {
        int first = _queries.Count;
        Rewrite(query, FindTargets(query, plan));
        if (query.With is not null && _queries.Skip(first).Count(static each => each.Origin?.IsUnused != true) > 1)
        {
            throw new SqlException(
                SqlState.FeatureNotSupported, "WITH cannot be used in a query that is rewritten by rules into multiple queries");
        }
    }

    private void Rewrite(RuleQuery query, List<long> targets)
    {
        StackGuard.Check();
        int at = targets.FindIndex(id => IsAffected(query, id, plan));
        if (at < 0)
        {
            _queries.Add(query);
            return;
        }

        RelationEntry relation = plan.Catalog.Objects.GetRelation(targets[at]);
        RewriteRule[] rules = FindRules(targets[at], query.Event, plan);
        RuleInput input = RuleInput.Bind(plan, query, relation, readsRow: false, bindsAll: true);
        plan.AddTarget(targets[at], TableLockMode.RowExclusive);
        bool isKept = !Array.Exists(rules, static rule => rule.IsAlwaysInstead);
        RewriteRule[] conditional = Array.FindAll(rules, static rule => rule is { IsInstead: true, Where: not null });
        List<RuleQuery> actions =
            [.. rules.SelectMany(static rule => rule.Actions, (rule, action) => ToQuery(query, relation, rule, action))];
        Check(query, relation, actions, isKept, conditional.Length > 0, isUpdatableView: isKept && at + 1 < targets.Count);
        RuleQuery kept = conditional.Length == 0 ? query : query with { Exclusions = (conditional, relation, input) };
        if (isKept && query.Statement is Insert)
            Rewrite(kept, targets[(at + 1)..]);
        actions.ForEach(Rewrite);
        if (isKept && query.Statement is not Insert)
            Rewrite(kept, targets[(at + 1)..]);
    }

    private RuleQuery ToQuery(RuleQuery query, RelationEntry relation, RewriteRule rule, RuleCondition action)
    {
        if (++_actionCount > ActionsMax)
            throw new SqlException(SqlState.StatementTooComplex, $"rules rewrite the statement into more than {ActionsMax} queries");
        for (StatementRows? origin = query.Origin; origin is not null; origin = origin.Query.Origin)
        {
            if (origin.Relation.Oid == relation.Oid && origin.Rule!.Event == rule.Event)
            {
                throw new SqlException(
                    SqlState.InvalidObjectDefinition, $"infinite recursion detected in rules for relation \"{relation.Name}\"");
            }
        }

        Statement statement = RuleRows.Parse(action);
        StatementRows rows = new(query, relation, rule, action.ReadsRow || rule.Where?.ReadsRow == true) { IsUnused = statement is Notify };
        RuleQuery joined = new(rows.JoinTo(statement), rows) { Context = RuleRows.ContextOf(relation, action.Text) };
        return query.Returning.Count > 0 ? joined : joined.WithoutReturning();
    }

    private void Check(RuleQuery query, RelationEntry relation, List<RuleQuery> actions, bool isKept, bool isFiltered, bool isUpdatableView)
    {
        string command = StatementPlan.TagOf(query.Statement);
        if (isUpdatableView && isFiltered)
        {
            string verb = query.Statement is Insert ? "insert into" : query.Statement is Update ? "update" : "delete from";
            throw new SqlException(SqlState.NotInRequiredState, $"cannot {verb} view \"{relation.Name}\"")
            {
                Detail = "Views with conditional DO INSTEAD rules are not automatically updatable.",
            };
        }

        int lists = actions.Count(static action => action.Returning.Count > 0);
        if (lists > 1)
            throw new SqlException(SqlState.FeatureNotSupported, "cannot have RETURNING lists in multiple rules");
        if (lists == 0 && query.Returning.Count > 0 && (!isKept || isFiltered))
        {
            throw new SqlException(SqlState.FeatureNotSupported, $"cannot perform {command} RETURNING on relation \"{relation.Name}\"")
            {
                Hint = $"You need an unconditional ON {command} DO INSTEAD rule with a RETURNING clause.",
            };
        }

        if (query.Statement is Insert { OnConflict: not null } && !isUpdatableView
            && (actions.Count > 0 || MeetsUpdateRule(query, Oids.IdOf(relation.Oid), plan)))
        {
            throw new SqlException(
                SqlState.FeatureNotSupported, "INSERT with ON CONFLICT clause cannot be used with table that has INSERT or UPDATE rules");
        }
    }
}
