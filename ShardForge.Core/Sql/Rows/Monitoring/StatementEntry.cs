using System.Runtime.InteropServices;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Rows.Monitoring;

/// <summary>The running totals of one statement and role on this node. Thread-safe.</summary>
/// <remarks>
/// A point read from local memory takes less than a microsecond, so a lock and two readings of the clock would be a large part of it.
/// Even an interlocked addition would show. So each thread only counts such calls, in a <see cref="Counter"/> that nobody else writes.
/// Now and then a call is timed, and its duration stands for the counted ones.
/// </remarks>
internal sealed class StatementEntry(StatementTotals totals, NodeUsage usage)
{
    // The first calls include planning and JIT compilation, so none of them may stand for others.
    private const int TimedFirst = 64;

    // A timed call stands for at most a sixteenth of the calls so far, within these bounds.
    private const int UntimedMin = 63, UntimedMax = 8_191, UntimedShare = 16;

    // The runtime reuses the ids of ended threads, so they are small. The calls of a thread with a higher id are all timed.
    private const int ThreadIdsMax = 1_024;

    private readonly Lock _gate = new();
    private Counter?[] _counters = [];
    private double _sample, _weight, _timeWeighed;

    public uint UserOid { get; } = totals.UserOid;

    public DatabaseId Database { get; } = totals.Database;

    /// <summary>Whether the entry was evicted or reset, so that those who have cached it must look it up again.</summary>
    public bool IsRemoved { get; private set; }

    /// <summary>The counters, by managed thread id. The array is replaced when another thread needs one.</summary>
    public Counter?[] Counters => _counters;

    /// <summary>Marks the entry as removed, and makes the next call of every thread a timed one, which finds the new entry.</summary>
    public void Remove()
    {
        lock (_gate)
        {
            IsRemoved = true;
            foreach (Counter? counter in _counters)
                counter?.Close();
        }
    }

    /// <summary>Returns the calling thread's counter if its next fast-path call need not be timed, or else null.</summary>
    public static Counter? FindCounter(Counter?[] counters, UsageKey scanned)
    {
        int thread = Environment.CurrentManagedThreadId;
        return (uint)thread < (uint)counters.Length && counters[thread] is { } counter && counter.Takes(scanned) ? counter : null;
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
            int thread = Environment.CurrentManagedThreadId;
            if (IsRemoved || totals.Calls < TimedFirst || thread >= ThreadIdsMax)
                return;
            if (thread >= _counters.Length)
                Array.Resize(ref _counters, thread + 1);
            (_counters[thread] ??= new Counter()).Allow(index, Math.Clamp(totals.Calls / UntimedShare, UntimedMin, UntimedMax));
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
        foreach (Counter? counter in _counters)
        {
            if (counter?.TakeNew() is not { } counted)
                continue;
            totals.Add(counted.Calls, _sample, counted.Rows, counted.RowsRead);
            usage.Add(new RelationUsage { Key = counter.Scanned, Scans = counted.Calls, RowsRead = counted.RowsRead });
        }
    }

    /// <summary>The untimed calls of one thread. Its counts only grow, so a reader never has to write them.</summary>
    internal sealed class Counter
    {
        private Counts _counts;
        private long _callsMax;
        private (long Calls, long Rows, long RowsRead) _taken;      // guarded by the entry's gate

        public UsageKey Scanned { get; private set; }

        public bool Takes(UsageKey scanned) => _counts.Calls < _callsMax && Scanned == scanned;

        /// <summary>Counts a call. Only the counter's own thread may do that.</summary>
        public void Add(long rows, long rowsRead)
        {
            _counts.Rows += rows;
            _counts.RowsRead += rowsRead;
            Volatile.Write(ref _counts.Calls, _counts.Calls + 1);
        }

        /// <summary>Lets more calls be counted. The counter's own thread calls this, after <see cref="TakeNew"/>.</summary>
        public void Allow(UsageKey scanned, long calls) => (Scanned, _callsMax) = (scanned, _counts.Calls + calls);

        public void Close() => _callsMax = 0;

        /// <summary>Returns what was counted since the last call, or null if no call was.</summary>
        public (long Calls, long Rows, long RowsRead)? TakeNew()
        {
            long calls = Volatile.Read(ref _counts.Calls);
            if (calls == _taken.Calls)
                return null;
            (long Calls, long Rows, long RowsRead) before = _taken;
            _taken = (calls, Volatile.Read(ref _counts.Rows), Volatile.Read(ref _counts.RowsRead));
            return (calls - before.Calls, _taken.Rows - before.Rows, _taken.RowsRead - before.RowsRead);
        }

        // The padding keeps the counts of two threads out of one cache line.
        [StructLayout(LayoutKind.Sequential, Size = 88)]
        private struct Counts
        {
            public long Calls, Rows, RowsRead;
        }
    }
}
