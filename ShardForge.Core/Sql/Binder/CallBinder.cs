using ShardForge.Sql.Binder.Aggregates;
using ShardForge.Sql.Binder.Expressions;
using ShardForge.Sql.Binder.Subqueries;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Syntax.Tree;
using ShardForge.Sql.Types;
using ShardForge.Sql.Types.Functions;
using ShardForge.Sql.Types.Json;
using ShardForge.Sql.Types.Overloads;

namespace ShardForge.Sql.Binder;

/// <summary>Binds function calls, aggregate calls, and SQL value functions such as <c>current_date</c>.</summary>
internal sealed class CallBinder(BindContext plan, ExpressionBinder expressions)
{
    public BoundExpression Bind(FunctionCall call, Scope scope)
    {
        if (call is { IsStored: false, Form: not XmlForm } && plan is { View: null, Parameters.Variables: null })
            SizeLimits.CheckArguments(call.Arguments.Count, call.Position);

        // In xmlforest(a), the element keeps its name when the column is renamed.
        if (call.Form is XmlForm { Keyword: "xmlforest" or "xmlattributes" })
        {
            plan.Names?.OutputNames.UnionWith(call.Arguments.Chunk(3)
                .Where(static each => each[1].Value is BooleanLiteral { Value: true }).Select(static each => each[2].Position));
        }

        if (call.Form is not (null or JsonAggregateForm))
            return BindWith(FormFunctions.Of(call.Form), call, scope);
        if (plan.TryBindRoutine(call, scope) is { } routine)
            return routine;
        if (FindRangeType(call) is { } range)
            return BindWith([RangeFunctions.ConstructorOf(range)], call, scope);

        // A dump with statistics has these calls after its data. False says that none were taken over, and ANALYZE gathers its own.
        if (call.Name is { Schema: null or "pg_catalog", Name: "pg_restore_relation_stats" or "pg_restore_attribute_stats" })
            return new ConstantValue(SqlTypes.Boolean, SqlValue.From(false));
        if (MissingFeatures.IsFunction(call.Name) && FunctionCatalog.BuiltIn.GetFunctions(call.Name.Name).Count == 0)
            throw SqlException.NotSupported($"Function {call.Name.Name}", call.Position);
        if (FunctionCatalog.BuiltIn.GetFunctions(call.Name.Name).Count == 0 && plan.Types.FindMissingMultirange(call.Name) is { } missing)
            throw missing;
        if (call.Name is { Schema: "information_schema", Name: ['_', 'p', 'g', '_', ..] })
            call = call with { Name = call.Name with { Schema = null } };
        if (call.Name.Schema is not (null or "pg_catalog") && !ExtensionResolver.HasAggregate(plan, call.Name))
            throw new SqlException(SqlState.UndefinedFunction, $"function {call.Name}() does not exist", call.Position);
        call = NamedArguments.Arrange(call);
        FunctionKind kind = FunctionCatalog.BuiltIn.GetFunctions(call.Name.Name) is [var first, ..] ? first.Kind : FunctionKind.Scalar;
        if (call.Over is not null)
            return WindowBinder.Bind(plan, this, call, scope);
        if (kind == FunctionKind.Aggregate || (call.WithinGroup.Count > 0 && HypotheticalRank.Has(call.Name.Name)))
            return BindAggregate(call, scope);
        if (kind == FunctionKind.Window)
            throw new SqlException(SqlState.WrongObjectType, $"window function {call.Name.Name} requires an OVER clause", call.Position);
        if (kind == FunctionKind.Set)
            return plan.BindSetCall(call, scope);
        if (call.IsStar || call.IsDistinct || call.Filter is not null || call.OrderBy.Count > 0 || call.WithinGroup.Count > 0)
        {
            throw new SqlException(SqlState.WrongObjectType,
                $"{DescribeClause(call)} specified, but {call.Name.Name} is not an aggregate function", call.Position);
        }

        BoundExpression[] arguments = [.. call.Arguments.Select(argument => expressions.Bind(argument.Value, scope))];
        RowMarks.CheckCall(plan, call, arguments);
        if (plan.TryBindWaitingCall(call, arguments, scope) is { } waiting)
            return waiting;
        if (call.Name.Name == "pg_typeof" && plan.Written is null && arguments is [{ DeclaredType: var declared }]
            && (declared.Parent is not null || arguments[0] is ConstantValue))
            return new ConstantValue(SqlTypes.RegType, SqlValue.From((long)declared.Oid));
        if (call.Name.Name == "pg_collation_for" && arguments is [{ Type.Category: TypeCategory.Unknown }])
            return new ConstantValue(SqlTypes.Text, SqlValue.Null);
        if (call.IsVariadic)
            return BindVariadic(call, arguments);
        if (AttributeNotation.FindField(plan, call, arguments) is { } field)
            return field;
        if (arguments.Length == 1 && FunctionCatalog.BuiltIn.GetFunctions(call.Name.Name).All(static each => each.Arguments.Count > 1)
            && SqlTypes.TryGet(call.Name.Name, out SqlType? type) && !type.IsPseudo)
        {
            // A type name called with one argument, as in date(x), is a cast.
            return plan.Types.Cast(arguments[0], new TypeReference(call.Position, call.Name, [], 0) { IsStored = call.IsStored });
        }

        BoundExpression value = expressions.Call(
            OverloadResolver.ResolveFunction(FunctionCatalog.BuiltIn, call.Name.Name,
                Array.ConvertAll(arguments, static argument => argument.Type), call.Position),
            arguments, call.Position);
        return JsonRecords.Populates(call.Name.Name) ? plan.Types.Domains.Constrain(value, arguments[0].DeclaredType) : value;
    }

    /// <summary>Returns the user-defined range type whose constructor is called, or null.</summary>
    private SqlType? FindRangeType(FunctionCall call) =>
        call is { Arguments.Count: 2 or 3, Over: null, Filter: null, IsDistinct: false, IsVariadic: false, OrderBy: [], WithinGroup: [] }
        && (call.Name.Schema is not null || FunctionCatalog.BuiltIn.GetFunctions(call.Name.Name).Count == 0)
        && plan.Catalog.Types.Find(call.Name, plan.SchemasOf(call.Name)) is { IsUserDefined: true, RangeElement: not null }
            ? plan.Types.Resolve(new TypeReference(call.Position, call.Name, [], 0) { IsStored = call.IsStored }) : null;

    /// <summary>Binds a call of a scalar function that is not in the catalog of functions.</summary>
    private BoundExpression BindWith(IReadOnlyList<SqlFunction> overloads, FunctionCall call, Scope scope)
    {
        BoundExpression[] arguments = [.. call.Arguments.Select(argument => expressions.Bind(argument.Value, scope))];
        SqlType[] types = Array.ConvertAll(arguments, static argument => argument.Type);
        if (call.Form is JsonBuildForm { InfersType: true } form && types.Contains(SqlTypes.Jsonb))
            overloads = FormFunctions.Of(form with { IsJsonb = true });
        if (call.Form is JsonTestForm or JsonInputForm && !types[0].IsString && types[0] != SqlTypes.Unknown
            && !overloads.Any(each => each.Arguments[0] == types[0]))
        {
            throw new SqlException(SqlState.DatatypeMismatch, $"cannot read a value of type {types[0]} as JSON", call.Position);
        }

        return expressions.Call(
            OverloadResolver.ResolveFunction(overloads, call.Name.Name, types, call.Position), arguments, call.Position);
    }

    private VariadicValue BindVariadic(FunctionCall call, BoundExpression[] arguments)
    {
        SqlFunction? function = FunctionCatalog.BuiltIn.GetFunctions(call.Name.Name)
            .FirstOrDefault(function => function.IsVariadic && function.Arguments.Count == arguments.Length);
        if (function is null)
        {
            string types = string.Join(", ", arguments.Select(static argument => argument.Type));
            throw new SqlException(SqlState.UndefinedFunction, $"function {call.Name}({types}) does not exist", call.Position);
        }

        for (int i = 0; i < arguments.Length; i++)
            arguments[i] = plan.Types.CastImplicitly(arguments[i], function.Arguments[i], call.Arguments[i].Position);
        plan.HasCorrectedResults |= plan.OnlyBinds && CorrectedResults.AreOf(function, arguments);
        return arguments[^1].Type.IsArray
            ? new VariadicValue(CollationBinder.Apply(new(function, function.Arguments, function.Result), arguments, call.Position),
                arguments)
            : throw new SqlException(SqlState.DatatypeMismatch, "VARIADIC argument must be an array", call.Arguments[^1].Position);
    }

    private static string DescribeClause(FunctionCall call) => call switch
    {
        { IsStar: true } => "(*)",
        { IsDistinct: true } => "DISTINCT",
        { Filter: not null } => "FILTER",
        { WithinGroup.Count: > 0 } => "WITHIN GROUP",
        _ => "ORDER BY",
    };

    /// <summary>
    /// Binds an aggregate call. The aggregation operator stores the result in a slot of the row, and the returned expression reads that
    /// slot.
    /// </summary>
    public SlotValue BindAggregate(FunctionCall call, Scope scope)
    {
        StackGuard.Check();
        AggregateLevel level = new(scope);
        int firstInner = scope.Subqueries.Count;
        (AggregateCall aggregate, SqlType type) = BindAggregateCall(call, scope);
        List<Subquery> inner = scope.Subqueries[firstInner..];
        scope.Subqueries.RemoveRange(firstInner, inner.Count);
        if (level.TakeOuter() is { } outer)
        {
            // Subqueries in the arguments read their outer references before the rows are grouped.
            int firstReference = outer.InnerReferences.Count;
            SlotValue result = plan.TryReplan() ? BindAggregate(call, outer) : throw StackGuard.TooDeep();
            outer.InnerReferences.RemoveRange(firstReference, outer.InnerReferences.Count - firstReference);
            return scope.Refer(outer, result);
        }

        if (scope.Aggregates is not { } list)
            throw new SqlException(SqlState.GroupingError, "aggregate functions are not allowed here", call.Position);
        BoundExpression[] direct = [.. aggregate.Arguments.Take(call.WithinGroup.Count > 0 ? call.Arguments.Count : 0)];
        if (scope.Groups is { Sets: not null } && SlotFinder.All(direct).Any())
            throw SqlException.NotSupported("A column as a direct argument of an aggregate over grouping sets", call.Position);
        list.DirectArguments.AddRange(direct);
        list.AddSubqueries(inner);
        return new SlotValue(type, TypeModifier.None, list.Add(aggregate));
    }

    private (AggregateCall Call, SqlType Type) BindAggregateCall(FunctionCall call, Scope scope)
    {
        // The arguments see the rows before grouping, and must not contain another aggregate.
        (AggregateList? list, WindowList? windows, SetReturningCallList? sets, GroupList? groups) =
            (scope.Aggregates, scope.Windows, scope.SetFunctions, scope.Groups);
        (scope.Aggregates, scope.Windows, scope.SetFunctions, scope.Groups) = (null, null, null, null);
        try
        {
            int firstStep = scope.Subqueries.Count;

            // The WITHIN GROUP sort expressions follow the direct arguments.
            BoundExpression[] arguments = [.. call.Arguments.Select(argument => argument.Value).Concat(
                call.WithinGroup.Select(static item => item.Value)).Select(value => expressions.Bind(value, scope))];
            bool isHypothetical = HypotheticalRank.Has(call.Name.Name);
            (ResolvedFunction function, arguments) = isHypothetical ? BindHypothetical(call, arguments) : BindArguments(call, arguments);
            CheckOrderedSet(call);
            SortKey[] order = [.. call.OrderBy.Select(item =>
                    SortKeyBinder.Bind(plan, item, expressions.BindOnce(item.Value, scope, key => Array.Find(arguments, key.Matches)))),
                .. call.WithinGroup.Select((item, i) => SortKeyBinder.Bind(plan, item, arguments[call.Arguments.Count + i]))];
            if (call.IsDistinct)
                CheckDistinct(call, arguments, order);

            // PostgreSQL implements DISTINCT by sorting, which is visible in the order of array_agg and string_agg.
            if (call.IsDistinct && order.Length == 0 && call.Name.Name != "count" && arguments is [{ Type.Format.HasOrder: true }, ..])
                order = [new SortKey(arguments[0], IsDescending: false, IsNullsFirst: false)];
            AggregateCall aggregate = new()
            {
                Function = function.Function,
                Create = isHypothetical
                    ? () => new HypotheticalRank(call.Name.Name, order) : function.Function.BindAggregate!(function.Arguments),
                Arguments = arguments,
                IsDistinct = call.IsDistinct,
                Filter = BindFilter(call, scope, firstStep),
                OrderBy = order,
                Slot = plan.Layout.Allocate(),
            };
            return (aggregate, function.Result);
        }
        finally
        {
            (scope.Aggregates, scope.Windows, scope.SetFunctions, scope.Groups) = (list, windows, sets, groups);
        }
    }

    /// <summary>Binds FILTER. The steps of the arguments start at <paramref name="firstStep"/>, and run only for rows that pass.</summary>
    public BoundExpression? BindFilter(FunctionCall call, Scope scope, int firstStep) => call.Filter is not { } filter ? null
        : new BranchGuards(plan, scope).BindAfter(firstStep, () => expressions.BindCondition(filter, scope, "FILTER"));

    private static void CheckDistinct(FunctionCall call, BoundExpression[] arguments, SortKey[] order)
    {
        for (int i = 0; i < call.OrderBy.Count; i++)
        {
            // A string literal in ORDER BY is still untyped, so it does not match an argument that looks the same.
            if (call.OrderBy[i].Value is StringLiteral
                || !Array.Exists(arguments, argument => IsSame(Strip(argument), Strip(order[i].Value))
                    || (argument is CastValue { Operand: var padded } && padded.Type == SqlTypes.Char && padded.Matches(order[i].Value))))
            {
                throw new SqlException(SqlState.InvalidColumnReference,
                    "in an aggregate with DISTINCT, ORDER BY expressions must appear in argument list", call.OrderBy[i].Position);
            }
        }

        // Constant folding removes casts between string types, so string constants are compared by their text.
        static bool IsSame(BoundExpression left, BoundExpression right) => left.Matches(right)
            || (left is ConstantValue { Type.IsString: true, Value: var one }
                && right is ConstantValue { Type.IsString: true, Value: var other }
                && (one.IsNull || other.IsNull ? one.IsNull == other.IsNull : one.Text == other.Text));

        static BoundExpression Strip(BoundExpression value) => value is CastValue { IsRelabelling: true } cast ? Strip(cast.Operands[0])
            : value;
    }

    private static void CheckOrderedSet(FunctionCall call)
    {
        bool takesOrder = call.Name.Name is "percentile_cont" or "percentile_disc" or "mode" || HypotheticalRank.Has(call.Name.Name);
        if (takesOrder == call.WithinGroup.Count > 0)
            return;
        throw new SqlException(SqlState.WrongObjectType, takesOrder
            ? $"WITHIN GROUP is required for ordered-set aggregate {call.Name.Name}"
            : $"{call.Name.Name} is not an ordered-set aggregate, so it cannot have WITHIN GROUP", call.Position);
    }

    /// <summary>
    /// Binds a hypothetical-set aggregate such as <c>rank(3) within group (order by a)</c>. Each direct argument and the sort expression at
    /// the same position are cast to their common type.
    /// </summary>
    private (ResolvedFunction Function, BoundExpression[] Arguments) BindHypothetical(FunctionCall call, BoundExpression[] arguments)
    {
        int count = call.WithinGroup.Count;
        if (call.Arguments.Count != count)
        {
            string types = string.Join(", ", arguments.Select(static argument => argument.Type));
            throw new SqlException(SqlState.UndefinedFunction, $"function {call.Name}({types}) does not exist", call.Position);
        }

        BoundExpression[] cast = [.. arguments];
        for (int i = 0; i < count; i++)
        {
            SqlType common = CommonType.Require("WITHIN GROUP", [arguments[i].Type, arguments[i + count].Type], call.Position);
            cast[i] = plan.Types.CastImplicitly(arguments[i], common, call.Position);
            cast[i + count] = plan.Types.CastImplicitly(arguments[i + count], common, call.Position);
        }

        SqlFunction function = FunctionCatalog.BuiltIn.GetFunctions(call.Name.Name)[0];
        return (new ResolvedFunction(function, [], function.Result), cast);
    }

    /// <summary>Resolves the overload, and casts the arguments to its parameter types.</summary>
    public (ResolvedFunction Function, BoundExpression[] Arguments) BindArguments(FunctionCall call, BoundExpression[] arguments)
    {
        if (call.Name.Name == "count" && arguments.Length == 0 && !call.IsStar)
        {
            throw new SqlException(SqlState.WrongObjectType, "count(*) must be used to call a parameterless aggregate function",
                call.Position);
        }

        if (call.Form is JsonAggregateForm && Array.Exists(arguments, static argument => argument.Type == SqlTypes.Jsonb))
            call = call with { Name = call.Name with { Name = call.Name.Name.Insert("json".Length, "b") } };
        if (plan.TryResolveAggregate(call, arguments) is { } defined)
            return defined;
        ResolvedFunction function =
            ExtensionResolver.ResolveAggregate(plan, call, Array.ConvertAll(arguments, static argument => argument.Type));
        (function, arguments) = PolymorphicDomains.Apply(plan, function, arguments);
        BoundExpression[] cast =
            [.. arguments.Select((argument, i) => plan.Types.CastImplicitly(argument, function.Arguments[i], call.Position))];
        return (CollationBinder.Apply(ExpressionBinder.WithActualTypes(function, cast), cast, call.Position), cast);
    }

    public static BoundExpression BindSessionValue(SqlValueFunction value)
    {
        int precision = value.Precision ?? TypeModifier.None;
        return value.Kind switch
        {
            SessionValueKind.CurrentTimestamp =>
                new ContextValue(SqlTypes.TimestampTz, precision, "now", static context => SqlValue.From(context.TransactionStart))
                {
                    IsTime = true,
                },
            SessionValueKind.LocalTimestamp => FromNow(SqlTypes.Timestamp, precision),
            SessionValueKind.CurrentDate => FromNow(SqlTypes.Date, TypeModifier.None),
            SessionValueKind.LocalTime => FromNow(SqlTypes.Time, precision),
            SessionValueKind.CurrentTime => FromNow(SqlTypes.TimeTz, precision),
            SessionValueKind.CurrentCatalog => Named(static context => context.DatabaseName),
            SessionValueKind.SessionUser => Named(static context => context.SessionUserName),
            SessionValueKind.CurrentSchema => Named(static context => context.CurrentSchema),
            _ => Named(static context => context.UserName),
        };

        ContextValue Named(Func<EvaluationContext, string?> read) =>
            new(SqlTypes.Name, TypeModifier.None, value.Kind.ToString(), context => Cell.Text(read(context)));
    }

    /// <summary>Returns the transaction's start time as a value of <paramref name="type"/>, in the session's time zone.</summary>
    private static ContextValue FromNow(SqlType type, int precision)
    {
        if (!CastTable.TryFind(SqlTypes.TimestampTz, type, CastContext.Explicit, out SqlCast? cast))
            throw CastErrors.CannotCast(SqlTypes.TimestampTz, type, 0);
        return new ContextValue(type, precision, type.Name, context => cast.Body!([SqlValue.From(context.TransactionStart)], context))
        {
            IsTime = true,
        };
    }
}
