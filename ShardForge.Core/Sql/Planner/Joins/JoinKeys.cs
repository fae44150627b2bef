using ShardForge.Sql.Binder;
using ShardForge.Sql.Binder.Expressions;

namespace ShardForge.Sql.Planner.Joins;

/// <summary>Splits an item's join conditions into equalities that can be hash keys, and the residual conditions.</summary>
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

    /// <summary>The side of each equality that is computed from the item's row.</summary>
    public BoundExpression[] Own { get; }

    /// <summary>The side of each equality that is computed from the other relations.</summary>
    public BoundExpression[] Outer { get; }

    public List<BoundExpression> Rest { get; } = [];
}
