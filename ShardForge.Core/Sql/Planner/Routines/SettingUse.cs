using ShardForge.Sql.Binder;
using ShardForge.Sql.Binder.Expressions;
using ShardForge.Sql.Catalog;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Syntax.Tree;
using ShardForge.Sql.Types;
using ShardForge.Sql.Types.Overloads;

namespace ShardForge.Sql.Planner.Routines;

/// <summary>Finds the settings that a stored expression may read, also inside functions that are declared immutable.</summary>
/// <remarks>
/// A setting acts through a type: only code that handles a <c>timestamptz</c> can read the time zone. In a bound expression, the types of
/// the operations that are not immutable count. A body that is bound only when it runs is judged by all the types that its words can bring
/// in. So the answer may name a setting too many, which at worst keeps a session with another value from using an index.
/// </remarks>
internal static class SettingUse
{
    public static SettingDependence Of(BoundExpression value) => Of(value, isBody: false);

    /// <summary>Judges an inlined body. Unlike the literals of a stored expression, its own are read with the caller's settings.</summary>
    public static SettingDependence OfBody(BoundExpression value) => Of(value, isBody: true);

    /// <summary>Judges a routine that is not inlined, with all that it may call.</summary>
    public static SettingDependence OfText(RoutineInstance instance, BindContext plan)
    {
        SettingDependence found = Union(instance.Inputs.Append(instance.Result).Select(Of));
        SelfContainedRoutines.KnowAllCalls(instance.Routine, plan, routine =>
        {
            IReadOnlyList<string> path = RoutinePlan.Enter(routine, plan.Evaluation).SearchPath;
            found |= Union(routine.InputTypes.Append(routine.Result).Select(type => Of(plan.Catalog.Types.Get(type))));
            List<Token> tokens = Lexer.Read(routine.Body, parameterNames: null, out _);
            for (int at = 0; at + 1 < tokens.Count; at++)
                found |= OfWord(tokens[at], isCalled: tokens[at + 1].Is("("), plan.Catalog, path);
            return SelfContainedRoutines.CallsOf(routine) ?? [];
        });
        return found;
    }

    /// <summary>Returns whether the unqualified calls in a routine find the same functions in this session as in an index.</summary>
    public static bool FindsSameFunctions(Routine routine, BindContext plan)
    {
        IReadOnlyList<string> ofIndex = RoutinePlan.Enter(routine, EvaluationContext.Default).SearchPath;
        return SelfContainedRoutines.KnowAllCalls(routine, plan, each =>
        {
            ObjectName[] calls = SelfContainedRoutines.CallsOf(each) ?? [];
            return each is not { SearchPath: null, BodyKind: RoutineBodyKind.Text } || Array.TrueForAll(calls, name =>
                name.Schema is not null || Find(name, plan.Evaluation.SearchPath) is not [_, ..] own
                || own.SequenceEqual(Find(name, [.. ofIndex, each.Schema]))) ? calls : null;
        });

        long[] Find(ObjectName name, IEnumerable<string> path) => [.. plan.Catalog.Defined.FindRoutines(name.Name, path)
            .Where(static each => each.Extension is null).Select(static each => each.Id)];
    }

    private static SettingDependence Of(BoundExpression value, bool isBody)
    {
        const SettingDependence OfOutput = SettingDependence.FloatDigits | SettingDependence.ByteaOutput;
        return Union(value.Operands.Select(operand => Of(operand, isBody))) | value switch
        {
            ContextValue => SettingDependence.Session,
            ConstantValue { Value.IsNull: false } when isBody => Of(value.Type) & ~OfOutput,
            FunctionValue { Function.Name: "extract" or "date_part", Operands: [ConstantValue { Value.Reference: "epoch" }, _] } =>
                SettingDependence.None,
            FunctionValue call => OfCall(call.Function),
            ArrayComparisonValue any => OfCall(any.Comparison),
            VariadicValue call => OfCall(call.Function),
            CastValue { IsImmutable: false } => OfTypes(),
            CastValue { Type.IsString: true } => OfTypes() & OfOutput,
            _ => SettingDependence.None,
        };

        SettingDependence OfCall(SqlFunction function) => function.RoutineOid != 0 ? function.Dependence
            : function.Volatility == Volatility.Immutable ? SettingDependence.None : OfFunction(function) | OfTypes();

        SettingDependence OfTypes() => Union(value.Operands.Append(value).Select(static each => Of(each.Type)));
    }

    private static SettingDependence Of(SqlType type)
    {
        SettingDependence found = SettingDependence.None;
        type.Contains(part =>
        {
            found |= OfPart(part);
            return false;
        });
        return found;
    }

    private static SettingDependence OfPart(SqlType type) => type.IsUserDefined ? SettingDependence.None : type.Name switch
    {
        "timestamptz" => SettingDependence.TimeZone | SettingDependence.DateStyle,
        "timetz" => SettingDependence.TimeZone,
        "date" or "timestamp" => SettingDependence.DateStyle,
        "interval" => SettingDependence.IntervalStyle,
        "bytea" => SettingDependence.ByteaOutput,
        "float4" or "float8" => SettingDependence.FloatDigits,
        _ => type.Category == TypeCategory.Geometric ? SettingDependence.FloatDigits : SettingDependence.None,
    };

    /// <summary>Returns what a built-in function reads besides the settings of its types.</summary>
    private static SettingDependence OfFunction(SqlFunction function) => function switch
    {
        { Volatility: Volatility.Immutable } => SettingDependence.None,
        { Volatility: Volatility.Volatile } or { Arguments: [] } or { Name: "age", Arguments: [_] }
            or { Name: "current_setting" or "current_schemas" or "%" or "<%" or "%>" or "<<%" or "%>>" } => SettingDependence.Session,
        _ when function.Result == SqlTypes.TsVector || function.Result == SqlTypes.TsQuery || function.Name is "ts_headline" or "@@" =>
            SettingDependence.TextSearch,
        _ when function.Name.EndsWith("_tz", StringComparison.Ordinal) => SettingDependence.TimeZone,
        _ => SettingDependence.None,
    };

    private static SettingDependence OfWord(Token token, bool isCalled, CatalogImage catalog, IReadOnlyList<string> path)
    {
        if (token.Kind == TokenKind.String)
            return token.Text is "now" or "today" or "tomorrow" or "yesterday" ? SettingDependence.Session : SettingDependence.None;
        SettingDependence found = token.Text switch
        {
            "current_date" or "current_time" or "current_timestamp" or "localtime" or "localtimestamp" or "current_user" or "current_role"
                or "session_user" or "current_schema" => SettingDependence.Session,
            "zone" => Of(SqlTypes.TimestampTz),
            "real" or "float" or "double" => SettingDependence.FloatDigits,
            "@@" => SettingDependence.TextSearch,
            _ => catalog.Types.Find(new ObjectName(0, null, token.Text), path) is { } type ? Of(type) : SettingDependence.None,
        };
        IReadOnlyList<SqlFunction> overloads = isCalled ? FunctionCatalog.BuiltIn.GetFunctions(token.Text) : [];
        return found | Union(overloads.Select(static each => OfFunction(each) | (Of(each.Result) & ~Union(each.Arguments.Select(Of)))));
    }

    private static SettingDependence Union(IEnumerable<SettingDependence> parts) =>
        parts.Aggregate(SettingDependence.None, static (all, each) => all | each);
}
