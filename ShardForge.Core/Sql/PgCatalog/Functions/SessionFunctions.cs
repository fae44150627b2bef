using System.Net;
using ShardForge.Sql.Catalog;
using ShardForge.Sql.Catalog.Security;
using ShardForge.Sql.Catalog.Sessions;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Types;
using ShardForge.Sql.Types.Overloads;
using static ShardForge.Sql.PgCatalog.Functions.ServerFunctions;
using static ShardForge.Sql.Types.Cell;

namespace ShardForge.Sql.PgCatalog.Functions;

/// <summary>The session information functions, such as <c>current_user</c>, <c>current_database</c> and <c>current_setting</c>.</summary>
internal static class SessionFunctions
{
    private static readonly string s_version = typeof(SessionFunctions).Assembly.GetName().Version?.ToString(3) ?? "";

    public static void AddTo(FunctionCatalog catalog)
    {
        catalog.Add("version() text",
            static (_, _) => Text($"PostgreSQL {SessionSettings.DefaultOf("server_version")} (ShardForge {s_version})"),
                Volatility.Stable);
        catalog.Add("current_database() name", static (_, context) => Text(context.DatabaseName), Volatility.Stable);
        catalog.Add("current_schema() name", static (_, context) => Text(context.CurrentSchema), Volatility.Stable);
        catalog.Add("current_schemas(bool) name[]", static (arguments, context) => Names(arguments[0].Boolean
            ? context.CurrentPath.Where(SchemaNames.IsTemporary).Union([SystemRelation.PgCatalog, .. SchemasOf(context)])
                : SchemasOf(context)), Volatility.Stable);
        catalog.AddBound("pg_typeof(any) regtype", static types => (_, _) => Number(types[0].Oid), Volatility.Stable, isStrict: false);
        AddSettings(catalog);
        AddNotifications(catalog);
        AddConnection(catalog);
    }

    /// <summary>Returns the schemas of the search path that exist, without the temporary schema.</summary>
    public static IEnumerable<string> SchemasOf(EvaluationContext context) =>
        context.CurrentPath.Where(name => name != context.TemporarySchema && context.Server?.Objects.FindSchema(name) is not null);

    private static void AddSettings(FunctionCatalog catalog)
    {
        foreach (string parameters in (string[])["text", "text, bool"])
        {
            Add(catalog, $"current_setting({parameters}) text", static (arguments, server, context) =>
                Text(IsOfRoutine(arguments[0].Text, context) ? string.Join(", ", context.RoutinePath!.Select(Identifiers.Quote))
                    : server.OwnSession.FindSetting(arguments[0].Text)
                    ?? (FlagOf(arguments, 1) ? null : throw SessionSettings.Unknown(arguments[0].Text))));
        }

        catalog.AddNullable("set_config(text, text, bool) text", static (arguments, context) =>
        {
            ServerView server = ServerOf(context);
            string name = arguments[0].Text ?? throw new SqlException(SqlState.NullNotAllowed, "SET requires parameter name");
            if (context.RunsAsOwner && SessionSettings.IsIdentity(name.ToLowerInvariant()))
                throw AccessErrors.Denied($"cannot set parameter \"{name}\" within security-definer function");
            SessionSettings.RequireMaySet(server.User, name);
            if (arguments[2].Boolean && IsOfRoutine(name, context))
                throw SqlException.NotSupported("A local change of search_path in a routine that has a SET clause for it");
            server.OwnSession.SetConfig(
                name, arguments[1].IsNull ? [] : [arguments[1].Text], arguments[2].Boolean, server.Catalog.Security);
            server.FollowSettings();
            return Text(server.OwnSession.FindSetting(name));
        }, Volatility.Volatile);
    }

    private static bool IsOfRoutine(string setting, EvaluationContext context) =>
        context.RoutinePath is not null && setting.Equals("search_path", StringComparison.OrdinalIgnoreCase);

    private static void AddNotifications(FunctionCatalog catalog)
    {
        catalog.AddNullable("pg_notify(text, text) void", static (arguments, context) =>
        {
            ServerOf(context).OwnSession.Notify(arguments[0].Text ?? "", arguments[1].Text ?? "");
            return Text("");
        }, Volatility.Volatile);
        catalog.AddRows("pg_listening_channels() text", static _ => static (_, context) =>
            ServerOf(context).OwnSession.ListenedChannels.Select(static channel => new[] { Text(channel) }));
    }

    private static void AddAddress(FunctionCatalog catalog, string side, Func<ServerView, IPEndPoint?> find)
    {
        Add(catalog, $"inet_{side}_port() int4", (_, server, _) => find(server) is { } end ? Number(end.Port) : SqlValue.Null);
        Add(catalog, $"inet_{side}_addr() inet", (_, server, _) => find(server)?.Address is { } address
            && (address.IsIPv4MappedToIPv6 ? address.MapToIPv4() : address).GetAddressBytes() is var bytes
                ? NetworkAddress.Of(bytes, bytes.Length * 8).ToValue() : SqlValue.Null);
    }

    private static void AddConnection(FunctionCatalog catalog)
    {
        AddAddress(catalog, "client", static server => server.OwnSession.Addresses.Client);
        AddAddress(catalog, "server", static server => server.OwnSession.Addresses.Server);
        Add(catalog, "pg_backend_pid() int4", static (_, server, _) => Number(server.Session.ProcessId));
        Add(catalog, "pg_postmaster_start_time() timestamptz", static (_, server, _) => Number(server.OwnSession.Engine.StartedAt));
        Add(catalog, "pg_conf_load_time() timestamptz", static (_, server, _) => Number(server.OwnSession.Engine.StartedAt));
        Add(catalog, "current_query() text",
            static (_, server, _) => Text(server.OwnSession.CurrentQuery), Volatility.Volatile);
        Add(catalog, "pg_export_snapshot() text",
            static (_, server, _) => Text(server.OwnSession.ExportSnapshot()), Volatility.Volatile);

        // pg_dump silently leaves out the rows of unlogged tables if this is true. It empties its search path before it asks.
        catalog.Add("pg_is_in_recovery() bool", static (_, context) => Flag(context.Server is { Settings.SearchPath.Count: > 0 } server
            && server.Session.Settings.Get("in_hot_standby") == "on"), Volatility.Stable);
        AddConstant(catalog, "pg_is_wal_replay_paused() bool", Flag(false));
        AddConstant(catalog, "pg_jit_available() bool", Flag(false));

        // Each statement reads the statistics anew.
        AddConstant(catalog, "pg_stat_clear_snapshot() void", Text(""));
        Add(catalog, "pg_my_temp_schema() oid",
            static (_, server, context) => Number(server.Objects.FindSchema(context.TemporarySchema ?? "")?.Oid ?? 0));
        Add(catalog, "pg_is_other_temp_schema(oid) bool", static (arguments, server, context) => Flag(server.Objects.Schemas
            .Any(schema =>
                schema.Oid == OidOf(arguments[0]) && SchemaNames.IsTemporary(schema.Name) && schema.Name != context.TemporarySchema)));
        Add(catalog, "pg_client_encoding() name", static (_, server, _) => Text(server.Session.Settings.Get("client_encoding")));
        AddConstant(catalog, "getdatabaseencoding() name", Text("UTF8"));
    }
}
