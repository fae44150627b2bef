using ShardForge.Backup;
using ShardForge.Sql;
using ShardForge.Sql.Rows.Encodings;
using ShardForge.Testing;
using ShardForge.Tests.Backup;
using ShardForge.Tests.Sql.SchemaChanges;
using ShardForge.Transactions;

namespace ShardForge.Tests.Sql.Space;

/// <summary>Values that are stored apart from their rows behave like all others, and leave nothing behind.</summary>
[Category("Slow")]
[TestFixture(1, 1)]
[TestFixture(3, 3)]
[TestFixture(3, 1)]
public sealed class LargeValueTests(int nodes, int replicas)
{
    private const string Schema = """
        create function big(i int) returns text immutable language sql as $$ select repeat('w' || i || ' ', 20000) $$;
        create table t (id int primary key, n int not null default 0, body text)
        """;

    private const string Digest = "select count(*), md5(string_agg(md5(t::text), '' order by id)) from t";

    private static readonly string[] s_statements =
    [
        "insert into t select i, i, case when i % 300 < 2 then big(i) else 'w' || i end from generate_series(1, 2500) i",
        "select md5(body) from t where id = 300", "select md5(body) from t where id = 300",
        "select id, length(body) from t where id between 299 and 302", "select length(body) from t where id in (1, 2, 600)",
        "select sum(length(body)), count(*) from t where body like 'w%00 %'", "select id from t order by length(body) desc, id limit 3",
        "select sum(length(b.body)) from t a join t b on b.id = a.n + 1 where a.id between 290 and 310",
        "select count(*) from t a join t b on a.body = b.body", "select length(body) from t where id = 1 for update",
        "select count(body), sum(octet_length(body)), count(distinct body is null) from t where body is not null",
        "select id, count(body), md5(body) from t group by id order by octet_length(body) desc, id limit 30",
        "set work_mem = 64; select md5(body) from t order by n % 300, id", "select md5(body) from t order by id / 9, -n limit 9 offset 3",
        "set work_mem = 64; select md5(a.body), md5(b.body) from t a full join t b on a.n / 2 = b.n - 1 order by a.id, b.id",
        "select md5(a.body), (select sum(b.n + octet_length(a.body)) from t b where b.n > a.n) from t a where id < 3 order by n",
        "select md5(body), (select count(*) from t b where b.body = a.body) from t a where id < 3 order by n",
        "with c as materialized (select * from t) select md5(a.body), md5(b.body) from c a join c b on a.id = b.n + 299 order by a.id",
        "select md5(body) from (select body, n from t union all select body, -n from t order by n offset 2400 limit 200) s",
        "select md5(body) from (select body from t union select body from t) s order by 1",
        "select count(*) from (select body b from (select body from t order by n limit 400) s offset 0) s where b like '% '",
        "select md5(body), rank() over (order by n) from t order by id", "select md5(lag(body) over (order by n)) from t order by id",
        "select distinct on (n / 300) md5(body) from t order by n / 300, id", "select md5(t::text) from t order by n limit 2",
        "select md5(a.body), b.id from t a, lateral (select id from t where n > a.n order by n limit 2) b where a.id < 3 order by a.id, 2",
        "begin; update t set body = big(-id) where id < 30; do $$ declare r t; begin for r in select * from t order by n limit 29 loop "
            + "delete from t where id < 30; assert r.body = big(-r.id); end loop; end $$; rollback",
        "select substr(body, n + 1, 9), left(body, -59990), right(body, id % 7), starts_with(body, 'w3') from t order by id",
        "set work_mem = 64; select left(body, 7), right(body, 3) from t order by substr(body, 5, 4), right(body, 9), id",
        "select min(left(b, 5)), max(substr(b, n, 3)) from (select body b, n from t offset 0) s where b ^@ 'w6'",
        "select (select count(*) from t b where b.body = left(a.body, 2)), substr(body, 1, 1 / n) from t a where id < 3 order by n",
        "select case when n = 300 then md5(body) when n < 2 or body like 'w6%' then left(body, 4) end from t order by id",
        "create table heads as select id, left(body, 4) from (select * from t) s; select * from heads order by id",
        "update t set n = t.n + 0 * length(left(s.body, 3)) from (select * from t) s where s.id = t.id + 1 and s.body ^@ 'w3'",
        "create index on t (n)", "create unique index on t (md5(body))", "analyze t",
        "select id from t where md5(body) = md5(big(600))", "select length(body) from t where n between 899 and 902 order by n",
        "create index words on t using gin (to_tsvector('simple', left(body, 20)))",
        "select id, length(body) from t where to_tsvector('simple', left(body, 20)) @@ 'w900 | w901' and body like '%1 '",
        "select sum(length(body)) from t where to_tsvector('simple', left(body, 20)) @@ 'w900 | w7'",
        "update t set n = n + 1", "update t set body = body || 'x' where id = 1 returning length(body)",
        "update t set body = big(300) where id = 2", "delete from t where id = 2400", "drop index words, t_md5_idx",
        "update t set n = null where id = 1", "update t set id = -id where id in (300, 5)", "update t set body = 'small' where id = 301",
        "update t set n = 0 where id = 600 returning md5(body)", "delete from t where id = 601 returning length(body)",
        "insert into t values (600, 1, big(0)), (900, 1, 'x') on conflict (id) do update set body = t.body || excluded.body",
        "insert into t values (901) on conflict (id) do update set id = -901",
        "merge into t using (values (1200), (1201), (9000)) s(i) on id = i when matched and i = 1200 then delete "
            + "when matched then update set n = length(body) when not matched then insert values (i, 0, big(i))",
        "begin; update t set body = big(7) where id = 1; declare c cursor for select md5(body) from t where id = 1; savepoint s; "
            + "delete from t where id = 1; fetch c; rollback to s; commit",
        "create table log (line text); create function note() returns trigger language plpgsql as "
            + "$$ begin insert into log values (old.body || coalesce(new.body, '')); return coalesce(new, old); end $$",
        "create trigger a before update or delete on t for each row execute function note(); "
            + "create trigger b after update or delete on t for each row execute function note()",
        "update t set n = 5 where id = 1500; delete from t where id = 1501; select sum(length(line)) from log",
        "create table u (id int primary key, n int, body varchar(200000) check (body <> '')); insert into u select id, 0, big(id) from t "
            + "where id between 1 and 9; create function touch() returns trigger language plpgsql as $$ begin if new.n = 1 then "
            + "new.id := -old.id; elsif new.n = 2 then return old; end if; new.n := new.n + 10; return coalesce(new, old); end $$",
        "create trigger a before update on u for each row execute function touch(); alter table u drop constraint u_body_check; "
            + "create trigger b after update or delete on u for each row when (old.n >= 0) execute function touch()",
        "update u set n = id % 3; update u set n = 2, body = 'x' where id = 3 returning md5(body)", "delete from u where id = 6",
        "insert into u values (8) on conflict (id) do update set n = 1", "select id, n, md5(body) from u order by id",
        "drop function note cascade", "alter table t add check (length(body) < 100)", "alter table t add check (body <> '')",
        "create table child (id int references t on delete cascade, j jsonb, a int[], b bytea)",
        "insert into child select 1800, to_jsonb(big(1)), array_fill(7, array[9000]), big(2)::bytea; select md5(child::text) from child",
        "delete from t where id = 1800", "alter table t add size int generated always as (length(body)) stored",
        "update t set n = 9 where id = 1801", "alter table t drop size; alter table t alter body type varchar using body || '!'",
        "create table twice as select 1 id, big(1) from generate_series(1, 2); alter table twice add primary key (id)",
        "create table p (k int, n int, v text) partition by list ((k + length(v) % 2)); create table p0 partition of p for values in (0); "
            + "create table p1 partition of p default; insert into p values (0, 0, big(1))",
        "update p0 set n = 1; update p set k = 1; select md5(v) from p1", Digest,
    ];

    [Test]
    public async Task Statements_give_the_answers_that_they_give_for_values_in_the_row()
    {
        await using ShardForgeTestCluster cluster = await StartAsync();
        await using ShardForgeCluster inline = await ShardForgeCluster.OpenAsync(new() { Durable = false });
        await inline.RunAsync(Schema);
        inline.Node.Transactions.StoresAsRelease03 = true;
        List<string> errors = [];
        foreach ((int i, string statement) in s_statements.Index())
        {
            string expected = await AnswerAsync(inline, statement);
            Assert.That(await AnswerAsync(cluster[i / 3 % nodes], statement), Is.EqualTo(expected), statement);
            errors.AddRange(expected.Split("error ").Skip(1));
        }

        Assert.That(string.Join(' ', errors), Is.EqualTo("23505 23502 23514 23505"));
        Assert.That(await ChunksAsync(inline), Is.Empty);
        Assert.That(await ChunksAsync(cluster[0]), Is.Not.Empty);
        Assert.That((await cluster[0].Admin.CheckAsync()).Problems, Is.Empty);

        static async Task<string> AnswerAsync(ShardForgeCluster db, string text) =>
            db.RunAsync(text) is var running && await running.StateAsync() is not "done" and var state ? $"error {state}" : await running;
    }

    [Test]
    public async Task A_trigger_reads_only_the_large_values_that_it_uses()
    {
        await using ShardForgeTestCluster cluster = await StartAsync();
        ShardForgeCluster db = cluster[0];
        await db.RunAsync("""
            insert into t values (1, 0, big(1));
            create function touch() returns trigger language plpgsql as $$ begin new.n := old.n + 1; return coalesce(new, old); end $$;
            create trigger a before update on t for each row execute function touch();
            create trigger b after update or delete on t for each row when (old.n >= 0) execute function touch()
            """);

        // Without its chunks, any read of the value fails.
        byte[] chunk = (await ChunksAsync(db))[0];
        await db.Node.Client.RunInTransactionAsync((transaction, _) =>
        {
            transaction.PutOwned(chunk, null);
            return Task.FromResult(0);
        }, options: null, CancellationToken.None);
        Assert.That(await db.RunAsync("update t set n = 7 returning n"), Is.EqualTo("1"));
        await db.RunAsync("begin; delete from t; rollback");
        await db.RunAsync("create or replace function touch() returns trigger language plpgsql as 'begin perform new; return new; end'");
        Assert.That(await db.RunAsync("update t set n = 7").StateAsync(), Is.EqualTo("XX001"));
    }

    [Test]
    public async Task Concurrent_writers_of_one_value_lose_nothing_while_the_table_is_rewritten()
    {
        await using ShardForgeTestCluster cluster = await StartAsync();
        await cluster[0].RunAsync("insert into t select i, 0, big(i) from generate_series(1, 8) i");
        string[] appends =
        [
            "update t set body = body || 'x', n = n + 1 where id = 1", "update t set body = body || 'x', n = n + 1 where body like 'w1 %'",
            "insert into t values (1) on conflict (id) do update set body = t.body || 'x', n = t.n + 1",
        ];
        await Task.WhenAll(appends.Select(async (append, i) =>
        {
            for (int round = 0; round < 15; round++)
            {
                await cluster[i % nodes].RunAsync(append);
                Assert.That(await cluster[i % nodes].RunAsync("select length(body) - n from t where id = 1"), Is.EqualTo("60000"));
            }
        }).Append(cluster[0].RunAsync("alter table t alter n type numeric")));

        Assert.That(await cluster[0].RunAsync("select length(body) from t where id = 1"), Is.EqualTo("60045"));
        Assert.That((await cluster[0].Admin.CheckAsync()).Problems, Is.Empty);
    }

    [Test]
    public async Task Splits_templates_and_restores_keep_the_values_and_a_truncation_frees_them()
    {
        await using ShardForgeTestCluster cluster = await StartAsync();
        ShardForgeCluster db = cluster[0];
        string expected = await db.RunAsync($"insert into t select i, 0, big(i) from generate_series(1, 20) i; {Digest}");
        MemoryStore store = new();
        await db.BackupAsync(store, new BackupOptions { Chain = "c" });
        await db.RunAsync("truncate t");
        await SqlCalls.UntilAsync(async () => await ChunksAsync(db) is [], "the chunks are deleted");

        await db.RunAsync("drop table t");
        await db.RestoreAsync(store, new RestoreOptions { Chain = "c", Tables = ["t"] });
        await db.Admin.SplitShardAsync(1);
        await db.RunAsync("create database twin template postgres");

        Assert.That(await cluster[nodes - 1].RunAsync(Digest), Is.EqualTo(expected));
        Assert.That(await db.Admin.CheckAsync(), Has.Property("Rows").EqualTo(40).And.Property("Problems").Empty);
    }

    [Test]
    public async Task Other_columns_do_not_touch_the_chunks_and_check_finds_wrong_ones()
    {
        await using ShardForgeTestCluster cluster = await StartAsync();
        ShardForgeCluster db = cluster[0];
        await db.RunAsync("insert into t values (1, 0, big(1))");
        byte[] chunk = (await ChunksAsync(db)).Single(), orphan = [.. chunk];
        orphan[^8] ^= 1;
        ClientTransaction damage = await db.Node.Sql.Client.BeginTransactionAsync(options: null, CancellationToken.None);
        damage.PutOwned(chunk, value: null);
        damage.PutOwned(orphan, [1]);
        await damage.CommitAsync(CancellationToken.None);

        Assert.That(await db.RunAsync("update t set n = n + 1; select id, n from t"), Is.EqualTo("1|1"));
        Assert.That(await db.RunAsync("select body from t").StateAsync(), Is.EqualTo("XX001"));
        Assert.That((await db.Admin.CheckAsync()).Problems.Select(static each => each.Description),
            Is.EquivalentTo(["row's large value is missing or corrupt", "chunk of a large value has no row"]));
    }

    [Test]
    public async Task A_query_reads_no_value_that_it_only_sorts_past_counts_or_measures()
    {
        await using ShardForgeTestCluster cluster = await StartAsync();
        ShardForgeCluster db = cluster[0];
        await db.RunAsync("alter table t add file bytea, add note varchar; insert into t values (1, 2, big(1), big(1)::bytea, big(1))");
        ClientTransaction damage = await db.Node.Sql.Client.BeginTransactionAsync(options: null, CancellationToken.None);
        (await ChunksAsync(db)).ForEach(chunk => damage.PutOwned(chunk, value: null));
        await damage.CommitAsync(CancellationToken.None);
        await db.RunAsync("insert into t values (2, 1, big(2))");

        foreach ((string query, string answer) in ((string, string)[])[
            ("select left(body, 2) from t order by n limit 1", "w2"), ("select left(body, 2) from t order by id offset 1", "w2"),
            ("select left(s.body, 2) from (select * from t order by n limit 1) s left join t on t.id = s.n", "w2"),
            ("select id from t where file is not null", "1"), ("select count(body), sum(length(file)) from t", "2|60000"),
            ("select octet_length(body), octet_length(note) from t where id = 1", "60000|60000"),
            ("delete from t where file is null returning id", "2")])
        {
            Assert.That(await db.RunAsync(query), Is.EqualTo(answer), query);
        }
    }

    [Test]
    public async Task A_range_reads_only_its_chunks_and_an_unused_value_is_not_read()
    {
        await using ShardForgeTestCluster cluster = await StartAsync();
        ShardForgeCluster db = cluster[nodes - 1];
        await db.RunAsync("""
            alter table t add file bytea; create view v as select * from t; create table log (id int, part bytea);
            create function noisy(i int) returns int language plpgsql as $$ begin return i; end $$;
            insert into t values (1, 3, repeat('ä€😀', 25000), repeat('0123456789', 25000)::bytea)
            """);

        // Each value has four chunks, and loses the third.
        ClientTransaction damage = await db.Node.Sql.Client.BeginTransactionAsync(options: null, CancellationToken.None);
        foreach (byte[][] chunks in (await ChunksAsync(db)).Chunk(4))
            damage.PutOwned(chunks[2], value: null);
        await damage.CommitAsync(CancellationToken.None);

        foreach ((string query, string answer) in ((string, string)[])[
            ("select encode(substring(file from 65535 for 4), 'escape') from t where id = 1", "4567"),
            ("select encode(substr(file, length(file) - n + 1), 'escape'), get_byte(file, n), get_bit(file, 8) from v", "789|51|1"),
            ("select length(substr(file, i * 60000, 9)) from t, generate_series(4, 4) i", "9"),
            ("select left(body, 2), right(body, 2), substr(body, 3, 2), body ^@ 'ä€', bit_length(body) from t", "ä€|€😀|😀ä|t|1800000"),
            ("select id from v where get_byte(file, 249999) = 57 order by left(body, 5)", "1"),
            ("select max(get_byte(file, 1)), min(pg_column_size(file)) from (select * from v limit 5) s", "49|250004"),
            ("select (select get_byte(file, 2) from t), length(substr(file, 300000, 5)), substr(file, null, 1) is null from t", "50|0|t"),
            ("select case when n > 5 then md5(file) else 'no' end from t", "no"), ("select n = 3 or body like '%x' from t", "t"),
            ("select coalesce(n, length(body)) from t", "3"),
            ("select id from v for update", "1"), ("select noisy(id), get_byte(file, 0) from v", "1|48"),
            ("insert into log select id, substr(file, 1, 2) from v returning length(part)", "2"),
            ("update log set id = 2 from v where v.id = log.id returning get_byte(v.file, 3)", "51"),
            ("delete from log using v where v.file is not null returning log.id", "2"),
            ("select get_byte(file, 250000) from t", "2202E"), ("select substr(file, 1, -1) from t", "22011"),
            ("select substr(file, 131072, 2) from t", "XX001"), ("delete from t where file is not null returning length(file)", "250000")])
        {
            Task<string> running = db.RunAsync(query);
            Assert.That(await running.StateAsync() is not "done" and var state ? state : await running, Is.EqualTo(answer), query);
        }
    }

    [Test]
    public async Task The_feed_counts_an_unchanged_value_once_towards_its_limit()
    {
        await using ShardForgeCluster db = await ShardForgeCluster.OpenAsync(new() { Durable = false });
        int length = db.Node.Transactions.Limits.TransactionBytesMax / 5 * 3;
        await db.RunAsync($"{Schema}; insert into t values (1, 0, repeat('x', {length}))");
        FeedPosition start = await db.GetFeedPositionAsync();
        await db.RunAsync("update t set n = 1");

        using CancellationTokenSource limit = new(SqlCalls.Limit);
        TableRowChange change = await db.Sql.WatchTableAsync("t", start).SelectMany(static set => set.Changes).FirstAsync(limit.Token);

        Assert.That(change.New!.Get<string>("body"), Has.Length.EqualTo(length));
    }

    [Test]
    public async Task Vacuum_full_frees_a_dropped_column_and_keeps_xmin()
    {
        await using ShardForgeTestCluster cluster = await StartAsync();
        ShardForgeCluster db = cluster[nodes - 1];
        const string Rows = "select id, n, xmin from t order by n";
        await db.RunAsync("create index on t (n); insert into t select i, i, left(big(i), i * 2000) from generate_series(1, 20) i");
        await db.RunAsync("create table child (id int references t, gone int); insert into child values (1, 1)");
        string expected = await db.RunAsync($"alter table t drop body; alter table child drop gone; {Rows}");

        await using ShardForgeConnection earlier = await db.OpenAsync("begin isolation level repeatable read; select 1");
        await db.RunAsync("vacuum full");

        Assert.That(await db.RunAsync("select pg_total_relation_size('t') / 10000"), Is.EqualTo("0"));
        Assert.That(await earlier.RunAsync(Rows).StateAsync(), Is.EqualTo("40001"));
        Assert.That(await db.RunAsync(Rows), Is.EqualTo(expected));
        await SqlCalls.UntilAsync(async () => await ChunksAsync(db) is [], "the chunks are deleted");
        Assert.That((await db.Admin.CheckAsync()).Problems, Is.Empty);
    }

    [Test]
    public async Task The_feed_of_a_table_gives_old_and_new_values_whole()
    {
        await using ShardForgeTestCluster cluster = await StartAsync();
        FeedPosition start = await cluster[0].GetFeedPositionAsync();
        foreach (string change in (string[])["insert into t values (1, 0, big(1))", "update t set n = 1", "update t set body = big(22)"])
            await cluster[0].RunAsync(change);
        await cluster[0].RunAsync("delete from t");

        using CancellationTokenSource limit = new(SqlCalls.Limit);
        string[] lengths = await cluster[nodes - 1].Sql.WatchTableAsync("t", start).SelectMany(static set => set.Changes).Take(4)
            .Select(static change => $"{change.Old?.Get<string>("body").Length}>{change.New?.Get<string>("body").Length}")
            .ToArrayAsync(limit.Token);

        Assert.That(string.Join(' ', lengths), Is.EqualTo(">60000 60000>60000 60000>80000 80000>"));
    }

    private async Task<ShardForgeTestCluster> StartAsync()
    {
        ShardForgeTestCluster cluster = await ShardForgeTestCluster.StartAsync(
            new() { Nodes = nodes, ReplicationFactor = replicas, ElectionTimeout = TimeSpan.FromSeconds(1) });
        await cluster[0].RunAsync(Schema);
        return cluster;
    }

    private static async Task<List<byte[]>> ChunksAsync(ShardForgeCluster db) => await db.Node.Sql.Client
        .ScanAsync(new PlacedRange(NamespaceKey.Prefix(KeyNamespace.Tables, []), SlotRange.All), new ScanOptions(), CancellationToken.None)
        .Select(static entry => entry.Key).Where(static key =>
        {
            ReadOnlySpan<byte> ids = NamespaceKey.BytesOf(key);
            return KeyEncoding.ReadInteger(ref ids) < 0 && KeyEncoding.ReadInteger(ref ids) == LargeValue.IndexId;
        }).ToListAsync();
}
