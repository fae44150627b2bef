namespace ShardForge.Sql.Executor.Windows;

/// <summary>The rows of a frame, from <paramref name="First"/> to before <paramref name="End"/>, and the gap of EXCLUDE.</summary>
/// <remarks><code>
/// First ........ GapFirst    Kept    GapEnd ........ End          without EXCLUDE, the gap is empty and lies at the end
/// </code>
/// <paramref name="Kept"/> is the current row if EXCLUDE TIES keeps it in the gap, and otherwise null.
/// </remarks>
internal readonly record struct FrameRows(long First, long GapFirst, long? Kept, long GapEnd, long End)
{
    public long Count => GapFirst - First + (Kept is null ? 0 : 1) + End - GapEnd;

    /// <summary>Returns the index in the partition of one of the frame's rows, which are numbered from 0.</summary>
    public long this[long number] => (First + number - GapFirst) switch
    {
        < 0 => First + number,
        0 when Kept is { } kept => kept,
        long after => GapEnd + after - (Kept is null ? 0 : 1),
    };
}
