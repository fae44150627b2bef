namespace ShardForge.Replication.Splits;

/// <summary>A histogram of a shard's bytes by slot, from which a split point is chosen.</summary>
internal sealed class SlotBytes(SlotRange slots)
{
    // A split is worthwhile only if the smaller half gets at least a twentieth of the data.
    private const int WorthwhilePart = 20;

    private readonly long[] _bytes = new long[slots.Last - slots.First + 1];
    private long _total;

    public void Add(Slot slot, long bytes)
    {
        _bytes[slot.Value - slots.First] += bytes;
        _total += bytes;
    }

    /// <summary>Returns the share of the data that is in some of the slots. If nothing was measured, all slots count alike.</summary>
    public double ShareOf(SlotRange part) => _total == 0 ? (double)part.Count / slots.Count
        : (double)_bytes.Skip(part.First - slots.First).Take(part.Count).Sum() / _total;

    /// <summary>Returns the first slot of the upper half of the most even split, or null if nearly all data lies in one slot.</summary>
    public Slot? FindMiddle()
    {
        long below = 0, bestPart = 0;
        int best = 0;
        for (int i = 1; i < _bytes.Length; i++)
        {
            below += _bytes[i - 1];
            long part = Math.Min(below, _total - below);
            if (part > bestPart)
                (best, bestPart) = (i, part);
        }

        return bestPart * WorthwhilePart >= _total && best > 0 ? new Slot((ushort)(slots.First + best)) : null;
    }
}
