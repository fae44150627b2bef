using System.Globalization;
using Microsoft.Extensions.Logging;
using ShardForge.Admin;
using ShardForge.Admin.Restoring;
using ShardForge.Backup;
using ShardForge.Backup.Archive;
using ShardForge.Backup.Produce;
using ShardForge.Backup.Restore;
using ShardForge.Backup.Schedule;
using ShardForge.Common;
using ShardForge.Metadata;
using ShardForge.Metadata.Group;
using ShardForge.Node.Monitoring;
using ShardForge.Replication;
using ShardForge.Replication.Apply;
using ShardForge.Replication.Locks;
using ShardForge.Replication.Protocol;
using ShardForge.Sql.Session;
using ShardForge.Storage;
using ShardForge.Transactions;
using ShardForge.Transactions.Commits;
using ShardForge.Transactions.History;

namespace ShardForge.Node;

/// <summary>
/// Carries out administration requests on the node that received them, by wiring the admin layer to the node's components.
/// </summary>
internal sealed class AdminHost(NodeRuntime node) : IAdminHost
{
    public ClusterState? State => node.Metadata.Current;

    public SqlEngine Sql => node.Sql;

    public ClusterStatus GetStatus() => node.GetStatus();

    public MetricRecorder Metrics { get; } = new(node.Config.NodeId, node.Transactions.Instruments, node.Config.TimeProvider);

    public UnixFileMode? DirectoryMode => node.Config.DataDirectoryMode;

    public bool IsReachable(string nodeId) =>
        string.Equals(nodeId, node.Config.NodeId, StringComparison.Ordinal) || node.Network.IsConnected(nodeId);

    public bool MayLead(string nodeId) => node.Monitor.Evacuation.MayLead(nodeId);

    public NodeHealthReport GetHealth() => node.Monitor.GetHealth();

    public void Learn(ServiceReport report) => node.Services.Learn(report);

    public Task<Dictionary<string, NodeReport>> CollectReportsAsync(CancellationToken cancellationToken) =>
        node.Monitor.Peers.CollectReportsAsync(withClientNodes: true, cancellationToken);

    public IReadOnlyList<BackgroundTaskStatus> GetTasks() => node.Monitor.GetTasks();

    public bool TryCancelTask(long id) => node.Transactions.Tasks.TryCancel(id);

    public NodeReport GetReport() =>
        node.Monitor.GetReport(node.Sql, node.Repair.Scrubber.EndedAt) with { Recommendations = [.. SecurityAdvice.For(node.Config)] };

    public IReadOnlyList<LockOverview> GetLocks(int countMax)
    {
        List<LockOverview> locks = [];
        foreach (ShardReplica replica in node.Replicas)
        {
            if (!replica.IsServing)
                continue;
            foreach (HeldLock held in replica.LocksSeenBefore(long.MaxValue))
            {
                if (locks.Count == countMax)
                    return locks;
                locks.Add(new LockOverview
                {
                    Key = held.Key,
                    Shard = replica.Shard.Value,
                    Transaction = held.Lock.Transaction.ToString(),
                    Since = held.Lock.Start.Time,
                    IsAwaited = held.IsAwaited,
                });
            }
        }

        return locks;
    }

    public Task<byte[]?> AskAsync(string nodeId, ReadOnlyMemory<byte> question, TimeSpan timeout, CancellationToken cancellationToken) =>
        AdminPeers.AskAsync(node.Network, nodeId, question, timeout, cancellationToken);

    public async Task<byte[]?> GetAsync(ReadOnlyMemory<byte> key, ReadOptions? options, CancellationToken cancellationToken) =>
        await node.Client.GetAsync(key, options, cancellationToken).ConfigureAwait(false);

    public IAsyncEnumerable<ScanEntry> ScanAsync(KeyRange range, ScanOptions? options, CancellationToken cancellationToken) =>
        node.Client.ScanEntriesAsync(range, options, cancellationToken);

    public async Task WriteAsync(WriteBatch batch, CancellationToken cancellationToken) =>
        await node.Client.WriteAsync(batch, cancellationToken).ConfigureAwait(false);

    public IAsyncEnumerable<ChangeSet> WatchAsync(KeyRange range, FeedPosition from, CancellationToken cancellationToken) =>
        node.Client.WatchAsync(range, from, options: null, cancellationToken);

    public async Task<long> FillAsync(IEnumerable<ScanEntry> entries, CancellationToken cancellationToken)
    {
        TransactionContext context = node.Transactions;
        DateTimeOffset now = context.TimeProvider.GetUtcNow();
        BulkWrites writes = new(context);
        try
        {
            foreach (ScanEntry entry in entries)
            {
                long life = entry.ExpiresAt is { } end ? (long)(end - now).TotalMilliseconds : 0;
                if (life > 0 || entry.ExpiresAt is null)
                    await writes.AddAsync(new KeyWrite(entry.Key, entry.Value) { LifeMilliseconds = life }, cancellationToken)
                        .ConfigureAwait(false);
            }

            await writes.FlushAsync(cancellationToken).ConfigureAwait(false);
            return writes.Written;
        }
        finally
        {
            await writes.EndAsync().ConfigureAwait(false);
        }
    }

    public IPurgeHost Purge => node.Purge;

    public bool TryAdopt() => node.Ownership.TryAdopt();

    public Task CompactAsync(CancellationToken cancellationToken) =>
        node.Transactions.Tasks.RunCancellableAsync("manual compaction", detail: null, async (job, token) =>
        {
            foreach (ShardReplica replica in ReplicasFor(job))
                await replica.CompactAsync(Timestamp.Zero, token).ConfigureAwait(false);
            return true;
        }, cancellationToken);

    public async Task PingAsync(ShardId shard, CancellationToken cancellationToken)
    {
        using Deadline deadline = node.StartDeadline(cancellationToken);
        await node.Router.ReadAsync(new PingRequest(), (_, map) => map.Find(shard), deadline).ConfigureAwait(false);
    }

    public async Task PreferLeaderAsync(ShardId shard, ReplicaId replica, CancellationToken cancellationToken)
    {
        using Deadline deadline = node.StartDeadline(cancellationToken);
        try
        {
            MetadataOutcome outcome = await node.Metadata.ProposeAsync(new PreferLeaderCommand(shard, replica), deadline.Token)
                .ConfigureAwait(false);
            if (outcome != MetadataOutcome.Ok)
                throw new InvalidOperationException(
                    $"Shard {shard.Value} has changed meanwhile ({outcome}). Nothing was changed; look again.");
        }
        catch (OperationCanceledException error)
        {
            deadline.ThrowUnlessOutOfTime(error);
            throw new ShardUnavailableException(
                $"The metadata group did not record in time who is to lead shard {shard.Value}: {deadline.WhyEnded}. It may still do so.",
                error);
        }
    }

    public Task<int> SplitShardAsync(int shardId, CancellationToken cancellationToken) =>
        node.SplitShardAsync(shardId, firstSlot: null, cancellationToken);

    public Task RemoveNodeAsync(string nodeId, CancellationToken cancellationToken) => node.RemoveNodeAsync(nodeId, cancellationToken);

    public Task<BackupInfo> BackupAsync(IObjectStore store, BackupOptions options, CancellationToken cancellationToken) =>
        new BackupJob(node.Client, store, options, node.DescribeForBackup()).RunAsync(cancellationToken);

    public Task<RestoreInfo> RestoreAsync(IObjectStore store, RestoreOptions options, CancellationToken cancellationToken) =>
        new RestoreJob(node.Client, new RestoredCatalog(node.Sql), store, options).RunAsync(cancellationToken);

    public NodeArchives Archives { get; } = new(
        new StartedArchives(node.Location.Files, node.Location.Path),
        (store, options, token) =>
        {
            BackupSource source = node.DescribeForBackup();
            source.CheckEncryption(options.Encryption, options.Unencrypted);
            return ArchiveSender.StartAsync(node.Client, store, options, source.Cluster,
                GuardedLoggers.Of(node.Config.LoggerFactory).CreateLogger("ShardForge.Backup"), token);
        });

    public BackupScheduler Scheduler => node.Scheduler;

    public Task DropHoldAsync(string name, CancellationToken cancellationToken) =>
        name.StartsWith(RestoreRecord.NamePrefix, StringComparison.Ordinal)
            ? RestoreRecord.WithLeaseAsync(node.Client, new RestoreRecord(node.Client, name).RemoveAsync, cancellationToken)
            : new HistoryHolds(node.Client).DropAsync(name, cancellationToken).AsTask();

    public Task<IReadOnlyList<SettingValue>> GetSettingsAsync(CancellationToken cancellationToken) =>
        node.Settings.ListAsync(cancellationToken);

    public Task<IReadOnlyList<SettingChange>> GetSettingHistoryAsync(ClusterSetting? setting, CancellationToken cancellationToken) =>
        node.Settings.GetHistoryAsync(setting, cancellationToken);

    public Task<string?> WhySettingIsRefusedAsync(ClusterSetting setting, string? value, CancellationToken cancellationToken) =>
        node.Settings.WhyRefusedAsync(setting, value, cancellationToken);

    public Task<SettingValue?> SetSettingAsync(
        ClusterSetting setting, string? value, long? ifRevision, string? by, CancellationToken cancellationToken) =>
        node.Settings.SetAsync(setting, value, ifRevision, by, cancellationToken);

    /// <summary>
    /// Verifies the node's files online. Each engine writes a checkpoint of hard links and that copy is verified, so that files cannot
    /// change or disappear during the check. A corrupt replica is then rebuilt, and an intact one is compared with the others.
    /// </summary>
    public Task<DataVerification> VerifyAsync(CancellationToken cancellationToken) =>
        node.Transactions.Tasks.RunCancellableAsync("scrub", detail: null, ScrubAsync, cancellationToken);

    private async Task<DataVerification> ScrubAsync(BackgroundJob job, CancellationToken cancellationToken)
    {
        DataVerification found = new();
        if (node.Config.DataDirectory is null)
            return found with { Skipped = ["The node keeps its data in memory: there are no files."] };
        foreach (ShardReplica replica in ReplicasFor(job))
        {
            string copy = Path.Combine((node.Disks.Find(replica.Replica) ?? node.Disks.Home).TemporaryDirectory,
                string.Create(CultureInfo.InvariantCulture, $"verify-{replica.Replica}-{Guid.NewGuid():N}"));
            IFileSystem files = replica.Options.FileSystem;
            EngineHandle engine = replica.Handle;
            Exception? known = engine.Damage;
            try
            {
                await replica.Engine.CheckpointAsync(copy, cancellationToken).ConfigureAwait(false);
                StorageVerification checkedFiles = await StorageEngines.VerifyAsync(
                    new StorageEngineContext { Directory = copy, FileSystem = files, Resources = replica.Options.Resources },
                    cancellationToken).ConfigureAwait(false);
                found = found with
                {
                    Replicas = found.Replicas + 1,
                    Files = found.Files + checkedFiles.Files,
                    Bytes = found.Bytes + checkedFiles.Bytes,
                    // The checkpoint's files are hard links, so report the replica's own paths.
                    Damage = [.. found.Damage, .. checkedFiles.Damage.Select(damage =>
                        damage with { Path = damage.Path.Replace(copy, FolderOf(replica), StringComparison.Ordinal) })],
                };
                if (!checkedFiles.IsIntact)
                    engine.NoteReadError(new CorruptionException(found.Damage[^1].Path, found.Damage[^1].Offset, "the file is invalid."));
                else if (known is not null)
                    await node.Repair.Scrubber.ClearAsync(engine, known, cancellationToken).ConfigureAwait(false);
            }
            catch (Exception error) when (error is ConfigurationException or ObjectDisposedException or NotSupportedException
                or ObjectStoreUnavailableException)
            {
                found = found with { Skipped = [.. found.Skipped, $"Shard {replica.Shard.Value}: {error.Message}"] };
            }
            finally
            {
                node.Folders.Delete(copy);
            }

            Dictionary<string, string>? differing =
                await node.Repair.Comparison.RunAsync(replica.Shard, bytesPerSecond: null, cancellationToken).ConfigureAwait(false);
            foreach ((string nodeId, string verdict) in differing ?? [])
                found = found with { Damage = [.. found.Damage, new($"shard {replica.Shard.Value} on node {nodeId}", 0, verdict)] };
        }

        job.Error = found.IsIntact ? null : $"Corruption was found in {found.Damage[0].Path}.";
        return found;
    }

    // A replica has exactly one generation directory, the current one (R33).
    private static string FolderOf(ShardReplica replica) =>
        replica.Options.FileSystem.ListDirectories(replica.Options.Directory!).Max() ?? replica.Options.Directory!;

    /// <summary>Enumerates this node's replicas, and shows how many are done as the job's progress.</summary>
    private IEnumerable<ShardReplica> ReplicasFor(BackgroundJob job)
    {
        ShardReplica[] replicas = [.. node.Replicas];
        int done = 0;
        job.ShowProgress("replicas", () => (Volatile.Read(ref done), replicas.Length));
        foreach (ShardReplica replica in replicas)
        {
            yield return replica;
            Interlocked.Increment(ref done);
        }
    }
}
