namespace ShardForge.Transactions.Locks;

/// <summary>
/// The transactions of this node that released their locks most recently. A shard may learn of a release a moment later, so a no-wait lock
/// request retries instead of failing when the holder is one of these.
/// </summary>
internal sealed class EndedTransactions
{
    private const int CountMax = 4_096;

    // A ring buffer is enough: every commit adds an id, but only a blocked no-wait request searches.
    private readonly Lock _gate = new();
    private OperationId[]? _ids;
    private int _next;

    public void Add(OperationId id)
    {
        lock (_gate)
        {
            (_ids ??= new OperationId[CountMax])[_next] = id;
            _next = (_next + 1) % CountMax;
        }
    }

    public bool Contains(OperationId id)
    {
        lock (_gate)
            return _ids.AsSpan().Contains(id);
    }
}
