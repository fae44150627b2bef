using System.Globalization;
using ShardForge.Common;
using ShardForge.Consensus.NodeLog;
using ShardForge.Metadata.Formats;

namespace ShardForge.Node.Disks;

/// <summary>One directory of a node: its data directory, its log directory, or one of its shard directories.</summary>
/// <remarks><code>
/// disk      <see cref="DiskIdentity"/>; the data directory has its own identity instead
/// LOCK      held while the disk is present
/// log/      the node log, on one disk
/// shards/   one directory per replica and generation
/// reserve   <see cref="DiskReserve"/>
/// tmp/      outgoing snapshots and incoming copies, which need the same volume for hard links and renames
/// </code>
/// Only <see cref="DiskWatch"/> changes the state once the node is open. Any thread may read it.
/// </remarks>
internal sealed class Disk(IFileSystem files, Guid id, string path, bool isListed)
{
    private volatile string? _missing, _failure;
    private volatile DiskReserve? _reserve;

    /// <summary>The disk's id, which is empty for the data directory.</summary>
    public Guid Id => id;

    public string Path => path;

    public bool IsHome => id == Guid.Empty;

    /// <summary>Whether the settings say that shard replicas belong here. Otherwise they are moved away.</summary>
    public bool IsListed => isListed;

    /// <summary>Why the disk is gone, or null while it is present. The replicas on a missing disk are stopped.</summary>
    public string? Missing { get => _missing; set => _missing = value; }

    /// <summary>The I/O error because of which a disk that is still present is emptied, or null if there was none.</summary>
    public string? Failure { get => _failure; set => _failure = value; }

    /// <summary>Whether new replicas may be placed here, and existing ones stay.</summary>
    public bool TakesReplicas => isListed && _missing is null && _failure is null;

    public DiskReserve? Reserve { get => _reserve; set => _reserve = value; }

    public IDisposable? Held { get; set; }

    /// <summary>Whether writes that use more space are admitted (R34).</summary>
    public bool HasRoom => _reserve is null or { HasRoom: true };

    public bool IsFull => !HasRoom || (_reserve is { Space: { } space } reserve && space.FreeBytes < reserve.MarginBytes);

    public string LogDirectory => System.IO.Path.Combine(path, "log");

    public string ShardsDirectory => System.IO.Path.Combine(path, "shards");

    public string TemporaryDirectory => System.IO.Path.Combine(path, "tmp");

    public string DirectoryOf(ReplicaId replica) => System.IO.Path.Combine(ShardsDirectory, replica.ToString());

    public string DirectoryOf(ReplicaId replica, long generation) =>
        System.IO.Path.Combine(DirectoryOf(replica), generation.ToString(CultureInfo.InvariantCulture));

    public void ReportFull() => _reserve?.ReportFull();

    /// <summary>Reads the identity file now, and says why the disk is gone. Returns null if it is present.</summary>
    public string? Probe() => IsHome ? null : DiskIdentity.WhyMissing(files, path, id);

    /// <summary>Measures the volume now, or returns null if it does not answer.</summary>
    public VolumeSpace? Measure()
    {
        try
        {
            return _missing is not null ? null : _reserve?.Measure() ?? files.SpaceOf(path);
        }
        catch (Exception error) when (error is IOException or UnauthorizedAccessException or ArgumentException)
        {
            return null;
        }
    }

    /// <summary>Stops the reserve and releases the lock, so that nothing keeps the volume busy.</summary>
    public async ValueTask ReleaseAsync()
    {
        if (_reserve is { } reserve)
            await reserve.DisposeAsync().ConfigureAwait(false);
        _reserve = null;
        Held?.Dispose();
        Held = null;
    }
}

/// <summary>A replica cannot run, because the disk that has its files is gone. It is reopened if the disk returns.</summary>
internal sealed class DiskMissingException(Disk disk, string why) : ShardForgeException(
    $"The directory {disk.Path} is missing. {why}", isTransient: false, innerException: null);
