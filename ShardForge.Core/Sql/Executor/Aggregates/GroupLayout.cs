using ShardForge.Sql.Binder.Aggregates;
using ShardForge.Sql.Binder.Expressions;
using ShardForge.Sql.Types;
using ShardForge.Sql.Types.Formats;
using ShardForge.Sql.Types.Functions;

namespace ShardForge.Sql.Executor.Aggregates;

/// <summary>The form of a group in <see cref="PackedGroups"/>, for aggregates that all support partial aggregation. Immutable.</summary>
/// <remarks><code>
/// group   | keys | other values of its first row that are read later | the state of each aggregate |
/// </code></remarks>
internal sealed class GroupLayout
{
    private readonly (int Slot, int Column)[] _columns;
    private readonly int[] _otherSlots;
    private readonly Aggregate[] _aggregates;

    /// <param name="keys">The grouping expressions.</param>
    /// <param name="calls">The aggregates.</param>
    /// <param name="carried">The slots of the input that the operators above may read.</param>
    public GroupLayout(BoundExpression[] keys, IReadOnlyList<AggregateCall> calls, int[] carried)
    {
        Keys = keys;
        Formats = Array.ConvertAll(keys, static key => key.Type.Format);
        int[] keySlots = Array.ConvertAll(keys, static key => key is SlotValue column ? column.Slot : -1);
        _otherSlots = Array.FindAll(carried, slot => !keySlots.Contains(slot));
        _columns = [.. keySlots.Concat(_otherSlots).Select(static (slot, i) => (slot, i)).Where(static each => each.slot >= 0)];
        Width = keys.Length + _otherSlots.Length;
        _aggregates = new Aggregate[calls.Count];
        for (int i = 0; i < calls.Count; i++)
        {
            PartialAccumulator function = (PartialAccumulator)calls[i].Create();
            _aggregates[i] = new Aggregate(function, calls[i].OnlyArgument, calls[i].Filter, Width, calls[i].Slot);
            Width += function.StateWidth;
        }
    }

    public BoundExpression[] Keys { get; }

    public TypeFormat[] Formats { get; }

    public int Width { get; }

    /// <summary>Fills an empty group from its key and its first row.</summary>
    public void Begin(Span<SqlValue> group, SqlValue[] key, SqlValue[] row)
    {
        for (int i = 0; i < key.Length; i++)
            group[i] = key[i];
        for (int i = 0; i < _otherSlots.Length; i++)
            group[key.Length + i] = row[_otherSlots[i]];
    }

    public void Add(Span<SqlValue> group, SqlValue[] row, StatementRun run)
    {
        foreach (Aggregate each in _aggregates)
        {
            if (each.Filter is { } filter && filter.Evaluate(row, run) is not { IsNull: false, Boolean: true })
                continue;
            if ((each.Argument?.Evaluate(row, run) ?? SqlValue.From(true)) is { IsNull: false } argument)
                each.Function.Add(group[each.At..], argument);
        }
    }

    /// <summary>Adds an input row of <paramref name="width"/> slots, or merges a row from <see cref="GroupState.ToPartial"/>.</summary>
    public void AddOrMerge(Span<SqlValue> group, SqlValue[] row, int width, StatementRun run)
    {
        if (row.Length == width || row[width].IsNull)
        {
            Add(group, row, run);
            return;
        }

        for (int i = 0, at = width; i < _aggregates.Length; i++, at += 2)
            _aggregates[i].Function.Merge(group[_aggregates[i].At..], row[at].Integer, row[at + 1]);
    }

    /// <summary>Merges a later part of the same group.</summary>
    public void Merge(Span<SqlValue> group, ReadOnlySpan<SqlValue> later)
    {
        foreach (Aggregate each in _aggregates)
            each.Function.Merge(group[each.At..], later[each.At].Integer, later[each.At + each.Function.StateWidth - 1]);
    }

    /// <summary>Stores a group's values and the results of its aggregates in their slots, and returns the row.</summary>
    public SqlValue[] Finish(ReadOnlySpan<SqlValue> group, SqlValue[] row)
    {
        foreach ((int slot, int column) in _columns)
            group[column].CopyTo(ref row[slot]);
        foreach (Aggregate each in _aggregates)
            each.Function.GetResult(group[each.At..]).CopyTo(ref row[each.Slot]);
        return row;
    }

    private sealed record Aggregate(PartialAccumulator Function, BoundExpression? Argument, BoundExpression? Filter, int At, int Slot);
}
