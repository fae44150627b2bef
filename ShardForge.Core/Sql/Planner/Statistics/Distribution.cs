using ShardForge.Sql.Types;
using ShardForge.Sql.Types.Formats;

namespace ShardForge.Sql.Planner.Statistics;

/// <summary>One end of a range of values.</summary>
internal readonly record struct RangeEnd(SqlValue Value, bool IsInclusive);

/// <summary>Tells which fraction of a table's rows has given values in a column. Executions ask too, so it searches by bisection.</summary>
internal sealed class Distribution
{
    // A column with fewer values than this is taken for a state, which gets no new ones.
    private const int StatesMax = 20;

    // A range outside the histogram is assumed to have this share of one bucket.
    private const double OutsideShare = 0.1;

    private readonly ColumnStatistics _statistics;
    private readonly TypeFormat _format;
    private readonly SqlValue[] _common;
    private readonly double[] _commonBefore;
    private readonly double _other;
    private readonly SqlValue _least, _greatest;

    public Distribution(ColumnStatistics statistics)
    {
        (_statistics, _format, _other) = (statistics, statistics.Type.Format, statistics.OtherFraction);
        Comparer<SqlValue> order = Comparer<SqlValue>.Create(_format.Compare);
        (SqlValue Value, double Fraction)[] common = [.. statistics.CommonValues.Zip(statistics.CommonFractions)
            .OrderBy(static each => each.First, order)];
        _common = Array.ConvertAll(common, static each => each.Value);
        _commonBefore = new double[common.Length + 1];
        for (int i = 0; i < common.Length; i++)
            _commonBefore[i + 1] = _commonBefore[i] + common[i].Fraction;
        SqlValue[] ends = [.. _common.Take(1), .. _common.TakeLast(1), .. statistics.Bounds.Take(1), .. statistics.Bounds.TakeLast(1)];
        (_least, _greatest) = ends.Length == 0 ? default : (ends.Min(order), ends.Max(order));
    }

    public bool IsEmpty => _greatest.IsNull;

    private bool MayGrow =>
        !IsEmpty && (_statistics.Type.Category == TypeCategory.DateTime || _common.Length + _statistics.Bounds.Length >= StatesMax);

    /// <param name="value">The value.</param>
    /// <param name="distinct">The number of distinct values in the table.</param>
    /// <param name="unseen">The fraction of the rows that may have been added above the greatest value since the sample.</param>
    public double Of(SqlValue value, double distinct, double unseen)
    {
        if (value.IsNull)
            return 0;
        int at = CountBelow(_common, value, orEqual: false);
        if (at < _common.Length && _format.Compare(_common[at], value) == 0)
            return _commonBefore[at + 1] - _commonBefore[at];
        double rare = _other / Math.Max(distinct - _common.Length, 1);
        return IsAboveSample(value) ? Math.Max(rare, Math.Min(unseen, 1 / distinct)) : rare;
    }

    /// <summary>Returns the fraction of the rows in a range. An end that is null is open.</summary>
    public double Between(RangeEnd? low, RangeEnd? high, double unseen)
    {
        if (low?.Value.IsNull == true || high?.Value.IsNull == true)
            return 0;
        double upTo = high is { } last ? Below(last.Value, last.IsInclusive) : _commonBefore[^1] + _other;
        double seen = Math.Max(upTo - (low is { } first ? Below(first.Value, !first.IsInclusive) : 0), 0);
        if (low is not { Value: var from } || !MayGrow || _format.Compare(from, _greatest) < 0)
            return low is null || high is null ? Math.Max(seen, _other * OutsideShare / Math.Max(_statistics.Bounds.Length, 1)) : seen;

        // Newer rows are assumed to be as dense as the older ones.
        double? width = high is { } to ? (NumberOf(to.Value) - NumberOf(from)) / (NumberOf(_greatest) - NumberOf(_least)) : null;
        return seen + (width is >= 0 and double share ? Math.Min(share, unseen) : unseen);
    }

    /// <summary>Returns the fraction of the rows from a prefix up to the first text without it.</summary>
    /// <remarks>Texts cluster at words, which interpolation misses. So each inner bound with the prefix stands for a bucket.</remarks>
    public double OfPrefix(SqlValue prefix, SqlValue end)
    {
        SqlValue[] bounds = _statistics.Bounds;
        int inside = end.IsNull ? 0 : Math.Min(CountBelow(bounds, end, orEqual: false), bounds.Length - 1)
            - Math.Max(CountBelow(bounds, prefix, orEqual: false), 1);
        return Math.Max(Between(new(prefix, IsInclusive: true), new(end, IsInclusive: false), unseen: 0),
            inside > 0 ? _other * inside / (bounds.Length - 1) : 0);
    }

    private bool IsAboveSample(SqlValue value) => MayGrow && _format.Compare(value, _greatest) > 0;

    private double Below(SqlValue value, bool orEqual)
    {
        SqlValue[] bounds = _statistics.Bounds;
        int passed = CountBelow(bounds, value, orEqual);
        double share = bounds.Length == 0 ? 0.5 : passed == 0 ? 0 : passed == bounds.Length ? 1
            : (passed - 1 + PositionIn(bounds[passed - 1], bounds[passed], value)) / (bounds.Length - 1);
        return _commonBefore[CountBelow(_common, value, orEqual)] + (_other * share);
    }

    private int CountBelow(SqlValue[] sorted, SqlValue value, bool orEqual)
    {
        int first = 0;
        for (int end = sorted.Length; first < end;)
        {
            int middle = (first + end) / 2;
            if (_format.Compare(sorted[middle], value) < (orEqual ? 1 : 0))
                first = middle + 1;
            else
                end = middle;
        }

        return first;
    }

    /// <summary>Returns how far into its bucket a value lies, from 0 to 1. Its values are assumed to be spread evenly.</summary>
    private double PositionIn(SqlValue low, SqlValue high, SqlValue value)
    {
        double? position = _format is TextFormat ? PositionIn(low.Text, high.Text, value.Text)
            : (NumberOf(value) - NumberOf(low)) / (NumberOf(high) - NumberOf(low));
        return position is { } known && double.IsFinite(known) ? Math.Clamp(known, 0, 1) : 0.5;
    }

    private double? NumberOf(SqlValue value) => _format is IntegerFormat or DateFormat or MicrosecondsFormat ? value.Integer
        : _format is FloatFormat ? value.Float : _format is NumericFormat ? value.Numeric.ToDouble() : null;

    // After their common prefix, the texts are read as fractions whose digits are the characters that the bucket's ends use.
    private static double PositionIn(string low, string high, string value)
    {
        const int DigitsMax = 8;
        int start = low.AsSpan().CommonPrefixLength(high);
        (char least, char greatest) = (char.MaxValue, char.MinValue);
        foreach (char each in string.Concat(DigitsOf(low), DigitsOf(high)))
        {
            (char first, char last) = char.IsAsciiDigit(each) ? ('0', '9') : char.IsAsciiLetterLower(each) ? ('a', 'z')
                : char.IsAsciiLetterUpper(each) ? ('A', 'Z') : (each, each);
            (least, greatest) = (first < least ? first : least, last > greatest ? last : greatest);
        }

        return (FractionOf(value) - FractionOf(low)) / (FractionOf(high) - FractionOf(low));

        ReadOnlySpan<char> DigitsOf(string text) =>
            text.Length <= start ? [] : text.AsSpan(start, Math.Min(text.Length - start, DigitsMax));

        double FractionOf(string text)
        {
            double fraction = 0, weight = 1;
            foreach (char each in DigitsOf(text))
                fraction += Math.Clamp(each - least, -1, greatest - least + 1) * (weight /= greatest - least + 1);
            return fraction;
        }
    }
}
