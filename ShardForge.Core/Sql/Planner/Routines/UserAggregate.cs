using ShardForge.Sql.Binder.Expressions;
using ShardForge.Sql.Catalog;
using ShardForge.Sql.Types;
using ShardForge.Sql.Types.Overloads;

namespace ShardForge.Sql.Planner.Routines;

/// <summary>The state of a user-defined aggregate for one group. Its functions read a row of the state and the arguments.</summary>
internal sealed class UserAggregate(UserAggregate.Functions functions) : Accumulator
{
    private SqlValue _state = functions.Initial;
    private bool _hasState = !functions.Initial.IsNull;

    /// <summary>One function. If it uses tables, <paramref name="Call"/> runs it, and the value reads a row of its result.</summary>
    internal sealed record Part(BoundExpression Value, RoutineCallNode? Call, bool IsStrict);

    internal sealed record Functions(SqlValue Initial, Part Transition, Part? Final, int Width)
    {
        public bool IsStrict => Transition.IsStrict;

        /// <summary>A strict transition function skips rows with a NULL.</summary>
        public bool Skips(ReadOnlySpan<SqlValue> arguments)
        {
            for (int i = 0; IsStrict && i < arguments.Length; i++)
            {
                if (arguments[i].IsNull)
                    return true;
            }

            return false;
        }

        public SqlValue[] FinalRow(SqlValue state) => [state, .. new SqlValue[Width - 1]];
    }

    /// <summary>Binds an aggregate for one call. If it uses tables, its result is the input of <see cref="AggregateFoldNode"/>.</summary>
    public static ResolvedFunction Bind(PlanContext plan, RoutineInstance instance)
    {
        Routine routine = instance.Routine;
        PolymorphicTypes.Resolve([.. routine.InputTypes.Select(plan.Catalog.Types.Get)], instance.Inputs,
            plan.Catalog.Types.Get(routine.FindPart("stype")!.Oid), out SqlType state);
        BoundExpression[] row = [.. instance.Inputs.Prepend(state).Select(static (type, i) => new SlotValue(type, TypeModifier.None, i))];
        Functions functions = new(
            routine.FindPart("initcond") is { } initial ? ParseState(plan, initial.Text, state) : SqlValue.Null,
            BindPart(plan, routine.FindPart("sfunc")!, row, state),
            routine.FindPart("finalfunc") is { } final
                ? BindPart(plan, final, routine.FindPart("finalfunc_extra") is null ? row[..1] : row, instance.Result) : null,
            row.Length);
        SqlType? collected = (functions.Transition.Call ?? functions.Final?.Call) is null ? null
            : SqlTypes.RecordOf([.. instance.Inputs.Select(static type => new TypeField("", type.Base))]).Array;
        if (collected is not null)
            plan.FoldedAggregates[collected] = (instance, functions);

        // The name is qualified, so that no rule for a built-in aggregate such as max applies to this one.
        SqlFunction function = new()
        {
            Name = $"{routine.Schema}.{routine.Name}",
            Schema = routine.Schema,
            Kind = FunctionKind.Aggregate,
            Arguments = instance.Inputs,
            Result = collected ?? instance.Result,
            IsStrict = false,
            RetainsInputs = collected is not null
                || (row.Length > 1 && !FunctionValue.HasFixedSize(state) && state != SqlTypes.Numeric && state != SqlTypes.Uuid),
            Bind = static _ => throw new InvalidOperationException("An aggregate has no scalar body."),
            BindAggregate = _ => () => collected is null ? new UserAggregate(functions)
                : new AggregateFoldNode.Collector([.. instance.Inputs.Select(static type => type.Base)]),
        };
        return new ResolvedFunction(function, instance.Inputs, function.Result);
    }

    public static SqlValue ParseState(PlanContext plan, string text, SqlType type) => plan.Types.Domains
        .Constrain(new ConstantValue(type.Base, TypeModifier.Apply(
            type.Base, type.Format.Parse(text, plan.Evaluation), type.ModifierOr(TypeModifier.None), isExplicit: false)), type)
        .Evaluate([], EvaluationRun.Of(plan.Evaluation));

    private static Part BindPart(PlanContext plan, RoutinePart part, BoundExpression[] row, SqlType result)
    {
        if (plan.TryBindPart(part, row) is { } value)
            return new Part(Fit(value), Call: null, value is FunctionValue { Function.IsStrict: true });
        RoutineInstance called = RoutineInstance.ForCall(plan.Catalog.Defined.Routines[part.Oid], plan.Catalog, row);
        plan.CallsVolatileRoutine |= called.Routine.Volatility == Volatility.Volatile;
        RoutineCallNode call =
            new(called, plan.Catalog, [.. row.Zip(called.Inputs, (each, type) => plan.Types.CastImplicitly(each, type))], slot: 0);
        return new Part(Fit(new SlotValue(called.Result, TypeModifier.None, 0)), call, called.Routine.IsStrict);

        BoundExpression Fit(BoundExpression each) => plan.Types.Assign(each, result, TypeModifier.None, 0);
    }

    /// <remarks>If the transition function is strict and there is no initial value, the first row gives the state.</remarks>
    public override void Add(ReadOnlySpan<SqlValue> arguments, EvaluationContext context)
    {
        if (functions.Skips(arguments))
            return;
        _state = functions.IsStrict && !_hasState ? arguments[0]
            : functions.Transition.Value.Evaluate([_state, .. arguments], EvaluationRun.Of(context));
        _hasState = true;
    }

    public override SqlValue GetResult() => GetResult(EvaluationContext.Default);

    public override SqlValue GetResult(EvaluationContext context) =>
        functions.Final?.Value.Evaluate(functions.FinalRow(_state), EvaluationRun.Of(context)) ?? _state;
}
