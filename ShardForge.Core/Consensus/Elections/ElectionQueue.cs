namespace ShardForge.Consensus.Elections;

/// <summary>Limits how many of a node's replicas run an election at the same time. The others wait in the order of their arrival.</summary>
/// <remarks>
/// An election costs milliseconds of CPU. If 300 groups start one at once, every vote and heartbeat waits behind them for longer than its
/// timeout, so the elections fail, healthy leaders step down, and all of them try again (an election storm). A few at a time succeed.
/// <para>The class is thread-safe.</para>
/// </remarks>
/// <param name="isBusy">Tells whether the node is overloaded.</param>
internal sealed class ElectionQueue(Func<bool> isBusy)
{
    public const int RunningMax = 8, RunningMaxWhenBusy = 2;

    private readonly Lock _gate = new();
    private readonly LinkedList<TaskCompletionSource> _waiting = [], _running = [];

    /// <summary>Queues an election. The caller must dispose the ticket, whether or not it was admitted.</summary>
    public Ticket Enter()
    {
        LinkedListNode<TaskCompletionSource> entry = new(new(TaskCreationOptions.RunContinuationsAsynchronously));
        lock (_gate)
            _waiting.AddLast(entry);
        Admit();
        return new Ticket(this, entry);
    }

    private void Leave(LinkedListNode<TaskCompletionSource> entry)
    {
        lock (_gate)
            entry.List?.Remove(entry);
        entry.Value.TrySetResult();
        Admit();
    }

    private void Admit()
    {
        int runningMax = isBusy() ? RunningMaxWhenBusy : RunningMax;
        while (true)
        {
            LinkedListNode<TaskCompletionSource>? next;
            lock (_gate)
            {
                next = _waiting.First;
                if (next is null || _running.Count >= runningMax)
                    return;
                _waiting.RemoveFirst();
                _running.AddLast(next);
            }

            next.Value.TrySetResult();
        }
    }

    /// <summary>A place in the queue. It may be disposed more than once.</summary>
    internal sealed class Ticket(ElectionQueue queue, LinkedListNode<TaskCompletionSource> entry) : IDisposable
    {
        /// <summary>Completes when the election may start, or the ticket was disposed.</summary>
        public Task Admitted => entry.Value.Task;

        public void Dispose() => queue.Leave(entry);
    }
}
