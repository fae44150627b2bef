using ShardForge.Sql.Binder;
using ShardForge.Sql.Binder.Aggregates;
using ShardForge.Sql.Binder.Expressions;
using ShardForge.Sql.Catalog;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Syntax.Tree;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Planner.Printing;

/// <summary>Deparses one subquery of a policy as <c>pg_get_expr</c> does, if it is one SELECT from tables without windows.</summary>
/// <remarks>A planned query no longer has the form in which it was written, so its expressions are bound again, one by one.</remarks>
internal class SubqueryPrinter(PlanContext plan, Scope outer, bool isPretty, EvaluationContext context)
{
    private const int QueryIndent = 8;

    protected PlanContext Plan => plan;

    /// <summary>The query's tables, with their columns as they are named now.</summary>
    protected Scope Scope { get; } = new(outer) { Aggregates = new AggregateList() };

    /// <summary>The same tables, with the names that the query's text uses.</summary>
    protected virtual Scope WrittenScope => Scope;

    /// <summary>Whether columns are printed with the name of their table.</summary>
    protected bool Qualifies { get; init; } = true;

    /// <summary>Whether an output column without a name is printed with <c>AS "?column?"</c>.</summary>
    protected bool NamesEveryColumn { get; init; }

    private sealed record Output(SelectItem Written, string Name, string Text);

    private IEnumerable<ScopeTable> Tables => Scope.Tables.Concat(outer.Tables);

    /// <exception cref="SqlException">0A000: the query has another form.</exception>
    public string Print(Query query)
    {
        if (query is not { With: null, WithTies: false, Locks: [], Body: SelectBody { Windows: [] } select })
            throw Unsupported();
        string[] from = [.. select.From.Select(PrintSource)];
        Output[] items = [.. NameItems(select.Items).Select(each => new Output(each.Item, Identifiers.Quote(each.Name),
            Print(each.Item.Value, isCondition: false)))];
        return " SELECT"
            + (select.DistinctOn.Count > 0 ? $"{Clause(" DISTINCT ON (", select.DistinctOn.Select(key => PrintKey(key, items)))})"
                : select.IsDistinct ? " DISTINCT" : "")
            + string.Join(',', items.Select((item, i) => (item.Text is ['\n', ..] ? "" : i == 0 ? " " : "\n    ") + PrintItem(item)))
            + (from.Length == 0 ? "" : $"\n   FROM {string.Join(",\n    ", from)}")
            + Clause("\n  WHERE ", select.Where, isCondition: true)
            + Clause("\n  GROUP BY ", select.GroupBy.Select(item => item is GroupingExpression { Value: not RowConstructor and var key }
                ? PrintKey(key, key is ColumnReference name && WrittenScope.HasColumn(name.Name) ? [] : items) : throw Unsupported()))
            + Clause("\n HAVING ", select.Having, isCondition: true)
            + Clause("\n  ORDER BY ", query.OrderBy.Select(key => key.Using is not null ? throw Unsupported()
                : PrintKey(key.Value, items) + ExpressionPrinter.OrderOf(key.IsDescending, key.IsNullsFirst ?? key.IsDescending)))
            + PrintCount("\n OFFSET ", query.Offset) + PrintCount("\n LIMIT ", query.Limit);
    }

    protected static SqlException Unsupported() => SqlException.NotSupported("The text of this subquery");

    /// <summary>Returns the output columns with the names to print.</summary>
    protected virtual IEnumerable<(SelectItem Item, string Name)> NameItems(IReadOnlyList<SelectItem> items) =>
        items.Select(static item => (item, ColumnNames.Of(item)));

    private string PrintItem(Output item) => (item.Written.Value is ColumnReference
        ? item.Text == item.Name || item.Text.EndsWith($".{item.Name}", StringComparison.Ordinal)
        : item.Name == Identifiers.Quote(ColumnNames.Unknown) && !NamesEveryColumn) ? item.Text : $"{item.Text} AS {item.Name}";

    private static string Clause(string words, IEnumerable<string> items) =>
        string.Join(", ", items) is [var first, ..] list ? (first == '\n' ? words.TrimEnd(' ') : words) + list : "";

    private string Clause(string words, Expression? value, bool isCondition) =>
        value is null ? "" : Clause(words, [Print(value, isCondition)]);

    private string PrintCount(string word, Expression? count) =>
        count is StringLiteral or NullLiteral ? throw Unsupported() : Clause(word, count, isCondition: false);

    /// <summary>Prints a sort or grouping key. One that has an output column's name or number is printed as that column's value.</summary>
    private string PrintKey(Expression key, Output[] items)
    {
        key = key switch
        {
            NumberLiteral number when int.TryParse(number.Text, provider: null, out int place) => items[place - 1].Written.Value,
            ColumnReference { Parts: [var name] } => Array.Find(items, item => ColumnNames.Of(item.Written) == name)?.Written.Value ?? key,
            _ => key,
        };
        string text = Print(key, isCondition: false);
        return Array.Exists(items, item => item.Name == text && item.Text != text) ? throw Unsupported()
            : CreatePrinter().EncloseKey(Bind(key, WrittenScope, isCondition: false), text);
    }

    private string PrintSource(TableSource source)
    {
        StackGuard.Check();
        if (source is Join { Alias: null, IsNatural: false, Using: [], Right: NamedTable } join)
        {
            string word = join.Kind == JoinKind.Inner ? "JOIN" : $"{join.Kind.ToString().ToUpperInvariant()} JOIN";
            string tables = $"{PrintSource(join.Left)}\n     {word} {PrintSource(join.Right)}";
            if (join.On is not { } on)
                return isPretty ? tables : $"({tables})";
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

    protected virtual string Print(Expression expression, bool isCondition) =>
        CreatePrinter().PrintOrThrow(Bind(expression, WrittenScope, isCondition));

    protected BoundExpression Bind(Expression expression, Scope scope, bool isCondition)
    {
        try
        {
            return isCondition ? plan.Expressions.BindCondition(expression, scope, "WHERE") : plan.Expressions.BindValue(expression, scope);
        }
        catch (SqlException error) when (error.SqlState != SqlState.StatementTooComplex)
        {
            // A window function, for example, needs the rest of its query.
            throw Unsupported();
        }
    }

    private ExpressionPrinter CreatePrinter() => new(plan.Written!, Tables.LastOrDefault() ?? new ScopeTable("", []), isPretty, context)
    {
        Steps = WrittenScope.Subqueries,
        Aggregates = Scope.Aggregates!.Subqueries.Count == 0 ? Scope.Aggregates.Calls : throw Unsupported(),
        NameOfRowPart = NameOf,
        Indent = QueryIndent,
    };

    // A whole row is bound as the list of its columns.
    private string? NameOf(BoundExpression value) => value is RowValue { Written: null } ? throw Unsupported()
        : value is not SlotValue slot ? null
        : Tables.SelectMany(table => table.Columns.Where(column => column.UsedSlot == slot.Slot),
            (table, column) => (Qualifies ? $"{Identifiers.Quote(table.Name)}." : "") + Identifiers.Quote(column.Name)).FirstOrDefault();
}
