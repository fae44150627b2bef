using ShardForge.Sql;
using ShardForge.Sql.Ddl.SchemaChanges;
using ShardForge.Sql.Rows.Tables;
using ShardForge.Sql.Rows.Transactions;
using ShardForge.Sql.Session;
using ShardForge.Sql.Types;

namespace ShardForge.Tests.Sql.SchemaChanges;

/// <summary>Tests the SQL rules of docs/internals/protocol.md, each with a history that would break without the rule.</summary>
[Spread]
public sealed class RuleTests
{
    private const string Count = "select count(*) from t";

    private ShardForgeCluster _node = null!;

    [SetUp]
    public async Task OpenAsync()
    {
        _node = await ShardForgeCluster.OpenAsync(new ShardForgeConfig { Durable = false, ShardCount = 2 });
        _node.Changes().SmallTableRowsMax = 2;
        await _node.RunAsync("""
            create table p (id int primary key, n int); insert into p select generate_series(1, 9), 0;
            create table t (id int primary key, a int); insert into t select i, i from generate_series(1, 5) i
            """);
    }

    [TearDown]
    public async Task CloseAsync()
    {
        await using ShardForgeCluster node = _node;
        await node.AssertIndexesAgreeAsync();
    }

    [Test]
    public async Task R43_Two_DDL_statements_block_each_other_only_if_they_use_the_same_name(
        [Values("create table y (b int)", "begin; create table y (b int); commit")] string text)
    {
        await using ShardForgeConnection first = await _node.OpenAsync("begin; create table x (a int)");
        Assert.That(await _node.RunAsync("set lock_timeout = 1; create table x ()").StateAsync(), Is.EqualTo("55P03"));
        await _node.RunAsync(text);
        await first.RunAsync("commit");
        Assert.That(await _node.RunAsync("select count(a + b) from x, y"), Is.EqualTo("0"));
    }

    [Test]
    public async Task R44_A_statement_uses_the_catalog_of_its_snapshot()
    {
        await using ShardForgeConnection old = await _node.OpenAsync("begin isolation level repeatable read; select * from t where id = 1");
        await _node.RunAsync("alter table t alter a type text using 'x' || a");
        await _node.UntilSweptAsync();
        Assert.That(await _node.RunAsync("select * from t where id = 1"), Is.EqualTo("1|x1"));
        Assert.That(await old.RunAsync("select * from t where id = 1"), Is.EqualTo("1|1"));
    }

    [Test]
    public async Task R44_A_historical_read_returns_the_rows_and_columns_of_its_timestamp()
    {
        Timestamp then = await _node.Node.Client.TakeTimestampAsync(default);
        await SqlCalls.UntilAsync(async () => (await _node.Node.Client.TakeTimestampAsync(default)).Time > then.Time, "a later time");
        await _node.RunAsync("alter table t drop a; truncate t; create role guest");
        string asOf = $"as of system time '{then.Time:O}'";
        Assert.That(await _node.RunAsync($"select * from t {asOf} where id = 2"), Is.EqualTo("2|2"));
        Assert.That(await _node.RunAsync($"begin; set transaction {asOf}; {Count}; commit; {Count}"), Is.EqualTo("5 0"));
        Assert.That(await _node.RunAsync($"begin {asOf}; select from t for update").StateAsync(), Is.EqualTo("25006"));
        Assert.That(await _node.RunAsync($"{Count} as of system time '-5 min'").StateAsync(), Is.EqualTo("42P01"));
        Assert.That(await _node.RunAsync($"{Count} as of system time 'infinity'").StateAsync(), Is.EqualTo("22023"));
        await using ShardForgeConnection guest = await _node.OpenAsync("set role guest");
        Assert.That(await guest.RunAsync($"{Count} {asOf}").StateAsync(), Is.EqualTo("42501"));
    }

    [Test]
    public async Task R45_A_statement_that_waited_for_a_row_lock_restarts_with_the_newer_catalog()
    {
        await using ShardForgeConnection first = await _node.OpenAsync("begin; alter table t add b int; update t set b = 7 where id = 1");
        await using ShardForgeConnection second = await _node.OpenAsync("begin");
        Task waiting = second.RunAsync("update t set a = 2 where id = 1; commit");
        await first.RunAsync("commit");
        await waiting;
        Assert.That(await _node.RunAsync("select * from t where id = 1"), Is.EqualTo("1|2|7"));
    }

    [Test]
    public async Task R46_The_conflict_check_of_a_row_covers_its_index_entries()
    {
        await _node.RunAsync("create index on t (a)");
        await using ShardForgeConnection first = await _node.OpenAsync("begin isolation level serializable; insert into t values (6, 1)");
        await first.LoseLocksAsync();
        await _node.RunAsync("insert into t values (6, 2)");
        Assert.That(await first.RunAsync("commit").StateAsync(), Is.EqualTo("40001"));
    }

    [Category("Slow")]
    [TestCase("create temporary table other (n int)", null)]
    [TestCase("create table other (n int); create view seen as select * from other", null)]
    [TestCase("truncate unread", null)]
    [TestCase("alter table r add b int", null)]
    [TestCase("create table other (n int); insert into r values (1, 1)", "40001")]
    [TestCase("truncate r", "40001")]
    [TestCase("alter table r rename to q", null)]
    [TestCase("drop index of_r", "40001")]
    [TestCase("create or replace function limit_of() returns int language sql as 'select 2'", null)]
    public async Task R43_A_serializable_writer_fails_only_on_DDL_that_affects_what_it_read(string change, string? state)
    {
        await _node.RunAsync("""
            create table r (id int primary key, a int); create index of_r on r (a); create table unread (n int);
            create function limit_of() returns int language sql as 'select 1'
            """);
        await using ShardForgeConnection writer = await _node.OpenAsync(
            "begin isolation level serializable; select id from r where a = limit_of(); insert into t values (6, 6)");
        await using ShardForgeConnection other = await _node.OpenAsync(change);
        Task commit = writer.RunAsync("commit");
        if (state is null)
            await commit;
        else
            Assert.That(await commit.StateAsync(), Is.EqualTo(state));
        Assert.That(await _node.RunAsync("select count(*) from t where id = 6"), Is.EqualTo(state is null ? "1" : "0"));
    }

    [Test]
    public async Task R43_DDL_during_the_commit_of_a_serializable_writer_is_a_conflict()
    {
        await _node.RunAsync("create table r (id int primary key)");
        await using ShardForgeConnection writer =
            await _node.OpenAsync("begin isolation level serializable; select id from r; insert into t values (6, 6)");
        TransactionStore store = writer.Session.Transaction.Store!;
        await new CommitChecks(store).PrepareAsync(CancellationToken.None);
        await _node.RunAsync("alter table r rename to q");
        await Assert.ThatAsync(() => store.Transaction.CommitAsync(CancellationToken.None).AsTask(),
            Throws.TypeOf<TransactionConflictException>());
    }

    [Test]
    public async Task R47_DDL_waits_for_a_writer_without_blocking_others_and_reports_its_progress()
    {
        await using ShardForgeConnection slow = await _node.OpenAsync("begin; insert into t values (6, 6)");
        Task change = _node.RunAsync("create index concurrently on t (a)");
        await SqlCalls.UntilAsync(
            async () => await _node.RunAsync("select relid::regclass::text, phase, tuples_done from pg_stat_progress_create_index")
                == "t|waiting for writers before validation|5", "the wait");
        await _node.RunAsync("begin; insert into t values (7, 7); commit");
        await slow.RunAsync("insert into t values (8, 8); commit");
        await change;
        Assert.That(await _node.RunAsync("select id from t where a > 5 order by a"), Is.EqualTo("6 7 8"));
    }

    [Category("Slow")]
    [Test]
    public async Task R47_A_writer_that_has_lost_its_table_lock_is_refused(
        [Values("create index on t (a)", "alter table t add check (a < 6) not valid", "alter table t alter a type text", "truncate t")]
        string change, [Values("commit", "create index on t (id, a); commit")] string end)
    {
        await using ShardForgeConnection slow = await _node.OpenAsync("begin; insert into t values (6, 6)");
        await slow.LoseLocksAsync();
        await _node.RunAsync(change);
        Assert.That(await slow.RunAsync(end).StateAsync(), Is.EqualTo("40001"));
    }

    [Test]
    public async Task R47_A_migration_that_has_lost_its_table_lock_is_refused_after_a_write(
        [Values("lock table t; insert into p select id + 10, a from t; truncate t", "alter table t add b int; update t set b = a")]
        string change)
    {
        await using ShardForgeConnection migration = await _node.OpenAsync($"begin; {change}");
        await migration.LoseLocksAsync();
        await _node.RunAsync("insert into t values (6, 6)");
        Assert.That(await migration.RunAsync("commit").StateAsync(), Is.EqualTo("40001"));
        Assert.That(await _node.RunAsync(Count), Is.EqualTo("6"));
    }

    [Test]
    public async Task R62_A_written_row_whose_lock_was_lost_is_validated()
    {
        await using ShardForgeConnection loser = await _node.OpenAsync("begin; update t set a = a + 1 where id = 1");
        await loser.LoseLocksAsync();
        await _node.RunAsync("update t set a = a + 10 where id = 1");
        Assert.That(await loser.RunAsync("select from t; commit").StateAsync(), Is.EqualTo("40001"));
        Assert.That(await _node.RunAsync("select a from t where id = 1"), Is.EqualTo("11"));
    }

    [Test]
    public async Task R45_A_row_that_fails_its_recheck_is_tried_with_its_other_join_partners([Values("(1), (5)", "(5), (1)")] string others)
    {
        await using ShardForgeConnection first = await _node.OpenAsync("begin; update t set a = 3 where id = 1");
        Task<string> second = _node.RunAsync($"update t set a = 10 * x from (values {others}) s (x) where id = 1 and a <= x returning a");
        await UntilOneWaitsAsync();
        await first.RunAsync("commit");
        Assert.That(await second, Is.EqualTo("50"));
    }

    [TestCase("delete from t where id = 1; insert into t values (1, 7)", "")]
    [TestCase("update t set a = 7 where id = 1", "7")]
    public async Task R61_A_cursor_changes_the_row_that_it_has_read_and_no_later_one_with_its_key(string meanwhile, string deleted)
    {
        await using ShardForgeConnection reader =
            await _node.OpenAsync("begin; declare k cursor for select * from t where id = 1; fetch k");
        await _node.RunAsync(meanwhile);
        Assert.That(await reader.RunAsync("delete from t where current of k returning a"), Is.EqualTo(deleted));
    }

    [Test]
    public async Task R44_DDL_is_refused_on_a_table_with_an_open_cursor_in_the_same_session(
        [Values("truncate t", "drop table t", "alter table t drop a", "create index on t (a)")] string change)
    {
        await using ShardForgeConnection reader = await _node.OpenAsync("begin; declare k cursor for select * from t");
        Assert.That(await reader.RunAsync(change).StateAsync(), Is.EqualTo("55006"));
    }

    [Test]
    public async Task R63_A_temporary_table_blocks_no_other_DDL()
    {
        await _node.RunAsync("create function f() returns int return 1; create type mood as enum ('fine')");
        await using ShardForgeConnection own = await _node.OpenAsync("begin; create temp table x (a int); alter table x add b int");
        await _node.RunAsync("set lock_timeout = '20s'; drop function f");
        await own.RunAsync("commit; begin; create temp table y (m mood)");
        await _node.RunAsync("set lock_timeout = '20s'; drop type mood");
        Assert.That(await own.RunAsync("commit").StateAsync(), Is.EqualTo("40001"));
    }

    [Test]
    public async Task R48_DDL_admits_no_writer_that_could_wait_for_its_earlier_locks(
        [Values("update p set n = 1 where id = 1", "alter table p add z int")] string earlier)
    {
        string? state = null;
        Once(RebuildPhase.Loading, async () => state = await _node.RunAsync("set lock_timeout = 1; delete from t").StateAsync());
        await _node.RunAsync($"begin; {earlier}; create index on t (a); commit");
        Assert.That(state, Is.EqualTo("55P03"));
    }

    [Test]
    public async Task R45_An_update_of_a_row_that_both_the_statement_and_a_function_modify_is_refused()
    {
        await _node.RunAsync("create function bump() returns bool language sql as 'update t set a = a + 1 where id = 1; select true'");
        Assert.That(await _node.RunAsync("with first as (update t set a = 0 where id = 1 returning bump()) update t set a = 9 from first")
            .StateAsync(), Is.EqualTo("27000"));
    }

    [Test]
    public async Task R63_DDL_on_a_table_waits_for_an_uncommitted_grant(
        [Values("drop table t", "alter table t drop a", "grant insert on t to clerk")] string change)
    {
        await _node.RunAsync("create role clerk");
        await using ShardForgeConnection first = await _node.OpenAsync("begin; grant select (a), update on t to clerk");
        Task second = _node.RunAsync(change);
        await UntilOneWaitsAsync();
        await first.RunAsync("commit");
        await second;
        await _node.RunAsync("drop table if exists t; drop role clerk");
    }

    [Test]
    public async Task R44_A_drop_sees_a_view_that_was_created_while_it_waited()
    {
        await using ShardForgeConnection first = await _node.OpenAsync("begin; create view v as select a from t");
        Task<string> second = _node.RunAsync("begin; drop table t; commit").StateAsync();
        await UntilOneWaitsAsync();
        await first.RunAsync("commit");
        Assert.That(await second, Is.EqualTo("2BP01"));
    }

    [Test]
    public async Task R44_A_cascade_obeys_a_foreign_key_that_was_added_while_it_waited()
    {
        await _node.RunAsync("alter table t add foreign key (a) references p on delete cascade");
        await using ShardForgeConnection first =
            await _node.OpenAsync("begin; create table g (t int references t); insert into g values (1)");
        Task<string> second = _node.RunAsync("delete from p").StateAsync();
        await UntilOneWaitsAsync();
        await first.RunAsync("commit");
        Assert.That(await second, Is.EqualTo("23503"));
    }

    [Test]
    public async Task R44_A_first_statement_at_repeatable_read_continues_after_a_truncate()
    {
        await using ShardForgeConnection first = await _node.OpenAsync("begin; truncate t");
        Task second = _node.RunAsync("begin isolation level repeatable read; insert into t values (6, 6); commit");
        await UntilOneWaitsAsync();
        await first.RunAsync("commit");
        await second;
        Assert.That(await _node.RunAsync(Count), Is.EqualTo("1"));
    }

    [Test]
    public async Task R46_A_reused_key_never_hides_a_row_of_the_snapshot(
        [Values("insert into t values (1, 9)", "insert into t values (9, 1)", "update t set a = 1 where id = 2")] string taking)
    {
        await _node.RunAsync("create unique index on t (a)");
        await using ShardForgeConnection old = await _node.OpenAsync($"begin isolation level repeatable read; {Count}");
        await _node.RunAsync("delete from t where id = 1");
        await old.RunAsync(taking);
        Assert.That(await old.RunAsync("select count(*) from (select from t where id = 1 union all select from t where a = 1) s"),
            Is.EqualTo("3"));
    }

    [Test]
    public async Task R47_DDL_fails_after_lock_timeout_and_leaves_nothing_behind()
    {
        await using ShardForgeConnection slow = await _node.OpenAsync("begin; insert into t values (6, 6)");
        Assert.That(await _node.RunAsync("set lock_timeout = 1; create index on t (a)").StateAsync(), Is.EqualTo("55P03"));
        await slow.RunAsync("commit");
        await _node.UntilSweptAsync();
    }

    [Test]
    public async Task R48_A_row_written_after_the_last_snapshot_makes_the_rebuild_catch_up_again()
    {
        await using ShardForgeConnection slow = await _node.OpenAsync("begin; insert into t values (6, 6)");
        await slow.LoseLocksAsync();
        List<RebuildPhase> phases = Once(RebuildPhase.Committing, () => slow.RunAsync("commit"));
        await _node.RunAsync("create index on t (a)");
        Assert.That(await _node.RunAsync("select id from t where a = 6"), Is.EqualTo("6"));
        Assert.That(phases, Has.One.EqualTo(RebuildPhase.Scanning).And.Exactly(2).EqualTo(RebuildPhase.Committing));
    }

    [Category("Slow")]
    [TestCase("create unique index on t (a)", "update t set a = 6 - a", "done")]
    [TestCase("create unique index on t (a)", "insert into t values (6, 1)", "23505")]
    [TestCase("create unique index on t (a)", "create table other ()", "done")]
    [TestCase("alter table t add unique (a) deferrable", "insert into t values (6, 1)", "23505")]
    [TestCase("alter table t alter a set not null", "insert into t values (6, null)", "23502")]
    [TestCase("alter table t alter id type int2 using a", "update t set a = 1 where id = 2", "23505")]
    [TestCase("alter table t add foreign key (a) references p", "insert into t values (6, 10)", "23503")]
    [TestCase("alter table t add foreign key (a) references p", "delete from p where id = 3", "23503")]
    [TestCase("alter table t add foreign key (a) references p", "delete from p where id = 3; delete from t where a = 3", "done")]
    public async Task R48_Writes_during_a_rebuild_are_checked_by_the_new_constraint(string change, string meanwhile, string state)
    {
        Once(RebuildPhase.Loading, () => _node.RunAsync(meanwhile));
        Assert.That(await _node.RunAsync(change).StateAsync(), Is.EqualTo(state));
        await _node.UntilSweptAsync();
    }

    [Test]
    public async Task R49_A_row_that_is_inserted_during_a_truncate_waits_and_stays()
    {
        await using ShardForgeConnection truncating = await _node.OpenAsync("begin; truncate t");
        Task insert = _node.RunAsync("begin; insert into t values (6, 6); commit");
        Assert.That(await _node.RunAsync(Count), Is.EqualTo("5"));
        await truncating.RunAsync("commit");
        await insert;
        Assert.That(await _node.RunAsync(Count), Is.EqualTo("1"));
    }

    [Test]
    public async Task R49_A_dropped_table_takes_no_late_rows_and_leaves_no_epochs()
    {
        await _node.RunAsync("create index on t (a)");
        await using ShardForgeConnection late = await _node.OpenAsync($"begin isolation level repeatable read; {Count}");
        await _node.RunAsync("drop table t");
        await _node.UntilSweptAsync();
        Assert.That(await late.RunAsync("insert into t values (6, 6)").StateAsync(), Is.EqualTo("42P01"));
        long nextWeek = DateTimeOffset.UtcNow.AddDays(7).ToUnixTimeMilliseconds();
        await _node.Changes().Dropped.SweepAsync(nextWeek, default);
        await _node.Changes().Dropped.SweepAsync(2 * nextWeek, default);
        await _node.UntilSweptAsync();
        Assert.That(await _node.Node.Client.ScanAsync(RowSnapshot.RangeOf([0x81, 21]), new ScanOptions(), default).CountAsync(), Is.Zero);
    }

    [TestCase("insert into t values (6, 9)", "delete from p where id = 9")]
    [TestCase("delete from p where id = 9", "insert into t values (6, 9)")]
    [TestCase("insert into t values (6, 9)", "alter table p alter n type text; delete from p where id = 9")]
    [TestCase("select from p where id = 9 for share; insert into t values (6, null)", "update p set n = 1 where id = 9")]
    public async Task R50_Whoever_has_lost_the_lock_of_a_row_with_its_lease_cannot_commit(string first, string meanwhile)
    {
        await _node.RunAsync("alter table t add foreign key (a) references p");
        await using ShardForgeConnection loser = await _node.OpenAsync($"begin; {first}");
        await loser.LoseLeaseAsync();
        await _node.RunAsync(meanwhile);
        Assert.That(await loser.RunAsync("commit").StateAsync(), Is.EqualTo("40001"));
    }

    [Test]
    public async Task R50_Only_a_rollback_releases_the_lock_of_a_parent()
    {
        const string Take = "select from p where id = 9 for update nowait";
        await _node.RunAsync("alter table t add foreign key (a) references p");
        await using ShardForgeConnection child = await _node.OpenAsync("begin; savepoint s; insert into t values (6, 9)");

        // An upsert does this with the rows that it has locked in advance, after its triggers have run.
        byte[] parent = child.Session.Transaction.Store!.Catalog!.Tables.Single(static each => each.Name == "p").Storage
            .KeyOf([SqlValue.From(9L), default]);
        child.Session.Transaction.Store!.Transaction.Rows.Restore([(parent, default)]);
        await child.Session.Transaction.Store.Transaction.Rows.Released;
        Assert.That(await _node.RunAsync(Take).StateAsync(), Is.EqualTo("55P03"));

        await child.RunAsync("rollback to s");
        Assert.That(await _node.RunAsync(Take).StateAsync(), Is.EqualTo("done"));
        await child.RunAsync("insert into t values (6, 9)");
        Assert.That(await _node.RunAsync(Take).StateAsync(), Is.EqualTo("55P03"));
    }

    [Test]
    public async Task R52_An_insert_waits_for_a_transaction_that_is_releasing_the_unique_value()
    {
        await _node.RunAsync("create unique index on t (a)");
        await using ShardForgeConnection first = await _node.OpenAsync("begin; delete from t where id = 1");
        Task second = _node.RunAsync("begin; insert into t values (6, 1); commit");
        await first.RunAsync("commit");
        await second;
        Assert.That(await _node.RunAsync("select id from t where a = 1"), Is.EqualTo("6"));
    }

    [Test]
    public async Task R52_Shared_locks_block_writers_but_not_each_other()
    {
        const string Row = "select a from t where id = 1";
        await using ShardForgeConnection first = await _node.OpenAsync($"begin; {Row} for share");
        await using ShardForgeConnection second = await _node.OpenAsync($"begin; {Row} for share nowait");
        Assert.That(await _node.RunAsync($"{Row} for update nowait").StateAsync(), Is.EqualTo("55P03"));
        Assert.That(await second.RunAsync($"{Row} for update skip locked"), Is.Empty);
        Task update = first.RunAsync("update t set a = 2 where id = 1; commit");
        Assert.That(await second.RunAsync($"{Row}; commit"), Is.EqualTo("1"));
        await update;
        Assert.That(await _node.RunAsync($"{Row} for share"), Is.EqualTo("2"));
    }

    [TestCase("insert into t values (6, 9)", "delete from p where id = 9")]
    [TestCase("insert into t values (6, 9)", "begin; delete from p where id = 9; commit")]
    [TestCase("delete from p where id = 9", "insert into t values (6, 9)")]
    [TestCase("delete from p where id = 9", "begin; insert into t values (6, 9); commit")]
    public async Task R52_A_child_insert_and_the_delete_of_its_parent_wait_for_each_other(string earlier, string later)
    {
        await _node.RunAsync("alter table t add foreign key (a) references p");
        await using ShardForgeConnection first = await _node.OpenAsync($"begin; {earlier}");
        Task<string> second = _node.RunAsync(later).StateAsync();
        await _node.RunAsync("insert into t values (7, 8)");
        await first.RunAsync("commit");
        Assert.That(await second, Is.EqualTo("23503"));
    }

    [Test]
    public async Task R53_Rollback_to_savepoint_removes_an_index_and_its_epoch([Values("read committed", "serializable")] string level)
    {
        await _node.RunAsync($"""
            begin isolation level {level}; insert into t values (6, 6);
            savepoint s; create unique index on t (a); insert into t values (7, 7); rollback to s;
            insert into t values (8, 6); commit
            """);
        Assert.That(await _node.RunAsync("select id from t where a > 5 order by id"), Is.EqualTo("6 8"));
        await _node.UntilSweptAsync();
    }

    private Task UntilOneWaitsAsync() =>
        SqlCalls.UntilAsync(async () => await _node.RunAsync("select count(*) from pg_locks where not granted") == "1", "the wait");

    /// <returns>All phases that changes enter from now on.</returns>
    private List<RebuildPhase> Once(RebuildPhase at, Func<Task> action)
    {
        List<RebuildPhase> phases = [];
        _node.Changes().OnPhase = phase =>
        {
            bool isFirst = phase == at && !phases.Contains(at);
            phases.Add(phase);
            return isFirst ? action() : Task.CompletedTask;
        };
        return phases;
    }
}
