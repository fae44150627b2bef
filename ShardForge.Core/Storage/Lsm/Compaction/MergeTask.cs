using ShardForge.Storage.Lsm.Manifest;

namespace ShardForge.Storage.Lsm.Compaction;

/// <summary>The parameters of the merge in a flush or compaction: which entries it must keep, and where it splits its output.</summary>
internal sealed record MergeTask
{
    /// <summary>The sequence numbers of the open snapshots, ascending.</summary>
    public required ulong[] Snapshots { get; init; }

    /// <summary>
    /// The sorted runs that are older than the output, each in key order. Used to decide whether a tombstone may still hide a value.
    /// </summary>
    public TableFile[][] Deeper { get; init; } = [];

    /// <summary>
    /// Whether obsolete tombstones are dropped. False for a memtable flush, since any SSTable may hold values that they hide.
    /// </summary>
    public bool DropsDeletes { get; init; }

    /// <summary>
    /// Whether entries with nothing below them get sequence number 0. False for level 0, whose SSTables are ordered by sequence number.
    /// </summary>
    public bool ZeroesSequences { get; init; }

    /// <summary>The target size of an output SSTable.</summary>
    public required long TableBytes { get; init; }

    /// <summary>See <see cref="KeyGroup"/>.</summary>
    public required int VersionSuffixBytes { get; init; }

    /// <summary>Range tombstones from outside the merge that every reader sees. The entries that they hide are dropped.</summary>
    public RangeTombstoneSet Deleted { get; init; } = RangeTombstoneSet.Empty;

    /// <summary>The owner's compaction filter, or null.</summary>
    public ICompactionFilter? Filter { get; init; }

    /// <summary>Called periodically on the merging thread, to let more urgent work run.</summary>
    public Action? Yield { get; init; }

    /// <summary>The inclusive start of this subcompaction, between two key groups, or null for no lower bound.</summary>
    public byte[]? Start { get; init; }

    /// <summary>The exclusive end of this subcompaction, between two key groups, or null for no upper bound.</summary>
    public byte[]? End { get; init; }

    /// <summary>Divides this task at those of some ascending keys that lie in its range. No SSTable then spans one of them.</summary>
    public IEnumerable<MergeTask> SplitAt(IEnumerable<byte[]> cuts)
    {
        byte[]? start = Start;
        foreach (byte[] cut in cuts)
        {
            if (cut.AsSpan().SequenceCompareTo(start) <= 0 || (End is not null && cut.AsSpan().SequenceCompareTo(End) >= 0))
                continue;
            yield return this with { Start = start, End = cut };
            start = cut;
        }

        yield return this with { Start = start };
    }
}
