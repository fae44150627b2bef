namespace ShardForge.Common;

/// <summary>Carries the steps that must not fail, such as waking a waiter, through a moment in which the managed heap is full.</summary>
/// <remarks>
/// A request of the application that reads too much fills the heap. Any thread that allocates then gets an
/// <see cref="OutOfMemoryException"/>, until that request gets its own and its memory becomes garbage. Thread-safe.
/// </remarks>
internal static class FullHeap
{
    // The wait is bounded, because the thread that waits may be the one that holds the memory.
    private const int RetriesMax = 200, PauseMilliseconds = 10;

    /// <summary>Gives the heap a moment to empty. It blocks, because a timer would need memory.</summary>
    public static void Pause() => Thread.Sleep(PauseMilliseconds);

    /// <summary>Runs a step, again if it finds no memory. It never throws: if the step cannot be done, the node stops.</summary>
    /// <remarks>
    /// The step must have had no effect if it runs out of memory, or be safe to do twice. Even a static lambda needs memory when it is
    /// first used, so a rare step, such as one of an error's handler, is given as a function pointer.
    /// </remarks>
    public static unsafe void Retry<T>(T state, Action<T> step)
    {
        Retry(state, step, &Invoke);
        static void Invoke(T state, Action<T> step) => step(state);
    }

    /// <inheritdoc cref="Retry{T}(T, Action{T})"/>
    public static unsafe void Retry(Action step)
    {
        Retry(step, second: false, &Invoke);
        static void Invoke(Action step, bool _) => step();
    }

    /// <inheritdoc cref="Retry{T}(T, Action{T})"/>
    public static unsafe void Retry<T1, T2>(T1 first, T2 second, delegate*<T1, T2, void> step)
    {
        for (int retries = 0; ; retries++)
        {
            try
            {
                step(first, second);
                return;
            }
            catch (OutOfMemoryException) when (retries < RetriesMax)
            {
                Pause();
            }
            catch (Exception error)
            {
                LastResort.StopNodes(error);
                return;
            }
        }
    }

    /// <summary>Fails a task, for which the exception has to be captured.</summary>
    public static unsafe void Fail(TaskCompletionSource source, Exception error)
    {
        Retry(source, error, &Set);
        static void Set(TaskCompletionSource source, Exception error) => source.TrySetException(error);
    }

    /// <summary>Runs a thread's loop until it returns, and starts it again whenever it finds no memory.</summary>
    /// <param name="loop">A loop that keeps its state elsewhere, and leaves that whole if it runs out of memory.</param>
    public static void KeepRunning(Action loop)
    {
        while (true)
        {
            try
            {
                loop();
                return;
            }
            catch (OutOfMemoryException)
            {
                Pause();
            }
        }
    }
}
