namespace ShardForge.Consensus.NodeLog;

/// <summary>Makes the entries of a replica's log some at a time, so that they lie side by side in memory.</summary>
/// <remarks>An entry is all of a write that outlives it. Strewn among what is dead, each would cost a young collection several misses of
/// the processor's cache, while all callers stand still. Guarded by the replica's lock.</remarks>
internal struct BlankEntries
{
    // A replica that is seldom written keeps few.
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
