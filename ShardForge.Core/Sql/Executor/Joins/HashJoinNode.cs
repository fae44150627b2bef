using ShardForge.Sql.Binder.Aggregates;
using ShardForge.Sql.Binder.Expressions;
using ShardForge.Sql.Executor.Operators;
using ShardForge.Sql.Executor.Pushdown;
using ShardForge.Sql.Executor.Spilling;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Executor.Joins;

/// <summary>A hash join: reads the build side into a hash table, and probes it with each row of the other side.</summary>
/// <remarks>
/// Without keys every pair of rows is tested, which is a nested loop over a materialized side. If the hash table has spilled to disk, the
/// probe rows are sorted by hash first, so that the file is read sequentially. A table is instead scanned once for each part of the hash
/// table that fits in memory, if there are only a few.
/// </remarks>
internal sealed class HashJoinNode(PlanNode probe, BoundExpression[] keys, JoinSide build, IReadOnlyList<BoundExpression> conditions)
    : PlanNode, IKeyedJoin
{
    private bool? _isSteady;

    /// <summary>The key expressions of the probe side.</summary>
    public BoundExpression[] Keys => keys;

    /// <summary>The residual join conditions, which are checked after the keys match.</summary>
    public IReadOnlyList<BoundExpression> Conditions => conditions;

    /// <summary>Whether unmatched probe rows are returned, with NULLs for the build side.</summary>
    public bool KeepsProbe { get; init; }

    /// <summary>Whether unmatched build rows are returned, with NULLs for the probe side. They come last.</summary>
    public bool KeepsBuild { get; init; }

    public MatchedRows Matched { get; init; }

    /// <summary>Whether the plan relies on the order of the probe rows.</summary>
    public bool KeepsOrder { get; init; }

    /// <summary>Whether the probe side is read even if the hash table is empty, because reading it has effects.</summary>
    public bool AlwaysProbes { get; init; }

    public override IReadOnlyList<PlanNode> Inputs => [probe, build.Node];

    public override IEnumerable<BoundExpression?> Reads => [.. keys, .. build.Keys, .. conditions];

    public JoinSide Side => build;

    /// <summary>Whether the join only has to find out which rows of the hash table have a match.</summary>
    private bool TestsBuild => Matched == MatchedRows.FirstOfBuild || (Matched == MatchedRows.None && KeepsBuild);

    private bool IsStable => _isSteady ??= PureExpressions.AreStable(keys) && PureExpressions.AreStable(conditions);

    public override string Describe() => (keys.Length == 0 ? "Materialized Loop" : "Hash") + (Matched, KeepsProbe, KeepsBuild) switch
    {
        (MatchedRows.First, _, _) => " Semi Join",
        (MatchedRows.FirstOfBuild, _, _) => " Right Semi Join",
        (MatchedRows.None, _, false) => " Anti Join",
        (MatchedRows.None, _, true) => " Right Anti Join",
        (_, true, true) => " Full Join",
        (_, true, false) => " Left Join",
        (_, false, true) => " Right Join",
        _ => " Join",
    };

    public override IAsyncEnumerable<List<SqlValue[]>> RunAsync(StatementRun run, SqlValue[] seed) =>
        RunThroughAsync(CollectStage.Instance, run, seed);

    protected override async IAsyncEnumerable<List<SqlValue[]>> RunThroughAsync(RowStage stage, StatementRun run, SqlValue[] seed)
    {
        using JoinTable table = await JoinTable.BuildAsync(build, KeepsBuild, keepsOrder: false, run, seed).ConfigureAwait(false);

        // Each part of the table gives its own rows, unless the result for a probe row depends on all its matches.
        bool takesPasses = table.HasFewParts && !KeepsProbe && !KeepsOrder && Matched != MatchedRows.First && IsStable
            && probe is TableScanNode { CanPushStagesDown: true };
        foreach (JoinTable part in takesPasses ? table.ReadParts(build, run) : [table])
        {
            await foreach (List<SqlValue[]> rows in JoinAsync(part, stage, run, seed).ConfigureAwait(false))
                yield return rows;
        }
    }

    private async IAsyncEnumerable<List<SqlValue[]>> JoinAsync(JoinTable table, RowStage stage, StatementRun run, SqlValue[] seed)
    {
        bool isStage = Matched != MatchedRows.FirstOfBuild && !KeepsOrder && table is { IsInMemory: true, Count: > 0 }
            && (Matched != MatchedRows.All || table.MatchesMax <= stage.FanOutMax) && IsStable;
        bool[]? matched = KeepsBuild || TestsBuild ? new bool[table.Count] : null;
        IAsyncEnumerable<List<SqlValue[]>> batches = isStage
            ? probe.ReadThroughAsync(new ProbeStage(this, table, build, seed, stage) { MatchedEntries = matched }, run, seed)
            : stage.ApplyAsync(ProbeAsync(table, matched, run, seed), run);
        await foreach (List<SqlValue[]> rows in batches.ConfigureAwait(false))
            yield return rows;
        if (!KeepsBuild)
            yield break;
        await foreach (List<SqlValue[]> rows in stage
            .ApplyAsync(InBatches(ReadUnmatched(table, matched!, seed), run).ToAsyncEnumerable(), run).ConfigureAwait(false))
        {
            yield return rows;
        }
    }

    private async IAsyncEnumerable<List<SqlValue[]>> ProbeAsync(JoinTable table, bool[]? matched, StatementRun run, SqlValue[] seed)
    {
        if (table.Count == 0 && !KeepsProbe && !AlwaysProbes)
            yield break;

        // Most probe rows of a right semi-join have no match. A stage drops them on the shards, and only the rest are matched here.
        IAsyncEnumerable<List<SqlValue[]>> probing = KeepsOrder ? probe.ReadAsync(run, seed)
            : TestsBuild && table.IsInMemory && IsStable
                ? probe.ReadThroughAsync(
                    new ProbeStage(this, table, build, seed, CollectStage.Instance) { Matched = MatchedRows.First }, run, seed)
            : table.IsInMemory || keys.Length == 0 ? probe.ReadInAnyOrderAsync(run, seed) : ReadByHashAsync(table, run, seed);
        await foreach (List<SqlValue[]> rows in probing.ConfigureAwait(false))
        {
            await run.YieldIfDue(keys.Length == 0 ? rows.Count * Math.Min(table.Count, BatchRowsMax) : rows.Count);
            foreach (List<SqlValue[]> joined in InBatches(Match(rows, table, matched, run), run))
            {
                await run.YieldIfDue(joined.Count);
                yield return joined;
            }
        }
    }

    private IEnumerable<SqlValue[]> Match(List<SqlValue[]> rows, JoinTable table, bool[]? matched, StatementRun run)
    {
        SqlValue[] key = new SqlValue[keys.Length];
        foreach (SqlValue[] row in rows)
        {
            bool isAlone = true;
            if (JoinTable.TryEvaluate(keys, row, run, key))
            {
                SqlValue[]? both = null;
                for (JoinTable.Matches matches = table.Find(key); matches.MoveNext();)
                {
                    if (TestsBuild && matched![matches.Number])
                    {
                        // Without further conditions, an earlier probe row has matched all entries with this key.
                        if (conditions.Count == 0)
                            break;
                        continue;
                    }

                    matches.CopyTo(both ??= Copy(row));
                    if (!FilterNode.Holds(conditions, both, run))
                        continue;
                    isAlone = false;
                    matched?[matches.Number] = true;
                    if (Matched != MatchedRows.None)
                    {
                        yield return both;
                        both = null;
                    }

                    if (Matched != MatchedRows.All && !TestsBuild)
                        break;
                }
            }

            if (isAlone && KeepsProbe)
                yield return row;
        }
    }

    private async IAsyncEnumerable<List<SqlValue[]>> ReadByHashAsync(JoinTable table, StatementRun run, SqlValue[] seed)
    {
        using ExternalSorter sorter = new(run, [SortKey.OfSlot(SqlTypes.Int8, 0)]);
        SqlValue[] key = new SqlValue[keys.Length];
        await foreach (List<SqlValue[]> rows in probe.ReadInAnyOrderAsync(run, seed).ConfigureAwait(false))
        {
            foreach (SqlValue[] row in rows)
            {
                if (JoinTable.TryEvaluate(keys, row, run, key) || KeepsProbe)
                    sorter.Add([SqlValue.From(table.Hash(key)), .. row]);
            }
        }

        foreach (List<SqlValue[]> rows in InBatches(sorter.Read().Select(static row => row[1..]), run))
            yield return rows;
    }

    private static IEnumerable<SqlValue[]> ReadUnmatched(JoinTable table, bool[] matched, SqlValue[] seed)
    {
        foreach ((int number, SqlValue[] entry) in table.ReadAll())
        {
            if (matched[number])
                continue;
            SqlValue[] row = Copy(seed);
            table.CopyTo(entry, row);
            yield return row;
        }
    }
}
