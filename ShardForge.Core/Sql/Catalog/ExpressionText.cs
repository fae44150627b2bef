using System.Globalization;
using System.Text;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Syntax.Tree;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Catalog;

/// <summary>
/// Deparses an expression to text that parses back to the same expression. The catalog stores defaults, constraints and index expressions
/// in this form.
/// </summary>
internal static class ExpressionText
{
    /// <exception cref="SqlException">0A000: the expression contains something that cannot be stored, such as a subquery.</exception>
    public static string Write(Expression expression)
    {
        StringBuilder text = new();
        Append(text, expression);
        return text.Append(expression.Seal?.Suffix).ToString();
    }

    private static void Append(StringBuilder text, Expression expression)
    {
        StackGuard.Check();
        switch (expression)
        {
            case NullLiteral:
                text.Append("NULL");
                break;
            case BooleanLiteral literal:
                text.Append(literal.Value ? "true" : "false");
                break;
            case NumberLiteral literal:
                text.Append(literal.Text.StartsWith('-') ? $"({literal.Text})" : literal.Text);
                break;
            case StringLiteral literal:
                AppendString(text, literal.Value);
                break;
            case ColumnReference column:
                // Omit the table's name, because the table may be renamed.
                text.Append(Identifiers.Quote(column.Name));
                break;
            case AllColumns { Qualifier: [.., string table] }:
                text.Append(Identifiers.Quote(table)).Append(".*");
                break;
            case SqlValueFunction value:
                text.Append(NameOf(value.Kind));
                if (value.Precision is { } precision)
                    text.Append('(').Append(precision).Append(')');
                break;
            case CastExpression cast:
                text.Append('(');
                Append(text, cast.Operand);
                text.Append(")::").Append(WriteType(cast.Type));
                break;
            case FunctionCall { Form: JsonTestForm test } call:
                AppendParts(text, call.Arguments[0].Value, $" IS JSON{(test.Item == "value" ? "" : $" {test.Item.ToUpperInvariant()}")}",
                    test.HasUniqueKeys ? " WITH UNIQUE KEYS)" : ")");
                break;
            case FunctionCall { Form: JsonInputForm } call:
                Append(text, call.Arguments[0].Value);
                text.Append(" FORMAT JSON");
                break;
            case FunctionCall { Form: JsonBuildForm form } call:
                AppendJson(text, call, form);
                break;
            case FunctionCall { Form: XmlForm { Keyword: "is document" } } call:
                AppendParts(text, call.Arguments[0].Value, " IS DOCUMENT)");
                break;
            case FunctionCall { Form: XmlForm form }:
                throw SqlException.NotSupported($"{form.Keyword.ToUpperInvariant()} in a definition", expression.Position);
            case FunctionCall call:
                AppendCall(text, call);
                break;
            default:
                AppendOperation(text, expression);
                break;
        }
    }

    private static void AppendString(StringBuilder text, string value)
    {
        bool hasBackslash = value.Contains('\\', StringComparison.Ordinal);
        text.Append(hasBackslash ? "E'" : "'");
        string doubled = value.Replace("'", "''", StringComparison.Ordinal);
        text.Append(hasBackslash ? doubled.Replace("\\", "\\\\", StringComparison.Ordinal) : doubled).Append('\'');
    }

    private static string NameOf(SessionValueKind kind) => kind switch
    {
        SessionValueKind.CurrentDate => "CURRENT_DATE",
        SessionValueKind.CurrentTime => "CURRENT_TIME",
        SessionValueKind.CurrentTimestamp => "CURRENT_TIMESTAMP",
        SessionValueKind.LocalTime => "LOCALTIME",
        SessionValueKind.LocalTimestamp => "LOCALTIMESTAMP",
        SessionValueKind.CurrentUser => "CURRENT_USER",
        SessionValueKind.CurrentRole => "CURRENT_ROLE",
        SessionValueKind.SessionUser => "SESSION_USER",
        SessionValueKind.User => "USER",
        SessionValueKind.CurrentCatalog => "CURRENT_CATALOG",
        _ => "CURRENT_SCHEMA",
    };

    public static string WriteType(TypeReference type)
    {
        if (type.IntervalFields != IntervalFields.All)
            return TypeModifier.Format(type.ArrayDimensions > 0
                ? SqlTypes.Interval.Array : SqlTypes.Interval, TypeModifier.Encode(SqlTypes.Interval, type));
        string name = type.Name.Schema is { } schema
            ? $"{Identifiers.Quote(schema)}.{Identifiers.Quote(type.Name.Name)}" : Identifiers.Quote(type.Name.Name);
        string modifiers = type.Modifiers.Count == 0 ? ""
            : $"({string.Join(',', type.Modifiers.Select(static each => each.ToString(CultureInfo.InvariantCulture)))})";
        return name + modifiers + string.Concat(Enumerable.Repeat("[]", type.ArrayDimensions));
    }

    private static void AppendCall(StringBuilder text, FunctionCall call)
    {
        if (call.IsStar || call.IsDistinct || call.Filter is not null || call.Over is not null
            || call.OrderBy.Count + call.WithinGroup.Count > 0)
            throw SqlException.NotSupported("An aggregate or window function in a definition", call.Position);
        if (call is { IsStored: true, Name.Pin: { } pin })
            text.Append(pin).Append('.');
        if (call.Name.Schema is { } schema)
            text.Append(Identifiers.Quote(schema)).Append('.');
        text.Append('"').Append(call.Name.Name.Replace("\"", "\"\"", StringComparison.Ordinal)).Append('"');
        text.Append('(');
        foreach ((int index, FunctionArgument argument) in call.Arguments.Index())
        {
            text.Append(index > 0 ? ", " : "").Append(call.IsVariadic && index == call.Arguments.Count - 1 ? "VARIADIC " : "");
            Append(text.Append(argument.Name is null ? "" : $"{Identifiers.Quote(argument.Name)} => "), argument.Value);
        }

        text.Append(')');
    }

    private static void AppendJson(StringBuilder text, FunctionCall call, JsonBuildForm form)
    {
        text.Append(form.IsObject ? "JSON_OBJECT(" : "JSON_ARRAY(");
        foreach ((int index, FunctionArgument argument) in call.Arguments.Index())
            Append(text.Append(index == 0 ? "" : form.IsObject && index % 2 == 1 ? " : " : ", "), argument.Value);
        if (call.Arguments.Count > 0 && form.SkipsNulls == form.IsObject)
            text.Append(form.SkipsNulls ? " ABSENT ON NULL" : " NULL ON NULL");
        text.Append(form.HasUniqueKeys ? " WITH UNIQUE KEYS" : "")
            .Append(form.InfersType ? ")" : form.IsJsonb ? " RETURNING jsonb)" : " RETURNING json)");
    }

    private static void AppendList(StringBuilder text, string open, IEnumerable<Expression> items, string close, string separator = ", ")
    {
        text.Append(open);
        bool isFirst = true;
        foreach (Expression item in items)
        {
            if (!isFirst)
                text.Append(separator);
            isFirst = false;
            Append(text, item);
        }

        text.Append(close);
    }

    /// <summary>Writes an operation in parentheses, so that operator precedence does not matter.</summary>
    private static void AppendOperation(StringBuilder text, Expression expression)
    {
        switch (expression)
        {
            case AndExpression and:
                AppendList(text, "(", and.Operands, ")", " AND ");
                break;
            case OrExpression or:
                AppendList(text, "(", or.Operands, ")", " OR ");
                break;
            case CoalesceExpression coalesce:
                AppendList(text, "COALESCE(", coalesce.Arguments, ")");
                break;
            case NullIfExpression nullIf:
                AppendList(text, "NULLIF(", [nullIf.Left, nullIf.Right], ")");
                break;
            case GreatestLeastExpression extreme:
                AppendList(text, extreme.IsGreatest ? "GREATEST(" : "LEAST(", extreme.Arguments, ")");
                break;
            case ArrayConstructor array:
                AppendList(text, StoredSpelling.OpeningOf(array), array.Elements, "]");
                break;
            case RowConstructor row:
                AppendList(text, "ROW(", row.Fields, ")");
                break;
            case InList list:
                AppendParts(text, list.Operand, list.IsNegated ? " NOT IN " : " IN ");
                AppendList(text, "(", list.Values, "))");
                break;
            case CaseExpression @case:
                AppendCase(text, @case);
                break;
            default:
                AppendParts(text, PartsOf(expression));
                break;
        }
    }

    private static object[] BoundsOf(Subscript subscript) => subscript is ArraySlice slice
        ? ["[", slice.Lower ?? (object)"", " : ", slice.Upper ?? (object)"", "]"] : ["[", ((ArrayElement)subscript).Index, "]"];

    private static object[] PartsOf(Expression expression) => expression switch
    {
        BinaryOperation operation => [operation.Left, $" {Symbol(operation.Operator)} ", operation.Right, ")"],
        UnaryOperation operation => [$"{Symbol(operation.Operator)} ", operation.Operand, ")"],
        NotExpression not => ["NOT ", not.Operand, ")"],
        NullTest test => [test.Operand, test.IsNegated ? " IS NOT NULL)" : " IS NULL)"],
        BooleanTest test => [test.Operand,
            $" IS {(test.IsNegated ? "NOT " : "")}{(test.Value is { } value ? value ? "TRUE" : "FALSE" : "UNKNOWN")})"],
        DistinctTest test => [test.Left, test.IsNegated ? " IS NOT DISTINCT FROM " : " IS DISTINCT FROM ", test.Right, ")"],
        BetweenExpression between =>
            [between.Operand, $"{(between.IsNegated ? " NOT" : "")} BETWEEN {(between.IsSymmetric ? "SYMMETRIC " : "")}",
            between.Low, " AND ", between.High, ")"],
        ArrayComparison comparison =>
            [comparison.Left, $" {Symbol(comparison.Operator)} {(comparison.IsAll ? "ALL" : "ANY")} (", comparison.Array, "))"],
        FieldSelection field => [field.Operand, $").{Identifiers.Quote(field.Field)}"],
        Subscript { Operand: Subscript { IsClosed: false } inner } outer => [.. PartsOf(StackGuard.Descend(inner)), .. BoundsOf(outer)],
        Subscript only => [.. StoredSpelling.OperandOf(only), ")", .. BoundsOf(only)],
        BitStringLiteral bits => [$"{(bits.IsHexadecimal ? 'X' : 'B')}'{bits.Digits}')"],
        CollateExpression collate => [collate.Operand, " COLLATE ",
            collate.Collation.Schema is { } schema ? $"{Identifiers.Quote(schema)}." : "", Identifiers.Quote(collate.Collation.Name), ")"],
        _ => throw SqlException.NotSupported($"{expression.GetType().Name} in a definition", expression.Position),
    };

    private static string Symbol(OperatorName name) => name.Schema is { } schema
        ? $"OPERATOR({Identifiers.Quote(schema)}.{name.Symbol})" : name.Symbol;

    private static void AppendParts(StringBuilder text, params object[] parts)
    {
        text.Append('(');
        foreach (object part in parts)
        {
            if (part is Expression expression)
                Append(text, expression);
            else
                text.Append((string)part);
        }
    }

    private static void AppendCase(StringBuilder text, CaseExpression @case)
    {
        text.Append("CASE");
        if (@case.Operand is not null)
            Append(text.Append(' '), @case.Operand);
        foreach (CaseBranch branch in @case.Branches)
        {
            Append(text.Append(" WHEN "), branch.When);
            Append(text.Append(" THEN "), branch.Then);
        }

        if (@case.Else is not null)
            Append(text.Append(" ELSE "), @case.Else);
        text.Append(" END");
    }
}
