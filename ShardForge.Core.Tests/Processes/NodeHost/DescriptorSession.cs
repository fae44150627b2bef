namespace ShardForge.Tests.Processes;

/// <summary>
/// An application that uses up the file descriptors of its process while the thread pool needs more threads, and releases them later.
/// </summary>
internal static class DescriptorSession
{
    private static readonly TimeSpan s_patience = TimeSpan.FromSeconds(60);

    /// <param name="args">The session name and the data directory.</param>
    /// <returns>Zero if the node accepted a write afterwards. The process must run with a low descriptor limit.</returns>
    public static async Task<int> RunAsync(string[] args)
    {
        const int ThreadCount = 4;
        string path = Path.Combine(args[1], "other");
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new ShardForgeConfig
        {
            DataDirectory = Path.Combine(args[1], "node"),
            OperationTimeout = TimeSpan.FromSeconds(30),
        });
        await node.PutAsync("before", "1");

        // The node cannot help a thread that starts before it has noticed the shortage, so create some spare pool threads first.
        using (Barrier spare = new(Environment.ProcessorCount + 2))
            await Task.WhenAll(Enumerable.Range(0, spare.ParticipantCount).Select(_ => Task.Run(() => spare.SignalAndWait())));

        // Print first, because the console needs a descriptor too.
        await Console.Error.WriteLineAsync("The descriptors are used up now.");
        List<FileStream> others = [];
        while (TryOpen(path) is { } other)
            others.Add(other);

        // From here on, only the node can free descriptors for new threads.
        if (!SpinWait.SpinUntil(() => HasRoom(path), s_patience))
            return 2;
        using ManualResetEventSlim end = new();
        using CountdownEvent running = new(ThreadPool.ThreadCount + ThreadCount);
        int count = running.InitialCount;
        Task[] requests = new Task[count];
        for (int i = 0; i < count; i++)
        {
            requests[i] = Task.Run(() =>
            {
                running.Signal();
                end.Wait();
            });
        }

        bool haveStarted = running.Wait(s_patience);
        others.ForEach(static other => other.Dispose());
        end.Set();
        await Task.WhenAll(requests);
        await node.PutAsync("after", "1");
        return haveStarted ? 0 : 3;
    }

    private static bool HasRoom(string path)
    {
        using FileStream? file = TryOpen(path);
        return file is not null;
    }

    private static FileStream? TryOpen(string path)
    {
        try
        {
            return new FileStream(path, FileMode.OpenOrCreate, FileAccess.Read, FileShare.ReadWrite);
        }
        catch (IOException)
        {
            return null;
        }
    }
}
