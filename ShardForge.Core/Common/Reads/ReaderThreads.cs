namespace ShardForge.Common;

/// <summary>The portable read queue: threads that each make one blocking read at a time. The whole process shares them.</summary>
/// <remarks>
/// Threads start on demand and end when they are idle, so nobody has to own them. The callers bound the queue, because each waits for its
/// batch before it starts another.
/// </remarks>
internal static class ReaderThreads
{
    /// <summary>The most threads, which is the queue depth that the devices see.</summary>
    private const int ThreadsMax = 64;

    private static readonly object s_gate = new();
    private static readonly Queue<(QueuedReads Reads, int Index)> s_waiting = new();
    private static int s_threads, s_idle;

    /// <summary>How long a thread of a read queue waits for work before it ends.</summary>
    public static TimeSpan IdleLife { get; } = TimeSpan.FromSeconds(5);

    public static Task ReadAsync(ReadOnlyMemory<FileRead> reads, Memory<int> bytesRead)
    {
        QueuedReads queued = new(reads, bytesRead);
        for (int index = 0; index < queued.Count; index++)
            Start(queued, index);
        return queued.Task;
    }

    /// <summary>Starts one read. If there is no thread and the OS refuses to create one, the read runs on the caller's.</summary>
    public static void Start(QueuedReads reads, int index)
    {
        lock (s_gate)
        {
            if (s_idle <= s_waiting.Count && s_threads < ThreadsMax && TryStartThread("shardforge-reader", Run))
                s_threads++;
            if (s_threads > 0)
            {
                FullHeap.Retry((reads, index), static read => s_waiting.Enqueue(read));
                Monitor.Pulse(s_gate);
                return;
            }
        }

        reads.Run(index);
    }

    /// <summary>Starts a background thread. Returns false if the OS refuses it.</summary>
    public static bool TryStartThread(string name, Action run)
    {
        try
        {
            LastResort.NewThread(name, run).UnsafeStart();
            return true;
        }
        catch (Exception error) when (error is OutOfMemoryException or ThreadStartException)
        {
            return false;
        }
    }

    private static void Run()
    {
        while (true)
        {
            (QueuedReads Reads, int Index) next;
            lock (s_gate)
            {
                while (!s_waiting.TryDequeue(out next))
                {
                    s_idle++;
                    bool isWoken = Monitor.Wait(s_gate, IdleLife);
                    s_idle--;
                    if (isWoken || s_waiting.Count > 0)
                        continue;
                    s_threads--;
                    return;
                }
            }

            next.Reads.Run(next.Index);
        }
    }
}
