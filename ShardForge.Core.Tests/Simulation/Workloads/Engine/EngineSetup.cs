using ShardForge.Storage;

namespace ShardForge.Tests.Simulation;

/// <summary>The disk, the settings and the wall clock of an engine that runs without a node.</summary>
internal sealed class EngineSetup : TimeProvider
{
    public const string Directory = "/engine";

    private const int LifeMilliseconds = 100;

    private readonly Dice _dice;

    public EngineSetup(Dice dice)
    {
        (_dice, Disk, IsLsm) = (dice, new(dice.Split()), !dice.OneIn(5));
        Expires = IsLsm && dice.OneIn(5);
        SuffixBytes = Expires ? 0 : dice.Pick(0, 8);
        Draw();
    }

    public SimulatedDisk Disk { get; }

    public bool IsLsm { get; }

    public bool Expires { get; }

    public int SuffixBytes { get; }

    public LsmOptions Options { get; private set; } = new();

    /// <summary>Whether the present process has a write-ahead log.</summary>
    public bool HasLog { get; private set; }

    /// <summary>Whether the disk has been full or has failed during the present process.</summary>
    public bool HasFault { get; set; }

    /// <summary>The wall clock in milliseconds. It moves only between two calls, so the expiry of each value is known.</summary>
    public long Now { get; private set; } = 1_000_000;

    /// <summary>The expiry of a value that is put now.</summary>
    public long Expiry => Expires ? Now + LifeMilliseconds : long.MaxValue;

    public override DateTimeOffset GetUtcNow() => DateTimeOffset.FromUnixTimeMilliseconds(Now);

    public void PassTime() => Now += Expires ? _dice.Pick(0, 0, 5, 10) : 0;

    /// <summary>Draws the settings of the next process.</summary>
    public void Draw()
    {
        (HasLog, HasFault) = (!_dice.OneIn(4), false);
        Options = Plan.DrawLsmOptions(_dice) with
        {
            MemtableBytes = _dice.Pick(4 << 10, 16 << 10, 64 << 10),
            TableBytes = _dice.Pick(1 << 10, 4 << 10, 64 << 10),
            LevelBaseBytes = _dice.Pick(4 << 10, 32 << 10),
            LevelZeroSlowdownTables = 5,
            LevelZeroStopTables = _dice.Pick(6, 36),
            UniversalSizeRatioPercent = _dice.Pick(1, 100),
            UniversalSpaceAmplificationPercent = _dice.Pick(25, 200, 10_000),
            TimeToLive = Expires ? TimeSpan.FromMilliseconds(LifeMilliseconds) : null,
            UpgradeFormat = _dice.OneIn(2),
        };
    }

    public StorageEngineContext ContextOf(string directory, SimulatedDisk? disk = null) => new()
    {
        Directory = directory,
        FileSystem = (disk ?? Disk).Files,
        TimeProvider = this,
        VersionSuffixBytes = SuffixBytes,
        WriteAheadLog = HasLog,

        // A larger cache has several parts, and picks a block's part by an address, which differs between runs.
        Resources = new(new() { BlockCacheBytes = 256 << 10, WriteBufferBytes = 32 << 20, BackgroundJobs = _dice.Pick(1, 2, 4) }),
    };

    public async Task<IStorageEngine> OpenAsync(string directory, SimulatedDisk? disk = null) =>
        await (IsLsm ? StorageEngines.Lsm(Options) : StorageEngines.InMemory(new() { RedoLogBytesMax = _dice.Pick(2 << 10, 1 << 20) }))
            .OpenAsync(ContextOf(directory, disk));
}
