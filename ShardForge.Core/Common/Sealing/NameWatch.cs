using System.Collections.Concurrent;

namespace ShardForge.Common;

/// <summary>Collects the paths that are given to files during a walk of a directory tree, which the walk may have passed already.</summary>
/// <remarks>
/// A walk lists <c>tmp</c>, a checkpoint then links an SSTable there, and a compaction deletes its first name before the walk gets to it.
/// The walk has seen every file once it has also visited all paths from <see cref="TryTake"/>. Thread-safe, for one walk at a time.
/// </remarks>
internal sealed class NameWatch
{
    private volatile ConcurrentQueue<string>? _paths;
    private int _changeCount;

    /// <summary>Announces that a file or directory is about to appear at a path. The caller disposes the result afterwards.</summary>
    public Change Begin(string path)
    {
        Interlocked.Increment(ref _changeCount);
        return new(this, path);
    }

    public void Start() => _paths = [];

    public void Stop() => _paths = null;

    /// <summary>Takes the next path to visit. Returns false if there is none, and no change is under way that could give one.</summary>
    /// <param name="path">The path, or null if the caller must wait for a change to end.</param>
    public bool TryTake(out string? path)
    {
        bool isChanging = Interlocked.CompareExchange(ref _changeCount, 0, 0) > 0;
        return _paths!.TryDequeue(out path) || isChanging;
    }

    internal readonly struct Change(NameWatch watch, string path) : IDisposable
    {
        public void Dispose()
        {
            try
            {
                watch._paths?.Enqueue(path);
            }
            finally
            {
                Interlocked.Decrement(ref watch._changeCount);
            }
        }
    }
}
