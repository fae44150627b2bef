using ShardForge.Sql.Binder.Aggregates;
using ShardForge.Sql.Binder.Expressions;
using ShardForge.Sql.Executor.Aggregates;
using ShardForge.Sql.Executor.Spilling;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Executor.Operators;

/// <summary>
/// Hash aggregation for GROUPING SETS, ROLLUP and CUBE. Each row is added to one group of every set. Expressions that a set omits are NULL
/// in its groups.
/// </summary>
internal sealed class GroupingSetsNode(PlanNode input, GroupList groups, IReadOnlyList<AggregateCall> calls) : PlanNode
{
    public override IReadOnlyList<PlanNode> Inputs => [input];

    private AggregateCall[] Calls => field ??= [.. calls];

    private GroupInput Source => field ??= new(input, groups.Values, calls);

    public override IEnumerable<BoundExpression?> Reads => [.. groups.Values, .. calls.SelectMany(static call => call.Needs)];

    public override IEnumerable<(int Slot, SqlType Type)> Outputs =>
        calls.Select(static call => call.Slot).Concat(groups.Slots).Append(groups.SetSlot).Select(static slot => (slot, SqlTypes.Unknown));

    public override IReadOnlyList<AggregateCall> Aggregates => calls;

    public override string Describe() => "MixedAggregate";

    public override async IAsyncEnumerable<List<SqlValue[]>> RunAsync(StatementRun run, SqlValue[] seed)
    {
        using GroupMemory memory = new(Calls, run);
        RowPacker? packer = RowPacker.For(seed);
        int[][] sets = [.. groups.Sets!];

        // The grouping expressions are evaluated once for each row, and each set's hash table picks its key from those values.
        GroupTable[] tables = Array.ConvertAll(sets, set => new GroupTable(
            Array.ConvertAll<int, BoundExpression>(set, at => new SlotValue(groups.Values[at].Type, TypeModifier.None, at))));

        // The empty grouping set has one group even if there are no rows.
        foreach (int number in Enumerable.Range(0, sets.Length).Where(number => sets[number].Length == 0))
            Begin(number, seed, []);
        await foreach (List<SqlValue[]> rows in Source.ReadAsync(run, seed).ConfigureAwait(false))
        {
            foreach (SqlValue[] row in rows)
            {
                await run.YieldIfDue(sets.Length);
                SqlValue[] values = RowComparer.KeyOf(groups.Values, row, run);
                for (int number = 0; number < sets.Length; number++)
                    (tables[number].Find(values, run) ?? Begin(number, row, values)).AddOrMerge(row, seed.Length, run);
            }
        }

        IEnumerable<GroupState> all = tables.SelectMany(static table => table.InOrder);
        foreach (List<SqlValue[]> rows in InBatches(all.Select(group => group.Finish(run.Context, packer)), run))
            yield return rows;

        GroupState Begin(int number, SqlValue[] row, SqlValue[] values)
        {
            SqlValue[] shown = row[..seed.Length];
            foreach (int slot in groups.Slots)
                shown[slot] = SqlValue.Null;
            foreach (int at in sets[number])
                shown[groups.Slots[at]] = values[at];
            shown[groups.SetSlot] = SqlValue.From((long)number);
            shown = packer?.Pack(shown) ?? shown;
            memory.Count(shown);
            return tables[number].Add(new GroupState(shown, Calls, memory));
        }
    }
}
