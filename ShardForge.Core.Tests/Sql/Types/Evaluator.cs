using System.Numerics;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Syntax.Tree;
using ShardForge.Sql.Types;
using ShardForge.Sql.Types.Overloads;

namespace ShardForge.Tests.Sql.Types;

/// <summary>The value of an expression, with its type.</summary>
internal readonly record struct Result(SqlType Type, SqlValue Value)
{
    public static Result Boolean(bool? value) => new(SqlTypes.Boolean, value is { } known ? SqlValue.From(known) : SqlValue.Null);
}

/// <summary>
/// Evaluates expressions without columns, so that types and functions can be compared with PostgreSQL independently of the binder.
/// </summary>
internal sealed class Evaluator(EvaluationContext context)
{
    private readonly EvaluationContext _context = context;

    /// <returns><c>text : type</c>, or the SQLSTATE of the error with its message.</returns>
    public string Answer(string text)
    {
        try
        {
            Result result = Evaluate(SqlParser.ParseExpression(text));
            if (result.Type == SqlTypes.Unknown)
                result = result with { Type = SqlTypes.Text };
            return $"{(result.Value.IsNull ? "NULL" : result.Type.Format.Format(result.Value, _context))} : {result.Type}";
        }
        catch (SqlException error)
        {
            return $"{error.SqlState}: {error.Message}";
        }
    }

    public Result Evaluate(Expression expression)
    {
        switch (expression)
        {
            case NullLiteral:
                return new Result(SqlTypes.Unknown, SqlValue.Null);
            case BooleanLiteral literal:
                return Result.Boolean(literal.Value);
            case StringLiteral literal:
                return new Result(SqlTypes.Unknown, SqlValue.From(literal.Value));
            case NumberLiteral literal:
                return EvaluateNumber(literal.Text);
            case CastExpression cast:
                return EvaluateCast(cast);
            case CollateExpression collate:
                return Evaluate(collate.Operand);
            case UnaryOperation unary:
                return Call(
                    OverloadResolver.ResolveOperator(FunctionCatalog.BuiltIn, unary.Operator.Symbol, null,
                        TypeOf(unary.Operand, out Result only), 0), only);
            case BinaryOperation binary:
                Result left = Evaluate(binary.Left);
                Result right = Evaluate(binary.Right);
                return Call(OverloadResolver.ResolveOperator(FunctionCatalog.BuiltIn, binary.Operator.Symbol, left.Type, right.Type, 0),
                    left, right);
            case FunctionCall call:
                Result[] arguments = [.. call.Arguments.Select(argument => Evaluate(argument.Value))];
                return Call(
                    OverloadResolver.ResolveFunction(FunctionCatalog.BuiltIn, call.Name.Name,
                        [.. arguments.Select(argument => argument.Type)], 0), arguments);
            case ArrayConstructor array:
                return EvaluateArray(array);
            case ArrayElement element:
                return EvaluateElement(element);
            default:
                return EvaluateCondition(expression);
        }
    }

    private Result EvaluateCondition(Expression expression)
    {
        switch (expression)
        {
            case NullTest test:
                return Result.Boolean(Evaluate(test.Operand).Value.IsNull != test.IsNegated);
            case BooleanTest test:
                SqlValue tested = Convert(Evaluate(test.Operand), SqlTypes.Boolean, CastContext.Implicit).Value;
                return Result.Boolean((tested.IsNull ? test.Value is null : test.Value == tested.Boolean) != test.IsNegated);
            case NotExpression not:
                Result inner = Evaluate(not.Operand);
                if (inner.Type != SqlTypes.Boolean && inner.Type != SqlTypes.Unknown)
                    throw new SqlException(SqlState.DatatypeMismatch, $"argument of NOT must be type boolean, not type {inner.Type}");
                SqlValue operand = Convert(inner, SqlTypes.Boolean, CastContext.Implicit).Value;
                return operand.IsNull ? Result.Boolean(null) : Result.Boolean(!operand.Boolean);
            case AndExpression and:
                return Combine(and.Operands, decisive: false);
            case OrExpression or:
                return Combine(or.Operands, decisive: true);
            case CaseExpression @case:
                return EvaluateCase(@case);
            case CoalesceExpression coalesce:
                Result[] values = Unify("COALESCE", coalesce.Arguments);
                return Array.Find(values, value => !value.Value.IsNull) is { Type: not null } first ? first : values[0];
            case GreatestLeastExpression extreme:
                Result[] all = Unify(extreme.IsGreatest ? "GREATEST" : "LEAST", extreme.Arguments);
                Result[] known = [.. all.Where(value => !value.Value.IsNull).Order(
                    Comparer<Result>.Create((a, b) => a.Type.Format.Compare(a.Value, b.Value)))];
                return known.Length == 0 ? all[0] : extreme.IsGreatest ? known[^1] : known[0];
            case InList list:
                return Combine([.. list.Values.Select(value => new BinaryOperation(0, new OperatorName(0, null, list.IsNegated
                    ? "<>"
                    : "="), list.Operand, value))], decisive: !list.IsNegated);
            case BetweenExpression between:
                Expression low = new BinaryOperation(0, new OperatorName(0, null, ">="), between.Operand, between.Low);
                Expression high = new BinaryOperation(0, new OperatorName(0, null, "<="), between.Operand, between.High);
                Expression both = new AndExpression(0, [low, high]);
                return Evaluate(between.IsNegated ? new NotExpression(0, both) : both);
            default:
                throw SqlException.NotSupported(expression.GetType().Name);
        }
    }

    private SqlType TypeOf(Expression operand, out Result result)
    {
        result = Evaluate(operand);
        return result.Type;
    }

    private static Result EvaluateNumber(string text)
    {
        if (!BigInteger.TryParse(text, out BigInteger integer) || integer > long.MaxValue || integer < long.MinValue)
            return new Result(SqlTypes.Numeric, SqlValue.From(NumericText.Parse(text)));
        return new Result(integer >= int.MinValue && integer <= int.MaxValue ? SqlTypes.Int4 : SqlTypes.Int8, SqlValue.From((long)integer));
    }

    private Result EvaluateCast(CastExpression cast)
    {
        if (!SqlTypes.TryGet(cast.Type.Name.Name, out SqlType? type))
            throw new SqlException(SqlState.UndefinedObject, $"type \"{cast.Type.Name.Name}\" does not exist");
        if (cast.Type.ArrayDimensions > 0)
            type = type.Array;
        int modifier = TypeModifier.Encode(type, cast.Type);
        Result operand = Evaluate(cast.Operand);
        SqlValue value = operand.Type == SqlTypes.Unknown && !operand.Value.IsNull
            ? type.Format.Parse(operand.Value.Text, modifier, _context)
            : Convert(operand, type, CastContext.Explicit).Value;
        return new Result(type, TypeModifier.Apply(type, value, modifier, isExplicit: true));
    }

    private Result Convert(Result value, SqlType target, CastContext castContext)
    {
        if (!CastTable.TryFind(value.Type, target, castContext, out SqlCast? cast))
            throw new SqlException(SqlState.CannotCoerce, $"cannot cast type {value.Type} to {target}");
        return new Result(target, value.Value.IsNull || cast.Body is null ? value.Value : cast.Body([value.Value], _context));
    }

    private Result Call(ResolvedFunction resolved, params Result[] arguments)
    {
        SqlValue[] values = new SqlValue[arguments.Length];
        for (int i = 0; i < values.Length; i++)
        {
            SqlType target = resolved.Arguments[i];
            values[i] = (target == SqlTypes.Any ? arguments[i] : Convert(arguments[i], target, CastContext.Implicit)).Value;
            if (values[i].IsNull && resolved.Function.IsStrict)
                return new Result(resolved.Result, SqlValue.Null);
        }

        IReadOnlyList<SqlType> types = [.. resolved.Arguments.Select((type, i) => type == SqlTypes.Any ? arguments[i].Type : type)];
        return new Result(resolved.Result, resolved.Function.Bind(types)(values, _context));
    }

    private Result[] Unify(string construct, IReadOnlyList<Expression> expressions)
    {
        Result[] values = [.. expressions.Select(Evaluate)];
        SqlType common = CommonType.Require(construct, [.. values.Select(value => value.Type)], 0);
        return [.. values.Select(value => Convert(value, common, CastContext.Implicit))];
    }

    private Result EvaluateArray(ArrayConstructor array)
    {
        if (array.Elements.Count == 0)
            throw new SqlException(SqlState.IndeterminateDatatype, "cannot determine type of empty array");
        Result[] elements = Unify("ARRAY", array.Elements);
        if (elements[0].Type.Element is not { } inner)
            return new Result(elements[0].Type.Array,
                SqlValue.From(SqlArray.Of(elements[0].Type, [.. elements.Select(element => element.Value)])));
        SqlArray first = elements[0].Value.Array;
        return new Result(elements[0].Type,
            SqlValue.From(new SqlArray(inner, [elements.Length, .. first.Lengths], [1, .. first.LowerBounds],
            [.. elements.SelectMany(element => element.Value.Array.Elements)])));
    }

    private Result EvaluateElement(ArrayElement element)
    {
        Result array = Evaluate(element.Operand);
        long index = Evaluate(element.Index).Value.Integer;
        SqlArray value = array.Value.Array;
        bool isInside = value.Lengths.Length == 1 && index >= value.LowerBounds[0] && index < value.LowerBounds[0] + value.Lengths[0];
        return new Result(value.ElementType, isInside ? value.Elements[index - value.LowerBounds[0]] : SqlValue.Null);
    }

    private Result EvaluateCase(CaseExpression @case)
    {
        SqlType type = CommonType.Require("CASE",
            [.. @case.Branches.Select(branch => Evaluate(branch.Then).Type), Evaluate(@case.Else ?? new NullLiteral(0)).Type], 0);
        foreach (CaseBranch branch in @case.Branches)
        {
            Expression when = @case.Operand is null
                ? branch.When
                : new BinaryOperation(0, new OperatorName(0, null, "="), @case.Operand, branch.When);
            if (Evaluate(when).Value is { IsNull: false, Boolean: true })
                return Convert(Evaluate(branch.Then), type, CastContext.Implicit);
        }

        return Convert(Evaluate(@case.Else ?? new NullLiteral(0)), type, CastContext.Implicit);
    }

    private Result Combine(IReadOnlyList<Expression> operands, bool decisive)
    {
        bool? result = !decisive;
        foreach (Expression operand in operands)
        {
            SqlValue value = Convert(Evaluate(operand), SqlTypes.Boolean, CastContext.Implicit).Value;
            if (!value.IsNull && value.Boolean == decisive)
                return Result.Boolean(decisive);
            if (value.IsNull)
                result = null;
        }

        return Result.Boolean(result);
    }
}
