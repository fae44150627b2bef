using ShardForge.Sql.Binder;
using ShardForge.Sql.Catalog;
using ShardForge.Sql.Catalog.Sessions;
using ShardForge.Sql.Ddl;
using ShardForge.Sql.Ddl.Definitions;
using ShardForge.Sql.Planner;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Syntax.Tree;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.PgCatalog.Texts;

/// <summary>Names the schema of each extension's operator in a stored text, if the search path lacks it, as in pg_dump.</summary>
/// <remarks>
/// Otherwise a restored <c>email = 'a'</c> would compare as text. OPERATOR() has a precedence of its own, so the operands get parentheses:
/// <c>((email) OPERATOR(public.=) ('a'))</c>. As in PostgreSQL, USING, NULLIF, CASE and IS DISTINCT FROM have no place for a schema.
/// </remarks>
internal static class OperatorText
{
    /// <summary>Qualifies the operators of a body that is written with RETURN or BEGIN ATOMIC.</summary>
    public static string QualifyBody(Routine routine, EvaluationContext context) =>
        Qualify(routine.Body, DefinitionSite.BinderOf(routine), isExpression: false, context);

    /// <summary>Qualifies the operators of a table's expression if the printer has fallen back to its stored text.</summary>
    public static string QualifyIfUnprinted(string printed, string stored, Table? table, EvaluationContext context) =>
        context.Server is null || (printed != stored && Seal.Remove(printed) != $"({Seal.Remove(stored)})") ? printed
        : Qualify(printed, DefinitionSite.BinderOf(printed, table?.Columns ?? []), isExpression: true, context);

    /// <summary>Binding a text reads no rows, so it needs no store.</summary>
    public static DdlContext ContextOf(EvaluationContext context) =>
        new(store: null!, context.Server!.Catalog, context, CancellationToken.None);

    public static string Qualify(RuleCondition condition, RelationEntry relation, EvaluationContext context) =>
        Qualify(condition.Text, DefinitionSite.BinderOf(condition, relation), isExpression: !condition.IsAction, context);

    private static string Qualify(string text, Action<PlanContext> bind, bool isExpression, EvaluationContext context)
    {
        TokenEdits edits = new(Seal.Remove(text));
        Qualify(edits, text, isExpression, ContextOf(context).Definitions.Bind(bind, out _), context);
        return edits.ToString();
    }

    public static void Qualify(TokenEdits edits, string text, bool isExpression, PlanContext plan, EvaluationContext context)
    {
        // Ids mean nothing outside this catalog. Without its seal, a built-in operator needs its schema too.
        edits.RemovePins();
        Dictionary<int, string> schemas = plan.Names!.ContestedOperators.ToDictionary(at => at, _ => SystemRelation.PgCatalog);
        foreach (UsedObject used in plan.Objects.Where(static used => used.IsOfExtension))
        {
            if (schemas.ContainsKey(used.Position) || !context.SearchPath.Contains(used.Schema))
                schemas[used.Position] = used.Schema;
        }

        foreach ((Expression operation, int start, int next) in schemas.Count == 0 ? [] : SqlParser.FindOperations(text, isExpression))
        {
            if (!schemas.TryGetValue(operation.Position, out string? schema) || edits.Find(operation.Position) is not { } at)
                continue;
            (int first, int last) = (edits.Find(start)!.Value, (edits.Find(next) ?? edits.Tokens.Count - 1) - 1);
            if (Rewrite(edits, operation, Identifiers.Quote(schema), $"({edits.TextOf(first, at - 1)})", at, last) is { } rewritten)
                edits.Replace(first, last - first + 1, $"({rewritten})");
        }
    }

    private static string? Rewrite(TokenEdits edits, Expression operation, string schema, string left, int at, int last)
    {
        if (edits.Tokens[at].Is("operator"))
            return null;
        string not = edits.Tokens[at].Is("not") ? "NOT " : "";
        int right = at + (not.Length > 0 ? 2 : 1);
        switch (operation)
        {
            case BinaryOperation { Right: FunctionCall call } match when call.Position == match.Position:
                // The parser has turned SIMILAR TO or ESCAPE into a call.
                IEnumerable<string> arguments = edits.Split(right + (edits.Tokens[right].Is("to") ? 1 : 0), last, "escape");
                return Apply(match.Operator.Symbol, $"pg_catalog.{call.Name.Name}({string.Join(", ", arguments)})");
            case BinaryOperation binary:
                return Apply(binary.Operator.Symbol, $"({edits.TextOf(right, last)})");
            case ArrayComparison any:
                return Apply(any.Operator.Symbol, edits.TextOf(right, last));
            case QueryComparison any:
                return Apply(any.Operator.Symbol, edits.TextOf(right, last));
            case InQuery:
                return $"{not}({Apply("=", $"ANY {edits.TextOf(right, last)}")})";
            case InList:
                return $"{not}({string.Join(" OR ", edits.Split(right + 1, last - 1, ",").Select(each => Apply("=", $"({each})")))})";
            case BetweenExpression { IsSymmetric: false } when !edits.Tokens[right].Is("asymmetric")
                && edits.Split(right, last, "and") is [var low, var high]:
                return $"{not}({Apply(">=", $"({low})")} AND {Apply("<=", $"({high})")})";
            default:
                return null;
        }

        string Apply(string symbol, string operand) => $"{left} OPERATOR({schema}.{symbol}) {operand}";
    }
}
