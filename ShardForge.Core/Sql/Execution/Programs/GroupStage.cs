using ShardForge.Sql.Execution.Aggregates;
using ShardForge.Sql.Execution.Spilling;
using ShardForge.Sql.Plan.Expressions;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Execution.Programs;

/// <summary>Aggregates the rows of a page. Each group becomes a partial row: its first row, then count and value of each aggregate.</summary>
/// <remarks>Where there are too many groups for that to pay, the rows of the others are given as they are.</remarks>
internal sealed record GroupStage(BoundExpression[] Keys, AggregateCall[] Calls) : RowStage
{
    private const int GroupsMax = 1_024;

    // A page has met too many groups, so the next ones do not try. A hint: pages may hear of it late.
    private bool _isInVain;

    /// <returns>Null: it takes more than steady expressions, or an aggregate cannot be computed in parts.</returns>
    public static GroupStage? TryCreate(IReadOnlyList<BoundExpression> keys, IReadOnlyList<AggregateCall> calls) =>
        PureExpressions.AreSteady(keys) && calls.All(static call => call.PartialType is not null) ? new([.. keys], [.. calls]) : null;

    /// <summary>A plan keeps one that never runs, and each execution has its own.</summary>
    public GroupStage Fresh() => new(Keys, Calls);

    public override IEnumerable<SqlType> AddedTypes => Calls.SelectMany(static call => new[] { SqlTypes.Int8, call.PartialType! });

    public override bool IsOptional => true;

    public override bool Reduces => true;

    public override int FanOutMax => Keys.Length == 0 ? FanOutOfFewMax : base.FanOutMax;

    public override RowSink Begin(StatementRun run) => _isInVain ? new CollectStage.Sink() : new Sink(this, run);

    private sealed class Sink(GroupStage stage, StatementRun run) : RowSink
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
