using ShardForge.Replication;
using ShardForge.Replication.Reads;
using ShardForge.Sql;
using ShardForge.Sql.Catalog;
using ShardForge.Sql.Rows.Tables;
using ShardForge.Sql.Types;
using ShardForge.Testing;
using ShardForge.Tests.Sql.Concurrency;
using ShardForge.Tests.Sql.SchemaChanges;

namespace ShardForge.Tests.Sql.RoundTrips;

/// <summary>A table that is read often and written rarely is read without a message, and never out of date (R96).</summary>
[Spread]
public sealed class TableLeaseTests
{
    private ShardForgeTestCluster _cluster = null!;
    private int _tableCount;

    [OneTimeSetUp]
    public async Task StartAsync() => _cluster = await TestSettings.StartHealthyClusterAsync(nodes: 3);

    [OneTimeTearDown]
    public async Task StopAsync() => await _cluster.DisposeAsync();

    [SetUp]
    public void PrintSeed() => TestContext.Out.WriteLine($"seed {_cluster.Seed}");

    [TestCase("select n from {0} where id = 1", "update {0} set n = 7 where id = 1", "7")]
    [TestCase("select id from {0} where n = 7", "insert into {0} values (99, 7)", "99")]
    [TestCase("select sum(a.n) from {0} a join {0}_other b using (id)", "delete from {0}_other where id > 2", "20")]
    [TestCase("select sum(n) from {0}_view", "update {0} set n = 1", "12")]
    [TestCase("select count(*) from {0}", "truncate {0}", "0")]
    public async Task R96_A_query_sends_no_message_and_sees_the_next_write(string query, string change, string answer)
    {
        foreach (string begin in (string[])["select 1", "begin"])
        {
            string table = await CreateAsync(), text = query.Replace("{0}", table, StringComparison.Ordinal);
            await using ShardForgeConnection first = await _cluster[0].OpenAsync(begin), second = await _cluster[1].OpenAsync(begin);
            await Task.WhenAll(UntilLocalAsync(first, text), UntilLocalAsync(second, text));
            await _cluster[2].RunAsync(change.Replace("{0}", table, StringComparison.Ordinal));
            Assert.That(await first.RunAsync(text), Is.EqualTo(answer));
            Assert.That(await second.RunAsync(text), Is.EqualTo(answer));
        }
    }

    [Test]
    public async Task R96_A_query_sees_the_commit_of_a_large_transaction_that_was_open_while_it_ran()
    {
        string table = await CreateAsync(), text = $"select count(*) from {table}";
        await using ShardForgeConnection reader = await _cluster[1].Sql.OpenConnectionAsync();
        await using ShardForgeConnection writer = await _cluster[2].OpenAsync($"begin; insert into {table} values (13, 1)");
        Assert.That(await writer.Session.Transaction.Store!.TryStageAsync(default));
        for (int i = 0; i < 200; i++)
            Assert.That(await reader.RunAsync(text), Is.EqualTo("12"));
        await writer.RunAsync("commit");
        Assert.That(await reader.RunAsync(text), Is.EqualTo("13"));
    }

    [Test]
    public async Task R96_A_function_that_reads_another_table_sees_its_newest_rows()
    {
        string table = await CreateAsync(), text = $"select {table}_total() from {table} where n > 0 limit 1";
        await _cluster[0].RunAsync(
            $"create function {table}_total() returns bigint stable language sql as 'select sum(n) from {table}_other'");
        await using ShardForgeConnection reader = await _cluster[1].Sql.OpenConnectionAsync();
        await reader.RunAsync(text);
        await UntilLocalAsync(reader, $"select count(*) from {table}");
        await _cluster[2].RunAsync($"update {table}_other set n = 1");
        Assert.That(await reader.RunAsync(text), Is.EqualTo("12"));
    }

    [TestCase("update {0} set n = 1", "12")]
    [TestCase("truncate {0}; insert into {0} values (1, 5)", "5")]
    [TestCase("alter table {0} drop column n cascade; alter table {0} add n int default 2", "24")]
    public async Task R96_The_queries_of_a_volatile_function_send_no_message_and_see_the_next_write(string change, string answer)
    {
        string table = await CreateWithLoopAsync(), text = $"select {table}_sum()";
        await using ShardForgeConnection first = await _cluster[0].OpenAsync("select 1"), second = await _cluster[1].OpenAsync("select 1");
        await Task.WhenAll(UntilLocalAsync(first, text, tripsMax: 2), UntilLocalAsync(second, text, tripsMax: 2));
        await _cluster[2].RunAsync(change.Replace("{0}", table, StringComparison.Ordinal));
        Assert.That(await first.RunAsync(text), Is.EqualTo(answer));
        Assert.That(await second.RunAsync(text), Is.EqualTo(answer));
    }

    [Test]
    public async Task R96_A_leased_query_of_a_function_sees_the_writes_of_its_transaction()
    {
        string table = await CreateWithLoopAsync(), text = $"select {table}_sum()";
        await using ShardForgeConnection session = await _cluster[1].OpenAsync("begin");
        await session.RunAsync($"update {table} set n = 0 where id = 3; delete from {table} where id = 4");
        await UntilLocalAsync(session, text, tripsMax: 2);
        Assert.That(await session.RunAsync(text), Is.EqualTo("100"));
    }

    [Test]
    public async Task R96_A_function_at_repeatable_read_keeps_its_snapshot_beside_a_lease()
    {
        string table = await CreateWithLoopAsync(), text = $"select {table}_sum()";
        await using ShardForgeConnection earlier = await _cluster[1].OpenAsync($"begin isolation level repeatable read; {text}");
        await _cluster[2].RunAsync($"update {table} set n = 1");
        await using ShardForgeConnection later = await _cluster[1].OpenAsync("select 1");
        await UntilLocalAsync(later, text, tripsMax: 2);
        Assert.That(await earlier.RunAsync(text), Is.EqualTo("120"));
    }

    [Test]
    public async Task R96_No_lease_is_granted_over_a_prewrite_lock()
    {
        string name = await CreateAsync();
        Table table = (await _cluster[0].UntilLeasedAsync()).Tables.Single(each => each.Name == name);
        byte[] key = table.Storage.KeyOf([SqlValue.From(50L)]);
        await (await _cluster[0].BeginCommitAsync(key))(key, null);
        ShardReplica leader = Enumerable.Range(0, 3).Select(node => _cluster[node].FindLeading(key)).OfType<ShardReplica>().First();
        Timestamp now = await _cluster[0].Node.Timestamps.NextAsync(default);
        ulong granted = leader.TableLeases.Grant("holder", now, [RowSnapshot.RowsOf(table).Keys], out _);
        Assert.That(granted == 0 || !IsLocked(leader, key));
    }

    [Category("Slow")]
    [Test]
    public Task R81_The_catalog_lease_outlasts_a_pause_between_statements() => SqlCalls.UntilAsync(async () =>
    {
        CatalogImage catalog = await _cluster[1].UntilLeasedAsync();
        await Task.Delay(KeyLeaseGrants.Life);
        return _cluster[1].Node.Sql.Catalogs.IsLeased(catalog, Timestamp.Max);
    }, "a lease after a pause");

    private static bool IsLocked(ShardReplica replica, byte[] key) =>
        replica.LocksSeenBefore(long.MaxValue).Any(held => held.Key.AsSpan().SequenceEqual(key));

    // Without a lease, a scan needs a message on every node, and a point read on two of them.
    private static Task UntilLocalAsync(ShardForgeConnection reader, string text, int tripsMax = 0) => SqlCalls.UntilAsync(async () =>
    {
        for (int i = 0; i < 16; i++)
            await reader.RunAsync(text);
        return await TripCalls.CountAsync(() => reader.RunAsync(text)) <= tripsMax;
    }, "a read without a message");

    private async Task<string> CreateWithLoopAsync()
    {
        string table = await CreateAsync();
        await _cluster[0].RunAsync($"""
            create function {table}_sum() returns int language plpgsql as 'declare s int := 0; v int;
            begin for i in 1 .. 12 loop select n into v from {table} where id = i; s := s + coalesce(v, 0); end loop; return s; end'
            """);
        return table;
    }

    private async Task<string> CreateAsync()
    {
        string table = $"t{Interlocked.Increment(ref _tableCount)}";
        await _cluster[0].RunAsync($"""
            create table {table} (id int primary key, n int); create index on {table} (n);
            insert into {table} select generate_series(1, 12), 10;
            create table {table}_other (id int primary key, n int); insert into {table}_other table {table};
            create view {table}_view as table {table}
            """);
        return table;
    }
}
