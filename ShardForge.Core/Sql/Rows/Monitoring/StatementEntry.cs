using System.Numerics;

namespace ShardForge.Sql.Rows.Monitoring;

/// <summary>The running totals of one statement and role on this node. Thread-safe.</summary>
/// <remarks>
/// A point read from local memory takes less than a microsecond, so a lock and two readings of the clock would be a large part of it.
/// Such calls are only counted, in one word for each group of CPUs. Every 64th is timed, and its duration stands for the counted ones.
/// <code>
/// word   | calls 16 bits | rows read 24 bits | rows returned 24 bits |
/// </code></remarks>
internal sealed class StatementEntry(StatementTotals totals, NodeUsage usage)
{
    private const int UntimedMax = 63, CallsShift = 48, ReadShift = 24, RowsMask = (1 << ReadShift) - 1;

    // The first calls include planning and JIT compilation, so none of them may stand for others.
    private const int TimedFirst = 64;

    // Words are 128 bytes apart, because CPUs fetch cache lines in pairs.
    private const int WordDistance = 16;

    private static readonly int s_wordCount = (int)Math.Min(16, BitOperations.RoundUpToPowerOf2((uint)Environment.ProcessorCount));

    private readonly Lock _gate = new();
    private Untimed? _untimed;
    private double _sample, _weight, _timeWeighed;

    public uint UserOid { get; } = totals.UserOid;

    /// <summary>Whether the entry was evicted or reset, so that those who have cached it must look it up again.</summary>
    public bool IsRemoved { get; set; }

    /// <summary>Returns the word in which a fast-path call may be counted without being timed, or default if it must be timed.</summary>
    public Counter FindCounter(UsageKey scanned)
    {
        if (_untimed is not { } untimed || untimed.Scanned != scanned)
            return default;
        int at = ((Thread.GetCurrentProcessorId() & (s_wordCount - 1)) + 1) * WordDistance;
        return untimed.Words[at] >> CallsShift < UntimedMax ? new Counter(untimed.Words, at) : default;
    }

    /// <summary>Adds an execution. <paramref name="scanned"/> is the index of a synchronous fast-path call, and otherwise null.</summary>
    public void Add(double milliseconds, long rows, long rowsRead, int roundTrips, int retries, UsageKey? scanned)
    {
        lock (_gate)
        {
            totals.Add(calls: 1, milliseconds, rows, rowsRead);
            totals.RoundTrips += roundTrips;
            totals.Retries += retries;
            if (scanned is not { } index)
                return;
            _sample = milliseconds;
            Collect();
            if (totals.Calls >= TimedFirst && _untimed?.Scanned != index)
                _untimed = new Untimed(index, new long[(s_wordCount + 2) * WordDistance]);
        }
    }

    /// <summary>Returns a copy of the totals, which include all calls that have ended.</summary>
    public StatementTotals Read()
    {
        lock (_gate)
        {
            Collect();
            return totals with { };
        }
    }

    /// <summary>Returns the time that the statement has taken, of which each call of this method forgets half.</summary>
    public double Weigh()
    {
        lock (_gate)
        {
            (_weight, _timeWeighed) = ((_weight / 2) + totals.Time - _timeWeighed, totals.Time);
            return _weight;
        }
    }

    private void Collect()
    {
        if (_untimed is not { } untimed)
            return;
        long calls = 0, rows = 0, rowsRead = 0;
        for (int at = WordDistance; at <= s_wordCount * WordDistance; at += WordDistance)
        {
            long word = untimed.Words[at] == 0 ? 0 : Interlocked.Exchange(ref untimed.Words[at], 0);
            (calls, rowsRead, rows) = (calls + (word >> CallsShift), rowsRead + ((word >> ReadShift) & RowsMask), rows + (word & RowsMask));
        }

        if (calls == 0)
            return;
        totals.Add(calls, _sample, rows, rowsRead);
        usage.Add(new RelationUsage { Key = untimed.Scanned, Scans = calls, RowsRead = rowsRead });
    }

    private sealed record Untimed(UsageKey Scanned, long[] Words);

    /// <summary>The word in which a call is counted.</summary>
    internal readonly struct Counter(long[]? words, int at)
    {
        public bool Exists => words is not null;

        public void Add(long rows, long rowsRead) => Interlocked.Add(ref words![at], (1L << CallsShift) | (rowsRead << ReadShift) | rows);
    }
}
