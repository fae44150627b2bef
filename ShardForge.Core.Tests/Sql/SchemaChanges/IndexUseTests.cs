using ShardForge.Common;
using ShardForge.Sql.Session.SchemaChanges;
using ShardForge.Testing;

namespace ShardForge.Tests.Sql.SchemaChanges;

/// <summary>What PostgreSQL's answers do not show: which index is read, where entries are, and in which order they are written.</summary>
public sealed class IndexUseTests
{
    [Test]
    public async Task An_index_is_used_where_it_has_all_rows_that_are_asked_for()
    {
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new ShardForgeConfig());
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
    public async Task Rows_and_entries_that_are_placed_by_one_value_share_a_slot()
    {
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new ShardForgeConfig());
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

    [Test]
    public async Task A_sequence_that_is_set_on_one_node_is_set_on_all()
    {
        await using ShardForgeTestCluster cluster = await ShardForgeTestCluster.StartAsync(new() { ShardCount = 1 });
        await cluster[0].RunAsync("create sequence s; select nextval('s')");
        await cluster[1].RunAsync("select setval('s', 10)");
        Assert.That(await cluster[0].RunAsync("select nextval('s')"), Is.EqualTo("11"));
    }

    [Test]
    public void Entries_are_sorted_by_their_bytes([Values(1, 300, 6_000)] int count)
    {
        Random random = new(count);
        byte[][] keys = [.. Enumerable.Range(0, count).Select(_ => (byte[])[.. random.GetItems<byte>([0, 255], random.Next(30)), 1])
            .Distinct(ByteOrder.Instance)];
        EntryBuffer entries = new();
        foreach (byte[] key in keys)
            entries.Add(key, key);
        Assert.That(entries.Sort(), Is.Null);
        Assert.That(keys.Order(ByteOrder.Instance).Where((key, i) => !entries.ValueAt(i).Span.SequenceEqual(key)), Is.Empty);
        entries.Add(keys[0], []);
        Assert.That(entries.Sort(), Is.EqualTo(keys[0]));
    }
}
