using ShardForge.Sql.Binder;
using ShardForge.Sql.Binder.Expressions;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Planner.Joins;

/// <summary>
/// The equivalence classes of inner-joined columns that equality conditions connect. From <c>a = b and b = 5</c> the planner derives <c>a =
/// 5</c>.
/// </summary>
internal sealed class EqualityClasses
{
    // Larger classes get no pairwise equalities, because the number of pairs is quadratic.
    private const int PairedColumnsMax = 10;

    private readonly Dictionary<(int Slot, SqlType Type), Class> _classes = [];
    private readonly HashSet<(BoundExpression, BoundExpression)> _stated = [];
    private readonly Func<int, JoinRelation?> _ownerOf;

    public EqualityClasses(IEnumerable<BoundExpression> conditions, Func<int, JoinRelation?> ownerOf)
    {
        _ownerOf = ownerOf;
        foreach (BoundExpression condition in conditions)
        {
            if (Comparison.Of(condition, IsOwned) is not { IsHashable: true } equality || KeyOf(equality.Column) is null)
                continue;
            (Class left, BoundExpression column) = Add(equality.Column);
            if (!SlotFinder.Any(equality.Value, IsOwned))
            {
                left.Constant ??= equality.Value;
                _stated.Add((column, equality.Value));
            }
            else if (KeyOf(equality.Value) is not null)
            {
                (Class right, BoundExpression other) = Add(equality.Value);
                _stated.UnionWith([(column, other), (other, column)]);
                Unite(left, right);
            }
        }
    }

    /// <summary>Returns the class that contains both sides of an equality, or null for any other condition.</summary>
    public Class? Of(BoundExpression condition) => condition is FunctionValue { Function.Name: "=", Operands: [var left, var right] }
        && KeyOf(left) is { } first && KeyOf(right) is { } second && _classes.GetValueOrDefault(first) is { } found
        && found == _classes.GetValueOrDefault(second) ? found : null;

    /// <summary>Returns the implied equalities that the query does not state.</summary>
    public IEnumerable<BoundExpression> Derive(PlanContext plan)
    {
        foreach (Class each in _classes.Values.Distinct())
        {
            foreach ((int i, BoundExpression column) in each.Columns.Index())
            {
                IEnumerable<BoundExpression> equals = each.Constant is { } constant ? [constant]
                    : each.Columns.Count <= PairedColumnsMax ? each.Columns.Take(i) : [];
                foreach (BoundExpression other in equals.Where(other => !_stated.Contains((column, other))))
                    yield return plan.Expressions.Equal(column, other, position: 0);
            }
        }
    }

    private bool IsOwned(int slot) => _ownerOf(slot) is not null;

    private (int, SqlType)? KeyOf(BoundExpression value) =>
        (value is CastValue { IsRelabelling: true } cast ? cast.Operand : value) is SlotValue slot
        && _ownerOf(slot.Slot) is { IsOuter: false } ? (slot.Slot, value.Type) : null;

    private (Class Class, BoundExpression Member) Add(BoundExpression column)
    {
        (int, SqlType) key = KeyOf(column)!.Value;
        if (!_classes.TryGetValue(key, out Class? found))
            _classes[key] = found = new Class { Columns = { column } };
        return (found, found.Columns.Find(member => KeyOf(member) == key)!);
    }

    private void Unite(Class kept, Class other)
    {
        if (kept == other)
            return;
        kept.Constant ??= other.Constant;
        kept.Columns.AddRange(other.Columns);
        foreach (BoundExpression column in other.Columns)
            _classes[KeyOf(column)!.Value] = kept;
    }

    internal sealed class Class
    {
        public List<BoundExpression> Columns { get; } = [];

        /// <summary>A value that equals all the columns and is known before the join starts, or null if there is none.</summary>
        public BoundExpression? Constant { get; set; }
    }
}
