using ShardForge.Sql.Binder.Expressions;
using ShardForge.Sql.Rows.Encodings;
using ShardForge.Sql.Types;
using ShardForge.Sql.Types.Functions;

namespace ShardForge.Sql.Executor;

/// <summary>Late materialization: finds the large values that a query's operators only pass on. Safe for concurrent use.</summary>
/// <remarks>
/// In <c>select * from files where content is not null order by name limit 10</c>, no operator needs the bytes of a file. The sort gets
/// pointers, and ten files are read for the result. The plan is examined only when a scan first meets a large value.
/// </remarks>
internal sealed class LargeValueUse(IRunnableQuery query)
{
    private volatile Needs? _needs;

    /// <summary>Whether the query's rows may have an <see cref="UnreadValue"/>.</summary>
    public bool LeavesUnread => _needs is { OfOperators: not null };

    /// <summary>Returns the slots of which expressions need more than a pointer tells.</summary>
    public static HashSet<int> NeededBy(IEnumerable<BoundExpression?> expressions)
    {
        HashSet<int> slots = [];
        HashSet<BoundExpression> seen = [];
        for (Stack<BoundExpression> open = new(expressions.OfType<BoundExpression>()); open.TryPop(out BoundExpression? each);)
        {
            if (each is SlotValue slot)
                slots.Add(slot.Slot);
            foreach (BoundExpression operand in seen.Add(each) && !NeedsOnlyPointer(each) ? each.Operands : [])
                open.Push(operand);
        }

        return slots;
    }

    public bool StaysUnread(int slot) => (_needs ??= FindNeeds()).OfOperators?.Contains(slot) == false;

    /// <summary>Returns a row with the values that the result needs. They go into a copy, because a sort still holds the row.</summary>
    public ValueTask<SqlValue[]> LoadShownAsync(SqlValue[] row, StatementRun run) =>
        Array.Exists(row, UnreadValue.Is) ? LoadAsync([.. row], run) : new(row);

    private async ValueTask<SqlValue[]> LoadAsync(SqlValue[] row, StatementRun run)
    {
        await run.YieldIfDue();

        // A join repeats a parent's value for each of its children.
        (SqlValue[] unread, LoadedRow? last) = ([.. row], run.FindResult<LoadedRow>(this));
        foreach (int slot in _needs!.OfResult)
            row[slot] = last?.Unread[slot].IsIdentical(row[slot]) == true ? last.Values[slot] : row[slot];
        run.KeepResult(this, new LoadedRow(unread, row));
        return await run.LargeValues.LoadAsync(row, _needs.OfResult.Contains).ConfigureAwait(false);
    }

    private static bool NeedsOnlyPointer(BoundExpression expression) =>
        expression.Operands is [{ Type.IsRow: false } and (SlotValue or CastValue { KeepsValue: true, Operand: SlotValue })]
        && (expression is NullTestValue || (expression is FunctionValue call && call.HasBody(ByteFunctions.OctetLength)));

    private Needs FindNeeds()
    {
        List<PlanNode> nodes = [.. query.Node.AndAllBelow()];
        if (nodes.Exists(static node => node.Reads is null))
            return new(OfOperators: null, []);
        (int Slot, BoundExpression Value)[] assigned = [.. nodes.SelectMany(static node => node.Assignments)];
        HashSet<int> needed = NeededBy(nodes.SelectMany(static node => node.Reads!.Concat(node.Order.Select(static key => key.Value)))
            .Concat(assigned.Select(static each => each.Value).Where(static value => value is not SlotValue)));
        ILookup<int, BoundExpression> sources = assigned.ToLookup(static each => each.Slot, static each => each.Value);
        for (Stack<int> open = new(needed); open.TryPop(out int slot);)
        {
            foreach (SlotValue copied in sources[slot].OfType<SlotValue>().Where(each => needed.Add(each.Slot)))
                open.Push(copied.Slot);
        }

        return new(needed, NeededBy(query.Columns.Select(static column => column.Value)));
    }

    /// <summary>The slots whose bytes are needed. The first set is null if some operator does not report what it reads.</summary>
    private sealed record Needs(HashSet<int>? OfOperators, HashSet<int> OfResult);

    private sealed record LoadedRow(SqlValue[] Unread, SqlValue[] Values);
}
