using ShardForge.Sql;

namespace ShardForge.Tests.Sql.Execution;

[NonParallelizable]
public sealed class LongStatementTests
{
    [Category("Slow")]
    [TestCase("select count(*) from generate_series(1, 1000000000000)")]
    [TestCase("do $$ begin loop null; end loop; end $$")]
    public async Task Other_work_waits_at_most_one_time_slice_for_each_long_running_statement(string endless)
    {
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new() { Durable = false });
        using CancellationTokenSource stop = new();
        using CountdownEvent begun = new(ThreadPool.ThreadCount + 16);
        Task[] statements = [.. Enumerable.Range(0, begun.InitialCount).Select(_ => Task.Run(async () =>
        {
            begun.Signal();
            await using ShardForgeConnection connection = await node.Sql.OpenConnectionAsync();
            await using ShardForgeCommand command = new(endless, connection) { CommandTimeout = 0 };
            await command.ExecuteNonQueryAsync(stop.Token);
        }))];

        // Use a dedicated thread, because the fairness of the thread pool is under test.
        Task watch = Task.Factory.StartNew(() =>
        {
            try
            {
                Assert.That(begun.Wait(TimeSpan.FromSeconds(30)), Is.True, "all have begun");
                node.PutAsync("key", "value").AsTask().GetAwaiter().GetResult();
                long[] turns = [.. Enumerable.Range(0, 11).Select(static _ => CountTurnsBeforeOwn()).Order()];
                Assert.That(turns[turns.Length / 2], Is.LessThan(4 * statements.Length));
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

    private static long CountTurnsBeforeOwn()
    {
        long before = ThreadPool.CompletedWorkItemCount;
        return Task.Run(static () => ThreadPool.CompletedWorkItemCount).GetAwaiter().GetResult() - before;
    }
}
