using ShardForge.Common;
using ShardForge.Sql.Catalog;
using ShardForge.Sql.Rows.CatalogStore;
using ShardForge.Sql.Rows.Leases;
using ShardForge.Sql.Rows.Tables;
using ShardForge.Sql.Rows.Transactions;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Syntax.Tree;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Session.Temporary;

/// <summary>Drops a session's temporary schema when the session has ended or its node has died. There is one per node.</summary>
/// <remarks><code>
/// a session ends       its node drops the schema
/// a lease ends         the node that sweeps leases drops the schemas that were created under it (LeaseSweep)
/// </code>
/// Schema names are never reused, so no session sees the leftovers in the meantime, and dropping twice is harmless.
/// </remarks>
internal sealed class TemporarySchemas(SqlEngine engine)
{
    private CancellationToken Stopping => engine.Client.Context.Stopping;

    public async ValueTask<string> TakeNameAsync(int processId, CancellationToken cancellationToken)
    {
        Timestamp now = await engine.Client.TakeTimestampAsync(cancellationToken).ConfigureAwait(false);
        return $"{SchemaNames.TemporaryPrefix}{now.Value}{processId}";
    }

    public async Task DropAsync(string schema, CancellationToken cancellationToken)
    {
        using SqlSession session = new(engine);
        session.Settings.TemporarySchema = schema;
        ParsedStatement drop = new(new Drop(0, ObjectKind.Schema, [new ObjectName(0, null, schema)], IfExists: true, IsCascade: true), "");
        using ScriptRun script = new(session, new PreparedText([drop], parameterNames: null), [], cancellationToken);
        while (await script.NextAsync().ConfigureAwait(false) is not null)
        {
        }
    }

    /// <summary>
    /// Drops the schema of a closed session. Retries until it succeeds, or until the lease ends and the sweep takes over.
    /// </summary>
    public async Task DropClosedAsync(string schema, NodeLease lease)
    {
        while (!lease.Ended.IsCancellationRequested && !await TryAsync(() => DropAsync(schema, lease.Ended)).ConfigureAwait(false))
            await Task.Delay(engine.Leases.Round, lease.Ended).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
    }

    /// <summary>Drops the schemas whose leases have ended. A failed drop is retried in the next round.</summary>
    /// <returns>True if there are no temporary schemas at all.</returns>
    public async Task<bool> DropAbandonedAsync()
    {
        bool hasAny = false;
        return await TryAsync(async () =>
        {
            CatalogImage cluster = await engine.Catalogs.Versions.ReadLatestAsync(engine.Client, Stopping).ConfigureAwait(false);
            foreach (DatabaseEntry database in cluster.Databases.All.Where(each =>
                DatabaseTables.HasRows(cluster, each.Id, ObjectTables.Temporary)))
            {
                hasAny = true;
                await engine.For(database).TemporarySchemas.DropAbandonedAsync(engine.Catalogs.Of(cluster, database.Id))
                    .ConfigureAwait(false);
            }
        }).ConfigureAwait(false) && !hasAny;
    }

    private async Task DropAbandonedAsync(CatalogImage catalog)
    {
        foreach (IGrouping<Guid,
            string> ofLease in catalog.Defined.TemporarySchemas.GroupBy(static each => each.Value, static each => each.Key))
        {
            if (await LeaseRows.ExistsAsync(engine.Client, ofLease.Key, Stopping).ConfigureAwait(false))
                continue;
            foreach (string schema in ofLease)
                await TryAsync(() => DropAsync(schema, Stopping)).ConfigureAwait(false);
        }
    }

    private static async Task<bool> TryAsync(Func<Task> work)
    {
        await ThreadPoolYield.Briefly();
        try
        {
            await work().ConfigureAwait(false);
            return true;
        }
        catch (SqlException error) when (error.SqlState == SqlState.UndefinedDatabase)
        {
            // The schema has gone with its database.
            return true;
        }
        catch (Exception error) when (error is SqlException || SystemTransactions.IsOutage(error))
        {
            return false;
        }
    }
}
