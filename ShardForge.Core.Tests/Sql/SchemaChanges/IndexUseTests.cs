using ShardForge.Replication.Protocol;
using ShardForge.Sql;
using ShardForge.Sql.Ddl.SchemaChanges;
using ShardForge.Sql.Rows.Tables;
using ShardForge.Testing;

namespace ShardForge.Tests.Sql.SchemaChanges;

/// <summary>
/// Tests what query results do not show: which index is used, where its entries are placed, and in which order they are written.
/// </summary>
[Spread]
public sealed class IndexUseTests
{
    [Test]
    public async Task An_index_is_used_only_when_it_contains_all_requested_rows()
    {
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new() { Durable = false });
        await node.RunAsync("""
            create table t (id int primary key, a int, b text, c int); insert into t select i, i, i, i from generate_series(1, 900) i;
            create index positive on t (a) where c > 0; create index folded on t (lower(b)); create index hashed on t using hash (c)
            """);
        Assert.That(await node.RunAsync("explain select * from t where a = 1 and c >= 5"), Does.Contain("positive"));
        Assert.That(await node.RunAsync("explain select * from t where a = 1 and c >= 0"), Does.Contain("Seq Scan"));
        Assert.That(await node.RunAsync("explain select * from t where lower(b) = 'x'"), Does.Contain("folded"));
        Assert.That(await node.RunAsync("explain select * from t where c = -1"), Does.Contain("hashed"));
    }

    [Test]
    public async Task Rows_and_index_entries_with_the_same_placement_value_share_a_slot()
    {
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new() { Durable = false });
        await node.RunAsync("""
            create table customers (id int primary key);
            create table orders (customer bigint references customers, n int, code text, primary key (customer, n),
                unique (customer, code));
            create table notes (n int, tenant int, other int, primary key (n, tenant)) with (placed_by = 'tenant');
            create index on notes (other desc, n) with (placed_by = other);
            create index on orders (code);
            insert into customers values (42); insert into orders values (42, 1, 'a'); insert into notes values (7, 42, 42)
            """);
        List<ushort> slots = await node.Node.Client.ScanAsync(RowSnapshot.RangeOf([]), new ScanOptions(), default)
            .Where(static entry => StoredTables.IsRowOrEntry(entry.Key)).Select(static entry => NamespaceKey.SlotOf(entry.Key).Value)
            .ToListAsync();
        Assert.That(slots, Has.Count.EqualTo(6).And.All.EqualTo(0x0D5B));
        Assert.That(await node.RunAsync("select n from notes where other = 42; select tenant from notes where n = 7"), Is.EqualTo("7 42"));
        Assert.That(await node.RunAsync("create index on notes (n) with (placed_by = other)").StateAsync(), Is.EqualTo("22023"));
    }

    [Category("Slow")]
    [Test]
    public async Task A_multi_page_index_on_an_idle_table_is_built_in_one_scan()
    {
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new ShardForgeConfig { Durable = false, ShardCount = 2 });
        await node.RunAsync("""
            create table t (name text, id int, a int, b numeric, primary key (name, id));
            insert into t select chr(1 + i % 3), i, nullif(i * 7919 % 5000, 0), i / 4.0 from generate_series(1, 17000) i;
            create index on t (a desc) include (b) where id > 3; create unique index on t (b, a)
            """);
        await node.RunAsync("create index on t (a) with (placed_by = a)");
        Assert.That(node.Node.Replicas.Sum(static replica => replica.CatchUpsBegun), Is.Zero);
        await node.AssertIndexesAgreeAsync();
    }

    [Test]
    public async Task An_error_in_a_late_page_of_an_index_build_leaves_no_index()
    {
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new ShardForgeConfig { Durable = false, ShardCount = 1 });
        node.Hurry();
        await node.RunAsync("create table t (id int primary key); insert into t select generate_series(1, 9000)");
        Assert.That(await node.RunAsync("create index on t ((1 / (9000 - id)))").StateAsync(), Is.EqualTo("22012"));
        await node.UntilSweptAsync();
    }

    [Category("Slow")]
    [Test]
    public async Task An_index_scan_returns_rows_in_index_order_whatever_their_size(
        [Values(10, 30_000)] int bytes, [Values("index on t (a)", "unique index on t (a)")] string index)
    {
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new() { Durable = false });
        await using ShardForgeConnection session = await node.OpenAsync($"""
            create table t (id int primary key, a int, b text); create {index};
            insert into t select i, -i, i || repeat('x', {bytes}) from generate_series(1, 300) i
            """);
        string expected = string.Join(' ', Enumerable.Range(1, 100).Select(static i => $"{251 - i}"));

        // From the second run on, the query takes the fast path.
        for (int run = 0; run < 3; run++)
            Assert.That(await session.RunAsync("select rtrim(b, 'x') from t where a >= -250 order by a limit 100"), Is.EqualTo(expected));
    }

    [Test]
    public async Task A_search_finds_a_value_that_is_inserted_after_many_searches_missed_it()
    {
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new ShardForgeConfig { Durable = false, ShardCount = 2 });
        await using ShardForgeConnection session =
            await node.OpenAsync("create table t (id int primary key, a int); create index on t (a); insert into t values (1, 300)");
        for (int i = 0; i < 100; i++)
            Assert.That(await session.RunAsync("select id from t where a = 77"), Is.Empty);
        Assert.That(await session.RunAsync("select id from t where a = 300"), Is.EqualTo("1"));

        await session.RunAsync("insert into t select i, nullif(i, 2) from generate_series(2, 100) i");

        Assert.That(await session.RunAsync("select id from t where a = 77"), Is.EqualTo("77"));
        Assert.That(await session.RunAsync("select id from t where a is null"), Is.EqualTo("2"));
    }

    [Test]
    public async Task Setval_on_one_node_takes_effect_on_all_nodes()
    {
        await using ShardForgeTestCluster cluster = await ShardForgeTestCluster.StartAsync(new() { ShardCount = 1 });
        await cluster[0].RunAsync("create sequence s; select nextval('s')");
        await cluster[1].RunAsync("select setval('s', 10)");
        Assert.That(await cluster[0].RunAsync("select nextval('s')"), Is.EqualTo("11"));
    }

    [Test]
    public void Index_entries_are_sorted_bytewise([Values(1, 300, 6_000)] int count)
    {
        Random random = new(count);
        byte[][] keys = [.. Enumerable.Range(0, count).Select(_ => (byte[])[.. random.GetItems<byte>([0, 255], random.Next(30)), 1])
            .Distinct(ByteOrder.Instance)];
        EntryBuffer entries = new();
        foreach (byte[] key in keys)
            entries.Add(key, key);
        Assert.That(entries.Sort(), Is.Null);
        Assert.That(keys.Order(ByteOrder.Instance).Where((key, i) => !entries.Run.Read(i).Value.SequenceEqual(key)), Is.Empty);
        entries.Add(keys[0], []);
        Assert.That(entries.Sort(), Is.EqualTo(keys[0]));
    }

    [Test]
    public void Index_entries_from_pages_of_wide_rows_are_packed_together()
    {
        EntryBuffer entries = new();
        for (byte key = 0; key < 200; key++)
        {
            EntryBuffer page = new(expectedCount: 8_000);
            page.Add([key], [key, 1]);
            entries.Add(page.Run);
        }

        Assert.That(Enumerable.Range(0, entries.Count).Select(i => (int)entries.Run.Read(i).Value[0]),
            Is.EqualTo(Enumerable.Range(0, 200)));
        Assert.That(entries.Bytes, Is.LessThan(100_000));
    }
}
