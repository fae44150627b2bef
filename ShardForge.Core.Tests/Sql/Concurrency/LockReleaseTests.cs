using ShardForge.Replication.RowLocks;
using ShardForge.Sql;
using ShardForge.Sql.Catalog;
using ShardForge.Sql.Rows.Locks;
using ShardForge.Sql.Rows.Tables;
using ShardForge.Sql.Rows.Transactions;
using ShardForge.Sql.Types;
using ShardForge.Tests.Sql.SchemaChanges;

namespace ShardForge.Tests.Sql.Concurrency;

/// <summary>Tests what is left of a transaction's locks, reads and row traces after it has given them up.</summary>
public sealed class LockReleaseTests
{
    private ShardForgeCluster _node = null!;

    [SetUp]
    public async Task StartAsync()
    {
        _node = await ShardForgeCluster.OpenAsync(new() { Durable = false });
        await _node.RunAsync("create table t (id int primary key, n int); create table u (id int primary key, n int)");
    }

    [TearDown]
    public async Task StopAsync() => await _node.DisposeAsync();

    [Test]
    public async Task A_session_with_many_table_locks_knows_exactly_which_it_still_holds()
    {
        await using ShardForgeConnection session = await _node.OpenAsync("begin; select from t");
        SessionTableLocks locks = session.Session.TableLocks;
        TableLock[] many = [.. Enumerable.Range(1_000_000, 60).Select(static id => new TableLock(id, TableLockMode.RowShare))];
        TableLock share = many[0] with { Mode = TableLockMode.Share };
        int start = locks.Mark;
        await locks.TakeAsync(share, waits: true, default);
        foreach (TableLock each in many)
            await locks.TakeAsync(each, waits: true, default);
        Assert.That(many.Append(share).All(locks.Holds), Is.True);

        locks.ReleaseSince(start + 1 + 40, isKept: held => held == many[50]);
        await locks.TakeAsync(many[59], waits: true, default);
        Assert.That(many.Where(locks.Holds), Is.EqualTo([.. many[..40], many[50], many[59]]));

        locks.LetWritersIn(share);
        Assert.That(locks.ModesOn(share), Is.EqualTo(TableLockMode.RowShare.Bit() | TableLockMode.IndexBuild.Bit()));
    }

    [Test]
    public async Task R104_Detached_locks_stay_until_the_commit_is_settled_and_then_leave_nothing_on_the_node()
    {
        await using ShardForgeConnection session = await _node.OpenAsync("select 1");
        SessionTableLocks locks = new(session.Session);
        await locks.TakeAsync(new TableLock((await TableAsync()).Id, TableLockMode.RowExclusive), waits: true, default);
        TaskCompletionSource settled = new(TaskCreationOptions.RunContinuationsAsynchronously);
        locks.Detach(settled.Task);
        string whileOpen = await _node.RunAsync("begin; lock t nowait; commit").StateAsync();
        settled.SetResult();

        Assert.That(whileOpen, Is.EqualTo("55P03"));
        await _node.RunAsync("begin; lock t; commit");
        await SqlCalls.UntilAsync(() => Task.FromResult(!_node.Node.Sql.Locks.Local.Sessions.Contains(locks.Shared)), "the removal");
    }

    [Test]
    public async Task R83_Locks_are_taken_ahead_all_or_none_and_an_upgrade_ends_their_list([Values] bool isBlocked)
    {
        await _node.RunAsync("insert into t values (1, 0), (2, 0), (3, 0), (4, 0)");
        await using ShardForgeConnection holder = await _node.OpenAsync($"begin; update t set n = 1 where id = {(isBlocked ? 2 : 4)}");
        await using ShardForgeConnection session = await _node.OpenAsync("begin; insert into u values (1, 0)");
        (Table table, TransactionStore store) = (await TableAsync(), session.Session.Transaction.Store!);
        RowLockItem[] items = [.. Enumerable.Range(1, 3).Select(id =>
            new RowLockItem(table.Storage.KeyOf([SqlValue.From((long)id)]), new RowLockLevel(RowLockMode.Share), RowLockKeep.IfPresent))];
        LocksAhead ahead = new(store);
        Assert.That(ahead.TryAdd(new TableLock(table.Id, TableLockMode.RowShare)), Is.True);
        Assert.That(items.Append(items[0]).All(item => ahead.TryAdd(table, item)), Is.True);
        Assert.That(ahead.TryAdd(table, items[0] with { Level = new RowLockLevel(RowLockMode.Update) }), Is.False);
        Assert.That(ahead.Count, Is.EqualTo(3));

        await ahead.TakeAsync(nextCount: 1, default);

        Assert.That(items.Select(item => store.Transaction.Rows.Find(item.Key).Level.IsNone), Is.All.EqualTo(isBlocked));
        Assert.That(store.Tables!.ModesOn(table.Id) == 0, Is.EqualTo(isBlocked));
    }

    [Test]
    public async Task Each_rollback_to_a_savepoint_forgets_the_tables_that_a_snapshot_has_read_since(
        [Values("truncate t", "alter table t rename to old; create table t (id int, n int)")] string change, [Values] bool readsBefore)
    {
        await using ShardForgeConnection session = await _node.OpenAsync(
            $"begin isolation level repeatable read; select from {(readsBefore ? "u, t" : "u")}; savepoint s");
        await session.RunAsync("select from t; rollback to s; select from t; rollback to s");
        await _node.RunAsync(change);

        Assert.That(await session.RunAsync("insert into t values (1, 0); commit").StateAsync(), Is.EqualTo(readsBefore ? "40001" : "done"));
    }

    [TestCase("truncate t", "40001")]
    [TestCase("drop table t", "40001")]
    [TestCase("drop index by_n", "40001")]
    [TestCase("create table other (a int)", "done")]
    public async Task A_serializable_commit_fails_if_any_table_that_it_has_read_has_lost_its_storage(string change, string state)
    {
        await _node.RunAsync("create index by_n on t (n)");
        await using ShardForgeConnection session = await _node.OpenAsync("""
            begin isolation level serializable; select from u; savepoint s; select from t where n = 1; rollback to s;
            insert into u values (1, 0)
            """);
        await _node.RunAsync(change);

        Assert.That(await session.RunAsync("commit").StateAsync(), Is.EqualTo(state));
    }

    [Test]
    public async Task R264_Only_the_traces_that_lead_to_no_row_are_deleted_however_many_there_are()
    {
        await _node.RunAsync("""
            insert into t select generate_series(1, 300); create table p (id int primary key) partition by list (id);
            create table p1 partition of p for values in (1); create table p2 partition of p for values in (2); insert into p values (1)
            """);
        await _node.RunAsync("update t set id = id + 1000; update p set id = 2");
        await _node.RunAsync("update t set id = id + 1000 where id in (1001, 1002)");
        Assert.That(await SweepAsync(), Is.EqualTo((false, 303)));

        await _node.RunAsync("delete from t where id = 2002");
        Assert.That(await SweepAsync(), Is.EqualTo((true, 301)));
        await _node.RunAsync("delete from t where id <> 2001");
        Assert.That(await SweepAsync(), Is.EqualTo((true, 3)));

        async Task<(bool HasDeleted, int Left)> SweepAsync() => (await DeadRowTraces.DeleteAsync(_node.Node.Client, default),
            await _node.Node.Client.ScanAsync(new PlacedRange(RowTrace.All, SlotRange.All), new ScanOptions(), default).CountAsync());
    }

    private async Task<Table> TableAsync() =>
        (await _node.Node.Sql.Catalogs.ReadLatestAsync(_node.Node.Client, default)).Tables.Single(static table => table.Name == "t");
}
