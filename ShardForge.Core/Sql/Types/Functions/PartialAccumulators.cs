using ShardForge.Sql.Types.Overloads;

namespace ShardForge.Sql.Types.Functions;

/// <summary>
/// An accumulator that supports partial aggregation: its rows may be divided among several accumulators, whose states are then merged.
/// </summary>
internal abstract class PartialAccumulator : Accumulator
{
    /// <summary>The number of rows that were accumulated.</summary>
    public long Count { get; protected set; }

    public virtual SqlType PartialType => SqlTypes.Numeric;

    /// <summary>The partial state other than the count.</summary>
    public virtual SqlValue Partial => SqlValue.Null;

    public override bool CanAppend => true;

    public abstract void Merge(long count, SqlValue partial);

    public override void Append(Accumulator later) => Merge(((PartialAccumulator)later).Count, ((PartialAccumulator)later).Partial);
}

/// <summary>The accumulator of <c>count(*)</c> and <c>count(value)</c>.</summary>
internal sealed class CountAccumulator : PartialAccumulator
{
    public override void Add(ReadOnlySpan<SqlValue> arguments, EvaluationContext context) =>
        Count += arguments.IsEmpty || !arguments[0].IsNull ? 1 : 0;

    public override void Add(SqlValue argument, EvaluationContext context) => Count += argument.IsNull ? 0 : 1;

    public override void Merge(long count, SqlValue partial) => Count += count;

    public override SqlValue GetResult() => SqlValue.From(Count);
}

/// <summary>
/// An exact sum of integers or numerics, for sum and avg. <paramref name="finish"/> gets the sum and the count if there was at least one
/// value.
/// </summary>
internal sealed class ExactSum(bool isOfIntegers, Func<SqlNumeric, long, SqlValue> finish) : PartialAccumulator
{
    private SqlNumeric _sum = SqlNumeric.Zero;
    private SqlValue _small = SqlValue.From(SqlNumeric.Zero);       // recent values; moved to _sum before it would allocate
    private long _integers;                                         // recent integers; moved to _sum before they would overflow

    public override SqlValue Partial => SqlValue.From(_sum + (isOfIntegers ? SqlNumeric.From(_integers) : _small.Numeric));

    public override void Add(ReadOnlySpan<SqlValue> arguments, EvaluationContext context) => Add(arguments[0], context);

    public override void Add(SqlValue argument, EvaluationContext context)
    {
        if (argument.IsNull)
            return;
        Count++;
        long total = unchecked(_integers + argument.Integer);
        if (!isOfIntegers)
            AddNumeric(argument.Numeric);
        else if (((_integers ^ total) & (argument.Integer ^ total)) >= 0)
            _integers = total;
        else
            (_sum, _integers) = (_sum + SqlNumeric.From(_integers), argument.Integer);
    }

    private void AddNumeric(SqlNumeric value)
    {
        if (SqlNumeric.TryAddSmall(_small.Numeric, value, out SqlNumeric total))
            SqlValue.From(total).CopyTo(ref _small);
        else
            (_sum, _small) = (Partial.Numeric, SqlValue.From(value));
    }

    public override void Merge(long count, SqlValue partial) => (Count, _sum) = (Count + count, _sum + partial.Numeric);

    public override SqlValue GetResult() => Count == 0 ? SqlValue.Null : finish(Partial.Numeric, Count);
}

/// <summary>The accumulator of <c>min</c> (sign -1) and <c>max</c> (sign 1).</summary>
/// <remarks>Among equal values that look different, such as 1.0 and 1.00, the last is kept. For <c>char(n)</c> the first is kept.</remarks>
internal sealed class MinMaxAccumulator(SqlType type, int sign) : PartialAccumulator
{
    private SqlValue _best;

    public override SqlType PartialType => type;

    public override SqlValue Partial => _best;

    public override void Add(ReadOnlySpan<SqlValue> arguments, EvaluationContext context) => Merge(1, arguments[0]);

    public override void Merge(long count, SqlValue partial)
    {
        if (partial.IsNull)
            return;
        int order = _best.IsNull ? sign : Math.Sign(type.Format.Compare(partial, _best));
        if (order == sign || (order == 0 && type != SqlTypes.Char))
            _best = partial;
    }

    public override SqlValue GetResult() => _best;
}
