using ShardForge.Sql.Binder;
using ShardForge.Sql.Binder.Expressions;
using ShardForge.Sql.Executor.Operators;
using ShardForge.Sql.Rows.Encodings;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Executor;

/// <summary>Late materialization: finds the large values that a statement's operators only pass on. Safe for concurrent use.</summary>
/// <remarks>
/// In <c>select * from files where content is not null order by name limit 10</c>, no operator needs the bytes of a file. The sort gets
/// pointers, and ten files are read for the result. For <c>order by left(body, 9)</c>, the scan adds that range to the pointer. The plan is
/// examined only when a scan first meets a large value.
/// </remarks>
/// <param name="query">The statement's plan.</param>
/// <param name="onlyReads">Whether the statement changes nothing, so that it can read a value for its result long after its row.</param>
internal sealed class LargeValueUse(IRunnableQuery query, bool onlyReads) : ILargeValueUse
{
    private volatile Needs? _needs;

    /// <summary>Whether the result may need an <see cref="UnreadValue"/> of the query's rows.</summary>
    public bool LeavesUnread => onlyReads && _needs is { Unread.Count: > 0 };

    public bool StaysUnread(int slot) => (_needs ??= FindNeeds()).Unread.Contains(slot);

    /// <summary>Adds the ranges that operators need to a value that a scan leaves unread.</summary>
    public async ValueTask LoadRangesAsync(int slot, SqlValue[] row, StatementRun run)
    {
        foreach (BoundExpression call in _needs!.Ranges.GetValueOrDefault(slot) ?? [])
        {
            // The call may read a copy of the value, such as the column of a view.
            (SqlValue[] copy, int read) = (new SqlValue[row.Length], LargeValueOperands.SlotOf(call.Operands[0])!.Value);
            copy[read] = row[slot];
            await LargeValueOperands.LoadAsync(call, copy, run).ConfigureAwait(false);
            row[slot] = copy[read];
        }
    }

    /// <summary>Returns a row with the values that the result needs. They go into a copy, because a sort still holds the row.</summary>
    public ValueTask<SqlValue[]> LoadShownAsync(SqlValue[] row, StatementRun run) =>
        Array.Exists(row, UnreadValue.Is) ? LoadAsync([.. row], run) : new(row);

    private async ValueTask<SqlValue[]> LoadAsync(SqlValue[] row, StatementRun run)
    {
        await run.YieldIfDue();

        // A join repeats a parent's value for each of its children.
        (SqlValue[] unread, LoadedRow? last) = ([.. row], run.FindResult<LoadedRow>(this));
        for (int slot = 0; last is not null && slot < row.Length; slot++)
        {
            if (last.Unread[slot].IsIdentical(row[slot]) && !UnreadValue.Is(last.Values[slot]))
                row[slot] = last.Values[slot];
        }

        run.KeepResult(this, new LoadedRow(unread, row));
        for (int i = 0; i < query.Columns.Count; i++)
            await LargeValueOperands.LoadAsync(query.Columns[i].Value, row, run).ConfigureAwait(false);
        return row;
    }

    private Needs FindNeeds()
    {
        List<PlanNode> all = [.. query.Node.AndAllBelow()];

        // The operator that runs a call as a step reports the call's arguments.
        List<PlanNode> nodes = [.. all.Except(all.OfType<SubqueryNode>().SelectMany(static node => node.Queries)
            .Where(static step => step.Arguments is not null && step.Query.Node is ICallNode).Select(static step => step.Query.Node))];
        if (nodes.Exists(static node => node.ReadsOfInput is null))
            return new([], []);
        (int Slot, BoundExpression Value)[] assigned = [.. nodes.SelectMany(static node => node.Assignments)];
        (HashSet<int> whole, Dictionary<int, HashSet<BoundExpression>> ranges) = Classify(
            nodes.SelectMany(static node => node.ReadsOfInput!.Concat(node.Order.Select(static key => key.Value)))
                .Concat(assigned.Select(static each => each.Value).Where(static value => value is not SlotValue))
                .Concat(onlyReads ? [] : query.Columns.Select(static column => column.Value)));

        // What is needed of a copy is needed of its source.
        ILookup<int, BoundExpression> sources = assigned.ToLookup(static each => each.Slot, static each => each.Value);
        for (Stack<int> open = new(whole.Union(ranges.Keys)); open.TryPop(out int slot);)
        {
            foreach (int source in sources[slot].OfType<SlotValue>().Select(static each => each.Slot))
            {
                if (whole.Contains(slot) ? !whole.Add(source) : CallsOf(ranges, source).IsSupersetOf(ranges[slot]))
                    continue;
                CallsOf(ranges, source).UnionWith(CallsOf(ranges, slot));
                open.Push(source);
            }
        }

        // A scan that is not among these operators, such as that of a policy, reads all its values.
        return new([.. nodes.SelectMany(static node => node.Outputs).Select(static output => output.Slot).Except(whole)], ranges);
    }

    /// <summary>Returns the slots that are needed whole, and the calls whose ranges a scan can compute from the value alone.</summary>
    private static (HashSet<int> Whole, Dictionary<int, HashSet<BoundExpression>> Ranges) Classify(
        IEnumerable<BoundExpression?> expressions)
    {
        (HashSet<int> whole, Dictionary<int, HashSet<BoundExpression>> ranges, HashSet<BoundExpression> seen) = ([], [], []);
        for (Stack<BoundExpression> open = new(expressions.OfType<BoundExpression>()); open.TryPop(out BoundExpression? each);)
        {
            if (!seen.Add(each) || LargeValueOperands.NeedsOnlyPointer(each))
                continue;
            if (each is SlotValue plain)
                whole.Add(plain.Slot);
            int? ranged = LargeValueOperands.RangedSlotOf(each) is { } slot && !SlotFinder.Any(each, other => other != slot) ? slot : null;
            if (ranged is not null)
                CallsOf(ranges, ranged.Value).Add(each);
            foreach (BoundExpression operand in each.Operands.Skip(ranged is null ? 0 : 1))
                open.Push(operand);
        }

        return (whole, ranges);
    }

    private static HashSet<BoundExpression> CallsOf(Dictionary<int, HashSet<BoundExpression>> ranges, int slot) =>
        ranges.GetValueOrDefault(slot) ?? (ranges[slot] = []);

    /// <summary>The slots that scans leave unread, and the calls that need ranges of them.</summary>
    private sealed record Needs(HashSet<int> Unread, Dictionary<int, HashSet<BoundExpression>> Ranges);

    private sealed record LoadedRow(SqlValue[] Unread, SqlValue[] Values);
}
