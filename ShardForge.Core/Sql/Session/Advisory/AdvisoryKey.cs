using ShardForge.Sql.Types;

namespace ShardForge.Sql.Session.Advisory;

/// <summary>What an advisory lock is for: a number, or two small ones, which never mean the same.</summary>
internal readonly record struct AdvisoryKey(long Value, bool IsPair)
{
    public static AdvisoryKey Of(ReadOnlySpan<SqlValue> arguments) => arguments.Length == 2
        ? new AdvisoryKey((arguments[0].Integer << 32) | (uint)arguments[1].Integer, IsPair: true)
        : new AdvisoryKey(arguments[0].Integer, IsPair: false);
}

/// <summary>A session that holds an advisory lock or waits for it, as <c>pg_locks</c> shows it.</summary>
internal readonly record struct AdvisoryLockEntry(AdvisoryKey Key, int ProcessId, bool IsShared, bool IsGranted);
