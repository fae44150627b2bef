namespace ShardForge.Consensus.NodeLog;

/// <summary>Allocates the entry objects of a replica's log in batches, so that they are adjacent in memory.</summary>
/// <remarks>
/// The entry is the only object of a write that outlives the write. Scattered among garbage, each one would cost a generation 0 collection
/// several CPU cache misses while all threads are paused. The replica's lock guards this struct.
/// </remarks>
internal struct LogEntryAllocator
{
    // Batches start small, so that a rarely written replica holds few unused objects.
    private const int CountMin = 4, CountMax = 128;

    private LogEntry?[]? _blanks;
    private int _next;

    public LogEntry Take(ReplicaLog owner)
    {
        if (_blanks is null || _next == _blanks.Length)
        {
            LogEntry?[] blanks = new LogEntry?[_blanks is null ? CountMin : Math.Min(2 * _blanks.Length, CountMax)];
            for (int i = 0; i < blanks.Length; i++)
                blanks[i] = new LogEntry(owner);
            (_blanks, _next) = (blanks, 0);
        }

        LogEntry blank = _blanks[_next]!;
        _blanks[_next++] = null;
        return blank;
    }
}
