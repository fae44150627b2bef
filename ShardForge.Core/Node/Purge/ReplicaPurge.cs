using System.Diagnostics;
using ShardForge.Common;
using ShardForge.Consensus;
using ShardForge.Consensus.Entries;
using ShardForge.Consensus.NodeLog;
using ShardForge.Replication;
using ShardForge.Storage.Lsm;
using ShardForge.Transactions;

namespace ShardForge.Node.Purge;

/// <summary>
/// Purges one generation of a shard replica: its engine's files, and then its entries in the node log and the retained log.
/// </summary>
/// <param name="core">The node.</param>
/// <param name="client">Finds out which keys are deleted.</param>
/// <param name="order">The purge.</param>
/// <param name="generation">The generation.</param>
/// <param name="rewritten">Receives the bytes of each range that has been rewritten.</param>
/// <param name="waitsFor">Receives what the rewriting is waiting for, or null.</param>
internal sealed class ReplicaPurge(
    NodeCore core, StoreClient client, PurgeOrder order, long generation, Action<long> rewritten, Action<string?> waitsFor)
{
    /// <summary>The most bytes of SSTables that are compacted between two pauses.</summary>
    private const long RangeBytesMax = 256 * 1024 * 1024;

    private static readonly TimeSpan s_look = TimeSpan.FromMilliseconds(100), s_recordsLook = TimeSpan.FromSeconds(5);
    private static readonly TimeSpan s_pauseMax = TimeSpan.FromDays(1);

    private long? _foundRecordsAt;
    private LogIndex? _rewrittenAt;

    /// <summary>Does what can be done now. Returns what is in the way, or null if the replica is done.</summary>
    public async Task<string?> StepAsync(IReplicaLog log, ShardReplica? replica, CancellationToken end)
    {
        if (replica is not { Fault: null } || replica.Handle.Generation != generation)
            return $"Its replica {log.Replica} is not open.";
        int shard = replica.Shard.Value;
        if (_rewrittenAt is null)
        {
            if (!replica.Versions.HasGivenUp(order.HistoryLimit, order.DeletedBefore))
                return $"Shard {shard} still keeps its history.";
            if ((_foundRecordsAt is { } at && Stopwatch.GetElapsedTime(at) < s_recordsLook)
                || await HasRecordsAsync(replica, end).ConfigureAwait(false))
            {
                DateTimeOffset until = order.DeletedBefore.Time + core.Metadata.State.Settings.Horizon;
                return $"Shard {shard} has records of recent transactions that name deleted keys. "
                    + $"They stay until {ClusterPurge.Show(until)}.";
            }

            LogIndex applied = replica.AppliedIndex;
            await RewriteAsync(replica, end).ConfigureAwait(false);
            await replica.ReleaseLogAsync(end).ConfigureAwait(false);
            _rewrittenAt = applied;
        }

        // The entries must be compacted before the log is renewed, or they would be carried into its new segments.
        if (log.CompactedIndex < _rewrittenAt || (replica.Options.Directory is { } directory
            && RetainedLog.List(core.Location.Files, directory).Any(file => file.After < _rewrittenAt)))
            return $"Shard {shard} keeps log entries that another replica may still need.";
        if (replica.Options.Directory is { } own)
            Array.ForEach([replica.GetGenerationDirectory(generation), own], core.Location.Files.FlushDirectory);
        return null;
    }

    private async Task<bool> HasRecordsAsync(ShardReplica replica, CancellationToken end)
    {
        bool hasRecords = await DeletedKeyRecords.AnyAsync(replica, client, order.DeletedBefore, end).ConfigureAwait(false);
        _foundRecordsAt = hasRecords ? Stopwatch.GetTimestamp() : null;
        return hasRecords;
    }

    private Task RewriteAsync(ShardReplica replica, CancellationToken end)
    {
        RateLimiter rate = RateLimiter.WithoutFirstBurst(order.BytesPerSecond);
        long begun = Stopwatch.GetTimestamp();
        waitsFor(null);
        return replica.Versions.PurgeAsync(Math.Min(order.BytesPerSecond, RangeBytesMax), PauseAsync, waitsFor, end);

        async Task PauseAsync(long bytes)
        {
            rewritten(bytes);

            // The bytes count from the start of their range, so that the time of the rewriting shortens the pause.
            rate.Take(bytes, begun);
            await rate.WaitAsync(bytes: 0, s_pauseMax, end).ConfigureAwait(false);
            while (core.Config.ColdStorage is { BringBack: false, After: var after } && after < TimeSpan.MaxValue
                && replica.Engine is LsmEngine engine && engine.Cold.FindOld(DateTimeOffset.MinValue) is not null)
            {
                waitsFor($"Rewritten data of shard {replica.Shard.Value} is on its way back to cold storage.");
                await Task.Delay(s_look, end).ConfigureAwait(false);
            }

            waitsFor(null);
            begun = Stopwatch.GetTimestamp();
        }
    }
}
