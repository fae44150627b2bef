using ShardForge.Replication;
using ShardForge.Routing;

namespace ShardForge.Transactions;

/// <summary>
/// The writes of a commit that are of one shard, as of the map by which they were grouped. Where that shard is split, the part is cut, and
/// keeps its place.
/// </summary>
/// <remarks><code>
/// commit      part ─────── part ────────────── part
///                            │ split meanwhile
///                          part    part
/// </code>
/// So nothing that somebody walks through changes under them: every write is in exactly one part that is not cut, at any time.
/// <para>Threads: a part is cut and counted by its own prewrite, and by nobody before that has ended; read by any.</para></remarks>
internal sealed class CommitPart
{
    private volatile CommitPart[]? _cut;
    private ShardMap? _map;

    /// <summary>Of the commit's writes, in their order; at least one.</summary>
    public List<KeyWrite> Writes { get; } = [];

    /// <summary>As <see cref="CommitSpec.LockedAt"/>, of these writes.</summary>
    public List<Timestamp> LockedAt { get; } = [];

    /// <summary>How often its prewrite was answered with an M: once, or something is wrong.</summary>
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

    /// <summary>Cuts it where its keys are of several shards now.</summary>
    /// <param name="map">The present one.</param>
    /// <param name="smaller">What took its place. The first key of this part is the first one of the first.</param>
    /// <returns>False: they are of one.</returns>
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

    /// <summary>Adds it, or what took its place.</summary>
    /// <param name="parts">Gets them.</param>
    /// <param name="map">Where no prewrite is under way: what is of several shards of this map is cut first.</param>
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
