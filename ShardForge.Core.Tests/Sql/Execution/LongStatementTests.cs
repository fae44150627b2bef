using ShardForge.Sql;

namespace ShardForge.Tests.Sql.Execution;

[NonParallelizable]
public sealed class LongStatementTests
{
    [TestCase("select count(*) from generate_series(1, 1000000000000)")]
    [TestCase("do $$ begin loop null; end loop; end $$")]
    public async Task More_of_them_than_the_pool_has_threads_all_get_their_turn_and_so_does_a_write(string endless)
    {
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new ShardForgeConfig());
        using CancellationTokenSource stop = new();
        using CountdownEvent begun = new(ThreadPool.ThreadCount + 48);
        Task[] statements = [.. Enumerable.Range(0, begun.InitialCount).Select(_ => Task.Run(async () =>
        {
            begun.Signal();
            await using ShardForgeConnection connection = await node.Sql.OpenConnectionAsync();
            await using ShardForgeCommand command = new(endless, connection) { CommandTimeout = 0 };
            await command.ExecuteNonQueryAsync(stop.Token);
        }))];

        // Not on the pool, whose turns are in question.
        Task watch = Task.Factory.StartNew(() =>
        {
            try
            {
                Assert.That(begun.Wait(TimeSpan.FromSeconds(20)), Is.True, "all have begun");
                node.PutAsync("key", "value").AsTask().GetAwaiter().GetResult();
                Assert.That(statements.Count(static statement => statement.IsCompleted), Is.Zero);
            }
            finally
            {
                stop.Cancel();
            }
        }, CancellationToken.None, TaskCreationOptions.LongRunning, TaskScheduler.Default);
        await Task.WhenAll([watch, .. statements]).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
        await watch;
    }
}
