using ShardForge.Sql.Binder.Expressions;
using ShardForge.Sql.Catalog.Sessions;
using ShardForge.Sql.Executor.Ctes;
using ShardForge.Sql.Executor.Operators;
using ShardForge.Sql.Executor.Pushdown;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Executor.Joins;

/// <summary>
/// Finds the matches of an outer row: by running the inner plan at first, and from a hash table once that would have been cheaper.
/// </summary>
/// <remarks>
/// This is the ski-rental rule. The hash table is built when the direct lookups have cost as much as reading <paramref name="all"/> once,
/// which is <paramref name="buildCost"/>, and at the latest after <paramref name="directRunsMax"/> lookups. So neither a correlated
/// subquery nor a nested loop with a wrong estimate takes quadratic time. <paramref name="all"/> is uncorrelated, so the hash table is kept
/// until the statement ends.
/// </remarks>
internal sealed class AdaptiveLookupNode(PlanNode direct, long directRunsMax, double buildCost, JoinSide all, BoundExpression[] keys,
    IReadOnlyList<BoundExpression> conditions) : PlanNode, IKeyedJoin
{
    private bool? _readsSettings;

    private readonly object _unordered = new();

    public override IReadOnlyList<PlanNode> Inputs => [direct, all.Node];

    private CteScanNode[] Shared => field ??= [.. all.Node.AndAllBelow().OfType<CteScanNode>()];

    /// <summary>Whether the consumers only test for the existence of a row.</summary>
    private bool IgnoresOrder { get; init; }

    /// <summary>Whether the inner rows may depend on a setting that the statement changes. Each change starts the rule anew.</summary>
    private bool FollowsSettings(StatementRun run) =>
        run.Access is IRunnablePlan { ChangesSettings: true } && (_readsSettings ??= all.Node.MayReadSettings());

    public AdaptiveLookupNode WithDirect(PlanNode other, bool ignoresOrder) =>
        new(other, directRunsMax, buildCost, all, keys, conditions) { IgnoresOrder = ignoresOrder };

    public override IEnumerable<BoundExpression?> Reads => [.. keys, .. all.Keys, .. conditions];

    public BoundExpression[] Keys => keys;

    public JoinSide Side => all;

    public IReadOnlyList<BoundExpression> Conditions => conditions;

    public override string Describe() => $"Adaptive Lookup (hashed after {directRunsMax})";

    public override IAsyncEnumerable<List<SqlValue[]>> RunAsync(StatementRun run, SqlValue[] seed) => FindAsync(run, seed, IgnoresOrder);

    protected override IAsyncEnumerable<List<SqlValue[]>> RunThroughAsync(RowStage stage, StatementRun run, SqlValue[] seed) =>
        stage.ApplyAsync(FindAsync(run, seed, isInAnyOrder: true), run);

    /// <summary>
    /// Probes the hash table synchronously. Returns false if the table is not built, has spilled, or may hold more than a batch of rows for
    /// one key.
    /// </summary>
    public bool TryAddMatches(StatementRun run, SqlValue[] seed, bool isInAnyOrder, bool stopsAtFirst, List<SqlValue[]> rows)
    {
        State state = StateOf(run, isInAnyOrder || IgnoresOrder);
        if (state.Table is not { IsInMemory: true, MatchesMax: <= BatchRowsMax } table || run.Profile is not null)
            return false;
        if (!JoinTable.TryEvaluate(keys, seed, run, state.Key))
            return true;
        SqlValue[]? spare = null;
        for (JoinTable.Matches matches = table.Find(state.Key); matches.MoveNext();)
        {
            if ((spare = AddMatch(rows, matches, spare ?? Copy(seed), run)) is null && stopsAtFirst)
                break;
        }

        return true;
    }

    public override bool TryAddRow(StatementRun run, SqlValue[] seed, List<SqlValue[]> rows) => direct.TryAddRow(run, seed, rows);

    /// <summary>Returns how many more lookups may run the inner plan.</summary>
    public long DirectRunsLeft(StatementRun run, bool isInAnyOrder) =>
        StateOf(run, isInAnyOrder || IgnoresOrder) is var state && state.Work < buildCost ? directRunsMax - state.Runs : 0;

    /// <summary>Counts the lookups that a batch has stood in for.</summary>
    public void Count(LookupJoin batch, double work, StatementRun run, bool isInAnyOrder)
    {
        State state = StateOf(run, isInAnyOrder || IgnoresOrder);
        (state.Runs, state.Work) = (state.Runs + batch.Count, state.Work + work);
        run.Profile?.Add(this, batch.Count, batch.RowsFound);
    }

    /// <summary>Returns whether this execution has switched to the hash table, and so no longer runs the inner plan.</summary>
    public bool IsHashed(StatementRun run) => (run.FindResult<State>(_unordered)?.Table ?? run.FindResult<State>(this)?.Table) is not null;

    /// <summary>
    /// Adds the joined row if it satisfies the conditions, and returns null. Otherwise returns <paramref name="row"/>, to be reused for the
    /// next entry.
    /// </summary>
    private SqlValue[]? AddMatch(List<SqlValue[]> rows, in JoinTable.Matches match, SqlValue[] row, StatementRun run)
    {
        run.Work++;
        match.CopyTo(row);
        if (!FilterNode.Holds(conditions, row, run))
            return row;
        rows.Add(row);
        return null;
    }

    // Ordered and unordered consumers get separate states, because an ordered consumer expects the order of the direct plan.
    private State StateOf(StatementRun run, bool isInAnyOrder)
    {
        object owner = isInAnyOrder ? _unordered : this;
        State? state = run.FindResult<State>(owner);
        SettingsView? settings = FollowsSettings(run) ? run.Context.Server?.Session.Settings.View : null;
        if (state is not null && ReferenceEquals(state.Settings, settings))
            return state;
        state?.Dispose();
        run.KeepResult(owner, state = new State(keys.Length) { Settings = settings, Work = Shared.Sum(shared => shared.CostPaid(run)) });
        return state;
    }

    private IAsyncEnumerable<List<SqlValue[]>> FindAsync(StatementRun run, SqlValue[] seed, bool isInAnyOrder)
    {
        State state = StateOf(run, isInAnyOrder);
        return state.Runs++ < directRunsMax && state.Work < buildCost
            ? ReadDirectlyAsync(state, run, seed) : ProbeAsync(state, isInAnyOrder, run, seed);
    }

    private async IAsyncEnumerable<List<SqlValue[]>> ReadDirectlyAsync(State state, StatementRun run, SqlValue[] seed)
    {
        double before = run.Work;
        await foreach (List<SqlValue[]> rows in direct.ReadAsync(run, seed).ConfigureAwait(false))
        {
            state.Work += run.Work - before;
            yield return rows;
            before = run.Work;
        }

        state.Work += run.Work - before;
    }

    private async IAsyncEnumerable<List<SqlValue[]>> ProbeAsync(State state, bool isInAnyOrder, StatementRun run, SqlValue[] seed)
    {
        JoinTable table = state.Table ??=
            await JoinTable.BuildAsync(all, keepsNullKeys: false, keepsOrder: !isInAnyOrder, run, seed).ConfigureAwait(false);
        SqlValue[] key = new SqlValue[keys.Length];
        if (table.Count == 0 || !JoinTable.TryEvaluate(keys, seed, run, key))
            yield break;

        // Batches start small, because EXISTS and LIMIT may stop after the first row.
        int batchRows = 1;
        List<SqlValue[]> rows = [];
        SqlValue[]? spare = null;
        for (JoinTable.Matches matches = table.Find(key); matches.MoveNext();)
        {
            spare = AddMatch(rows, matches, spare ?? Copy(seed), run);
            if (rows.Count < batchRows)
                continue;
            yield return rows;
            (rows, batchRows) = ([], Math.Min(batchRows * 8, BatchRowsMax));
        }

        if (rows.Count > 0)
            yield return rows;
    }

    private sealed class State(int keyCount) : IDisposable
    {
        public SqlValue[] Key { get; } = new SqlValue[keyCount];

        public SettingsView? Settings { get; init; }

        public double Work { get; set; }

        public long Runs { get; set; }

        public JoinTable? Table { get; set; }

        public void Dispose() => Table?.Dispose();
    }
}
