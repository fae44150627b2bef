using ShardForge.Common;

namespace ShardForge.Replication.Leaders;

/// <summary>
/// The outcome of a proposed command, or the combined outcome of all parts of a one-phase commit, so that the caller is woken once.
/// </summary>
/// <remarks>
/// The result is <see cref="CommandOutcome.Applied"/> if all commands were applied, and otherwise the outcome of one that was not. Any
/// thread may add outcomes; one waits.
/// </remarks>
internal sealed class AwaitedCommandOutcome(TaskCreationOptions continuations, int commandCount = 1)
    : Promise<CommandOutcome>(continuations)
{
    private int _openCount = commandCount;
    private volatile CommandOutcome _fate = CommandOutcome.Applied;

    /// <summary>Records the outcome of one of the commands.</summary>
    public void Add(CommandOutcome fate)
    {
        if (fate != CommandOutcome.Applied)
            _fate = fate;
        if (Interlocked.Decrement(ref _openCount) == 0)
            TrySetResult(_fate);
    }
}
