namespace ShardForge.Sql.Rows.Locks;

/// <summary>Limits how many sessions of this node wait for one lock in the cluster's queue (R105). Thread-safe.</summary>
/// <remarks>
/// A waiter in the cluster's queue repeats its request to other nodes, and is an edge to all waiters ahead of it. The sessions beyond the
/// limit are <i>parked</i> here in order of arrival, send nothing, and are admitted one by one as the earlier ones leave. All sessions of
/// one queue want the same mode and hold no lock on the target, so a parked one could not have got the lock before the admitted ones.
/// </remarks>
internal sealed class LocalLockQueues
{
    /// <summary>The most admitted waiters for a row, which are enough to keep a hot row busy, and for any other lock.</summary>
    public const int RowWaitersMax = 16, OtherWaitersMax = 8;

    private static readonly TimeSpan s_checkPause = TimeSpan.FromSeconds(2);

    private readonly Lock _gate = new();
    private readonly Dictionary<object, (LinkedList<Position> Admitted, LinkedList<Position> Parked)> _queues = [];

    /// <summary>Joins the queue of a lock, which <paramref name="wanted"/> identifies by its equality. Dispose of the result.</summary>
    public Position Join(object wanted, int processId, int admittedMax)
    {
        Position position = new(this, wanted, processId, admittedMax);
        lock (_gate)
        {
            if (!_queues.TryGetValue(wanted, out (LinkedList<Position> Admitted, LinkedList<Position> Parked) queue))
                _queues.Add(wanted, queue = ([], []));
            queue.Parked.AddLast(position.Node);
            if (queue.Admitted.Count < admittedMax)
                AdmitLocked(position);
        }

        return position;
    }

    /// <summary>Returns each parked session, with the first admitted session of its queue.</summary>
    public List<(object Wanted, int Waiter, int First)> ListParked()
    {
        lock (_gate)
        {
            return [.. _queues.SelectMany(static queue => queue.Value.Parked
                .Select(each => (queue.Key, each.ProcessId, queue.Value.Admitted.First!.Value.ProcessId)))];
        }
    }

    private void AdmitLocked(Position position)
    {
        (LinkedList<Position> admitted, LinkedList<Position> parked) = _queues[position.Wanted];
        parked.Remove(position.Node);
        admitted.AddLast(position.Node);
        position.Admission.SetResult();
    }

    /// <summary>A session's place in the queue of one lock.</summary>
    internal sealed class Position(LocalLockQueues owner, object wanted, int processId, int admittedMax) : IDisposable
    {
        public object Wanted => wanted;

        public int ProcessId => processId;

        public LinkedListNode<Position> Node => field ??= new(this);

        public TaskCompletionSource Admission { get; } = new(TaskCreationOptions.RunContinuationsAsynchronously);

        public bool IsParked => !Admission.Task.IsCompleted;

        /// <summary>Waits until the session is admitted, or its transaction can no longer commit.</summary>
        public async Task WaitAsync(LockingSession session, CancellationToken cancellationToken)
        {
            while (IsParked)
            {
                await Admission.Task.WaitAsync(s_checkPause, cancellationToken).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
                cancellationToken.ThrowIfCancellationRequested();
                session.Transaction?.CheckInTime();
            }
        }

        /// <summary>Admits the session out of its turn, which resolves a deadlock that only the order of the queue has caused.</summary>
        public void Promote()
        {
            lock (owner._gate)
            {
                if (IsParked && Node.List is not null)
                    owner.AdmitLocked(this);
            }
        }

        public void Dispose()
        {
            lock (owner._gate)
            {
                if (Node.List is not { } list)
                    return;
                list.Remove(Node);
                (LinkedList<Position> admitted, LinkedList<Position> parked) = owner._queues[wanted];
                if (admitted.Count < admittedMax && parked.First is { } next)
                    owner.AdmitLocked(next.Value);
                else if (admitted.Count == 0)
                    owner._queues.Remove(wanted);
            }
        }
    }
}
