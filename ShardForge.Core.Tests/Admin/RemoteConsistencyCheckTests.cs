using ShardForge.Admin;
using ShardForge.Sql.Catalog;
using ShardForge.Sql.Rows.Tables;
using ShardForge.Sql.Rows.Transactions;
using ShardForge.Sql.Types;
using ShardForge.Testing;
using ShardForge.Tests.Sql.SchemaChanges;

namespace ShardForge.Tests.Admin;

/// <summary>Tests the consistency check on a node that has to wait for every read.</summary>
public sealed class RemoteConsistencyCheckTests
{
    [Test, Category("Slow")]
    public async Task A_client_node_reports_what_the_last_read_of_each_step_finds()
    {
        const string Large = "(select string_agg(md5(i::text), '') from generate_series(1, 1000) i)";
        await using ShardForgeTestCluster cluster = await ShardForgeTestCluster.StartAsync(new()
        {
            Nodes = 1,
            ShardCount = 1,
            Configure = static (_, config) => config with { OperationTimeout = SqlCalls.Limit },
        });
        ShardForgeCluster db = cluster[0];
        await db.RunAsync($"""
            create extension vector;
            create table parent (id int primary key);
            create table batch (id int primary key, parent int constraint of_batch references parent);
            create table wide (id int primary key, parent int constraint of_wide references parent, note text);
            create table chunks (id int primary key, note text);
            create table twins (id int primary key, n int constraint once unique);
            create table points (id int primary key, v vector(2));
            insert into parent values (1);
            insert into batch select i, 1 from generate_series(1, 256) i;
            insert into wide values (1, 1, {Large});
            insert into chunks values (1, {Large});
            insert into twins values (2, 7);
            insert into points values (2, '[3,4]')
            """);
        await db.RunAsync("create index nearest on points using hnsw (v vector_l2_ops)");
        await db.Node.Client.RunInTransactionAsync(async (transaction, token) =>
        {
            CatalogImage catalog = await db.Node.Sql.Catalogs.ReadAsync(new TransactionStore(transaction, db.Node.Client), token);
            SqlValue[] row = [SqlValue.From(1L), SqlValue.From(7L)];
            foreach (Table table in catalog.Tables.Where(static table => table.Name is "parent" or "chunks" or "twins"))
                transaction.PutOwned(table.Storage.KeyOf(row), table.Name == "twins" ? table.Storage.ValueOf(row, transaction: 1) : null);
            TableStorage points = catalog.Tables.Single(static table => table.Name == "points").Storage;
            transaction.PutOwned(points.KeyOf(row), await transaction.GetAsync(points.KeyOf([SqlValue.From(2L), SqlValue.Null]), token));
            return 0;
        }, options: null, CancellationToken.None);

        ConsistencyReport report = await cluster[await cluster.AddClientNodeAsync()].Admin.CheckAsync();
        Assert.That(report.Problems.Select(static problem => $"{problem.Name}: {problem.Description}: {problem.Count}"), Is.EquivalentTo(
        [
            "of_batch: row references a key that does not exist: 256",
            "of_wide: row references a key that does not exist: 1",
            "chunks_pkey: chunk of a large value has no row: 1",
            "once: row duplicates the unique key of another row: 1",
            "nearest: row has no index entry: 1",
        ]));
    }
}
