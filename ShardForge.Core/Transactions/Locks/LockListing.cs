using System.Collections.Concurrent;
using ShardForge.Replication;

namespace ShardForge.Transactions.Locks;

/// <summary>The locked rows of one table, as listed by the shards at which a SKIP LOCKED request was blocked. Thread-safe.</summary>
/// <remarks>These shards need no second request to tell which of the next candidates are locked.</remarks>
internal sealed class LockListing(byte[] prefix)
{
    private readonly ConcurrentStack<(SlotRange Slots, HashSet<byte[]> Keys)> _shards = new();

    public byte[] Prefix => prefix;

    /// <summary>The number of lists, which is that of the blocked requests.</summary>
    public int Count => _shards.Count;

    public void Add(SlotRange slots, ReadOnlyMemory<byte>[] keys) =>
        _shards.Push((slots, new HashSet<byte[]>(keys.Select(static key => key.ToArray()), KeyComparer.Instance)));

    /// <returns>Null if the key is in no list, unless the newest list is that of its shard.</returns>
    public bool? IsLocked(byte[] key) => _shards.Any(each => each.Keys.Contains(key)) ? true
        : _shards.TryPeek(out (SlotRange Slots, HashSet<byte[]> Keys) newest) && newest.Slots.Contains(NamespaceKey.SlotOf(key)) ? false
        : null;
}
