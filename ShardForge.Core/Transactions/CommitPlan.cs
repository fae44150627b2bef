using ShardForge.Replication;
using ShardForge.Routing;

namespace ShardForge.Transactions;

/// <summary>
/// Which writes of a commit go to which shard, and which key is the primary, at which the transaction is decided. Made before the first
/// request leaves; from then on only splits of shards change it (<see cref="CommitPart"/>).
/// </summary>
internal sealed class CommitPlan
{
    private readonly CommitPart[] _parts;
    private readonly int _writeCount;

    // Only the primary's lock lists the other keys, which may be a hundred thousand.
    private readonly PrewriteSpec _prewrite, _prewriteOfOthers;

    /// <param name="spec">What is committed.</param>
    /// <param name="map">The present one.</param>
    /// <param name="isLocal">Whether this node leads the shard of a key.</param>
    public CommitPlan(CommitSpec spec, ShardMap map, Func<ReadOnlyMemory<byte>, bool> isLocal)
    {
        _parts = CommitPart.Group(spec.Writes, spec.LockedAt, map);
        _writeCount = spec.Writes.Length;

        // A shard that is led here saves a message for the decision. Else the id draws the shard, so that none decides for all
        // transactions.
        int chosen = (int)(spec.Id.Low % (ulong)_parts.Length);
        for (int i = 0; i < _parts.Length; i++)
        {
            int at = (chosen + i) % _parts.Length;
            if (isLocal(_parts[at].Writes[0].Key))
            {
                chosen = at;
                break;
            }
        }

        (_parts[0], _parts[chosen]) = (_parts[chosen], _parts[0]);
        ReadOnlyMemory<byte> primary = _parts[0].Writes[0].Key;
        Primary = primary.ToArray();
        List<byte[]> others = new(_writeCount - 1);
        foreach (KeyWrite write in spec.Writes)
        {
            if (!write.Key.Equals(primary))
                others.Add(write.KeyArray());
        }

        _prewrite = new PrewriteSpec { Primary = Primary, Others = others, IsExplicit = spec.HasReads };
        _prewriteOfOthers = _prewrite with { Others = [] };
    }

    /// <summary>The key at which the transaction is decided: the first one of the first part, and it stays so through splits.</summary>
    public byte[] Primary { get; }

    /// <summary>As they were made, the primary's first.</summary>
    public IReadOnlyList<CommitPart> Parts => _parts;

    /// <summary>What the locks of a part say of the transaction.</summary>
    public PrewriteSpec PrewriteOf(CommitPart part) => part.Writes[0].Key.Equals(_parts[0].Writes[0].Key) ? _prewrite : _prewriteOfOthers;

    /// <summary>The parts as splits have cut them.</summary>
    /// <param name="map">
    /// Null: as far as their prewrites have noticed. Else by this map, so that each part is of one shard; only where no prewrite is under
    /// way.</param>
    public List<CommitPart> Present(ShardMap? map = null)
    {
        List<CommitPart> parts = new(_parts.Length);
        foreach (CommitPart part in _parts)
            part.AddTo(parts, map);
        return parts;
    }

    /// <summary>
    /// Whether every write has its lock, and whoever finds the primary's lock is told of all the others. Recovery rests on that (R15, R17).
    /// </summary>
    public bool IsWhole()
    {
        int lockedCount = 0;
        foreach (CommitPart part in Present())
            lockedCount += part.PrewrittenCount == 1 ? part.Writes.Count : 0;
        return lockedCount == _writeCount && _prewrite.Others.Count == lockedCount - 1;
    }

    /// <summary>The primary, and the other keys in its shard, which can be ended together with it.</summary>
    public byte[][] KeysAtPrimary()
    {
        byte[][] keys = [Primary];
        foreach (CommitPart part in Present())
        {
            if (part.Writes[0].Key.Span.SequenceEqual(Primary))
                keys = part.Keys();
        }

        return keys;
    }
}
