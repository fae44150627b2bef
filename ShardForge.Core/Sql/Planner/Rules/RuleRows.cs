using System.Runtime.CompilerServices;
using ShardForge.Sql.Binder;
using ShardForge.Sql.Binder.Expressions;
using ShardForge.Sql.Binder.Subqueries;
using ShardForge.Sql.Catalog;
using ShardForge.Sql.Planner.Changes;
using ShardForge.Sql.Planner.Joins;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Syntax.Tree;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Planner.Rules;

/// <summary>A FROM item that only the rewriter writes. It joins the rows of a statement to a rule's action, as OLD and NEW.</summary>
internal abstract record RuleRows() : TableSource(0)
{
    private static readonly ConditionalWeakTable<string, Statement> s_parsed = [];

    public abstract List<JoinItem> Bind(PlanContext plan, Scope scope, List<BoundExpression> conditions);

    public static Statement Parse(RuleCondition action) =>
        s_parsed.GetValue(action.Text, static text => SqlParser.Parse(text)[0].Statement);

    /// <summary>Returns what stands for a relation's rules while they are bound, with the privileges of the relation's owner.</summary>
    public static View ContextOf(RelationEntry relation, string text = "")
    {
        View owner = new()
        {
            Id = Oids.IdOf(relation.Oid),
            Schema = relation.Schema.Name,
            Name = relation.Name,
            Text = text,
            Columns = [],
            Sources = [],
            Reads = [],
        };
        return owner with { IsCondition = true, Around = owner };
    }

    /// <summary>Returns an action with these rows in its FROM clause. NOTIFY runs once, however many rows there are.</summary>
    public Statement JoinTo(Statement action) => action switch
    {
        Insert insert when insert.Source is null || InsertPlanner.FindValues(insert) is not null => insert with { From = this },
        Insert insert => insert with { Source = JoinTo(insert.Source!) },
        Update update => update with { From = [this, .. update.From] },
        Delete delete => delete with { Using = [this, .. delete.Using] },
        Notify notify => ToQuery([new FunctionCall(0, ObjectName.BuiltIn(0, "pg_notify"),
            [ToArgument(notify.Channel), ToArgument(notify.Payload ?? "")])]),
        _ => JoinTo((Query)action),
    };

    public static Query ToQuery(IEnumerable<Expression> values) =>
        new(0, new SelectBody(0, [.. values.Select(static value => new SelectItem(value.Position, value, Alias: null))]));

    private static FunctionArgument ToArgument(string text) => new(0, Name: null, new StringLiteral(0, text));

    private Query JoinTo(Query query)
    {
        QueryBody body = query.Body is ValuesBody { Rows: [var row] } ? ToQuery(row).Body : query.Body;
        return body is SelectBody select && query.Locks.Count == 0 ? query with { Body = select with { From = [this, .. select.From] } }
            : throw SqlException.NotSupported("UNION, INTERSECT, EXCEPT, VALUES or FOR UPDATE as the query of a rule's action");
    }
}

/// <summary>Rows without values, with which a rule is bound to check it and to find what it depends on.</summary>
internal sealed record TrialRows(RelationEntry Relation) : RuleRows
{
    public QueryPlan Plan(PlanContext plan, RuleCondition action) =>
        StatementPlan.PlanRows(JoinTo(Parse(action)), plan, new ModifyPlanner(plan));

    public override List<JoinItem> Bind(PlanContext plan, Scope scope, List<BoundExpression> conditions) =>
        [Add("old", plan, scope), Add("new", plan, scope)];

    // The columns are hidden, because they have to be qualified and are no part of a plain star.
    private DerivedItem Add(string name, PlanContext plan, Scope scope)
    {
        ScopeColumn[] columns = [.. Relation.Columns.Select(
            column => new ScopeColumn(plan.Layout, column.Name, column.Type, column.Modifier) { IsHidden = true })];
        ScopeTable table = new(name, columns)
        {
            RelationOid = Relation.Oid,
            IsOfCondition = true,
            Substitute = new RuleRow(Relation,
                (column, inner, owner) => inner.Refer(owner, columns.First(each => each.Name == column).Read(name))),
        };
        scope.Tables.Add(table);
        OutputColumn[] values =
            [.. columns.Select(static each => new OutputColumn(each.Name, new ConstantValue(each.Type, SqlValue.Null)))];
        return new DerivedItem((QueryPlan)plan.PlanSingleRow() with { Columns = values }, table);
    }
}
