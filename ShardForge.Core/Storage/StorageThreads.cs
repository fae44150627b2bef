using ShardForge.Common;

namespace ShardForge.Storage;

/// <summary>Runs long blocking jobs, such as checkpoints, each on its own named thread. Disposal waits for the running jobs.</summary>
internal sealed class StorageThreads : IAsyncDisposable
{
    private readonly Lock _gate = new();
    private readonly HashSet<Task> _running = [];
    private bool _closed;

    /// <summary>Runs the work on a new thread.</summary>
    public Task RunAsync(string name, Action work)
    {
        TaskCompletionSource done = new(TaskCreationOptions.RunContinuationsAsynchronously);
        lock (_gate)
        {
            ObjectDisposedException.ThrowIf(_closed, typeof(IStorageEngine));
            _running.Add(done.Task);
        }

        Thread thread = LastResort.NewThread($"shardforge-storage {name}", () => Run(work, done));
        try
        {
            thread.UnsafeStart();
        }
        catch (OutOfMemoryException)
        {
            // No thread will complete the task, so disposal must not wait for it.
            lock (_gate)
                _running.Remove(done.Task);
            throw;
        }

        return done.Task;
    }

    public async ValueTask DisposeAsync()
    {
        Task[] running;
        lock (_gate)
        {
            _closed = true;
            running = [.. _running];
        }

        // A job's failure is reported to its caller, not here.
        await Task.WhenAll(running).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
    }

    private void Run(Action work, TaskCompletionSource done)
    {
        Exception? failure = null;
        try
        {
            work();
        }
        catch (Exception error)
        {
            failure = error;
        }

        lock (_gate)
            _running.Remove(done.Task);
        if (failure is null)
            done.SetResult();
        else
            FullHeap.Fail(done, failure);
    }
}
