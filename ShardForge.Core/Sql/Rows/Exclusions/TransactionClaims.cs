using ShardForge.Sql.Rows.Transactions;

namespace ShardForge.Sql.Rows.Exclusions;

/// <summary>The rows that one transaction has entered into <see cref="NodeClaims"/>, and the keys at which others wait for them.</summary>
internal sealed class TransactionClaims(TransactionStore store)
{
    private readonly NodeClaims _node = store.Session!.Engine.Locks.Claims;
    private readonly List<Claim> _claims = [];
    private (byte[] Key, int Savepoint)? _lock;
    private int _lockCount;

    public int Count => _claims.Count;

    /// <summary>The keys of other transactions that were found unlocked. Their claims are void, even if a node reports them.</summary>
    public HashSet<byte[]> Passed { get; } = new(ByteOrder.Instance);

    /// <summary>Returns the key that has to be locked before the next claims are added.</summary>
    /// <remarks>Each savepoint has its own key, so that a rollback wakes those who wait for the rows that it undoes.</remarks>
    public byte[] ChooseLockKey(ExclusionRule rule)
    {
        int savepoint = store.Transaction.Writes.SavepointCount;
        if (_lock is not { } known || known.Savepoint != savepoint || store.Transaction.Rows.Find(known.Key).Level.IsNone)
            _lock = (rule.LockKeyOf(store.Transaction.Id.ToGuid(), ++_lockCount), savepoint);
        return _lock.Value.Key;
    }

    public void Add(ExclusionRule rule, ExclusionProbe probe) =>
        _claims.Add(_node.Add(store.Transaction.Id.ToGuid(), _lock!.Value.Key, rule, probe));

    /// <summary>Withdraws all claims but the first <paramref name="count"/>.</summary>
    public void RollBackTo(int count)
    {
        for (; _claims.Count > count; _claims.RemoveAt(_claims.Count - 1))
            _node.Remove(_claims[^1]);
    }
}
