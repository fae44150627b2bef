using ShardForge.Common;

namespace ShardForge.Consensus.NodeLog;

/// <summary>The data directory of a node, opened: locked, known to be its own, with its log.</summary>
/// <remarks><code>
/// LOCK      held while open; a second opener is refused
/// node      <see cref="NodeIdentity"/>
/// log/      <see cref="NodeLog"/>
/// shards/   <see cref="ShardsDirectory"/>: one directory per replica and generation, owned by the layer above
/// reserve   room for a full disk: <see cref="DiskReserve"/>
/// tmp/      emptied at open
/// </code>
/// Order at open: lock, identity checked, log recovered, log repaired, open count raised. All that can refuse comes before the first
/// change, but for the lock file and the directory itself. The log is there before the identity is, so an identity without a log has lost
/// it.</remarks>
internal sealed class DataDirectory : IAsyncDisposable
{
    private readonly IDisposable _lock;
    private readonly NodeLogOptions _logOptions;
    private NodeLog _log;

    private DataDirectory(
        IFileSystem files, string path, IDisposable held, NodeIdentity identity, NodeLog log, NodeLogOptions logOptions,
        DiskReserve? reserve)
    {
        _logOptions = logOptions;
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

    /// <summary>Another one after <see cref="ReopenLogAsync"/>.</summary>
    public NodeLog Log => Volatile.Read(ref _log);

    /// <summary>Random, of this opening; on no disk, so that no copy has it (R38).</summary>
    public ulong Run { get; }

    /// <summary>Null: there is none, as for files in memory.</summary>
    public DiskReserve? Reserve { get; }

    /// <summary>Whether what takes room is admitted (R34).</summary>
    public bool HasRoom => Log.HasRoom && Reserve is null or { HasRoom: true };

    /// <summary>
    /// Whether a copy of that length can come here without what takes room being refused for it. Where that is refused already, a small one
    /// may still come: what the reserve let go is for deletes and the log, and a replica that is behind for want of a few bytes helps
    /// neither. Does file work.
    /// </summary>
    public bool HasRoomFor(long bytes)
    {
        long free = Files.GetFreeBytes(Path);
        return bytes <= Math.Max(HasRoom ? free - (Reserve?.MarginBytes ?? 0) : 0, free / 8);
    }

    public string ShardsDirectory => System.IO.Path.Combine(Path, "shards");

    public string TemporaryDirectory => System.IO.Path.Combine(Path, "tmp");

    /// <summary>Opens a directory, creating it where missing. Its file work is the caller's.</summary>
    /// <param name="files">Where it lies; one in memory for a node without a data directory.</param>
    /// <param name="path">The directory.</param>
    /// <param name="nodeId">Whose it must be.</param>
    /// <param name="clusterName">Which cluster's it must be.</param>
    /// <param name="engine">Name of the storage engine it must be of.</param>
    /// <param name="options">Of the log; whether it must exist is decided here.</param>
    /// <exception cref="ConfigurationException">In use, somebody else's, of another engine, or of a newer format.</exception>
    /// <exception cref="CorruptionException">Damaged. Nothing was changed.</exception>
    public static async Task<DataDirectory> OpenAsync(
        IFileSystem files, string path, string nodeId, string clusterName, string engine, NodeLogOptions? options = null)
    {
        IDisposable held = TakeLock(files, path);
        try
        {
            NodeIdentity? found = NodeIdentity.Read(files, path);
            found?.Check(path, nodeId, clusterName, engine);
            NodeIdentity identity = (found ?? new NodeIdentity { NodeId = nodeId, ClusterName = clusterName, Engine = engine, InstanceId = Guid.NewGuid() });
            identity = identity with { OpenCount = identity.OpenCount + 1 };
            options ??= new();
            DiskReserve? reserve = options.DiskReserveBytes > 0 ? new(files, path, options.DiskReserveBytes, nodeId, options.Logger) : null;
            options = options with { NodeName = nodeId, DiskIsFull = reserve is null ? null : reserve.ReportFull };
            NodeLog log = NodeLog.Open(
                files, System.IO.Path.Combine(path, "log"), options with { MustExist = found is not null, MustBeFresh = found is null });
            DataDirectory directory = new(files, path, held, identity, log, options with { MustExist = true }, reserve);
            await directory.BeginAsync().ConfigureAwait(false);
            return directory;
        }
        catch
        {
            held.Dispose();
            throw;
        }
    }

    /// <summary>The node is a member of a formed cluster from now on (R37); durable when it returns. Blocks.</summary>
    public void SetClusterId(Guid clusterId)
    {
        NodeIdentity identity = Identity with { ClusterId = clusterId };
        identity.Write(Files, Path);
        Identity = identity;
    }

    /// <summary>
    /// Reads the log again from its files, after it has stopped for an error that can pass: what the end of the process and a start would
    /// do. Whoever uses the log is closed before, and opened from the new one. What was not durable is there or not; its waiters were told
    /// that it is unknown. Does file work.
    /// </summary>
    public async Task ReopenLogAsync()
    {
        await Log.DisposeAsync().ConfigureAwait(false);
        Volatile.Write(ref _log, NodeLog.Open(Files, System.IO.Path.Combine(Path, "log"), _logOptions));
    }

    /// <summary>Ends as a killed process would.</summary>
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

    private static IDisposable TakeLock(IFileSystem files, string path)
    {
        try
        {
            DurableDirectory.Create(files, path);

            // An empty directory that was made for the node is a new one too. One that holds other things is not the node's to close.
            if (files is PhysicalFileSystem physical && files.ListFiles(path).Count + files.ListDirectories(path).Count == 0)
                physical.Permissions.Apply(path);
            return files.TryLock(System.IO.Path.Combine(path, "LOCK"))
                ?? throw new ConfigurationException(
                    "DataDirectory", $"{path} is in use: another node, of this process or another one, holds its LOCK.");
        }
        catch (Exception error) when (error is IOException or UnauthorizedAccessException)
        {
            throw new ConfigurationException("DataDirectory", $"{path} cannot be used: {error.Message}", error);
        }
    }

    // If this fails, the log is stopped as by a crash: its end file is still there, and nothing was appended.
    private async ValueTask BeginAsync()
    {
        try
        {
            Files.DeleteDirectory(TemporaryDirectory);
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
