using ShardForge.Sql.Binder;
using ShardForge.Sql.Binder.Expressions;
using ShardForge.Sql.Binder.Subqueries;
using ShardForge.Sql.Catalog;
using ShardForge.Sql.Catalog.Security;
using ShardForge.Sql.Catalog.Sessions;
using ShardForge.Sql.Executor;
using ShardForge.Sql.Executor.Operators;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Syntax.Tree;
using ShardForge.Sql.Types;
using ShardForge.Sql.Types.Functions;
using ShardForge.Sql.Types.Overloads;

namespace ShardForge.Sql.Planner.Printing;

/// <summary>
/// Deparses an expression as <c>pg_get_expr</c> does, because tools compare that text. Literals get their types. Every operation gets
/// parentheses, or in pretty mode only those that need them.
/// </summary>
/// <remarks><code>
/// balance &gt;= 0        (balance &gt;= (0)::numeric)        pretty: balance &gt;= 0::numeric
/// </code></remarks>
internal sealed class ExpressionPrinter(ScopeTable names, bool isPretty, EvaluationContext context)
{
    private bool _hasZoneClause;

    /// <summary>The calls that were bound as steps before the expression.</summary>
    public IReadOnlyList<Subquery> Steps { get; init; } = [];

    /// <summary>Names the columns and whole rows of a condition with several rows, and returns null for anything else.</summary>
    public Func<BoundExpression, string?>? NameOfRowPart { get; init; }

    /// <summary>Prints the query of a subquery. If this is null, an expression with one has no text.</summary>
    public Func<Query, string>? TextOfQuery { get; init; }

    /// <summary>Prints an expression. If it has an unsupported part, the equivalent stored text is returned instead.</summary>
    public string Print(BoundExpression expression, string stored)
    {
        try
        {
            // The parser turns AT TIME ZONE into this qualified call.
            _hasZoneClause = stored.Contains("pg_catalog.\"timezone\"(", StringComparison.Ordinal);

            // An oid is another one after a restore, so a name that was cast to one has to stay a name.
            string text = Print(expression);
            return text.Contains("'::oid", StringComparison.Ordinal) && stored.Contains("reg", StringComparison.Ordinal) ? Enclose(stored)
                : text;
        }
        catch (SqlException error) when (error.SqlState == SqlState.FeatureNotSupported)
        {
            return Enclose(stored);
        }
    }

    /// <exception cref="SqlException">0A000: the expression has an unsupported part.</exception>
    public string Print(BoundExpression expression) => StackGuard.Descend(expression) switch
    {
        _ when NameOfRowPart?.Invoke(expression) is { } name => name,
        ConstantValue { Type.IsCollationExplicit: true } constant => PrintCollate(PrintConstant(constant), constant.Type.Collation!),
        ConstantValue constant => PrintConstant(constant),
        CastValue { Cast.IsCollation: true } cast =>
            cast.Type.IsCollationExplicit ? PrintCollate(PrintOperand(cast.Operand), cast.Type.Collation!) : Print(cast.Operand),
        SlotValue { Subquery: { } written } slot when TextOfQuery is not null
            && Steps.FirstOrDefault(each => each.Slot == slot.Slot) is { } step => PrintSubquery(step, TextOfQuery(written.Query)),
        SlotValue slot when Steps.FirstOrDefault(each => each.Slot == slot.Slot) is { } step =>
            step.Query.Node is SequenceNode or TransactionCallNode
            ? $"{step.Query.Columns[0].Name}({PrintAll(step.Arguments!)})" : throw SqlException.NotSupported("The text of this call"),
        SlotValue when names.Columns.Count == 0 => "VALUE",
        DomainValue value => value.DeclaredType.Parent is null
            ? Print(value.Operands[0]) : PrintCast(value.Operands[0], value.DeclaredType.NameIn(context)),
        RoutineValue call => SearchPaths.Qualify(call.Routine.Schema, call.Routine.Name, context)
            + PrintArguments(call.Arguments, call.Routine.Parameters.Any(static each => each.Mode == ParameterMode.Variadic)),
        FunctionValue { Function.Schema: { } schema } call when SymbolOf(call) is null =>
            SearchPaths.Qualify(schema, call.Function.Name, context) + PrintArguments(call.Operands, call.Function.EndsWithVariadicArray),
        FieldValue part => $"({Print(part.Operands[0])}).{Identifiers.Quote(part.Name)}",
        RowValue { Written: null, Type.IsUserDefined: true, Operands: [SlotValue, ..] } =>
            throw SqlException.NotSupported("The text of a row"),
        RowValue row => $"ROW({PrintAll(row.Operands)}){(row.Type.IsUserDefined ? $"::{row.Type.NameIn(context)}" : "")}",
        SlotValue slot => Identifiers.Quote(names.Columns.First(column => column.UsedSlot == slot.Slot).Name),
        ContextValue value => PrintContext(value) + (value.Modifier < 0 ? "" : FormattableString.Invariant($"({value.Modifier})")),
        CastValue { Type.IsArray: true } cast when cast.Operand.Type == SqlTypes.Point => Print(cast.Operand),
        CastValue cast => PrintCast(cast.Operand, NameOf(cast.Type, cast.Modifier)),
        FunctionValue call when SymbolOf(call) is not null => PrintOperator(NameOf(call.Function), call.Operands),
        FunctionValue call when FormFunctions.Has(call.Function) => throw SqlException.NotSupported("The text of SQL/JSON"),
        FunctionValue { Function.Name: "extract", Operands: [ConstantValue part, var time] } =>
            $"EXTRACT({part.Value.Text} FROM {Print(time)})",
        FunctionValue { Function.Name: "timezone", Operands: [var zone, var time] } when _hasZoneClause =>
            $"({PrintOperand(time)} AT TIME ZONE {PrintOperand(zone)})",
        FunctionValue call => $"{NameOfBuiltIn(call.Function.Name)}({PrintAll(call.Operands)})",
        LogicValue { IsAnd: false } choice when ListOf(choice) is { } list => list,
        LogicValue logic =>
            Bracket(string.Join(logic.IsAnd ? " AND " : " OR ", logic.Operands.Select(each => PrintCondition(each, logic)))),
        NotValue not => Bracket($"NOT {PrintCondition(not.Operands[0], not)}"),
        NullTestValue test => Bracket($"{PrintOperand(test.Operands[0])} IS {(test.IsNegated ? "NOT " : "")}NULL"),
        BooleanTestValue test => Bracket($"{PrintOperand(test.Operands[0])} {test.Words}"),
        DistinctTestValue { Operands: [var left, var right, ConstantValue] } test when IsBareNull(left) || IsBareNull(right) =>
            PrintTestOfNull(IsBareNull(right) ? left : right, test.IsNegated),
        DistinctTestValue test when (test.Operands[2] is FunctionValue equality ? equality.Operands : test.Operands) is var sides =>
            Bracket($"{PrintOperand(sides[0])} IS {(test.IsNegated ? "NOT " : "")}DISTINCT FROM {PrintOperand(sides[1])}"),
        NullIfValue { Operands: [_, FunctionValue equality] } => $"NULLIF({PrintAll(equality.Operands)})",
        ArrayElementValue { Operands: [var array, ..] } element =>
            (array is SlotValue or CastValue { Operand: SlotValue { Type.Category: TypeCategory.Geometric } }
                ? Print(array) : $"({Print(array)})")
            + string.Concat(element.Operands.Skip(1).Select(subscript => $"[{Print(subscript)}]")),
        ArrayComparisonValue any => Bracket(
            $"{PrintOperand(any.Operands[0])} {NameOf(any.Comparison)} {(any.IsAll ? "ALL" : "ANY")} "
            + $"({PrintOperand(any.Operands[1], isClear: any.Operands[1] is not SlotValue)})"),
        CoalesceValue coalesce => $"COALESCE({PrintAll(coalesce.Operands)})",
        GreatestLeastValue extreme => $"{(extreme.IsGreatest ? "GREATEST" : "LEAST")}({PrintAll(extreme.Operands)})",
        ArrayValue array when array.Operands.Any(static each => each.DeclaredType.IsDomain) =>
            throw SqlException.NotSupported("The text of an array of a domain"),
        ArrayValue array => $"ARRAY[{PrintAll(array.Operands)}]",
        CaseValue @case => PrintCase(@case.Operands),
        _ => throw SqlException.NotSupported($"The text of {expression.GetType().Name}"),
    };

    private string PrintSubquery(Subquery step, string query)
    {
        if (step.Kind == SubqueryKind.Exists)
            return $"(EXISTS ({query}))";
        if (step.Kind is SubqueryKind.Scalar or SubqueryKind.Array)
            return $"{(step.Kind == SubqueryKind.Array ? "ARRAY" : "")}({query})";
        if (step is not { Outer: [var (value, _)], Comparison: FunctionValue { Operands: [var left, _] } test } || SymbolOf(test) is null
            || left is not (SlotValue or CastValue { Operand: SlotValue }))
        {
            throw SqlException.NotSupported("The text of this comparison");
        }

        string symbol = NameOf(test.Function);
        string operand = left is CastValue { Cast.IsCollation: false } ? PrintCast(value, NameOf(left.Type, left.Modifier))
            : PrintOperand(value);
        return $"({operand} {(step.Kind == SubqueryKind.All ? $"{symbol} ALL" : symbol == "=" ? "IN" : $"{symbol} ANY")} ({query}))";
    }

    private string PrintCollate(string operand, Collation collation) => Bracket($"{operand} COLLATE " + (collation.Schema is null
        ? Identifiers.Quote(collation.Name!) : SearchPaths.Qualify(collation.Schema, collation.Name!, context)));

    // Otherwise each dump and restore would add a pair of parentheses.
    private static string Enclose(string text)
    {
        (int depth, char quote) = (0, default);
        foreach (char each in text is ['(', .. string inner, ')'] ? inner : ")")
        {
            if (each is '\'' or '"' && (quote == default || quote == each))
                quote ^= each;
            else if (quote == default && (depth += each == '(' ? 1 : each == ')' ? -1 : 0) < 0)
                return $"({text})";
        }

        return text;
    }

    private string PrintAll(IEnumerable<BoundExpression> values) => string.Join(", ", values.Select(Print));

    // The arguments of a variadic parameter are bound as one array.
    private string PrintArguments(IReadOnlyList<BoundExpression> arguments, bool isVariadic) => isVariadic && arguments is [.., var last]
        ? $"({string.Join(", ", arguments.SkipLast(1).Select(Print).Append($"VARIADIC {Print(last)}"))})" : $"({PrintAll(arguments)})";

    private string Bracket(string text) => isPretty ? text : $"({text})";

    private static string? SymbolOf(BoundExpression expression) =>
        expression is FunctionValue { Function: { IsNative: true, Name: var name } } && !char.IsLetter(name[0]) && name[0] != '_'
            ? name : null;

    private static bool IsBareNull(BoundExpression value) => value is ConstantValue { Value.IsNull: true } && value.Type == SqlTypes.Text;

    // IS NULL would look at the fields of a row.
    private string PrintTestOfNull(BoundExpression value, bool isNull) => Bracket(PrintOperand(value)
        + (value.Type.IsRow ? $" IS {(isNull ? "NOT " : "")}DISTINCT FROM NULL" : $" IS {(isNull ? "" : "NOT ")}NULL"));

    /// <summary>Qualifies a built-in function if the search path has one of its name before <c>pg_catalog</c>.</summary>
    private string NameOfBuiltIn(string name) => context.SearchPath.Contains(SystemRelation.PgCatalog, StringComparer.Ordinal)
        && context.Server?.Catalog.Defined
            .FindRoutines(name, [.. context.SearchPath.TakeWhile(static schema => schema != SystemRelation.PgCatalog)]).Any() == true
        ? $"{SystemRelation.PgCatalog}.{Identifiers.Quote(name)}" : Identifiers.Quote(name);

    private string NameOf(SqlFunction @operator) => @operator.Schema is { } schema && !context.SearchPath.Contains(schema)
        ? $"OPERATOR({Identifiers.Quote(schema)}.{@operator.Name})" : @operator.Name;

    /// <summary>Whether an expression needs no parentheses next to any operator.</summary>
    private static bool IsClosed(BoundExpression expression) => StackGuard.Descend(expression) switch
    {
        DomainValue { DeclaredType.Parent: null } or CastValue { Cast.IsCollation: true, Type.IsCollationExplicit: false } =>
            IsClosed(expression.Operands[0]),
        LogicValue or NotValue or NullTestValue or BooleanTestValue or DistinctTestValue or ArrayComparisonValue => false,
        SlotValue { Subquery: not null } or CastValue { Cast.IsCollation: true } or ConstantValue { Type.IsCollationExplicit: true } =>
            false,
        _ => SymbolOf(expression) is null,
    };

    /// <summary>Prints an operand. Only pretty mode adds parentheses here, because in plain mode each operation prints its own.</summary>
    private string PrintOperand(BoundExpression operand, bool isClear = false) =>
        isPretty && !isClear && !IsClosed(operand) ? $"({Print(operand)})" : Print(operand);

    private string PrintCast(BoundExpression operand, string type) =>
        $"{(isPretty ? PrintOperand(operand) : $"({Print(operand)})")}::{type}";

    private string PrintCondition(BoundExpression operand, BoundExpression around) => PrintOperand(operand, isClear: operand switch
    {
        LogicValue { IsAnd: false } choice => around is LogicValue { IsAnd: false } && ListOf(choice) is null,
        LogicValue or NotValue => around is LogicValue,
        _ => operand is not ArrayComparisonValue,
    });

    private string PrintOperator(string symbol, IReadOnlyList<BoundExpression> operands) => Bracket(operands is [var left, var right]
        ? $"{PrintOperand(left, isClear: StrengthOf(left) >= StrengthOf(symbol))} {symbol} "
            + PrintOperand(right, isClear: StrengthOf(right) > StrengthOf(symbol))
        : $"{symbol} {PrintOperand(operands[0])}");

    /// <summary>
    /// Returns the precedence of an arithmetic operator. All others get null, which is neither higher nor lower than any.
    /// </summary>
    private static int? StrengthOf(string? symbol) => symbol switch { "+" or "-" => 1, "*" or "/" or "%" => 2, _ => null };

    private static int? StrengthOf(BoundExpression operand) => operand.Operands.Count == 2 ? StrengthOf(SymbolOf(operand)) : null;

    /// <summary>
    /// Returns a type's name. Plain <c>character</c> and <c>bit</c> are avoided, because they would be parsed as having length 1.
    /// </summary>
    private string NameOf(SqlType type, int modifier) =>
        modifier < 0 && (type.Element ?? type) is var single && (single == SqlTypes.Char || single == SqlTypes.Bit)
            ? (single == SqlTypes.Bit ? "\"bit\"" : single.Name) + (single == type ? "" : "[]")
            : type.Oid < Oids.FirstUserOid ? TypeModifier.Format(type, modifier) : type.NameIn(context);

    /// <summary>
    /// Prints an IN list such as <c>a in (1, 2)</c>, which is bound as an OR of equalities. Returns null for any other OR.
    /// </summary>
    private string? ListOf(LogicValue choice)
    {
        if (choice.Operands.Count < 2 || choice.Operands[0] is not FunctionValue { Function.Name: "=", Operands: [var value, _] } first)
            return null;
        List<BoundExpression> values = [];
        foreach (BoundExpression operand in choice.Operands)
        {
            if (operand is not FunctionValue { Function.Name: "=", Operands: [var left, ConstantValue right] } || !left.Matches(value))
                return null;
            values.Add(right);
        }

        return Bracket($"{PrintOperand(value)} {NameOf(first.Function)} ANY (ARRAY[{PrintAll(values)}])");
    }

    private string PrintConstant(ConstantValue constant)
    {
        StackGuard.Check();
        string type = NameOf(constant.Type, TypeModifier.None);
        if (constant.Value.IsNull)
            return $"NULL::{type}";
        if (constant is { WasArrayConstructor: true, Type.Element: { IsPseudo: false } element })
            return $"ARRAY[{string.Join(", ", constant.Value.Array.Elements.Select(each => PrintConstant(new(element, each))))}]";
        string text = constant.Type.Format.Format(constant.Value, context);
        if (constant.Type == SqlTypes.Boolean)
            return constant.Value.Boolean ? "true" : "false";
        bool isPlain = text.Length > 0 && char.IsAsciiDigit(text[^1]) && !text.StartsWith('-');
        if (constant.Type == SqlTypes.Int4 && isPlain)
            return text;
        if (constant.Type == SqlTypes.Numeric && isPlain && (!constant.WasQuoted || text.Contains('.', StringComparison.Ordinal)))
            return text.Contains('.', StringComparison.Ordinal) ? text : isPretty ? $"{text}::numeric" : $"({text})::numeric";
        return $"'{text.Replace("'", "''", StringComparison.Ordinal)}'::{type}";
    }

    private static string PrintContext(ContextValue value) => value.Name switch
    {
        "now" => "CURRENT_TIMESTAMP",
        "timestamp" => "LOCALTIMESTAMP",
        "date" => "CURRENT_DATE",
        "time" => "LOCALTIME",
        "timetz" => "CURRENT_TIME",
        "User" => "USER",
        "CurrentSchema" => "CURRENT_SCHEMA",
        "CurrentCatalog" => "CURRENT_CATALOG",
        var name => $"{name[..^4]}_{name[^4..]}".ToUpperInvariant(),
    };

    private string PrintCase(IReadOnlyList<BoundExpression> branches)
    {
        IEnumerable<string> conditions = Enumerable.Range(0, branches.Count / 2)
            .Select(i => $"\n    WHEN {Print(branches[2 * i])} THEN {Print(branches[(2 * i) + 1])}");
        return $"\nCASE{string.Concat(conditions)}\n    ELSE {Print(branches[^1])}\nEND";
    }
}
