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
internal sealed class CommitPart(WriteShare share, ShardMap groupedBy)
{
    private volatile CommitPart[]? _cut;
    private ShardMap _map = groupedBy;

    /// <summary>The part's writes, in the commit's order. There is at least one.</summary>
    public WriteRun Writes => share.Writes;

    /// <summary>The entries of <see cref="CommitSpec.LockedAt"/> for these writes.</summary>
    public IReadOnlyList<Timestamp> LockedAt => share.LockedAt;

    /// <summary>How often the part's prewrite has succeeded. Anything but 1 after a successful first phase is a bug.</summary>
    public int PrewrittenCount { get; set; }

    /// <summary>Groups writes by their shards.</summary>
    public static CommitPart[] Group(WriteRun writes, IReadOnlyList<Timestamp> lockedAt, ShardMap map) =>
        Array.ConvertAll(WriteShare.Divide(writes, lockedAt, map), each => new CommitPart(each, map));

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
        byte[][] keys = new byte[Writes.Length][];
        for (int i = 0; i < keys.Length; i++)
            keys[i] = Writes.KeyAt(i).ToArray();
        return keys;
    }
}
