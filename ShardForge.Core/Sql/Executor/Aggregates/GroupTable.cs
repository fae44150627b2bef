using ShardForge.Sql.Binder.Expressions;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Executor.Aggregates;

/// <summary>The hash table of an aggregation, which maps grouping keys to groups.</summary>
/// <remarks>
/// Most queries have no key, or a single key with few values that are stored inline, such as a number, a date or an enum. After many rows,
/// a small cache indexed by the key's lowest bits finds such groups without hashing.
/// </remarks>
internal sealed class GroupTable(BoundExpression[] keys)
{
    private const int RecentCount = 256;

    private readonly BoundExpression? _only = keys is [var only] ? only : null;
    private readonly KeyTable _keys = new(keys);
    private readonly List<GroupState> _groups = [];
    private (SqlValue Key, GroupState? Group)[]? _recent;
    private int _foundCount;

    public int Count => _groups.Count;

    /// <summary>The key of the last row whose group was not found.</summary>
    public SqlValue[] Key => _keys.Key;

    /// <summary>The groups in insertion order.</summary>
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
