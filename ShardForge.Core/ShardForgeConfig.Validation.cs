using System.Net;
using System.Text;
using ShardForge.Backup;
using ShardForge.Common;
using ShardForge.Metadata.Members;
using ShardForge.Network;
using ShardForge.Storage;
using ShardForge.Storage.Memory;

namespace ShardForge;

/// <summary><content>Validation of the settings before any file or port is opened.</content></summary>
public sealed partial record ShardForgeConfig
{
    internal const int NameBytesMax = 128, ShardCountMax = 4_096, MembersMax = 1_000;
    private const string SecretRemedy =
        "Make a secret with `openssl rand -base64 32`, and give it to all nodes, such as in the variable ShardForge__ClusterSecret";
    private const int LabelsMax = 16, LabelLengthMax = 63, ShardDirectoriesMax = 64;
    private const long MaxShardBytesMin = 64 * 1024, MoveBytesPerSecondMin = 64 * 1024, MemoryBytesMin = 64 * 1024 * 1024;
    private static readonly TimeSpan s_operationTimeoutMax = TimeSpan.FromDays(1), s_historyWindowMax = TimeSpan.FromDays(365);

    /// <summary>Throws if a setting is invalid regardless of what the data directory contains.</summary>
    internal void Validate()
    {
        Require(Enabled, nameof(Enabled), "is false, but a node was asked for. Only builder.AddShardForge(name) works without one");
        CheckName(nameof(ClusterName), ClusterName);
        CheckName(nameof(NodeId), NodeId);
        Require(DataDirectory is null || DataDirectory.Trim().Length > 0, nameof(DataDirectory),
            "is blank; give a path, or null with Durable = false to keep the data in memory");
        Require(Members is not null, nameof(Members), "is null; leave it empty for a single node");
        Require(Join is not null, nameof(Join), "is null; leave it empty for a node that does not join");
        Require(PartitionRule is not null, nameof(PartitionRule), "is null; the default is PartitionRule.WholeKey");
        Require(StorageEngine is not null, nameof(StorageEngine), "is null; the default is StorageEngines.Lsm()");
        Require(TimeProvider is not null, nameof(TimeProvider), "is null; the default is TimeProvider.System");
        Require(Limits is not null, nameof(Limits), "is null; the default is Limits.Default");
        Require(StorageResources is not null, nameof(StorageResources), "is null");
        Require(ShardCount is >= 1 and <= ShardCountMax, nameof(ShardCount), $"is {ShardCount}; allowed are 1 to {ShardCountMax:N0}");
        Require(MaxShardBytes is null or >= MaxShardBytesMin, nameof(MaxShardBytes),
            $"is {MaxShardBytes:N0}; it has to be at least {MaxShardBytesMin:N0}, or null");
        Require(MoveBytesPerSecond is null or >= MoveBytesPerSecondMin, nameof(MoveBytesPerSecond),
            $"is {MoveBytesPerSecond:N0}; it has to be at least {MoveBytesPerSecondMin:N0}, or null");
        Require(MemoryBytes is null or >= MemoryBytesMin, nameof(MemoryBytes),
            $"is {MemoryBytes:N0}; it has to be at least {MemoryBytesMin:N0}, or null");
        Require(ReplicationFactor is null or >= 1, nameof(ReplicationFactor), $"is {ReplicationFactor}; it has to be at least 1");
        Require(OperationTimeout > TimeSpan.Zero && OperationTimeout <= s_operationTimeoutMax, nameof(OperationTimeout),
            $"is {OperationTimeout}; it has to be above zero and at most {s_operationTimeoutMax}");
        Require(StopTimeout >= TimeSpan.Zero && StopTimeout <= s_operationTimeoutMax, nameof(StopTimeout),
            $"is {StopTimeout}; allowed are zero to {s_operationTimeoutMax}");
        Require(HistoryWindow >= TimeSpan.Zero && HistoryWindow <= s_historyWindowMax, nameof(HistoryWindow),
            $"is {HistoryWindow}; allowed are zero to {s_historyWindowMax}");
        Require(DataDirectoryMode is not { } mode || FilePermissions.IsValid(mode), nameof(DataDirectoryMode),
            $"is 0{Convert.ToString((int)DataDirectoryMode.GetValueOrDefault(), toBase: 8)} in octal; allowed are 0700 to 0777");
        ValidateSecrets();
        ValidateDisks();
        ValidateBackupStores();
        ValidateColdStorage();
        ValidateEncryption();
        ValidateLabels();
        ValidateLimits();
        ValidateStorageNodes();
        ValidateAddresses();
        Require(ClusterSecret is not null || PeerTls is not null || (ListenEndPoint is null && StorageNodes is null), nameof(ClusterSecret),
            $"is not set, and {(StorageNodes is null ? nameof(ListenEndPoint) : nameof(StorageNodes))} needs it or PeerTls, because "
            + $"anybody who reaches a peer port could read and change all data. {SecretRemedy}");
        PeerTls?.WithFilesAsFunctions().Validate();
        Postgres?.Validate();
    }

    private void ValidateSecrets()
    {
        const int AdditionalSecretsMax = 8;
        string? weakness = ClusterSecret is null ? null : SecretStrength.FindWeakness(ClusterSecret);
        Require(weakness is null, nameof(ClusterSecret), $"{weakness}. {SecretRemedy}");
        Require(AdditionalClusterSecrets is { Count: <= AdditionalSecretsMax } && !AdditionalClusterSecrets.Any(string.IsNullOrWhiteSpace),
            nameof(AdditionalClusterSecrets), $"must be a list of at most {AdditionalSecretsMax} secrets, none of which is blank");
        weakness = AdditionalClusterSecrets.Select(SecretStrength.FindWeakness).FirstOrDefault(static each => each is not null);
        Require(weakness is null, nameof(AdditionalClusterSecrets), $"has a secret that {weakness}, so anybody could guess it. Remove it");
        Require(ClusterSecret is not null || AdditionalClusterSecrets.Count == 0, nameof(AdditionalClusterSecrets),
            "is set without a ClusterSecret");
        Require(!AllowPeersWithoutTls || PeerTls is null || ClusterSecret is not null, nameof(AllowPeersWithoutTls),
            "is set without a ClusterSecret, so anybody could join the cluster without a certificate");
    }

    private void ValidateDisks()
    {
        const string NeedsData = "is set, and DataDirectory is not; a node in memory has no other directories";
        Require(LogDirectory is null || LogDirectory.Trim().Length > 0, nameof(LogDirectory),
            "is blank; give a path, or null to keep the log in DataDirectory");
        Require(LogDirectory is null || DataDirectory is not null, nameof(LogDirectory), NeedsData);
        Require(ShardDirectories is not null, nameof(ShardDirectories), "is null; leave it empty to keep the replicas in DataDirectory");
        Require(ShardDirectories!.Count <= ShardDirectoriesMax, nameof(ShardDirectories),
            $"has {ShardDirectories.Count} entries; allowed are {ShardDirectoriesMax}");
        Require(!ShardDirectories.Any(string.IsNullOrWhiteSpace), nameof(ShardDirectories), "has a blank entry");
        Require(ShardDirectories.Count == 0 || DataDirectory is not null, nameof(ShardDirectories), NeedsData);
        Require(ScrubBytesPerSecond is null or >= MoveBytesPerSecondMin, nameof(ScrubBytesPerSecond),
            $"is {ScrubBytesPerSecond:N0}; it has to be at least {MoveBytesPerSecondMin:N0}, or null");
    }

    private void ValidateBackupStores()
    {
        Require(BackupStores is not null, nameof(BackupStores), "is null; leave it empty for a node without stores");
        foreach ((string name, BackupStoreOptions store) in BackupStores!)
        {
            Require(SettingText.IsName(name) && name != SettingText.None, nameof(BackupStores),
                $"has the name '{name}'; a name has 1 to 100 letters, digits, or one of -_. and is not '{SettingText.None}'");
            string? error = store is null ? "is null" : store.FindError(isNodeEncrypted: Encryption is not null);
            Require(error is null, nameof(BackupStores), $"has the store '{name}', which {error}");
        }
    }

    private void ValidateColdStorage()
    {
        if (ColdStorage is null)
            return;
        string? error = DataDirectory is null ? "needs a DataDirectory"
            : StorageEngine is not LsmEngineFactory ? $"needs the storage engine 'lsm', and this node has '{StorageEngine.Name}'"
            : ColdStorage.FindError();
        Require(error is null, nameof(ColdStorage), $"{error}");
    }

    private void ValidateEncryption()
    {
        if (Encryption is null)
            return;
        string? error = Encryption.FindError() ?? (DataDirectory is null ? null
            : StorageEngine is not ({ UsesFileSystem: true } or MemoryEngineFactory)
                ? $"cannot protect the storage engine '{StorageEngine.Name}', which opens its own files. Use 'lsm', or encrypt the volume"
            : !System.Security.Cryptography.AesGcm.IsSupported ? "needs AES-GCM, which this platform does not have" : null);
        Require(error is null, nameof(Encryption), $"{error}");
    }

    private void ValidateLabels()
    {
        Require(Labels is not null, nameof(Labels), "is null; leave it empty for a node without labels");
        Require(Labels!.Count <= LabelsMax, nameof(Labels), $"has {Labels.Count} entries; allowed are {LabelsMax}");
        foreach ((string name, string value) in Labels)
        {
            Require(IsLabelPart(name) && IsLabelPart(value), nameof(Labels),
                $"has {name}={value}; names and values are 1 to {LabelLengthMax} letters, digits, or one of -_./");
        }

        static bool IsLabelPart(string? text) => text?.Length <= LabelLengthMax && SettingLists.IsLabelPart(text);
    }

    /// <summary>Throws if the node, whose role is known by now, would lose its data at a stop without having been told to.</summary>
    internal void ValidateDurability() => Require(DataDirectory is not null || !Durable || Role.IsClient, nameof(DataDirectory),
        "is not set, so this node would lose its data when it stops. Give it a directory, or set Durable = false for a database in memory");

    /// <summary>Throws if these settings cannot form a new cluster.</summary>
    internal void ValidateForming()
    {
        int members = Math.Max(1, Math.Max(Members.Count, Role.List.Count));
        Require(ReplicationFactor is null || ReplicationFactor <= members || Join.Count > 0, nameof(ReplicationFactor),
            $"is {ReplicationFactor}, and there are {members} member(s) to hold replicas; allowed are 1 to {members}");
    }

    private static void Require(bool holds, string setting, string what)
    {
        if (!holds)
            throw new ConfigurationException(setting, $"{setting} {what}. Nothing was opened or changed.");
    }

    private static void CheckName(string setting, string? name)
    {
        Require(!string.IsNullOrWhiteSpace(name), setting, "is empty");
        string? invalid = Utf8Text.DescribeInvalid(name!);
        Require(invalid is null, setting, invalid!);
        Require(Encoding.UTF8.GetByteCount(name!) <= NameBytesMax, setting,
            $"has {Encoding.UTF8.GetByteCount(name!)} bytes of UTF-8; at most {NameBytesMax} are allowed");
        foreach (char c in name!)
            Require(!char.IsControl(c), setting, $"has the control character U+{(int)c:X4}");
    }

    private void ValidateLimits()
    {
        RequireLimit(Limits.KeyBytesMax is >= 1 and <= StorageBatchKeyBytes, nameof(Limits.KeyBytesMax), Limits.KeyBytesMax,
            $"1 to {StorageBatchKeyBytes:N0}");
        RequireLimit(Limits.ValueBytesMax is >= 1 and <= StorageBatchValueBytes, nameof(Limits.ValueBytesMax), Limits.ValueBytesMax,
            $"1 to {StorageBatchValueBytes:N0}");
        RequireLimit(Limits.TransactionBytesMax is >= 1 and <= TransactionBytesMax, nameof(Limits.TransactionBytesMax),
            Limits.TransactionBytesMax, $"1 to {TransactionBytesMax:N0}");
        RequireLimit(Limits.ScanPageBytesMax is >= 1024 and <= 16 * 1024 * 1024, nameof(Limits.ScanPageBytesMax), Limits.ScanPageBytesMax,
            "1 KiB to 16 MiB");
        RequireLimit(Limits.FeedBufferBytesMax >= 1024, nameof(Limits.FeedBufferBytesMax), Limits.FeedBufferBytesMax, "1 KiB and up");
        RequireLimit(Limits.ProposalBytesMax >= 1024 * 1024, nameof(Limits.ProposalBytesMax), Limits.ProposalBytesMax, "1 MiB and up");
        RequireLimit(Limits.ShardLocksMax >= 1, nameof(Limits.ShardLocksMax), Limits.ShardLocksMax, "1 and up");
        RequireLimit(Limits.TransactionLocksMax >= 1, nameof(Limits.TransactionLocksMax), Limits.TransactionLocksMax, "1 and up");
        RequireLimit(Limits.PeerRequestsMax >= 1, nameof(Limits.PeerRequestsMax), Limits.PeerRequestsMax, "1 and up");
        RequireLimit(Limits.PeerQueueBytesMax >= 1024 * 1024, nameof(Limits.PeerQueueBytesMax), Limits.PeerQueueBytesMax, "1 MiB and up");
        RequireLimit(Limits.StatementBytesMax >= 1024 * 1024, nameof(Limits.StatementBytesMax), Limits.StatementBytesMax, "1 MiB and up");
        RequireLimit(Limits.AllStatementsBytesMax >= 1024 * 1024, nameof(Limits.AllStatementsBytesMax), Limits.AllStatementsBytesMax,
            "1 MiB and up");
        Require(StorageResources.BlockCacheBytes >= 0, nameof(StorageResources),
            $"has BlockCacheBytes {StorageResources.BlockCacheBytes:N0}; it cannot be negative");
        Require(StorageResources.WriteBufferBytes > 0, nameof(StorageResources),
            $"has WriteBufferBytes {StorageResources.WriteBufferBytes:N0}; it has to be above zero");
        Require(StorageResources.BackgroundJobs > 0, nameof(StorageResources),
            $"has BackgroundJobs {StorageResources.BackgroundJobs}; it has to be above zero");
        Require(StorageResources.CompactionBytesPerSecond >= 0, nameof(StorageResources),
            $"has CompactionBytesPerSecond {StorageResources.CompactionBytesPerSecond:N0}; it cannot be negative");
    }

    /// <summary>
    /// The upper bound of the key size limit. Encoding may double a key's length (each zero byte is escaped) and appends a version; the
    /// result must fit the engine's 64 KiB.
    /// </summary>
    private const int StorageBatchKeyBytes = 32_000;

    /// <summary>The upper bound of the value size limit: the engine's largest value, minus room for the MVCC version header.</summary>
    private const int StorageBatchValueBytes = (64 * 1024 * 1024) - 1024;

    private const int TransactionBytesMax = 1024 * 1024 * 1024;

    private static void RequireLimit(bool holds, string limit, long value, string allowed) =>
        Require(holds, nameof(Limits), $"has {limit} {value:N0}; allowed are {allowed}");

    private void ValidateStorageNodes()
    {
        if (StorageNodes is null)
            return;
        Require(Members.Count == 0 && Join.Count == 0, nameof(StorageNodes), "replaces Members and Join; leave both of them empty");
        try
        {
            foreach (ListedNode node in ListedNode.ParseList(StorageNodes))
            {
                CheckName(nameof(StorageNodes), node.Name);
                CheckAddress(nameof(StorageNodes), node.Name, node.Address);
            }
        }
        catch (FormatException error)
        {
            throw new ConfigurationException(
                nameof(StorageNodes), $"StorageNodes cannot be used: {error.Message} Nothing was opened or changed.", error);
        }
    }

    private void ValidateAddresses()
    {
        Require(Members.Count <= MembersMax, nameof(Members), $"has {Members.Count:N0} entries; at most {MembersMax:N0} are allowed");
        HashSet<string> seen = new(StringComparer.Ordinal);
        foreach ((string node, EndPoint address) in Members)
        {
            CheckName(nameof(Members), node);
            CheckAddress(nameof(Members), node, address);
            Require(seen.Add(address.ToString()!), nameof(Members), $"has the address {address} twice");
        }

        foreach (EndPoint address in Join)
            CheckAddress(nameof(Join), "a member", address);
        if (AdvertisedEndPoint is not null)
            CheckAddress(nameof(AdvertisedEndPoint), "this node", AdvertisedEndPoint);

        Metadata.MetadataOptions.CheckMembers(NodeId, Members, Join);
        Require(Members.Count <= 1 || ListenEndPoint is not null, nameof(ListenEndPoint),
            $"is null, and there are {Members.Count} members; the others have to reach this node");
        Require(Members.Count <= 1 || ListenEndPoint!.Port != 0, nameof(ListenEndPoint),
            $"has port 0, and there are {Members.Count} members; the other members need a fixed port");
        Require(Join.Count == 0 || ListenEndPoint is not null, nameof(ListenEndPoint), "is null; a node that joins has to be reachable");
    }

    private static void CheckAddress(string setting, string whose, EndPoint? address)
    {
        int port = address switch
        {
            IPEndPoint ip => ip.Port,
            DnsEndPoint dns => dns.Port,
            UnreadableEndPoint unreadable => throw new ConfigurationException(
                setting, $"{setting}: the address of {whose} cannot be used: {unreadable.Fault} Nothing was opened or changed."),
            _ => throw new ConfigurationException(
                setting, $"{setting}: the address of {whose} is {address?.GetType().Name ?? "null"}; allowed are IPEndPoint and "
                    + $"DnsEndPoint. Nothing was opened or changed."),
        };
        Require(port != 0, setting, $"gives {whose} the address {address} with port 0; other nodes need a fixed port");
    }
}
