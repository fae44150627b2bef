namespace ShardForge.Replication.Leaders;

/// <summary>Collects the waiters that a critical section releases, so that they are woken after the lock is left.</summary>
internal sealed class ReleasedWaiters
{
    // Usually only commands have ended. Each ends once, so they form an intrusive list and need no allocation.
    private PendingCommand? _firstEnded, _lastEnded;
    private List<(RegisteredWrite Write, bool Granted)>? _latched;
    private List<(ReadWaiter Read, bool Reached)>? _reads;

    /// <summary>The deferred steps that were waiting to share an entry when the leadership was lost.</summary>
    public IReadOnlyList<DeferredStep>? Lingering { get; set; }

    /// <summary>The leadership that ended, if any.</summary>
    public LeaderState? Lost { get; set; }

    /// <summary>Adds a command whose outcome is known.</summary>
    public void Add(PendingCommand command, CommandOutcome fate)
    {
        Invariant.Check(command.Fate == CommandOutcome.None);
        command.Fate = fate;
        _lastEnded?.NextEnded = command;
        (_firstEnded, _lastEnded) = (_firstEnded ?? command, command);
    }

    /// <summary>Adds a write that now holds all its latches, or whose leadership was lost.</summary>
    public void AddLatched(RegisteredWrite write, bool granted) => (_latched ??= []).Add((write, granted));

    /// <summary>Adds a read that has nothing left to wait for, or whose leadership was lost.</summary>
    public void AddRead(ReadWaiter read, bool reached) => (_reads ??= []).Add((read, reached));

    /// <summary>Wakes all collected waiters. Never call this under a lock, because their continuations may run inline.</summary>
    public void Wake()
    {
        Lost?.CompleteServing(serving: false);
        Lost?.PessimisticLocks.Lose(isFinal: true);
        Lost?.RowLocks?.Lose();
        while (_firstEnded is { } ended)
        {
            (_firstEnded, ended.NextEnded) = (ended.NextEnded, null);
            ended.Complete(ended.Fate);
        }

        _reads?.ForEach(static ended => ended.Read.Complete(ended.Reached));
        _latched?.ForEach(static latched => latched.Write.CompleteLatches(latched.Granted));
        for (int i = 0; i < Lingering?.Count; i++)
            Lingering[i].GoOn();
    }
}
