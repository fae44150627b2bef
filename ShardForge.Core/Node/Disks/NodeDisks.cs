using System.Collections.Concurrent;
using ShardForge.Admin;
using ShardForge.Common;
using ShardForge.Consensus;
using ShardForge.Consensus.NodeLog;
using ShardForge.Replication;

namespace ShardForge.Node.Disks;

/// <summary>The directories of a running node, and the one that has each shard replica. Thread-safe.</summary>
/// <remarks>
/// A replica is on the disk that has the directory of its current generation. The log record that names a new generation (R33) therefore
/// also commits a move to another disk. The metadata replica always stays in the data directory.
/// </remarks>
internal sealed class NodeDisks(NodeCore core, DiskPlan plan, long reserveBytes) : IAsyncDisposable
{
    private readonly IFileSystem _files = core.Location.Files;
    private readonly ConcurrentDictionary<ReplicaId, Disk> _places = new();
    private volatile Disk[] _all = [.. plan.Disks];

    /// <summary>Raised on any thread when a disk becomes full.</summary>
    public event Action? BecameFull;

    /// <summary>Raised on any thread when a disk is too tight for what its replicas have in memory.</summary>
    public event Action? BecameShort;

    /// <summary>Returns the open replicas of shards, whose flushes the reserves provide for.</summary>
    public Func<IEnumerable<ShardReplica>> Shards { get; set; } = static () => [];

    /// <summary>All directories, beginning with the data directory.</summary>
    public IReadOnlyList<Disk> All => _all;

    public IEnumerable<Disk> Present => _all.Where(static disk => disk.Missing is null);

    public Disk Home => _all[0];

    public Disk LogDisk => plan.LogDisk;

    /// <summary>Whether any disk refuses puts for lack of space (R34).</summary>
    public bool NeedsSpace => !core.Directory.HasRoom || Present.Any(static disk => !disk.HasRoom);

    /// <summary>Starts the reserves, once the data directory is open.</summary>
    public void Start()
    {
        Home.Reserve = core.Directory.Reserve;
        Attach(Home, Home.Reserve);
        foreach (Disk disk in Present.Skip(1))
            StartReserve(disk);
    }

    public void StartReserve(Disk disk)
    {
        if (reserveBytes == 0)
            return;
        DiskReserve reserve = new(_files, disk.Path, reserveBytes, core.NodeId, core.Loggers.CreateLogger("ShardForge.Log"));
        Attach(disk, reserve);
        reserve.Start();
        disk.Reserve = reserve;
    }

    /// <summary>The disk of a replica, or null if the replica has not been found yet.</summary>
    public Disk? Find(ReplicaId replica) => _places.GetValueOrDefault(replica);

    public void Place(ReplicaId replica, Disk disk) => _places[replica] = disk;

    public void Unplace(ReplicaId replica) => _places.TryRemove(replica, out _);

    public int CountOn(Disk disk) => _places.Count(place => place.Value == disk);

    /// <summary>
    /// A replica's directory, or null if there is no data directory and the engine bypasses the file system seam, so that it stays in
    /// memory.
    /// </summary>
    public string? PathOf(ReplicaId replica) =>
        core.Config.DataDirectory is not null || core.Config.StorageEngine.UsesFileSystem
            ? (Find(replica) ?? Home).DirectoryOf(replica) : null;

    /// <summary>The fault of a replica whose disk is missing, or null.</summary>
    public DiskMissingException? FaultOf(ReplicaId replica) => Find(replica) is { Missing: { } why } disk ? new(disk, why) : null;

    /// <summary>Finds the disk of a shard replica that is about to be opened, or chooses one if the replica has no files yet.</summary>
    /// <exception cref="DiskMissingException">The replica's files may be on a missing disk.</exception>
    /// <exception cref="CorruptionException">The replica's files are on no disk.</exception>
    public Disk Locate(IReplicaLog log, bool isNew)
    {
        Disk[] all = _all;
        if (all is [Disk only])
            return _places[log.Replica] = only;
        Disk? known = Find(log.Replica);
        if (Present.OrderBy(disk => disk != known)
            .FirstOrDefault(disk => _files.DirectoryExists(disk.DirectoryOf(log.Replica, log.Generation))) is { } found)
            return _places[log.Replica] = found;

        // An engine would take an empty mount point for a new directory, so a missing disk must be ruled out first.
        Disk[] possible = known is not null ? [known] : isNew ? [] : all;
        foreach (Disk disk in possible)
        {
            if ((disk.Missing ?? disk.Probe()) is { } why)
                throw new DiskMissingException(disk, why);
        }

        if (log.CompactedIndex.Value > 0)
        {
            throw new CorruptionException(
                (known ?? Home).DirectoryOf(log.Replica, log.Generation), 0, "the replica's directory is on none of the node's disks.");
        }

        return _places[log.Replica] = Choose() ?? Home;
    }

    /// <summary>
    /// Returns the disk with the most room. If no listed disk works, that is the data directory, or null if it fails too. Does file I/O.
    /// </summary>
    public Disk? Choose() => DiskChoice.Best(MeasureLoads())?.Disk ?? (Home.Failure is null ? Home : null);

    /// <summary>Measures the disks that take replicas.</summary>
    public List<DiskLoad> MeasureLoads() =>
    [
        .. from disk in _all
           where disk.TakesReplicas && disk.Probe() is null
           let space = disk.Measure()
           where space is not null
           select new DiskLoad(disk, space.FreeBytes, CountOn(disk)),
    ];

    /// <summary>Whether a snapshot or copy of this size fits on a disk. Does file I/O.</summary>
    public bool HasRoomFor(Disk disk, long bytes) => disk.Probe() is null && core.Directory.HasRoomFor(bytes, disk.Path, disk.Reserve);

    /// <summary>Makes a replica's Raft group use the space and the temporary directory of the replica's disk.</summary>
    public RaftGroupOptions On(Disk disk, RaftGroupOptions options) => options with
    {
        TemporaryDirectory = disk.TemporaryDirectory,
        HasRoom = () => core.Directory.HasRoom && disk.HasRoom,
        HasRoomFor = bytes => HasRoomFor(disk, bytes),
    };

    /// <summary>Releases the reserve of the fullest disk with replicas, because an engine does not say which disk is full.</summary>
    public void ReportFull() => (_all is [Disk only] ? only
        : Present.Where(disk => CountOn(disk) > 0).MinBy(static disk => disk.Measure()?.FreeBytes ?? long.MaxValue))?.ReportFull();

    /// <summary>Durably writes the disk map, without a disk that is to be forgotten. Only <see cref="DiskWatch"/> calls this.</summary>
    public void Save(Disk? forgotten = null)
    {
        Disk[] left = [.. _all.Where(disk => disk != forgotten)];
        DiskSetup.MapOf(left, LogDisk).Write(_files, Home.Path);
        _all = left;
    }

    /// <summary>Whether a directory is no longer configured, and the node still has to let go of it or of its replicas.</summary>
    public bool IsEmptying(Disk disk) => !disk.IsListed && (CountOn(disk) > 0 || (!disk.IsHome && disk != LogDisk));

    /// <summary>Measures all directories for the overview.</summary>
    public IReadOnlyList<DiskOverview> Describe() => core.Config.DataDirectory is null ? [] :
    [
        .. from disk in _all
           let space = disk.Measure()
           select new DiskOverview
           {
               Path = disk.Path,
               State = disk.Missing is not null ? "missing" : disk.Failure is not null ? "failing"
                   : IsEmptying(disk) ? "emptying" : "working",
               HasLog = disk == LogDisk,
               Replicas = CountOn(disk),
               Bytes = space?.TotalBytes,
               FreeBytes = space?.FreeBytes,
           },
    ];

    /// <summary>Releases every directory but the data directory, which has its own owner.</summary>
    public async ValueTask DisposeAsync()
    {
        foreach (Disk disk in _all.Skip(1))
            await disk.ReleaseAsync().ConfigureAwait(false);
    }

    private void Attach(Disk disk, DiskReserve? reserve)
    {
        reserve?.BecameFull += () => BecameFull?.Invoke();
        reserve?.BecameShort += () => BecameShort?.Invoke();
        reserve?.UnflushedBytes =
            () => Shards().Where(each => (Find(each.Replica) ?? Home) == disk).Sum(static each => each.UnflushedBytes);
    }
}
