using System.Text.Json;
using ShardForge.Sql;
using ShardForge.Sql.Rows.Locks;
using ShardForge.Testing;
using ShardForge.Tests.Sql.SchemaChanges;
using ShardForge.Transactions.Locks;

namespace ShardForge.Tests.Sql.Concurrency;

/// <summary>A late release causes no deadlock (R64). The third node misses every release of a table lock here.</summary>
public sealed class FalseDeadlockTests
{
    private const string Begin = "set deadlock_timeout = 20; begin";

    private ShardForgeTestCluster _cluster = null!;

    [SetUp]
    public async Task StartAsync()
    {
        _cluster = await TestSettings.StartHealthyClusterAsync(nodes: 3);
        await TestContext.Out.WriteLineAsync($"seed {_cluster.Seed}");
        await _cluster[2].RunAsync("create table gate (); create table side (id int primary key); insert into side values (1), (2)");
        ClusterLocks locks = _cluster[2].Node.Sql.Locks;
        _cluster[2].Node.Client.Context.RollCall!.Register(RollCallTopic.TableLocks, question =>
            JsonSerializer.Deserialize(question, LockJson.Default.LockRequest) is { Message.IsEmpty: true }
                ? Task.FromResult<byte[]>([(byte)StrongLockAnswer.Free]) : locks.AnswerRollCallAsync(question));
    }

    [TearDown]
    public async Task StopAsync() => await _cluster.DisposeAsync();

    [Test]
    public async Task R64_A_lock_that_was_released_closes_no_cycle()
    {
        await using ShardForgeConnection holder = await _cluster[1].OpenAsync($"{Begin}; savepoint s; lock gate");
        await using ShardForgeConnection waiter = await _cluster[0].OpenAsync($"{Begin}; {LockRow(1)}");
        await holder.RunAsync("rollback to s");

        string[] states = await Task.WhenAll(
            waiter.RunAsync("lock gate; commit").StateAsync(), holder.RunAsync($"{LockRow(1)}; commit").StateAsync());
        Assert.That(states, Is.All.EqualTo("done"));
    }

    [Test]
    public async Task R64_A_request_that_was_given_up_closes_no_cycle_when_its_session_waits_for_a_row()
    {
        await using ShardForgeConnection bystander = await _cluster[0].OpenAsync($"begin; {LockRow(2)}");
        await using ShardForgeConnection holder = await _cluster[1].OpenAsync($"{Begin}; lock gate");
        await using ShardForgeConnection waiter = await _cluster[0].OpenAsync($"{Begin}; {LockRow(1)}; savepoint s");
        Assert.That(await waiter.RunAsync("lock gate nowait").StateAsync(), Is.EqualTo("55P03"));

        await AssertNoVictimAsync(() => bystander.RunAsync("commit"),
            waiter.RunAsync($"rollback to s; {LockRow(2)}; commit"), holder.RunAsync($"{LockRow(1)}; commit"));
    }

    [Test]
    public async Task R64_A_row_whose_release_is_late_closes_no_cycle()
    {
        await using ShardForgeConnection holder = await _cluster[0].OpenAsync($"{Begin}; savepoint s; {LockRow(1)}");
        await using ShardForgeConnection waiter = await _cluster[1].OpenAsync($"{Begin}; lock gate in share mode");
        using CancellationTokenSource delay = new(SqlCalls.Limit);
        holder.Session.Transaction.Store!.Transaction.Rows.ReleaseAfter(Task.WhenAny(Task.Delay(Timeout.Infinite, delay.Token)));
        await holder.RunAsync("rollback to s");

        await AssertNoVictimAsync(delay.CancelAsync, holder.RunAsync("delete from gate; commit"), waiter.RunAsync($"{LockRow(1)}; commit"));
    }

    private async Task AssertNoVictimAsync(Func<Task> unblock, params Task[] waits)
    {
        await SqlCalls.UntilAsync(() => Task.FromResult(waits.Any(static wait => wait.IsCompleted)
            || Enumerable.Range(0, 2).All(node => _cluster[node].Node.Sql.Locks.Checks.Count > 5)), "some deadlock checks of both waiters");
        await unblock();
        await foreach (Task wait in Task.WhenEach(waits))
            Assert.That(await wait.StateAsync(), Is.EqualTo("done"));
    }

    private static string LockRow(int id) => $"select from side where id = {id} for update";
}
