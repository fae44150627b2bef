using ShardForge.Sql.Language;
using ShardForge.Sql.Plan;
using ShardForge.Sql.Plan.Expressions;
using ShardForge.Sql.Procedures;
using ShardForge.Sql.Session.Definitions;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.SystemCatalog.Texts;

/// <summary>Writes an expression as <c>pg_get_expr</c> does, which tools compare and show: with the type of each literal, and with
/// brackets around everything or, if pretty, only where they are needed.</summary>
/// <remarks><code>
/// balance &gt;= 0        (balance &gt;= (0)::numeric)        pretty: balance &gt;= 0::numeric
/// </code></remarks>
internal sealed class ExpressionPrinter(ScopeTable names, bool isPretty, EvaluationContext context)
{
    public string Print(BoundExpression expression) => expression switch
    {
        ConstantValue constant => PrintConstant(constant),
        SlotValue when names.Columns.Count == 0 => "VALUE",
        DomainValue value => value.DeclaredType.Parent is null
            ? Print(value.Operands[0]) : $"({Print(value.Operands[0])})::{value.DeclaredType.NameIn(context)}",
        RoutineValue call => $"{Dependents.NameOf(call.Routine.Schema, call.Routine.Name, context)}({PrintAll(call.Arguments)})",
        FunctionValue { Function.Schema: { } schema } call =>
            $"{Dependents.NameOf(schema, call.Function.Name, context)}({PrintAll(call.Operands)})",
        FieldValue part => $"({Print(part.Operands[0])}).{Identifiers.Quote(part.Name)}",
        RowValue row => $"ROW({PrintAll(row.Operands)})",
        SlotValue slot => Identifiers.Quote(names.Columns.First(column => column.UsedSlot == slot.Slot).Name),
        ContextValue value => PrintContext(value),
        CastValue cast => $"{Enclose(cast.Operand, isSimple: IsName(cast.Operand))}::"
            + (cast.Type.Oid < CatalogObjects.FirstUserOid ? TypeModifier.Format(cast.Type, cast.Modifier) : cast.Type.NameIn(context)),
        FunctionValue { Function.Name: var name } call when !char.IsLetter(name[0]) && name[0] != '_' => PrintOperator(name, call.Operands),
        FunctionValue { Function.Name: "extract", Operands: [ConstantValue part, var time] } =>
            $"EXTRACT({part.Value.Text} FROM {Print(time)})",
        FunctionValue call => $"{Identifiers.Quote(call.Function.Name)}({PrintAll(call.Operands)})",
        LogicValue { IsAnd: false } choice when ListOf(choice) is { } list => list,
        LogicValue logic => Bracket(string.Join(logic.IsAnd ? " AND " : " OR ", logic.Operands.Select(operand => PrintOperand(operand,
            isSimple: operand is not LogicValue { IsAnd: false })))),
        NotValue not => Bracket($"NOT {PrintOperand(not.Operands[0], isSimple: false)}"),
        NullTestValue test => Bracket($"{Print(test.Operands[0])} IS {(test.IsNegated ? "NOT " : "")}NULL"),
        ArrayComparisonValue any => Bracket(
            $"{Print(any.Operands[0])} {any.Comparison.Name} {(any.IsAll ? "ALL" : "ANY")} ({Print(any.Operands[1])})"),
        CoalesceValue coalesce => $"COALESCE({PrintAll(coalesce.Operands)})",
        ExtremeValue extreme => $"{(extreme.IsGreatest ? "GREATEST" : "LEAST")}({PrintAll(extreme.Operands)})",
        ArrayValue array => $"ARRAY[{PrintAll(array.Operands)}]",
        CaseValue @case => PrintCase(@case.Operands),
        _ => throw SqlException.NotSupported($"The text of {expression.GetType().Name}"),
    };

    private string PrintAll(IEnumerable<BoundExpression> values) => string.Join(", ", values.Select(Print));

    private string Bracket(string text) => isPretty ? text : $"({text})";

    private static bool IsName(BoundExpression expression) => expression is SlotValue or ConstantValue or FunctionValue;

    /// <summary>What a cast applies to.</summary>
    private string Enclose(BoundExpression operand, bool isSimple) => isPretty && isSimple ? Print(operand) : $"({Print(operand)})";

    private string PrintOperand(BoundExpression operand, bool isSimple) =>
        isPretty && !isSimple && operand is LogicValue or NotValue ? $"({Print(operand)})" : Print(operand);

    private string PrintOperator(string symbol, IReadOnlyList<BoundExpression> operands)
    {
        string[] texts = [.. operands.Select(operand =>
            isPretty && operand is FunctionValue { Function.Name: var inner } && !char.IsLetter(inner[0]) && !Binds(inner, symbol)
                ? $"({Print(operand)})" : Print(operand))];
        return Bracket(texts.Length == 1 ? $"{symbol} {texts[0]}" : $"{texts[0]} {symbol} {texts[1]}");
    }

    /// <summary>The inner operator is stronger, so nobody needs brackets to see what belongs together.</summary>
    private static bool Binds(string inner, string outer) => inner is "*" or "/" or "%" && outer is "+" or "-";

    /// <summary><c>a in (1, 2)</c>, which is kept as a choice of equalities.</summary>
    private string? ListOf(LogicValue choice)
    {
        if (choice.Operands.Count < 2 || choice.Operands[0] is not FunctionValue { Function.Name: "=", Operands: [var value, _] })
            return null;
        List<BoundExpression> values = [];
        foreach (BoundExpression operand in choice.Operands)
        {
            if (operand is not FunctionValue { Function.Name: "=", Operands: [var left, ConstantValue right] } || !left.Matches(value))
                return null;
            values.Add(right);
        }

        return Bracket($"{Print(value)} = ANY (ARRAY[{PrintAll(values)}])");
    }

    private string PrintConstant(ConstantValue constant)
    {
        // char without a length is another type than char(1), and has another name.
        string type = constant.Type == SqlTypes.Char && constant.Modifier < 0 ? constant.Type.Name : constant.Type.NameIn(context);
        if (constant.Value.IsNull)
            return $"NULL::{type}";
        string text = constant.Type.Format.Format(constant.Value, context);
        if (constant.Type == SqlTypes.Boolean)
            return constant.Value.Boolean ? "true" : "false";
        bool isPlain = text.Length > 0 && char.IsAsciiDigit(text[^1]) && !text.StartsWith('-');
        if (constant.Type == SqlTypes.Int4 && isPlain)
            return text;
        if (constant.Type == SqlTypes.Numeric && isPlain)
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
        var name => $"{name[..^4]}_{name[^4..]}".ToUpperInvariant(),
    };

    private string PrintCase(IReadOnlyList<BoundExpression> branches)
    {
        IEnumerable<string> conditions = Enumerable.Range(0, branches.Count / 2)
            .Select(i => $"\n    WHEN {Print(branches[2 * i])} THEN {Print(branches[(2 * i) + 1])}");
        return $"\nCASE{string.Concat(conditions)}\n    ELSE {Print(branches[^1])}\nEND";
    }
}
