using System.Globalization;
using System.Runtime.CompilerServices;
using ShardForge.Admin.Encryption;
using ShardForge.Admin.Recovery;
using ShardForge.Backup;
using ShardForge.Common;
using ShardForge.Consensus.NodeLog;
using ShardForge.Metadata;
using ShardForge.Metadata.Formats;
using ShardForge.Mvcc;
using ShardForge.Replication;
using ShardForge.Storage;

namespace ShardForge.Admin;

/// <summary>
/// Offline access to the data directory of a stopped node, to inspect, verify and salvage it. The directory is never modified.
/// </summary>
/// <remarks>
/// No node can start in the directory while it is open. Reads return what the node knew when it stopped. On a single node, that is every
/// acknowledged write. In a cluster, the other nodes may have continued, and may have discarded the last entries of this node's log.
/// Thread-safe.
/// </remarks>
public sealed class StoppedNode : IAsyncDisposable
{
    private readonly IDisposable _lock;
    private readonly StoppedDirectory _directory;
    private readonly NodeIdentity _identity;
    private readonly ClusterState? _state;
    private readonly TimeProvider _time;
    private readonly Lock _gate = new();
    private Task<StoppedReplicaSet>? _replicas;

    private StoppedNode(StoppedDirectory directory, IDisposable held, NodeIdentity identity, ClusterState? state, TimeProvider time)
    {
        _time = time;
        _directory = directory;
        _lock = held;
        _identity = identity;
        _state = state;
    }

    /// <summary>
    /// The store of the node's cold SSTables, which is only read. Set it before the first call. Without it, a read of cold data throws
    /// <see cref="ConfigurationException"/>, and <see cref="VerifyAsync"/> checks only the stubs.
    /// </summary>
    public IObjectStore? ColdStore { get; set; }

    /// <summary>Opens and locks a data directory.</summary>
    /// <param name="dataDirectory">The node's <see cref="P:ShardForge.ShardForgeConfig.DataDirectory"/>.</param>
    /// <param name="timeProvider">The clock that defines the latest state, or null for the system clock.</param>
    /// <exception cref="ConfigurationException">The path is not a data directory, its format is newer, or its node is running. Or it is
    /// encrypted, and needs <see cref="OpenAsync(string, EncryptionOptions, TimeProvider, CancellationToken)"/>.</exception>
    /// <exception cref="CorruptionException">The node's identity file is corrupt.</exception>
    public static StoppedNode Open(string dataDirectory, TimeProvider? timeProvider = null)
    {
        ArgumentException.ThrowIfNullOrEmpty(dataDirectory);
        (string path, IDisposable held, NodeIdentity identity) = TakeLock(PhysicalFileSystem.Instance, dataDirectory);
        try
        {
            NodeKeys.RequirePlain(PhysicalFileSystem.Instance, path);
            return Create(new(PhysicalFileSystem.Instance, path, Keys: null), held, identity, timeProvider);
        }
        catch
        {
            held.Dispose();
            throw;
        }
    }

    /// <summary>Opens and locks a data directory that may be encrypted.</summary>
    /// <param name="dataDirectory">The node's <see cref="P:ShardForge.ShardForgeConfig.DataDirectory"/>.</param>
    /// <param name="encryption">The node's key, or null if it has none. It is ignored if the directory is not encrypted.</param>
    /// <param name="timeProvider">The clock that defines the latest state, or null for the system clock.</param>
    /// <param name="cancellationToken">Cancels the call of the key service.</param>
    /// <exception cref="ConfigurationException">The key is wrong or missing, or <see cref="Open"/> would refuse the directory.</exception>
    /// <exception cref="IOException">The key service has failed.</exception>
    public static Task<StoppedNode> OpenAsync(
        string dataDirectory, EncryptionOptions? encryption, TimeProvider? timeProvider = null,
        CancellationToken cancellationToken = default) =>
        OpenAsync(PhysicalFileSystem.Instance, dataDirectory, encryption, timeProvider, cancellationToken);

    internal static async Task<StoppedNode> OpenAsync(
        IFileSystem files, string dataDirectory, EncryptionOptions? encryption, TimeProvider? timeProvider,
        CancellationToken cancellationToken)
    {
        ArgumentException.ThrowIfNullOrEmpty(dataDirectory);
        if (encryption?.FindError() is { } error)
            throw new ConfigurationException("Encryption", $"Encryption {error}. Nothing was opened or changed.");
        (string path, IDisposable held, NodeIdentity identity) = TakeLock(files, dataDirectory);
        try
        {
            HostKeys? host = encryption is null ? null : new(encryption, logger: null);
            NodeKeys? keys = await NodeKeys.UnlockAsync(files, path, host, cancellationToken).ConfigureAwait(false);
            return Create(new(files, path, keys?.Files.Keys), held, identity, timeProvider);
        }
        catch
        {
            held.Dispose();
            throw;
        }
    }

    private static StoppedNode Create(StoppedDirectory directory, IDisposable held, NodeIdentity identity, TimeProvider? time) =>
        new(directory, held, identity, ReadState(directory.Files, directory.Path), time ?? TimeProvider.System);

    private static (string Path, IDisposable Held, NodeIdentity Identity) TakeLock(IFileSystem files, string dataDirectory)
    {
        string path = Path.GetFullPath(dataDirectory);

        // Check the identity before locking, because locking creates a file.
        if (NodeIdentity.Read(files, path) is not { } identity)
            throw new ConfigurationException("DataDirectory", $"{path} is not a node's data directory: it has no file 'node'.");
        IDisposable held = files.TryLock(Path.Combine(path, "LOCK")) ?? throw new ConfigurationException("DataDirectory",
            $"{path} is in use by a running node that does not answer this program: it is another user's, or runs without "
                + "LocalAdministration.");
        return (path, held, identity);
    }

    /// <summary>Describes the node that owns the directory, and its replicas.</summary>
    /// <param name="cancellationToken">Cancels the operation.</param>
    public async Task<StoppedNodeOverview> InspectAsync(CancellationToken cancellationToken = default)
    {
        StoppedReplicaSet replicas = await OpenReplicasAsync(cancellationToken).ConfigureAwait(false);
        StoppedDisks disks = new(_directory);
        return new StoppedNodeOverview
        {
            Node = _identity.NodeId,
            Cluster = _identity.ClusterName,
            ClusterId = _identity.ClusterId == Guid.Empty ? null : _identity.ClusterId,
            Engine = _identity.Engine,
            IsEncrypted = _directory.Keys is not null,
            LogDirectory = disks.LogDirectory,
            ShardDirectories = disks.ShardDirectories,
            Starts = _identity.OpenCount,
            FeatureLevel = _state?.FeatureLevel ?? 0,
            Nodes = [.. _state?.Nodes.Where(static node => !node.IsRemoved).Select(static node => node.NodeId) ?? []],
            Replicas = replicas.Describe(),
            PartitionRule = _state?.Settings.PartitionRule ?? PartitionRule.WholeKey,
        };
    }

    /// <summary>Reads a key.</summary>
    /// <param name="key">The key.</param>
    /// <param name="at">A past time to read at, or null for the latest state.</param>
    /// <param name="cancellationToken">Cancels the operation.</param>
    /// <exception cref="InvalidOperationException">This node has no replica of the key's shard; the message names the nodes that
    /// do.</exception>
    /// <exception cref="HistoryGoneException">The time is older than the retained history.</exception>
    public async Task<byte[]?> GetAsync(ReadOnlyMemory<byte> key, DateTimeOffset? at = null, CancellationToken cancellationToken = default)
    {
        StoppedReplicaSet replicas = await OpenReplicasAsync(cancellationToken).ConfigureAwait(false);
        ShardReplica replica = replicas.Find(key.Span, StateOrThrow());
        Timestamp moment = replicas.ReadTimestampOf(replica, at);
        return MvccReader.Read(replica.Engine, key.Span, moment).ValueAt(moment);
    }

    /// <summary>Scans a range in key order, across all shards that have a replica on this node.</summary>
    /// <param name="range">The range of keys.</param>
    /// <param name="options">Direction, limit and <see cref="ScanOptions.At"/>; the other options are ignored.</param>
    /// <param name="cancellationToken">Cancels the operation.</param>
    public async IAsyncEnumerable<ScanEntry> ScanAsync(
        KeyRange range, ScanOptions? options = null, [EnumeratorCancellation] CancellationToken cancellationToken = default)
    {
        StoppedReplicaSet replicas = await OpenReplicasAsync(cancellationToken).ConfigureAwait(false);
        long left = options?.Limit ?? long.MaxValue;
        foreach (ScanEntry entry in replicas.Scan(range, options?.Reverse ?? false, options?.At))
        {
            cancellationToken.ThrowIfCancellationRequested();
            if (left-- == 0)
                yield break;
            yield return entry;
        }
    }

    /// <summary>Lists all retained MVCC versions of a key, newest first.</summary>
    /// <param name="key">The key.</param>
    /// <param name="cancellationToken">Cancels the operation.</param>
    /// <exception cref="InvalidOperationException">This node has no replica of the key's shard; the message names the nodes that
    /// do.</exception>
    public async Task<IReadOnlyList<KeyVersion>> GetVersionsAsync(ReadOnlyMemory<byte> key, CancellationToken cancellationToken = default)
    {
        StoppedReplicaSet replicas = await OpenReplicasAsync(cancellationToken).ConfigureAwait(false);
        IStorageEngine engine = replicas.Find(key.Span, StateOrThrow()).Engine;
        List<KeyVersion> versions = [];
        VersionRead version = MvccReader.Read(engine, key.Span, Timestamp.Max);
        while (!version.Timestamp.IsZero)
        {
            cancellationToken.ThrowIfCancellationRequested();
            DateTimeOffset? expiresAt = version.Header.Expiry.IsZero ? null : version.Header.Expiry.Time;
            versions.Add(new KeyVersion { Timestamp = version.Timestamp, Value = version.Value, ExpiresAt = expiresAt });
            version = MvccReader.Read(engine, key.Span, version.Timestamp.Previous);
        }

        return versions;
    }

    /// <summary>Lists the last entries of a shard's Raft log, oldest first, whether or not they have been applied.</summary>
    /// <param name="shardId">The shard, or 0 for the metadata group.</param>
    /// <param name="count">The most entries to return. Older entries may have been truncated.</param>
    /// <exception cref="InvalidOperationException">This node has no replica of the shard.</exception>
    public Task<IReadOnlyList<LogEntryOverview>> GetLogAsync(int shardId, int count = 100)
    {
        ArgumentOutOfRangeException.ThrowIfNegative(count);
        return StoppedLog.ReadLastAsync(_directory, _identity.NodeId, new ShardId(shardId), count);
    }

    /// <summary>Lists the reasons why reads from this directory may be incomplete or stale, one sentence each.</summary>
    /// <param name="cancellationToken">Cancels the operation.</param>
    public async Task<IReadOnlyList<string>> GetWarningsAsync(CancellationToken cancellationToken = default) =>
        (await OpenReplicasAsync(cancellationToken).ConfigureAwait(false)).DescribeGaps(_state, _identity.NodeId);

    /// <summary>Verifies the checksums of every file. Corruption is reported in the result, not thrown.</summary>
    /// <param name="cancellationToken">Cancels the operation.</param>
    public Task<DataVerification> VerifyAsync(CancellationToken cancellationToken = default) =>
        OfflineRepair.VerifyAsync(_directory, ColdStore, cancellationToken);

    /// <summary>Copies the intact data into a new data directory, on which the node can be started.</summary>
    /// <param name="targetDirectory">A directory that is empty or does not exist.</param>
    /// <param name="cancellationToken">Cancels the repair and removes the partial copy.</param>
    /// <exception cref="CorruptionException">The node's write-ahead log is corrupt, so its votes and acknowledged entries are lost. Let the
    /// node rejoin with an empty directory.</exception>
    /// <exception cref="InvalidOperationException">The target is not empty, or a replica has lost its manifest.</exception>
    /// <remarks>If data was lost, the node's first start on the copy rebuilds the indexes that disagree with their tables.</remarks>
    public Task<DataRepair> RepairAsync(string targetDirectory, CancellationToken cancellationToken = default) =>
        RepairAsync(targetDirectory, withoutManifest: false, cancellationToken);

    /// <summary>Does what <see cref="RepairAsync(string, CancellationToken)"/> does, and can accept the loss of a manifest.</summary>
    /// <param name="targetDirectory">A directory that is empty or does not exist.</param>
    /// <param name="withoutManifest">Whether to go on if a replica has lost its manifest, although deleted data may come back.</param>
    /// <param name="cancellationToken">Cancels the repair and removes the partial copy.</param>
    public Task<DataRepair> RepairAsync(string targetDirectory, bool withoutManifest, CancellationToken cancellationToken = default)
    {
        ArgumentException.ThrowIfNullOrEmpty(targetDirectory);
        return OfflineRepair.RepairAsync(_directory, Path.GetFullPath(targetDirectory), ColdStore, withoutManifest, cancellationToken);
    }

    /// <summary>
    /// Disaster recovery after a majority of nodes is permanently lost: copies this node's keys and table rows into another cluster. Writes
    /// that other nodes committed without this node are lost. <see cref="ClusterRecovery"/> takes several nodes, and tells what is missing.
    /// </summary>
    /// <param name="cluster">The administration API of a node in this process, in a new and empty cluster.</param>
    /// <param name="cancellationToken">Cancels the copy; entries written so far stay.</param>
    /// <returns>How many entries were written.</returns>
    public async Task<long> RecoverAsync(IClusterAdmin cluster, CancellationToken cancellationToken = default)
    {
        ClusterRecovery recovery = await ClusterRecovery.PlanAsync([this], assumeIdle: true, cancellationToken).ConfigureAwait(false);
        return await recovery.CopyToAsync(cluster, cancellationToken).ConfigureAwait(false);
    }

    /// <summary>Opens the replicas for a recovery. Returns null if the node was never a member of a formed cluster.</summary>
    internal async Task<Survivor?> OpenSurvivorAsync(CancellationToken cancellationToken) => _state is null ? null
        : new Survivor(_directory, _identity.NodeId, _state, (await OpenReplicasAsync(cancellationToken).ConfigureAwait(false)).Replayed);

    /// <summary>Releases the directory, so that a node can start in it again.</summary>
    public async ValueTask DisposeAsync()
    {
        Task<StoppedReplicaSet>? replicas;
        lock (_gate)
            (replicas, _replicas) = (_replicas, null);
        if (replicas is { IsCompletedSuccessfully: true })
            await (await replicas.ConfigureAwait(false)).DisposeAsync().ConfigureAwait(false);
        _lock.Dispose();
    }

    /// <summary>Reads the newest cluster state in a data directory, or returns null if there is none.</summary>
    internal static ClusterState? ReadState(IFileSystem files, string path)
    {
        // The topology file caches the changes since formation. If it is unreadable, the formation file is used instead.
        foreach ((string name, ulong magic) in new[] { (MetadataFile.TopologyName, MetadataFile.TopologyMagic),
            (MetadataFile.FormationName, MetadataFile.FormationMagic) })
        {
            try
            {
                if (MetadataFile.TryLoad(files, Path.Combine(path, name), magic) is { } content)
                    return ClusterStateCodec.Decode(content);
            }
            catch (Exception error) when (error is CorruptionException or InvalidDataException)
            {
                continue;
            }
        }

        return null;
    }

    private ClusterState StateOrThrow() =>
        _state ?? throw new InvalidOperationException(
            $"Node {_identity.NodeId} was never a member of a formed cluster: its directory has no data.");

    private Task<StoppedReplicaSet> OpenReplicasAsync(CancellationToken cancellationToken)
    {
        lock (_gate)
        {
            if (_replicas is null or { IsFaulted: true } or { IsCanceled: true })
                _replicas = StoppedReplicaSet.OpenAsync(_directory, _identity, _state, _time, ColdStore, cancellationToken);
            return _replicas;
        }
    }
}
