using ShardForge.Sql.Catalog.Sessions;
using ShardForge.Sql.Types;
using ShardForge.Sql.Types.Times;
using static ShardForge.Sql.Types.Cell;

namespace ShardForge.Sql.PgCatalog.Relations;

/// <summary>The view <c>shardforge_tasks</c>, which lists the background tasks of all nodes.</summary>
internal static class TaskRelation
{
    public static SystemRows Rows { get; } = new SystemRows<BackgroundTaskStatus>(Read)
    {
        Load = static async (server, run) =>
            server.Loaded.Tasks ??= await server.OwnSession.ListTasksAsync(run.Cancellation).ConfigureAwait(false),
        ["node"] = static task => Text(task.Node),
        ["id"] = static task => Optional(task.Id),
        ["name"] = static task => Text(task.Name),
        ["state"] = static task => Text(NameOf(task.State)),
        ["recurring"] = static task => Flag(task.IsRecurring),
        ["detail"] = static task => Text(task.Detail),
        ["shard"] = static task => Optional(task.Shard),
        ["started_at"] = static task => Time(task.StartedAt),
        ["ended_at"] = static task => Time(task.EndedAt),
        ["done"] = static task => Optional(task.Done),
        ["total"] = static task => Optional(task.Total),
        ["unit"] = static task => Text(task.Unit),
        ["failures"] = static task => Number(task.Failures),
        ["last_error"] = static task => Text(task.LastError),
        ["last_error_at"] = static task => Time(task.LastErrorAt),
    };

    // Details and errors name tables and files, so they are hidden like the queries in pg_stat_activity.
    private static IEnumerable<BackgroundTaskStatus> Read(ServerView server) =>
        ClientPrivileges.IsIn(server, "pg_read_all_stats") || ClientPrivileges.IsIn(server, "pg_monitor")
            ? server.Loaded.Tasks!
            : server.Loaded.Tasks!.Select(static task => task with { Detail = null, LastError = null, Done = null, Total = null });

    private static string NameOf(BackgroundTaskState state) => state switch
    {
        BackgroundTaskState.Running => "running",
        BackgroundTaskState.Failing => "failing",
        BackgroundTaskState.Ended => "ended",
        BackgroundTaskState.Failed => "failed",
        BackgroundTaskState.Cancelled => "cancelled",
        _ => "unknown",
    };

    private static SqlValue Optional(long? number) => number is { } known ? Number(known) : SqlValue.Null;

    private static SqlValue Time(DateTimeOffset? time) => time is { } known ? Number(Timestamps.ToMicroseconds(known)) : SqlValue.Null;
}
