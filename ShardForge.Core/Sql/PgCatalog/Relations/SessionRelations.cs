using ShardForge.Sql.Catalog.Sessions;
using ShardForge.Sql.Ddl.SchemaChanges;
using ShardForge.Sql.Executor;
using ShardForge.Sql.Types;
using static ShardForge.Sql.Types.Cell;

namespace ShardForge.Sql.PgCatalog.Relations;

/// <summary>The relations of <c>pg_catalog</c> that describe sessions.</summary>
internal static class SessionRelations
{
    public static IReadOnlyDictionary<string, SystemRows> All { get; } = new Dictionary<string, SystemRows>
    {
        ["pg_stat_progress_create_index"] = new SystemRows<RebuildProgress>(
            static server => server.OwnSession.SchemaChanges.Progress.Values)
        {
            ["pid"] = static change => Number(change.ProcessId),
            ["datid"] = static change => Number(change.Database.Oid),
            ["datname"] = static change => Text(change.DatabaseName),
            ["relid"] = static change => Number(Oids.Of(change.Table.Oid)),
            ["index_relid"] = static _ => Number(0),
            ["command"] = static change => Text(change.Command),
            ["phase"] = static change => Text(change.PhaseName),
            ["tuples_total"] = static change => Number(change.RowsTotal),
            ["tuples_done"] = static change => Number(change.RowsDone),
        },
        ["pg_stat_database"] = new SystemRows<DatabaseRelations.Row>(DatabaseRelations.RowsOf)
        {
            Load = LoadClientsAsync,
            ["datid"] = static row => Number(row.Oid),
            ["datname"] = static row => Text(row.Database.Name),
        }.With("numbackends",
            static (row, context) => Number(context.Server!.Loaded.Clients!.Count(client => client.DatabaseId == row.Database.Id))),
        ["pg_stat_activity"] = new SystemRows<ClientReport>(
            static server => server.Loaded.Clients!.Select(client => ClientPrivileges.Restrict(server, client)))
        {
            Load = LoadClientsAsync,
            ["datid"] = static client => Number(client.DatabaseId.Oid),
            ["pid"] = static client => Number(client.ProcessId),
            ["application_name"] = static client => Text(client.Application),
            ["client_addr"] = static client => Text(client.Address),
            ["client_port"] = static client => Optional(client.Port),
            ["backend_start"] = static client => Optional(client.ConnectedAt),
            ["xact_start"] = static client => Optional(client.TransactionAt),
            ["query_start"] = static client => Optional(client.QueryAt),
            ["state_change"] = static client => Optional(client.StateAt),
            ["backend_xmin"] = static client => Optional(client.HistoryFrom),
            ["state"] = static client => Text(client.State),
            ["query"] = static client => Text(client.Query),
            ["backend_type"] = static client => Text(client.State is null ? null : "client backend"),
            ["datname"] = static client => Text(client.Database),
        }.With("usesysid", static (client, context) => Optional(client.UserOid ?? ClientPrivileges.RoleOf(context.Server!, client)?.Oid))
            .With("usename", static (client, context) => Text(ClientPrivileges.RoleOf(context.Server!, client)?.Name))
            .With("backend_xid", static (client, context) => Optional(
                context.Server!.Loaded.Waits!.Find(client.ProcessId) is { Transaction: { } own, Held.Length: > 0 } ? own.Xid : null))
            .With("wait_event_type", static (client, context) => Text(WaitOf(client, context.Server!).Type))
            .With("wait_event", static (client, context) => Text(WaitOf(client, context.Server!).Event)),
        ["pg_locks"] = LockRelations.Locks,
        ["shardforge_tasks"] = TaskRelation.Rows,
        ["pg_cursors"] = new SystemRows<IOpenCursor>(static server => [.. server.OwnSession.OpenCursors])
        {
            ["name"] = static cursor => Text(cursor.Name),
            ["statement"] = static cursor => Text(cursor.Source),
            ["is_holdable"] = static cursor => Flag(cursor.IsHeld),
            ["is_binary"] = static cursor => Flag(cursor.IsBinary),
            ["is_scrollable"] = static cursor => Flag(cursor.CanScroll),
            ["creation_time"] = static cursor => Number(cursor.DeclaredAt),
        },
        ["pg_prepared_statements"] = new SystemRows<PreparedRow>(static server => [.. server.OwnSession.PreparedStatements])
        {
            ["name"] = static statement => Text(statement.Name),
            ["statement"] = static statement => Text(statement.Source),
            ["prepare_time"] = static statement => Number(statement.PreparedAt),
            ["parameter_types"] = static statement => TypeList(statement.ParameterTypes),
            ["result_types"] = static statement => TypeList(statement.ResultTypes),
            ["from_sql"] = static statement => Flag(statement.IsFromSql),
        },
    };

    // A client whose state is hidden from the user shows no wait event.
    private static (string? Type, string? Event) WaitOf(ClientReport client, ServerView server) => client.State switch
    {
        null => default,
        "active" when client.IsQueued => ("IPC", "Admission"),
        "active" => LockRelations.WaitEventOf(server.Loaded.Waits!, client.ProcessId) is { } kind ? ("Lock", kind) : default,
        _ => ("Client", "ClientRead"),
    };

    private static async ValueTask LoadClientsAsync(ServerView server, StatementRun run)
    {
        if (server.Loaded.Clients is not null)
            return;
        await LockRelations.LoadAsync(server, run).ConfigureAwait(false);
        server.Loaded.Clients = await server.OwnSession.ListClientsAsync(run.Cancellation).ConfigureAwait(false);
    }

    private static SqlValue Optional(long? number) => number is null ? SqlValue.Null : Number(number.Value);

    private static SqlValue TypeList(IEnumerable<SqlType>? types) =>
        types is null ? SqlValue.Null : Cell.Array(SqlTypes.RegType, types.Select(static type => Number(type.Oid)));
}
