using System.Runtime.CompilerServices;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Types;
using ShardForge.Sql.Types.Embeddings;
using ShardForge.Sql.Types.Formats;
using ShardForge.Sql.Types.Functions;
using ShardForge.Sql.Types.Overloads;

namespace ShardForge.Sql.Binder.Expressions;

/// <summary>A call of a function or an operator.</summary>
internal sealed class FunctionValue : BoundExpression
{
    private readonly ResolvedFunction _resolved;
    private readonly FunctionBody _body;
    private readonly BoundExpression[] _arguments;
    private readonly BoundExpression? _first, _second;      // set if there are one or two arguments to evaluate

    // A strict function with a constant NULL argument returns NULL without evaluating the other arguments, so they cannot fail.
    private readonly bool _isNull;
    private readonly InlineOperator? _inline;
    private readonly bool _mayRunLong;

    public FunctionValue(ResolvedFunction resolved, BoundExpression[] arguments) : base(resolved.Result)
    {
        Function = resolved.Function;
        _resolved = resolved;
        _body = resolved.Bind();
        _arguments = arguments;
        _mayRunLong = !HasFixedSize(Type) || !Array.TrueForAll(arguments, static argument => HasFixedSize(argument.Type));
        _isNull = Function.IsStrict && Array.Exists(arguments, IsAlwaysNull);
        if (!_isNull && arguments.Length <= 2)
            (_first, _second) = (arguments.ElementAtOrDefault(0), arguments.ElementAtOrDefault(1));
        _inline = _second is null || resolved.CollatedBody is not null ? null : InlineOperator.TryCreate(resolved, _first!, _second);
    }

    private static bool IsAlwaysNull(BoundExpression value) =>
        value is ConstantValue { Value.IsNull: true } or FunctionValue { _isNull: true }
        || (value is CastValue cast && IsAlwaysNull(cast.Operands[0]));

    public SqlFunction Function { get; }

    public ResolvedFunction Resolved => _resolved;

    /// <summary>Null unless the function needs only a range of a large first argument.</summary>
    public PartialRead? PartialRead => _body.Target as PartialRead;

    /// <summary>Whether the call may use a text search object that is not built in. Folding and other nodes have no catalog.</summary>
    public bool ReadsTextSearchCatalog =>
        _arguments is [var first, ..] && (first.Type == SqlTypes.RegConfig || first.Type == SqlTypes.RegDictionary)
        && first is not ConstantValue { Value.Integer: < Oids.FirstUserOid };

    protected override IReadOnlyList<BoundExpression> Children => _arguments;

    public override bool IsConstant =>
        Function is { Volatility: Volatility.Immutable, IsNative: true } && !ReadsTextSearchCatalog
            && (_arguments.Length == 0 || base.IsConstant);

    public override SqlValue Evaluate(SqlValue[] row, EvaluationRun run)
    {
        CheckStack();
        return _inline is { } inline ? inline.Evaluate(row, run) : EvaluateBody(row, run);
    }

    private SqlValue EvaluateBody(SqlValue[] row, EvaluationRun run)
    {
        if (_second is { } second)
        {
            InlineArray2<SqlValue> two = default;
            two[0] = _first!.Evaluate(row, run);
            two[1] = second.Evaluate(row, run);
            return (two[0].IsNull || two[1].IsNull) && Function.IsStrict ? SqlValue.Null : Call(two, run);
        }

        if (_first is null)
            return _isNull ? SqlValue.Null : EvaluateMany(row, run);
        SqlValue only = _first.Evaluate(row, run);
        return only.IsNull && Function.IsStrict ? SqlValue.Null : Call(new ReadOnlySpan<SqlValue>(in only), run);
    }

    private SqlValue EvaluateMany(SqlValue[] row, EvaluationRun run)
    {
        InlineArray4<SqlValue> few = default;
        Span<SqlValue> values = _arguments.Length <= 4 ? few[.._arguments.Length] : new SqlValue[_arguments.Length];
        for (int i = 0; i < values.Length; i++)
        {
            values[i] = _arguments[i].Evaluate(row, run);
            if (values[i].IsNull && Function.IsStrict)
                return SqlValue.Null;
        }

        return Call(values, run);
    }

    public FunctionValue With(BoundExpression[] arguments) => new(_resolved, arguments);

    /// <summary>
    /// Calls the function after a cancellation check. Operators check only between batches, and a batch of slow calls can take arbitrarily
    /// long.
    /// </summary>
    private SqlValue Call(ReadOnlySpan<SqlValue> arguments, EvaluationRun run)
    {
        run.Cancellation.ThrowIfCancellationRequested();
        return _mayRunLong ? CallWatched(_body, arguments, run.CallContext) : _body(arguments, run.CallContext);
    }

    /// <summary>Calls a function body whose loops check for cancellation through <see cref="Interrupts"/>.</summary>
    public static SqlValue CallWatched(FunctionBody body, ReadOnlySpan<SqlValue> arguments, EvaluationContext context)
    {
        using Interrupts.Scope scope = Interrupts.WatchCall(context.GetCancellation());
        SqlValue result = body(arguments, context);

        // Many functions, such as quote_literal, can double the length of a text. Nested calls would otherwise exhaust memory.
        if (result.Reference is string text)
            Texts.CheckSize(text.Length);
        return result;
    }

    /// <summary>Whether values of the type are small, so that no work on them can take long.</summary>
    public static bool HasFixedSize(SqlType type) => type.Category is TypeCategory.Boolean or TypeCategory.DateTime
        || (type.Category == TypeCategory.Numeric && type != SqlTypes.Numeric);

    protected override bool HasSameData(BoundExpression other) =>
        ((FunctionValue)other).Function is var theirs && Function.Schema is null
            ? theirs == Function
            : theirs.Schema == Function.Schema && theirs.Name == Function.Name && theirs.RoutineOid == Function.RoutineOid
                && theirs.Arguments.SequenceEqual(Function.Arguments);
}

/// <summary>A cast to another type, or a length coercion to another type modifier.</summary>
internal sealed class CastValue(BoundExpression operand, SqlCast cast, int modifier, bool isExplicit)
    : BoundExpression(cast.Target, modifier)
{
    private readonly BoundExpression[] _operands = [operand];
    private readonly bool _mayRunLong = !FunctionValue.HasFixedSize(operand.Type);
    private readonly bool _isParsedOnce =
        operand is ParameterValue && cast.Target.Format is EmbeddingFormat or JsonbFormat or JsonPathFormat;

    public BoundExpression Operand => _operands[0];

    public SqlCast Cast => cast;

    /// <summary>Whether this is a cast such as <c>$1::vector</c>, which is computed once for each execution.</summary>
    public bool IsVectorOfParameter { get; } = operand is ParameterValue && cast.Target.Format is EmbeddingFormat;

    public CastValue With(BoundExpression other) => new(other, cast, Modifier, isExplicit);

    /// <summary>Whether the cast leaves the value unchanged, because the types are binary-coercible.</summary>
    public bool IsRelabelling => KeepsValue && Collation.HaveSameOrder(Operand.Type.Collation, Type.Collation);

    /// <summary>Like <see cref="IsRelabelling"/>, but the result may have another order.</summary>
    public bool KeepsValue => cast.Body is null && (Modifier < 0 || cast.IsCollation);

    public bool IsImmutable => cast.Volatility == Volatility.Immutable;

    protected override IReadOnlyList<BoundExpression> Children => _operands;

    public override bool IsConstant => cast.Volatility == Volatility.Immutable && base.IsConstant;

    public override SqlValue Evaluate(SqlValue[] row, EvaluationRun run)
    {
        CheckStack();
        return _isParsedOnce ? EvaluateOnce(row, run) : Convert(Operand.Evaluate(row, run), run);
    }

    // Parsing the text of a vector takes a hundred times as long as the distance to it, which every row needs.
    private SqlValue EvaluateOnce(SqlValue[] row, EvaluationRun run)
    {
        (SqlValue given, EvaluationRun.Memo memo) = (Operand.Evaluate(row, run), run.MemoOf(this));
        if (memo.Value is not Tuple<SqlValue, SqlValue> known || !known.Item1.IsIdentical(given))
            memo.Value = known = new(given, Convert(given, run));
        return known.Item2;
    }

    private SqlValue Convert(SqlValue value, EvaluationRun run)
    {
        if (value.IsNull)
            return value;
        if (cast.ConvertToLength is { } convert)
            return convert(value, Modifier);
        if (cast.Body is not null)
        {
            ReadOnlySpan<SqlValue> argument = new(in value);
            value = _mayRunLong ? FunctionValue.CallWatched(cast.Body, argument, run.CallContext) : cast.Body(argument, run.Context);
        }

        return Modifier < 0 || cast.IsCollation ? value : TypeModifier.Apply(Type, value, Modifier, isExplicit);
    }

    protected override bool HasSameData(BoundExpression other) => other.Modifier == Modifier;
}

/// <summary>Creates the error for a cast that does not exist.</summary>
internal static class CastErrors
{
    public static SqlException CannotCast(SqlType source, SqlType target, int position) =>
        (source.Category, target.Category) is (TypeCategory.Geometric, TypeCategory.Geometric)
            ? SqlException.NotSupported($"A cast from {source} to {target}", position)
            : new(SqlState.CannotCoerce, $"cannot cast type {source} to {target}", position);
}
