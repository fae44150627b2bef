using System.Collections.Concurrent;

namespace ShardForge.Common;

/// <summary>A registry of a node's background tasks by name, with their state and last error, for in-process diagnostics.</summary>
/// <remarks>
/// The registry only observes the tasks; their owners stop them. A new task under an existing name replaces the old one but keeps its last
/// error. Thread-safe.
/// </remarks>
internal sealed class BackgroundTasks(TimeProvider timeProvider)
{
    private readonly ConcurrentDictionary<string, Entry> _entries = new(StringComparer.Ordinal);

    /// <summary>The status of every task, ordered by name.</summary>
    public IReadOnlyList<BackgroundTaskStatus> All =>
        [.. _entries.OrderBy(static entry => entry.Key, StringComparer.Ordinal).Select(static entry => entry.Value.ToStatus(entry.Key))];

    /// <summary>Registers a running task.</summary>
    /// <returns>The same task.</returns>
    public Task Watch(string name, Task work)
    {
        Entry entry = _entries.GetOrAdd(name, static _ => new Entry());
        Volatile.Write(ref entry.Work, work);
        return work;
    }

    /// <summary>Records an error that the task survived.</summary>
    public void NoteFailure(string name, Exception error)
    {
        Entry entry = _entries.GetOrAdd(name, static _ => new Entry());
        Volatile.Write(ref entry.Failure, new Failure(error, timeProvider.GetUtcNow()));
    }

    private sealed record Failure(Exception Error, DateTimeOffset At);

    private sealed class Entry
    {
        public Task? Work;
        public Failure? Failure;

        public BackgroundTaskStatus ToStatus(string name)
        {
            Task? work = Volatile.Read(ref Work);
            Failure? failure = Volatile.Read(ref Failure);
            BackgroundTaskState state = work switch
            {
                { IsFaulted: true } => BackgroundTaskState.Failed,
                { IsCompleted: true } => BackgroundTaskState.Ended,
                _ => BackgroundTaskState.Running,
            };
            return new(name, state, work?.Exception?.InnerException ?? failure?.Error, failure?.At);
        }
    }
}

/// <summary>The state of a background task.</summary>
internal enum BackgroundTaskState
{
    Running,
    Ended,

    /// <summary>The task ended with an exception, and its work is no longer being done.</summary>
    Failed,
}

/// <summary>The status of one background task.</summary>
/// <param name="Name">A description of the task.</param>
/// <param name="State">Whether the task is still running.</param>
/// <param name="LastError">The most recent error, or null.</param>
/// <param name="LastErrorAt">The time of the last error that the task survived, or null if there was none.</param>
internal sealed record BackgroundTaskStatus(string Name, BackgroundTaskState State, Exception? LastError, DateTimeOffset? LastErrorAt);
