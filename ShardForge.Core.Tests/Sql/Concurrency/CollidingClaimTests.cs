using System.Text.Json;
using ShardForge.Sql;
using ShardForge.Sql.Rows.Locks;
using ShardForge.Testing;
using ShardForge.Tests.Sql.SchemaChanges;
using ShardForge.Transactions.Locks;

namespace ShardForge.Tests.Sql.Concurrency;

/// <summary>Two requests for a strong table lock become free at once, and neither is queued behind the other (R63).</summary>
[Category("Slow")]
[Parallelizable(ParallelScope.All)]
public sealed class CollidingClaimTests
{
    private const int ClaimsMax = 60;

    // The claims stay in step only if neither session is on the node that leads the metadata group.
    [Test]
    public async Task R63_A_request_that_has_passed_its_queue_and_the_first_of_that_queue_both_get_the_lock([Range(0, 2)] int node)
    {
        await using ShardForgeTestCluster cluster = await TestSettings.StartHealthyClusterAsync(nodes: 3);
        await TestContext.Out.WriteLineAsync($"seed {cluster.Seed}");
        ShardForgeCluster a = cluster[node], b = cluster[(node + 1) % 3], c = cluster[(node + 2) % 3];
        await a.RunAsync("create table gate (); create table side ()");
        await using ShardForgeConnection holder = await c.OpenAsync("begin; lock gate in exclusive mode");
        await using ShardForgeConnection reader = await c.OpenAsync("begin; lock gate in access share mode");
        await using ShardForgeConnection first = await a.OpenAsync("begin");
        await using ShardForgeConnection passing = await b.OpenAsync("set deadlock_timeout = 20; begin; lock side");
        (int holderId, int firstId) = (await holder.PidAsync(), await first.PidAsync());
        int readerId = await reader.PidAsync();
        Task firstWaits = first.RunAsync("lock gate; commit");
        await a.UntilBlockedAsync(firstId, holderId);

        // The reader closes a cycle that only the order of the queue causes, and then leaves.
        Task both = Task.WhenAll(firstWaits, passing.RunAsync("lock gate in exclusive mode; commit"));
        Task<string> reading = reader.RunAsync("lock side").StateAsync();
        await SqlCalls.UntilAsync(
            () => Task.FromResult(b.Node.Sql.Locks.Local.ListOwn().Any(static own => own.Pending is { IsPromoted: true })),
            "the request to pass");
        await c.RunAsync($"select pg_cancel_backend({readerId})");
        Assert.That(await reading, Is.EqualTo("57014"));
        await reader.RunAsync("rollback");

        int claims = 0;
        c.Node.Transactions.RollCall!.Register(RollCallTopic.TableLocks, question =>
        {
            if (JsonSerializer.Deserialize(question, LockJson.Default.LockRequest) is { Message.Pending.Step: StrongLockStep.Claim })
                Interlocked.Increment(ref claims);
            return c.Node.Sql.Locks.AnswerRollCallAsync(question);
        });
        cluster.DelayLinks(TimeSpan.FromMilliseconds(30));
        await holder.RunAsync("commit");
        await SqlCalls.UntilAsync(() => Task.FromResult(both.IsCompleted || Volatile.Read(ref claims) >= ClaimsMax), "both commits");
        Assert.That(claims, Is.LessThan(ClaimsMax));
        await both;
    }
}
