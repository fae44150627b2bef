using ShardForge.Common;

namespace ShardForge.Consensus.NodeLog;

/// <summary>A node's open data directory: holds its lock, has verified its identity, and owns its log.</summary>
/// <remarks><code>
/// LOCK      held while the directory is open; a second opener is refused
/// node      <see cref="NodeIdentity"/>
/// log/      <see cref="NodeLog"/>, unless it has a disk of its own
/// shards/   <see cref="ShardsDirectory"/>: one directory per replica and generation, owned by the layer above
/// reserve   space set aside for a full disk: <see cref="DiskReserve"/>
/// tmp/      temporary files, which are deleted at open: <see cref="NodeFiles"/>
/// </code>
/// Opening takes the lock, checks the identity, recovers the log, repairs it, and increments the open count. Every check that can refuse
/// the open comes before the first change, other than creating the directory and its lock file. The log is created before the identity
/// file, so an identity without a log means that the log was lost.
/// </remarks>
internal sealed class DataDirectory : IAsyncDisposable
{
    private readonly IDisposable _lock;
    private readonly NodeLogOptions _logOptions;
    private readonly LogPlace _logPlace;
    private NodeLog _log;

    private DataDirectory(
        IFileSystem files, string path, IDisposable held, NodeIdentity identity, NodeLog log, NodeLogOptions logOptions,
        DiskReserve? reserve, LogPlace logPlace)
    {
        _logOptions = logOptions;
        _logPlace = logPlace;
        Reserve = reserve;
        Files = files;
        Path = path;
        _lock = held;
        Identity = identity;
        _log = log;
        Run = BitConverter.ToUInt64(Guid.NewGuid().ToByteArray());
    }

    public IFileSystem Files { get; }

    public string Path { get; }

    public NodeIdentity Identity { get; private set; }

    /// <summary>The node log. <see cref="ReopenLogAsync"/> replaces the instance.</summary>
    public NodeLog Log => Volatile.Read(ref _log);

    /// <summary>A random id of this run of the node. The id is never stored, so a copy of the directory cannot have it (R38).</summary>
    public ulong Run { get; }

    /// <summary>The disk reserve, or null if there is none, as with an in-memory file system.</summary>
    public DiskReserve? Reserve { get; }

    /// <summary>Whether the log's disk admits writes that use more space (R34).</summary>
    public bool HasRoom => Log.HasRoom && _logPlace.HasRoom();

    /// <summary>
    /// Whether a snapshot of this size fits without causing writes to be refused. If they are refused already, a snapshot of up to an
    /// eighth of the free space is still accepted, so that a replica does not stay behind for lack of a few bytes. Does blocking file I/O.
    /// </summary>
    public bool HasRoomFor(long bytes) => HasRoomFor(bytes, Path, Reserve);

    /// <summary>Like the other overload, for any of the node's directories.</summary>
    public bool HasRoomFor(long bytes, string directory, DiskReserve? reserve)
    {
        long free = Files.GetFreeBytes(directory);
        return bytes <= Math.Max(HasRoom && reserve is null or { HasRoom: true } ? free - (reserve?.MarginBytes ?? 0) : 0, free / 8);
    }

    public string ShardsDirectory => System.IO.Path.Combine(Path, "shards");

    public string TemporaryDirectory => System.IO.Path.Combine(Path, "tmp");

    /// <summary>Opens a data directory, and creates it if necessary. The file I/O runs on the calling thread.</summary>
    /// <param name="files">The file system, which is in memory for a node without a data directory.</param>
    /// <param name="path">The directory.</param>
    /// <param name="nodeId">The node to which the directory must belong.</param>
    /// <param name="clusterName">The cluster to which the directory must belong.</param>
    /// <param name="engine">The name of the storage engine that the directory must use.</param>
    /// <param name="options">The log's options. This method decides whether the log must exist.</param>
    /// <param name="logPlace">Where the log is, or null if it is in this directory.</param>
    /// <param name="newInstanceId">The instance id if the directory is new, or null for a random one.</param>
    /// <exception cref="ConfigurationException">The directory is in use, belongs to another node, cluster or engine, or has a newer
    /// format.</exception>
    /// <exception cref="CorruptionException">The directory is corrupt. Nothing was changed.</exception>
    public static async Task<DataDirectory> OpenAsync(
        IFileSystem files, string path, string nodeId, string clusterName, string engine, NodeLogOptions? options = null,
        LogPlace? logPlace = null, Guid? newInstanceId = null)
    {
        DirectoryLock held = DirectoryLock.Take(files, path, "DataDirectory");
        try
        {
            held.Keep();
            NodeIdentity? found = NodeIdentity.Read(files, path);
            found?.Check(path, nodeId, clusterName, engine);
            NodeIdentity identity = found
                ?? new() { NodeId = nodeId, ClusterName = clusterName, Engine = engine, InstanceId = newInstanceId ?? Guid.NewGuid() };
            identity = identity with { OpenCount = identity.OpenCount + 1 };
            options ??= new();
            DiskReserve? reserve = options.DiskReserveBytes > 0 ? new(files, path, options.DiskReserveBytes, nodeId, options.Logger) : null;
            logPlace ??= new(System.IO.Path.Combine(path, "log"), () => reserve);
            options = options with
            {
                NodeName = nodeId,
                DiskIsFull = logPlace.ReportFull,
                HasRoom = logPlace.HasRoom,
                Reserve = logPlace.Reserve,
            };
            NodeLog log = NodeLog.Open(
                files, logPlace.Directory, options with { MustExist = found is not null, MustBeFresh = found is null });
            DataDirectory directory = new(files, path, held, identity, log, options with { MustExist = true }, reserve, logPlace);
            await directory.BeginAsync().ConfigureAwait(false);
            return directory;
        }
        catch
        {
            held.Dispose();
            throw;
        }
    }

    /// <summary>Records that the node is a member of a formed cluster (R37). Blocks until that is durable.</summary>
    public void SetClusterId(Guid clusterId)
    {
        NodeIdentity identity = Identity with { ClusterId = clusterId };
        identity.Write(Files, Path);
        Identity = identity;
    }

    /// <summary>
    /// Recovers the log from its files, as a restart would, after a transient error stopped it. The log's users must be closed first and
    /// reopened afterwards. Records that were not durable may or may not survive; their waiters were told that the outcome is unknown. Does
    /// blocking file I/O.
    /// </summary>
    public async Task ReopenLogAsync()
    {
        await Log.DisposeAsync().ConfigureAwait(false);
        Volatile.Write(ref _log, NodeLog.Open(Files, _logPlace.Directory, _logOptions));
    }

    /// <summary>Closes the directory without a clean shutdown, as if the process were killed.</summary>
    public async ValueTask KillAsync()
    {
        if (Reserve is not null)
            await Reserve.DisposeAsync().ConfigureAwait(false);
        await Log.KillAsync().ConfigureAwait(false);
        _lock.Dispose();
    }

    public async ValueTask DisposeAsync()
    {
        if (Reserve is not null)
            await Reserve.DisposeAsync().ConfigureAwait(false);
        await Log.DisposeAsync().ConfigureAwait(false);
        _lock.Dispose();
    }

    // If this fails, the log is stopped as in a crash: its end file is still there, and nothing was appended.
    private async ValueTask BeginAsync()
    {
        try
        {
            NodeFiles.DeleteTemporary(Files, Path);
            DurableDirectory.Create(Files, ShardsDirectory);    // before the replicas, which create theirs at the same time
            try
            {
                Identity.Write(Files, Path);
            }
            catch (IOException error) when (DiskErrors.IsDiskFull(error) && Reserve is not null && Reserve.TryRelease())
            {
                Identity.Write(Files, Path);
            }

            Reserve?.Start();
        }
        catch
        {
            await Log.KillAsync().ConfigureAwait(false);
            throw;
        }
    }
}

/// <summary>The directory of the node log, and the reserve of its disk.</summary>
/// <param name="Directory">The directory of the segments.</param>
/// <param name="Reserve">Returns the reserve, or null if the disk has none.</param>
internal sealed record LogPlace(string Directory, Func<DiskReserve?> Reserve)
{
    public bool HasRoom() => Reserve() is null or { HasRoom: true };

    public void ReportFull() => Reserve()?.ReportFull();
}
