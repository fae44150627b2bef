namespace ShardForge.Benchmarks.Peers.Engines;

/// <summary>What one operation of a workload does.</summary>
internal enum WorkKind
{
    Put,
    PutBatch,
    PutFlushed,
    Get,
    Seek,
    Scan,
    ReadWhileWriting,
    Mixed,
}

/// <summary>How the next key is chosen.</summary>
internal enum KeyChoice
{
    Sequential,

    /// <summary>Each key once, in an order that looks random.</summary>
    Shuffled,
    Random,

    /// <summary>Absent keys that lie between the stored ones.</summary>
    Missing,

    /// <summary>Random keys among the first 1% of all keys.</summary>
    Hot,

    /// <summary>YCSB's scrambled Zipfian distribution, with the constant 0.99.</summary>
    Zipfian,
}

/// <summary>A workload of db_bench or YCSB.</summary>
/// <param name="Name">The name on the command line and in the results.</param>
/// <param name="Kind">The kind of operation.</param>
/// <param name="Choice">The distribution of the keys.</param>
/// <param name="Threads">The number of concurrent workers.</param>
/// <param name="Loaded">Whether all keys are loaded before the run.</param>
/// <param name="ReadPercent">For <see cref="WorkKind.Mixed"/>, the percentage of gets.</param>
/// <param name="Other">For <see cref="WorkKind.Mixed"/>, the kind of the other operations.</param>
internal sealed record Workload(
    string Name, WorkKind Kind, KeyChoice Choice, int Threads, bool Loaded, int ReadPercent = 0, MixedKind Other = MixedKind.None)
{
    public const int BatchOperations = 100, SeekEntries = 50, ScanEntriesMax = 100;

    public static IReadOnlyList<Workload> All { get; } =
    [
        new("fillseq", WorkKind.Put, KeyChoice.Sequential, 1, Loaded: false),
        new("fillrandom", WorkKind.Put, KeyChoice.Shuffled, 1, Loaded: false),
        new("fillrandom2", WorkKind.Put, KeyChoice.Shuffled, 2, Loaded: false),
        new("fillbatch", WorkKind.PutBatch, KeyChoice.Shuffled, 1, Loaded: false),
        new("fillsync", WorkKind.PutFlushed, KeyChoice.Shuffled, 1, Loaded: false),
        new("fillsync16", WorkKind.PutFlushed, KeyChoice.Shuffled, 16, Loaded: false),
        new("overwrite", WorkKind.Put, KeyChoice.Random, 1, Loaded: true),
        new("readrandom", WorkKind.Get, KeyChoice.Random, 1, Loaded: true),
        new("readrandom2", WorkKind.Get, KeyChoice.Random, 2, Loaded: true),
        new("readmissing", WorkKind.Get, KeyChoice.Missing, 1, Loaded: true),
        new("readhot", WorkKind.Get, KeyChoice.Hot, 1, Loaded: true),
        new("seek50", WorkKind.Seek, KeyChoice.Random, 1, Loaded: true),
        new("scan", WorkKind.Scan, KeyChoice.Sequential, 1, Loaded: true),
        new("readwhilewriting", WorkKind.ReadWhileWriting, KeyChoice.Random, 2, Loaded: true),
        new("ycsb-a", WorkKind.Mixed, KeyChoice.Zipfian, 1, Loaded: true, 50, MixedKind.Update),
        new("ycsb-b", WorkKind.Mixed, KeyChoice.Zipfian, 1, Loaded: true, 95, MixedKind.Update),
        new("ycsb-c", WorkKind.Mixed, KeyChoice.Zipfian, 1, Loaded: true, 100, MixedKind.Update),
        new("ycsb-e", WorkKind.Mixed, KeyChoice.Zipfian, 1, Loaded: true, 0, MixedKind.ScanOrInsert),
        new("ycsb-f", WorkKind.Mixed, KeyChoice.Zipfian, 1, Loaded: true, 50, MixedKind.ReadModifyWrite),
    ];

    /// <summary>Whether the workload leaves the data unchanged.</summary>
    public bool OnlyReads => Kind is WorkKind.Get or WorkKind.Seek or WorkKind.Scan || ReadPercent == 100;

    public static Workload Of(
        string name) => All.FirstOrDefault(workload => workload.Name == name) ?? throw new FormatException($"{name} is not a workload; "
        + $"there are {string.Join(", ", All.Select(workload => workload.Name))}.");
}

/// <summary>The operations of a mixed workload other than gets.</summary>
internal enum MixedKind
{
    None,
    Update,
    ReadModifyWrite,

    /// <summary>95% scans of 1 to 100 entries, and 5% inserts.</summary>
    ScanOrInsert,
}
