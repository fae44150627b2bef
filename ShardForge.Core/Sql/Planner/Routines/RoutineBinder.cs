using ShardForge.Sql.Binder;
using ShardForge.Sql.Binder.Aggregates;
using ShardForge.Sql.Binder.Expressions;
using ShardForge.Sql.Binder.Subqueries;
using ShardForge.Sql.Catalog;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Syntax.Tree;
using ShardForge.Sql.Types;
using ShardForge.Sql.Types.Contrib;
using ShardForge.Sql.Types.Functions;
using ShardForge.Sql.Types.Hstores;
using ShardForge.Sql.Types.Overloads;

namespace ShardForge.Sql.Planner.Routines;

/// <summary>A bound call. If the routine returns a set, <paramref name="Value"/> is an array of all its rows.</summary>
internal sealed record BoundRoutine(BoundExpression Value, RoutineInstance? Instance = null);

/// <summary>Binds calls of user-defined functions and procedures.</summary>
/// <remarks>
/// A body that is a single expression is inlined, and evaluated like a built-in function. So is an immutable function that uses
/// no table. Any other body may wait for the store, so it runs like a subquery: in a plan step before the expression that needs its value.
/// </remarks>
internal sealed class RoutineBinder(PlanContext plan)
{
    /// <returns>The bound call, or null if it resolves to a built-in function that the caller must bind.</returns>
    /// <remarks><paramref name="columns"/> is the column definition list for a function that returns <c>record</c>.</remarks>
    public BoundRoutine? TryBind(FunctionCall call, Scope scope, SqlType? columns = null)
    {
        IReadOnlyList<Routine> routines = plan.FindRoutines(call.Name);
        if (routines.Count == 0 && !call.IsProcedure)
            return null;
        bool hasAggregates = !call.IsProcedure && routines.Any(static each => each.IsAggregate);
        if (call.IsStar || call.IsDistinct || call.Filter is not null || call.Over is not null
            || call.OrderBy.Count + call.WithinGroup.Count > 0 || (hasAggregates && routines.All(static each => each.IsAggregate)
                && FunctionCatalog.BuiltIn.GetFunctions(call.Name.Name).All(static each => each.Kind == FunctionKind.Aggregate)))
            return hasAggregates ? BindAggregate(call, scope) : null;
        NamedArguments.Check(call);
        int firstInner = scope.Subqueries.Count;
        BoundExpression[] arguments = [.. call.Arguments.Select(argument => plan.Expressions.Bind(argument.Value, scope))];
        if (routines is [{ Extension: not null }, ..] && arguments is [ConstantValue { Type.Category: TypeCategory.Unknown }]
            && BuiltInExtensions.FindType(call.Name.Name) is not null)
        {
            // A type name called with a literal, as in hstore('a=>1'), is a cast.
            return new BoundRoutine(
                plan.Types.Cast(arguments[0], new TypeReference(call.Position, call.Name, [], 0) { IsStored = call.IsStored }));
        }

        (RoutineInstance Instance, BoundExpression[] Inputs)? found = new RoutineResolver(plan, call, arguments)
            .Resolve(routines, scope, out ResolvedFunction builtIn);
        if (call.IsProcedure != (found?.Instance.Routine.IsProcedure ?? false))
            throw new SqlException(SqlState.WrongObjectType, $"{builtIn.Function} is {(call.IsProcedure ? "not " : "")}a procedure",
                call.Position);
        if (found is not ({ Routine: var routine } instance, var inputs))
        {
            if (builtIn.Function is { Kind: FunctionKind.Scalar, Volatility: not Volatility.Volatile } && !call.IsVariadic
                && call.Arguments.All(static each => each.Name is null))
                return new BoundRoutine(plan.Expressions.Call(builtIn, arguments, call.Position));
            scope.Subqueries.RemoveRange(firstInner, scope.Subqueries.Count - firstInner);
            return null;
        }

        if (routine.IsAggregate)
        {
            scope.Subqueries.RemoveRange(firstInner, scope.Subqueries.Count - firstInner);
            return BindAggregate(call, scope);
        }

        Use(routine, call);
        if (columns is not null)
        {
            instance = instance.Result is { IsRow: true, Fields: null } ? instance with { Result = columns }
                : throw new SqlException(SqlState.SyntaxError,
                    "a column definition list is only allowed for functions returning \"record\"", call.Position);
        }

        if (columns is not null && routine.Extension == ExtensionFunctions.PivotTables.Name)
            return new BoundRoutine(CrosstabNode.Bind(plan, inputs, columns, scope), instance);
        BoundExpression value = TryBindInPlace(instance, inputs) ?? BindAsStep(instance, inputs, scope);
        bool populates = HstoreFunctions.Populates(instance.Routine.Extension, instance.Routine.Name);
        return new BoundRoutine(populates ? plan.Types.Domains.Constrain(value, inputs[0].DeclaredType) : value, instance);
    }

    private void Use(Routine routine, FunctionCall call)
    {
        Authorization.Check(plan, routine, call.IsStored);
        plan.CalledRoutines.Add(routine);
        plan.Objects.Add(new UsedObject(routine.Oid, routine.Schema, routine.Name, call.Name.Position));
    }

    private BoundRoutine BindAggregate(FunctionCall call, Scope scope)
    {
        CallBinder calls = new(plan, plan.Expressions);
        BoundExpression value = call.Over is null ? calls.BindAggregate(call, scope) : WindowBinder.Bind(plan, calls, call, scope);
        return new BoundRoutine(
            plan.FoldedAggregates.TryGetValue(value.Type, out (RoutineInstance Aggregate, UserAggregate.Functions Functions) folded)
                ? AggregateFoldNode.Bind(plan, folded.Aggregate, folded.Functions, value, scope) : value);
    }

    public (ResolvedFunction Function, BoundExpression[] Arguments)? TryResolveAggregate(FunctionCall call, BoundExpression[] arguments)
    {
        Routine[] aggregates = [.. plan.FindRoutines(call.Name).Where(static each => each.IsAggregate)];
        if (aggregates.Length == 0 || call.WithinGroup.Count > 0
            || new RoutineResolver(plan, call, arguments).Resolve(aggregates, new Scope(outer: null), out _) is not var (instance, inputs))
            return null;
        if (inputs.Length == 0 && !call.IsStar)
            throw new SqlException(
                SqlState.WrongObjectType, $"{call.Name}(*) must be used to call a parameterless aggregate function", call.Position);
        if (call.Over is not null && instance.Routine.FindPart("finalfunc_modify") is { Text: not "read_only" })
            throw new SqlException(
                SqlState.FeatureNotSupported, $"aggregate function {call.Name} does not support use as a window function");
        Use(instance.Routine, call);
        string key = RoutinePlan.KeyOf(instance, plan.Evaluation);
        if (!plan.UserAggregates.TryGetValue(key, out ResolvedFunction? function))
            plan.UserAggregates[key] = function = UserAggregate.Bind(plan, instance);
        return (function, inputs);
    }

    /// <summary>See <see cref="PlanContext.TryBindPart"/>.</summary>
    public BoundExpression? TryBindPart(RoutinePart part, BoundExpression[] arguments)
    {
        SqlType[] types = Array.ConvertAll(arguments, static argument => argument.Type);
        if (part.Oid == 0)
            return plan.Expressions.Call(OverloadResolver.ResolveFunction(FunctionCatalog.BuiltIn, part.Text, types, 0), arguments, 0);
        RoutineInstance instance = RoutineInstance.ForCall(plan.Catalog.Defined.Routines[part.Oid], plan.Catalog, arguments);
        plan.CalledRoutines.Add(instance.Routine);
        return TryBindInPlace(instance, [.. arguments.Select((each, i) => plan.Types.CastImplicitly(each, instance.Inputs[i]))]);
    }

    private FunctionValue? TryBindInPlace(RoutineInstance instance, BoundExpression[] inputs)
    {
        Routine routine = instance.Routine;
        if (routine.Extension is not null)
            return ExtensionCalls.Bind(plan.Catalog, instance, inputs);

        // As in PostgreSQL, an inlined body checks a constant only where it reads it, so nvl(email, '') works for a strict domain.
        int[] deferred = [.. Enumerable.Range(0, routine is { IsStrict: false, Library: null } ? inputs.Length : 0)
            .Where(i => inputs[i] is DomainValue { DeclaredType.IsDomain: true, Operands: [ConstantValue] }
                && PolymorphicTypes.Is(plan.Catalog.Types.Get(routine.InputTypes.ElementAt(i))))];
        BoundExpression? value = routine.Library is null ? GetExpression(instance, deferred) : ExtensionCalls.BindLibraryBody(routine);
        foreach (int i in value is null ? [] : deferred)
            inputs[i] = new DomainValue(inputs[i].DeclaredType, inputs[i].Operands[0], check: null);
        if (value is null && (routine.ReturnsSet || (routine.Volatility != Volatility.Immutable && !plan.RefusesSteps)
            || !SelfContainedRoutines.Include(routine, plan)))
            return null;
        CatalogImage catalog = plan.Catalog;
        FunctionBody body = value is not null ? Compute
            : (arguments, context) => RoutineCall.Compute(instance, catalog, [.. arguments], context);

        // VOLATILE is only the default, so an inlined body counts for what it is. PostgreSQL too lets an index use such a function.
        Volatility volatility = routine.Volatility == Volatility.Immutable || value is null || VolatilityCheck.IsVolatile(value)
            ? routine.Volatility : VolatilityCheck.IsImmutable(value) ? Volatility.Immutable : Volatility.Stable;
        SqlFunction function = new()
        {
            Name = routine.Name,
            Schema = routine.Schema,
            RoutineOid = routine.Oid,
            Arguments = instance.Inputs,
            ArgumentNames = routine.InputNames,
            EndsWithVariadicArray = routine.Parameters.Any(static each => each.Mode == ParameterMode.Variadic),
            Result = instance.Result,
            IsStrict = routine.IsStrict,
            Volatility = volatility,
            Dependence = plan.Evaluation.Host is not null ? SettingDependence.None
                : value is null ? SettingUse.OfText(instance, plan) : SettingUse.OfBody(value),
            Bind = _ => body,
        };
        return new FunctionValue(new ResolvedFunction(function, instance.Inputs, instance.Result), inputs);

        SqlValue Compute(ReadOnlySpan<SqlValue> arguments, EvaluationContext context)
        {
            StackGuard.Check();
            return value.Evaluate([.. arguments], EvaluationRun.Of(RoutinePlan.Enter(routine, context)));
        }
    }

    private BoundExpression? GetExpression(RoutineInstance instance, int[] deferred)
    {
        // The entry is null while the body is being bound, so a recursive call is not inlined.
        string key = RoutinePlan.KeyOf(instance, plan.Evaluation) + '\0' + string.Join(',', deferred);
        if (!plan.FunctionBodies.TryAdd(key, null))
            return plan.FunctionBodies[key];
        bool isPlain = !instance.Result.IsPseudo
            && instance.Routine is { IsProcedure: false, IsProcedural: false, ReturnsSet: false, IsSecurityDefiner: false, Settings: [] };
        return plan.FunctionBodies[key] = isPlain ? BindExpression(instance, deferred) : null;
    }

    private BoundExpression? BindExpression(RoutineInstance instance, int[] deferred)
    {
        try
        {
            if (SqlParser.Parse(instance.Routine.Body) is not [{ Statement: Query { With: null, Limit: null, Offset: null } query }]
                || query.Body is not SelectBody { Items: [var item], From: [], Where: null, Having: null, GroupBy: [], Into: null })
                return null;
            BoundExpression[]? arguments = deferred.Length == 0 ? null : [.. instance.Inputs.Select((type, i) => deferred.Contains(i)
                ? plan.Types.Domains.Constrain(new SlotValue(type.Base, TypeModifier.None, i), type)
                : new SlotValue(type, TypeModifier.None, i))];
            PlanContext inner = plan.CreateInner(RoutinePlan.Enter(instance.Routine, plan.Evaluation),
                RoutinePlan.CreateParameters(instance, areInRow: true, arguments));
            Scope scope = new(outer: null) { Calls = plan.RefusesSteps ? CallOrder.Plain : CallOrder.OutsideList };
            BoundExpression value = inner.Expressions.BindValue(item.Value, scope);

            // As in PostgreSQL, the cast of the result is no part of a stored body.
            using BindContext.SealScope ofResult = inner.Under(Seal.None);
            value = inner.Types.Assign(value, instance.Result, TypeModifier.None, 0);
            return scope.Subqueries.Count == 0 && !inner.Types.HasReadClock && (scope.Calls != CallOrder.PlainChange || plan.RefusesSteps)
                ? value : null;
        }
        catch (SqlException)
        {
            // The body cannot be inlined, for example because it has an aggregate. If it is invalid, the call reports the error.
            return null;
        }
    }

    private BoundExpression BindAsStep(RoutineInstance instance, BoundExpression[] inputs, Scope scope)
    {
        plan.CallsVolatileRoutine |= instance.Routine.Volatility == Volatility.Volatile;
        SqlType type = instance.Routine.ReturnsSet ? instance.Result.Base.Array : instance.Result;
        int slot = plan.Layout.Allocate();
        RoutineCallNode node = new(instance, plan.Catalog, inputs, slot);
        bool changesSettings = SettingRoutines.Include(instance.Routine, plan);
        if (changesSettings)
            OrderedCalls.NoteChange(plan, scope);
        bool isCorrelated = instance.Routine.Volatility == Volatility.Volatile || plan.ChangesSettings
            || inputs.Any(static input => SlotFinder.Any(input, static _ => true) || VolatilityCheck.IsVolatile(input));
        QueryPlan query = new(node, [new OutputColumn(instance.Routine.Name, new SlotValue(type, TypeModifier.None, slot))], isCorrelated);
        int result = plan.Layout.Allocate();
        scope.Subqueries.Add(new Subquery(SubqueryKind.Scalar, query, result)
        {
            Arguments = [.. inputs],
            IsStable = !node.IsVolatile,
            ChangesSettings = changesSettings,
        });
        return new RoutineValue(instance.Routine, inputs, new SlotValue(type, TypeModifier.None, result));
    }
}
