using ShardForge.Storage;

namespace ShardForge.Tests.Compatibility;

/// <summary>
/// The named storage engine configurations of the released directories. They are so small that a little data fills several SSTables.
/// </summary>
internal static class SampleEngine
{
    public const string Leveled = "lsm-leveled", Tiered = "lsm-tiered", Universal = "lsm-universal", Expiring = "lsm-expiring",
        Sqlite = "sqlite", Memory = "memory";

    /// <summary>The TTL of the values in the <see cref="Expiring"/> engine.</summary>
    public static readonly TimeSpan TimeToLive = TimeSpan.FromDays(1);

    public static IStorageEngineFactory Find(string name) => name switch
    {
        Leveled => StorageEngines.Lsm(Small(LsmCompactionStyle.Leveled)),
        Tiered => StorageEngines.Lsm(Small(LsmCompactionStyle.Tiered)),
        Universal => StorageEngines.Lsm(Small(LsmCompactionStyle.Universal)),
        Expiring => StorageEngines.Lsm(Small(LsmCompactionStyle.Leveled) with { TimeToLive = TimeToLive }),
        Sqlite => StorageEngines.Sqlite(),
        Memory => StorageEngines.InMemory(),
        _ => throw new ArgumentException($"'{name}' is no engine.", nameof(name)),
    };

    private static LsmOptions Small(LsmCompactionStyle style) => new()
    {
        CompactionStyle = style,
        MemtableBytes = 16 * 1024,
        BlockBytes = 1024,
        LevelZeroTables = 2,
        LevelBaseBytes = 32 * 1024,
        LevelMultiplier = 4,
        TableBytes = 16 * 1024,
    };
}
