using System.Net;
using System.Text;
using Microsoft.Extensions.Logging;
using ShardForge.Backup;
using ShardForge.Metadata.Members;
using ShardForge.Sql;
using ShardForge.Storage;

namespace ShardForge;

/// <summary>The settings with which a node is opened. With only a <see cref="DataDirectory"/>, it is a database of one node.</summary>
/// <remarks>
/// <para>Some settings are <i>initial</i>: they apply only when a cluster is started for the first time, and the cluster remembers them.
/// Opening a node later with another value keeps the stored one and logs a warning.</para>
/// <para>The settings can also come from a file: <c>services.AddShardForge(configuration)</c> reads them, and refuses names that it does
/// not know. Addresses are text there, as in <c>10.0.0.5:7400</c>. See <c>docs/reference/settings.md</c>.</para>
/// </remarks>
public sealed partial record ShardForgeConfig
{
    internal const string DefaultClusterName = "shardforge";

    // This is not the interned literal, so the default can be told from an explicit "node-1", even after a binder has copied it.
    private static readonly string s_defaultNodeId = new("node-1".AsSpan());

    /// <summary>Creates the default settings.</summary>
    public ShardForgeConfig() => SettingConverters.RegisterForBinder();

    /// <summary>
    /// Whether the application hosts a node. If the host's configuration has false, <c>builder.AddShardForge(name)</c> does nothing, and
    /// the application uses the server of its own connection string. No node can be opened with false. Default true.
    /// </summary>
    public bool Enabled { get; init; } = true;

    /// <summary>
    /// The name of the cluster, 1 to 128 bytes of UTF-8, fixed when the cluster is formed. Nodes with different names refuse to talk to
    /// each other. Default <c>shardforge</c>.
    /// </summary>
    public string ClusterName { get; init; } = DefaultClusterName;

    /// <summary>
    /// The name of this node in the cluster, 1 to 128 bytes of UTF-8. A data directory keeps the name with which it was created. Default
    /// <c>node-1</c>, or the name of the node's entry in <see cref="StorageNodes"/>.
    /// </summary>
    public string NodeId { get; init; } = s_defaultNodeId;

    /// <summary>
    /// The directory for the node's data, which is created if it is missing. Every node but a client node needs one, unless
    /// <see cref="Durable"/> is false.
    /// </summary>
    public string? DataDirectory { get; init; }

    /// <summary>
    /// Whether the data has to outlive the node. With false, a node without a <see cref="DataDirectory"/> keeps its data in memory and
    /// loses it when it stops, which suits tests. A node with a directory always stores its data there. Default true.
    /// </summary>
    public bool Durable { get; init; } = true;

    /// <summary>
    /// Whether several processes of one user on one machine may open <see cref="DataDirectory"/>, as in an overlapping restart. The first
    /// owns it, and the others are its client nodes. When the owner ends, one of them takes over. Set it in all of them. With false, the
    /// default, a second open fails. See <c>docs/client-nodes.md</c>.
    /// </summary>
    public bool ShareDirectory { get; init; }

    /// <summary>
    /// The directory of the socket in the connection strings that <c>builder.AddShardForge(name)</c> sets, which reads it only from the
    /// host's configuration. It is created for the process's user alone, and has to be the same on every copy. With null, the default, it
    /// is <c>/tmp/shardforge.{application}+{cluster name}@{environment}</c>, without a default name and without the environment Production.
    /// On Windows it is in <c>%ProgramData%</c>.
    /// </summary>
    public string? SocketDirectory { get; init; }

    /// <summary>
    /// The directory for the node's write-ahead log, which is best on a fast disk of its own. With null, the default, the log is in
    /// <see cref="DataDirectory"/>. If the setting changes, the next open moves the log. See <c>docs/disks.md</c>.
    /// </summary>
    public string? LogDirectory { get; init; }

    /// <summary>
    /// The directories over which the node spreads its shard replicas, one for each disk and at most 64. If the list is empty, the default,
    /// they are in <see cref="DataDirectory"/>, which may also be listed. A directory that is taken off the list is emptied in the
    /// background. If a disk fails, its replicas are rebuilt from other nodes. See <c>docs/disks.md</c>.
    /// </summary>
    public IReadOnlyList<string> ShardDirectories { get; init; } = [];

    /// <summary>
    /// The rate, in bytes per second, at which the node reads its files in the background to find corruption (scrubbing). At least 64 KiB,
    /// or null to turn off scrubbing and the periodic comparison of replicas. Default 16 MiB.
    /// </summary>
    public long? ScrubBytesPerSecond { get; init; } = 16L * 1024 * 1024;

    /// <summary>
    /// The Unix permissions of the directories that the node creates, 0700 to 0777; files get the same without the execute bits. Null, the
    /// default, makes a new data directory private to the user (0700 and 0600), and keeps the permissions of one that exists. It has no
    /// effect on Windows.
    /// </summary>
    public UnixFileMode? DataDirectoryMode { get; init; }

    /// <summary>
    /// The address on which this node listens for other nodes. With null, the default, a node in <see cref="StorageNodes"/> takes it
    /// from its entry, and listens on <c>0.0.0.0</c> if that has a host name. Any other node does not listen. A node that listens
    /// needs <see cref="ClusterSecret"/> or <see cref="PeerTls"/>.
    /// </summary>
    public IPEndPoint? ListenEndPoint { get; init; }

    /// <summary>
    /// The nodes that store the data, as one list for all copies of a service: <c>shop-0.internal:7400, shop-1.internal:7400,
    /// shop-2.internal:7400</c>. An entry can have a name, as in <c>n1=10.0.0.1:7400</c>. A process that finds itself in the list, by its
    /// host or by <see cref="NodeId"/>, is a storage node, and takes its id and its listener from there. Any other process is a client
    /// node. The list replaces <see cref="Members"/> and <see cref="Join"/>. It needs <see cref="ClusterSecret"/> or
    /// <see cref="PeerTls"/>. Null by default. See <c>docs/scaling.md</c>.
    /// </summary>
    public string? StorageNodes { get; init; }

    /// <summary>
    /// The initial members that form the cluster: the id of each node, including this one, and the address at which the others reach it.
    /// Used only when the cluster is formed. Leave it empty for a single node.
    /// </summary>
    public IReadOnlyDictionary<string, EndPoint> Members { get; init; } = new Dictionary<string, EndPoint>();

    /// <summary>
    /// The addresses (seeds) of nodes in a running cluster that this new, empty node joins. If it is set, <see cref="Members"/> must be
    /// empty. Empty by default.
    /// </summary>
    public IReadOnlyList<EndPoint> Join { get; init; } = [];

    /// <summary>
    /// The address at which other nodes reach a joining node, if it differs from <see cref="ListenEndPoint"/>, for example behind NAT.
    /// </summary>
    public EndPoint? AdvertisedEndPoint { get; init; }

    /// <summary>
    /// Labels that describe this node, such as <c>zone</c> = <c>a</c>. Nodes in the same <c>zone</c> may fail together, so a shard's
    /// replicas are spread across zones. At most 16 labels, made of letters, digits and <c>-_./</c>. They appear in the status.
    /// </summary>
    public IReadOnlyDictionary<string, string> Labels { get; init; } = new Dictionary<string, string>();

    /// <summary>
    /// The certificates for mutual TLS, which encrypts and authenticates connections between nodes. With null, the default,
    /// <see cref="ClusterSecret"/> does both. Set it on all nodes of a cluster or on none; a running cluster gets there with
    /// <see cref="AllowPeersWithoutTls"/>.
    /// </summary>
    public PeerTlsOptions? PeerTls { get; init; }

    /// <summary>
    /// Whether this node also connects to peers that have no <see cref="PeerTls"/>, over links that its <see cref="ClusterSecret"/>
    /// protects. Set it while you introduce or remove certificates with a rolling restart. It needs that secret. Default false.
    /// </summary>
    public bool AllowPeersWithoutTls { get; init; }

    /// <summary>
    /// A random text of at least 16 characters that all nodes share, such as the output of <c>openssl rand -base64 32</c>. It keeps
    /// strangers out, and encrypts the links between nodes with TLS. It is never sent or stored. A node that has peers needs it or
    /// <see cref="PeerTls"/>. A placeholder is refused. Null by default.
    /// </summary>
    public string? ClusterSecret { get; init; }

    /// <summary>
    /// Up to eight further secrets with which this node accepts and dials peers, after <see cref="ClusterSecret"/>. Put the old secret
    /// here while you rotate it with a rolling restart. Each must be as strong as <see cref="ClusterSecret"/>. Empty by default.
    /// </summary>
    public IReadOnlyList<string> AdditionalClusterSecrets { get; init; } = [];

    /// <summary>
    /// Whether this node also accepts peers that have a certificate of <see cref="PeerTls"/> and no <see cref="ClusterSecret"/>. Set it
    /// while you give the nodes of such a cluster a secret, one at a time. Default false.
    /// </summary>
    public bool AllowPeersWithoutSecret { get; init; }

    /// <summary>
    /// Whether programs of the same user on this machine, such as the <c>shardforge</c> command, may administer the node through its
    /// <see cref="DataDirectory"/>. The operating system authenticates them. Default true; it has no effect without a data directory.
    /// </summary>
    public bool LocalAdministration { get; init; } = true;

    /// <summary>
    /// The listener for PostgreSQL clients, such as psql and Npgsql. With null, the default, SQL is available only inside this process.
    /// </summary>
    public PostgresListenerOptions? Postgres { get; init; }

    /// <summary>
    /// Whether the key-value API and the node's ADO.NET connections take part in the ambient transaction of a <c>TransactionScope</c>, as
    /// Npgsql does. They do unless this is false, in which case they commit at once, also in a scope that fails.
    /// </summary>
    public bool? Enlist { get; init; }

    /// <summary>
    /// The initial number of shards, 1 to 4,096, used only when the cluster is formed. More are added as needed. Default 8.
    /// </summary>
    public int ShardCount { get; init; } = 8;

    /// <summary>
    /// The size in bytes above which a shard is split automatically: at least 64 KiB. With null, no shard is split automatically, not even
    /// for more nodes. Set the same value on all nodes, since the leaders decide. Default 10 GiB.
    /// </summary>
    public long? MaxShardBytes { get; init; } = 10L * 1024 * 1024 * 1024;

    /// <summary>
    /// The rate limit, in bytes per second, for shard snapshots that this node sends to new or lagging nodes, so that they do not slow down
    /// clients. At least 64 KiB, or null for no limit. Default 64 MiB.
    /// </summary>
    public long? MoveBytesPerSecond { get; init; } = 64L * 1024 * 1024;

    /// <summary>
    /// The number of replicas of each shard, from 1 to the number of members, used only when the cluster is formed. With 3, the data
    /// survives the loss of one node. Null, the default, means 3, or the number of members if that is smaller.
    /// </summary>
    public int? ReplicationFactor { get; init; }

    /// <summary>
    /// Which part of a key (the partition key) determines its shard, fixed when the cluster is formed. Keys that share this part are in one
    /// shard, where transactions are fastest. The default is the whole key, which spreads keys evenly.
    /// </summary>
    public PartitionRule PartitionRule { get; init; } = PartitionRule.WholeKey;

    /// <summary>
    /// How long overwritten and deleted values are retained for historical (time-travel) reads with <see cref="ReadOptions.At"/>. Values
    /// that an open scan or transaction can see are kept longer. Zero to 365 days; default 10 minutes. Used only when the cluster is
    /// formed; afterwards change the setting <c>history.window</c>.
    /// </summary>
    public TimeSpan HistoryWindow { get; init; } = TimeSpan.FromMinutes(10);

    /// <summary>
    /// The timeout of one call, or of each step of a scan. A cancellation token can end the call earlier. Above zero and at most a day.
    /// Default 5 s.
    /// </summary>
    public TimeSpan OperationTimeout { get; init; } = TimeSpan.FromSeconds(5);

    /// <summary>
    /// How long a stopping node may spend on moving replicas away, if shards would otherwise lose their majority, and on waiting for
    /// the copies that stop with it. Keep it below the time after which the process is killed. Zero, which waits for nothing, to a day.
    /// Default 20 s. See <c>docs/hosting.md</c>.
    /// </summary>
    public TimeSpan StopTimeout { get; init; } = TimeSpan.FromSeconds(20);

    /// <summary>
    /// The storage engine, which keeps the data of each shard on this node. A data directory is always opened with the engine that created
    /// it. Default <see cref="StorageEngines.Lsm(LsmOptions)"/>.
    /// </summary>
    public IStorageEngineFactory StorageEngine { get; init; } = StorageEngines.Lsm();

    /// <summary>Moves old data to an object store. With null, the default, all data stays in the data directory.</summary>
    public ColdStorageOptions? ColdStorage { get; init; }

    /// <summary>
    /// The key that encrypts the node's files and cold objects (encryption at rest). With null, the default, they are not encrypted. Once a
    /// directory has been opened with a key, it needs one. A node without a directory ignores the setting.
    /// </summary>
    public EncryptionOptions? Encryption { get; init; }

    /// <summary>
    /// The stores that scheduled backups can use, by name. The cluster setting <c>backup.store</c> chooses one. Give every node the same
    /// stores. Empty by default.
    /// </summary>
    public IReadOnlyDictionary<string, BackupStoreOptions> BackupStores { get; init; } = new Dictionary<string, BackupStoreOptions>();

    /// <summary>The factory for the node's loggers. With null, the default, nothing is logged.</summary>
    public ILoggerFactory? LoggerFactory { get; init; }

    /// <summary>The clock, which a test can replace. Leader leases are always measured with the machine's own clock.</summary>
    public TimeProvider TimeProvider { get; init; } = TimeProvider.System;

    /// <summary>
    /// The memory budget in bytes, at least 64 MiB, which the node divides among its caches, write buffers, statements, transactions and
    /// queues. The runtime and garbage come on top, so give it about half of a container. With null, the default, the budget is half of the
    /// memory that the process may use, and there is none if that is 6 GiB or more. See <c>docs/memory.md</c>.
    /// </summary>
    /// <remarks>A limit that is set in <see cref="Limits"/> or <see cref="StorageResources"/> stays, and must fit this budget.</remarks>
    public long? MemoryBytes { get; init; }

    /// <summary>The size limits of keys, values, transactions and queues.</summary>
    // A new instance instead of the shared Limits.Default, because a configuration binder writes into the object that it finds.
    public Limits Limits { get; init; } = new();

    /// <summary>How much memory and how many threads the storage engines of all shards on this node use together.</summary>
    public StorageResourceOptions StorageResources { get; init; } = new();

    /// <summary>The feature level of a new cluster. Tests lower it to get a cluster like one that was upgraded.</summary>
    internal int InitialFeatureLevel { get; init; } = Metadata.FeatureLevels.Supported;

    /// <summary>The feature level that the node claims to support. Tests lower it, so that its peers take it for an older build.</summary>
    internal int SupportedFeatureLevel { get; init; } = Metadata.FeatureLevels.Supported;

    /// <summary>What <see cref="StorageNodes"/> makes of this process. It is set when the node is opened.</summary>
    internal NodeRole Role { get; init; } = NodeRole.WithoutList;

    /// <summary>How doubtful texts in the configuration were read. The node logs this when it is opened.</summary>
    internal IReadOnlyList<(string Setting, string Warning)> Warnings { get; init; } = [];

    /// <summary>Whether <see cref="NodeId"/> was set.</summary>
    internal bool HasNodeId => !ReferenceEquals(NodeId, s_defaultNodeId);

    /// <summary>The settings as text, without the <see cref="ClusterSecret"/>.</summary>
    public override string ToString()
    {
        StringBuilder members = new();
        (this with { ClusterSecret = ClusterSecret is null ? null : "***", AdditionalClusterSecrets = [] }).PrintMembers(members);
        return $"{nameof(ShardForgeConfig)} {{ {members} }}";
    }
}
