using ShardForge.Sql;
using ShardForge.Sql.Ddl.SchemaChanges;

namespace ShardForge.Tests.Sql.SchemaChanges;

/// <summary>Other sessions write while the rows of a table are checked or copied.</summary>
[Spread]
public sealed class OnlineValidationTests
{
    private ShardForgeCluster _node = null!;

    [SetUp]
    public async Task OpenAsync()
    {
        _node = await ShardForgeCluster.OpenAsync(new ShardForgeConfig { Durable = false, ShardCount = 2 });
        _node.Changes().SmallTableRowsMax = 2;
        await _node.RunAsync("""
            create table p (id int primary key, code int unique, unique (id, code));
            insert into p select i, 10 * i from generate_series(1, 9) i;
            create table t (id int primary key, a int, b int, body text); create index on t (a); create index on t (b desc, a);
            insert into t select i, i, 10 * i, repeat('x', 20000 + i) from generate_series(3, 6) i
            """);
    }

    [TearDown]
    public async Task CloseAsync() => await _node.DisposeAsync();

    [TestCase("(a) references p", "delete from p where id in (1, 6, 9)", "23503")]
    [TestCase("(a) references p", "delete from p where id in (1, 9)", "done")]
    [TestCase("(a) references p", "update p set id = 0 where id = 4", "23503")]
    [TestCase("(a) references p", "update p set code = null", "done")]
    [TestCase("(a) references p", "delete from p where id = 4; commit; insert into p values (4)", "done")]
    [TestCase("(id) references p", "delete from p where id in (1, 5)", "23503")]
    [TestCase("(b) references p (code)", "update p set code = null where id = 5", "23503")]
    [TestCase("(b) references p (code)", "update p set id = -id", "done")]
    [TestCase("(a, b) references p (id, code)", "update p set code = 0 where id = 5", "23503")]
    [TestCase("(a, b) references p (id, code) match full", "insert into t values (1, 1)", "23503")]
    [TestCase("(a) references p, add foreign key (b) references p (code)", "update p set code = 0 where id = 5", "23503")]
    public async Task R48_A_new_foreign_key_finds_the_children_of_a_lost_parent_through_an_index(string key, string meanwhile, string state)
    {
        await _node.RunAsync("create table before as table p");
        foreach (RebuildPhase phase in (RebuildPhase[])[RebuildPhase.Loading, RebuildPhase.WaitingForWriters])
        {
            RunOnce(new() { [phase] = () => _node.RunAsync(meanwhile) });
            Assert.That(await _node.RunAsync($"begin; alter table t add foreign key {key}; rollback").StateAsync(), Is.EqualTo(state));
            await _node.RunAsync("delete from p; insert into p table before; delete from t where id = 1");
        }
    }

    [TestCase("add unique (a) deferrable, add unique (b) deferrable", "23505")]
    [TestCase("add unique (a), add unique (b)", "23505")]
    [TestCase("add exclude using gist (int4range(a, a + 1) with &&), add exclude using gist (int4range(b, b + 1) with &&)", "23P01")]
    [TestCase("add check (a > 0), add check (b > 30 or a = 3)", "23514")]
    [TestCase("add check (length(body) > 20000)", "23514")]
    public async Task R48_The_last_row_before_the_lock_is_checked_by_every_new_constraint(string change, string state)
    {
        RunOnce(new() { [RebuildPhase.WaitingForWriters] = () => _node.RunAsync("insert into t values (1, 1, 30, repeat('x', 20000))") });
        Assert.That(await _node.RunAsync($"alter table t {change}").StateAsync(), Is.EqualTo(state));
        Assert.That(await _node.RunAsync("select count(*) from pg_stat_progress_create_index"), Is.EqualTo("0"));
    }

    [TestCase("create unique index on t (length(body))")]
    [TestCase("create index on t (length(body)) where a > 3")]
    [TestCase("create index on t using gin ((array[length(body), a]))")]
    [TestCase("alter table t alter a type numeric")]
    [TestCase("alter table t alter id type numeric")]
    public async Task R48_A_copy_follows_large_values_that_change_in_each_phase(string change)
    {
        RunOnce(new()
        {
            [RebuildPhase.Scanning] = () => _node.RunAsync("update t set body = repeat('y', 70000) where id = 3"),
            [RebuildPhase.CatchingUp] = () => _node.RunAsync("delete from t where id = 4; update t set id = 7, b = 70 where id = 5"),
            [RebuildPhase.WaitingForWriters] = () =>
                _node.RunAsync("update t set body = 'y', a = 9 where id = 3; insert into t values (8, 8, 80, repeat('z', 70000))"),
        });
        await _node.RunAsync(change);
        Assert.That(await _node.RunAsync("select id, length(body) from t order by id"), Is.EqualTo("3|1 6|20006 7|20005 8|70000"));
        Assert.That((await _node.Admin.CheckAsync()).Problems, Is.Empty);
    }

    [Test]
    public async Task Writers_stay_out_of_a_copy_with_random_values_and_are_never_kept_out_of_a_validation()
    {
        string? state = null;
        RunOnce(new()
        {
            [RebuildPhase.Scanning] = async () => state = await _node.RunAsync("set lock_timeout = 1; delete from t").StateAsync(),
        });
        await _node.RunAsync("alter table t add r float8 default random()");
        Assert.That(state, Is.EqualTo("55P03"));

        await _node.RunAsync("alter table t add constraint fk foreign key (a) references p not valid");
        await using ShardForgeConnection writer = await _node.OpenAsync("begin; insert into t values (1, 1); insert into p values (0)");
        await _node.RunAsync("alter table t validate constraint fk");
        await writer.RunAsync("commit");
    }

    [Test]
    public async Task The_progress_of_a_build_names_each_phase_and_counts_the_rows([Values("(a)", "(length(body))")] string key)
    {
        List<string> seen = [];
        RunOnce(Enum.GetValues<RebuildPhase>().ToDictionary(static phase => phase, _ => (Func<Task>)(async () =>
            seen.Add(await _node.RunAsync("select phase, tuples_done, tuples_total from pg_stat_progress_create_index")))));
        await _node.RunAsync($"create index on t {key}");
        const string Validation = "index validation: scanning table|4|4";
        Assert.That(seen, Is.EqualTo((string[])["initializing|0|0", "building index: scanning table|0|0",
            "building index: loading tuples in tree|4|4", Validation, "waiting for writers before validation|4|4", Validation,
            Validation]));
    }

    private void RunOnce(Dictionary<RebuildPhase, Func<Task>> actions) =>
        _node.Changes().OnPhase = phase => actions.Remove(phase, out Func<Task>? action) ? action() : Task.CompletedTask;
}
