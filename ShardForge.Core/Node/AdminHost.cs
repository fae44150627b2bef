using System.Globalization;
using System.Reflection;
using Microsoft.Extensions.Logging;
using Microsoft.Extensions.Logging.Abstractions;
using ShardForge.Admin;
using ShardForge.Admin.Restoring;
using ShardForge.Backup;
using ShardForge.Backup.Archive;
using ShardForge.Backup.Produce;
using ShardForge.Backup.Restore;
using ShardForge.Common;
using ShardForge.Metadata;
using ShardForge.Metadata.Group;
using ShardForge.Network;
using ShardForge.Replication;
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
    private static readonly string s_version = VersionOfBuild();

    public ClusterState? State => node.Metadata.Current;

    public SqlEngine Sql => node.Sql;

    public ClusterStatus GetStatus() => node.GetStatus();

    public UnixFileMode? DirectoryMode => node.Config.DataDirectoryMode;

    public bool IsReachable(string nodeId) =>
        string.Equals(nodeId, node.Config.NodeId, StringComparison.Ordinal) || node.Network.IsConnected(nodeId);

    public TimeSpan? RoundTripOf(string nodeId) =>
        node.Network.GetStatistics(nodeId) is { RoundTrip: var time } && time > TimeSpan.Zero ? time : null;

    public NodeReport GetReport()
    {
        List<ReplicaReport> replicas = [];
        long dataBytes = 0, reads = 0, writes = 0, written = 0;
        double stalled = 0;
        foreach (ShardReplica replica in node.Replicas)
        {
            StorageStatistics engine = replica.EngineStatistics ?? new StorageStatistics();
            replicas.Add(new ReplicaReport
            {
                Shard = replica.Shard.Value,
                IsLeader = replica.IsServing,
                CommitIndex = node.FindGroup(replica.Shard)?.CommitIndex.Value ?? 0,
                AppliedIndex = replica.AppliedIndex.Value,
                Bytes = replica.SizeEstimate,
                Reads = engine.Reads,
                Writes = engine.Writes,
                Fault = replica.Fault?.Message,
            });
            dataBytes += engine.DiskBytes;
            reads += engine.Reads;
            writes += engine.Writes;
            written += engine.DiskBytesWritten;
            stalled += engine.WriteStallTime.TotalMilliseconds;
        }

        (long? disk, long? free) = MeasureDisk();
        return new NodeReport
        {
            Version = s_version,
            Replicas = replicas,
            Statistics = new NodeStatistics
            {
                At = node.Config.TimeProvider.GetUtcNow(),
                DiskBytes = disk,
                DiskFreeBytes = free,
                DataBytes = dataBytes,
                Reads = reads,
                Writes = writes,
                DiskBytesWritten = written,
                StallMilliseconds = Math.Round(stalled, 3),
            },
        };
    }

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

    public async Task<byte[]?> AskAsync(string nodeId, ReadOnlyMemory<byte> question, TimeSpan timeout, CancellationToken cancellationToken)
    {
        try
        {
            using PeerBuffer answer = await node.Network.SendAsync(
                nodeId, PeerService.Admin, PeerBuffer.Copy(question.Span), PeerPriority.Request, timeout, cancellationToken)
                    .ConfigureAwait(false);
            return answer.Length == 0 ? null : answer.Span.ToArray();
        }
        catch (ShardForgeException)
        {
            return null;
        }
    }

    public async Task<byte[]?> GetAsync(ReadOnlyMemory<byte> key, ReadOptions? options, CancellationToken cancellationToken) =>
        await node.Client.GetAsync(key, options, cancellationToken).ConfigureAwait(false);

    public IAsyncEnumerable<ScanEntry> ScanAsync(KeyRange range, ScanOptions? options, CancellationToken cancellationToken) =>
        // Below the feature level for expiry, no value has a TTL, so a plain scan is enough.
        node.Transactions.Features.AreKnown(FeatureLevels.Expiry)
            ? node.Client.ScanEntriesAsync(range, options, cancellationToken)
            : node.Client.ScanAsync(range, options, cancellationToken).Select(static entry => new ScanEntry(entry.Key, entry.Value));

    public async Task WriteAsync(WriteBatch batch, CancellationToken cancellationToken) =>
        await node.Client.WriteAsync(batch, cancellationToken).ConfigureAwait(false);

    public IAsyncEnumerable<ChangeSet> WatchAsync(KeyRange range, FeedPosition from, CancellationToken cancellationToken) =>
        node.Client.WatchAsync(range, from, options: null, cancellationToken);

    public async Task<long> FillAsync(IEnumerable<ScanEntry> entries, CancellationToken cancellationToken)
    {
        TransactionContext context = node.Transactions;
        await context.Features.RequireAsync(FeatureLevels.Namespaces, cancellationToken).ConfigureAwait(false);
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

    public async Task CompactAsync(CancellationToken cancellationToken)
    {
        foreach (ShardReplica replica in node.Replicas)
            await replica.CompactAsync(Timestamp.Zero, cancellationToken).ConfigureAwait(false);
    }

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
        new BackupJob(node.Client, store, options, BackupSource.Of(node.Client, node.GetStatus())).RunAsync(cancellationToken);

    public Task<RestoreInfo> RestoreAsync(IObjectStore store, RestoreOptions options, CancellationToken cancellationToken) =>
        new RestoreJob(node.Client, new RestoredCatalog(node.Sql), store, options).RunAsync(cancellationToken);

    public NodeArchives Archives { get; } = new((store, options, token) => ArchiveSender.StartAsync(
        node.Client, store, options, BackupSource.Of(node.Client, node.GetStatus()).Cluster,
        (node.Config.LoggerFactory ?? NullLoggerFactory.Instance).CreateLogger("ShardForge.Backup"), token));

    public Task DropHoldAsync(string name, CancellationToken cancellationToken) =>
        name.StartsWith(RestoreRecord.NamePrefix, StringComparison.Ordinal)
            ? RestoreRecord.WithLeaseAsync(node.Client, new RestoreRecord(node.Client, name).RemoveAsync, cancellationToken)
            : new HistoryHolds(node.Client).DropAsync(name, cancellationToken).AsTask();

    public Task<IReadOnlyList<SettingValue>> GetSettingsAsync(CancellationToken cancellationToken) =>
        node.Settings.ListAsync(cancellationToken);

    public Task<IReadOnlyList<SettingChange>> GetSettingHistoryAsync(ClusterSetting? setting, CancellationToken cancellationToken) =>
        node.Settings.GetHistoryAsync(setting, cancellationToken);

    public async Task<SettingValue> SetSettingAsync(
        ClusterSetting setting, string? value, string? by, CancellationToken cancellationToken) =>
        (await node.Settings.SetAsync(setting, value, ifRevision: null, by, cancellationToken).ConfigureAwait(false))!;

    /// <summary>
    /// Verifies the node's files online. Each engine writes a checkpoint of hard links and that copy is verified, so that files cannot
    /// change or disappear during the check.
    /// </summary>
    public async Task<DataVerification> VerifyAsync(CancellationToken cancellationToken)
    {
        DataVerification found = new();
        if (node.Config.DataDirectory is not { } directory)
            return found with { Skipped = ["The node keeps its data in memory: there are no files."] };
        string root = Path.GetFullPath(directory);
        foreach (ShardReplica replica in node.Replicas)
        {
            string copy = Path.Combine(root, "tmp",
                string.Create(CultureInfo.InvariantCulture, $"verify-{replica.Replica}-{Guid.NewGuid():N}"));
            IFileSystem files = replica.Options.FileSystem;
            try
            {
                await replica.Engine.CheckpointAsync(copy, cancellationToken).ConfigureAwait(false);
                StorageVerification checkedFiles = await StorageEngines.VerifyAsync(
                    new StorageEngineContext { Directory = copy, FileSystem = files }, cancellationToken).ConfigureAwait(false);
                found = found with
                {
                    Replicas = found.Replicas + 1,
                    Files = found.Files + checkedFiles.Files,
                    Bytes = found.Bytes + checkedFiles.Bytes,
                    // The checkpoint's files are hard links, so report the replica's own paths.
                    Damage = [.. found.Damage, .. checkedFiles.Damage.Select(damage =>
                        damage with { Path = damage.Path.Replace(copy, FolderOf(replica), StringComparison.Ordinal) })],
                };
            }
            catch (Exception error) when (error is ConfigurationException or ObjectDisposedException or NotSupportedException)
            {
                found = found with { Skipped = [.. found.Skipped, $"Shard {replica.Shard.Value}: {error.Message}"] };
            }
            finally
            {
                files.DeleteDirectory(copy);
            }
        }

        return found;
    }

    // A replica has exactly one generation directory, the current one (R33).
    private static string FolderOf(ShardReplica replica) =>
        replica.Options.FileSystem.ListDirectories(replica.Options.Directory!).Max() ?? replica.Options.Directory!;

    private (long? Bytes, long? FreeBytes) MeasureDisk()
    {
        if (node.Config.DataDirectory is not { } directory)
            return (null, null);
        try
        {
            DriveInfo drive = new(Path.GetFullPath(directory));
            return (drive.TotalSize, drive.AvailableFreeSpace);
        }
        catch (Exception error) when (error is IOException or UnauthorizedAccessException or ArgumentException)
        {
            return (null, null);
        }
    }

    private static string VersionOfBuild()
    {
        string version = typeof(AdminHost).Assembly.GetCustomAttribute<AssemblyInformationalVersionAttribute>()?.InformationalVersion ?? "";
        return version.Split('+')[0];
    }
}
