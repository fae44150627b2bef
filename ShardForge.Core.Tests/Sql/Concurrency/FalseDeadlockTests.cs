using System.Text.Json;
using ShardForge.Sql;
using ShardForge.Sql.Rows.Locks;
using ShardForge.Testing;
using ShardForge.Tests.Sql.SchemaChanges;
using ShardForge.Transactions.Locks;

namespace ShardForge.Tests.Sql.Concurrency;

/// <summary>The third node misses every release of a table lock here. Its outdated queue must cause no deadlock (R64).</summary>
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

        SharedDeadlockChecks checks = _cluster[1].Node.Sql.Locks.Checks;
        long before = checks.Count;
        Task<string>[] waits =
            [waiter.RunAsync($"rollback to s; {LockRow(2)}; commit").StateAsync(), holder.RunAsync($"{LockRow(1)}; commit").StateAsync()];
        await SqlCalls.UntilAsync(
            () => Task.FromResult(checks.Count > before + 5 || waits.Any(static wait => wait.IsCompleted)), "some deadlock checks");
        await bystander.RunAsync("commit");
        Assert.That(await Task.WhenAll(waits), Is.All.EqualTo("done"));
    }

    private static string LockRow(int id) => $"select from side where id = {id} for update";
}
