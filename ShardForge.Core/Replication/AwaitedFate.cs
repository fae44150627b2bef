using ShardForge.Common;

namespace ShardForge.Replication;

/// <summary>
/// The outcome of a proposed command, or the combined outcome of all parts of a one-phase commit, so that the caller is woken once.
/// </summary>
/// <remarks>
/// The result is <see cref="CommandFate.Applied"/> if all commands were applied, and otherwise the outcome of one that was not. Any thread
/// may add outcomes; one waits.
/// </remarks>
internal sealed class AwaitedFate(TaskCreationOptions continuations, int commandCount = 1) : Promise<CommandFate>(continuations)
{
    private int _openCount = commandCount;
    private volatile CommandFate _fate = CommandFate.Applied;

    /// <summary>Records the outcome of one of the commands.</summary>
    public void Add(CommandFate fate)
    {
        if (fate != CommandFate.Applied)
            _fate = fate;
        if (Interlocked.Decrement(ref _openCount) == 0)
            TrySetResult(_fate);
    }
}
