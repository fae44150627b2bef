using ShardForge.Common;

namespace ShardForge.Testing;

/// <summary>A file handle of <see cref="FaultyFileSystem"/>, which becomes invalid after a power cut.</summary>
/// <param name="owner">Counts and fails operations.</param>
/// <param name="path">The path it was opened by.</param>
/// <param name="life">The number of power cuts and kills before the handle was opened.</param>
/// <param name="content">The file's unsynced state, or null if the handle is read-only and nobody is writing the file.</param>
/// <param name="reader">The underlying file of a read-only handle, otherwise null.</param>
internal sealed class FaultyFile(FaultyFileSystem owner, string path, int life, FaultyContent? content, IFile? reader)
    : IFile, INonBlockingFile
{
    private bool _disposed;

    public string Path => path;

    public long Length
    {
        get
        {
            Check(FileOperationKind.Look, out _);
            return Reader.Length;
        }
    }

    private IFile Reader => reader ?? content!.File;

    private FaultyContent Writable =>
        reader is null ? content! : throw new UnauthorizedAccessException($"{path} is open for reading only.");

    public int Read(Span<byte> buffer, long offset)
    {
        Check(FileOperationKind.Read, out _, offset, buffer.Length);
        return Reader.Read(buffer, offset);
    }

    // A hook may block to simulate a slow disk, so with one, no read counts as quick.
    public bool TryReadNow(Span<byte> buffer, long offset)
    {
        ObjectDisposedException.ThrowIf(_disposed, this);
        owner.CheckLife(life);
        if (owner.BeforeOperation is not null || owner.IsPowerOff || Reader is not INonBlockingFile quick
            || !quick.TryReadNow(buffer, offset))
            return false;
        Check(FileOperationKind.Read, out _, offset, buffer.Length);
        return true;
    }

    /// <summary>Counts a read, fails it if that is planned, and otherwise starts it in the queue of the underlying file system.</summary>
    public void Start(QueuedReads reads, int index, IReadQueue queue)
    {
        try
        {
            Check(FileOperationKind.Read, out _, reads[index].Offset, reads[index].Buffer.Length);
        }
        catch (Exception error)
        {
            reads.Fail(index, error);
            return;
        }

        queue.Start(reads, index, Reader);
    }

    public void Write(ReadOnlySpan<byte> bytes, long offset)
    {
        Check(FileOperationKind.Write, out Exception? error, offset, bytes.Length);
        if (owner.IsCopyOnWrite && owner.GetFreeBytes(path) is var free && free < bytes.Length)
            error ??= DiskErrors.DiskFull(path, bytes.Length, free);
        Writable.Write(error is null ? bytes : bytes[..(bytes.Length / 2)], offset);
        if (error is not null)
            throw error;
    }

    public void SetLength(long bytes)
    {
        Check(FileOperationKind.Resize, out _, bytes);
        Writable.SetLength(bytes);
    }

    public void Preallocate(long bytes)
    {
        Check(FileOperationKind.Resize, out _, bytes);
        Writable.Preallocate(bytes);
    }

    public void Flush()
    {
        Check(FileOperationKind.Flush, out Exception? error);
        if (error is not null)
        {
            if (!owner.IsPowerOff)
                Writable.LoseUnflushed();
            throw error;
        }

        Writable.Flush();
        owner.OnFlushed(Writable);
    }

    public IMappedRegion Map(long bytes)
    {
        Check(FileOperationKind.Map, out _, bytes);
        if (owner.IsCopyOnWrite)
            throw new NotSupportedException($"A map of {path} would end the process when the disk is full.");
        return Writable.Map(bytes);
    }

    public void Dispose()
    {
        if (_disposed)
            return;
        _disposed = true;
        reader?.Dispose();
        if (content is not null)
            owner.CloseHandle(life, content);
    }

    private void Check(FileOperationKind kind, out Exception? error, long offset = 0, int bytes = 0)
    {
        ObjectDisposedException.ThrowIf(_disposed, this);
        owner.Check(kind, path, out error, newPath: null, offset, bytes);
        owner.CheckLife(life);
    }
}
