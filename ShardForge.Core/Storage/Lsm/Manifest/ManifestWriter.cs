using ShardForge.Common;

namespace ShardForge.Storage.Lsm.Manifest;

/// <summary>Appends edits to the manifest and fsyncs each one before it takes effect.</summary>
/// <remarks>
/// Not thread-safe; the engine's manifest latch serializes calls. A write that hit a full disk can be retried at the same offset. Any other
/// failure, such as a failed fsync, is permanent.
/// </remarks>
internal sealed class ManifestWriter : IDisposable
{
    private readonly IFile _file;
    private long _offset, _durableOffset;

    private ManifestWriter(IFile file, ulong number, long offset, long durableOffset)
    {
        _file = file;
        Number = number;
        _offset = offset;
        _durableOffset = durableOffset;
    }

    public ulong Number { get; }

    /// <summary>The offset of the next record.</summary>
    public long EndOffset => _offset;

    /// <summary>Whether an edit failed with an unknown outcome. Its SSTables must then be kept, and nothing more may be appended.</summary>
    public bool IsInDoubt { get; private set; }

    /// <summary>Forbids further appends, because another manifest may have replaced this one.</summary>
    public void Doubt() => IsInDoubt = true;

    /// <summary>The length that survives a power failure: all edits, but not the promise record after the last one.</summary>
    public long DurableOffset => _durableOffset;

    /// <summary>Creates a manifest whose first edit describes the full state. The content is fsynced; the directory entry is not.</summary>
    public static ManifestWriter Create(IFileSystem files, string path, ulong number, VersionEdit everything)
    {
        IFile file = files.Open(path, FileOpenMode.CreateOrTruncate);
        try
        {
            file.Write(ManifestFormat.Header(number), 0);
            ManifestWriter writer = new(file, number, ManifestFormat.HeaderBytes, durableOffset: 0);
            writer.Append(everything);
            return writer;
        }
        catch
        {
            file.Dispose();
            throw;
        }
    }

    /// <summary>Reopens a manifest for appending: truncates a torn tail and fsyncs the rest.</summary>
    /// <param name="files">The file system.</param>
    /// <param name="path">The manifest.</param>
    /// <param name="number">The manifest's file number.</param>
    /// <param name="endOffset">The offset after the last valid record.</param>
    /// <param name="isDurable">Whether all edits are known to be on disk. If not, they are rewritten.</param>
    /// <returns>Null if the edits end inside a page, as in a snapshot from a node without encryption. Nothing may follow them.</returns>
    public static ManifestWriter? Continue(IFileSystem files, string path, ulong number, long endOffset, bool isDurable)
    {
        IFile file = files.Open(path, FileOpenMode.ReadWrite);
        try
        {
            if (endOffset % file.PageBytes != 0)
            {
                file.Dispose();
                return null;
            }

            // The edits just read may exist only in the OS page cache, and the caller is about to delete files because of them.
            if (file.Length > endOffset)
                file.SetLength(endOffset);
            if (!isDurable)
            {
                // A failed fsync leaves its pages marked clean, so a later fsync would skip them. Rewriting makes them dirty again.
                (byte[] edits, long offset) = file.ReadStored(0, endOffset);
                file.Beneath().Write(edits, offset);
            }

            file.Flush();
            ManifestWriter writer = new(file, number, endOffset, endOffset);
            if (file.PageBytes > 1)
                writer.AppendPromise();
            return writer;
        }
        catch
        {
            file.Dispose();
            throw;
        }
    }

    /// <summary>Appends and fsyncs an edit, and returns the number of bytes written. Blocks.</summary>
    public int Append(VersionEdit edit)
    {
        if (IsInDoubt)
            throw new ShardForgeException(
                $"An edit of {_file.Path} failed before, and its outcome is unknown. This edit was not written.",
                isTransient: false);
        byte[] encoded = edit.Encode();
        Invariant.Check(VersionEdit.Decode(encoded, _file.Path, _offset).Encode().AsSpan().SequenceEqual(encoded));
        byte[] record = Frame(encoded);

        bool isWritten = false;
        try
        {
            _file.Write(record, _offset);
            isWritten = true;
            _file.Flush();
        }
        catch (Exception error) when (isWritten || !DiskErrors.IsDiskFull(error))
        {
            // A retried fsync could succeed without the pages that the first one lost. Only a write cut short by a full disk is known to
            // have no effect, and the next edit overwrites it. Set the flag only after a failure: other jobs read it concurrently, and
            // would otherwise treat their own full-disk error as permanent.
            IsInDoubt = true;
            throw;
        }

        _offset += record.Length;
        _durableOffset = _offset;
        return record.Length + AppendPromise();
    }

    public void Dispose() => _file.Dispose();

    // The padding comes first, so that an edit that is valid ends with a page, whatever else a power failure has torn.
    private byte[] Frame(byte[] edit)
    {
        if (_file.PageBytes == 1)
            return ManifestFormat.Record(Number, _offset, ManifestRecordKind.Edit, _durableOffset, edit);
        long end = _offset + ManifestFormat.RecordHeaderBytes + ManifestFormat.RecordHeaderBytes + edit.Length;
        byte[] zeros = new byte[(_file.PageBytes - (end % _file.PageBytes)) % _file.PageBytes];
        byte[] padding = ManifestFormat.Record(Number, _offset, ManifestRecordKind.Promise, _durableOffset, zeros);
        return [.. padding, .. ManifestFormat.Record(Number, _offset + padding.Length, ManifestRecordKind.Edit, _durableOffset, edit)];
    }

    private int AppendPromise()
    {
        byte[] promise = ManifestFormat.Record(Number, _offset, ManifestRecordKind.Promise, _durableOffset, []);
        try
        {
            _file.Write(promise, _offset);
            _offset += promise.Length;
            return promise.Length;
        }
        catch (Exception error) when (error is IOException or UnauthorizedAccessException)
        {
            // The edit is committed even without its promise record. The next edit overwrites the remains and carries the same promise.
            return 0;
        }
    }
}
