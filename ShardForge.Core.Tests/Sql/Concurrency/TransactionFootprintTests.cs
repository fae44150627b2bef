using ShardForge.Sql;
using ShardForge.Sql.Rows.Locks;
using ShardForge.Sql.Rows.Transactions.Ids;
using ShardForge.Tests.Sql.SchemaChanges;
using ShardForge.Transactions;

namespace ShardForge.Tests.Sql.Concurrency;

/// <summary>What an open transaction has locked, read and written, as other transactions and its own commit see it.</summary>
[Parallelizable(ParallelScope.All)]
[FixtureLifeCycle(LifeCycle.InstancePerTestCase)]
public sealed class TransactionFootprintTests
{
    private ShardForgeCluster _node = null!;

    [SetUp]
    public async Task OpenAsync()
    {
        _node = await ShardForgeCluster.OpenAsync(new() { Durable = false, ShardCount = 1 });
        await _node.RunAsync("""
            create table t (id int primary key, n int, k int unique); insert into t values (0, 0, 0), (1, 0, 1);
            create table u (id int primary key, n int); insert into u values (0, 0), (1, 0)
            """);
    }

    [TearDown]
    public async Task CloseAsync() => await _node.DisposeAsync();

    [Test, Category("Slow")]
    public async Task R53_a_row_has_the_strongest_lock_and_the_value_that_the_live_parts_of_a_transaction_gave_it()
    {
        // With these numbers, two modes conflict if their sum is above four.
        string[] modes = ["", "for key share", "for share", "for no key update", "for update"];
        await using ShardForgeConnection session = await _node.OpenAsync("begin; savepoint s"), other = await _node.OpenAsync("select 1");
        Random random = new(2);
        (int[] committed, Stack<(int Mode, int Added)[]> savepoints) = ([0, 0], new([new (int, int)[2]]));
        (int Mode, int Added)[] rows = new (int, int)[2];
        for (int step = 0; step < 150; step++)
        {
            (int id, int kind) = (random.Next(2), random.Next(1, 12));
            if (kind <= 6)
            {
                rows[id] = (Math.Max(rows[id].Mode, kind > 4 ? kind - 2 : kind), rows[id].Added + (kind > 4 ? 1 : 0));
                string statement = kind <= 4 ? $"select n from t where id = {id} {modes[kind]}"
                    : $"update t set n = n + 1, k = k + {2 * (kind - 5)} where id = {id} returning n";
                Assert.That(await session.RunAsync(statement), Is.EqualTo($"{committed[id] + rows[id].Added}"), $"step {step}");
            }
            else if (kind == 7)
            {
                savepoints.Push([.. rows]);
                await session.RunAsync("savepoint s");
            }
            else
            {
                bool releases = savepoints.Count > 1 && kind > 8;
                rows = [.. releases ? savepoints.Pop() : savepoints.Peek()];
                await session.RunAsync(releases ? "rollback to s; release s" : "rollback to s");
            }

            for (id = 0; id < 2; id++)
            {
                string select = $"select n from t where id = {id}";
                Assert.That(await other.RunAsync($"{select} {modes[4 - rows[id].Mode]}"), Is.EqualTo($"{committed[id]}"), $"step {step}");

                // As in PostgreSQL, KEY SHARE does not skip a row whose later version is locked, but waits.
                string conflicting = rows[id] is (4, > 0) ? modes[2] : modes[Math.Min(5 - rows[id].Mode, 4)];
                if (rows[id].Mode > 0)
                    Assert.That(await other.RunAsync($"{select} {conflicting} skip locked"), Is.Empty, $"step {step}");
                else
                    await other.RunAsync($"update t set n = {committed[id] += 100} where id = {id}");
            }
        }
    }

    [TestCase("insert into u values (2, 0); insert into t values (2, 0, 2)", "40001")]
    [TestCase("insert into u values (2, 0); savepoint s; delete from t; rollback to s; insert into t values (2, 0, 2)", "40001")]
    [TestCase("insert into t values (2, 0, 2); savepoint s; delete from u; delete from t; rollback to s", "40001")]
    [TestCase("with w as (insert into t values (2, 0, 2)) insert into u values (2, 0)", "40001")]
    [TestCase("insert into u values (2, 0); savepoint s; insert into t values (2, 0, 2); rollback to s", "done")]
    public async Task R47_a_writer_that_has_lost_its_locks_fails_only_if_its_rows_would_miss_a_new_index(string writes, string state)
    {
        await using ShardForgeConnection writer = await _node.OpenAsync($"begin; {writes}");
        await writer.LoseLocksAsync();
        await _node.RunAsync("create index on t (n)");

        Assert.That(await writer.RunAsync("commit").StateAsync(), Is.EqualTo(state));
        await _node.AssertIndexesAgreeAsync();
    }

    [TestCase("declare c cursor for select n from t; fetch all c")]
    [TestCase("with w as (update u set n = 2 returning n) select w.n + t.n from w, t")]
    [TestCase("select total() from u")]
    [TestCase("update u set n = total()")]
    [TestCase("create temp table copied as table t")]
    [TestCase("delete from t where id = 0; select sum(n) from t")]
    public async Task A_serializable_commit_validates_what_was_read_through_any_view_of_its_statement(string read)
    {
        await _node.RunAsync("create function total() returns int volatile language plpgsql as 'begin return (select sum(n) from t); end'");
        await using ShardForgeConnection first = await _node.OpenAsync($"begin isolation level serializable; {read}");
        await _node.RunAsync("begin isolation level serializable; select from u where id = 2; update t set n = 1 where id = 1; commit");

        Assert.That(await first.RunAsync("insert into u values (2, 0); commit").StateAsync(), Is.EqualTo("40001"));
    }

    [Test]
    public async Task R44_each_rewritten_table_is_empty_for_an_older_snapshot_in_every_way_of_reading_it()
    {
        await _node.RunAsync("create table log (n int)");
        await using ShardForgeConnection reader = await _node.OpenAsync("begin isolation level repeatable read; select 1");
        await using ShardForgeConnection migration = await _node.OpenAsync(
            "begin; alter table t alter n type numeric; alter table u alter n type numeric; commit");
        foreach (string table in (string[])["t", "u"])
        {
            Assert.That(await reader.RunAsync($"""
                select id from {table} where id in (0, 1); select count(*) from {table};
                declare c cursor for select id from {table}; fetch all c; close c;
                with w as (insert into log select id from {table} returning n) table w;
                insert into {table} (id) values (5); select id from {table}; select count(*) from {table}
                """), Is.EqualTo("0 5 1"), table);
        }

        Assert.That(await reader.RunAsync("insert into u values (1, 0)").StateAsync(), Is.EqualTo("23505").Or.EqualTo("40001"));
    }

    [TestCase("alter table heir no inherit u", "40001")]
    [TestCase("alter table heir no inherit u; alter table heir inherit other", "40001")]
    [TestCase("create table later () inherits (u)", "done")]
    public async Task R44_a_snapshot_cannot_write_to_the_second_parent_of_a_child_that_has_left_it(string change, string state)
    {
        await _node.RunAsync("""
            create table one (id int); create table other (n int); create table heir () inherits (one, u); insert into heir values (7, 0);
            create schema s; create table s.u (id int)
            """);
        await using ShardForgeConnection reader = await _node.OpenAsync(
            "begin isolation level repeatable read; table t; table u; table s.u");
        await _node.RunAsync(change);

        Assert.That(await reader.RunAsync("select id from u order by 1"), Is.EqualTo("0 1 7"));
        Assert.That(await reader.RunAsync("delete from u; commit").StateAsync(), Is.EqualTo(state));
    }

    [Test]
    public async Task A_writer_keeps_its_stand_in_which_is_above_earlier_snapshots_and_is_reported_until_its_commit()
    {
        await using ShardForgeConnection session = await _node.OpenAsync("begin; insert into u values (2, 0)");
        ClientTransaction transaction = session.Session.Transaction.Store!.Transaction;
        LockingSession shared = new(transaction.Id, processId: 1) { Transaction = transaction };
        NodeTableLocks locks = new();
        locks.Add(shared);
        NodeWriters writers = new(locks);
        Timestamp early = await NowAsync(), middle = await NowAsync(), late = await NowAsync();
        Assert.That(writers.Report(middle).Writers, Is.Empty);

        shared.Held.Add((new TableLock(1, TableLockMode.RowExclusive), 0));
        Assert.That(writers.Report(early).Writers, Is.Empty);
        ulong standIn = writers.Report(late).Writers!.Single();
        Assert.That(TransactionIdRows.TimestampOf(standIn), Is.GreaterThan(middle));
        writers.NoteOwner(transaction);
        Assert.That(writers.Report(await NowAsync()).Writers, Is.EqualTo([standIn]));

        await session.RunAsync("commit");
        writers.NoteEnded(transaction, hasWritten: true);
        shared.Held.Clear();
        Assert.That(writers.Report(transaction.Committed!.Value) is { Writers: [], Owners: [] }, Is.True);
        Assert.That(writers.Report(late).Writers, Is.EqualTo([standIn]));
        Assert.That(writers.Report(middle).Writers, Is.Empty);

        async Task<Timestamp> NowAsync() => await _node.Node.Client.TakeTimestampAsync(default);
    }

    [Test]
    public async Task Ids_that_are_assigned_at_once_differ_and_a_late_abort_spares_the_next_owner_of_a_slot()
    {
        StoreClient client = _node.Node.Client;
        OpenTransaction[] rows = await Task.WhenAll(Enumerable.Range(0, 12).Select(slot => TransactionIdRows.InsertAsync(
            client, TransactionIdRows.KeyOf(Guid.Empty, slot), new Guid(slot, 0, 0, new byte[8]), default)));
        Assert.That(rows.Select(static row => row.Id), Is.Unique);

        await TransactionIdRows.EndAsync(client, rows[0].Key, rows[0].Owner, isAborted: false, default);
        OpenTransaction next = await TransactionIdRows.InsertAsync(client, rows[0].Key, Guid.AllBitsSet, default);
        await TransactionIdRows.EndAsync(client, rows[0].Key, rows[0].Owner, isAborted: true, default);

        Timestamp now = await client.TakeTimestampAsync(default);
        Assert.That((await TransactionIdRows.ReadAllAsync(client, now, default)).Select(static row => row.Id),
            Is.EquivalentTo(rows.Skip(1).Append(next).Select(static row => row.Id)));
        Assert.That(await TransactionIdRows.IsAbortedAsync(client, rows[0].Id, now, default), Is.False);
    }
}
