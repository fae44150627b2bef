using ShardForge.Sql;
using ShardForge.Sql.Rows.Leases;
using ShardForge.Sql.Rows.Locks.Advisory;
using ShardForge.Tests.Sql.SchemaChanges;

namespace ShardForge.Tests.Sql.Sessions;

/// <summary>Who gets an advisory lock next (R70), and which locks and sessions go with a lease (R72).</summary>
[Parallelizable(ParallelScope.All)]
public sealed class AdvisoryGrantTests
{
    // A letter is a session, in upper case for the exclusive mode. A sign before it tries (?), leaves (-) or is promoted (^).
    [TestCase("A b c D e -A", "bc:De")]
    [TestCase("a B c d -B", "acd:")]
    [TestCase("a b C d A", "ab:ACd")]
    [TestCase("a b C d A -b", "aA:Cd")]
    [TestCase("A b C a -A", "ab:C")]
    [TestCase("a b A c B", "ab:Ac")]
    [TestCase("A B C D ^D", "A:DBC")]
    [TestCase("a B c d ^d", "ad:Bc")]
    [TestCase("A B C ^B ^E", "A:BC")]
    [TestCase("a B ?c ?C ?a ?B", "a:B")]
    [TestCase("a ?b -b ?A", "aA:")]
    public void R70_a_lock_is_granted_in_the_order_of_its_queue_which_only_holders_and_promoted_waiters_pass(string steps, string result)
    {
        AdvisoryQueue queue = new([], []);
        foreach (string step in steps.Split(' '))
        {
            AdvisoryRequest request = new(Guid.Empty, char.ToUpperInvariant(step[^1]), IsShared: char.IsLower(step[^1]));
            if (step[0] == '-')
                queue.Remove(each => each == request);
            else if (step[0] == '^')
                queue.Promote(request.Session);
            else
                queue.Request(request, waits: step[0] != '?');
        }

        Assert.That($"{Show(queue.Holders)}:{Show(queue.Waiters)}", Is.EqualTo(result));

        static string Show(IEnumerable<AdvisoryRequest> requests) =>
            string.Concat(requests.Select(static each => each.IsShared ? char.ToLowerInvariant((char)each.Session) : (char)each.Session));
    }

    [Test]
    public void R70_a_stored_queue_has_no_conflicting_holders_no_needless_waiter_and_no_repeated_request()
    {
        Random random = new(1);
        AdvisoryKey key = new(1, IsPair: false);
        AdvisoryQueue queue = new([], []);
        for (int step = 0; step < 2_000; step++)
        {
            // Sessions under different leases may have the same number.
            AdvisoryRequest request = new(random.Next(2) == 0 ? Guid.Empty : Guid.AllBitsSet, random.Next(3), random.Next(3) > 0);
            if (random.Next(5) < 3)
            {
                queue.Remove(each => each == request);
            }
            else
            {
                bool waits = random.Next(4) > 0;
                AdvisoryOutcome outcome = queue.Request(request, waits);
                Assert.That((queue.Request(request, waits), queue.Holders.Contains(request), queue.Waiters.Contains(request)),
                    Is.EqualTo((outcome, outcome == AdvisoryOutcome.Granted, outcome == AdvisoryOutcome.Queued)), $"step {step}");
            }

            AdvisoryRequest[] all = [.. queue.All];
            queue = AdvisoryRows.Read(key, AdvisoryRows.Write(queue));
            Assert.That(queue.All.SequenceEqual(all.Distinct()) && all.Length == queue.All.Count(), Is.True, $"step {step}");
            Assert.That(all.Select((each, i) => all.Take(i).Any(ahead => Conflict(ahead, each))),
                Is.EqualTo(all.Select((_, i) => i >= queue.Holders.Count)), $"step {step}");
        }

        static bool Conflict(AdvisoryRequest a, AdvisoryRequest b) =>
            (a.Lease, a.Session) != (b.Lease, b.Session) && !(a.IsShared && b.IsShared);
    }

    [Test, Category("Slow")]
    public async Task Locks_with_extreme_keys_are_distinct_and_listed_and_many_are_released_together()
    {
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new() { Durable = false, ShardCount = 1 });
        string[] keys =
        [
            "-1", "-1, -1", "0, -1", "1, -1", "4294967295", "9223372036854775807", "'-9223372036854775808'::int8",
            "2147483647, -1", "'-2147483648'::int, 0",
        ];
        const string Count = "select count(*) from pg_locks where locktype = 'advisory'";
        await using ShardForgeConnection holder = await node.OpenAsync("select pg_advisory_lock(i) from generate_series(100, 169) i");
        await using ShardForgeConnection other = await node.OpenAsync("select pg_advisory_lock_shared(7)");
        foreach (string key in keys)
            await holder.RunAsync($"select pg_advisory_lock({key})");
        Assert.That(await other.RunAsync(Count), Is.EqualTo("80"));

        await holder.RunAsync("select pg_advisory_lock_shared(7), pg_advisory_lock_shared(100); select pg_advisory_unlock_all()");
        Assert.That(await other.RunAsync($"{Count}; {Count} and pid = pg_backend_pid()"), Is.EqualTo("1 1"));
    }

    [Test]
    public async Task R72_the_locks_of_an_ended_lease_pass_to_their_waiters_and_it_gets_no_new_one()
    {
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new() { Durable = false, ShardCount = 1 });
        node.Node.Sql.Leases.Round = TimeSpan.FromHours(1);
        AdvisoryLocks locks = node.Node.Sql.AdvisoryLocks;
        NodeLease dead = new(node.Node.Client, Guid.AllBitsSet, TimeSpan.FromHours(1));
        NodeLease live = await node.Node.Sql.Leases.UseAsync(default);
        await LeaseRows.CreateAsync(node.Node.Client, dead.Id, "other", default);
        AdvisoryRequest holder = new(dead.Id, 1, IsShared: false), waiter = new(live.Id, 1, IsShared: false);
        AdvisoryKey[] keys = [.. Enumerable.Range(0, 3).Select(static i => new AdvisoryKey(i, IsPair: false))];
        foreach (AdvisoryKey key in keys)
            await locks.RequestAsync(key, holder, dead, waits: true, beforeWrite: null, default);
        Assert.That(await locks.RequestAsync(keys[1], waiter, live, waits: true, beforeWrite: null, default),
            Is.EqualTo(AdvisoryOutcome.Queued));

        await LeaseRows.EndAsync(node.Node.Client, dead.Id, count: null, default);
        Assert.That(await locks.ListAsync([], default),
            Is.EqualTo([new AdvisoryLockEntry(keys[1], 1, IsShared: false, IsGranted: true)]));
        await locks.RemoveEndedAsync(default);
        Assert.That((await AdvisoryRows.ReadAllAsync(node.Node.Client, node.Node.Sql.Catalogs.Versions, [], default))
            .SelectMany(static each => each.Queue.Holders), Is.EqualTo([waiter]));
        await Assert.ThatAsync(() => locks.RequestAsync(keys[0], holder, dead, waits: true, beforeWrite: null, default),
            Throws.InstanceOf<OperationCanceledException>());
    }

    [Test]
    public async Task R72_a_session_depends_on_the_lease_only_while_it_has_a_lock()
    {
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new() { Durable = false, ShardCount = 1 });
        node.Node.Sql.Leases.Round = TimeSpan.FromHours(1);
        await using ShardForgeConnection holder = await node.OpenAsync(
            "select pg_advisory_lock(1), pg_advisory_xact_lock(2), pg_advisory_xact_lock(3)");
        await using ShardForgeConnection free = await node.OpenAsync(
            "select pg_try_advisory_lock(1), pg_advisory_xact_lock(4), pg_advisory_xact_lock(5), pg_advisory_xact_lock(5)");
        await free.RunAsync("set lock_timeout = 20");
        Assert.That(await free.RunAsync("select pg_advisory_lock(1)").StateAsync(), Is.EqualTo("55P03"));

        (await node.Node.Sql.Leases.UseAsync(default)).End();

        Assert.That(await free.RunAsync("select 1").StateAsync(), Is.EqualTo("done"));
        Assert.That(await holder.RunAsync("select 1").StateAsync(), Is.EqualTo("57P01"));
    }
}
