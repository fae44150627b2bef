using System.Net;
using ShardForge.Sql.Binder;
using ShardForge.Sql.Catalog;
using ShardForge.Sql.Catalog.Security;
using ShardForge.Sql.Catalog.Sessions;
using ShardForge.Sql.Ddl;
using ShardForge.Sql.Ddl.SchemaChanges;
using ShardForge.Sql.Executor;
using ShardForge.Sql.PgCatalog;
using ShardForge.Sql.PgCatalog.Functions;
using ShardForge.Sql.PgCatalog.Relations;
using ShardForge.Sql.Planner;
using ShardForge.Sql.Planner.Statistics;
using ShardForge.Sql.Rows;
using ShardForge.Sql.Rows.Transactions;
using ShardForge.Sql.Session.Clients;
using ShardForge.Sql.Session.Databases;
using ShardForge.Sql.Session.Procedures;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Syntax.Tree;
using ShardForge.Sql.Types;
using ShardForge.Sql.Types.Formats;

namespace ShardForge.Sql.Session;

// The members through which the earlier stages call their session.
internal sealed partial class SqlSession
{
    RowServices IRowsSession.Engine => Engine;

    ITransactionBlock IRowsSession.Transaction => Transaction;

    Action? IRowsSession.Disconnect => Client is { } client ? () => client.Signal(ClientSignal.Terminate) : null;

    IEnumerable<IOpenCursor> IExecutorSession.OpenCursors => Cursors.All;

    StatisticsCache IPlannerSession.Statistics => Engine.Statistics;

    SchemaChangeService IDdlSession.SchemaChanges => Engine.SchemaChanges;

    IEnumerable<string> IPgCatalogSession.ListenedChannels => Channels.Listening;

    IEnumerable<PreparedRow> IPgCatalogSession.PreparedStatements => Prepared.All.Select(static each => new PreparedRow(each.Name,
        each.Source, each.PreparedAt, each.ParameterTypes, each.Description?.Columns?.Select(static column => column.Type),
            each.IsFromSql));

    uint ICatalogSession.GetOid(NamedKind kind, string text, EvaluationContext context) => context.Server!.Names.Get(kind, text, context);

    string? ICatalogSession.FindName(NamedKind kind, uint oid, EvaluationContext context) =>
        context.Server!.Names.Write(kind, oid, context);

    IOpenCursor IExecutorSession.GetCursor(string name) => Cursors.Get(name);

    IRunnablePlan IExecutorSession.Plan(
        Statement statement, CatalogImage catalog, EvaluationContext evaluation, ParameterTable parameters) =>
        StatementPlan.Create(statement, catalog, evaluation, parameters);

    ValueTask<SqlValue[]?> IExecutorSession.CallTriggerAsync(TriggerCall call, SqlValue[]? oldRow, SqlValue[]? newRow, StatementRun run) =>
        Plpgsql.CallTriggerAsync(call, oldRow, newRow, run);

    Action IPlannerSession.ApplySettings(Routine routine, ref EvaluationContext context)
    {
        Action restore = RoutineSettings.Apply(this, routine, context.Server!);
        context = Renew(context, context.Server!.Catalog);
        return restore;
    }

    Task<bool> IExecutorSession.SignalAsync(ServerView server, int processId, bool terminates, CancellationToken cancellationToken) =>
        IsObserver ? throw RefuseAction(terminates ? "pg_terminate_backend" : "pg_cancel_backend")
        : Engine.Clients.SignalAsync(server, processId, terminates ? ClientSignal.Terminate : ClientSignal.Cancel, cancellationToken);

    /// <summary>Whether the session may not act on other sessions or on statistics, as a read-only transaction may.</summary>
    public bool IsObserver { get; set; }

    private static SqlException RefuseAction(string function) =>
        new(SqlState.ReadOnlyTransaction, $"cannot execute {function}() in a read-only session");

    async ValueTask<int[]> IExecutorSession.FindBlockersAsync(int processId, StatementRun run)
    {
        ServerView server = run.Context.Server!;
        await LockRelations.LoadAsync(server, run).ConfigureAwait(false);
        return server.Loaded.Waits!.BlockersOf(processId);
    }

    ValueTask<SqlValue> IExecutorSession.CallMonitoringAsync(string function, SqlValue[] arguments, bool isByName, StatementRun run) =>
        IsObserver && function == "pg_stat_statements_reset" ? throw RefuseAction(function)
        : MonitoringFunctions.CallAsync(function, arguments, isByName, run);

    ValueTask<SqlValue> IExecutorSession.CallSlotFunctionAsync(string function, SqlValue[] arguments, StatementRun run) =>
        IsObserver && arguments.Length > 0 ? throw RefuseAction(function) : Slots.CallAsync(function, arguments, run);

    void IPgCatalogSession.Notify(string channel, string payload) => Channels.Notify(channel, payload);

    string IPgCatalogSession.ExportSnapshot() => ExportedSnapshots.Export(this);

    (IPEndPoint? Client, IPEndPoint? Server) IPgCatalogSession.Addresses => Client?.Addresses ?? default;

    string? IPgCatalogSession.CurrentQuery => Client is { } client ? client.RunningQuery : Activity.LastQuery;

    string? IPgCatalogSession.FindSetting(string name) => SettingAccess.Find(this, name);

    void IPgCatalogSession.SetConfig(string name, IReadOnlyList<string> values, bool isLocal, SecurityImage security) =>
        SettingAccess.Set(this, name, values, isLocal, security);

    async Task<List<ClientReport>> IPgCatalogSession.ListClientsAsync(CancellationToken cancellationToken) =>
        (await Engine.Clients.ListAsync(cancellationToken).ConfigureAwait(false)).Clients
        .FindAll(static client => client.State != "idle" || !ClusterClients.IsInProcess(client.ProcessId));

    Task<IReadOnlyList<BackgroundTaskStatus>> IPgCatalogSession.ListTasksAsync(CancellationToken cancellationToken) =>
        Engine.ListTasks(cancellationToken);

    ValueTask<bool> IPgCatalogSession.IsDatabaseDroppedAsync(StatementRun run) =>
        DefaultDatabase.IsDroppedAsync(run.Store, run.Cancellation);
}
