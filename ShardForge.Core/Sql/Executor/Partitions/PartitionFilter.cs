using ShardForge.Sql.Binder.Expressions;
using ShardForge.Sql.Catalog;
using ShardForge.Sql.Rows.Partitions;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Executor.Partitions;

/// <summary>The conditions of a scan on the key of one partitioned table, which decide the partitions that it reads (pruning).</summary>
/// <param name="Equal">The equality conditions on the leading key columns.</param>
/// <param name="Low">The lower bound on the next column, or null.</param>
/// <param name="High">The upper bound on the next column, or null.</param>
/// <param name="Choices">Conditions with OR. A partition has to pass one of the filters of each.</param>
internal sealed record PartitionFilter(KeyCondition[] Equal, KeyBound? Low, KeyBound? High, PartitionFilter[][] Choices)
{
    private const int KeysMax = 4_096;

    /// <summary>The expressions that are evaluated before the scan.</summary>
    public IEnumerable<BoundExpression> Reads => Equal.SelectMany(static each => each.Values.Append(each.ArrayOfValues))
        .Append(Low?.Value).Append(High?.Value).OfType<BoundExpression>()
        .Concat(StackGuard.Descend(Choices).SelectMany(static choice => choice).SelectMany(static each => each.Reads));

    /// <summary>Returns for each partition whether it may have matching rows.</summary>
    /// <param name="map">The partitions.</param>
    /// <param name="seed">The outer row, or null if only constants are known.</param>
    /// <param name="run">The execution.</param>
    public bool[] Apply(PartitionMap map, SqlValue[]? seed, EvaluationRun run)
    {
        StackGuard.Check();
        bool[] marks = new bool[map.Partitions.Length];
        List<SqlValue[]> prefixes = [[]];
        int count = 0;
        for (; count < Equal.Length && ValuesOf(Equal[count]) is { } values
            && (count == 0 || (long)prefixes.Count * values.Count <= KeysMax); count++)
            prefixes = [.. prefixes.SelectMany(_ => values, static SqlValue[] (prefix, value) => [.. prefix, value])];
        (SqlValue? low, SqlValue? high) = count == Equal.Length ? (Evaluate(Low?.Value), Evaluate(High?.Value)) : default;
        foreach (SqlValue[] prefix in low is { IsNull: true } || high is { IsNull: true } ? [] : prefixes)
            Mark(map, prefix, low, high, marks);

        foreach (PartitionFilter[] choice in Choices)
        {
            bool[][] each = Array.ConvertAll(choice, filter => filter.Apply(map, seed, run));
            for (int i = 0; i < marks.Length; i++)
                marks[i] = marks[i] && Array.Exists(each, other => other[i]);
        }

        return marks;

        SqlValue? Evaluate(BoundExpression? value) => value is null || (seed is null && !value.IsConstant)
            ? null : TryEvaluate(value, seed ?? [], run);

        List<SqlValue>? ValuesOf(KeyCondition condition)
        {
            if (condition.IsNull)
                return [SqlValue.Null];
            List<SqlValue?> values = [.. condition.Values.Select(Evaluate)];
            if (condition.ArrayOfValues is { } array)
                values.AddRange(Evaluate(array) is not { } list ? [null] : list.IsNull ? [] : list.Array.Elements.Cast<SqlValue?>());
            return values.TrueForAll(static value => value is not null)
                ? [.. values.OfType<SqlValue>().Where(static value => !value.IsNull)] : null;
        }
    }

    private void Mark(PartitionMap map, SqlValue[] prefix, SqlValue? low, SqlValue? high, bool[] marks)
    {
        if (prefix.Length < map.Types.Length
            && (map.Parent.Strategy == PartitionStrategy.Hash || (prefix.Length == 0 && (low ?? high) is null)))
        {
            Array.Fill(marks, value: true);
        }
        else if (prefix.Length < map.Types.Length && !Array.Exists(prefix, static value => value.IsNull))
        {
            map.Mark(low is { } from ? [.. prefix, from] : prefix, low is null || Low!.IsInclusive ? -1 : 1,
                high is { } to ? [.. prefix, to] : prefix, high is null || High!.IsInclusive ? 1 : -1, marks);
        }
        else if (map.Find(prefix) is >= 0 and int found)
        {
            marks[found] = true;
        }
    }

    private static SqlValue? TryEvaluate(BoundExpression value, SqlValue[] seed, EvaluationRun run)
    {
        try
        {
            return value.Evaluate(seed, run);
        }
        catch (SqlException)
        {
            // The scan raises the error itself if a row gets that far.
            return null;
        }
    }
}
