using System.Runtime.InteropServices;
using ShardForge.Common;

namespace ShardForge.Replication.Feed;

/// <summary>The temporary file in which a catch-up scan sorts more changes than fit into memory (an external merge sort).</summary>
/// <remarks>
/// <code>
/// file | chunk | chunk | ... |        each chunk is a ChangePage; its place and checksum are only in memory
/// run  consecutive chunks in commit order
/// </code>
/// Pages for the feed are merged straight from the runs, so a backlog of up to 256 MiB is written once and read once. Beyond that, each 64
/// runs of one size become one run. The file is never fsynced, and the next start deletes it. One thread writes; afterwards any number may
/// read.
/// </remarks>
internal sealed class ChangeSpill(IFileSystem files, string path) : IDisposable
{
    private const int ChunkBytes = 16 * 1024, MergedRunsMax = 64, FreeBytesMin = 16 * 1024 * 1024;

    private readonly List<Run> _runs = [];
    private (ChangeMerge From, Run To)? _merging;
    private IFile? _file;
    private long _end;

    public bool IsEmpty => _runs.Count == 0;

    /// <summary>Appends a run.</summary>
    /// <exception cref="IOException">The file could not be written, or would take more than a third of the free space.</exception>
    public void Add(List<ChangeEvent> sorted)
    {
        Run run = new(tier: 0);
        Write(new ChangeMerge([new[] { sorted }]), run, long.MaxValue);
        _runs.Add(run);
    }

    /// <summary>Does a bounded step of merging runs, if they are too many. Returns false if there was nothing to do.</summary>
    /// <exception cref="IOException">As for <see cref="Add"/>.</exception>
    public bool TryMerge(long bytesMax)
    {
        int tier = IsEmpty ? 0 : _runs[^1].Tier, first = _runs.FindIndex(run => run.Tier == tier);
        if (IsEmpty || _runs.Count - first < MergedRunsMax)
            return false;
        (ChangeMerge from, Run to) = _merging ??= (new(_runs[first..].Select(run => Read(run, after: default))), new(tier + 1));
        Write(from, to, bytesMax);
        if (!from.TryPeek(out _))
        {
            _runs.RemoveRange(first, _runs.Count - first);
            _runs.Add(to);
            _merging = null;
        }

        return true;
    }

    /// <summary>Returns the changes in commit order, from one that is at most a chunk before a timestamp in each run.</summary>
    public ChangeMerge Open(Timestamp after) => new(_runs.Select(run => Read(run, after)));

    public void Dispose()
    {
        if (Interlocked.Exchange(ref _file, null) is not { } file)
            return;
        try
        {
            file.Dispose();
            files.Delete(path);
        }
        catch (Exception error) when (error is IOException or UnauthorizedAccessException)
        {
            // The next start deletes the file.
        }
    }

    private void Write(ChangeMerge changes, Run run, long bytesMax)
    {
        string directory = Path.GetDirectoryName(path)!;
        if (_file is null)
            files.CreateDirectory(directory);
        if (files.GetFreeBytes(directory) is var free && free / 2 < _end + FreeBytesMin)
            throw DiskErrors.DiskFull(path, _end, free);
        _file ??= files.Open(path, FileOpenMode.CreateOrTruncate);

        // Longer runs have larger chunks, so that their lists stay short.
        for (long start = _end; _end - start < bytesMax && changes.TryPeek(out _);)
        {
            ChangePage page = new(int.MaxValue);
            for (; page.Bytes < (long)ChunkBytes << (2 * Math.Min(run.Tier, 3)) && changes.TryPeek(out ChangeEvent change); changes.Take())
                page.TryAdd(change);
            _file.Write(page.Written, _end);
            run.Chunks.Add(new(_end, page.Bytes, Crc32C.Compute(page.Written), page.Last));
            _end += page.Bytes;
        }
    }

    private IEnumerable<List<ChangeEvent>> Read(Run run, Timestamp after)
    {
        int first = SortedSpan.CountBefore<Chunk, Timestamp>(
            CollectionsMarshal.AsSpan(run.Chunks), after, static (chunk, after) => chunk.Last <= after);
        return run.Chunks.Skip(first).Select(chunk =>
        {
            byte[] bytes = new byte[chunk.Bytes];
            return _file!.Read(bytes, chunk.Offset) == bytes.Length && Crc32C.Compute(bytes) == chunk.Crc ? ChangePage.Read(bytes)
                : throw new IOException($"The temporary file {path} of a change feed fails its checksum at {chunk.Offset:N0}.");
        });
    }

    [StructLayout(LayoutKind.Auto)]
    private readonly record struct Chunk(long Offset, int Bytes, uint Crc, Timestamp Last);

    private sealed class Run(int tier)
    {
        /// <summary>How often the run's changes have been merged.</summary>
        public int Tier => tier;

        public List<Chunk> Chunks { get; } = [];
    }
}
