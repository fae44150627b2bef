using ShardForge.Sql.Plan.Expressions;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Execution.Aggregates;

/// <summary>Groups by their keys.</summary>
/// <remarks>Mostly there is no key, or one with few values that lie in its bits: a number, a day, a label. Once many rows have come,
/// such a key leads to its group by its lowest bits alone.</remarks>
internal sealed class GroupTable(BoundExpression[] keys)
{
    private const int RecentCount = 256;

    private readonly BoundExpression? _only = keys is [var only] ? only : null;
    private readonly KeyTable _keys = new(keys);
    private readonly List<GroupState> _groups = [];
    private (SqlValue Key, GroupState? Group)[]? _recent;
    private int _foundCount;

    public int Count => _groups.Count;

    /// <summary>Of the last row whose group was not found.</summary>
    public SqlValue[] Key => _keys.Key;

    /// <summary>As they were added.</summary>
    public IEnumerable<GroupState> InOrder => _groups;

    public GroupState? Find(SqlValue[] row, StatementRun run)
    {
        if (_only is null)
            return Key.Length == 0 && _groups is [var all] ? all : _keys.Find(row, run) is { } number ? _groups[number] : null;
        SqlValue key = _only.Evaluate(row, run);
        return _recent?[PlaceOf(key)] is { Group: { } group } recent && recent.Key.IsIdentical(key) ? group : Find(key);
    }

    /// <summary>Adds the group of <see cref="Key"/>.</summary>
    public GroupState Add(GroupState group)
    {
        _keys.Add();
        _groups.Add(group);
        return group;
    }

    private static int PlaceOf(SqlValue key) => (int)key.Integer & (RecentCount - 1);

    private GroupState? Find(SqlValue key)
    {
        key.CopyTo(ref Key[0]);
        if (_keys.FindKey() is not { } number)
            return null;
        if (_recent is null && ++_foundCount == RecentCount)
            _recent = new (SqlValue, GroupState?)[RecentCount];
        if (_recent?[PlaceOf(key)] is { Group: null })
            _recent[PlaceOf(key)] = (key, _groups[number]);
        return _groups[number];
    }
}
