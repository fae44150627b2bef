using ShardForge.Common;

namespace ShardForge.Replication;

/// <summary>The end of a command, or of all parts of a joint write, whose caller is so woken once.</summary>
/// <remarks>It is <see cref="CommandFate.Applied"/> if all are, else the fate of one that is not. Threads: any adds; one waits.</remarks>
internal sealed class AwaitedFate(TaskCreationOptions continuations, int commandCount = 1) : Promise<CommandFate>(continuations)
{
    private int _openCount = commandCount;
    private volatile CommandFate _fate = CommandFate.Applied;

    /// <summary>One of the commands has ended.</summary>
    public void Add(CommandFate fate)
    {
        if (fate != CommandFate.Applied)
            _fate = fate;
        if (Interlocked.Decrement(ref _openCount) == 0)
            TrySetResult(_fate);
    }
}
