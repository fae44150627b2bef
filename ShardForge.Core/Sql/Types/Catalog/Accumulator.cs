namespace ShardForge.Sql.Types.Catalog;

/// <summary>What an aggregate has of one group so far. DISTINCT, FILTER and ORDER BY are the executor's: it decides which rows come, and
/// when.</summary>
internal abstract class Accumulator
{
    /// <summary>About what one takes that keeps no values.</summary>
    public const int Bytes = 80;

    /// <summary>Whether <see cref="Append"/> gives exactly what adding the rows would. Not so with floats, which round at each step.
    /// </summary>
    public virtual bool CanAppend => false;

    public abstract void Add(ReadOnlySpan<SqlValue> arguments, EvaluationContext context);

    /// <summary>The same with one argument, which comes in registers.</summary>
    public virtual void Add(SqlValue argument, EvaluationContext context) => Add([argument], context);

    /// <summary>Takes in the rows of another one of the same aggregate, as if they came now. That one stays as it is.</summary>
    public virtual void Append(Accumulator later) => throw new NotSupportedException();

    public abstract SqlValue GetResult();
}
