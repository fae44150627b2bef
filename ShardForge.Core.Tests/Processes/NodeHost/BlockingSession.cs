namespace ShardForge.Tests.Processes;

/// <summary>
/// Runs callers that block all thread pool threads at once. Their tasks are queued ahead of any work that the node queues for them.
/// </summary>
internal static class BlockingSession
{
    /// <param name="args">The session name, the data directory and the number of callers.</param>
    /// <returns>The number of failed calls. The first error is printed.</returns>
    public static async Task<int> RunAsync(string[] args)
    {
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new ShardForgeConfig
        {
            DataDirectory = args[1],
            OperationTimeout = TimeSpan.FromSeconds(30),
        });
        int callerCount = int.Parse(args[2], System.Globalization.CultureInfo.InvariantCulture);
        Task[] callers = new Task[callerCount];
        for (int i = 0; i < callerCount; i++)
        {
            string key = $"caller/{i}";
            callers[i] = Task.Factory.StartNew(
                () => node.PutAsync(key, "blocked").AsTask().Wait(), CancellationToken.None, TaskCreationOptions.PreferFairness, TaskScheduler.Default);
        }

        await Task.WhenAll(callers).ContinueWith(static _ => { }, TaskScheduler.Default);
        Exception? first = callers.Select(static caller => caller.Exception?.Flatten().InnerException).FirstOrDefault(
            static error => error is not null);
        if (first is not null)
            await Console.Error.WriteLineAsync(first.Message);
        return callers.Count(static caller => caller.IsFaulted);
    }
}
