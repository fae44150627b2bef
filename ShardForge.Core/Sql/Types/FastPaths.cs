namespace ShardForge.Sql.Types;

/// <summary>The fast paths of SQL statements. Each gives the same answers as the general path, with less work.</summary>
/// <remarks><c>FastPathPlanner</c> chooses them, and explains each of them.</remarks>
[Flags]
internal enum FastPaths
{
    None = 0,
    PointRead = 1,
    ShortScan = 2,
    SingleRowWrite = 4,
    OptimisticAutocommit = 8,
    LiteralRows = 16,
    Pushdown = 32,
    BatchedInsert = 64,
    TableLease = 128,
    GuessedRow = 256,
    LocksAhead = 512,
    LocalLookups = 1_024,
    EarlyRelease = 2_048,
    EventLoop = 8_192,
    CatalogResult = 16_384,
}

/// <summary>The names by which users know the fast paths: in <c>EXPLAIN</c>, in the counter's tag and in the session settings.</summary>
internal static class FastPathNames
{
    /// <summary>The paths that depend on the traffic and on the node rather than on the plan, so that EXPLAIN omits them.</summary>
    public const FastPaths Unexplained = FastPaths.TableLease | FastPaths.GuessedRow | FastPaths.LocksAhead | FastPaths.LocalLookups
        | FastPaths.EarlyRelease | FastPaths.EventLoop;

    public static IReadOnlyList<FastPaths> All { get; } = Enum.GetValues<FastPaths>()[1..];

    public static string NameOf(FastPaths path) => path switch
    {
        FastPaths.PointRead => "point_read",
        FastPaths.ShortScan => "short_scan",
        FastPaths.SingleRowWrite => "single_row_write",
        FastPaths.OptimisticAutocommit => "optimistic_autocommit",
        FastPaths.LiteralRows => "literal_rows",
        FastPaths.Pushdown => "pushdown",
        FastPaths.BatchedInsert => "batched_insert",
        FastPaths.TableLease => "table_lease",
        FastPaths.GuessedRow => "guessed_row",
        FastPaths.LocksAhead => "locks_ahead",
        FastPaths.LocalLookups => "local_lookups",
        FastPaths.EarlyRelease => Common.NodeInstruments.EarlyRelease,
        FastPaths.EventLoop => "event_loop",
        FastPaths.CatalogResult => "catalog_result",
        _ => throw new ArgumentOutOfRangeException(nameof(path), path, "The value is not exactly one fast path."),
    };

    public static bool HasAny(this FastPaths paths, FastPaths wanted) => (paths & wanted) != FastPaths.None;

    public static IEnumerable<string> NamesOf(FastPaths paths) => All.Where(path => paths.HasAny(path)).Select(NameOf);

    /// <summary>Returns the session setting that switches a fast path on and off.</summary>
    public static string SettingOf(FastPaths path) => $"enable_{NameOf(path)}";

    /// <summary>Counts one use of a fast path.</summary>
    public static void Count(this Common.NodeInstruments instruments, FastPaths path) => instruments.TookFastPath(NameOf(path));
}
