using ShardForge.Replication.Protocol;
using ShardForge.Routing;

namespace ShardForge.Transactions.Commits;

/// <summary>
/// Groups a commit's writes by shard and chooses the primary key, at which the transaction is decided. The plan is made before the first
/// request, and only shard splits change it afterwards (<see cref="CommitPart"/>).
/// </summary>
internal sealed class CommitPlan
{
    private readonly CommitPart[] _parts;
    private readonly int _writeCount;

    // Only the primary's lock lists the other keys, which may be a hundred thousand.
    private readonly PrewriteSpec _prewrite, _prewriteOfOthers;

    /// <param name="spec">The commit.</param>
    /// <param name="map">The current shard map.</param>
    /// <param name="isLocal">Whether this node leads the shard of a key.</param>
    public CommitPlan(CommitSpec spec, ShardMap map, Func<ReadOnlyMemory<byte>, bool> isLocal)
    {
        _parts = CommitPart.Group(spec.Writes, spec.LockedAt, map);
        _writeCount = spec.Writes.Length;

        int ofCatalog = spec.Start is null ? -1 : Array.FindIndex(_parts, static part => part.Writes.Exists(IsSystemRow));
        PrimaryGoesLast = ofCatalog >= 0;
        IsExplicit = spec.HasReads || PrimaryGoesLast;

        // Any other commit prefers a shard that this node leads, which saves a message for the decision. Otherwise the id picks the shard,
        // which spreads the decisions evenly.
        int chosen = PrimaryGoesLast ? ofCatalog : (int)(spec.Id.Low % (ulong)_parts.Length);
        for (int i = 0; i < _parts.Length && !PrimaryGoesLast; i++)
        {
            int at = (chosen + i) % _parts.Length;
            if (isLocal(_parts[at].Writes[0].Key))
            {
                chosen = at;
                break;
            }
        }

        (_parts[0], _parts[chosen]) = (_parts[chosen], _parts[0]);
        Primary = _parts[0].Writes.KeyAt(0).ToArray();
        List<byte[]> others = new(_writeCount - 1);
        for (int i = 0; i < _writeCount; i++)
        {
            if (!spec.Writes.KeyAt(i).SequenceEqual(Primary))
                others.Add(spec.Writes.KeyAt(i).ToArray());
        }

        _prewrite = new() { Primary = Primary, SecondaryKeys = others, IsExplicit = IsExplicit, KeepsRowLocks = spec.KeepsRowLocks };
        _prewriteOfOthers = _prewrite with { SecondaryKeys = [] };
    }

    /// <summary>The key at which the transaction is decided. It is the first key of the first part, also after splits.</summary>
    public byte[] Primary { get; }

    /// <summary>
    /// Whether the commit writes system rows, which all databases read. Their shard then has the primary and is prewritten last, so that
    /// none of their locks waits for another shard (R270).
    /// </summary>
    public bool PrimaryGoesLast { get; }

    /// <summary>Whether only the decision commits the transaction, so that the primary's shard alone can roll it back (R16).</summary>
    public bool IsExplicit { get; }

    /// <summary>The parts as first grouped, starting with the primary's.</summary>
    public IReadOnlyList<CommitPart> Parts => _parts;

    /// <summary>Returns the transaction information to store in a part's locks.</summary>
    public PrewriteSpec PrewriteOf(CommitPart part) => part.Writes.KeyAt(0).SequenceEqual(Primary) ? _prewrite : _prewriteOfOthers;

    /// <summary>Returns the current parts, after any splits.</summary>
    /// <param name="map">Null to reflect only the splits that prewrites have noticed. Otherwise each part lies in one shard of this map;
    /// pass a map only when no prewrite is in flight.</param>
    public List<CommitPart> CurrentParts(ShardMap? map = null)
    {
        List<CommitPart> parts = new(_parts.Length);
        foreach (CommitPart part in _parts)
            part.AddTo(parts, map);
        return parts;
    }

    /// <summary>
    /// Whether every write has exactly one lock, and the primary's lock lists all other keys. Recovery relies on both (R15, R17).
    /// </summary>
    public bool IsFullyPrewritten()
    {
        int lockedCount = 0;
        foreach (CommitPart part in CurrentParts())
            lockedCount += part.PrewrittenCount == 1 ? part.Writes.Length : 0;
        return lockedCount == _writeCount && _prewrite.SecondaryKeys.Count == lockedCount - 1;
    }

    /// <summary>Returns the primary and the other keys in its shard, whose locks the decision resolves in the same entry.</summary>
    public byte[][] KeysAtPrimary()
    {
        byte[][] keys = [Primary];
        foreach (CommitPart part in CurrentParts())
        {
            if (part.Writes.KeyAt(0).SequenceEqual(Primary))
                keys = part.Keys();
        }

        return keys;
    }

    private static bool IsSystemRow(PackedWrite write) =>
        NamespaceKey.NamespaceOf(write.Key) != KeyNamespace.User && NamespaceKey.SlotOf(write.Key) == Slot.OfCatalog;
}
