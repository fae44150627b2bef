using ShardForge.Sql.Plan.Costs;
using ShardForge.Sql.Plan.Expressions;

namespace ShardForge.Sql.Plan.Joins;

/// <summary>Splits the conditions that join an item into equalities, which a hash table can serve, and the rest.</summary>
internal sealed class JoinKeys
{
    public JoinKeys(JoinItem item, IEnumerable<BoundExpression> conditions)
    {
        List<Comparison> equalities = [];
        foreach (BoundExpression condition in conditions)
        {
            if (Comparison.Of(condition, item.Owns) is { IsHashable: true } equality && item.IsOwn(equality.Column)
                && !SlotFinder.Any(equality.Value, item.Owns))
                equalities.Add(equality);
            else
                Rest.Add(condition);
        }

        Own = [.. equalities.Select(static equality => equality.Column)];
        Outer = [.. equalities.Select(static equality => equality.Value)];
    }

    /// <summary>Computed from a row of the item.</summary>
    public BoundExpression[] Own { get; }

    /// <summary>Computed without it.</summary>
    public BoundExpression[] Outer { get; }

    public List<BoundExpression> Rest { get; } = [];
}
