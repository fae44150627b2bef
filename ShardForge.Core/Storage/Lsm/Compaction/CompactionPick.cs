using ShardForge.Storage.Lsm.Manifest;

namespace ShardForge.Storage.Lsm.Compaction;

/// <summary>A compaction's input SSTables from one level.</summary>
internal readonly record struct CompactionInput(int Level, TableFile[] Tables);

/// <summary>The plan of one compaction: its input SSTables and its output level.</summary>
/// <param name="Inputs">The inputs, from newest to oldest.</param>
/// <param name="OutputLevel">The level of the output, which may also be an input level.</param>
/// <param name="Older">The sorted runs that are older than the output, each with disjoint SSTables in key order.</param>
/// <param name="IsMove">True for a trivial move: the SSTables change level without being rewritten.</param>
internal sealed record CompactionPick(CompactionInput[] Inputs, int OutputLevel, TableFile[][] Older, bool IsMove)
{
    /// <summary>
    /// Computed eagerly: the compaction and the scheduler's conflict checks read the bounds concurrently, and a pair of references cannot
    /// be published atomically.
    /// </summary>
    private readonly (byte[] Start, byte[] End) _bounds = TableRange.Of(Inputs.SelectMany(static input => input.Tables));

    /// <summary>The key range of the inputs, widened to whole key groups.</summary>
    public KeyRange Range => KeyRange.Between(_bounds.Start, _bounds.End);

    public long Bytes => Inputs.Sum(static input => TableRange.Bytes(input.Tables));

    public IEnumerable<TableFile> Tables => Inputs.SelectMany(static input => input.Tables);

    /// <summary>
    /// Whether two compactions must not run in parallel, because they share an SSTable or their outputs could overlap in one level.
    /// </summary>
    /// <remarks>
    /// No other conflict is possible. A compaction's finding that no deeper level holds a key stays true: only SSTables above its output
    /// could move that key down, and the compaction has taken all overlapping SSTables of those levels as inputs.
    /// </remarks>
    public bool ConflictsWith(CompactionPick other)
    {
        foreach (TableFile table in Tables)
        {
            foreach (TableFile taken in other.Tables)
            {
                if (table == taken)
                    return true;
            }
        }

        return OutputLevel == other.OutputLevel && OutputLevel > 0 && Overlaps(other._bounds.Start, other._bounds.End);
    }

    /// <summary>Whether the output could contain keys of the given range.</summary>
    public bool Overlaps(byte[] start, byte[] end) =>
        _bounds.Start.AsSpan().SequenceCompareTo(end) < 0 && start.AsSpan().SequenceCompareTo(_bounds.End) < 0;
}
