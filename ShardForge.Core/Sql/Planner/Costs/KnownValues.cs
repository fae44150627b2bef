using ShardForge.Sql.Binder;
using ShardForge.Sql.Binder.Expressions;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Planner.Costs;

/// <summary>Lets the planner look at parameters and stable expressions, and records what it has derived from them.</summary>
/// <remarks>
/// The plan still reads its parameters when it runs. It is reused by each execution for which its <see cref="Assumptions"/> hold: one made
/// for <c>state = $1</c> with a rare state serves all rare states. A plan without assumptions is a generic plan.
/// </remarks>
internal sealed class KnownValues
{
    // Each execution checks the assumptions. Values beyond this number count as unknown.
    private const int AssumptionsMax = 48;

    private static readonly StatementValues s_none = new(0, static (_, _) => SqlValue.Null, EvaluationContext.Default);

    private readonly List<Assumption> _assumptions = [];
    private readonly ParameterTable? _parameters;
    private readonly StatementValues? _values;

    /// <param name="parameters">The statement's parameters.</param>
    /// <param name="values">Their values, or null if the statement is only described. The plan then records what it would ask.</param>
    public KnownValues(ParameterTable parameters, StatementValues? values) => (_parameters, _values) = (parameters, values);

    private KnownValues()
    {
    }

    /// <summary>For a plan that has to serve all executions. Only constants are known.</summary>
    public static KnownValues OnlyConstants { get; } = new();

    /// <summary>Whether a fact may rest on a stable expression. It may not if the statement can change a setting while it runs.</summary>
    public bool TrustsSettings { get; init; } = true;

    public IReadOnlyList<Assumption> Assumptions => _assumptions;

    public bool HasFacts => _assumptions.Exists(static each => each.IsFact);

    public bool HasFactsOnSettings => _assumptions.Exists(static each => each.IsFact && !PureExpressions.AreAll(each.Inputs));

    /// <summary>Returns whether an expression can be evaluated while the statement is planned.</summary>
    public bool Include(BoundExpression value) =>
        !SlotFinder.Any(value, static _ => true) && (_parameters is null ? IsConstant(value) : IsOfStatement(value));

    /// <summary>Derives a number of rows from the values of expressions. Returns null if they are not known.</summary>
    /// <remarks>The plan keeps <paramref name="subject"/> and <paramref name="countRows"/>, and calls it from any thread.</remarks>
    public double? Estimate(object subject, BoundExpression[] inputs, Func<SqlValue[], double> countRows) =>
        Array.TrueForAll(inputs, Include) ? Assume(subject, inputs, countRows, isFact: false) : null;

    /// <summary>Tests the value of an expression. The plan may rely on the result, which is null if the value is not known.</summary>
    public bool? Test(object subject, BoundExpression input, Func<SqlValue, bool> test) =>
        Include(input) && (TrustsSettings ? PureExpressions.IsStable(input) : PureExpressions.Is(input))
        && Assume(subject, [input], values => test(values[0]) ? 1 : 0, isFact: true) is { } outcome ? outcome > 0 : null;

    private double? Assume(object subject, BoundExpression[] inputs, Func<SqlValue[], double> derive, bool isFact)
    {
        if (Array.TrueForAll(inputs, IsConstant))
            return s_none.TryEvaluate(inputs, []) is { } constants ? derive(constants) : null;

        Assumption? known = _assumptions.Find(each => each.Subject.Equals(subject) && each.Inputs.Length == inputs.Length
            && each.Inputs.Zip(inputs).All(static pair => pair.First.Matches(pair.Second)));
        if (known is not null || _assumptions.Count == AssumptionsMax)
            return known?.Outcome;

        // A parameter that is only tested for NULL so far may still get a type. Until then it is text.
        (int, SqlType)[] read = [.. inputs.SelectMany(ParametersOf).Distinct()
            .Select(index => (index, _parameters!.Types[index] is var type && type == SqlTypes.Unknown ? SqlTypes.Text : type))];
        Assumption made = new(subject, inputs, read, derive) { IsFact = isFact };
        _assumptions.Add(made with { Outcome = made.OutcomeFor(_values) });
        return _assumptions[^1].Outcome;
    }

    private static bool IsConstant(BoundExpression value) => value is ConstantValue || (value.IsConstant && PureExpressions.Is(value));

    // Row-level security often compares a column with current_setting('app.tenant').
    private static bool IsOfStatement(BoundExpression value) => PureExpressions.IsStable(value)
        || (value is FunctionValue { Function: { Name: "current_setting", Schema: null } } or NullIfValue or CoalesceValue
            or CastValue { Operand.Type.IsString: true, Type.IsUserDefined: false } && value.Operands.All(IsOfStatement));

    private static IEnumerable<int> ParametersOf(BoundExpression value) =>
        value is ParameterValue parameter ? [parameter.Index] : value.Operands.SelectMany(ParametersOf);
}
