namespace ShardForge.Transactions;

/// <summary>The transactions of this node that gave back locks last. A shard may hear of it a moment later, so whoever does not want to wait
/// for a lock does not take it for held by one of these.</summary>
internal sealed class EndedTransactions
{
    private const int CountMax = 4_096;

    // A ring: every commit adds, and only who meets a lock and does not wait looks.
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
