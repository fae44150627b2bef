using ShardForge.Sql;
using ShardForge.Tests.Sql.SchemaChanges;

namespace ShardForge.Tests.Sql.Sessions;

/// <summary>Advisory locks, sequences and transaction ids agree with simple models of what outlives a rollback.</summary>
[Parallelizable(ParallelScope.All)]
[FixtureLifeCycle(LifeCycle.InstancePerTestCase)]
public sealed class SessionStateModelTests
{
    private ShardForgeCluster _node = null!;

    [SetUp]
    public async Task OpenAsync() => _node = await ShardForgeCluster.OpenAsync(new() { Durable = false, ShardCount = 1 });

    [TearDown]
    public async Task CloseAsync() => await _node.DisposeAsync();

    [Test, Category("Slow")]
    public async Task An_advisory_lock_is_held_as_long_as_its_session_or_a_live_part_of_its_transaction_has_it()
    {
        await using ShardForgeConnection holder = await _node.OpenAsync("begin"), other = await _node.Sql.OpenConnectionAsync();
        Random random = new(1);
        List<(int Key, string Mode)> ofSession = [], ofTransaction = [];
        Stack<int> savepoints = [];
        for (int step = 0; step < 200; step++)
        {
            (int Key, string Mode) each = (random.Next(2), random.Next(2) == 0 ? "" : "_shared");
            switch (random.Next(16))
            {
                case < 3:
                    ofSession.Add(each);
                    await holder.RunAsync($"select pg_advisory_lock{each.Mode}({each.Key})");
                    break;
                case < 6:
                    ofTransaction.Add(each);
                    await holder.RunAsync($"select pg_advisory_xact_lock{each.Mode}({each.Key})");
                    break;
                case < 10:
                    Assert.That(await holder.RunAsync($"select pg_advisory_unlock{each.Mode}({each.Key})"),
                        Is.EqualTo(ofSession.Remove(each) ? "t" : "f"), $"step {step}");
                    break;
                case 10:
                    ofSession.Clear();
                    await holder.RunAsync("select pg_advisory_unlock_all()");
                    break;
                case 11:
                    (ofTransaction, savepoints) = ([], []);
                    await holder.RunAsync(each.Key == 0 ? "commit; begin" : "rollback; begin");
                    break;
                case < 14 when savepoints.TryPop(out int count):
                    ofTransaction = ofTransaction[..count];
                    await holder.RunAsync("rollback to s; release s");
                    break;
                default:
                    savepoints.Push(ofTransaction.Count);
                    await holder.RunAsync("savepoint s");
                    break;
            }

            List<(int Key, string Mode)> held = [.. ofSession, .. ofTransaction];
            Assert.That(await other.RunAsync(
                "select pg_try_advisory_xact_lock_shared(i)::int + pg_try_advisory_xact_lock(i)::int from generate_series(0, 1) i"),
                Is.EqualTo(string.Join(' ', Enumerable.Range(0, 2)
                    .Select(key => held.Contains((key, "")) ? 0 : held.Contains((key, "_shared")) ? 1 : 2))), $"step {step}");
        }
    }

    [TestCase(3), TestCase(-4)]
    public async Task A_cycling_sequence_gives_the_same_numbers_to_single_calls_and_to_batches_between_changes(int increment)
    {
        await using ShardForgeConnection session = await _node.OpenAsync(
            $"create sequence s increment {increment} minvalue -10 maxvalue 10 start 0 cycle; "
            + "create table t (i int, n bigint default nextval('s'))");
        Random random = new(7);
        (int last, bool isCalled) = (0, false);
        for (int step = 0; step < 60; step++)
        {
            (int value, int count) = (random.Next(-10, 11), random.Next(1, 12));
            switch (random.Next(7))
            {
                case 0:
                    (last, isCalled) = (value, count % 2 == 0);
                    await session.RunAsync($"select setval('s', {last}, {isCalled})");
                    break;
                case 1:
                    (last, isCalled) = (value, false);
                    await session.RunAsync($"alter sequence s restart {value}");
                    break;
                case 2:
                    increment = count % 2 == 0 ? count : -count;
                    await session.RunAsync($"alter sequence s increment {increment}");
                    break;
                case 3:
                    await session.RunAsync($"begin; alter sequence s restart {value}; select nextval('s'); rollback");
                    break;
                case 4:
                    Assert.That(await session.RunAsync("select nextval('s')"), Is.EqualTo($"{Next()}"), $"step {step}");
                    break;
                default:
                    string expected = string.Join(' ', Enumerable.Range(0, count).Select(_ => Next()));
                    Assert.That(await session.RunAsync($"begin; insert into t select generate_series(1, {count}) returning n; rollback; "
                        + "select currval('s'), lastval()"), Is.EqualTo($"{expected} {last}|{last}"), $"step {step}");
                    break;
            }
        }

        int Next()
        {
            int next = isCalled ? last + increment : last;
            (last, isCalled) = (next > 10 ? -10 : next < -10 ? 10 : next, true);
            return last;
        }
    }

    [Test]
    public async Task Each_transaction_id_keeps_its_outcome_while_later_ones_come_and_go()
    {
        await using ShardForgeConnection open = await _node.OpenAsync("begin");
        await using ShardForgeConnection session = await _node.OpenAsync("create table t (id int unique deferrable initially deferred)");
        List<(string Id, string Status)> ids = [(await open.RunAsync("select pg_current_xact_id()"), "in progress")];
        (string Ending, string Status)[] endings =
        [
            ("rollback", "aborted"), ("commit", "committed"), ("insert into t values (1), (1); commit", "aborted"),
            ("rollback to s; insert into t values (null); commit", "committed"), ("insert into t values (null); rollback", "aborted"),
            ("insert into t values (null); rollback to s; commit", "committed"),
        ];
        foreach ((string ending, string status) in endings.Concat(endings))
        {
            ids.Add((await session.RunAsync("begin; savepoint s; select pg_current_xact_id()"), status));
            await session.RunAsync(ending).StateAsync();
        }

        foreach ((string id, string status) in ids)
        {
            Assert.That(await session.RunAsync($"select pg_xact_status('{id}'), pg_visible_in_snapshot('{id}', pg_current_snapshot())"),
                Is.EqualTo($"{status}|{(status == "in progress" ? 'f' : 't')}"), id);
        }
    }

    [Test]
    public async Task A_database_keeps_its_other_properties_through_each_change_and_its_copy_needs_the_same_roles()
    {
        await _node.RunAsync("create role boss; create role clerk");
        await _node.RunAsync("create database a owner boss connection limit 7");
        await using (ShardForgeConnection session = await _node.Sql.ForDatabase("a").OpenConnectionAsync())
            await session.RunAsync("create table t (id serial); insert into t default values; grant select on t to clerk");
        await _node.RunAsync("alter database a set work_mem = '9MB'; alter database a is_template true");
        await _node.RunAsync("alter database a rename to b");
        await _node.RunAsync("alter database b colocation false");
        Assert.That(await _node.RunAsync("select datdba::regrole, datconnlimit, datistemplate from pg_database where datname = 'b'"),
            Is.EqualTo("boss|7|t"));
        await _node.RunAsync("create database a template b");
        foreach ((string name, string expected) in ((string, string)[])[("b", "2|t"), ("a", "2|f")])
        {
            await using ShardForgeConnection session = await _node.Sql.ForDatabase(name).OpenConnectionAsync();
            Assert.That(await session.RunAsync("insert into t default values returning id, current_setting('work_mem') = '9MB'"),
                Is.EqualTo(expected));
        }

        await _node.RunAsync("alter database b is_template false");
        await _node.RunAsync("drop database b");
        await _node.RunAsync("drop role boss");
        Assert.That(await _node.RunAsync("drop role clerk").StateAsync(), Is.EqualTo("2BP01"));
    }
}
