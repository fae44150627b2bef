using System.Collections.Concurrent;
using System.Data.Common;
using System.Text;
using ShardForge.Common;
using ShardForge.Testing;

namespace ShardForge.Tests.Cluster;

[TestFixture]
[Category("Slow")]
public sealed class ApplicationThreadTests
{
    private const int Rounds = 20;

    [Test]
    public async Task Continuations_and_callbacks_never_run_on_the_event_loop()
    {
        Assume.That(Epoll.IsSupported);
        await using ShardForgeTestCluster cluster = await ShardForgeTestCluster.StartAsync();
        Assert.That(EventLoop.Main, Is.Not.Null, "the test cluster runs the loop");
        int client = await cluster.AddClientNodeAsync();
        await using (DbCommand create = cluster[0].Sql.CreateCommand("create table t (id int primary key, n int)"))
            await create.ExecuteNonQueryAsync();
        ConcurrentBag<string> onLoop = [];

        // Several callers on each node, so that they share timestamps, read barriers and catalog versions.
        await Task.WhenAll(Enumerable.Range(0, 3 * (client + 1)).Select(caller => Task.Run(() => CallAsync(caller))));
        await cluster[0].DisposeAsync().ConfigureAwait(false);
        Note("dispose");

        Assert.That(onLoop.Distinct(), Is.Empty, $"seed {cluster.Seed}");

        void Note(string call)
        {
            if (EventLoop.IsOwnThread)
                onLoop.Add(call);
        }

        async Task CallAsync(int caller)
        {
            ShardForgeCluster node = cluster[caller % (client + 1)];
            byte[] key = Encoding.UTF8.GetBytes($"key {caller}"), other = Encoding.UTF8.GetBytes($"other {caller}");
            for (int round = 0; round < Rounds; round++)
            {
                await node.PutAsync(key, other).ConfigureAwait(false);
                Note("put");
                await node.GetManyAsync([key, other]).ConfigureAwait(false);
                Note("get");
                await foreach (KeyValuePair<byte[], byte[]> _ in node.ScanAsync(KeyRange.Prefix("key"u8.ToArray())).ConfigureAwait(false))
                    Note("scan");
                await node.RunInTransactionAsync(async (transaction, token) =>
                {
                    Note("transaction");
                    await transaction.GetForUpdateAsync(key, token).ConfigureAwait(false);
                    Note("lock");
                    await transaction.PutAsync(other, key, options: null, token).ConfigureAwait(false);
                    return true;
                }).ConfigureAwait(false);
                Note("commit");
                await using DbCommand command = node.Sql.CreateCommand(
                    $"insert into t values ({caller}, 0) on conflict (id) do update set n = t.n + 1; select sum(n) from t");
                await command.ExecuteScalarAsync().ConfigureAwait(false);
                Note("statement");
                await node.WaitUntilReadyAsync().ConfigureAwait(false);
                Note("readiness");
            }

            await node.Admin.GetStatusAsync().ConfigureAwait(false);
            Note("status");
        }
    }
}
