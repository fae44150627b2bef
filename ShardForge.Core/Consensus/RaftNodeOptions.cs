using Microsoft.Extensions.Logging;
using Microsoft.Extensions.Logging.Abstractions;
using ShardForge.Common;
using ShardForge.Consensus.Apply;
using ShardForge.Consensus.Entries;

namespace ShardForge.Consensus;

/// <summary>
/// The settings of all Raft groups of a node. The election timeouts must be equal on all nodes, because leases rely on them (R04).
/// </summary>
internal sealed record RaftNodeOptions
{
    /// <summary>The source of the heartbeat and health timers.</summary>
    public TimeProvider Timers { get; init; } = TimeProvider.System;

    /// <summary>The minimum time without contact with a leader before a replica starts an election.</summary>
    public TimeSpan ElectionTimeoutLower { get; init; } = TimeSpan.FromMilliseconds(300);

    /// <summary>The maximum election timeout, which must be at least 1.5 times the minimum, to make split votes rare.</summary>
    public TimeSpan ElectionTimeoutUpper { get; init; } = TimeSpan.FromMilliseconds(600);

    /// <summary>Lengthens the timeouts of a test cluster while it has no fault.</summary>
    public Elections.FaultOracle Faults { get; init; } = Elections.FaultOracle.None;

    /// <summary>The heartbeat interval, as a fraction of <see cref="ElectionTimeoutLower"/>.</summary>
    public double HeartbeatFraction { get; init; } = 0.3;

    /// <summary>The payload limit of one append. A larger entry is sent by itself.</summary>
    public long AppendBytesMax { get; init; } = 1024 * 1024;

    /// <summary>The payload limit of one <see cref="IRaftStateMachine.ApplyAsync"/> call. A larger entry is applied by itself.</summary>
    public long ApplyBytesMax { get; init; } = 4 * 1024 * 1024;

    /// <summary>
    /// The bytes of committed, unapplied entries above which a follower withholds acknowledgements. See <see cref="ApplyBacklog"/>.
    /// </summary>
    public long UnappliedBytesMax { get; init; } = 64 * 1024 * 1024;

    /// <summary>
    /// The bytes of applied entries that stay in the node log for lagging followers, and the least limit of a retained log.
    /// </summary>
    public long LogTailBytesMax { get; init; } = 16 * 1024 * 1024;

    /// <summary>
    /// How large a replica's part of the node log may grow for a copy that cannot use a retained log, or while the retained log is written
    /// too slowly. Above this it is compacted, and the copy has to be repeated.
    /// </summary>
    public long PinnedLogBytesMax { get; init; } = 1024L * 1024 * 1024;

    /// <summary>The size of a snapshot chunk. Each chunk waits for its response.</summary>
    public int SnapshotChunkBytes { get; init; } = 256 * 1024;

    /// <summary>The rate limit for outgoing snapshots over all groups, or null for no limit.</summary>
    public long? SnapshotBytesPerSecond { get; init; }

    /// <summary>The timeout for one chunk, and for the follower's fsync and installation of a snapshot.</summary>
    public TimeSpan SnapshotProgressTimeout { get; init; } = TimeSpan.FromSeconds(20);

    /// <summary>How long both sides keep a partial snapshot while the link between them is broken.</summary>
    public TimeSpan SnapshotResumeTimeout { get; init; } = TimeSpan.FromMinutes(2);

    /// <summary>Whether nothing is known to be wrong with a node's disks and with the link to it (R243).</summary>
    public Func<string, bool> IsSound { get; init; } = static _ => true;

    /// <summary>The interval of the periodic health check and maintenance of all replicas.</summary>
    public TimeSpan HealthInterval { get; init; } = TimeSpan.FromSeconds(1);

    /// <summary>The seed of the random election timeouts.</summary>
    public int Seed { get; init; } = 1;

    /// <summary>The directory for outgoing snapshots. Whoever opens the node empties it.</summary>
    public required string TemporaryDirectory { get; init; }

    public required IFileSystem FileSystem { get; init; }

    /// <summary>Whether this node's disk admits writes that use more space (R34). Called often, from any thread.</summary>
    public Func<bool> HasRoom { get; init; } = static () => true;

    /// <summary>
    /// Whether this node's disk has space for a snapshot of the given size (0 if unknown) and a margin (R34). May do blocking file I/O.
    /// </summary>
    public Func<long, bool> HasRoomFor { get; init; } = static _ => true;

    /// <summary>Whether all files of a shard can be read now. False while it has cold data and the object store is down.</summary>
    public Func<ShardId, bool> CanReadSnapshot { get; init; } = static _ => true;

    /// <summary>The random id of this run of the node (R38).</summary>
    public ulong Run { get; init; }

    /// <summary>
    /// Returns the durable end of the node log, in bytes. Peers get it with acknowledgements and shipments, so that they can detect a
    /// rolled-back copy of this node's directory (R38). A growing value also shows that the disk is not hung. Called often, from any
    /// thread.
    /// </summary>
    public Func<long> LogEnd { get; init; } = static () => 0;

    /// <summary>Receives the durable log end that a run of another node has reported. Called often, from any thread.</summary>
    public Action<DurableLogEnd> PeerLogEndReported { get; init; } = static _ => { };

    public ILogger Logger { get; init; } = NullLogger.Instance;

    /// <summary>Lists the snapshots that are being sent.</summary>
    public BackgroundTasks Tasks { get; init; } = new(TimeProvider.System);

    internal DurableLogEnd DurableLogEnd => new(Run, LogEnd());

    /// <summary>The duration of a leader lease, counted from when the heartbeat was sent (R04).</summary>
    internal TimeSpan LeaseDuration => ElectionTimeoutLower / 1.25;

    internal void Validate()
    {
        if (ElectionTimeoutLower < TimeSpan.FromMilliseconds(10) || ElectionTimeoutUpper > TimeSpan.FromMinutes(10))
            throw new ConfigurationException("ElectionTimeout",
                $"Election timeouts of {ElectionTimeoutLower} to {ElectionTimeoutUpper}; they must be from 10 ms to 10 minutes.");
        if (ElectionTimeoutUpper < ElectionTimeoutLower * 1.5)
            throw new ConfigurationException("ElectionTimeout",
                $"Election timeouts of {ElectionTimeoutLower} to {ElectionTimeoutUpper}: the upper must be at least 1.5 times the lower.");
        if (HeartbeatFraction is <= 0 or > 0.5)
            throw new ConfigurationException(
                "HeartbeatFraction", $"A heartbeat fraction of {HeartbeatFraction}; it must be above 0 and at most 0.5.");
    }
}

/// <summary>The settings with which one replica is opened.</summary>
internal sealed record RaftGroupOptions
{
    /// <summary>
    /// Whether the replica has never run before, as at cluster formation or after a split. A new replica has made no lease promises and may
    /// vote at once (R05). Set this only for the first open after its creation.
    /// </summary>
    public bool IsNew { get; init; }

    /// <summary>
    /// With <see cref="IsNew"/>, makes the replica start an election at once, which spreads leaders over the nodes at formation. Set it on
    /// one replica of a group; the other new replicas wait two extra maximum election timeouts.
    /// </summary>
    public bool IsPreferredFirstLeader { get; init; }

    /// <summary>Whether a restarted replica is its group's preferred leader, or null if no replica is preferred.</summary>
    public bool? IsPreferredAfterRestart { get; init; }

    /// <summary>Replaces <see cref="RaftNodeOptions.TemporaryDirectory"/> with a directory on the replica's own disk.</summary>
    public string? TemporaryDirectory { get; init; }

    /// <summary>An existing directory for the replica's <see cref="RetainedLog"/>, or null if it keeps none.</summary>
    public string? RetainedLogDirectory { get; init; }

    /// <summary>Estimates the size of a snapshot of the replica, by which its retained log is limited. May do blocking file I/O.</summary>
    public Func<long>? SnapshotBytes { get; init; }

    /// <summary>Replaces <see cref="RaftNodeOptions.HasRoom"/> for the replica's own disk.</summary>
    public Func<bool>? HasRoom { get; init; }

    /// <summary>Replaces <see cref="RaftNodeOptions.HasRoomFor"/> for the replica's own disk.</summary>
    public Func<long, bool>? HasRoomFor { get; init; }
}
