using System.Runtime.InteropServices;

namespace ShardForge.Storage.Lsm;

/// <summary>
/// An engine's statistics counters. Read counters are per thread, each on its own cache line; threads beyond the first 32 share one line.
/// </summary>
internal sealed class LsmCounters
{
    private const int OwnLines = 32;
    private long _logBytesWritten;
    private long _writes, _userBytesWritten, _diskBytesWritten, _flushes, _compactions, _compactionBytesWritten, _stallTicks;

    private readonly ReadLine[] _reads = new ReadLine[OwnLines + 1];

    /// <summary>The size of the active memtable that <see cref="LsmShared"/> has counted. Guarded by the write latch.</summary>
    public long CountedActiveBytes { get; set; }

    public long Reads => Sum(static (in line) => line.Reads);

    public long BlockCacheHits => Sum(static (in line) => line.Hits);

    public long BlockCacheMisses => Sum(static (in line) => line.Misses);

    public long Writes => Volatile.Read(ref _writes);

    public long UserBytesWritten => Volatile.Read(ref _userBytesWritten);

    public long DiskBytesWritten => Volatile.Read(ref _diskBytesWritten) + Volatile.Read(ref _logBytesWritten);

    public long Flushes => Volatile.Read(ref _flushes);

    public long Compactions => Volatile.Read(ref _compactions);

    public long CompactionBytesWritten => Volatile.Read(ref _compactionBytesWritten);

    public TimeSpan StallTime => TimeSpan.FromTicks(Volatile.Read(ref _stallTicks));

    /// <summary>Counts a write. The caller holds the write latch.</summary>
    public void AddWrite(int operations, int bytes)
    {
        Volatile.Write(ref _writes, _writes + operations);
        Volatile.Write(ref _userBytesWritten, _userBytesWritten + bytes);
    }

    /// <summary>Counts write-ahead log bytes. The caller holds the write latch.</summary>
    public void AddLogBytes(int bytes) => Volatile.Write(ref _logBytesWritten, _logBytesWritten + bytes);

    public void AddDiskBytes(long bytes) => Interlocked.Add(ref _diskBytesWritten, bytes);

    public void AddDiskBytesOf(int bytes) => AddDiskBytes(bytes);

    public void AddFlush() => Interlocked.Increment(ref _flushes);

    public void AddCompaction(long bytes)
    {
        Interlocked.Increment(ref _compactions);
        Interlocked.Add(ref _compactionBytesWritten, bytes);
    }

    public void AddStall(TimeSpan time) => Interlocked.Add(ref _stallTicks, time.Ticks);

    /// <returns>The number of reads on this thread's counter.</returns>
    public long CountRead() => Count(ref Line(out bool isOwn).Reads, isOwn);

    public void CountReads(int count) => Count(ref Line(out bool isOwn).Reads, isOwn, count);

    public void CountHit() => Count(ref Line(out bool isOwn).Hits, isOwn);

    public void CountMiss() => Count(ref Line(out bool isOwn).Misses, isOwn);

    private static long Count(ref long counter, bool isOwn, int count = 1)
    {
        if (!isOwn)
            return Interlocked.Add(ref counter, count);

        // Only this thread writes its line.
        Volatile.Write(ref counter, counter + count);
        return counter;
    }

    private ref ReadLine Line(out bool isOwn)
    {
        int thread = ReadEpoch.ThreadNumber;
        isOwn = thread < OwnLines;
        return ref _reads[isOwn ? thread : OwnLines];
    }

    private long Sum(Counter counter)
    {
        long sum = 0;
        foreach (ref readonly ReadLine line in _reads.AsSpan())
            sum += counter(line);
        return sum;
    }

    private delegate long Counter(in ReadLine line);

    /// <summary>One thread's read counters, padded to a cache line.</summary>
    [StructLayout(LayoutKind.Sequential, Size = 64)]
    private struct ReadLine
    {
        public long Reads, Hits, Misses;
    }
}
