using System.Diagnostics.Metrics;
using System.Net;
using ShardForge.Admin.Encryption;
using ShardForge.Common;
using ShardForge.Consensus.Elections;
using ShardForge.Metadata.Members;
using ShardForge.Network;
using ShardForge.Node.Services;
using ShardForge.Sql.PgWire;

namespace ShardForge.Node;

/// <summary>A node's test seams, which users do not set: file system, transport, randomness and timing.</summary>
internal sealed record NodeEnvironment
{
    public static NodeEnvironment Default { get; } = new();

    /// <summary>The file system. Null means real files if there is a data directory, and in-memory files otherwise.</summary>
    public IFileSystem? FileSystem { get; init; }

    /// <summary>Stands for the boot and the volume of a <see cref="FileSystem"/> that is not physical.</summary>
    public int Mount { get; init; }

    /// <summary>The host's keys, once a start has looked at them. They cache what they derive from a passphrase.</summary>
    public HostKeys? HostKeys { get; init; }

    /// <summary>The data keys of an encrypted directory, once a start has unwrapped them.</summary>
    public NodeKeys? Keys { get; init; }

    /// <summary>Whether new databases are colocated, as the open has found it.</summary>
    public bool? Colocates { get; init; }

    /// <summary>The transport between nodes, or null for TCP.</summary>
    public ITransport? Transport { get; init; }

    /// <summary>Whether a cluster secret turns TLS on. A transport that loses or repeats single frames has to see them.</summary>
    public bool EncryptsLinks { get; init; } = true;

    /// <summary>The name by which the node looks for itself in its list of storage nodes, or null for the machine's.</summary>
    public string? HostName { get; init; }

    /// <summary>Whether no cluster can know the node's address, so that a sole founder need not listen for former peers.</summary>
    public bool IsNewAddress { get; init; }

    /// <inheritdoc cref="Metadata.MetadataOptions.FormerMembers"/>
    public IReadOnlyList<EndPoint> FormerMembers { get; init; } = [];

    /// <summary>For the client node of a shared directory, the nodes that the process's own settings name. Otherwise it is null.</summary>
    public NamedNodes? NamedNodes { get; init; }

    /// <summary>The source of the timers of peer links and Raft heartbeats. Its clock must be the real one.</summary>
    public TimeProvider Timers { get; init; } = TimeProvider.System;

    /// <summary>The factory of the node's meter, or null for the process-wide meter.</summary>
    public IMeterFactory? Meters { get; init; }

    /// <summary>The gateways that the node shares with another one of this process, or null if it has its own.</summary>
    public NodeGateways? Gateways { get; init; }

    /// <summary>The application's services, if the node shares them with another node of its process.</summary>
    public ServiceBoard? Services { get; init; }

    /// <summary>The seed of all the node's randomness, or null for a new one at each open.</summary>
    public int? Seed { get; init; }

    /// <summary>
    /// The minimum Raft election timeout; the maximum is twice as long. Leader leases depend on it (R04), so it must be equal on all nodes,
    /// which is why it is not a public setting. The default replaces a leader well within a second.
    /// </summary>
    public TimeSpan ElectionTimeout { get; init; } = TimeSpan.FromMilliseconds(300);

    /// <summary>
    /// Extra time added to election and response timeouts when the links are known to be slow; see
    /// <see cref="NodeRuntime.ReloadElectionSlack"/>.
    /// </summary>
    public Func<TimeSpan>? ElectionSlack { get; init; }

    /// <summary>Lengthens the timeouts of a test cluster while it has no fault.</summary>
    public FaultOracle Faults { get; init; } = FaultOracle.None;

    /// <summary>The pause between the background rounds of cold storage.</summary>
    public TimeSpan ColdRound { get; init; } = TimeSpan.FromSeconds(1);

    /// <summary>The time limit of a read from the cold store, or null for the default.</summary>
    public TimeSpan? ColdReadTimeout { get; init; }

    /// <summary>The size of a log segment in bytes, or null for the default.</summary>
    public int? LogSegmentBytes { get; init; }

    /// <summary>The disk space in bytes that is reserved for recovering from a full disk, or 0 for none.</summary>
    public long DiskReserveBytes { get; init; } = 32 * 1024 * 1024;

    /// <summary>The memory in bytes that the process may use, or null to ask the garbage collector.</summary>
    public long? ProcessMemoryBytes { get; init; }

    /// <summary>The idle time after which a peer connection is considered dead and closed, or null for the default.</summary>
    public TimeSpan? SilenceAlarm { get; init; }

    /// <summary>The address of the private socket if it outlives the node, as in a test cluster. Null lets the node choose.</summary>
    public (PrivateSocketDirectory Directory, int Port)? PrivateSocket { get; init; }
}
