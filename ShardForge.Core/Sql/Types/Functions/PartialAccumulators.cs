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

    /// <summary>
    /// The number of values in a packed state, which a hash table keeps in place of an accumulator for each group. The first holds the
    /// count and the last the partial state, and all start as NULL. The methods for packed states leave this object unchanged.
    /// </summary>
    public virtual int StateWidth => 1;

    /// <summary>Adds an argument that is not NULL to a packed state.</summary>
    public virtual void Add(Span<SqlValue> state, SqlValue argument) => Merge(state, 1, argument);

    public abstract void Merge(Span<SqlValue> state, long count, SqlValue partial);

    public abstract SqlValue GetResult(ReadOnlySpan<SqlValue> state);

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

    public override void Merge(Span<SqlValue> state, long count, SqlValue partial) =>
        SqlValue.From(state[0].Integer + count).CopyTo(ref state[0]);

    public override SqlValue GetResult(ReadOnlySpan<SqlValue> state) => SqlValue.From(state[0].Integer);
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

    public override int StateWidth => 2;

    public override void Add(Span<SqlValue> state, SqlValue argument)
    {
        SqlNumeric value = isOfIntegers ? SqlNumeric.From(argument.Integer) : argument.Numeric;
        if (ReferenceEquals(state[1].Reference, value.Reference) && SqlNumeric.TryAddSmall(state[1].Numeric, value, out SqlNumeric total))
        {
            SqlValue.From(state[0].Integer + 1).CopyTo(ref state[0]);
            SqlValue.From(total).CopyTo(ref state[1]);
        }
        else
        {
            Merge(state, 1, SqlValue.From(value));
        }
    }

    public override void Merge(Span<SqlValue> state, long count, SqlValue partial)
    {
        if (count == 0)
            return;
        SqlValue.From(state[0].Integer + count).CopyTo(ref state[0]);
        (state[1].IsNull ? partial : SqlValue.From(state[1].Numeric + partial.Numeric)).CopyTo(ref state[1]);
    }

    public override SqlValue GetResult(ReadOnlySpan<SqlValue> state) =>
        state[1].IsNull ? SqlValue.Null : finish(state[1].Numeric, state[0].Integer);
}

/// <summary>The accumulator of <c>min</c> (sign -1) and <c>max</c> (sign 1).</summary>
/// <remarks>Among equal values that look different, such as 1.0 and 1.00, the last is kept. For <c>char(n)</c> the first is kept.</remarks>
internal sealed class MinMaxAccumulator(SqlType type, int sign) : PartialAccumulator
{
    private SqlValue _best;

    public override SqlType PartialType => type;

    public override SqlValue Partial => _best;

    public override void Add(ReadOnlySpan<SqlValue> arguments, EvaluationContext context) => Merge(1, arguments[0]);

    public override void Merge(long count, SqlValue partial) => Merge(new Span<SqlValue>(ref _best), count, partial);

    public override void Merge(Span<SqlValue> state, long count, SqlValue partial)
    {
        if (partial.IsNull)
            return;
        int order = state[0].IsNull ? sign : Math.Sign(type.Format.Compare(partial, state[0]));
        if (order == sign || (order == 0 && type != SqlTypes.Char))
            state[0] = partial;
    }

    public override SqlValue GetResult() => _best;

    public override SqlValue GetResult(ReadOnlySpan<SqlValue> state) => state[0];
}
