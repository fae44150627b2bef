namespace ShardForge.Storage.Lsm;

/// <summary>A range tombstone: deletes every key in [start, end) that was written before its sequence number.</summary>
internal readonly record struct RangeTombstone(byte[] Start, byte[] End, ulong Sequence)
{
    /// <summary>Compares in SSTable order: by start key, then newest first.</summary>
    public static int InBlockOrder(RangeTombstone left, RangeTombstone right)
    {
        int order = left.Start.AsSpan().SequenceCompareTo(right.Start);
        return order != 0 ? order : right.Sequence.CompareTo(left.Sequence);
    }
}
