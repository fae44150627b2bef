using System.Net;
using System.Text;
using Microsoft.Extensions.Logging;
using ShardForge.Sql;
using ShardForge.Storage;

namespace ShardForge;

/// <summary>The settings with which a node is opened. The defaults give a database of one node, in memory.</summary>
/// <remarks>
/// <para>Some settings are <i>initial</i>: they count when a cluster is started for the first time, and the cluster remembers them. A later
/// open with another value uses the remembered one, and logs a warning.</para>
/// <para>The settings can also come from a file: <c>services.AddShardForge(configuration)</c> reads them, and refuses names that it does
/// not know. <c>configuration.Get&lt;ShardForgeConfig&gt;()</c> works too, but ignores such names. Addresses are text there, as in
/// <c>10.0.0.5:7400</c>. See <c>docs/reference/settings.md</c>.</para>
/// </remarks>
public sealed partial record ShardForgeConfig
{
    /// <summary>The defaults: one node, in memory.</summary>
    public ShardForgeConfig() => SettingConverters.RegisterForBinder();

    /// <summary>
    /// Initial. The name of the cluster, 1 to 128 bytes of UTF-8. Nodes with different names refuse to talk to each other. Default
    /// <c>shardforge</c>.
    /// </summary>
    public string ClusterName { get; init; } = "shardforge";

    /// <summary>
    /// The name of this node in the cluster, 1 to 128 bytes of UTF-8. A data directory keeps the name with which it was created. Default
    /// <c>node-1</c>.
    /// </summary>
    public string NodeId { get; init; } = "node-1";

    /// <summary>
    /// The directory in which the node keeps its data. It is created if it is missing. Null: the data is in memory, and lost at the end.
    /// </summary>
    public string? DataDirectory { get; init; }

    /// <summary>
    /// The Unix permissions of the directories that the node creates, 0700 to 0777; files get the same without the execute bits. Null, the
    /// default, makes a new data directory private to the user (0700 and 0600), and keeps the permissions of one that exists. It has no
    /// effect on Windows.
    /// </summary>
    public UnixFileMode? DataDirectoryMode { get; init; }

    /// <summary>The address at which this node listens for the other nodes. Null: it is the only node, and does not listen.</summary>
    public IPEndPoint? ListenEndPoint { get; init; }

    /// <summary>
    /// Initial. The nodes that start the cluster together: the id of each, this one included, with the address at which the others reach
    /// it. Empty: this node is the only one.
    /// </summary>
    public IReadOnlyDictionary<string, EndPoint> Members { get; init; } = new Dictionary<string, EndPoint>();

    /// <summary>
    /// Addresses of nodes of a running cluster, which a new, empty node joins. <see cref="Members"/> stays empty then. Empty: the node does
    /// not join.
    /// </summary>
    public IReadOnlyList<EndPoint> Join { get; init; } = [];

    /// <summary>
    /// For a node that joins: the address at which the others reach it, where that is not <see cref="ListenEndPoint"/>, say behind a
    /// network translation.
    /// </summary>
    public EndPoint? AdvertisedEndPoint { get; init; }

    /// <summary>
    /// What is to be known of this node, by name: <c>zone</c> = <c>a</c>. Nodes with the same <c>zone</c> may fail together, so the
    /// replicas of a shard are spread over zones. At most 16, of letters, digits and <c>-_./</c>. Shown in the status.
    /// </summary>
    public IReadOnlyDictionary<string, string> Labels { get; init; } = new Dictionary<string, string>();

    /// <summary>
    /// Certificates with which the nodes encrypt their connections and prove to each other who they are. Null: the connections are open.
    /// Either all nodes of a cluster have it, or none.
    /// </summary>
    public PeerTlsOptions? PeerTls { get; init; }

    /// <summary>
    /// A long random text that all nodes share. A node talks only to peers that prove that they know it, so a stranger cannot join. The
    /// secret itself is never sent, but nothing is encrypted: that takes <see cref="PeerTls"/>. Null, the default: no proof is asked for.
    /// </summary>
    public string? ClusterSecret { get; init; }

    /// <summary>
    /// Whether this node also talks to peers that do not prove its <see cref="ClusterSecret"/>. Set it while a running cluster takes on a
    /// secret or changes it, one node after the other; it keeps nobody out meanwhile. Default false.
    /// </summary>
    public bool AllowPeersWithoutSecret { get; init; }

    /// <summary>
    /// Whether programs of the same user on this machine, such as the command <c>shardforge</c>, may administer the node by its
    /// <see cref="DataDirectory"/>. The operating system says who they are. Default true; without a data directory nobody can.
    /// </summary>
    public bool LocalAdministration { get; init; } = true;

    /// <summary>
    /// Where this node listens for PostgreSQL's clients, such as psql and Npgsql. Null: it does not, and SQL can be used in this process
    /// alone.
    /// </summary>
    public PostgresListenerOptions? Postgres { get; init; }

    /// <summary>
    /// Initial. Into how many shards the data is divided at first, 1 to 4,096. Shards are split later as they grow. Default 8.
    /// </summary>
    public int ShardCount { get; init; } = 8;

    /// <summary>
    /// A shard that grows larger is split into two by itself. At least 64 KiB; null: never. Set it to the same value on all nodes, since
    /// the node that leads the shard decides. Default 10 GiB.
    /// </summary>
    public long? MaxShardBytes { get; init; } = 10L * 1024 * 1024 * 1024;

    /// <summary>
    /// How many bytes of shard copies this node sends in a second, to nodes that are new or were away for long. The limit keeps copies from
    /// slowing down the callers. At least 64 KiB; null: no limit. Default 64 MiB.
    /// </summary>
    public long? MoveBytesPerSecond { get; init; } = 64L * 1024 * 1024;

    /// <summary>
    /// Initial. On how many nodes each shard has a replica: 1 up to the number of members. With 3, the data survives the loss of one node.
    /// Null: 3, or the number of members where that is smaller.
    /// </summary>
    public int? ReplicationFactor { get; init; }

    /// <summary>
    /// Initial. Which part of a key decides in which shard it is. Keys that share this part are in one shard, where transactions over them
    /// are fastest. Default: the whole key, so that keys are spread evenly.
    /// </summary>
    public PartitionRule PartitionRule { get; init; } = PartitionRule.WholeKey;

    /// <summary>
    /// Initial. For how long overwritten and deleted values are kept, so that reads as of an earlier moment see them
    /// (<see cref="ReadOptions.At"/>). Values that an open scan or transaction still sees are kept longer. Zero to 365 days. Default 10
    /// minutes.
    /// </summary>
    public TimeSpan HistoryWindow { get; init; } = TimeSpan.FromMinutes(10);

    /// <summary>
    /// How long a call may take before it fails; of a scan, how long each step may take. A call ends earlier where its cancellation token
    /// says so. Above zero, at most a day. Default 5 s.
    /// </summary>
    public TimeSpan OperationTimeout { get; init; } = TimeSpan.FromSeconds(5);

    /// <summary>
    /// The storage engine, which keeps the data of each shard on this node. A data directory is always opened with the engine that created
    /// it. Default <see cref="StorageEngines.Lsm(LsmOptions)"/>.
    /// </summary>
    public IStorageEngineFactory StorageEngine { get; init; } = StorageEngines.Lsm();

    /// <summary>Where the node writes its log messages; null: nowhere.</summary>
    public ILoggerFactory? LoggerFactory { get; init; }

    /// <summary>
    /// The clock, which a test can replace. How long a node may lead a shard is always counted by the machine's own clock.
    /// </summary>
    public TimeProvider TimeProvider { get; init; } = TimeProvider.System;

    /// <summary>The largest keys, values, transactions and queues.</summary>
    // Not the shared Limits.Default: a configuration binder writes into the object that it finds.
    public Limits Limits { get; init; } = new();

    /// <summary>How much memory and how many threads the storage engines of all shards on this node use together.</summary>
    public StorageResourceOptions StorageResources { get; init; } = new();

    /// <summary>The settings as text, without the <see cref="ClusterSecret"/>.</summary>
    public override string ToString()
    {
        StringBuilder members = new();
        (this with { ClusterSecret = ClusterSecret is null ? null : "***" }).PrintMembers(members);
        return $"{nameof(ShardForgeConfig)} {{ {members} }}";
    }
}
