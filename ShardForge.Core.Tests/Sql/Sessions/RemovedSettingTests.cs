using ShardForge.Sql.Catalog;
using ShardForge.Sql.Rows.CatalogStore;
using ShardForge.Sql.Rows.Tables;
using ShardForge.Sql.Session.Upkeep;
using ShardForge.Tests.Sql.SchemaChanges;
using ShardForge.Transactions;

namespace ShardForge.Tests.Sql.Sessions;

/// <summary>The settings without effect that releases before 0.7 accepted.</summary>
public sealed class RemovedSettingTests
{
    [TestCase("set schema_change_wait = '1s'")]
    [TestCase("set enable_late_release = off")]
    public async Task A_removed_setting_is_unknown(string statement)
    {
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new ShardForgeConfig { Durable = false });
        Assert.That(await node.RunAsync(statement).StateAsync(), Is.EqualTo("42704"));
    }

    [Test]
    public async Task A_removed_setting_is_dropped_where_it_is_stored()
    {
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new ShardForgeConfig { Durable = false });
        await node.RunAsync("create function f() returns text language sql set work_mem = '1MB' as $$select current_setting('work_mem')$$");
        CatalogImage catalog = await OutdatedIndexes.ReadCatalogAsync(node.Node.Sql);
        Routine routine = catalog.Defined.FindRoutines("f", ["public"]).Single();
        ClientTransaction transaction = await node.Node.Client.BeginTransactionAsync(new() { Timeout = SqlCalls.Limit }, default);
        foreach (StoredEntry row in (StoredEntry[])[
            ObjectTables.RowOf(routine with { Settings = [new("schema_change_wait", "1s"), .. routine.Settings] }),
            DatabaseTables.RowOf(new SettingScope(0, 0), ["enable_late_release=off", "work_mem=2MB"]),
            CatalogRows.OfVersion(Guid.NewGuid(), catalog.NextId)])
        {
            transaction.Put(row.Key, row.Value);
        }

        await transaction.CommitAsync(default);
        Assert.That(await node.RunAsync("select f()"), Is.EqualTo("1MB"));
        Assert.That(await node.RunAsync("select setconfig::text from pg_db_role_setting"), Is.EqualTo("{work_mem=2MB}"));
    }
}
