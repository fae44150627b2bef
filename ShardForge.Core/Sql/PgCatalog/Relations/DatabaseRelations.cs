using ShardForge.Sql.Catalog;
using ShardForge.Sql.Catalog.Security;
using ShardForge.Sql.Catalog.Sessions;
using ShardForge.Sql.Types;
using static ShardForge.Sql.Types.Cell;

namespace ShardForge.Sql.PgCatalog.Relations;

/// <summary><c>pg_database</c> and <c>pg_db_role_setting</c>.</summary>
internal static class DatabaseRelations
{
    // The default database is listed under both of its names. The row for the name that the session has not used gets this oid. It claims
    // to accept no connections, so that a tool which visits every database, such as pg_dumpall, does not see the same data twice.
    private const uint SecondNameOid = 13_001;

    internal sealed record Row(uint Oid, DatabaseEntry Database);

    internal sealed record SettingRow(SettingScope Scope, string[] Settings);

    public static SystemRows Databases { get; } = new SystemRows<Row>(RowsOf)
    {
        Load = static async (server, run) =>
            server.Loaded.IsDatabaseDropped ??= await server.OwnSession.IsDatabaseDroppedAsync(run).ConfigureAwait(false),
        ["oid"] = static row => Number(row.Oid),
        ["datname"] = static row => Text(row.Database.Name),
        ["encoding"] = static _ => Number(ServerRelations.Utf8),
        ["datlocprovider"] = static _ => Letter('c'),
        ["datistemplate"] = static row => Flag(row.Database.IsTemplate),
        ["datallowconn"] = static row => Flag(row.Database.AllowsConnections && row.Oid != SecondNameOid),
        ["datconnlimit"] = static row => Number(row.Database.ConnectionLimit),
        ["dattablespace"] = static _ => Number(ServerRelations.DefaultTablespace),
        ["datcollate"] = static _ => Text("C"),
        ["datctype"] = static _ => Text("C.UTF-8"),
    }.With("datdba", static (row, context) => Number(context.Server!.Catalog.Security.OwnerOf(row.Database.Id.Oid)))
        .With("datacl", static (row, context) =>
            AccessList.ToValue(context.Server!.Catalog.Security.GrantsOn(row.Database.Id.Oid), context.Server!.Catalog.Security));

    public static SystemRows Settings { get; } = new SystemRows<SettingRow>(static server => server.Catalog.Databases.Settings
        .OrderBy(static each => (each.Key.Database, each.Key.Role)).Select(static each => new SettingRow(each.Key, each.Value)))
    {
        IsCached = true,
        ["setdatabase"] = static row => Number(row.Scope.Database),
        ["setrole"] = static row => Number(row.Scope.Role),
        ["setconfig"] = static row => ToValue(row.Settings),
    };

    public static SqlValue SettingsOf(Role role, EvaluationContext context) =>
        ToValue(context.Server!.Catalog.Databases.Settings.GetValueOrDefault(new SettingScope(0, role.Oid)));

    /// <summary>Resolves a function's argument, which is a name or an oid. An unknown oid gives null.</summary>
    /// <exception cref="Syntax.SqlException">3D000: no database has the name.</exception>
    public static DatabaseEntry? Find(ServerView server, SqlValue database, bool isOid) =>
        !isOid ? server.FindDatabase(database.Text) ?? throw DatabaseImage.Missing(database.Text)
        : database.Integer == 0 ? null
        : server.Catalog.Databases.Find(database.Integer == SecondNameOid ? default : DatabaseId.Of((uint)database.Integer));

    private static SqlValue ToValue(string[]? settings) =>
        settings is null ? SqlValue.Null : Cell.Array(SqlTypes.Text, settings.Select(Text));

    public static IEnumerable<Row> RowsOf(ServerView server)
    {
        string[] names = server.Loaded.IsDatabaseDropped == true ? [DatabaseImage.Alias]
            : [server.Session.ClusterName, DatabaseImage.Alias];
        return names.Distinct(StringComparer.Ordinal).OrderBy(name => name != server.Session.DatabaseName)
            .Select(name => server.FindDatabase(name)!).Where(static each => each.Id.IsDefault)
            .Select(static (each, i) => new Row(i == 0 ? Oids.Database : SecondNameOid, each))
            .Concat(server.Catalog.Databases.All.Skip(1).Select(static each => new Row(each.Id.Oid, each)));
    }
}
