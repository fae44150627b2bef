using System.Diagnostics;

namespace ShardForge.Sql.Session.SchemaChanges;

/// <summary>Knows which transactions of this node write to which tables, and holds new writers back while a table is closed.</summary>
/// <remarks>This is the wait of R47 and R49: it keeps writers from failing, and correctness does not depend on it. So it lives in memory,
/// and a closure ends by itself when it is not renewed. Safe for concurrent use.</remarks>
internal sealed class TableGates
{
    /// <summary>Of a closure that nobody renews.</summary>
    public static readonly TimeSpan Life = TimeSpan.FromSeconds(5);

    private const int StripeCount = 256;

    private readonly Lock _gate = new();
    private readonly LinkedList<Writer> _writers = new();
    private readonly Dictionary<OperationId, Closure> _closures = [];

    // When a table was last redefined. Tables share places; a false alarm makes a statement begin again.
    private readonly Timestamp[] _changedAt = new Timestamp[StripeCount];
    private long _writerCount;

    /// <summary>A transaction that writes. Its fields change under the lock, and only in calls of the transaction itself.</summary>
    internal sealed class Writer(OperationId transaction)
    {
        public OperationId Transaction { get; } = transaction;

        public List<long> Tables { get; } = new(4);

        public LinkedListNode<Writer>? Node { get; set; }

        public long Number { get; set; }

        /// <summary>The transaction whose closure it waits for.</summary>
        public OperationId? WaitsFor { get; set; }
    }

    private sealed class Closure(GateRequest request, long lastWriter)
    {
        public GateRequest Request { get; } = request;

        public long LastWriter { get; } = lastWriter;

        public long RenewedAt { get; set; }

        public TaskCompletionSource Opened { get; } = new(TaskCreationOptions.RunContinuationsAsynchronously);

        public bool IsExpired => Stopwatch.GetElapsedTime(RenewedAt) > Life;

        public bool Concerns(Writer writer) => Request.Tables.Count == 0 || writer.Tables.Exists(Request.Tables.Contains);
    }

    /// <summary>Lets a transaction at a table, unless that is closed. One that the closure waits for is let in, so that it ends.</summary>
    /// <param name="writer">Who asks.</param>
    /// <param name="table">Its id.</param>
    /// <param name="stays">Counts as a writer of the table from now on.</param>
    /// <param name="changedAt">The commit of the last change that had closed the table.</param>
    /// <returns>Null: it may go on. Else it asks again when the task ends, or after <see cref="Life"/>.</returns>
    [System.Diagnostics.CodeAnalysis.SuppressMessage("Design", "MA0022", Justification = "No task is an answer of its own.")]
    public Task? TryEnter(Writer writer, long table, bool stays, out Timestamp changedAt)
    {
        lock (_gate)
        {
            changedAt = _changedAt[table & (StripeCount - 1)];
            foreach ((_, Closure closure) in _closures)
            {
                if (closure.Request is { Step: GateStep.Close } request && request.Owner != writer.Transaction
                    && request.Tables.Contains(table) && !closure.IsExpired && !closure.Concerns(writer))
                {
                    writer.WaitsFor = request.Owner;
                    return closure.Opened.Task;
                }
            }

            writer.WaitsFor = null;
            if (stays)
                AddLocked(writer, table);
            return null;
        }
    }

    public void Leave(Writer writer)
    {
        lock (_gate)
        {
            if (writer.Node?.List is not null)
                _writers.Remove(writer.Node);
        }
    }

    /// <returns>Whether there are writers to wait for.</returns>
    public bool Answer(GateRequest request)
    {
        Closure? closure;
        lock (_gate)
        {
            foreach ((OperationId id, Closure other) in _closures)
            {
                if (other.IsExpired)
                    _closures.Remove(id);
            }

            if (request.Step != GateStep.Open)
            {
                long lastWriter = request.Step == GateStep.Watch ? _writerCount : long.MaxValue;
                if (!_closures.TryGetValue(request.Id, out closure))
                    _closures.Add(request.Id, closure = new Closure(request, lastWriter));
                closure.RenewedAt = Stopwatch.GetTimestamp();

                // One that waits for the owner will not end first: to wait for it would be a deadlock.
                return _writers.Any(writer => writer.Number <= closure.LastWriter && writer.Transaction != request.Owner
                    && writer.WaitsFor != request.Owner && closure.Concerns(writer));
            }

            foreach (long table in request.Tables)
                _changedAt[table & (StripeCount - 1)] = Timestamp.Later(_changedAt[table & (StripeCount - 1)], request.Committed);
            _closures.Remove(request.Id, out closure);
        }

        closure?.Opened.SetResult();
        return false;
    }

    private void AddLocked(Writer writer, long table)
    {
        if (writer.Node is null)
            (writer.Node, writer.Number) = (_writers.AddLast(writer), ++_writerCount);
        writer.Tables.Add(table);
    }
}
