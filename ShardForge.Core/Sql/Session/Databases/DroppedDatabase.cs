using ShardForge.Sql.Catalog;
using ShardForge.Sql.Syntax;

namespace ShardForge.Sql.Session.Databases;

/// <summary>Ends a session whose database has been dropped under it, with the error that DROP DATABASE … FORCE gives.</summary>
/// <remarks>
/// DROP DATABASE misses a session that connects after its check for users, or that is on an unreachable node. Such a session notices the
/// drop as a missing database, or as a missing sequence if its statement had already begun.
/// </remarks>
internal static class DroppedDatabase
{
    /// <returns>57P01 if the error is a result of the drop, the error itself if not, or what has kept the node from telling.</returns>
    public static async ValueTask<Exception> ExplainAsync(SqlSession session, Exception error, CancellationToken cancellationToken)
    {
        SqlEngine engine = session.Engine;
        if (engine.Database.IsDefault || error is not SqlException { SqlState: SqlState.UndefinedTable or SqlState.UndefinedDatabase })
            return error;
        try
        {
            CatalogImage cluster = await engine.Catalogs.Versions.ReadLatestAsync(engine.Client, cancellationToken).ConfigureAwait(false);
            return cluster.Databases.Find(engine.Database) is null ? Terminate(session) : error;
        }
        catch (Exception other) when (other is ShardForgeException or OperationCanceledException or ObjectDisposedException)
        {
            return other;
        }
    }

    public static SqlException Terminate(SqlSession session)
    {
        SqlException error = session.Lease.Terminate("terminating connection due to administrator command");
        session.Rollback();
        return error;
    }
}
