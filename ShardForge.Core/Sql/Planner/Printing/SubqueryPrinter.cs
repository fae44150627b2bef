using ShardForge.Sql.Binder;
using ShardForge.Sql.Binder.Expressions;
using ShardForge.Sql.Catalog;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Syntax.Tree;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Planner.Printing;

/// <summary>Deparses one subquery of a policy as <c>pg_get_expr</c> does, if it has only a select list, tables, joins and WHERE.</summary>
/// <remarks>A planned query no longer has the form in which it was written, so its expressions are bound again, one by one.</remarks>
internal class SubqueryPrinter(PlanContext plan, Scope outer, bool isPretty, EvaluationContext context)
{
    protected PlanContext Plan => plan;

    /// <summary>The query's tables, with their columns as they are named now.</summary>
    protected Scope Scope { get; } = new(outer);

    /// <summary>Whether columns are printed with the name of their table.</summary>
    protected bool Qualifies { get; init; } = true;

    private IEnumerable<ScopeTable> Tables => Scope.Tables.Concat(outer.Tables);

    /// <exception cref="SqlException">0A000: the query has another form.</exception>
    public string Print(Query query)
    {
        if (query is not { With: null, OrderBy: [], Limit: null, Offset: null, Locks: [], Body: SelectBody select }
            || select is not { IsDistinct: false, DistinctOn: [], GroupBy: [], Having: null, Windows: [] })
        {
            throw Unsupported();
        }

        string[] from = [.. select.From.Select(PrintSource)];
        return " SELECT" + string.Join(",\n   ", PrintItems(select.Items).Select(static item => $" {item}"))
            + (from.Length == 0 ? "" : $"\n   FROM {string.Join(",\n    ", from)}")
            + (select.Where is null ? "" : $"\n  WHERE {Print(select.Where, isCondition: true)}");
    }

    protected static SqlException Unsupported() => SqlException.NotSupported("The text of this subquery");

    protected virtual IEnumerable<string> PrintItems(IReadOnlyList<SelectItem> items) => items.Select(PrintItem);

    private string PrintItem(SelectItem item) => Print(item.Value, isCondition: false) + (ColumnNames.Of(item) is var name
        && name == ((item.Value as ColumnReference)?.Name ?? ColumnNames.Unknown) ? "" : $" AS {Identifiers.Quote(name)}");

    private string PrintSource(TableSource source)
    {
        StackGuard.Check();
        if (source is Join { Alias: null, On: { } on, Right: NamedTable } join)
        {
            string word = join.Kind == JoinKind.Inner ? "JOIN" : $"{join.Kind.ToString().ToUpperInvariant()} JOIN";
            string tables = $"{PrintSource(join.Left)}\n     {word} {PrintSource(join.Right)}";
            return isPretty ? $"{tables} ON {Print(on, isCondition: true)}" : $"({tables} ON ({Print(on, isCondition: true)}))";
        }

        if (source is not NamedTable { Sample: null, Alias: null or { Columns: [] } } named
            || (plan.FindTable(named.Name)?.Id ?? plan.FindView(named.Name)?.Id) is not { } id)
        {
            throw Unsupported();
        }

        RelationEntry relation = plan.Catalog.Objects.GetRelation(id);
        string name = named.Alias?.Name ?? relation.Name;
        if (Tables.Any(table => table.Name == name))
            throw Unsupported();
        Scope.Tables.Add(new ScopeTable(name,
            [.. relation.Columns.Select(column => new ScopeColumn(plan.Layout, column.Name, column.Type, column.Modifier))]));
        OnTable(name, relation);
        return (named.IsOnly ? "ONLY " : "") + SqlTypes.RegClass.Format.Format(SqlValue.From((long)relation.Oid), context)
            + (named.Alias is null ? "" : $" {Identifiers.Quote(name)}");
    }

    /// <summary>Called after a table was added to <see cref="Scope"/>.</summary>
    protected virtual void OnTable(string name, RelationEntry relation)
    {
    }

    protected virtual string Print(Expression expression, bool isCondition) => Print(Bind(expression, Scope, isCondition), Scope);

    protected BoundExpression Bind(Expression expression, Scope scope, bool isCondition)
    {
        try
        {
            return isCondition ? plan.Expressions.BindCondition(expression, scope, "WHERE") : plan.Expressions.BindValue(expression, scope);
        }
        catch (SqlException error) when (error.SqlState != SqlState.StatementTooComplex)
        {
            // An aggregate, for example, needs the rest of its query.
            throw Unsupported();
        }
    }

    protected string Print(BoundExpression bound, Scope scope) =>
        new ExpressionPrinter(Tables.LastOrDefault() ?? new ScopeTable("", []), isPretty, context)
        {
            Steps = scope.Subqueries,
            NameOfRowPart = NameOf,
        }.Print(bound);

    // PostgreSQL prints the literal in concat(a, 'x') without a type, unless it was written with one. Both bind to the same constant.
    private static bool MayHaveUntypedLiteral(BoundExpression value) => value is FunctionValue { Function.Arguments: [.., var last] }
        && last == SqlTypes.Any && value.Operands.Any(static each => each is ConstantValue && each.Type == SqlTypes.Text);

    // A whole row is bound as the list of its columns, and PostgreSQL indents CASE by the depth of the query.
    private string? NameOf(BoundExpression value) =>
        value is RowValue { Written: null } or CaseValue || MayHaveUntypedLiteral(value) ? throw Unsupported()
        : value is not SlotValue slot ? null
        : Tables.SelectMany(table => table.Columns.Where(column => column.UsedSlot == slot.Slot),
            (table, column) => (Qualifies ? $"{Identifiers.Quote(table.Name)}." : "") + Identifiers.Quote(column.Name)).FirstOrDefault();
}
