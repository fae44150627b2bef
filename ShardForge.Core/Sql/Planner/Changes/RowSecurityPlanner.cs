using ShardForge.Sql.Binder;
using ShardForge.Sql.Binder.Expressions;
using ShardForge.Sql.Catalog;
using ShardForge.Sql.Catalog.Security;
using ShardForge.Sql.Catalog.Sessions;
using ShardForge.Sql.Executor.Changes;
using ShardForge.Sql.Planner.Joins;
using ShardForge.Sql.Syntax.Tree;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Planner.Changes;

/// <summary>Applies a table's row-level security policies to one reference to it.</summary>
/// <remarks>
/// Plans are cached for each role, so the policies are chosen when the statement is planned. The rows that a statement may see are filtered
/// in the scan (<see cref="TableItem.Barriers"/>), and the rows that it writes are checked (<see cref="PolicyCheck"/>).
/// </remarks>
internal sealed class RowSecurityPlanner
{
    private readonly PlanContext _plan;
    private readonly TableItem _item;
    private readonly Policy[] _policies;

    private RowSecurityPlanner(PlanContext plan, TableItem item, Policy[] policies) => (_plan, _item, _policies) = (plan, item, policies);

    /// <summary>
    /// Whether a statement that changes the table also reads its columns, so that the SELECT policies apply as well. See
    /// <see cref="NoteReads"/>.
    /// </summary>
    public bool IsRead { get; set; }

    /// <summary>Returns null if the policies do not apply to the user, or inside a view to its owner.</summary>
    public static RowSecurityPlanner? For(PlanContext plan, TableItem item)
    {
        if (plan.Catalog.FindRules(item.Table.Id) is not { HasRowSecurity: true } rules || Authorization.ReaderOf(plan) is not { } role
            || !Authorization.HasRowSecurity(plan.Catalog, item.Table.Id, role, plan.Evaluation.IsReferentialAction))
        {
            return null;
        }

        if (plan.Evaluation.Server!.Session.Settings.View.RefusesRowSecurity)
            throw AccessErrors.Denied($"query would be affected by row-level security policy for table \"{item.Table.Name}\"");
        IReadOnlySet<uint> roles = plan.Catalog.Security.IdentitiesOf(role);
        return new RowSecurityPlanner(plan, item, [.. rules.Policies.Where(policy => policy.Roles.Any(roles.Contains))]);
    }

    /// <summary>
    /// Finds out whether some clauses read the target's columns. That must be known before the scan is planned, and so before they are
    /// bound for good.
    /// </summary>
    public void NoteReads(
        ModifyTarget target, Scope scope, Expression? where, IReadOnlyList<Assignment> assignments, IReadOnlyList<SelectItem> returning)
    {
        target.RequireStoredColumns();
        Scope trial = scope.WithoutTables();
        trial.Tables.AddRange(scope.Tables);
        if (where is not (null or CurrentRowOf))
            _plan.Expressions.BindCondition(where, trial, "WHERE");
        new ModifyPlanner(_plan).BindAssignments(target, assignments, trial);
        RowVersionNames versions = RowVersionNames.AddTo(trial, returning, target, _plan);
        new SelectPlanner(_plan).BindItems(returning, trial);
        _ = (versions.ReadOld(), versions.ReadNew());
        target.ForgetSlotReads();
        IsRead |= target.Names.Columns.Any(static column => column.IsNamed);
    }

    /// <summary>Hides the rows that the USING conditions for a command do not allow.</summary>
    public void Restrict(PolicyCommand command)
    {
        List<BoundExpression> conditions = [];
        _item.Barriers.Insert(0, conditions);
        foreach (BoundPolicy policy in CommandsOf(command).SelectMany(each => Bind(each, isNew: false)))
        {
            Scope steps = new(outer: null);
            steps.Subqueries.AddRange(policy.Steps);
            _plan.Subqueries.ConditionSubqueries.MoveFrom(steps);
            conditions.AddRange(Conjunction.Split(policy.Condition));
        }
    }

    public PolicyCheck CheckNew(PolicyCommand command) =>
        new(_item.Table.Name, [.. CommandsOf(command).SelectMany(each => Bind(each, isNew: each == command))], oldRow: null);

    /// <summary>Binds the check of an existing row that ON CONFLICT or MERGE would change. They fail instead of skipping it.</summary>
    public PolicyCheck CheckOld(PolicyCommand command, string row) =>
        new(_item.Table.Name, [.. CommandsOf(command).SelectMany(each => Bind(each, isNew: false))], row);

    private PolicyCommand[] CommandsOf(PolicyCommand command) =>
        IsRead && command != PolicyCommand.Select ? [command, PolicyCommand.Select] : [command];

    /// <summary>A row must satisfy one of the permissive policies, and all restrictive ones.</summary>
    private List<BoundPolicy> Bind(PolicyCommand command, bool isNew)
    {
        ILookup<bool, (string Name, RuleCondition? Condition)> conditions = _policies
            .Where(each => (each.Command == command || each.Command == PolicyCommand.All) && ConditionOf(each) is not null)
            .ToLookup(static each => each.IsRestrictive, each => (each.Name, ConditionOf(each)));
        return !conditions[false].Any() ? [new BoundPolicy(Name: null, new ConstantValue(SqlTypes.Boolean, SqlValue.From(false)), [])]
            : [Bind(name: null, conditions[false].Select(static each => each.Condition!)),
                .. conditions[true].Select(each => Bind(each.Name, [each.Condition!]))];

        RuleCondition? ConditionOf(Policy policy) => isNew ? policy.Check ?? policy.Using : policy.Using;
    }

    private BoundPolicy Bind(string? name, IEnumerable<RuleCondition> choices) => _plan.BindStoredText(() =>
    {
        RelationEntry relation = _plan.Catalog.Objects.GetRelation(_item.Table.Id);
        Scope steps = new(outer: null);
        List<BoundExpression> values = [];
        foreach (RuleCondition choice in choices)
        {
            Scope scope = RuleBinder.CreateScope(_plan, relation, choice.Alias, _item.Names);
            values.Add(RuleBinder.Bind(_plan, relation, choice, scope));
            steps.Subqueries.AddRange(scope.Subqueries);
        }

        _plan.KeepsSnapshot |= _plan.Targets.Count > 0 && steps.Subqueries.Count > 0;
        return new BoundPolicy(name, values is [var only] ? only : new LogicValue(isAnd: false, values), steps.Subqueries);
    });
}
