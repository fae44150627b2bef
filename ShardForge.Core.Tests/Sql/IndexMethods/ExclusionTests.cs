using ShardForge.Sql;
using ShardForge.Testing;
using ShardForge.Tests.Sql.Concurrency;
using ShardForge.Tests.Sql.SchemaChanges;
using ShardForge.Transactions.Locks;

namespace ShardForge.Tests.Sql.IndexMethods;

[Spread]
public sealed class ExclusionTests
{
    private const string Bookings = """
        create extension btree_gist;
        create table bookings (id int primary key, room int, during int4range, exclude using gist (room with =, during with &&))
        """;

    [Test]
    public async Task The_second_of_two_open_transactions_waits_and_fails_only_if_their_rows_conflict(
        [Values("read committed", "repeatable read", "serializable")] string level, [Values] bool overlaps)
    {
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new ShardForgeConfig { Durable = false, ShardCount = 2 });
        await node.RunAsync(Bookings);
        await using ShardForgeConnection first =
            await node.OpenAsync($"begin isolation level {level}; insert into bookings values (1, 1, '[1,5)')");
        string second = $"begin isolation level {level}; insert into bookings values (2, 1, '[{(overlaps ? 4 : 5)},9)'); commit";

        Assert.That(await (overlaps ? node.RunAfterCommitOfAsync(first, second) : node.RunAsync(second)).StateAsync(),
            Is.EqualTo(overlaps ? "23P01" : "done"));
        await first.RunAsync("commit");
    }

    [TestCase(false, "23P01")]
    [TestCase(true, "40001")]
    public async Task R110_a_commit_that_has_lost_its_locks_fails_if_another_row_has_committed(bool hasChecked, string state)
    {
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new ShardForgeConfig { Durable = false, ShardCount = 2 });
        await node.RunAsync(Bookings);
        await using ShardForgeConnection first = await node.OpenAsync("begin; insert into bookings values (1, 1, '[1,5)')");
        if (hasChecked)
            await first.Session.PrepareCommitAsync(first.Session.Transaction.Store!, CancellationToken.None);
        TransactionRowLocks locks = first.Session.Transaction.Store!.Transaction.Rows;
        locks.End();
        await locks.Released;

        await node.RunAsync("insert into bookings values (2, 1, '[4,9)') on conflict do nothing");

        Assert.That((await first.RunAsync("commit").StateAsync(), await node.RunAsync("select id from bookings")),
            Is.EqualTo((state, "2")));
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
