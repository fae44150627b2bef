using ShardForge.Sql.Types;
using ShardForge.Sql.Types.Overloads;

namespace ShardForge.Sql.Binder.Aggregates;

/// <summary>
/// A hypothetical-set aggregate such as <c>rank(3) within group (order by x)</c>: the rank that the given values would have among the rows.
/// </summary>
/// <remarks>Rows arrive sorted. Each call gets the hypothetical values, followed by the row's sort keys.</remarks>
internal sealed class HypotheticalRank(string name, IReadOnlyList<SortKey> keys) : Accumulator
{
    private readonly string _name = name;
    private readonly IReadOnlyList<SortKey> _keys = keys;
    private SqlValue[]? _last;
    private long _count;
    private long _before;
    private long _differentBefore;
    private long _upTo;

    public static bool Has(string name) => name is "rank" or "dense_rank" or "percent_rank" or "cume_dist";

    public override void Add(ReadOnlySpan<SqlValue> arguments, EvaluationContext context)
    {
        _count++;
        ReadOnlySpan<SqlValue> given = arguments[.._keys.Count];
        ReadOnlySpan<SqlValue> own = arguments[_keys.Count..];
        int order = Compare(own, given);
        if (order <= 0)
            _upTo++;
        if (order >= 0)
            return;
        _before++;
        if (_last is null || Compare(own, _last) != 0)
            _differentBefore++;
        _last = own.ToArray();
    }

    private int Compare(ReadOnlySpan<SqlValue> left, ReadOnlySpan<SqlValue> right)
    {
        for (int i = 0; i < _keys.Count; i++)
        {
            int order = _keys[i].Compare(left[i], right[i]);
            if (order != 0)
                return order;
        }

        return 0;
    }

    public override SqlValue GetResult() => _name switch
    {
        "rank" => SqlValue.From(_before + 1),
        "dense_rank" => SqlValue.From(_differentBefore + 1),
        "percent_rank" => SqlValue.From(_count == 0 ? 0.0 : (double)_before / _count),
        _ => SqlValue.From((double)(_upTo + 1) / (_count + 1)),
    };
}
