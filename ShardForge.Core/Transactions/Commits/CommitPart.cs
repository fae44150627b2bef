using ShardForge.Replication.Protocol;
using ShardForge.Routing;

namespace ShardForge.Transactions.Commits;

/// <summary>
/// The writes of a commit that belong to one shard. If that shard is split, the part gets child parts and stays in the tree.
/// </summary>
/// <remarks><code>
/// commit      part ─────── part ────────────── part
///                            │ split meanwhile
///                          part    part
/// </code>
/// No list changes while it is being iterated, and at any time every write is in exactly one leaf.
/// <para>Threads: until a part's prewrite has ended, only that prewrite may change the part. Any thread may read it.</para>
/// </remarks>
internal sealed class CommitPart
{
    private volatile CommitPart[]? _cut;
    private ShardMap? _map;

    /// <summary>The part's writes, in the commit's order. There is at least one.</summary>
    public List<KeyWrite> Writes { get; } = [];

    /// <summary>The entries of <see cref="CommitSpec.LockedAt"/> for these writes.</summary>
    public List<Timestamp> LockedAt { get; } = [];

    /// <summary>How often the part's prewrite has succeeded. Anything but 1 after a successful first phase is a bug.</summary>
    public int PrewrittenCount { get; set; }

    /// <summary>Groups writes by their shards.</summary>
    public static CommitPart[] Group(IReadOnlyList<KeyWrite> writes, IReadOnlyList<Timestamp> lockedAt, ShardMap map)
    {
        Dictionary<ShardId, CommitPart> byShard = [];
        List<CommitPart> parts = [];
        for (int i = 0; i < writes.Count; i++)
        {
            ShardId shard = map.Find(writes[i].Key.Span).Shard;
            if (!byShard.TryGetValue(shard, out CommitPart? part))
            {
                part = new CommitPart { _map = map };
                part.Writes.Capacity = 1 + (writes.Count / map.Shards.Count * 9 / 8);
                byShard.Add(shard, part);
                parts.Add(part);
            }

            part.Writes.Add(writes[i]);
            if (lockedAt.Count > 0)
                part.LockedAt.Add(lockedAt[i]);
        }

        return [.. parts];
    }

    /// <summary>Divides the part if its keys now belong to several shards.</summary>
    /// <param name="map">The current shard map.</param>
    /// <param name="smaller">The parts that replace this one. The first of them starts with this part's first key.</param>
    /// <returns>False if the keys are still in one shard.</returns>
    public bool TryCut(ShardMap map, out CommitPart[] smaller)
    {
        smaller = [];
        if (ReferenceEquals(map, _map))
            return false;
        _map = map;
        CommitPart[] parts = Group(Writes, LockedAt, map);
        if (parts.Length == 1)
            return false;
        foreach (CommitPart part in parts)
            part.PrewrittenCount = PrewrittenCount;
        _cut = smaller = parts;
        return true;
    }

    /// <summary>Adds this part to a list, or the parts that have replaced it.</summary>
    /// <param name="parts">The list.</param>
    /// <param name="map">If not null, parts that span shards of this map are divided first. Must be null while a prewrite is in
    /// flight.</param>
    public void AddTo(List<CommitPart> parts, ShardMap? map)
    {
        if (_cut is null && (map is null || !TryCut(map, out _)))
        {
            parts.Add(this);
            return;
        }

        foreach (CommitPart part in _cut!)
            part.AddTo(parts, map);
    }

    public byte[][] Keys()
    {
        byte[][] keys = new byte[Writes.Count][];
        for (int i = 0; i < keys.Length; i++)
            keys[i] = Writes[i].KeyArray();
        return keys;
    }
}
