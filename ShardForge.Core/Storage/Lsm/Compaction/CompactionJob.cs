using ShardForge.Storage.Lsm.Manifest;

namespace ShardForge.Storage.Lsm.Compaction;

/// <summary>
/// A running compaction, made of one or more parallel parts (subcompactions). Each part has its own key range and output SSTables.
/// </summary>
/// <remarks>
/// The thread that finishes the last part completes the job. No part waits for another, so a shortage of workers cannot deadlock them. The
/// first failure cancels the other parts.
/// </remarks>
internal sealed class CompactionJob : IDisposable
{
    private readonly Lock _gate = new();
    private readonly CancellationTokenSource _stop;
    private int _openParts;
    private Exception? _failure;

    /// <param name="pick">The inputs and the output level.</param>
    /// <param name="manual">The manual compaction that this job is a step of, or null for an automatic compaction.</param>
    /// <param name="version">The version that pins the input SSTables. The job owns one reference to it.</param>
    /// <param name="cuts">The ascending split keys between the parts, each between two key groups.</param>
    /// <param name="stop">The engine's shutdown token.</param>
    public CompactionJob(
        CompactionPick pick, ManualCompaction? manual, LsmVersion version, IReadOnlyList<byte[]> cuts, CancellationToken stop)
    {
        Pick = pick;
        Manual = manual;
        Version = version;
        _stop = CancellationTokenSource.CreateLinkedTokenSource(stop, manual?.Stop ?? CancellationToken.None);
        Parts = new Subcompaction[cuts.Count + 1];
        for (int index = 0; index < Parts.Length; index++)
            Parts[index] = new(index == 0 ? null : cuts[index - 1], index == cuts.Count ? null : cuts[index]);
        _openParts = Parts.Length;
    }

    public CompactionPick Pick { get; }

    public ManualCompaction? Manual { get; }

    public LsmVersion Version { get; }

    public Subcompaction[] Parts { get; }

    /// <summary>The inputs that join the output as they are, in key order. Set before any part runs.</summary>
    public TableFile[] Untouched { get; set; } = [];

    public CancellationToken Stop => _stop.Token;

    /// <summary>The first error of any part, or null.</summary>
    public Exception? Failure
    {
        get
        {
            lock (_gate)
                return _failure;
        }
    }

    public void Fail(Exception error)
    {
        lock (_gate)
        {
            if (_failure is not null)
                return;
            _failure = error;
        }

        _stop.Cancel();
    }

    /// <summary>Marks one part as finished. Returns true if it was the last.</summary>
    public bool EndPart() => Interlocked.Decrement(ref _openParts) == 0;

    public void Dispose() => _stop.Dispose();
}

/// <summary>A subcompaction: its key range and the SSTables that it wrote.</summary>
internal sealed class Subcompaction(byte[]? start, byte[]? end)
{
    public byte[]? Start => start;

    public byte[]? End => end;

    public VersionEdit Edit { get; } = new();

    public long BytesWritten { get; set; }
}
