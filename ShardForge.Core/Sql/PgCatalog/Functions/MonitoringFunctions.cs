using ShardForge.Sql.Catalog;
using ShardForge.Sql.Catalog.Security;
using ShardForge.Sql.Catalog.Sessions;
using ShardForge.Sql.Executor;
using ShardForge.Sql.PgCatalog.Relations;
using ShardForge.Sql.Rows.Monitoring;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.PgCatalog.Functions;

/// <summary>Runs <c>pg_relation_size</c> and its relatives, and <c>pg_stat_statements_reset</c>. They ask the other nodes.</summary>
internal static class MonitoringFunctions
{
    /// <summary><paramref name="isByName"/> says whether the first argument is a name instead of an OID. No argument is NULL.</summary>
    public static async ValueTask<SqlValue> CallAsync(string function, SqlValue[] arguments, bool isByName, StatementRun run)
    {
        ServerView server = ServerFunctions.ServerOf(run.Context);
        if (function == "pg_stat_statements_reset")
        {
            await ResetAsync(server, Array.ConvertAll(arguments, static each => each.Integer), run.Cancellation).ConfigureAwait(false);
            return Cell.Text("");
        }

        Func<RelationSizes, long>? measure = function switch
        {
            "pg_database_size" => OfDatabase(server, arguments[0], isByName),
            "pg_tablespace_size" => OfTablespace(server, arguments[0], isByName),
            _ => server.Objects.TryGetRelation(ServerFunctions.OidOf(arguments[0]), out RelationEntry? relation)
                ? OfRelation(function, relation, arguments is [_, var fork] ? fork.Text : "main") : null,
        };
        return measure is null ? SqlValue.Null
            : Cell.Number(measure(await ActivityRelations.LoadSizesAsync(server, run).ConfigureAwait(false)));
    }

    private static async Task ResetAsync(ServerView server, long[] filter, CancellationToken cancellationToken)
    {
        if (!server.User.IsSuperuser)
            throw AccessErrors.Denied("permission denied for function pg_stat_statements_reset");
        (uint user, uint database, long queryId) =
            ((uint)filter.ElementAtOrDefault(0), (uint)filter.ElementAtOrDefault(1), filter.ElementAtOrDefault(2));
        ActivityRelations.Take(server,
            await ActivityRelations.MonitorOf(server).ResetStatementsAsync(user, database, queryId, cancellationToken)
                .ConfigureAwait(false));
    }

    private static Func<RelationSizes, long> OfRelation(string function, RelationEntry relation, string fork)
    {
        if (fork is not ("main" or "fsm" or "vm" or "init"))
            throw new SqlException(SqlState.InvalidParameterValue, "invalid fork name");
        if (fork != "main" || relation.Kind is not ('r' or 'm' or 'i') || (relation.Owner ?? relation).Table is not { } table)
            return static _ => 0;
        return (function, relation.Index) switch
        {
            ("pg_stat_get_live_tuples", null) => sizes => sizes.RowsOf(table).Rows,
            ("pg_stat_get_dead_tuples", null) => sizes => sizes.RowsOf(table).DeadRows,
            ("pg_indexes_size", null) => sizes => sizes.IndexBytesOf(table),
            ("pg_indexes_size" or "pg_stat_get_live_tuples" or "pg_stat_get_dead_tuples", _) => static _ => 0,
            (_, { } index) => sizes => sizes.BytesOf(table, index),
            ("pg_total_relation_size", _) => sizes => sizes.RowsOf(table).Bytes + sizes.IndexBytesOf(table),
            _ => sizes => sizes.RowsOf(table).Bytes,
        };
    }

    private static Func<RelationSizes, long>? OfDatabase(ServerView server, SqlValue database, bool isByName)
    {
        if (DatabaseRelations.Find(server, database, isOid: !isByName) is not { } found)
            return null;
        if (!server.Catalog.Security.May(server.User, NamedObject.Database(found.Id, found.Name), Privileges.Connect)
            && !ClientPrivileges.IsIn(server, "pg_read_all_stats"))
        {
            throw AccessErrors.Denied($"permission denied for database {found.Name}");
        }

        return sizes => Total(server.OwnSession.Engine.Catalogs.Visit(server.Catalog, found.Id), sizes);
    }

    private static Func<RelationSizes, long>? OfTablespace(ServerView server, SqlValue space, bool isByName) =>
        (isByName ? space.Text : null, isByName ? 0 : space.Integer) switch
        {
            ("pg_default", _) or (_, ServerRelations.DefaultTablespace) =>
                sizes => server.OwnSession.Engine.Catalogs.AllOf(server.Catalog).Sum(each => Total(each, sizes)),
            ("pg_global", _) or (_, ServerRelations.GlobalTablespace) => static _ => 0,
            (null, _) => null,
            _ => throw new SqlException(SqlState.UndefinedObject, $"tablespace \"{space.Text}\" does not exist"),
        };

    private static long Total(CatalogImage catalog, RelationSizes sizes) =>
        catalog.Tables.Sum(table => sizes.RowsOf(table).Bytes + sizes.IndexBytesOf(table));
}
