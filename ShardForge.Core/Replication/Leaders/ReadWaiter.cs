using ShardForge.Common;

namespace ShardForge.Replication.Leaders;

/// <summary>
/// A read that waits for registered writes to end. The count changes under the replica's gate, and the read is woken outside it.
/// </summary>
internal sealed class ReadWaiter(TaskCreationOptions continuations)
{
    private readonly LoopCompletion<bool> _done = new(continuations);

    /// <summary>The number of writes still awaited. Guarded by the gate.</summary>
    public int Remaining { get; set; }

    /// <summary>
    /// Completes with true when every write is applied or has failed, and with false if the leadership was lost, so that only the next
    /// leader knows (R09).
    /// </summary>
    public Task<bool> Task => _done.Task;

    public void Complete(bool reached) => _done.Complete(reached);
}
