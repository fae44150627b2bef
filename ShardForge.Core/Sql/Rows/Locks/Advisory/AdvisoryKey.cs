using ShardForge.Sql.Types;

namespace ShardForge.Sql.Rows.Locks.Advisory;

/// <summary>The key of an advisory lock: one <c>bigint</c> or a pair of <c>integer</c> values. The two key spaces do not overlap.</summary>
internal readonly record struct AdvisoryKey(long Value, bool IsPair)
{
    /// <summary>The database in which the lock was taken. The same number in another database is another lock.</summary>
    public DatabaseId Database { get; init; }

    /// <summary>The slot of the database's locks, or null if that is the catalog's.</summary>
    public Slot? Slot { get; init; }

    public static AdvisoryKey Of(ReadOnlySpan<SqlValue> arguments) => arguments.Length == 2
        ? new AdvisoryKey((arguments[0].Integer << 32) | (uint)arguments[1].Integer, IsPair: true)
        : new AdvisoryKey(arguments[0].Integer, IsPair: false);
}

/// <summary>A session that holds an advisory lock or waits for it, as <c>pg_locks</c> shows it.</summary>
internal readonly record struct AdvisoryLockEntry(AdvisoryKey Key, int ProcessId, bool IsShared, bool IsGranted);
