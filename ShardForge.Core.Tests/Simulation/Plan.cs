using ShardForge.Backup;
using ShardForge.Metadata;
using ShardForge.Storage;

namespace ShardForge.Tests.Simulation;

/// <summary>What a seed has chosen for its run. Each seed takes only some faults and workloads, so that these meet often.</summary>
internal sealed record Plan
{
    // What a seed with a setup also gets. A fault does nothing without its setup.
    private static readonly (Setup Setup, string[] Workloads, string Fault)[] s_setups =
    [
        (Setup.Cold, ["shelves"], "store"), (Setup.Disks, [], "lost-disk"), (Setup.Shared, [], "second-process"),
        (Setup.Upgrade, [], "finish"), (Setup.Encrypted, [], "purge"), (Setup.Tenants, ["homes"], "lost-shard"),
        (Setup.Full, [], "stays-full"),
    ];

    // A copy of a data directory is complete for only a day, and needs an operator who deletes a marker. So cold storage goes only with
    // the operator's faults that make no copy.
    private static readonly string[] s_withoutCopies =
        ["restart", "stop-all", "scale", "replace", "corrupt-file", "corrupt-log", "lost-disk", "second-process", "placement"];

    public required int StorageNodes { get; init; }

    public required int ClientNodes { get; init; }

    /// <summary>Whether the nodes have <see cref="ShardForgeConfig.StorageNodes"/>, and not <c>Members</c> and <c>Join</c>.</summary>
    public required bool UsesList { get; init; }

    public required int Shards { get; init; }

    public required int? ReplicationFactor { get; init; }

    public required bool Colocates { get; init; }

    /// <summary>Whether some disks get the in-memory engine, so that snapshots are converted.</summary>
    public required bool MixesEngines { get; init; }

    public required TimeSpan HistoryWindow { get; init; }

    public required TimeSpan OperationTimeout { get; init; }

    public required long? MaxShardBytes { get; init; }

    /// <summary>The size of a SQL transaction at which its writes are staged.</summary>
    public required int StagingBytes { get; init; }

    public required int DriftMax { get; init; }

    /// <summary>How many faults of the machines and the network can be in force at once.</summary>
    public required int Overlap { get; init; }

    /// <summary>How rare a fault is that waits for an event; see <see cref="Events"/>.</summary>
    public required int FollowsOneIn { get; init; }

    public required Setup Setups { get; init; }

    /// <summary>Whether the first processes of an encrypted cluster run without a key.</summary>
    public required bool BeginsPlain { get; init; }

    public required string[] Workloads { get; init; }

    public required string[] Faults { get; init; }

    public bool HasShortHistory => HistoryWindow < TimeSpan.FromMinutes(10);

    /// <summary>Whether an election alone can outlast a call's timeout.</summary>
    public bool HasShortTimeout => OperationTimeout < TimeSpan.FromSeconds(5);

    public bool Has(Setup setup) => Setups.HasFlag(setup)
        && (setup != Setup.Cold || Array.TrueForAll(FaultsOf(Lane.Operator), static each => s_withoutCopies.Contains(each.Name)));

    public Fault[] FaultsOf(Lane lane) =>
        [.. Faults.Select(static name => Fault.All.Single(each => each.Name == name)).Where(each => each.Lane == lane)];

    /// <param name="seed">The seed, which says what each <see cref="Deck"/> deals.</param>
    /// <param name="dice">The source of all other choices.</param>
    /// <param name="given">The setups of the run, or null if the seed is to choose.</param>
    /// <param name="added">Setups that the run gets in any case.</param>
    public static Plan Choose(int seed, Dice dice, Setup? given, Setup added)
    {
        // The workloads without a cluster are cheap, so every fourth seed has only those. The others take turns at the decks.
        int turn = seed - (seed / 4);

        // The weights of the lists are only what most seeds begin with. The others take everything as equally likely.
        bool isEven = dice.OneIn(3);
        Setup[] usual = [.. s_setups.Select(static each => each.Setup).Where(static each => each != Setup.Full)];
        Setup dealt = Deck.Deal([.. usual, .. new Setup[5]], turn)[0];
        Setup drawn = usual.Where(_ => dice.OneIn(16)).Aggregate(dealt, static (all, each) => all | each);
        Setup chosen = (given ?? drawn) | added;
        (Setup Setup, string[] Workloads, string Fault)[] setups = Array.FindAll(s_setups, each => chosen.HasFlag(each.Setup));

        // Some runs have only faults that no client may notice. Others are about the operator, and have more nodes and less else.
        bool isOperated = Deck.Deal([true, false, false], turn)[0], isGentle = !isOperated && dice.OneIn(7);
        int nodes = isOperated ? dice.Pick(3, 4, 5, 5) : dice.OneIn(4) ? dice.Pick(1, 1, 4, 5) : 3;
        nodes = chosen.HasFlag(Setup.Full) ? dice.Pick(1, 3, 3) : nodes;
        bool hasTenants = chosen.HasFlag(Setup.Tenants);
        (string Name, int Weight, string[] Faults)[] all = [.. Workload.All.Select(static each => (each.Name, each.Weight, each.Faults))];
        (string Name, int Weight, string[] Faults)[] workloads =
        [
            .. Deck.Deal(Deck.Of(all, static each => each.Weight), turn, 2).Take(dice.OneIn(4) ? 1 : 2),
            .. dice.Some(all.SelectMany(static each => Enumerable.Repeat(each, each.Weight)), !isOperated && dice.OneIn(8) ? 1 : 0),
        ];
        bool isAimed = !isGentle && !isOperated && !dice.OneIn(3);
        return new()
        {
            StorageNodes = hasTenants ? dice.Pick(5, 5, 6, 7, 9) : nodes,
            ClientNodes = dice.Pick(0, 0, 0, 1, 1, 2),
            UsesList = dice.OneIn(2),
            Shards = hasTenants ? dice.Pick(4, 4, 7, 12, 16) : dice.Pick(1, 2, 2, 3, 3, 4),
            ReplicationFactor = nodes == 5 && !hasTenants && dice.OneIn(2) ? 5 : null,
            Colocates = dice.OneIn(2),
            MixesEngines = dice.OneIn(6) && !chosen.HasFlag(Setup.Full),
            // A purge waits for the history window.
            HistoryWindow = dice.OneIn(3) || (chosen.HasFlag(Setup.Encrypted) && dice.OneIn(2))
                ? TimeSpan.FromSeconds(dice.Pick(0, 1, 4)) : TimeSpan.FromMinutes(10),
            OperationTimeout = TimeSpan.FromSeconds(!isGentle && dice.OneIn(3) ? 1 : dice.Pick(5, 5, 20)),
            MaxShardBytes = dice.OneIn(4) ? 256 * 1024 : null,
            StagingBytes = dice.Pick(0, 4_096, 4_096, chosen.HasFlag(Setup.Full) ? FullDisks.StagingBytes : 1 << 23),
            DriftMax = dice.Pick(500, 500, 20_000),
            Overlap = dice.Pick(1, 2, 3, 3),
            FollowsOneIn = dice.Pick(0, 4, 2),
            Setups = chosen,
            BeginsPlain = dice.OneIn(3) && !chosen.HasFlag(Setup.Shared),

            // The workloads that make backups share their keys and their chain.
            Workloads = seed % 4 == 0 ? ["engine", "chains"] :
            [
                .. workloads.Select(static each => each.Name).Concat(setups.SelectMany(static each => each.Workloads))
                    .DistinctBy(static name => name is "archive" or "schedule" ? "backup" : name, StringComparer.Ordinal),
                "engine",
            ],
            Faults =
            [
                .. Some(Lane.Administrator, dice.Between(isGentle ? 2 : 0, 3), turn),
                .. Some(Lane.Environment, isGentle ? 0 : isOperated || isAimed ? dice.Below(3) : dice.Between(2, 7), turn),
                .. Some(Lane.Standing, isGentle ? 0 : dice.Pick(0, 1, 2), turn),
                .. workloads.Where(_ => isAimed).SelectMany(static each => each.Faults),
                .. Some(Lane.Operator, isOperated || (!isGentle && dice.OneIn(5)) ? dice.Between(1, 3) : 0,
                    isOperated ? turn / 3 : dice.Below(1_000)),
                .. (nodes > 3 || hasTenants) && dice.OneIn(2) ? [Hotspots.Name] : Array.Empty<string>(),
                .. dice.OneIn(5) && !chosen.HasFlag(Setup.Cold) ? ["disaster"] : Array.Empty<string>(),
                .. Some(Lane.Lasting, !isGentle && dice.OneIn(3) ? 1 : 0, turn),
                .. Some(Lane.Decay, dice.OneIn(3) ? 1 : 0, turn),
                .. setups.Where(each => !isGentle || each.Setup is Setup.Upgrade or Setup.Full).Select(static each => each.Fault),
                .. hasTenants && !isGentle && dice.OneIn(2) ? ["lost-for-good"] : Array.Empty<string>(),
            ],
        };

        // The first fault of a lane is dealt.
        IEnumerable<string> Some(Lane lane, int count, int place)
        {
            Fault[] faults = [.. Fault.All.Where(each => each.Lane == lane && each.Weight > 0)];
            return Deck.Deal(Deck.Of(faults, static each => each.Weight), place)
                .Concat(dice.Some(faults.SelectMany(each => Enumerable.Repeat(each, isEven ? 1 : each.Weight)), count))
                .Take(count).Select(static each => each.Name);
        }
    }

    /// <summary>
    /// Adds the settings that may differ at each start. Their small sizes make flushes, compactions and snapshots common.
    /// </summary>
    public ShardForgeConfig Tune(ShardForgeConfig config, World world, Machine machine, Dice dice) => config with
    {
        Labels = Faults.Contains("placement") ? Placement.DrawLabels(machine.Host, dice) : [],
        DataDirectory = SimulatedDisk.DataDirectory,
        LogDirectory = Has(Setup.Disks) ? dice.Pick(null, "/log1", "/log2") : null,
        ShardDirectories = Has(Setup.Disks) ? dice.Some(machine.Disk.ShardDirectories, dice.Between(1, 3)) : [],
        ShareDirectory = Has(Setup.Shared),
        InitialFeatureLevel = FeatureLevels.Supported - (Has(Setup.Upgrade) ? 1 : 0),
        BackupStores = new Dictionary<string, BackupStoreOptions>
        {
            [Valuables.Chain] = new() { Store = world.BackupStore, Unencrypted = true },
        },
        ColdStorage = !Has(Setup.Cold) || (MixesEngines && machine.Disk.TakesOtherEngine) ? null : new()
        {
            Store = world.ColdStore,
            After = TimeSpan.FromSeconds(dice.Pick(0, 0, 1)),
            CacheBytes = dice.Pick(0, 256 << 10, 4 << 20),
            BringBack = world.IsUnderWay && dice.OneIn(4),
        },
        Encryption = Has(Setup.Encrypted) && (!BeginsPlain || world.IsUnderWay) ? SimulatedKey.Draw(dice) : null,
        ShardCount = Shards,
        HistoryWindow = HistoryWindow,
        OperationTimeout = OperationTimeout,
        MaxShardBytes = MaxShardBytes ?? (Faults.Contains(Hotspots.Name) ? 1L << 30 : null),
        MemoryBytes = dice.Pick<long?>(null, null, 256 << 20),
        MoveBytesPerSecond = dice.Pick<long?>(null, 1 << 20),
        StorageEngine = MixesEngines && machine.Disk.TakesOtherEngine ? StorageEngines.InMemory()
            : StorageEngines.Lsm(DrawLsmOptions(dice)),

        // A larger cache has several parts, and picks a block's part by an address, which differs between runs.
        StorageResources = new() { BlockCacheBytes = dice.Pick(256 << 10, 1_000 << 10), WriteBufferBytes = 32 << 20 },
        Limits = new() { ScanPageBytesMax = dice.Pick(1_024, 1 << 20), FeedBufferBytesMax = dice.Pick(4_096, 1 << 20) },
    };

    public static LsmOptions DrawLsmOptions(Dice dice) => new()
    {
        MemtableBytes = dice.Pick(16 << 10, 64 << 10, 1 << 20),
        BlockBytes = dice.Pick(256, 4_096),
        Compression = dice.Pick(LsmCompression.None, LsmCompression.Lz4),
        RestartInterval = dice.Pick(1, 8, 8, 64),
        BloomBitsPerKey = dice.Pick(0, 2, 10, 10),
        ImmutableMemtablesMax = dice.Pick(1, 2, 4),
        CompactionStyle = dice.OneIn(4) ? dice.Pick(LsmCompactionStyle.Tiered, LsmCompactionStyle.Universal) : default,
        LevelZeroTables = dice.Between(2, 4),
        LevelZeroSlowdownTables = dice.Pick(5, 20),
        LevelBaseBytes = dice.Pick(8 << 10, 64 << 10),
        LevelMultiplier = dice.Pick(2, 10),
        TableBytes = dice.Pick(16 << 10, 1 << 20),
    };

    public override string ToString() =>
        $"{StorageNodes} storage nodes ({(UsesList ? "StorageNodes" : "Members")}), {ClientNodes} client nodes, {Shards} shards, "
        + $"{(Colocates ? "colocated" : "spread")}, {(MixesEngines ? "two engines, " : "")}{HistoryWindow.TotalSeconds} s of history; "
        + (!s_setups.Any(each => Has(each.Setup)) ? ""
            : $"setups {string.Join(',', s_setups.Select(static each => each.Setup).Where(Has))}; ")
        + $"workloads {string.Join(',', Workloads)}; faults {string.Join(',', Faults.Distinct())}";
}
