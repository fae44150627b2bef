using ShardForge.Replication;

namespace ShardForge.Node;

/// <summary>Replicas by the numbers of their shards, which are small. Every read of a key looks here. Safe for concurrent use.</summary>
internal sealed class ReplicaTable
{
    private readonly Lock _gate = new();
    private volatile ShardReplica?[] _byNumber = [];

    /// <summary>As of now.</summary>
    public List<ShardReplica> All => [.. _byNumber.OfType<ShardReplica>()];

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
        }
    }

    /// <summary>Unless another one has taken its place.</summary>
    public void Remove(ShardReplica replica)
    {
        lock (_gate)
        {
            if (Find(replica.Shard) == replica)
                _byNumber[replica.Shard.Value] = null;
        }
    }
}
