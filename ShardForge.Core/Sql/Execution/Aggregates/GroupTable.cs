using ShardForge.Sql.Plan.Expressions;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Execution.Aggregates;

/// <summary>Groups by their keys.</summary>
internal sealed class GroupTable(BoundExpression[] keys)
{
    private readonly KeyTable _keys = new(keys);
    private readonly List<GroupState> _groups = [];

    public int Count => _groups.Count;

    /// <summary>Of the row that was searched for last.</summary>
    public SqlValue[] Key => _keys.Key;

    /// <summary>As they were added.</summary>
    public IEnumerable<GroupState> InOrder => _groups;

    public GroupState? Find(SqlValue[] row, StatementRun run) => _keys.Find(row, run) is { } number ? _groups[number] : null;

    /// <summary>Adds the group of <see cref="Key"/>.</summary>
    public GroupState Add(GroupState group)
    {
        _keys.Add();
        _groups.Add(group);
        return group;
    }
}
