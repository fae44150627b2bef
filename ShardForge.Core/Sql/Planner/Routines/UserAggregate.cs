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

    internal sealed record Functions(SqlValue Initial, BoundExpression Transition, bool IsStrict, BoundExpression? Final, int Width);

    /// <summary>Binds an aggregate for the types of one call.</summary>
    public static ResolvedFunction Bind(PlanContext plan, RoutineInstance instance)
    {
        Routine routine = instance.Routine;
        PolymorphicTypes.Resolve([.. routine.InputTypes.Select(plan.Catalog.Types.Get)], instance.Inputs,
            plan.Catalog.Types.Get(routine.FindPart("stype")!.Oid), out SqlType state);
        BoundExpression[] row = [.. instance.Inputs.Prepend(state).Select(static (type, i) => new SlotValue(type, TypeModifier.None, i))];
        BoundExpression transition = plan.BindPart(routine.FindPart("sfunc")!, row);
        BoundExpression? final = routine.FindPart("finalfunc") is { } part
            ? plan.BindPart(part, routine.FindPart("finalfunc_extra") is null ? row[..1] : row) : null;
        Functions functions = new(
            routine.FindPart("initcond") is { } initial ? state.Format.Parse(initial.Text, plan.Evaluation) : SqlValue.Null,
            plan.Types.Assign(transition, state.Base, TypeModifier.None, 0), transition is FunctionValue { Function.IsStrict: true },
            final is null ? null : plan.Types.Assign(final, instance.Result.Base, TypeModifier.None, 0), row.Length);

        // The name is qualified, so that no rule for a built-in aggregate such as max applies to this one.
        SqlFunction function = new()
        {
            Name = $"{routine.Schema}.{routine.Name}",
            Schema = routine.Schema,
            Kind = FunctionKind.Aggregate,
            Arguments = instance.Inputs,
            Result = instance.Result,
            IsStrict = false,
            RetainsInputs = row.Length > 1 && !FunctionValue.HasFixedSize(state) && state != SqlTypes.Numeric && state != SqlTypes.Uuid,
            Bind = static _ => throw new InvalidOperationException("An aggregate has no scalar body."),
            BindAggregate = _ => () => new UserAggregate(functions),
        };
        return new ResolvedFunction(function, instance.Inputs, instance.Result);
    }

    /// <remarks>A strict transition function skips rows with a NULL. Without an initial value, the first row gives the state.</remarks>
    public override void Add(ReadOnlySpan<SqlValue> arguments, EvaluationContext context)
    {
        for (int i = 0; functions.IsStrict && i < arguments.Length; i++)
        {
            if (arguments[i].IsNull)
                return;
        }

        _state = functions.IsStrict && !_hasState ? arguments[0]
            : functions.Transition.Evaluate([_state, .. arguments], EvaluationRun.Of(context));
        _hasState = true;
    }

    public override SqlValue GetResult() => GetResult(EvaluationContext.Default);

    public override SqlValue GetResult(EvaluationContext context)
    {
        if (functions.Final is not { } final)
            return _state;
        SqlValue[] row = new SqlValue[functions.Width];
        row[0] = _state;
        return final.Evaluate(row, EvaluationRun.Of(context));
    }
}
