using ShardForge.Sql;
using ShardForge.Tests.Sql.SchemaChanges;

namespace ShardForge.Tests.Sql.Concurrency;

/// <summary>A change that has waited, or that has lost its locks, acts on the rows as the other transaction has left them.</summary>
[Spread]
public sealed class WaitingChangeTests
{
    private const string Rows = "select id, u, n from t order by id";

    private ShardForgeCluster _node = null!;

    [SetUp]
    public async Task OpenAsync()
    {
        _node = await ShardForgeCluster.OpenAsync(new ShardForgeConfig { Durable = false, ShardCount = 2 });
        await _node.RunAsync("""
            create table t (id int primary key, u int unique, n int); create index on t (n);
            insert into t values (1, 10, 0), (2, 20, 0), (3, 30, 0)
            """);
    }

    [TearDown]
    public async Task CloseAsync() => await _node.DisposeAsync();

    [TestCase("update t set u = 21 where id = 2", "1|10|1 2|21|0 3|30|1 8|20|0")]
    [TestCase("update t set id = 5 where id = 2", "1|10|1 3|30|1 5|20|1")]
    [TestCase("update t set u = 21 where id = 2; insert into t values (4, 20, 5)", "1|10|1 2|21|0 3|30|1 4|20|6")]
    [TestCase("delete from t where id = 2; insert into t values (2, 22, 5)", "1|10|1 2|22|5 3|30|1 8|20|0")]
    [TestCase("update t set u = null where id > 1; update t set u = 50 - 10 * id, n = id where id > 1", "1|10|1 2|30|3 3|20|4")]
    public async Task An_upsert_changes_the_row_that_has_its_value_after_the_wait(string first, string rows)
    {
        await using ShardForgeConnection holder = await _node.OpenAsync($"begin; {first}");
        Assert.That(await _node.RunAfterCommitOfAsync(holder,
            $"insert into t values (7, 10, 0), (8, 20, 0), (9, 30, 0) on conflict (u) do update set n = t.n + 1; {Rows}"),
            Is.EqualTo(rows));
        await _node.AssertIndexesAgreeAsync();
    }

    [TestCase("update t set n = 1 where id = 2", "1|10|7 3|30|7")]
    [TestCase("update t set n = 2 where id > 1", "1|10|7 2|20|9 3|30|9")]
    [TestCase("update t set u = 21, n = 1 where id = 2", "1|10|7 2|21|1 3|30|7 20|20|")]
    [TestCase("delete from t where id < 3", "3|30|7 10|10| 20|20|")]
    [TestCase("update t set id = -id, n = id - 1", "-3|30|9 -1|10|7")]
    public async Task A_merge_chooses_again_for_each_row_that_has_changed(string first, string rows)
    {
        await using ShardForgeConnection holder = await _node.OpenAsync($"begin; {first}");
        Assert.That(await _node.RunAfterCommitOfAsync(holder, $"""
            merge into t using (values (30), (10), (20)) s (i) on u = i
            when matched and n = 1 then delete when matched then update set n = n + 7 when not matched then insert values (i, i); {Rows}
            """), Is.EqualTo(rows));
        await _node.AssertIndexesAgreeAsync();
    }

    [Test]
    public async Task R45_Rows_that_are_found_against_the_key_order_each_get_their_own_new_version([Values] bool hasTrigger)
    {
        await _node.RunAsync("update t set n = id % 3; create function pass() returns trigger language plpgsql as 'begin return new; end'");
        if (hasTrigger)
            await _node.RunAsync("create trigger pass before update on t for each row execute function pass()");
        await using ShardForgeConnection holder = await _node.OpenAsync("begin; delete from t where id = 1; update t set u = 5, id = 9 "
            + "where id = 3");
        Assert.That(await _node.RunAfterCommitOfAsync(holder, $"update t set u = u + 1 where n between 0 and 2; {Rows}"),
            Is.EqualTo("2|21|2 9|6|0"));
        await _node.AssertIndexesAgreeAsync();
    }

    [Test]
    public async Task A_check_waits_for_the_writer_of_the_row_in_its_way_and_looks_again(
        [Values("unique (r)", "unique (r) deferrable", "unique (r) initially deferred", "exclude using gist (r with &&)",
            "exclude using gist (r with &&) initially deferred")] string constraint)
    {
        await _node.RunAsync($"create table b (id int primary key, r int4range, n int, {constraint})");
        foreach ((string first, bool frees) in (ValueTuple<string, bool>[])[("delete from b", true), ("update b set r = '[8,9)'", true),
            ("update b set n = 1", false), ("update b set id = 5", false), ("delete from b; insert into b values (6, '[1,2)')", false)])
        {
            await _node.RunAsync("delete from b; insert into b values (1, '[1,2)')");
            await using ShardForgeConnection holder = await _node.OpenAsync($"begin; {first}");
            Assert.That(await _node.RunAfterCommitOfAsync(holder, "insert into b values (2, '[3,4)'), (3, '[1,2)'), (4, '[5,6)')")
                .StateAsync(), Is.EqualTo(frees ? "done" : constraint[0] == 'u' ? "23505" : "23P01"), first);
            Assert.That(await _node.RunAsync("select count(*) from b"), Is.EqualTo(frees ? first[0] == 'd' ? "3" : "4" : "1"), first);
        }
    }

    [TestCase("delete from b", "2 3 4")]
    [TestCase("update b set id = 9", "2 4")]
    [TestCase("update b set r = '[5,6)'", "2 3")]
    [TestCase("insert into b values (9, '[3,4)')", "4")]
    public async Task R110_An_upsert_skips_the_rows_that_are_excluded_after_its_wait(string first, string inserted)
    {
        await _node.RunAsync("create table b (id int primary key, r int4range, exclude using gist (r with &&))");
        await _node.RunAsync("insert into b values (1, '[1,2)')");
        await using ShardForgeConnection holder = await _node.OpenAsync($"begin; {first}");
        Assert.That(await _node.RunAfterCommitOfAsync(holder,
            "insert into b values (2, '[3,4)'), (3, '[1,2)'), (4, '[5,6)'), (5, '[3,6)') on conflict do nothing returning id"),
            Is.EqualTo(inserted));
    }

    [TestCase("update t set u = 21 where id = 2", "read committed", "23503")]
    [TestCase("update t set u = null where id = 2", "read committed", "23503")]
    [TestCase("update t set id = 5 where id = 2", "read committed", "done")]
    [TestCase("update t set u = 21 where id = 2; insert into t values (4, 20)", "read committed", "done")]
    [TestCase("delete from t where id = 2; insert into t values (2, 22)", "read committed", "23503")]
    [TestCase("update t set u = 21 where id = 2; insert into t values (4, 20)", "repeatable read", "40001")]
    public async Task R50_A_child_of_a_unique_column_needs_a_parent_that_has_the_value_after_the_wait(
        string first, string level, string state)
    {
        await _node.RunAsync("create table c (u int references t (u))");
        await using ShardForgeConnection holder = await _node.OpenAsync($"begin; {first}");
        Assert.That(await _node.RunAfterCommitOfAsync(holder, $"begin isolation level {level}; insert into c values (10), (20), (30)")
            .StateAsync(), Is.EqualTo(state));
    }

    [TestCase("on delete cascade", "delete from t where id > 1", "1|1")]
    [TestCase("on delete set null", "delete from t where id > 1", "1|1 2| 3|")]
    [TestCase("on update cascade", "update t set id = -id", "1|-1 2|-2 3|-3")]
    public async Task R50_An_action_reaches_the_children_that_commit_while_it_waits(string action, string change, string children)
    {
        await _node.RunAsync($"create table c (id int primary key, t int references t {action}); insert into c values (1, 1), (2, 1)");
        await using ShardForgeConnection holder =
            await _node.OpenAsync("begin; update c set t = 2 where id = 2; insert into c values (3, 3)");
        Assert.That(await _node.RunAfterCommitOfAsync(holder, $"{change}; table c order by id"), Is.EqualTo(children));
    }

    [Test]
    public async Task R50_A_parent_is_checked_again_after_its_transaction_has_given_it_up(
        [Values("id", "u")] string column, [Values("read committed", "serializable")] string level)
    {
        await _node.RunAsync($"update t set u = id; create table c (t int references t ({column}))");
        foreach (string loss in (string[])["delete from t", $"update t set {column} = -{column}", "truncate t, c"])
        {
            await using ShardForgeConnection session =
                await _node.OpenAsync($"begin isolation level {level}; insert into c values (1); delete from c; {loss}");
            Assert.That(await session.RunAsync("insert into c values (1)").StateAsync(), Is.EqualTo("23503"), loss);
        }

        await using ShardForgeConnection late = await _node.OpenAsync("begin; savepoint s; insert into c values (1); rollback to s");
        await _node.RunAsync("delete from t");
        Assert.That(await late.RunAsync("insert into c values (1)").StateAsync(), Is.EqualTo("23503"));
    }

    [TestCase("unique (r) deferrable", "insert into b values (2, '[3,4)'), (3, '[1,2)')")]
    [TestCase("unique (r) initially deferred", "update b set r = '[1,2)'; set constraints all immediate")]
    [TestCase("unique (r) deferrable", "update b set r = '[1,2)'; savepoint s; delete from b; rollback to s")]
    [TestCase("exclude using gist (r with &&)", "update b set r = '[1,2)'; savepoint s; delete from b; rollback to s")]
    [TestCase("exclude using gist (r with &&)", "insert into b values (2, '[1,2)'); update b set id = 3 where id = 2")]
    [TestCase("exclude using gist (r with &&) deferrable", "update b set r = '[1,2)'; set constraints all immediate")]
    public async Task A_checked_value_whose_lease_was_lost_does_not_commit_beside_another(string constraint, string first)
    {
        await _node.RunAsync($"create table b (id int primary key, r int4range, {constraint}); insert into b values (1, '[8,9)')");
        await using ShardForgeConnection loser = await _node.OpenAsync($"begin; {first}");
        await loser.LoseLeaseAsync();
        await _node.RunAsync("insert into b values (9, '[1,2)')");
        Assert.That(await loser.RunAsync("commit").StateAsync(), Is.AnyOf("40001", "23505", "23P01"));
        Assert.That(await _node.RunAsync("select id from b where r = '[1,2)'"), Is.EqualTo("9"));
    }

    [Test]
    public async Task A_child_finds_its_parent_in_a_unique_index_that_was_rebuilt_while_it_waited()
    {
        await _node.RunAsync("create table c (u int references t (u))");
        await using ShardForgeConnection holder =
            await _node.OpenAsync("begin; alter table t alter n type text; update t set u = 40 where id = 1");
        Assert.That(await _node.RunAfterCommitOfAsync(holder, "insert into c values (20), (40) returning u"), Is.EqualTo("20 40"));
    }
}
