using ShardForge.Sql;
using ShardForge.Sql.Rows.Locks.Advisory;
using ShardForge.Tests.Sql.SchemaChanges;

namespace ShardForge.Tests.Sql.Sessions;

/// <summary>An advisory lock stays held while a commit that it protects may still take effect.</summary>
public sealed class DelayedAdvisoryReleaseTests
{
    [Test]
    public async Task A_session_takes_a_lock_again_only_after_its_delayed_release_and_then_keeps_it()
    {
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new ShardForgeConfig { Durable = false, ShardCount = 1 });
        await using ShardForgeConnection session = await node.OpenAsync("begin; select pg_advisory_xact_lock(1)");
        AdvisoryLocks locks = node.Node.Sql.AdvisoryLocks;
        TaskCompletionSource settled = new(TaskCreationOptions.RunContinuationsAsynchronously);
        session.Session.Locks.KeepUntil(settled.Task);
        Task again;
        try
        {
            await session.RunAsync("commit");
            Assert.That(await node.RunAsync("select pg_try_advisory_lock(1)"), Is.EqualTo("f"));
            Assert.That(await session.RunAsync("select pg_try_advisory_lock(1), pg_try_advisory_lock(2)"), Is.EqualTo("f|t"));
            Assert.That(await session.RunAsync("set local lock_timeout = 20; select pg_advisory_lock(1)").StateAsync(),
                Is.EqualTo("55P03"));
            again = session.RunAsync("select pg_advisory_lock(1)");
            await Task.Delay(50);
            Assert.That(again.IsCompleted, Is.False);
        }
        finally
        {
            settled.SetResult();
        }

        await again;
        await SqlCalls.UntilAsync(() => Task.FromResult(locks.Releases.IsEmpty), "the release");
        Assert.That(await node.RunAsync("select pg_try_advisory_lock(1)"), Is.EqualTo("f"));
        Assert.That(await session.RunAsync("select pg_advisory_unlock(1)"), Is.EqualTo("t"));
        Assert.That(await node.RunAsync("select pg_try_advisory_lock(1)"), Is.EqualTo("t"));
    }
}
