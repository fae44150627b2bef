namespace ShardForge.Tests.Processes;

/// <summary>Runs readers that loop over synchronously completing reads while another client writes.</summary>
internal static class ReadingSession
{
    /// <param name="args">The session name, the data directory and the number of readers.</param>
    /// <returns>Zero. A failed write ends the process with its error.</returns>
    public static async Task<int> RunAsync(string[] args)
    {
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new ShardForgeConfig
        {
            DataDirectory = args[1],
            OperationTimeout = TimeSpan.FromSeconds(30),
        });
        await node.PutAsync("read", "often");

        // The readers stop by themselves, even if the writer never gets a thread.
        long end = Environment.TickCount64 + 40_000;
        Task[] readers = [.. Enumerable.Range(0, int.Parse(args[2], System.Globalization.CultureInfo.InvariantCulture)).Select(_ =>
            Task.Factory.StartNew(ReadAsync, CancellationToken.None, TaskCreationOptions.PreferFairness, TaskScheduler.Default).Unwrap())];
        await Task.Yield();
        for (int i = 0; i < 3; i++)
            await node.PutAsync($"written/{i}", "meanwhile");
        bool wasBesideAll = !Array.Exists(readers, static reader => reader.IsCompleted);
        Volatile.Write(ref end, 0);
        await Task.WhenAll(readers);
        return wasBesideAll ? 0 : throw new InvalidOperationException("The writes got a thread only when the readers had ended.");

        async Task ReadAsync()
        {
            while (Environment.TickCount64 < Volatile.Read(ref end))
                await node.GetStringAsync("read");
        }
    }
}
