using ShardForge.Sql;
using ShardForge.Testing;
using ShardForge.Tests.Sql.Concurrency;
using ShardForge.Tests.Sql.SchemaChanges;
using ShardForge.Transactions.Locks;

namespace ShardForge.Tests.Sql.IndexMethods;

public sealed class ExclusionTests
{
    private const string Bookings = """
        create extension btree_gist;
        create table bookings (id int primary key, room int, during int4range, exclude using gist (room with =, during with &&))
        """;

    [Test]
    public async Task Of_two_open_transactions_the_second_to_commit_fails_only_if_their_rows_conflict(
        [Values("read committed", "repeatable read", "serializable")] string level, [Values] bool overlaps)
    {
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new ShardForgeConfig { ShardCount = 2 });
        await node.RunAsync(Bookings);
        await using ShardForgeConnection first =
            await node.OpenAsync($"begin isolation level {level}; insert into bookings values (1, 1, '[1,5)')");
        await using ShardForgeConnection second =
            await node.OpenAsync($"begin isolation level {level}; insert into bookings values (2, 1, '[{(overlaps ? 4 : 5)},9)')");

        await first.RunAsync("commit");

        Assert.That(await second.RunAsync("commit").StateAsync(), Is.EqualTo(overlaps ? "23P01" : "done"));
    }

    [Test]
    public async Task A_commit_that_loses_its_guard_lock_after_the_check_fails_if_another_row_has_committed()
    {
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new ShardForgeConfig { ShardCount = 2 });

        // A deferred trigger runs after the commit's check, and holds the commit there.
        await node.RunAsync($"""
            {Bookings};
            create function pause() returns trigger language plpgsql as 'begin perform pg_advisory_xact_lock(1); return null; end';
            create constraint trigger pausing after insert on bookings initially deferred for each row when (new.id = 1)
                execute function pause()
            """);
        await using ShardForgeConnection gate = await node.OpenAsync("select pg_advisory_lock(1)");
        await using ShardForgeConnection first = await node.OpenAsync("begin; insert into bookings values (1, 1, '[1,5)')");
        (int waiting, int holding) = (await first.PidAsync(), await gate.PidAsync());
        TransactionRowLocks locks = first.Session.Transaction.Store!.Transaction.Rows;
        Task<string> committing = first.RunAsync("commit").StateAsync();
        await node.UntilBlockedAsync(waiting, holding);
        locks.End();
        await locks.Released;

        await node.RunAsync("insert into bookings values (2, 1, '[4,9)')");
        await gate.RunAsync("select pg_advisory_unlock(1)");

        Assert.That((await committing, await node.RunAsync("select id from bookings")), Is.EqualTo(("40001", "2")));
    }

    [Test]
    [Category("Slow")]
    public async Task Sessions_on_three_nodes_that_race_for_the_same_times_book_each_once(
        [Values("", "on conflict do nothing")] string clause)
    {
        const int Times = 12, Sessions = 6;
        await using ShardForgeTestCluster cluster = await ShardForgeTestCluster.StartAsync(new() { Nodes = 3, ShardCount = 3 });
        await cluster[0].RunAsync(Bookings);

        string[][] states = await Task.WhenAll(Enumerable.Range(0, Sessions).Select(session => Task.Run(async () =>
        {
            await using ShardForgeConnection connection = await cluster[session % 3].Sql.OpenConnectionAsync();
            string[] own = new string[Times];
            for (int time = 0; time < Times; time++)
            {
                // Each statement books two rooms, and the sessions name them in different orders.
                (int id, string during) = (2 * ((time * Sessions) + session), $"int4range({(10 * time) + session}, {(10 * time) + 9})");
                own[time] = await connection.RunAsync(
                    $"insert into bookings values ({id}, {session % 2}, {during}), ({id + 1}, {1 - (session % 2)}, {during}) {clause}")
                    .StateAsync();
            }

            return own;
        })));

        Assert.That(states.SelectMany(static own => own), Has.All.AnyOf("done", clause.Length == 0 ? "23P01" : "done"));
        Assert.That(await cluster[1].RunAsync("select count(*), count(distinct (room, upper(during))) from bookings"),
            Is.EqualTo($"{2 * Times}|{2 * Times}"));
    }
}
