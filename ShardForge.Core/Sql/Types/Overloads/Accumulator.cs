namespace ShardForge.Sql.Types.Overloads;

/// <summary>
/// The transition state of an aggregate for one group. The executor handles DISTINCT, FILTER and ORDER BY by choosing which rows to add,
/// and in which order.
/// </summary>
internal abstract class Accumulator
{
    /// <summary>The approximate size in bytes of an accumulator that retains no values.</summary>
    public const int Bytes = 80;

    /// <summary>
    /// Whether <see cref="Append"/> gives exactly the same result as adding the rows one by one. False for floats, which round at each
    /// step.
    /// </summary>
    public virtual bool CanAppend => false;

    public abstract void Add(ReadOnlySpan<SqlValue> arguments, EvaluationContext context);

    /// <summary>Adds a row with a single argument, which is passed in registers.</summary>
    public virtual void Add(SqlValue argument, EvaluationContext context) => Add([argument], context);

    /// <summary>
    /// Combines another accumulator of the same aggregate into this accumulator, as if its rows were added now. The other accumulator is
    /// unchanged.
    /// </summary>
    public virtual void Append(Accumulator later) => throw new NotSupportedException();

    public abstract SqlValue GetResult();

    /// <summary>Returns the result for a statement. A user-defined final function needs the context.</summary>
    public virtual SqlValue GetResult(EvaluationContext context) => GetResult();
}
