using ShardForge.Sql.Binder.Expressions;
using ShardForge.Sql.Executor.Joins;
using ShardForge.Sql.Executor.Operators;
using ShardForge.Sql.Rows.Encodings;
using ShardForge.Sql.Types;
using ShardForge.Sql.Types.Overloads;

namespace ShardForge.Sql.Executor.Pushdown;

/// <summary>The probe phase of an in-memory hash join as a pipeline stage: looks each row up, and passes on the joined rows.</summary>
/// <remarks><paramref name="Seed"/> supplies the NULLs for an unmatched row of an outer join.</remarks>
internal sealed record ProbeStage(HashJoinNode Join, JoinTable Table, JoinSide Build, SqlValue[] Seed, RowStage Next) : PassingStage(Next)
{
    // Limited, because the build keys are sent to remote nodes with each page request.
    private const int DemandedKeysMax = 4_096;

    private readonly DenseJoinTable? _dense = DenseJoinTable.TryCreate(Table, Build);

    public MatchedRows Matched { get; init; } = Join.Matched;

    /// <summary>
    /// For a join that keeps unmatched build rows, the entries that have a match. Pages set them in parallel, and one that is abandoned
    /// has set only what its repetition sets too.
    /// </summary>
    public bool[]? MatchedEntries { get; init; }

    public override int FanOutMax => Matched == MatchedRows.All ? Next.FanOutMax / Table.MatchesMax : Next.FanOutMax;

    // A row that the filters of later joins reject must still mark its matches.
    public override IEnumerable<BoundExpression> RuntimeFilters => (Join.KeepsProbe || Table.Count > DemandedKeysMax ? []
        : Join.Keys.Select(TryDemand).OfType<BoundExpression>()).Concat(MatchedEntries is null ? Next.RuntimeFilters : []);

    public override IEnumerable<(int Slot, Lazy<KeyFilter> Filter)> KeyFilters =>
        OwnFilters.Concat(MatchedEntries is null ? Next.KeyFilters : []);

    private (int, Lazy<KeyFilter>)[] OwnFilters => field ??= Join.KeepsProbe ? [] : [.. Join.Keys.Index()
        .Where(static key => key.Item is SlotValue && StoredValue.IsInteger(key.Item.Type))
        .Select(key => (((SlotValue)key.Item).Slot, new Lazy<KeyFilter>(() => new KeyFilter(Table, key.Index))))];

    public override RowSink Begin(StatementRun run) => new Sink(this, BeginNext(run), run);

    // Builds the runtime filter "key = any (the build side's keys)".
    private ArrayComparisonValue? TryDemand(BoundExpression key, int at)
    {
        SqlType type = Build.Keys[at].Type;
        SqlFunction? equal =
            FunctionCatalog.BuiltIn.GetOperators("=").FirstOrDefault(each => each.Arguments.SequenceEqual([key.Type, type]));
        if (equal is null || key is not (SlotValue or CastValue { IsRelabelling: true, Operand: SlotValue }))
            return null;
        SqlValue[] keys = [.. Table.ReadAll().Select(each => each.Entry[at])];
        ConstantValue list = new(type.Array, SqlValue.From(SqlArray.Of(type, keys)));
        return new(key, list, new ResolvedFunction(equal, equal.Arguments, SqlTypes.Boolean), isAll: false);
    }

    private sealed class Sink(ProbeStage stage, RowSink next, StatementRun run) : PassingSink(next)
    {
        private readonly SqlValue[] _key = new SqlValue[stage.Join.Keys.Length];
        private readonly DenseJoinTable? _dense = stage._dense;
        private readonly BoundExpression? _denseKey = stage._dense is null ? null : stage.Join.Keys[0];
        private readonly bool _hasConditions = stage.Join.Conditions.Count > 0;
        private readonly MatchedRows _matched = stage.Matched;

        public override void Add(SqlValue[] row)
        {
            bool isMatched = _dense is null ? PassAll(row) : PassOnly(_dense, row);
            if (isMatched || !stage.Join.KeepsProbe)
                return;
            foreach (int place in stage.Build.Slots)
                row[place] = stage.Seed[place];
            Next.Add(row);
        }

        private bool PassOnly(DenseJoinTable dense, SqlValue[] row)
        {
            if (!dense.TryCopyTo(_denseKey!.Evaluate(row, run), row, out int number))
                return false;
            if (stage.MatchedEntries is not { } marks)
                return TryPass(row);
            ref bool mark = ref marks[dense.EntryOf(number)];
            if ((mark && _matched == MatchedRows.None) || !TryPass(row))
                return false;

            // Writing a mark again would take its cache line away from the other threads.
            if (!mark)
                mark = true;
            return true;
        }

        private bool PassAll(SqlValue[] row)
        {
            if (!JoinTable.TryEvaluate(stage.Join.Keys, row, run, _key))
                return false;
            bool isMatched = false;
            bool[]? marks = stage.MatchedEntries;
            for (JoinTable.Matches matches = stage.Table.Find(_key); matches.MoveNext();)
            {
                run.Cancellation.ThrowIfCancellationRequested();

                // In an anti-join, the row that has marked an entry marks all others with its key, unless there are conditions.
                if (_matched == MatchedRows.None && marks?[matches.Number] == true)
                {
                    if (!_hasConditions)
                        break;
                    continue;
                }

                matches.CopyTo(row);
                if (!TryPass(row))
                    continue;
                isMatched = true;
                if (marks is not null && !marks[matches.Number])
                    marks[matches.Number] = true;
                if (marks is null && _matched != MatchedRows.All)
                    break;
            }

            return isMatched;
        }

        private bool TryPass(SqlValue[] pair)
        {
            if (_hasConditions && !FilterNode.Holds(stage.Join.Conditions, pair, run))
                return false;
            if (_matched != MatchedRows.None)
                Next.Add(pair);
            return true;
        }
    }
}
