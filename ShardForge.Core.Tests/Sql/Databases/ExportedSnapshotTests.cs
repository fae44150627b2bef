using Npgsql;
using ShardForge.Sql;
using ShardForge.Testing;
using ShardForge.Tests.Sql.Wire;

namespace ShardForge.Tests.Sql.Databases;

/// <summary>A session on any node can read at the snapshot of another one, as the workers of a parallel pg_dump do.</summary>
public sealed class ExportedSnapshotTests
{
    private const string Begin = "rollback; begin isolation level repeatable read";

    [Test]
    public async Task A_snapshot_can_be_imported_in_its_database_while_its_transaction_is_open()
    {
        await using ShardForgeTestCluster cluster = await Connections.StartClusterAsync();
        await using NpgsqlConnection exporter = await cluster[0].ConnectAsync(), importer = await cluster[1].ConnectAsync();
        await using ShardForgeConnection writer = await cluster[2].Sql.OpenConnectionAsync();
        await writer.AskAsync("create table t (id int primary key, n int); insert into t values (1, 1), (2, 1); create database other");
        string id = (string)(await exporter.AskAsync($"{Begin}; select pg_export_snapshot()"))!,
            import = $"set transaction snapshot '{id}'";
        await writer.AskAsync("update t set n = 10 where id = 1; insert into t values (3, 100)");

        Assert.That(await importer.AskAsync($"{Begin}; {import}; select sum(n) from t"), Is.EqualTo(2));
        Assert.That(await importer.AskAsync("update t set n = 5 where id = 1").StateAsync(), Is.EqualTo("40001"));
        await importer.AskAsync($"{Begin}; {import}; update t set n = n + 1 where id = 2; commit");
        Assert.That(await writer.AskAsync("select sum(n) from t"), Is.EqualTo(112));

        await using NpgsqlConnection other = await cluster[1].ConnectAsync("Database=other");
        Assert.That(await other.AskAsync($"{Begin}; {import}").StateAsync(), Is.EqualTo("0A000"));
        Assert.That(await importer.AskAsync($"begin isolation level serializable; {import}").StateAsync(), Is.EqualTo("0A000"));
        string forged = id[..^3] + (id[^3] == '0' ? '1' : '0') + id[^2..];
        Assert.That(await importer.AskAsync($"{Begin}; set transaction snapshot '{forged}'").StateAsync(), Is.EqualTo("22023"));

        await importer.AskAsync($"{Begin}; {import}");
        await exporter.AskAsync("commit");
        Assert.That(await importer.AskAsync("select sum(n) from t"), Is.EqualTo(2));
        Assert.That(await importer.AskAsync($"{Begin}; {import}").StateAsync(), Is.EqualTo("22023"));
    }

    [Test]
    public async Task A_serializable_importer_fails_if_what_it_has_read_was_changed_before_the_import()
    {
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new() { Durable = false });
        await using ShardForgeConnection exporter = await node.Sql.OpenConnectionAsync(), importer = await node.Sql.OpenConnectionAsync();
        await importer.AskAsync("create table t (id int primary key, n int); insert into t values (1, 1), (2, 1)");
        object? id = await exporter.AskAsync("begin isolation level serializable; select pg_export_snapshot()");
        await importer.AskAsync("update t set n = 0 where id = 1");
        await importer.AskAsync($"begin isolation level serializable; set transaction snapshot '{id}'");
        Assert.That(await importer.AskAsync("select sum(n) from t"), Is.EqualTo(2));
        Assert.That(await importer.AskAsync("update t set n = 0 where id = 2; commit").StateAsync(), Is.EqualTo("40001"));
    }
}
