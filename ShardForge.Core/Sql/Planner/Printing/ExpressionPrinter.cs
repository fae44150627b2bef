using ShardForge.Sql.Binder;
using ShardForge.Sql.Binder.Aggregates;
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
internal sealed class ExpressionPrinter(WrittenForms forms, ScopeTable names, bool isPretty, EvaluationContext context)
{
    // Stands for a line break, which also removes the spaces before it. No name or literal can contain this character.
    private const char LineBreak = '\0';
    private const int CaseIndent = 4;

    /// <summary>The number of spaces before a CASE, which starts a new line.</summary>
    public int Indent { get; set; }

    /// <summary>The aggregate calls of the expression's query.</summary>
    public IReadOnlyList<AggregateCall> Aggregates { get; init; } = [];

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
            return PrintOrThrow(expression);
        }
        catch (SqlException error) when (error.SqlState == SqlState.FeatureNotSupported)
        {
            return Enclose(Seal.Remove(StoredSpelling.ToSql(stored))) + Seal.Read(stored).Suffix;
        }
    }

    /// <exception cref="SqlException">0A000: the expression has an unsupported part.</exception>
    public string PrintOrThrow(BoundExpression expression) =>
        string.Join('\n', Print(expression).Split(LineBreak).Select(static line => line.TrimEnd(' ')));

    private string Print(BoundExpression expression) => StackGuard.Descend(expression) switch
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
        SlotValue slot when Aggregates.FirstOrDefault(each => each.Slot == slot.Slot) is { } call => PrintAggregate(call, SyntaxOf(slot)),
        SlotValue when names.Columns.Count == 0 => "VALUE",
        DomainValue { DeclaredType: { IsArray: true, Parent: not null } type, Operands: [ConstantValue { Value.IsNull: false } array] } =>
            $"'{array.Type.Format.Format(array.Value, context).Replace("'", "''", StringComparison.Ordinal)}'::{type.NameIn(context)}",
        DomainValue value => value.DeclaredType.Parent is null
            ? Print(value.Operands[0]) : PrintCast(WithoutImplicitCast(value.Operands[0]), value.DeclaredType.NameIn(context)),
        RoutineValue call => NameOfRoutine(call.Routine.Schema, call.Routine.Name, call.Arguments)
            + PrintArguments(call, call.Arguments, call.Routine.Parameters.Any(static each => each.Mode == ParameterMode.Variadic)),
        FunctionValue { Function.Schema: { } schema } call when SymbolOf(call) is null =>
            NameOfRoutine(schema, call.Function.Name, call.Operands)
            + PrintArguments(call, call.Operands, call.Function.EndsWithVariadicArray),
        FieldValue part => $"({Print(part.Operands[0])}).{Identifiers.Quote(part.Name)}",
        RowValue when IsWholeRow(expression) => $"{Identifiers.Quote(names.Name)}.*",
        RowValue row when row.Operands.Any(IsWholeRow) => throw SqlException.NotSupported("The text of a row in a row"),
        RowValue { Written: null, Type.IsUserDefined: true, Operands: [SlotValue, ..] } =>
            throw SqlException.NotSupported("The text of a row"),
        RowValue row => $"ROW({PrintAll(row.Written ?? row.Operands)}){(row.Type.IsUserDefined ? $"::{row.Type.NameIn(context)}" : "")}",
        SlotValue slot => Identifiers.Quote(names.Columns.FirstOrDefault(column => column.UsedSlot == slot.Slot)?.Name
            ?? throw SqlException.NotSupported("The text of a computed value")),
        ContextValue value => PrintContext(value) + (value.Modifier < 0 ? "" : FormattableString.Invariant($"({value.Modifier})")),
        CastValue { Type.IsArray: true } cast when cast.Operand.Type == SqlTypes.Point => Print(cast.Operand),
        CastValue cast when SyntaxOf(cast) is FunctionCall { Form: null, Arguments: [_] } call && call.Name.Name == cast.Type.Name =>
            $"{NameOfBuiltIn(call.Name.Name)}({Print(cast.Operand)})",
        CastValue { Operand: ConstantValue { Modifier: < 0 } constant, Modifier: >= 0 } cast when constant.Type == cast.Type =>
            PrintConstant(new ConstantValue(cast.Type, constant.Value, cast.Modifier)),
        CastValue cast => PrintCast(cast.Operand, NameOf(cast.Type, cast.Modifier)),
        FunctionValue call when SymbolOf(call) is not null => PrintOperator(NameOf(call), call.Operands),
        FunctionValue call when FormFunctions.Has(call.Function) => throw SqlException.NotSupported("The text of SQL/JSON"),
        FunctionValue { Function.Name: "extract", Operands: [ConstantValue part, var time] } =>
            $"EXTRACT({part.Value.Text} FROM {Print(time)})",
        FunctionValue call when SyntaxOf(call) is FunctionCall { Name.Schema: SystemRelation.PgCatalog }
            && PrintSqlSyntax(call) is { } text => text,
        FunctionValue call when SyntaxOf(call) is FunctionCall { Arguments: [.., { Name: not null }] } =>
            NameOfBuiltIn(call.Function.Name) + PrintArguments(call, call.Operands, isVariadic: false),
        FunctionValue call => $"{NameOfBuiltIn(call.Function.Name)}({PrintAll(call.Operands)})",
        LogicValue logic =>
            Bracket(string.Join(logic.IsAnd ? " AND " : " OR ", PartsOf(logic).Select(each => PrintCondition(each, logic)))),
        NotValue not => Bracket($"NOT {PrintCondition(not.Operands[0], not)}"),
        NullTestValue test => Bracket($"{PrintOperand(test.Operands[0])} IS {(test.IsNegated ? "NOT " : "")}NULL"),
        BooleanTestValue test => Bracket($"{PrintOperand(test.Operands[0])} {test.Words}"),
        DistinctTestValue { Operands: [var left, var right, ConstantValue] } test when IsBareNull(left) || IsBareNull(right) =>
            PrintTestOfNull(IsBareNull(right) ? left : right, test.IsNegated),
        DistinctTestValue test when (test.Operands[2] is FunctionValue equality ? equality.Operands : test.Operands) is var sides =>
            PrintDistinct(sides[0], sides[1], test.IsNegated),
        NullIfValue { Operands: [_, FunctionValue equality] } => $"NULLIF({PrintAll(equality.Operands)})",
        ArrayElementValue or JsonElementValue when expression.Operands is [var array, ..] =>
            (array is SlotValue or CastValue { Operand: SlotValue { Type.Category: TypeCategory.Geometric } }
                ? Print(array) : $"({Print(array)})")
            + string.Concat(expression.Operands.Skip(1).Select(subscript => $"[{Print(subscript)}]")),
        ArraySliceValue { Operands: [var array, ..] } slice => (array is SlotValue ? Print(array) : $"({Print(array)})")
            + string.Concat(slice.Bounds.Select(each =>
                $"[{(each.Lower is null ? "" : Print(each.Lower))}:{(each.Upper is null ? "" : Print(each.Upper))}]")),
        ArrayComparisonValue any => Bracket(
            $"{PrintOperand(any.Operands[0])} {NameOf(any.Comparison)} {(any.IsAll ? "ALL" : "ANY")} "
            + $"({PrintOperand(any.Operands[1], isClear: any.Operands[1] is not (SlotValue or FunctionValue))})"),
        CoalesceValue coalesce => $"COALESCE({PrintAll(coalesce.Operands)})",
        GreatestLeastValue extreme => $"{(extreme.IsGreatest ? "GREATEST" : "LEAST")}({PrintAll(extreme.Operands)})",
        ArrayValue array when array.Operands.Any(static each => each.DeclaredType.IsDomain) =>
            throw SqlException.NotSupported("The text of an array of a domain"),
        ArrayValue array => $"ARRAY[{PrintAll(array.Operands)}]",
        CaseValue @case => PrintCase(@case),
        _ => throw SqlException.NotSupported($"The text of {expression.GetType().Name}"),
    };

    public static string OrderOf(bool isDescending, bool isNullsFirst) =>
        (isDescending ? " DESC" : "") + (isNullsFirst == isDescending ? "" : isNullsFirst ? " NULLS FIRST" : " NULLS LAST");

    private Expression? SyntaxOf(BoundExpression value) => forms.Syntax.GetValueOrDefault(value);

    private bool IsWholeRow(BoundExpression value) =>
        NameOfRowPart is null && names.RelationOid != 0 && value is RowValue && SyntaxOf(value) is ColumnReference or AllColumns;

    // The binder adds the same cast again when it reads the text.
    private BoundExpression WithoutImplicitCast(BoundExpression value) => SyntaxOf(value) is not null ? value
        : value is ConstantValue constant ? new ConstantValue(constant.Type, constant.Value) : (value as CastValue)?.Operand ?? value;

    // PostgreSQL's parser reads (a and b) and c as one list.
    private IEnumerable<BoundExpression> PartsOf(LogicValue logic) =>
        logic.Operands is [LogicValue first, ..] && first.IsAnd == logic.IsAnd && SyntaxOf(first) is AndExpression or OrExpression
            ? PartsOf(first).Concat(logic.Operands.Skip(1)) : logic.Operands;

    private string PrintDistinct(BoundExpression left, BoundExpression right, bool isNegated)
    {
        string test = Bracket($"{PrintOperand(left)} IS DISTINCT FROM {PrintOperand(right)}");
        return isNegated ? Bracket($"NOT {test}") : test;
    }

    private static string? NormalFormOf(BoundExpression form) =>
        form is ConstantValue { Value.Reference: string name and ("nfc" or "nfd" or "nfkc" or "nfkd") } ? name.ToUpperInvariant() : null;

    /// <summary>Prints a call that the parser has made of the standard's syntax, or returns null for any other function.</summary>
    private string? PrintSqlSyntax(FunctionValue call) => (call.Function.Name, WrittenOperandsOf(call)) switch
    {
        ("timezone", [var zone, var time]) => $"({PrintOperand(time)} AT TIME ZONE {PrintOperand(zone)})",
        ("normalize", [var text]) => $"NORMALIZE({Print(text)})",
        ("normalize", [var text, var form]) when NormalFormOf(form) is { } word => $"NORMALIZE({Print(text)}, {word})",
        ("is_normalized", [var text]) => $"({PrintOperand(text)} IS NORMALIZED)",
        ("is_normalized", [var text, var form]) when NormalFormOf(form) is { } word => $"({PrintOperand(text)} IS {word} NORMALIZED)",
        ("position", [var whole, var part]) => $"POSITION(({Print(part)}) IN ({Print(whole)}))",
        ("substring", [var text, var start]) when start.Type == SqlTypes.Int4 => $"SUBSTRING({Print(text)} FROM {Print(start)})",
        ("substring", [var text, var start, var count]) when start.Type == SqlTypes.Int4 =>
            $"SUBSTRING({Print(text)} FROM {Print(start)} FOR {Print(count)})",
        ("btrim" or "ltrim" or "rtrim", var operands) =>
            $"TRIM({call.Function.Name[0] switch { 'b' => "BOTH", 'l' => "LEADING", _ => "TRAILING" }}"
            + $"{(operands.Length > 1 ? $" {Print(operands[1])}" : "")} FROM {Print(operands[0])})",
        _ => null,
    };

    private BoundExpression[] WrittenOperandsOf(FunctionValue call) => [.. call.Operands.Select(WithoutImplicitCast)];

    private string PrintAggregate(AggregateCall call, Expression? syntax)
    {
        if (syntax is not FunctionCall { WithinGroup: [], Form: null } written || call.Function.Schema is not null)
            throw SqlException.NotSupported("The text of this aggregate");

        // Under DISTINCT a sort key must be written like its argument, but only the argument would show its implicit cast.
        if (call.IsDistinct && written.OrderBy.Count > 0 && call.OrderBy.Any(key => !call.Arguments.Any(key.Value.Matches)))
            throw SqlException.NotSupported("The text of this sort key");
        string order = written.OrderBy.Count == 0 ? "" : " ORDER BY " + string.Join(", ", call.OrderBy.Select(key =>
            EncloseKey(key.Value, Print(key.Value)) + OrderOf(key.IsDescending, key.IsNullsFirst)));
        return $"{NameOfBuiltIn(call.Function.Name)}({(call.IsDistinct ? "DISTINCT " : "")}"
            + $"{(written.IsStar ? "*" : PrintAll(call.Arguments))}{order})"
            + (call.Filter is null ? "" : $" FILTER (WHERE {Print(call.Filter)})");
    }

    /// <summary>Adds the parentheses of a key of ORDER BY or GROUP BY, where a constant would be read as a column's number.</summary>
    public string EncloseKey(BoundExpression key, string text) => key is ConstantValue ? throw SqlException.NotSupported("A constant key")
        : SyntaxOf(key) is not ColumnReference && (isPretty || SyntaxOf(key) is FunctionCall || key is CastValue { KeepsValue: false })
            ? $"({text})" : text;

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

    // The arguments of a variadic parameter are bound as one array. The defaults of omitted arguments are left out.
    private string PrintArguments(BoundExpression call, IReadOnlyList<BoundExpression> arguments, bool isVariadic)
    {
        if (SyntaxOf(call) is FunctionCall { Arguments: [.., { Name: not null }], IsVariadic: false } named
            && ParameterNamesOf(call) is var known && named.Arguments.All(each => each.Name is null || known.Contains(each.Name)))
        {
            return $"({string.Join(", ", named.Arguments.Select((each, i) => each.Name is null
                ? Print(arguments[i]) : $"{Identifiers.Quote(each.Name)} => {Print(arguments[known.IndexOf(each.Name)])}"))})";
        }

        if (isVariadic && arguments is [.., var last])
            return $"({string.Join(", ", arguments.SkipLast(1).Select(Print).Append($"VARIADIC {Print(last)}"))})";
        int count = SyntaxOf(call) is FunctionCall written && written.Name.Name == NameOfCallee(call)
            && written.Arguments.All(static each => each.Name is null) ? written.Arguments.Count : arguments.Count;
        return $"({PrintAll(arguments.Take(count))})";

        static List<string?> ParameterNamesOf(BoundExpression call) =>
            [.. call is RoutineValue own ? own.Routine.InputNames : ((FunctionValue)call).Function.ArgumentNames];

        static string NameOfCallee(BoundExpression call) =>
            call is RoutineValue own ? own.Routine.Name : ((FunctionValue)call).Function.Name;
    }

    private string Bracket(string text) => isPretty ? text : $"({text})";

    private static string? SymbolOf(BoundExpression expression) =>
        expression is FunctionValue { Function: ({ IsNative: true } or { IsUserOperator: true }) and { Name: var name } }
            && !char.IsLetter(name[0]) && name[0] != '_' ? name : null;

    private static bool IsBareNull(BoundExpression value) => value is ConstantValue { Value.IsNull: true } && value.Type == SqlTypes.Text;

    // IS NULL would look at the fields of a row.
    private string PrintTestOfNull(BoundExpression value, bool isNull) => Bracket(PrintOperand(value)
        + (value.Type.IsRow ? $" IS {(isNull ? "NOT " : "")}DISTINCT FROM NULL" : $" IS {(isNull ? "" : "NOT ")}NULL"));

    /// <summary>Qualifies a routine also if a built-in function with the same parameters comes first on the search path.</summary>
    private string NameOfRoutine(string schema, string name, IReadOnlyList<BoundExpression> arguments) =>
        !context.SearchPath.SkipWhile(each => each != schema).Contains(SystemRelation.PgCatalog, StringComparer.Ordinal)
        && FunctionCatalog.BuiltIn.GetFunctions(name)
            .Any(builtIn => builtIn.Arguments.SequenceEqual(arguments.Select(static argument => argument.Type)))
        ? $"{Identifiers.Quote(schema)}.{Identifiers.Quote(name)}" : SearchPaths.Qualify(schema, name, context);

    /// <summary>Qualifies a built-in function if the search path has one of its name before <c>pg_catalog</c>.</summary>
    private string NameOfBuiltIn(string name) => context.SearchPath.Contains(SystemRelation.PgCatalog, StringComparer.Ordinal)
        && context.Server?.Catalog.Defined
            .FindRoutines(name, [.. context.SearchPath.TakeWhile(static schema => schema != SystemRelation.PgCatalog)]).Count > 0
        ? $"{SystemRelation.PgCatalog}.{Identifiers.Quote(name)}" : Identifiers.Quote(name);

    // A restored definition sees all extensions, so a built-in operator needs its schema if one of theirs fits its operands exactly.
    private string NameOf(FunctionValue call) =>
        call.Function.Schema is null && context.Server?.Catalog is { Defined.Extensions.Count: > 0 } catalog
        && catalog.Extensions.GetOperators(call.Function.Name, schemas: null)
            .Any(other => other.Arguments.SequenceEqual(call.Operands.Select(static operand => operand.Type)))
        ? $"OPERATOR({SystemRelation.PgCatalog}.{call.Function.Name})" : NameOf(call.Function);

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
        LogicValue { IsAnd: false } => around is LogicValue { IsAnd: false },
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
            : type.Oid < Oids.FirstUserOid ? TypeModifier.Format(type, modifier) : TypeModifier.FormatDefined(type, modifier, context);

    private string PrintConstant(ConstantValue constant)
    {
        string cast = forms.Untyped.Contains(constant) || constant.Type == SqlTypes.Unknown ? ""
            : $"::{NameOf(constant.Type, constant.Modifier)}";
        if (constant.Value.IsNull)
            return cast.Length == 0 ? "NULL::unknown" : $"NULL{cast}";
        if (constant.Type.IsArray && SyntaxOf(constant) is CastExpression { Operand: ArrayConstructor { Elements: [] } })
            return $"ARRAY[]{cast}";
        string text = constant.Type.Format.Format(constant.Value, context);
        if (constant.Type == SqlTypes.Boolean)
            return constant.Value.Boolean ? "true" : "false";
        bool isPlain = text.Length > 0 && char.IsAsciiDigit(text[^1]) && !text.StartsWith('-');
        if (constant.Type == SqlTypes.Int4 && isPlain)
            return text;
        if (constant.Type == SqlTypes.Numeric && isPlain && text.Contains('.', StringComparison.Ordinal))
            return constant.Modifier < 0 ? text : text + cast;
        return $"'{text.Replace("'", "''", StringComparison.Ordinal)}'{cast}";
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

    private string PrintCase(CaseValue value)
    {
        IReadOnlyList<BoundExpression> branches = value.Operands;
        BoundExpression[] tests = [.. branches.SkipLast(1).Where(static (_, i) => i % 2 == 0)];

        // CASE x WHEN has no place for the schema of an extension's operator.
        bool hasOperand = SyntaxOf(value) is CaseExpression { Operand: not null }
            && Array.TrueForAll(tests, test => test is FunctionValue equality && NameOf(equality.Function) == "=");
        string outer = LineBreak + new string(' ', Indent), inner = outer + new string(' ', CaseIndent);
        Indent += CaseIndent;
        string text = $"{outer}CASE{(hasOperand ? $" {Print(WithoutImplicitCast(tests[0].Operands[0]))}" : "")}"
            + string.Concat(tests.Select((test, i) =>
                $"{inner}WHEN {Print(hasOperand ? WithoutImplicitCast(test.Operands[1]) : test)} THEN {Print(branches[(2 * i) + 1])}"))
            + $"{inner}ELSE {Print(branches[^1])}{outer}END";
        Indent -= CaseIndent;
        return text;
    }
}
