namespace ShardForge.Replication;

/// <summary>Whom a critical section found to be woken; they are woken after it.</summary>
internal sealed class ReleasedWaiters
{
    // Most of the time only commands have ended. Each ends once, so they are chained to each other.
    private PendingCommand? _firstEnded, _lastEnded;
    private List<(RegisteredWrite Write, bool Granted)>? _latched;
    private List<(ReadWaiter Read, bool Reached)>? _reads;

    /// <summary>Waited for an entry to share when the leadership was lost.</summary>
    public IReadOnlyList<LingeringStep>? Lingering { get; set; }

    /// <summary>A leadership that ended.</summary>
    public LeaderState? Lost { get; set; }

    /// <summary>A command whose fate is known.</summary>
    public void Add(PendingCommand command, CommandFate fate)
    {
        Invariant.Check(command.Fate == CommandFate.None);
        command.Fate = fate;
        _lastEnded?.NextEnded = command;
        (_firstEnded, _lastEnded) = (_firstEnded ?? command, command);
    }

    /// <summary>A write that waited for keys: it holds all of them now, or the leadership was lost.</summary>
    public void AddLatched(RegisteredWrite write, bool granted) => (_latched ??= []).Add((write, granted));

    /// <summary>A read that has nothing left to wait for, or whose leadership was lost.</summary>
    public void AddRead(ReadWaiter read, bool reached) => (_reads ??= []).Add((read, reached));

    /// <summary>Wakes them. Never under a lock: a stranger's code may run here.</summary>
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
