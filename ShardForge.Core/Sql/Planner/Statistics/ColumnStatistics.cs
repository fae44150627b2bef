using ShardForge.Sql.Binder.Aggregates;
using ShardForge.Sql.Executor.Spilling;
using ShardForge.Sql.Rows.Encodings;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Planner.Statistics;

/// <summary>The distribution of one column's values, with the same meanings as in <c>pg_stats</c>.</summary>
/// <remarks>
/// <paramref name="Distinct"/> is the number of distinct values, or a fraction of the rows if it is negative, or 0 if it is unknown.
/// </remarks>
internal sealed record ColumnStatistics(SqlType Type, double NullFraction, int Width, double Distinct)
{
    private const int ValuesMax = 100;
    private const int ValueBytesMax = 512;

    public SqlValue[] CommonValues { get; init; } = [];

    public double[] CommonFractions { get; init; } = [];

    /// <summary>The histogram bounds, which divide the values that are not among the most common into equally populated buckets.</summary>
    public SqlValue[] Bounds { get; init; } = [];

    /// <summary>The fraction of rows that are neither NULL nor one of the most common values.</summary>
    public double OtherFraction => Math.Max(1 - NullFraction - CommonFractions.Sum(), 0);

    public Distribution Distribution => field ??= new(this);

    public double CountDistinct(double rows) => Distinct < 0 ? -Distinct * rows : Distinct;

    /// <summary>Computes statistics from a uniform sample of a table that has <paramref name="rows"/> rows.</summary>
    /// <remarks>
    /// Each value is a row of its own, as the sorter needs it. The caller reuses these rows for its next column.
    /// <para>In a sample of blocks, a row also has the number of its block, and these ascend. The four lines of an order are neighbours, so
    /// seeing them together says nothing about how many orders there are. A value is therefore counted once for each block.</para>
    /// </remarks>
    public static ColumnStatistics Compute(SqlType type, List<SqlValue[]> sample, double rows, CancellationToken cancellationToken)
    {
        (ColumnStatistics plain, List<SqlValue[]> values) = Begin(type, sample);
        if (values.Count == 0 || !IsComparable(type))
            return plain;
        new RowSorter([SortKey.OfSlot(type, 0)], [0], cancellationToken).Sort(values);
        List<(int First, int Count, int Blocks)> runs = [];
        for (int i = 0; i < values.Count; i++)
        {
            bool isInSameBlock = i > 0 && values[i] is [_, var block] && block.Integer == values[i - 1][1].Integer;
            if (i > 0 && type.Format.Compare(values[i - 1][0], values[i][0]) == 0)
                runs[^1] = (runs[^1].First, runs[^1].Count + 1, runs[^1].Blocks + (isInSameBlock ? 0 : 1));
            else
                runs.Add((i, 1, 1));
        }

        // The estimator Duj1 of Haas and Stokes, "Estimating the number of classes in a finite population" (1998).
        double seen = runs.Sum(static run => run.Blocks), singles = runs.Count(static run => run.Blocks == 1);
        double distinct = seen * runs.Count / (seen - singles + (singles * sample.Count / rows));

        // In a sample, a value counts as common only if its frequency is significantly above the average.
        double average = seen / runs.Count;
        double least = sample.Count >= rows || runs.Count <= ValuesMax ? 2 : average + (4 * Math.Sqrt(average));
        runs.RemoveAll(run => values[run.First][0].HeapBytes > ValueBytesMax);
        int[] common = [.. Enumerable.Range(0, runs.Count).Where(i => runs[i].Blocks >= least)
            .OrderByDescending(i => runs[i].Count).Take(ValuesMax)];
        SqlValue[] commonValues = [.. common.Select(i => values[runs[i].First][0])];

        // The list is reused for the values that are not common, in order.
        int otherCount = 0;
        foreach ((int i, (int first, int count, int blocks)) in runs.Index())
        {
            if (blocks >= least && common.Contains(i))
                continue;
            for (int at = first; at < first + count; at++)
                values[otherCount++] = values[at];
        }

        int buckets = Math.Min(runs.Count - common.Length - 1, ValuesMax);
        return plain with
        {
            Distinct = distinct > rows / 10 ? -distinct / rows : Math.Round(distinct),
            CommonValues = commonValues,
            CommonFractions = [.. common.Select(i => (double)runs[i].Count / sample.Count)],
            Bounds = buckets < 1 ? [] : [.. Enumerable.Range(0, buckets + 1).Select(i => values[i * (otherCount - 1) / buckets][0])],
        };
    }

    /// <summary>
    /// Estimates statistics from the first rows in key order. Those say nothing about the range of values, so there is no histogram.
    /// </summary>
    public static ColumnStatistics Extrapolate(SqlType type, List<SqlValue[]> first, double rows)
    {
        (ColumnStatistics plain, List<SqlValue[]> values) = Begin(type, first);
        if (values.Count < 2 || !IsComparable(type))
            return plain;

        // Assume that the distinct count keeps growing with each doubling of the rows as it did with the last doubling.
        HashSet<int> hashes = [.. values.Take(values.Count / 2).Select(row => type.Format.Hash(row[0]))];
        double half = hashes.Count;
        hashes.UnionWith(values.Skip(values.Count / 2).Select(row => type.Format.Hash(row[0])));
        double growth = Math.Min(Math.Log2(hashes.Count / half), 1);
        return plain with { Distinct = hashes.Count * Math.Pow(rows / first.Count, growth * growth) };
    }

    // Large values are not read. They count only for the width, and as not being NULL.
    private static (ColumnStatistics Plain, List<SqlValue[]> Values) Begin(SqlType type, List<SqlValue[]> sample)
    {
        List<SqlValue[]> values = [.. sample];
        values.RemoveAll(static row => row[0].IsNull);
        ColumnStatistics plain = new(type, 1 - ((double)values.Count / sample.Count), WidthOf(type, values), Distinct: 0);
        values.RemoveAll(static row => UnreadValue.Is(row[0]));
        return (plain, values);
    }

    private static bool IsComparable(SqlType type) => type.Format.HasOrder && type.Element?.Format.HasOrder != false;

    private static int WidthOf(SqlType type, List<SqlValue[]> values) => type.Length > 0 ? type.Length
        : values.Count == 0 ? 0 : (int)values.Average(static row => row[0].Reference switch
        {
            string text => text.Length + 1,
            byte[] bytes => bytes.Length + 1,
            UnreadValue large => large.Pointer.Length,
            _ => row[0].HeapBytes / 2,
        });
}
