using ShardForge.Sql;
using ShardForge.Tests.Sql.SchemaChanges;

namespace ShardForge.Tests.Sql.Execution;

/// <summary>Indexes, large values and triggers follow every kind of change to a row.</summary>
public sealed class RowMaintenanceTests
{
    private ShardForgeCluster _node = null!;

    [SetUp]
    public async Task OpenAsync() => _node = await ShardForgeCluster.OpenAsync(new ShardForgeConfig { Durable = false, ShardCount = 2 });

    [TearDown]
    public async Task CloseAsync() => await _node.DisposeAsync();

    [Category("Slow")]
    [Test]
    public async Task Updates_upserts_and_merges_of_any_columns_keep_large_values_and_all_indexes(
        [Values("plain", "moving trigger", "partitioned", "transition table")] string shape, [Values] bool indexesBody)
    {
        bool isPartitioned = shape == "partitioned";
        await using ShardForgeConnection session = await _node.OpenAsync($"""
            create table t (id int primary key, u int, n int, body text, next int, twice int generated always as (2 * n) stored)
                {(isPartitioned ? "partition by range (id)" : "")};
            create unique index on t ({(isPartitioned ? "id, u" : "u")}) include (n); create index on t (twice) include (u) where u > 3;
            create index on t using gin ((array[n, u])); create table sizes (n int8); insert into sizes values (0)
            """);
        if (indexesBody)
            await session.RunAsync("create index on t ((length(body) + n)); create index on t using gin ((array[u, length(body)]))");
        await session.RunAsync(shape switch
        {
            "partitioned" => "create table t1 partition of t for values from (0) to (4); create table t2 partition of t default",
            "moving trigger" => """
                create function move() returns trigger language plpgsql as
                    'begin new.id = coalesce(new.next, new.id); new.next = null; return new; end';
                create trigger move before update on t for each row execute function move()
                """,
            "transition table" => """
                create function grow() returns trigger language plpgsql as 'begin update sizes set n = n
                    + (select coalesce(sum(length(body)), 0) from fresh) - (select coalesce(sum(length(body)), 0) from stale);
                    return null; end';
                create trigger grow after update on t referencing old table stale new table fresh execute function grow()
                """,
            _ => "select",
        });
        await session.RunAsync("insert into t select i, i, i, repeat('x', 20000) from generate_series(1, 4) i; begin");
        Dictionary<int, (int U, int N, int Size)> rows = Enumerable.Range(1, 4).ToDictionary(static i => i, static i => (i, i, 20_000));
        Random random = new(shape.Length + (indexesBody ? 100 : 0));
        for (int step = 0; step < 45; step++)
        {
            (int id, int way, int columns) = (rows.Keys.Order().ElementAt(random.Next(4)), random.Next(4), random.Next(1, 16));
            (int to, (int u, int n, int size)) = (id, rows[id]);
            List<string> set = [];
            if ((columns & 1) != 0)
                set.Add($"{(shape == "moving trigger" ? "next" : "id")} = {to = random.Next(1, 9)}");
            if ((columns & 2) != 0)
                set.Add($"u = {u = random.Next(1, 9)}");
            if ((columns & 4) != 0)
                set.Add($"n = {n = random.Next(4)}");
            if ((columns & 8) != 0)
                set.Add($"body = repeat('x', {size = 3 + (20_000 * random.Next(3))})");
            string list = string.Join(", ", set);
            string text = way == 0 ? $"merge into t using (values ({id})) s (i) on id = i when matched then update set {list}"
                : way == 1 && !isPartitioned ? $"insert into t values (0, {rows[id].U}) on conflict (u) do update set {list}"
                : $"update t set {list} where id {(way == 2 ? "+ 0" : "")} = {id}";
            bool isTaken = rows.Any(each => each.Key != id && (each.Key == to || (!isPartitioned && each.Value.U == u)));
            Assert.That(await session.RunAsync($"savepoint s; {text}").StateAsync(), Is.EqualTo(isTaken ? "23505" : "done"), text);
            if (isTaken || random.Next(6) == 0)
                await session.RunAsync("rollback to s");
            else if (rows.Remove(id))
                rows[to] = (u, n, size);

            Assert.That(await session.RunAsync("select id, u, twice, length(body || '') from t order by id"), Is.EqualTo(string.Join(' ',
                rows.OrderBy(static row => row.Key).Select(static row => $"{row.Key}|{row.Value.U}|{2 * row.Value.N}|{row.Value.Size}"))));
            if (step % 5 < 4)
                continue;
            await session.RunAsync("commit");
            Assert.That((await _node.Admin.CheckAsync()).Problems, Is.Empty, $"step {step}");
            await session.RunAsync("begin");
        }

        Assert.That(await session.RunAsync("table sizes"),
            Is.EqualTo($"{(shape == "transition table" ? rows.Values.Sum(static row => row.Size - 20_000) : 0)}"));
        await session.RunAsync("delete from t; commit");
        Assert.That((await _node.Admin.CheckAsync()).Problems, Is.Empty);
    }

    [TestCase("insert into c values (1, 9); update c set id = 2", "23503")]
    [TestCase("insert into c values (1, 9); update c set id = 2; insert into c values (1, 1)", "23503")]
    [TestCase("insert into c values (1, 9); update c set p = 1; insert into c values (2, 1)", "done")]
    [TestCase("insert into c values (1, 9); alter table p add n int default 9", "23503")]
    [TestCase("insert into c values (1, 9); reindex table p; insert into p values (0, 9)", "done")]
    [TestCase("insert into c values (1, 9); alter table p alter pad type text; insert into p values ('', 9)", "done")]
    [TestCase("insert into c values (1, 9); alter table p drop pad; insert into p values (9)", "done")]
    [TestCase("insert into c values (1, 1); alter table p drop pad; set constraints all immediate; delete from p", "23503")]
    [TestCase("insert into c values (1, 1); commit; begin; delete from p; alter table c alter id type text", "23503")]
    [TestCase("insert into c values (1, 1); commit; begin; delete from p; truncate c", "done")]
    [TestCase("insert into c values (1, 1); commit; begin; delete from p; alter table c drop id", "23503")]
    public async Task A_deferred_reference_is_judged_by_the_rows_and_tables_as_they_are_at_the_commit(string text, string state)
    {
        await _node.RunAsync("""
            create table p (pad int, code int unique); insert into p values (0, 1);
            create table c (id int primary key, p int references p (code) initially deferred)
            """);
        Assert.That(await _node.RunAsync($"begin; {text}; commit").StateAsync(), Is.EqualTo(state));
    }

    [TestCase("update t set id = 3 where id = 2", "23P01")]
    [TestCase("update t set id = 3 where id = 2; update t set id = 4 where id = 1", "23P01")]
    [TestCase("update t set id = 3 where id = 2; insert into t values (2, '[7,8)')", "23P01")]
    [TestCase("update t set r = '[5,6)' where id = 1", "done")]
    [TestCase("update t set live = false where id = 1; set constraints all immediate; update t set live = true", "23P01")]
    [TestCase("delete from t where id = 2", "done")]
    public async Task A_deferred_exclusion_follows_its_row_to_another_key(string text, string state)
    {
        await _node.RunAsync("""
            create table t (id int primary key, r int4range, live bool default true,
                exclude using gist (r with &&) where (live) initially deferred);
            insert into t values (1, '[1,3)')
            """);
        Assert.That(await _node.RunAsync($"begin; insert into t values (2, '[2,4)'); {text}; commit").StateAsync(), Is.EqualTo(state));
    }

    [Category("Slow")]
    [Test]
    public async Task A_merge_that_exceeds_work_mem_finds_a_second_change_of_a_row_with_more_partners_than_a_part()
    {
        await _node.RunAsync("create table t (id int primary key, n int); insert into t values (1, 0), (2, 0)");
        const string Merge = "set work_mem = 64; merge into t using generate_series(1, 2500) i on id = 1 + i % 2 when matched and i in";
        Assert.That(await _node.RunAsync($"{Merge} (2, 2500) then update set n = i").StateAsync(), Is.EqualTo("21000"));
        Assert.That(await _node.RunAsync($"{Merge} (1, 2500) then update set n = i; table t order by id"), Is.EqualTo("1|2500 2|1"));
    }
}
