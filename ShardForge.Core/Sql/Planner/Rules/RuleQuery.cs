using ShardForge.Sql.Binder;
using ShardForge.Sql.Binder.Expressions;
using ShardForge.Sql.Catalog;
using ShardForge.Sql.Catalog.Security;
using ShardForge.Sql.Planner.Changes;
using ShardForge.Sql.Planner.Joins;
using ShardForge.Sql.Syntax.Tree;

namespace ShardForge.Sql.Planner.Rules;

/// <summary>A statement on its way through the rewriter: the one that was written, or the action of a rule.</summary>
/// <remarks><paramref name="Origin"/> is null for the written one. An action has it in its FROM clause too.</remarks>
internal sealed record RuleQuery(Statement Statement, StatementRows? Origin)
{
    /// <summary>The conditional INSTEAD rules, whose rows the statement leaves out, and what they were applied to.</summary>
    public (RewriteRule[] Rules, RelationEntry Relation, RuleInput Input)? Exclusions { get; init; }

    /// <summary>The rule in which the statement's names are resolved, or null.</summary>
    public View? Context { get; init; }

    public TriggerType Event => Statement is Insert ? TriggerType.Insert : Statement is Update ? TriggerType.Update : TriggerType.Delete;

    public Privileges Needed => Statement is Insert ? Privileges.Insert : Statement is Update ? Privileges.Update : Privileges.Delete;

    /// <summary>The statement's target, or null for a SELECT.</summary>
    public NamedTable? Table => (Statement as Insert)?.Table ?? (Statement as Update)?.Table ?? (Statement as Delete)?.Table;

    public WithClause? With =>
        (Statement as Insert)?.With ?? (Statement as Update)?.With ?? (Statement as Delete)?.With ?? (Statement as Query)?.With;

    public IReadOnlyList<SelectItem> Returning =>
        (Statement as Insert)?.Returning ?? (Statement as Update)?.Returning ?? (Statement as Delete)?.Returning ?? [];

    public RuleQuery WithoutReturning() => this with
    {
        Statement = Statement switch
        {
            Insert insert => insert with { Returning = [] },
            Update update => update with { Returning = [] },
            Delete delete => delete with { Returning = [] },
            _ => Statement,
        },
    };

    public ModifyTarget BindTarget(PlanContext plan, RelationEntry relation) => new(plan, Table!, Needed, relation.View?.Id ?? 0);

    /// <summary>Plans the statement, once no more rules apply to it.</summary>
    public StatementPlan Plan(PlanContext plan)
    {
        Statement statement = Statement;
        ModifyPlanner changes = new(plan);
        if (Exclusions is var (rules, relation, input))
        {
            statement = statement is Insert insert ? Filter(insert, rules, relation, input) : statement;
            changes = new ModifyPlanner(plan)
            {
                Filter = (target, scope, items) => new RuleInput(plan, this, relation, target, scope, items).BindExclusions(rules),
            };
        }

        QueryPlan rows = plan.BindAs(Context, () => StatementPlan.PlanRows(statement, plan, changes));
        bool hasOtherTables = true;
        for (RuleQuery query = this; Returning.Count > 0 && query.Origin is { } origin; query = origin.Query)
        {
            hasOtherTables &= query.Statement is not Insert;
            rows = origin.Input!.AddReturning(rows, hasOtherTables);
        }

        return StatementPlan.Complete(statement, rows, plan);
    }

    // INSERT has no WHERE clause, so it becomes "insert into t (a, b) select new.a, new.b from <its own rows> where ...".
    private Insert Filter(Insert insert, RewriteRule[] rules, RelationEntry relation, RuleInput input) => insert with
    {
        With = null,
        From = null,
        Columns = [.. input.GivenColumns.Select(
            static each => new AssignmentTarget(0, each.Written, new ColumnReference(0, [each.Written])))],
        Source = (Query)new StatementRows(this, relation, Rule: null, ReadsRow: true) { Excluded = rules }
            .JoinTo(RuleRows.ToQuery(input.GivenColumns.Select(static each => new ColumnReference(0, ["new", each.Name])))),
        OverridesSystemValue = true,
    };
}

/// <summary>The rows of a statement to which a rule of a relation applies.</summary>
internal sealed record StatementRows(RuleQuery Query, RelationEntry Relation, RewriteRule? Rule, bool ReadsRow) : RuleRows
{
    /// <summary>Whether the action is a NOTIFY, which does not read the rows.</summary>
    public bool IsUnused { get; init; }

    /// <summary>The rules whose rows are left out.</summary>
    public IReadOnlyList<RewriteRule> Excluded { get; init; } = [];

    /// <summary>The statement as it was bound for the query that is being planned.</summary>
    public RuleInput? Input { get; private set; }

    public override List<JoinItem> Bind(PlanContext plan, Scope scope, List<BoundExpression> conditions)
    {
        RuleInput input = Input = RuleInput.Bind(plan, Query, Relation, ReadsRow);
        input.AddRowsTo(scope);
        conditions.AddRange([.. input.Conditions, .. Rule?.Where is null ? [] : Conjunction.Split(input.BindCondition(Rule))]);
        conditions.AddRange(input.BindExclusions(Excluded));
        return [.. input.Items];
    }
}
