using System.Globalization;
using ShardForge.Sql.Binder.Aggregates;
using ShardForge.Sql.Binder.Expressions;
using ShardForge.Sql.Binder.Subqueries;
using ShardForge.Sql.Catalog.Sessions;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Syntax.Tree;
using ShardForge.Sql.Types;
using ShardForge.Sql.Types.Collating;
using ShardForge.Sql.Types.Formats;
using ShardForge.Sql.Types.Hstores;
using ShardForge.Sql.Types.Overloads;

namespace ShardForge.Sql.Binder;

/// <summary>Turns an expression's syntax tree into a bound expression: resolves names, operators and types, from the leaves up.</summary>
internal sealed class ExpressionBinder
{
    private readonly BindContext _plan;
    private readonly CallBinder _calls;

    // A condition that the planner splits into conjuncts. It decides their order, so they do not guard each other.
    private Expression? _split;

    public ExpressionBinder(BindContext plan)
    {
        _plan = plan;
        _calls = new CallBinder(plan, this);
    }

    private TypeBinder Types => _plan.Types;

    /// <summary>Binds a boolean condition, as in WHERE, ON, HAVING or CHECK.</summary>
    public BoundExpression BindCondition(Expression expression, Scope scope, string clause) =>
        BindCondition(expression, scope, clause, isSplit: clause is "WHERE" or "JOIN/ON" or "POLICY");

    public BoundExpression BindCondition(Expression expression, Scope scope, string clause, bool isSplit)
    {
        _split = isSplit ? expression : null;
        return Types.ToBoolean(Bind(expression, scope), clause, expression.Position);
    }

    /// <summary>Binds an expression whose context does not supply a type. An untyped literal or parameter gets its default type.</summary>
    public BoundExpression BindValue(Expression expression, Scope scope) => Types.ResolveUnknown(Bind(expression, scope));

    public BoundExpression[] BindAll(IReadOnlyList<Expression> expressions, Scope scope)
    {
        BoundExpression[] bound = new BoundExpression[expressions.Count];
        for (int i = 0; i < bound.Length; i++)
            bound[i] = Bind(expressions[i], scope);
        return bound;
    }

    /// <summary>
    /// Binds an expression. Its type may still be <see cref="SqlTypes.Unknown"/>, in which case the context determines the type.
    /// </summary>
    public BoundExpression Bind(Expression expression, Scope scope)
    {
        using BindContext.SealScope stored = _plan.Under(expression.Seal ?? _plan.ExpressionSeal);
        using Interrupts.Scope interrupts = Interrupts.Watch(_plan.Evaluation.GetCancellation());
        using CastTable.Scope casts = CastTable.Include(_plan.Operators.ImplicitCasts);
        StackGuard.Check();
        int firstSubquery = scope.Subqueries.Count;
        BoundExpression bound = OrderedCalls.Place(_plan, scope, BindAsWritten(expression, scope));
        _plan.Written?.Syntax.TryAdd(bound, expression);
        if (expression is FunctionCall ? VolatilityCheck.IsVolatile(bound) || scope.Subqueries is [.., { IsVolatileCall: true }]
            : bound is FunctionValue { Function.Volatility: Volatility.Volatile })
        {
            _plan.SideEffects++;
        }

        if (scope.Groups?.Replace(bound) is not { } grouped || grouped == bound)
            return bound;

        // The expression repeats a GROUP BY key, so its value comes from the group. The subqueries that were just bound for it are
        // dropped.
        scope.Subqueries.RemoveRange(firstSubquery, scope.Subqueries.Count - firstSubquery);
        return grouped;
    }

    /// <summary>
    /// Binds a key. If it is volatile and <paramref name="findSame"/> knows an equal expression, that one is returned, so that it is
    /// computed once.
    /// </summary>
    public BoundExpression BindOnce(Expression key, Scope scope, Func<BoundExpression, BoundExpression?> findSame)
    {
        int firstSubquery = scope.Subqueries.Count;
        BoundExpression bound = BindValue(key, scope);
        if (!VolatilityCheck.MayDiffer(bound) || findSame(bound) is not { } same)
            return bound;
        scope.Subqueries.RemoveRange(firstSubquery, scope.Subqueries.Count - firstSubquery);
        return same;
    }

    private BoundExpression BindAsWritten(Expression expression, Scope scope) => expression switch
    {
        ColumnReference column => RuleRow.TryBind(_plan, column, scope) ?? BindName(column, scope)
            ?? AttributeNotation.TryBind(_plan, column, scope) ?? throw scope.Missing(column.Parts, column.Position),
        AllColumns all => new RowBinder(_plan).TryBindWhole(all.Qualifier, all.Position, scope, hasStar: true)
            ?? BindVariable(all.Qualifier, all.Position)
            ?? throw scope.Missing([.. all.Qualifier, "*"], all.Position),
        AllFields all => Bind(all.Operand, scope),
        ParameterReference parameter when Block is not null => BindVariable([$"${parameter.Number}"], parameter.Position)
            ?? throw new SqlException(SqlState.UndefinedParameter, $"there is no parameter ${parameter.Number}", parameter.Position),
        ParameterReference parameter => BindParameter(parameter.Number, parameter.Position),
        NamedParameter parameter => BindParameter(_plan.Parameters.NumberOf(parameter.Name, parameter.Position), parameter.Position),
        StringLiteral literal => new ConstantValue(SqlTypes.Unknown, SqlValue.From(literal.Value))
        {
            Position = literal.Position,
            IsStored = literal.IsStored,
        },
        NumberLiteral literal => BindNumber(literal),
        NullLiteral => new ConstantValue(SqlTypes.Unknown, SqlValue.Null),
        BooleanLiteral literal => new ConstantValue(SqlTypes.Boolean, SqlValue.From(literal.Value)),
        CastExpression cast => BindCast(cast, scope),
        BinaryOperation or BetweenExpression when PageRanges.TryBind(expression, scope, this) is { } range => range,
        BinaryOperation operation => BindOperator(operation, scope),
        UnaryOperation operation => Operate(operation.Operator, null, Bind(operation.Operand, scope)),
        AndExpression and => Types.Fold(new LogicValue(isAnd: true, BindAnd(and, scope))),
        OrExpression or => Types.Fold(new LogicValue(isAnd: false, BindOr(or, scope))),
        NotExpression not => new NotValue(BindCondition(not.Operand, scope, "NOT")),
        NullTest test => new NullTestValue(BindValue(test.Operand, scope), test.IsNegated),
        BooleanTest test => new BooleanTestValue(BindCondition(test.Operand, scope, NameOf(test)), test.Value, test.IsNegated),
        DistinctTest test => BindDistinct(test, scope),
        BetweenExpression between => new RowComparisons(_plan).TryBindBetween(between, scope)
            ?? SharedOperand.Bind(Bind(between.Operand, scope), value => BindBetween(between, value, scope)),
        InList list => BindInList(list, scope),
        ArrayComparison comparison => CompareWithArray(comparison, Bind(comparison.Left, scope), Bind(comparison.Array, scope)),
        CaseExpression @case => WithoutSets(scope, () => @case.Operand is null ? BindCase(@case, operand: null, scope)
            : SharedOperand.Bind(BindValue(@case.Operand, scope), operand => BindCase(@case, operand, scope))),
        CoalesceExpression coalesce => WithoutSets(scope, () => BindCoalesce(coalesce, scope)),
        NullIfExpression nullIf => SharedOperand.Bind(Bind(nullIf.Left, scope), left => BindNullIf(nullIf, left, scope)),
        GreatestLeastExpression extreme => BindExtreme(extreme, scope),
        ArrayConstructor array => BindArray(array, scope),
        ArrayElement or ArraySlice => new SubscriptBinder(_plan).Bind(expression, scope),
        FieldSelection selection => new RowBinder(_plan).BindSelection(selection, scope),
        BitStringLiteral bits => new ConstantValue(SqlTypes.Bit, BitFormat.Parse(bits)),
        RowConstructor row => new RowBinder(_plan).Bind(row, scope),
        CollateExpression collate => BindCollate(collate, scope),
        SqlValueFunction value => CallBinder.BindSessionValue(value),
        FunctionCall { Name: { Schema: null, Name: "merge_action" }, Arguments: [] } when _plan.MergeAction is var (owner, action) =>
            scope.Refer(owner, action),
        FunctionCall call => _calls.Bind(_plan.Parameters.ResolveVoid(call), scope),
        GroupingCall grouping => BindGrouping(grouping, scope),
        DefaultValue => throw new SqlException(SqlState.SyntaxError, "DEFAULT is not allowed in this context", expression.Position),
        _ => _plan.TryBindSubquery(expression, scope)
            ?? throw SqlException.NotSupported(expression.GetType().Name, expression.Position),
    };

    private static string NameOf(BooleanTest test) =>
        $"IS {(test.IsNegated ? "NOT " : "")}{(test.Value is { } value ? value ? "TRUE" : "FALSE" : "UNKNOWN")}";

    // ---- values

    /// <summary>Resolves a name as a column, then as a whole-row reference to a table, and then as a routine variable.</summary>
    private BoundExpression? BindName(ColumnReference name, Scope scope)
    {
        if (name is { IsStored: false, Parts: [var database, var schema, var table, _] } && _plan is { View: null, IsInStoredText: false })
            _plan.Evaluation.RequireOwnDatabase(new ObjectName(name.Position, schema, table) { Catalog = database });
        VariableConflict conflict = !name.IsStored && Block is { } block && block.Find(name.Parts, isRequired: false) is not null
            ? block.Conflict : VariableConflict.UseColumn;
        BoundExpression? column = conflict == VariableConflict.UseVariable ? null
            : SystemColumns.TryBind(_plan, name, scope) ?? scope.TryResolve(name, _plan.Names)
                ?? new RowBinder(_plan).TryBindWhole(name.Parts, name.Position, scope);
        if (column is null)
            return name.IsStored ? null : BindVariable(name.Parts, name.Position);
        return conflict == VariableConflict.UseColumn ? column
            : throw new SqlException(
                SqlState.AmbiguousColumn, $"column reference \"{string.Join('.', name.Parts)}\" is ambiguous", name.Position)
            {
                Detail = "It could refer to either a PL/pgSQL variable or a table column.",
            };
    }

    private IVariableScope? Block => _plan is { View: null, IsInStoredText: false } ? _plan.Parameters.Variables?.Block : null;

    private BoundExpression? BindVariable(IReadOnlyList<string> parts, int position)
    {
        if (parts.Count == 0 || (Block?.Find(parts, isRequired: true) ?? FindParameter(parts, position)) is not (int number, int length))
            return null;
        BoundExpression value = BindParameter(number, position);
        for (int i = length; i < parts.Count; i++)
            value = new RowBinder(_plan).BindField(value, parts[i], position, offset: 2 * i);
        return value;
    }

    private (int Number, int Parts)? FindParameter(IReadOnlyList<string> parts, int position)
    {
        if (_plan.Parameters.Variables is not { } variables)
            return null;
        int first = parts.Count > 1 && parts[0] == variables.Qualifier && variables.ContainsKey(parts[1]) ? 1 : 0;
        if (!variables.TryGetValue(parts[first], out int number))
            return null;
        if (parts.Count == 1)
            _plan.Names?.Parameters[position] = number;
        else if (first > 0)
            _plan.Names?.RoutineNames.Add(position);
        return (number, first + 1);
    }

    private BoundExpression BindParameter(int number, int position)
    {
        SqlType type = _plan.Parameters.TypeOf(number, position);
        if (_plan.Parameters.Arguments is { } arguments)
            return arguments[number - 1];

        // A prepared statement may know a user-defined type from an older catalog.
        if (type.IsUserDefined)
            _plan.Parameters.SetInferredType(number - 1, type = _plan.Catalog.Types.Get(type.Oid).WithOwn(type.OwnCollation));
        return !_plan.Parameters.AreUnchecked || !type.IsUserDefined ? Read(type)
            : Types.Domains.Constrain(Types.Assign(Read(type.Base), type.Base, type.ModifierOr(TypeModifier.None), position), type);

        BoundExpression Read(SqlType given) => _plan.Parameters.Variables is { AreInRow: true }
            ? new SlotValue(given, TypeModifier.None, number - 1) : new ParameterValue(given, number - 1);
    }

    private static ConstantValue BindNumber(NumberLiteral literal)
    {
        if (long.TryParse(literal.Text, NumberStyles.AllowLeadingSign, CultureInfo.InvariantCulture, out long value))
            return new ConstantValue(value is >= int.MinValue and <= int.MaxValue ? SqlTypes.Int4 : SqlTypes.Int8, SqlValue.From(value));
        return new ConstantValue(SqlTypes.Numeric, SqlTypes.Numeric.Format.Parse(literal.Text, EvaluationContext.Default));
    }

    private BoundExpression BindCast(CastExpression cast, Scope scope)
    {
        // COLLATE gives an untyped parameter no type, so the parameter is read as the domain, and is not cut to its length.
        if (cast.Operand is CollateExpression { Operand: ParameterReference or NamedParameter } collate
            && Types.Resolve(cast.Type) is { Parent: not null, IsCollatable: true }
            && Bind(collate.Operand, scope).Type == SqlTypes.Unknown)
        {
            return BindCollate(collate with { Operand = cast with { Operand = collate.Operand } }, scope);
        }

        BoundExpression operand = cast.Operand is ArrayConstructor { Elements.Count: > 0 } array
            && Types.Resolve(cast.Type) is { Base: { IsArray: true } type } declared
            ? BindArray(array, declared,
                type == SqlTypes.Interval.Array ? declared.ModifierOr(TypeModifier.Encode(type, cast.Type)) : TypeModifier.None, scope)
            : Bind(cast.Operand, scope);
        try
        {
            return Types.Cast(operand, cast.Type);
        }
        catch (SqlException error)
        {
            throw error.At(cast.Operand is StringLiteral ? cast.Operand.Position : cast.Position);
        }
    }

    private BoundExpression BindCollate(CollateExpression collate, Scope scope)
    {
        BoundExpression operand = Types.ResolveUnknown(Bind(collate.Operand, scope));
        SqlType type = CollationBinder.Collate(_plan, operand.Type, collate.Collation, isExplicit: true);
        return CollationBinder.Relabel(operand, type.Collation, isExplicit: true);
    }

    /// <summary>
    /// Binds GROUPING(). Like an aggregate, the call belongs to the innermost query whose columns its arguments reference.
    /// </summary>
    private BoundExpression BindGrouping(GroupingCall grouping, Scope scope)
    {
        StackGuard.Check();
        AggregateLevel level = new(scope);
        (GroupList? groups, int firstInner) = (scope.Groups, scope.Subqueries.Count);
        scope.Groups = null;
        BoundExpression[] arguments = BindAll(grouping.Arguments, scope);
        scope.Groups = groups;
        scope.Subqueries.RemoveRange(firstInner, scope.Subqueries.Count - firstInner);
        if (level.TakeOuter() is { } outer)
        {
            if (outer.Groups is { Sets: not null } sets)
                scope.Refer(outer, new SlotValue(SqlTypes.Int4, TypeModifier.None, sets.SetSlot));
            return BindGrouping(grouping, outer);
        }

        if (scope.Aggregates is null)
            throw new SqlException(SqlState.GroupingError, "grouping operations are not allowed here", grouping.Position);
        scope.AsksForGrouping = true;
        return groups?.BindGrouping(grouping, arguments) ?? new ConstantValue(SqlTypes.Int4, SqlValue.From(0L));
    }

    // ---- operators

    private BoundExpression BindOperator(BinaryOperation operation, Scope scope) => RowComparisons.AreRows(operation.Left, operation.Right)
        ? new RowComparisons(_plan).BindOperator(operation, scope)
        : Operate(operation.Operator, Bind(operation.Left, scope), Bind(operation.Right, scope));

    public BoundExpression Operate(OperatorName name, BoundExpression? left, BoundExpression right)
    {
        (left, right) = (left is null ? null : Types.WithInferredType(left), Types.WithInferredType(right));
        BoundExpression[] operands = left is null ? [right] : [left, right];
        ResolvedFunction resolved = ExtensionResolver.ResolveOperator(_plan, name, left?.Type, right.Type, operands);
        for (int i = 0; left is not null && i < 2; i++)
            operands[i] = RowMarks.Guard(_plan, i == 0 ? right : left, name, operands[i], resolved.Arguments[i]);
        BoundExpression value = Call(resolved, operands, name.Position);
        return HstoreFunctions.Populates(resolved.Function.Extension, name.Symbol)
            ? Types.Domains.Constrain(value, left!.DeclaredType) : value;
    }

    public BoundExpression Equal(BoundExpression left, BoundExpression right, int position) =>
        Operate(new OperatorName(position, null, "="), left, right);

    public BoundExpression Call(ResolvedFunction resolved, BoundExpression[] arguments, int position)
    {
        (resolved, arguments) = PolymorphicDomains.Apply(_plan, resolved, arguments);
        BoundExpression[] cast = new BoundExpression[arguments.Length];
        for (int i = 0; i < cast.Length; i++)
            cast[i] = Types.CastImplicitly(arguments[i], resolved.Arguments[i], position);
        for (int i = 0; _plan.Written is { } written && i < cast.Length; i++)
        {
            if (resolved.Arguments[i] == SqlTypes.Any && arguments[i].Type == SqlTypes.Unknown)
                written.Untyped.Add(cast[i]);
        }

        _plan.HasCorrectedResults |= _plan.OnlyBinds && CorrectedResults.AreOf(resolved.Function, cast);
        return Types.Fold(new FunctionValue(CollationBinder.Apply(WithActualTypes(resolved, cast), cast, position), cast));
    }

    /// <summary>Replaces each parameter of the pseudo-type "any" with the type of the actual argument.</summary>
    public static ResolvedFunction WithActualTypes(ResolvedFunction resolved, BoundExpression[] arguments) =>
        !resolved.Arguments.Contains(SqlTypes.Any) ? resolved
        : resolved with { Arguments = [.. resolved.Arguments.Select((type, i) => type == SqlTypes.Any ? arguments[i].Type : type)] };

    private BoundExpression[] BindAnd(AndExpression and, Scope scope) => ReferenceEquals(and, _split)
        ? [.. and.Operands.Select(operand => BindCondition(operand, scope, "AND", isSplit: true))]
        : new BranchGuards(_plan, scope).BindInTurn(and.Operands, operand => BindCondition(operand, scope, "AND"), BranchGuards.IsNotFalse);

    private BoundExpression[] BindOr(OrExpression or, Scope scope)
    {
        (int firstStep, Expression? factored) = (scope.Subqueries.Count, ReferenceEquals(or, _split) ? or.Operands[0] : null);
        BoundExpression[] branches = new BranchGuards(_plan, scope).BindInTurn(or.Operands,
            operand => BindCondition(operand, scope, "OR", isSplit: ReferenceEquals(operand, factored)), BranchGuards.IsNotTrue);
        if (factored is not null && scope.Subqueries.Count > firstStep)
            new BranchGuards(_plan, scope).GuardConjuncts(branches, firstStep);
        return branches;
    }

    private BoundExpression BindDistinct(DistinctTest test, Scope scope) => test is { Left: RowConstructor, Right: RowConstructor }
        ? new RowComparisons(_plan).BindDistinct(test, scope) : Distinguish(test, Bind(test.Left, scope), Bind(test.Right, scope));

    /// <summary>Builds IS [NOT] DISTINCT FROM. A test against a bare NULL needs no equality operator.</summary>
    public BoundExpression Distinguish(DistinctTest test, BoundExpression left, BoundExpression right) =>
        SharedOperand.Bind([left, right], both =>
        {
            bool hasNull = Array.Exists(both, static each => each is ConstantValue { Value.IsNull: true } && each.Type == SqlTypes.Unknown);
            BoundExpression equality =
                hasNull ? new ConstantValue(SqlTypes.Boolean, SqlValue.Null) : Equal(both[0], both[1], test.Position);
            return new DistinctTestValue(Types.ResolveUnknown(both[0]), Types.ResolveUnknown(both[1]), equality, test.IsNegated);
        });

    private BoundExpression BindBetween(BetweenExpression between, BoundExpression value, Scope scope)
    {
        (BoundExpression low, BoundExpression high) = (Bind(between.Low, scope), Bind(between.High, scope));
        return ExpandBetween(between, (symbol, isHigh) =>
            Operate(new OperatorName(between.Position, null, symbol), value, isHigh ? high : low));
    }

    /// <summary>Builds BETWEEN. <paramref name="compare"/> applies an operator to the operand and the first or the second limit.</summary>
    public BoundExpression ExpandBetween(BetweenExpression between, Func<string, bool, BoundExpression> compare)
    {
        if (_plan.Written is not null && between is { IsNegated: true, IsSymmetric: false })
            return new LogicValue(isAnd: false, [compare("<", false), compare(">", true)]);
        BoundExpression within = Within(isReversed: false);
        if (between.IsSymmetric)
            within = new LogicValue(isAnd: false, [within, Within(isReversed: true)]);
        return between.IsNegated ? new NotValue(within) : within;

        LogicValue Within(bool isReversed) => new(isAnd: true, [compare(">=", isReversed), compare("<=", !isReversed)]);
    }

    private BoundExpression BindInList(InList list, Scope scope)
    {
        BoundExpression within;
        if (new RowComparisons(_plan).TryBindInList(list, scope) is { } ofRows)
        {
            within = ofRows;
        }
        else if (_plan.Written is not null)
        {
            return SharedOperand.Bind(Bind(list.Operand, scope), operand => BindPrintedList(list, operand, scope));
        }
        else
        {
            within = SharedOperand.Bind(Bind(list.Operand, scope),
                operand => InLists.Compare(this, Types, operand, BindList(list, operand.Type, scope), list.Position));
        }

        return list.IsNegated ? new NotValue(within) : within;
    }

    private BoundExpression BindPrintedList(InList list, BoundExpression operand, Scope scope)
    {
        (OperatorName name, int columnUses) = (new(list.Position, null, list.IsNegated ? "<>" : "="), scope.ColumnUses);
        BoundExpression[] values = BindList(list, operand.Type, scope);
        if (values is [var only])
            return Operate(name, operand, only);
        return scope.ColumnUses == columnUses && values[0].Type is { IsRow: false, IsArray: false, IsPseudo: false } type
            && Array.TrueForAll(values, value => value.Type == type)
            ? CompareWithArray(new ArrayComparison(list.Position, Operator: name, Left: list.Operand, Array: list, IsAll: list.IsNegated),
                operand, Types.Fold(new ArrayValue(type.Array, values)))
            : new LogicValue(list.IsNegated, Array.ConvertAll(values, value => Operate(name, operand, value)));
    }

    /// <summary>
    /// Binds the values of an IN list. If several reference no column, they are cast to their common type with the operand, if there is
    /// one.
    /// </summary>
    /// <remarks>
    /// So <c>0.1::real in (0.1, 0.2)</c> is true, although the operand equals neither value as a <c>double precision</c>.
    /// </remarks>
    private BoundExpression[] BindList(InList list, SqlType operand, Scope scope)
    {
        BoundExpression[] values = new BoundExpression[list.Values.Count];
        List<int> free = [];
        for (int i = 0; i < values.Length; i++)
        {
            int columnUses = scope.ColumnUses;
            values[i] = Bind(list.Values[i], scope);
            if (scope.ColumnUses == columnUses)
                free.Add(i);
        }

        if (free.Count > 1 && CommonType.Find([operand, .. free.Select(i => values[i].Type)]) is { IsRow: false, IsArray: false } common)
            free.ForEach(i => values[i] = Types.CastImplicitly(values[i], common, list.Values[i].Position));
        return values;
    }

    private ArrayComparisonValue CompareWithArray(ArrayComparison comparison, BoundExpression left, BoundExpression array)
    {
        if (array.Type == SqlTypes.Unknown)
        {
            // The operator decides the type where it is not the left operand's, as for path ~ any ('{a.*}').
            SqlType wanted = left.Type.Template is null && comparison.Operator.Symbol is not ("@@" or "@@@")
                && _plan.Operators.Find(comparison.Operator.Symbol, schemas: null) is null ? left.Type
                : ExtensionResolver.ResolveOperator(_plan, comparison.Operator, left.Type, SqlTypes.Unknown).Arguments[1];
            if (wanted.IsArray && left.DeclaredType.IsDomain)
                wanted = left.DeclaredType;
            array = Types.CastImplicitly(array, (wanted == SqlTypes.Unknown ? SqlTypes.Text : wanted).Array, comparison.Array.Position);
        }

        if (array.Type.Element is not { } element)
            throw new SqlException(SqlState.WrongObjectType, "op ANY/ALL (array) requires array on right side", comparison.Position);
        ResolvedFunction resolved = ExtensionResolver.ResolveOperator(_plan, comparison.Operator, left.Type, element);
        if (resolved.Result != SqlTypes.Boolean)
            throw new SqlException(SqlState.WrongObjectType, "op ANY/ALL (array) requires operator to yield boolean", comparison.Position);
        BoundExpression[] sides = [Types.CastImplicitly(left, resolved.Arguments[0], comparison.Position),
            element.IsRow || (element.IsArray && element == resolved.Arguments[1])
                ? array : Types.CastImplicitly(array, resolved.Arguments[1].Array, comparison.Position)];
        resolved = CollationBinder.Apply(resolved, sides, comparison.Position);
        sides[1] = RowMarks.Guard(_plan, left, comparison.Operator, sides[1], sides[1].Type);
        return new ArrayComparisonValue(sides[0], sides[1], resolved, comparison.IsAll);
    }

    // ---- conditional expressions

    private BoundExpression[] ToCommonType(string construct, BoundExpression[] values, int position)
    {
        SqlType common = CommonType.Require(construct, Array.ConvertAll(values, static value => value.Type), position);

        // The elements of an array keep their domain, so an untyped parameter is read as such an array.
        SqlType ofParameter = common.IsArray && values.Where(static value => value.Type != SqlTypes.Unknown)
            .Select(static value => value.DeclaredType.Underlying).Distinct().ToArray() is [{ Parent: not null } array] ? array : common;
        return Array.ConvertAll(values, value => Types.CastImplicitly(
            value is ParameterValue && value.Type == SqlTypes.Unknown && ofParameter != common
                ? Types.CastImplicitly(value, ofParameter, position) : value, common, position));
    }

    private static int CommonModifier(IEnumerable<BoundExpression> values)
    {
        int[] modifiers = [.. values.Select(static value => value.Modifier).Distinct()];
        return modifiers.Length == 1 ? modifiers[0] : TypeModifier.None;
    }

    /// <summary>
    /// Binds with set-returning functions forbidden, because the branch of a conditional expression is chosen row by row.
    /// </summary>
    private static BoundExpression WithoutSets(Scope scope, Func<BoundExpression> bind)
    {
        SetReturningCallList? sets = scope.SetFunctions;
        scope.SetFunctions = null;
        BoundExpression bound = bind();
        scope.SetFunctions = sets;
        return bound;
    }

    private BoundExpression BindCase(CaseExpression @case, BoundExpression? operand, Scope scope)
    {
        BranchGuards guards = new(_plan, scope) { SharesOperand = operand is not null && VolatilityCheck.IsVolatile(operand) };
        BoundExpression[] values = new BoundExpression[@case.Branches.Count];
        foreach ((int index, CaseBranch branch) in @case.Branches.Index())
        {
            guards.Test(guards.Bind(() => operand is null
                ? BindCondition(branch.When, scope, "CASE/WHEN") : Equal(operand, Bind(branch.When, scope), branch.When.Position)),
                BranchGuards.IsNotTrue);
            values[index] = guards.Bind(() => Bind(branch.Then, scope), isTaken: true);
        }

        // As in PostgreSQL, the ELSE result comes first when the common type is resolved.
        BoundExpression otherwise = guards.Bind(() => Bind(@case.Else ?? new NullLiteral(0), scope));
        BoundExpression[] results = ToCommonType("CASE", [otherwise, .. values], @case.Position);
        List<BoundExpression> branches = [];
        for (int i = 0; i < values.Length; i++)
        {
            branches.Add(guards.Tested[i]);
            branches.Add(results[i + 1]);
        }

        branches.Add(results[0]);
        return Types.Fold(new CaseValue(DomainBinder.CommonTypeOf(results[0].Type, results), CommonModifier(results), branches));
    }

    private BoundExpression BindCoalesce(CoalesceExpression coalesce, Scope scope)
    {
        BoundExpression[] values =
            ToCommonType("COALESCE", new BranchGuards(_plan, scope).BindInTurn(coalesce.Arguments, argument => Bind(argument, scope),
            static value => new NullTestValue(value, isNegated: false)), coalesce.Position);
        return Types.Fold(new CoalesceValue(DomainBinder.CommonTypeOf(values[0].Type, values), CommonModifier(values), values));
    }

    private BoundExpression BindNullIf(NullIfExpression nullIf, BoundExpression left, Scope scope)
    {
        BoundExpression right = Bind(nullIf.Right, scope);
        ResolvedFunction resolved =
            ExtensionResolver.ResolveOperator(_plan, new OperatorName(nullIf.Position, null, "="), left.Type, right.Type);
        BoundExpression equality = Call(resolved, [left, right], nullIf.Position);

        // The result has the type that the first argument was cast to for the comparison.
        SqlType type = resolved.Arguments[0].IsPseudo ? left.Type : resolved.Arguments[0];
        type = CollationDerivation.Of([left.Type, right.Type], nullIf.Position).ApplyTo(type);
        return Types.Fold(new NullIfValue(Types.CastImplicitly(left, type, nullIf.Position), equality));
    }

    private BoundExpression BindExtreme(GreatestLeastExpression extreme, Scope scope)
    {
        BoundExpression[] values = ToCommonType(extreme.IsGreatest
            ? "GREATEST" : "LEAST", BindAll(extreme.Arguments, scope), extreme.Position);
        _plan.HasCorrectedResults |= _plan.OnlyBinds && values[0].Type.Contains(SqlTypes.Jsonb.Oid);
        return Types.Fold(new GreatestLeastValue(DomainBinder.CommonTypeOf(values[0].Type, values), extreme.IsGreatest, values));
    }

    private BoundExpression BindArray(ArrayConstructor array, Scope scope)
    {
        if (array.Elements.Count == 0)
            return new ConstantValue(SqlTypes.Unknown, SqlValue.From("{}"));
        BoundExpression[] values = ToCommonType("ARRAY", BindAll(array.Elements, scope), array.Position);
        return Types.Fold(Types.Domains.Construct(array, values));
    }

    /// <summary>Binds an array constructor under a cast. Each element is cast separately, so the elements need no common type.</summary>
    /// <remarks><paramref name="fields"/> is the modifier of an interval type, which gives a number its unit.</remarks>
    private BoundExpression BindArray(ArrayConstructor array, SqlType declared, int fields, Scope scope)
    {
        StackGuard.Check();
        BoundExpression[] values = [.. array.Elements.Select(element => element is ArrayConstructor { Elements.Count: > 0 } inner
            ? BindArray(inner, declared, fields, scope) : ReadParameter(Bind(element, scope)))];
        SqlType type = CollationDerivation.Of(values.Select(static value => value.Type), array.Position).ApplyTo(declared.Base);
        SqlType part = values.Any(IsDimension) || array.Elements[0] is ArrayConstructor ? type : type.Element!;
        return Types.Fold(new ArrayValue(type, [.. values.Select(value =>
            Types.Convert(value, part, fields, CastContext.Explicit, array.Position)
                ?? throw CastErrors.CannotCast(value.Type, part, array.Position))]));

        // An untyped parameter is read as the domain of the elements, and so is not cut to its length.
        BoundExpression ReadParameter(BoundExpression value) => value is ParameterValue && value.Type == SqlTypes.Unknown
            && declared.Underlying.Element is { IsDomain: true, Base.IsArray: false } domain
            ? Types.Convert(value, domain, TypeModifier.None, CastContext.Explicit, array.Position) ?? value : value;

        // PostgreSQL has no cast from a domain over an array to a number. Here such values are stacked.
        bool IsDimension(BoundExpression value) => value.Type.IsArray
            && (value.DeclaredType.IsArray || array.StacksDomains || type.Element is { IsArray: false, IsString: false });
    }
}
