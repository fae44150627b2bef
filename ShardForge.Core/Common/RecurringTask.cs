namespace ShardForge.Common;

/// <summary>A periodic job, which <see cref="BackgroundTasks.RepeatAsync(RecurringTask, CancellationToken)"/> runs.</summary>
/// <param name="Name">The name in <c>shardforge tasks</c> and in the health problem of a task that keeps failing.</param>
/// <param name="Pause">Returns the time until the next round. It is asked after every round, also after a failed one.</param>
/// <param name="Round">One round. Rounds never overlap, and an exception ends only the round, so it must leave no partial state.</param>
internal sealed record RecurringTask(string Name, Func<TimeSpan> Pause, Func<Task> Round)
{
    public RecurringTask(string name, TimeSpan pause, Func<Task> round)
        : this(name, () => pause, round)
    {
    }

    /// <summary>Whether the first round begins at once, on the caller's thread, and not after a pause.</summary>
    public bool StartsAtOnce { get; init; }

    /// <summary>Returns a task that ends the next pause early. It is asked before each round, so that no wake-up is lost.</summary>
    /// <remarks>The task has to be a new one once it has completed, or else the rounds follow each other without a pause.</remarks>
    public Func<Task>? WakeUp { get; init; }

    /// <summary>The clock on which rounds begin at a fixed rate, without wake-ups. If null, a real pause follows each.</summary>
    public TimeProvider? Clock { get; init; }

    /// <summary>Returns true once the task has nothing more to do, and leaves the list. It is asked after a round that returns.</summary>
    public Func<bool>? IsDone { get; init; }

    /// <summary>Selects the errors that count neither as a failure nor as a success, because the status reports their cause.</summary>
    public Func<Exception, bool>? IsExpected { get; init; }

    /// <summary>Gets the error of a failed round, to log it or to reset the task's state.</summary>
    public Action<Exception>? OnFailure { get; init; }

    /// <summary>Whether the round notes its own successes, because one that returns may have failed in part or done nothing.</summary>
    public bool NotesSuccess { get; init; }

    /// <summary>Whether an error means that a shard has no leader, a call has timed out, or the node is stopping.</summary>
    public static bool IsOutage(Exception error) => error is ShardForgeException or OperationCanceledException or ObjectDisposedException;
}
