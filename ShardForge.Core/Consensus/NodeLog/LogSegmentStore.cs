using System.Globalization;
using ShardForge.Common;

namespace ShardForge.Consensus.NodeLog;

/// <summary>Creates, recycles and opens the segment files of a node log.</summary>
/// <remarks><code>
/// 0000000000000007.seg   a segment; the numbers have no gaps
/// 0000000000000007.free  a former segment, kept for recycling
/// 0000000000000009.new   a segment being created; deleted after a crash
/// end                    <see cref="LogEndFile"/>
/// </code>
/// A segment appears atomically: its zeros and header are fsynced before it is renamed. A segment is also freed by a rename, which is
/// fsynced before the file is reused. The oldest goes first, so a crash leaves no gap. A recycled file is not zeroed, because the checksums
/// of its old records do not match the new segment number.
/// <para>Calls must not overlap.</para>
/// </remarks>
internal sealed class LogSegmentStore(IFileSystem files, string directory)
{
    private const long FillBytes = 1024 * 1024;
    private const string SegmentSuffix = ".seg", FreeSuffix = ".free", NewSuffix = ".new";
    private const int FreeCountMax = 4, NumberDigits = 16;
    private readonly List<(string Path, long Bytes)> _free = [];
    private bool? _keepsRoom;
    private long _recycledFrom;

    public string Directory => directory;

    public IFileSystem Files => files;

    /// <summary>The files of segments with lower numbers are deleted instead of being recycled. Any thread may set this.</summary>
    public long RecycledFrom { get => Interlocked.Read(ref _recycledFrom); set => Interlocked.Exchange(ref _recycledFrom, value); }

    /// <summary>Whether a file is a segment, in use or freed, with a number below the given one.</summary>
    public static bool IsBefore(string path, long number) => (NumberOf(path, SegmentSuffix) ?? NumberOf(path, FreeSuffix)) < number;

    public static bool IsSegment(string path) => NumberOf(path, SegmentSuffix) is not null;

    /// <summary>Creates a segment, recycling a freed file of the same size if there is one.</summary>
    /// <param name="wanted">The header. Its size is rounded down to whole blocks.</param>
    public LogSegment Create(in LogSegmentHeader wanted)
    {
        int blockBytes = files is SealedFileSystem ? SealedLayout.BlockDataBytes : LogFormat.BlockBytes;
        LogSegmentHeader header = wanted with { Bytes = wanted.Bytes / blockBytes * blockBytes };
        string path = PathOf(header.Number, SegmentSuffix), source = PathOf(header.Number, NewSuffix);
        long bytes = header.Bytes;
        int kept = _free.FindIndex(file => file.Bytes == bytes);
        for (; kept >= 0 && !MayRecycle(_free[kept].Path); kept = _free.FindIndex(file => file.Bytes == bytes))
            DropFree(kept);
        bool recycles = kept >= 0;
        if (recycles)
        {
            source = _free[kept].Path;
            _free.RemoveAt(kept);
        }

        IFile file = Open(source, recycles ? FileOpenMode.ReadWrite : FileOpenMode.CreateOrTruncate);
        try
        {
            if (!recycles)
                Fill(file, header.Bytes);
            else
                (file as SealedFile)?.Renew();
            Span<byte> block = stackalloc byte[blockBytes];
            LogFormat.WriteHeader(block, header);
            file.Write(block, 0);
            file.Flush();
            files.Rename(source, path);
            files.FlushDirectory(directory);
        }
        catch (Exception error)
        {
            file.Dispose();
            // The caller will retry. Meanwhile, give back the space of the partial file and of the files kept for recycling.
            if (Faults.IsTransient(error))
            {
                files.Delete(source);
                DropAllFree();
            }

            throw;
        }

        return new LogSegment(path, file, header);
    }

    /// <summary>
    /// Removes a segment from the log and keeps its file for recycling, because segments tend to be freed in bursts and a new file must be
    /// filled with zeros. Only the largest few files are kept, since segments grow to that size. A failed call may be retried.
    /// </summary>
    public void Free(LogSegment segment)
    {
        Invariant.Require(!segment.IsNeeded && !segment.HasReaders);
        string path = PathOf(segment.Number, FreeSuffix);
        segment.Dispose();
        if (files.FileExists(segment.Path))
            files.Rename(segment.Path, path);
        files.FlushDirectory(directory);
        _free.Add((path, segment.Bytes));
        while (_free.FindIndex(kept => IsBefore(kept.Path, RecycledFrom)) is >= 0 and int old)
            DropFree(old);
        if (_free.Count > FreeCountMax)
            DropFree(_free.IndexOf(_free.MinBy(static kept => kept.Bytes)));
    }

    // A recycled file keeps its old bytes, which must be neither plain nor under a key that is to be dropped. It gets a new header, so
    // that no file key seals more than one segment's pages.
    private bool MayRecycle(string path)
    {
        if (IsBefore(path, RecycledFrom))
            return false;
        if (files is not SealedFileSystem sealing)
            return true;
        using IFile file = files.Open(path, FileOpenMode.Read);
        return (file as SealedFile)?.DataKey == sealing.Keys.Newest;
    }

    /// <summary>Deletes the files that are kept for recycling.</summary>
    public void DropAllFree()
    {
        while (_free.Count > 0)
            DropFree(0);
    }

    private void DropFree(int at)
    {
        files.Delete(_free[at].Path);
        _free.RemoveAt(at);
    }

    /// <summary>Opens the existing segments in order, without changing anything.</summary>
    public List<LogSegment> OpenAll()
    {
        List<LogSegment> segments = [];
        try
        {
            foreach ((long number, string path) in Numbered(SegmentSuffix).OrderBy(static found => found.Number))
            {
                IFile file = Open(path, FileOpenMode.ReadWrite);
                try
                {
                    segments.Add(OpenOne(number, path, file, segments.Count == 0 ? null : segments[^1]));
                }
                catch
                {
                    file.Dispose();
                    throw;
                }
            }

            return segments;
        }
        catch
        {
            segments.ForEach(static segment => segment.Dispose());
            throw;
        }
    }

    /// <summary>Deletes the freed and half-created segment files of an earlier run, except for those that can be recycled.</summary>
    /// <param name="keptBelow">A segment number below which none is used again, so that such a file's records stay invalid. It is 0
    /// unless the log was closed cleanly.</param>
    public void RemoveLeftovers(long keptBelow)
    {
        _free.Clear();
        foreach ((long number, string path) in Numbered(FreeSuffix).OrderByDescending(static found => found.Number).ToArray())
        {
            if (number < keptBelow && _free.Count < FreeCountMax)
            {
                using IFile file = files.Open(path, FileOpenMode.ReadWrite);
                _free.Add((path, file.Length));
            }
            else
            {
                files.Delete(path);
            }
        }

        foreach ((_, string path) in Numbered(NewSuffix).ToArray())
            files.Delete(path);

        // The earlier run may have failed to make a rename durable, or been killed first. That can be the name of the next segment.
        // After a clean close, the removal of the end file fsyncs the directory before the first append.
        if (_free.Count > 0 || keptBelow == 0)
            files.FlushDirectory(directory);
    }

    // Linux caches what it reads ahead in units of up to megabytes, and each batch of 4 KiB would then make a whole unit dirty.
    private IFile Open(string path, FileOpenMode mode)
    {
        IFile file = files.Open(path, mode);
        (file as INonBlockingFile)?.DisableReadAhead();
        return file;
    }

    // Fills the file in small fsynced steps, because the log thread's fsyncs queue behind this I/O.
    private void Fill(IFile file, long bytes)
    {
        // On a copy-on-write file system, zeros reserve no space for later writes, so writing them is wasted.
        if (!(_keepsRoom ??= files.TraitsOf(directory).KeepsRoom))
        {
            file.SetLength(bytes);
            return;
        }

        for (long filled = FillBytes; filled < bytes; filled += FillBytes)
        {
            file.Preallocate(filled);
            file.Flush();
        }

        file.Preallocate(bytes);
    }

    private static LogSegment OpenOne(long number, string path, IFile file, LogSegment? before)
    {
        LogSegmentHeader header = LogSegment.ReadHeader(file, path);
        if (header.Number != number)
            throw new CorruptionException(path, 0, $"the segment header has number {header.Number}.");
        if (file.Length < header.Bytes)
            throw new CorruptionException(path, file.Length, $"the file ends here; the segment has {header.Bytes:N0} bytes.");
        if (before is not null && header.Number != before.Number + 1)
            throw new CorruptionException(
                path, 0, $"the segment before it is {before.Number}: {header.Number - before.Number - 1} are missing.");
        if (before is not null && (header.LogId != before.LogId || header.StartPosition != before.StartPosition + before.Bytes))
            throw new CorruptionException(path, 0, $"this segment does not continue segment {before.Number} of log {before.LogId}.");
        return new LogSegment(path, file, header);
    }

    private IEnumerable<(long Number, string Path)> Numbered(string suffix)
    {
        foreach (string path in files.ListFiles(directory))
        {
            if (NumberOf(path, suffix) is { } number)
                yield return (number, path);
        }
    }

    private static long? NumberOf(string path, string suffix) => Path.GetFileName(path) is var name
        && name.Length == NumberDigits + suffix.Length && name.EndsWith(suffix, StringComparison.Ordinal)
        && long.TryParse(name.AsSpan(0, NumberDigits), NumberStyles.None, CultureInfo.InvariantCulture, out long number) ? number : null;

    private string PathOf(long number, string suffix) =>
        Path.Combine(directory, number.ToString("D16", CultureInfo.InvariantCulture) + suffix);
}
