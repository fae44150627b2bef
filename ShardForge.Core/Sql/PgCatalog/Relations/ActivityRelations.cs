using ShardForge.Sql.Catalog;
using ShardForge.Sql.Catalog.Security;
using ShardForge.Sql.Catalog.Sessions;
using ShardForge.Sql.Executor;
using ShardForge.Sql.Rows.Monitoring;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Types;
using ShardForge.Sql.Types.Times;
using static ShardForge.Sql.Types.Cell;

namespace ShardForge.Sql.PgCatalog.Relations;

/// <summary>The views of what all nodes have measured: statements, the use of tables and indexes, and events.</summary>
internal static class ActivityRelations
{
    private const string Hidden = "<insufficient privilege>";

    private static readonly RelationUsage s_unused = new();

    public static IReadOnlyDictionary<string, SystemRows> All { get; } = new Dictionary<string, SystemRows>
    {
        ["pg_stat_statements"] = new SystemRows<StatementTotals>(static server => server.Loaded.Statements!.Totals)
        {
            Load = LoadStatementsAsync,
            ["userid"] = static each => Number(each.UserOid),
            ["dbid"] = static each => Number(each.Database.Oid),
            ["toplevel"] = static _ => Flag(true),
            ["calls"] = static each => Number(each.Calls),
            ["total_exec_time"] = static each => SqlValue.From(each.Time),
            ["min_exec_time"] = static each => SqlValue.From(each.Min),
            ["max_exec_time"] = static each => SqlValue.From(each.Max),
            ["mean_exec_time"] = static each => SqlValue.From(each.GetMean()),
            ["stddev_exec_time"] = static each => SqlValue.From(each.GetDeviation()),
            ["rows"] = static each => Number(each.Rows),
            ["wal_bytes"] = static _ => SqlTypes.Numeric.Format.Parse("0", EvaluationContext.Default),
            ["rows_read"] = static each => Number(each.RowsRead),
            ["round_trips"] = static each => Number(each.RoundTrips),
            ["retries"] = static each => Number(each.Retries),
        }.With("queryid", static (each, context) => MaySee(context, each.UserOid) ? Number(each.QueryId) : SqlValue.Null)
            .With("query", static (each, context) => Text(MaySee(context, each.UserOid) ? each.Query : Hidden)),
        ["pg_stat_statements_info"] = new SystemRows<ClusterStatements>(static server => [server.Loaded.Statements!])
        {
            Load = LoadStatementsAsync,
            ["dealloc"] = static all => Number(all.Evictions),
            ["stats_reset"] = static all => Time(all.ResetAt),
        },
        ["shardforge_slow_statements"] = new SystemRows<SlowExecution>(static server => server.Loaded.Slow!)
        {
            Load = static async (server, run) => server.Loaded.Slow ??=
                Take(server, await MonitorOf(server).GetSlowAsync(run.Cancellation).ConfigureAwait(false)).Kept,
            ["end_time"] = static each => Time(each.At),
            ["node"] = static each => Text(each.Node),
            ["pid"] = static each => Number(each.ProcessId),
            ["usename"] = static each => Text(each.User),
            ["exec_time"] = static each => SqlValue.From(each.Milliseconds),
            ["rows"] = static each => Number(each.Rows),
            ["rows_read"] = static each => Number(each.RowsRead),
            ["sqlstate"] = static each => Text(each.SqlState),
        }.With("queryid", static (each, context) => MaySee(context, each.UserOid) ? Number(each.QueryId) : SqlValue.Null)
            .With("query", static (each, context) => Text(MaySee(context, each.UserOid) ? each.Query : Hidden))
            .With("parameters", static (each, context) => Text(MaySee(context, each.UserOid) ? each.Parameters : null)),
        ["shardforge_events"] = new SystemRows<ClusterEvent>(static server => server.Loaded.Events!)
        {
            Load = LoadEventsAsync,
            ["event_time"] = static each => Time(each.At),
            ["kind"] = static each => Text(each.Kind),
            ["usename"] = static each => Text(each.User),
            ["node"] = static each => Text(each.Node),
            ["description"] = static each => Text(each.Text),
            ["commit_timestamp"] = static each => Text(each.CommitTimestamp is { } commit ? new Timestamp(commit).ToString() : null),
        },
        ["pg_stat_all_tables"] = Tables(static _ => true),
        ["pg_stat_user_tables"] = Tables(static table => !CatalogObjects.IsSystem(table.Schema)),
        ["pg_stat_sys_tables"] = Tables(static table => CatalogObjects.IsSystem(table.Schema)),
        ["pg_stat_all_indexes"] = Indexes(),
        ["pg_stat_user_indexes"] = Indexes(),
    };

    public static ClusterMonitor MonitorOf(ServerView server) => server.OwnSession.Engine.Monitor.Cluster;

    /// <summary>Returns what was collected, and warns the client of what is missing from it.</summary>
    public static T Take<T>(ServerView server, Collected<T> collected)
    {
        foreach (string warning in collected.Warnings)
            server.Session.Notices.Add("WARNING", SqlState.Warning, warning);
        return collected.Value;
    }

    /// <summary>Loads the sizes once for a statement.</summary>
    public static async ValueTask<RelationSizes> LoadSizesAsync(ServerView server, StatementRun run) =>
        server.Loaded.Sizes ??= await MonitorOf(server).RequireSizesAsync(run.Cancellation).ConfigureAwait(false);

    private static SystemRows<RelationEntry> Tables(Func<RelationEntry, bool> isWanted) => new SystemRows<RelationEntry>(
        server => server.Objects.Relations.Where(relation => relation.Kind is 'r' or 'm' && isWanted(relation)))
    {
        Load = LoadUsageAsync,
        ["relid"] = static table => Number(table.Oid),
        ["schemaname"] = static table => Text(table.Schema.Name),
        ["relname"] = static table => Text(table.Name),
    }.With("seq_scan", static (table, context) => Number(UsageOf(table, context).Scans))
        .With("last_seq_scan", static (table, context) => Moment(UsageOf(table, context).LastScanAt))
        .With("seq_tup_read", static (table, context) => Number(UsageOf(table, context).RowsRead))
        .With("idx_scan", static (table, context) => Number(UsageOfIndexes(table, context).Scans))
        .With("last_idx_scan", static (table, context) => Moment(UsageOfIndexes(table, context).LastScanAt))
        .With("idx_tup_fetch", static (table, context) => Number(UsageOfIndexes(table, context).RowsRead))
        .With("n_tup_ins", static (table, context) => Number(UsageOf(table, context).Inserted))
        .With("n_tup_upd", static (table, context) => Number(UsageOf(table, context).Updated))
        .With("n_tup_del", static (table, context) => Number(UsageOf(table, context).Deleted))
        .With("n_live_tup", static (table, context) => SizeOf(table, context) is { } size ? Number(size.Rows) : SqlValue.Null)
        .With("n_dead_tup", static (table, context) => SizeOf(table, context) is { } size ? Number(size.DeadRows) : SqlValue.Null)
        .With("last_analyze", static (table, context) =>
            Moment(context.Server!.Loaded.Statistics?.GetValueOrDefault(table.Table?.Id ?? 0)?.AnalyzedAt ?? 0));

    private static SystemRows<RelationEntry> Indexes() =>
        new SystemRows<RelationEntry>(static server => server.Objects.Relations.Where(static relation => relation.Index is not null))
        {
            Load = LoadUsageAsync,
            ["relid"] = static index => Number(index.Owner!.Oid),
            ["indexrelid"] = static index => Number(index.Oid),
            ["schemaname"] = static index => Text(index.Schema.Name),
            ["relname"] = static index => Text(index.Owner!.Name),
            ["indexrelname"] = static index => Text(index.Name),
        }.With("idx_scan", static (index, context) => Number(UsageOf(index, context).Scans))
            .With("last_idx_scan", static (index, context) => Moment(UsageOf(index, context).LastScanAt))
            .With("idx_tup_read", static (index, context) => Number(UsageOf(index, context).RowsRead))
            .With("idx_tup_fetch", static (index, context) => Number(UsageOf(index, context).RowsRead));

    private static RelationUsage UsageOf(RelationEntry relation, EvaluationContext context) => relation.Table is not { } table ? s_unused
        : context.Server!.Loaded.Usage!.GetValueOrDefault(UsageKey.Of(table, relation.Index?.Id ?? UsageKey.WholeTable), s_unused);

    private static RelationUsage UsageOfIndexes(RelationEntry relation, EvaluationContext context)
    {
        RelationUsage sum = new();
        foreach (TableIndex index in relation.Table?.Indexes ?? [])
            sum.Add(context.Server!.Loaded.Usage!.GetValueOrDefault(UsageKey.Of(relation.Table!, index.Id), s_unused));
        return sum;
    }

    private static IndexSize? SizeOf(RelationEntry relation, EvaluationContext context) =>
        relation.Table is { } table ? context.Server!.Loaded.Sizes?.RowsOf(table) : null;

    private static async ValueTask LoadUsageAsync(ServerView server, StatementRun run) =>
        server.Loaded.Usage ??= Take(server, await MonitorOf(server).GetUsageAsync(run.Cancellation).ConfigureAwait(false));

    private static async ValueTask LoadStatementsAsync(ServerView server, StatementRun run) =>
        server.Loaded.Statements ??= Take(server, await MonitorOf(server).GetStatementsAsync(run.Cancellation).ConfigureAwait(false));

    private static async ValueTask LoadEventsAsync(ServerView server, StatementRun run)
    {
        if (!ClientPrivileges.ReadsAllStatistics(server))
            throw AccessErrors.Denied("permission denied for view shardforge_events");
        server.Loaded.Events ??= Take(server, await MonitorOf(server).GetEventsAsync(run.Cancellation).ConfigureAwait(false));
    }

    // As in PostgreSQL, being a member of the statement's role is not enough.
    private static bool MaySee(EvaluationContext context, uint user) =>
        context.Server!.User.Oid == user || ClientPrivileges.ReadsAllStatistics(context.Server!);

    private static SqlValue Time(DateTimeOffset time) => Number(Timestamps.ToMicroseconds(time));

    private static SqlValue Moment(long microseconds) => microseconds == 0 ? SqlValue.Null : Number(microseconds);
}
