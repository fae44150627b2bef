using Microsoft.Extensions.Logging;
using ShardForge.Backup;
using ShardForge.Storage;

namespace ShardForge.Testing;

/// <summary>The transport between the nodes of a test cluster.</summary>
public enum TestTransport
{
    /// <summary>Pipes in this process.</summary>
    InMemory,

    /// <summary>TCP on loopback, on ports of its own.</summary>
    Tcp,
}

/// <summary>How a <see cref="ShardForgeTestCluster"/> is started.</summary>
public sealed record ShardForgeTestClusterOptions
{
    /// <summary>The number of nodes, 1 to 16. Default 3.</summary>
    public int Nodes { get; init; } = 3;

    /// <summary>The initial number of shards. Default 4.</summary>
    public int ShardCount { get; init; } = 4;

    /// <summary>The number of replicas of each shard. Null, the default, means 3, or the number of nodes if that is smaller.</summary>
    public int? ReplicationFactor { get; init; }

    /// <summary>The transport between the nodes. Default <see cref="TestTransport.InMemory"/>.</summary>
    public TestTransport Transport { get; init; } = TestTransport.InMemory;

    /// <summary>
    /// Whether the nodes use real files (the default) or in-memory files. Both survive a node's restart while the test cluster lives.
    /// </summary>
    public bool Durable { get; init; } = true;

    /// <summary>
    /// Whether an fsync really waits for the disk. Default false, since a simulated power cut does not need it; set it for benchmarks. It
    /// has an effect only if <see cref="Durable"/> is true.
    /// </summary>
    public bool FlushesReachDisk { get; init; }

    /// <summary>
    /// The storage engine. Default <see cref="StorageEngines.Lsm(LsmOptions)"/>. An engine with files of its own (SQLite) needs
    /// <see cref="Durable"/> to find its data after a restart.
    /// </summary>
    public IStorageEngineFactory StorageEngine { get; init; } = StorageEngines.Lsm();

    /// <summary>The factory for the nodes' loggers. With null, the default, nothing is logged.</summary>
    public ILoggerFactory? LoggerFactory { get; init; }

    /// <summary>
    /// The seed for election timeouts and power cuts, or null for a new one; see <see cref="ShardForgeTestCluster.Seed"/>.
    /// </summary>
    public int? Seed { get; init; }

    /// <summary>The part of a key that determines its shard. Default <see cref="PartitionRule.WholeKey"/>.</summary>
    public PartitionRule PartitionRule { get; init; } = PartitionRule.WholeKey;

    /// <summary>How long old versions are retained. Default 10 minutes.</summary>
    public TimeSpan HistoryWindow { get; init; } = TimeSpan.FromMinutes(10);

    /// <summary>
    /// The size in bytes above which a shard is split, at least 64 KiB. With null, the default, no shard is split automatically.
    /// </summary>
    public long? MaxShardBytes { get; init; }

    /// <summary>The timeout of one call on a node. Default 5 s.</summary>
    public TimeSpan OperationTimeout { get; init; } = TimeSpan.FromSeconds(5);

    /// <summary>The nodes' clock, which does not affect leases or elections. Default <see cref="TimeProvider.System"/>.</summary>
    public TimeProvider TimeProvider { get; init; } = TimeProvider.System;

    /// <summary>Returns the clock of each node by index, to simulate skew. If null, all use <see cref="TimeProvider"/>.</summary>
    internal Func<int, TimeProvider>? TimeProviderOf { get; init; }

    /// <summary>Chooses a node's engine at each of its starts, in place of <see cref="StorageEngine"/>.</summary>
    internal Func<int, IStorageEngineFactory>? StorageEngineOf { get; init; }

    /// <summary>Returns the labels of each node by index, at each start of the node. If null, no node has labels.</summary>
    internal Func<int, IReadOnlyDictionary<string, string>>? LabelsOf { get; init; }

    /// <summary>Every node's <see cref="ShardForgeConfig.ColdStorage"/>. Null by default.</summary>
    public ColdStorageOptions? ColdStorage { get; init; }

    /// <summary>Every node's <see cref="ShardForgeConfig.Encryption"/>. Null by default.</summary>
    public EncryptionOptions? Encryption { get; init; }

    /// <summary>The directory in which the private sockets get theirs, or null for the temporary directory.</summary>
    internal string? SocketParent { get; init; }

    /// <summary>Changes the settings of each node by index, at each start of the node.</summary>
    internal Func<int, ShardForgeConfig, ShardForgeConfig>? Configure { get; init; }

    /// <summary>Every node's <see cref="ShardForgeConfig.BackupStores"/>. Empty by default.</summary>
    public IReadOnlyDictionary<string, BackupStoreOptions> BackupStores { get; init; } = new Dictionary<string, BackupStoreOptions>();

    /// <summary>The PostgreSQL listener of every node, on a real socket; use port 0. With null, the default, there is none.</summary>
    public Sql.PostgresListenerOptions? Postgres { get; init; }

    /// <inheritdoc cref="ShardForgeConfig.Enlist"/>
    public bool? Enlist { get; init; }

    /// <summary>Upper bounds of keys, values, transactions and queues.</summary>
    public Limits Limits { get; init; } = Limits.Default;

    /// <summary>The minimum Raft election timeout if a leader is gone, a node is paused or a link has a fault. Default 100 ms.</summary>
    /// <remarks>
    /// At all other times the nodes wait ten seconds longer for each other, so a busy machine changes no leader and closes no connection.
    /// </remarks>
    public TimeSpan ElectionTimeout { get; init; } = TimeSpan.FromMilliseconds(100);

    /// <summary>How much longer the nodes wait for each other without a fault. A test that makes a disk hang needs zero.</summary>
    internal TimeSpan Patience { get; init; } = TimeSpan.FromSeconds(10);

    /// <summary>How long <c>StartAsync</c> and <c>RestartAsync</c> wait for readiness. Default 30 s.</summary>
    public TimeSpan ReadyTimeout { get; init; } = TimeSpan.FromSeconds(30);
}
