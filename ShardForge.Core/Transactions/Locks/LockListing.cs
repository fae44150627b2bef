using System.Collections.Concurrent;
using ShardForge.Replication;

namespace ShardForge.Transactions.Locks;

/// <summary>The locked rows of one table, as listed by the shards at which a SKIP LOCKED request was blocked. Thread-safe.</summary>
/// <remarks>These shards need no second request to tell which of the next candidates are locked.</remarks>
internal sealed class LockListing(byte[] prefix)
{
    private readonly ConcurrentStack<(SlotRange Slots, HashSet<byte[]> Keys)> _shards = new();

    public byte[] Prefix => prefix;

    public void Add(SlotRange slots, ReadOnlyMemory<byte>[] keys) =>
        _shards.Push((slots, new HashSet<byte[]>(keys.Select(static key => key.ToArray()), KeyComparer.Instance)));

    /// <returns>Null if the key's shard has sent no list.</returns>
    public bool? IsLocked(byte[] key)
    {
        foreach ((SlotRange slots, HashSet<byte[]> keys) in _shards)
        {
            if (slots.Contains(NamespaceKey.SlotOf(key)))
                return keys.Contains(key);
        }

        return null;
    }
}
