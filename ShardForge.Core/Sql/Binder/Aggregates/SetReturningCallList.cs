using ShardForge.Sql.Binder.Expressions;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Binder.Aggregates;

/// <summary>
/// The set-returning functions of a select list. They run in lockstep, and the input row is repeated for each row that they return. A
/// function nested in another function's arguments runs first.
/// </summary>
internal sealed class SetReturningCallList(RowLayout layout)
{
    private readonly List<Entry> _entries = [];

    private sealed record Entry(SetReturningCall Call, ScopeColumn[] Columns, int Level)
    {
        public bool Owns(int slot) => Array.Exists(Columns, column => column.UsedSlot == slot);
    }

    /// <summary>Whether the select list is bound. Its items share no call with volatile arguments, but later clauses do.</summary>
    public bool IsComplete { get; set; }

    /// <summary>The arguments, which are evaluated before the functions run.</summary>
    public IEnumerable<BoundExpression> Arguments => _entries.SelectMany(static entry => entry.Call.Arguments);

    /// <summary>
    /// Adds a call unless an equal call exists, and returns an expression for its result. Several result columns form a row value.
    /// </summary>
    public BoundExpression Add(SetReturningCall call, IReadOnlyList<(string Name, SqlType Type)> columns)
    {
        Entry? entry = !IsComplete && call.Arguments.Any(VolatilityCheck.MayDiffer) ? null
            : _entries.Find(other => other.Call.Name == call.Name && other.Call.Arguments.Count == call.Arguments.Count
                && other.Call.Arguments.Zip(call.Arguments).All(static pair => pair.First.Matches(pair.Second)));
        if (entry is null)
        {
            int level = _entries.Where(inner => call.Arguments.Any(argument => SlotFinder.Any(argument, inner.Owns)))
                .Select(static inner => inner.Level + 1).DefaultIfEmpty().Max();
            entry = new Entry(call, [.. columns.Select(column => new ScopeColumn(layout, column.Name, column.Type, TypeModifier.None))],
                level);
            _entries.Add(entry);
        }

        SlotValue[] values = [.. entry.Columns.Select(static column => new SlotValue(column.DeclaredType, column.Modifier, column.Slot))];
        return values.Length == 1
            ? values[0] : RowValue.Named(values, [.. columns.Select(static column => column.Name)]);
    }

    /// <summary>Splits the calls into those that GROUP BY depends on, directly or indirectly, and those that run after it.</summary>
    public (SetReturningCallList Early, SetReturningCallList Late) SplitAt(IReadOnlyList<BoundExpression> groups)
    {
        SetReturningCallList early = new(layout), late = new(layout);
        foreach (Entry entry in Enumerable.Reverse(_entries))
            (groups.Concat(early.Arguments).Any(value => SlotFinder.Any(value, entry.Owns)) ? early : late)._entries.Insert(0, entry);
        return (early, late);
    }

    public bool IsEmpty => _entries.Count == 0;

    public int Count => _entries.Count;

    /// <summary>Forgets the calls of an expression that is about to be bound again.</summary>
    public void RemoveFrom(int first) => _entries.RemoveRange(first, _entries.Count - first);

    /// <summary>The calls in the order of evaluation. A call that takes the result of another one is in a later level.</summary>
    public IEnumerable<(SetReturningCall[] Calls, ScopeColumn[] Columns)> Levels =>
        _entries.GroupBy(static entry => entry.Level).OrderBy(static level => level.Key).Select(static level =>
            (level.Select(static entry => entry.Call).ToArray(), level.SelectMany(static entry => entry.Columns).ToArray()));

    public bool Owns(int slot) => _entries.Exists(entry => entry.Owns(slot));
}
