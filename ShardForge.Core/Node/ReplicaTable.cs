using ShardForge.Replication;

namespace ShardForge.Node;

/// <summary>An array of the local replicas, indexed by shard number, for the lookup on every read. Thread-safe.</summary>
internal sealed class ReplicaTable
{
    private readonly Lock _gate = new();
    private volatile ShardReplica?[] _byNumber = [];
    private volatile ShardReplica[]? _all;      // null after a change

    /// <summary>A snapshot of all replicas.</summary>
    public ICollection<ShardReplica> All
    {
        get
        {
            if (_all is { } all)
                return all;
            lock (_gate)
                return _all ??= [.. _byNumber.OfType<ShardReplica>()];
        }
    }

    public ShardReplica? Find(ShardId shard) => _byNumber is var all && (uint)shard.Value < (uint)all.Length ? all[shard.Value] : null;

    public void Put(ShardReplica replica)
    {
        lock (_gate)
        {
            ShardReplica?[] all = _byNumber;
            if (replica.Shard.Value >= all.Length)
                Array.Resize(ref all, 2 * (replica.Shard.Value + 1));
            all[replica.Shard.Value] = replica;
            _byNumber = all;
            _all = null;
        }
    }

    /// <summary>Removes a replica, unless another replica of its shard has replaced it.</summary>
    public void Remove(ShardReplica replica)
    {
        lock (_gate)
        {
            if (Find(replica.Shard) == replica)
                _byNumber[replica.Shard.Value] = null;
            _all = null;
        }
    }
}
