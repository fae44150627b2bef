using System.Diagnostics;
using ShardForge.Admin;
using ShardForge.Common;
using ShardForge.Node.Monitoring;
using ShardForge.Replication;
using ShardForge.Routing;
using ShardForge.Sql.Catalog;
using ShardForge.Sql.Session;
using ShardForge.Sql.Session.Upkeep;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Types;
using ShardForge.Transactions;

namespace ShardForge.Node.Repair;

/// <summary>Finishes an offline repair that has lost data: checks the tables, and rebuilds the indexes that disagree with them.</summary>
/// <remarks>The repair's mark stays until all indexes agree, so a crash only means that the next start begins again.</remarks>
internal sealed class RepairedDirectory(
    NodeCore core, OpenReplicas replicas, Readiness readiness, ReplicaComparison comparison, SqlEngine sql)
{
    /// <summary>Repeated checks take at most one part in this many of the time.</summary>
    private const int CheckShare = 10;

    private static readonly TimeSpan s_pause = TimeSpan.FromSeconds(5);

    private readonly string _mark = Path.Combine(core.Location.Path, OfflineRepair.UncheckedName);
    private volatile TaskCompletionSource? _firstCheck;
    private volatile string? _problem;

    /// <summary>Completes when the first check has ended, whatever it has found. The node is not ready before.</summary>
    public Task Checked => _firstCheck?.Task ?? Task.CompletedTask;

    public Task RunAsync() => core.Location.Files.FileExists(_mark) ? CheckUntilSoundAsync() : Task.CompletedTask;

    public IEnumerable<HealthProblem> FindProblems() => _problem is not { } problem ? [] :
    [
        HealthProblem.Degraded(HealthProblemKinds.RepairUnchecked, core.NodeId,
            $"A repair has lost data of node {core.NodeId}. {problem}",
            "Run `shardforge check`, and correct or delete the rows that it names. The node then rebuilds the index."),
    ];

    private async Task CheckUntilSoundAsync()
    {
        TaskCompletionSource first = _firstCheck = new(TaskCreationOptions.RunContinuationsAsynchronously);
        TimeSpan pause = s_pause;
        _problem = "Its tables are being checked.";
        RecurringTask task = new("check after a repair", () => pause, RunRoundAsync)
        {
            StartsAtOnce = true,
            IsDone = () => _problem is null,
            OnFailure = error =>
            {
                _problem = $"Its tables cannot be checked: {ProblemText.Sentence(error.Message)}";
                first.TrySetResult();
            },
        };
        await core.Tasks.RepeatAsync(task, core.Stopping).ConfigureAwait(false);
        first.TrySetResult();

        async Task RunRoundAsync()
        {
            await readiness.WaitUntilBroughtUpAsync(core.Stopping).ConfigureAwait(false);
            await readiness.WaitForOracleAndCatalogAsync(core.Stopping).ConfigureAwait(false);
            await readiness.WaitForOtherShardsAsync(core.Stopping).ConfigureAwait(false);
            await ThreadPoolYield.OffLoop();
            long begun = Stopwatch.GetTimestamp();
            string? problem = await MendAsync().ConfigureAwait(false);
            if (problem is null)
                core.Location.Files.Delete(_mark);
            (_problem, pause) = (problem, s_pause + (CheckShare * Stopwatch.GetElapsedTime(begun)));
            first.TrySetResult();
        }
    }

    /// <returns>What is still wrong, or null.</returns>
    private async Task<string?> MendAsync()
    {
        TransactionContext context = sql.Client.Context;
        ShardRoute[] lost = await SilentShards.FindAsync(context, context.Router.Maps.Current!.Shards, core.Stopping).ConfigureAwait(false);
        SlotRange[] leftOut = Array.ConvertAll(lost, static shard => shard.Slots);

        // Where other replicas have what this one has lost, they outvote it, and it is replaced with a copy.
        foreach (ShardReplica replica in replicas.Shards)
            await comparison.RunAsync(replica.Shard, bytesPerSecond: null, core.Stopping).ConfigureAwait(false);
        List<(Table Table, TableIndex Index)> wrong = [];
        await core.Tasks.RunCancellableAsync("consistency check", detail: null,
            (job, token) => ConsistencyCheck.RunAsync(sql, job, wrong, leftOut, token), core.Stopping).ConfigureAwait(false);
        string? problem = lost.Length == 0 ? null : $"The tables in shard {lost[0].Shard} are checked when it has a leader again.";
        foreach ((Table table, TableIndex index) in wrong)
        {
            try
            {
                await UpkeepStatements.ReindexAsync(sql, table, index).ConfigureAwait(false);
            }
            catch (SqlException error)
            {
                problem ??= $"The index {UpkeepStatements.NameOf(table, index.Name)} disagrees with its table, and cannot be rebuilt "
                    + $"(SQLSTATE {error.SqlState}).";
            }
        }

        return problem;
    }
}
