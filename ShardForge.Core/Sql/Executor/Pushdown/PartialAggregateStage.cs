using System.Numerics;
using ShardForge.Sql.Binder.Aggregates;
using ShardForge.Sql.Binder.Expressions;
using ShardForge.Sql.Executor.Aggregates;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Executor.Pushdown;

/// <summary>
/// Partial aggregation of one page. Each group becomes a partial row: its first row, followed by the count and value of each aggregate.
/// </summary>
/// <remarks>Once a page has too many groups, rows of further groups are passed on unaggregated.</remarks>
internal sealed record PartialAggregateStage(BoundExpression[] Keys, AggregateCall[] Calls) : RowStage
{
    private const int GroupsMax = 1_024;

    // Set when a page had too many groups, so that later pages do not aggregate. Only a hint: other threads may see it late.
    private bool _isInVain;

    /// <summary>
    /// Returns null if a key is not stable within the statement, or if an aggregate does not support partial aggregation.
    /// </summary>
    public static PartialAggregateStage? TryCreate(IReadOnlyList<BoundExpression> keys, IReadOnlyList<AggregateCall> calls) =>
        PureExpressions.AreStable(keys) && calls.All(static call => call.PartialType is not null) ? new([.. keys], [.. calls]) : null;

    /// <summary>Returns a copy with its own state for one execution. The instance in the plan never runs.</summary>
    public PartialAggregateStage Fresh() => new(Keys, Calls);

    /// <summary>If set, a page on this node gives a single row, whose only value is the <see cref="PackedGroups"/> of the page.</summary>
    public GroupLayout? Layout { get; init; }

    public override IEnumerable<SqlType> AddedTypes => Calls.SelectMany(static call => new[] { SqlTypes.Int8, call.PartialType! });

    public override bool IsOptional => true;

    public override bool Reduces => true;

    public override bool OnlyCounts => Keys.Length == 0
        && Array.TrueForAll(Calls, static call => call is { Function: { Name: "count", IsNative: true }, Arguments: [], Filter: null });

    public override int FanOutMax => Keys.Length == 0 ? FanOutOfFewMax : base.FanOutMax;

    public override RowSink Begin(StatementRun run) =>
        Layout is not null ? new PackedSink(Layout, run) : _isInVain ? new CollectStage.Sink() : new Sink(this, run);

    private sealed class PackedSink(GroupLayout layout, StatementRun run) : RowSink
    {
        // With up to this many values, a page stays in the CPU cache and off the large object heap.
        private const int ValuesMax = 4_096;

        private readonly PackedGroups _groups = new(layout);
        private readonly int _countMax = Math.Max(1 << BitOperations.Log2((uint)(ValuesMax / layout.Width)), GroupsMax / 4);

        public override bool IsFull => _groups.Count >= _countMax || _groups.Bytes >= HeldBytesMax;

        public override void Add(SqlValue[] row)
        {
            if (_groups.Find(row, run) is { IsEmpty: false } group)
                layout.Add(group, row, run);
            else
                _groups.Add(row, row.Length, run);
        }

        public override List<SqlValue[]> Finish() => _groups.Count == 0 ? [] : [[new SqlValue(0, _groups)]];
    }

    private sealed class Sink(PartialAggregateStage stage, StatementRun run) : RowSink
    {
        private readonly GroupTable _groups = new(stage.Keys);
        private readonly CollectStage.Sink _others = new();
        private long _bytes;

        public override bool IsFull => _others.IsFull;

        public override void Add(SqlValue[] row)
        {
            if ((_groups.Find(row, run) ?? TryBegin(row)) is { } group)
                group.Add(row, run);
            else
                _others.Add(row);
        }

        public override void AddRun(int count) => _groups.InOrder.First().AddCount(count);

        private GroupState? TryBegin(SqlValue[] row)
        {
            if (_groups.Count == GroupsMax || _bytes >= HeldBytesMax)
                return null;
            _bytes += StatementMemory.SizeOf(row) + StatementMemory.SizeOf(_groups.Key);
            return _groups.Add(new GroupState([.. row], stage.Calls, memory: null));
        }

        public override List<SqlValue[]> Finish()
        {
            if (IsFull)
                stage._isInVain = true;
            return [.. _groups.InOrder.Select(static group => group.ToPartial()), .. _others.Finish()];
        }
    }
}
