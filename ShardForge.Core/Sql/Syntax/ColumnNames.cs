using ShardForge.Sql.Syntax.Tree;

namespace ShardForge.Sql.Syntax;

/// <summary>Derives the name of a result column that has no alias, by PostgreSQL's rules.</summary>
internal static class ColumnNames
{
    public const string Unknown = "?column?";

    public static string Of(SelectItem item) => item.Alias ?? Of(item.Value);

    public static string Of(Expression expression) => Find(expression).Name ?? Unknown;

    /// <summary>
    /// Returns an expression's name. A weak name, such as a cast's type name, is used only if no operand supplies a strong name.
    /// </summary>
    private static (string? Name, bool IsWeak) Find(Expression expression)
    {
        StackGuard.Check();
        switch (expression)
        {
            case ColumnReference column:
                return (column.Name, false);
            case FieldSelection field:
                return (field.Field, false);
            case Subscript part:
                return Find(part.Operand);
            case FunctionCall call:
                return (call.Form is JsonTestForm ? null : call.ColumnName ?? call.Name.Name, false);
            case CollateExpression collate:
                return Find(collate.Operand);
            case CastExpression cast:
                (string? Name, bool IsWeak) inner = Find(cast.Operand);
                return inner.Name is null || inner.IsWeak ? (cast.Type.Name.Name, true) : inner;
            case CaseExpression @case:
                (string? Name, bool IsWeak) otherwise = @case.Else is null ? default : Find(@case.Else);
                return otherwise.Name is null || otherwise.IsWeak ? ("case", true) : otherwise;
            case ScalarQuery { Query.Body: ValuesBody }:
                return ("column1", false);
            case ScalarQuery { Query.Body: var body }:
                return FirstOf(body) is { } item ? item.Alias is { } alias ? (alias, false) : Find(item.Value) : default;
            default:
                return (NameOf(expression), false);
        }
    }

    private static string? NameOf(Expression expression) => expression switch
    {
        CoalesceExpression => "coalesce",
        NullIfExpression => "nullif",
        GreatestLeastExpression extreme => extreme.IsGreatest ? "greatest" : "least",
        ArrayConstructor or ArrayQuery => "array",
        RowConstructor => "row",
        ExistsQuery => "exists",
        GroupingCall => "grouping",
        SqlValueFunction value => NameOf(value.Kind),
        _ => null,
    };

    private static string NameOf(SessionValueKind kind) => kind switch
    {
        SessionValueKind.CurrentDate => "current_date",
        SessionValueKind.CurrentTime => "current_time",
        SessionValueKind.CurrentTimestamp => "current_timestamp",
        SessionValueKind.LocalTime => "localtime",
        SessionValueKind.LocalTimestamp => "localtimestamp",
        SessionValueKind.CurrentUser => "current_user",
        SessionValueKind.CurrentRole => "current_role",
        SessionValueKind.SessionUser => "session_user",
        SessionValueKind.User => "user",
        SessionValueKind.CurrentCatalog => "current_catalog",
        _ => "current_schema",
    };

    private static SelectItem? FirstOf(QueryBody body) => StackGuard.Descend(body) switch
    {
        SelectBody { Items: [var first, ..] } => first,
        SetOperation operation => FirstOf(operation.Left),
        NestedQuery nested => FirstOf(nested.Query.Body),
        _ => null,
    };
}
