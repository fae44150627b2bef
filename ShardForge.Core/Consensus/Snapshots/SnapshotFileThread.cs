using System.Collections.Concurrent;
using ShardForge.Common;

namespace ShardForge.Consensus.Snapshots;

/// <summary>A dedicated thread for the blocking file I/O of snapshots, shared by all groups of a node.</summary>
/// <remarks>Work items run one at a time in the order of the calls, so state that only they use needs no lock.</remarks>
internal sealed class SnapshotFileThread(IFileSystem files) : IDisposable
{
    private readonly BlockingCollection<Action> _work = new(boundedCapacity: 1024);
    private readonly Lock _gate = new();
    private Thread? _thread;

    public IFileSystem Files { get; } = files;

    public Task<T> RunAsync<T>(Func<IFileSystem, T> work)
    {
        TaskCompletionSource<T> done = new(TaskCreationOptions.RunContinuationsAsynchronously);
        StartThread();
        bool isQueued;
        try
        {
            isQueued = _work.TryAdd(() =>
            {
                try
                {
                    done.SetResult(work(Files));
                }
                catch (Exception error)
                {
                    done.SetException(error);
                }
            });
        }
        catch (InvalidOperationException closed)
        {
            throw new ObjectDisposedException("The thread for snapshots has ended.", closed);
        }

        return isQueued
            ? done.Task
            : throw new OverloadedException($"{_work.Count} snapshot operations are waiting for the disk; the queue is full.");
    }

    public Task RunAsync(Action<IFileSystem> work) => RunAsync(files =>
    {
        work(files);
        return 0;
    });

    /// <summary>Stops the thread after the queued work is done.</summary>
    public void Dispose()
    {
        lock (_gate)
        {
            if (_work.IsAddingCompleted)
                return;
            _work.CompleteAdding();
            _thread ??= Thread.CurrentThread;
        }

        if (_thread != Thread.CurrentThread)
            _thread.Join();
        _work.Dispose();
    }

    /// <summary>Lists the files below a directory with their lengths, sorted by relative path with '/' as the separator.</summary>
    public static IReadOnlyList<(string Name, long Bytes)> List(IFileSystem files, string directory)
    {
        List<(string, long)> found = [];
        Add(directory, "");
        found.Sort(static (left, right) => string.CompareOrdinal(left.Item1, right.Item1));
        return found;

        void Add(string path, string prefix)
        {
            foreach (string file in files.ListFiles(path))
            {
                using IFile open = files.Open(file, FileOpenMode.Read);
                found.Add((prefix + Path.GetFileName(file), open.Length));
            }

            foreach (string inner in files.ListDirectories(path))
                Add(inner, prefix + Path.GetFileName(inner) + "/");
        }
    }

    private void StartThread()
    {
        if (_thread is not null)
            return;
        lock (_gate)
        {
            if (_thread is not null)
                return;
            // If the thread cannot be started, only this call fails, and the next one tries again.
            Thread thread = LastResort.NewThread("shardforge-snapshot", Run);
            thread.UnsafeStart();
            _thread = thread;
        }
    }

    private void Run()
    {
        foreach (Action work in _work.GetConsumingEnumerable())
            work();
    }
}
