using System.Buffers;
using ShardForge.Common;

namespace ShardForge.Storage.Lsm.Cold;

/// <summary>A cold SSTable as a read-only file: each range comes from the stub if it is there, and otherwise from the object.</summary>
/// <remarks>It lies beneath the encryption, so stubs, objects and the cache have the stored pages of an encrypted SSTable.</remarks>
/// <param name="stubFile">The stub's file, which this object disposes.</param>
/// <param name="stub">The stub's head.</param>
/// <param name="objects">Reads the object, or null if there is no store.</param>
internal sealed class ColdFile(IFile stubFile, ColdStub stub, IColdReader? objects) : IFile, INonBlockingFile
{
    public ColdStub Stub => stub;

    public IFile StubFile => stubFile;

    public string Path => stubFile.Path;

    public long Length => stub.TableBytes;

    /// <summary>Opens a file for reading. If it is a stub, the result has the bytes of its SSTable.</summary>
    public static IFile Open(IFileSystem files, string path, IColdReader? objects) => files.Unseal(OpenStored(files, path, objects));

    /// <summary>Does the same beneath the encryption.</summary>
    public static IFile OpenStored(IFileSystem files, string path, IColdReader? objects)
    {
        IFile file = files.Beneath().Open(path, FileOpenMode.Read);
        try
        {
            return ColdStub.TryRead(file) is { } stub ? new ColdFile(file, stub, objects) : file;
        }
        catch
        {
            file.Dispose();
            throw;
        }
    }

    /// <summary>Returns the cold file that an open SSTable reads from, or null if the SSTable is local.</summary>
    public static ColdFile? Of(IFile table) => table.Beneath() as ColdFile;

    /// <summary>Tells whether an offset of a cold SSTable is in its stub, and up to which offset that holds.</summary>
    public static (bool IsLocal, long End) Locate(IFile table, long offset)
    {
        bool isSealed = table is SealedFile;
        (long? at, long end) = Of(table)!.Stub.Locate(isSealed ? SealedLayout.StoredRange(offset, offset).Offset : offset);
        return (at is not null, isSealed ? SealedLayout.DataLength(end) : end);
    }

    /// <summary>Reads a block of a cold SSTable without blocking. No thread waits while the object store answers.</summary>
    public static async Task<int> ReadAsync(IFile table, Memory<byte> buffer, long offset)
    {
        if (table is not SealedFile sealedFile)
            return await Of(table)!.ReadAsync(buffer, offset).ConfigureAwait(false);
        (long from, long end) = SealedLayout.StoredRange(offset, offset + buffer.Length);
        byte[] pages = ArrayPool<byte>.Shared.Rent((int)(end - from));
        int read = await Of(table)!.ReadAsync(pages.AsMemory(0, (int)(end - from)), from).ConfigureAwait(false);
        int bytes = sealedFile.Decrypt(pages.AsSpan(0, read), buffer.Span, offset, out _);
        ArrayPool<byte>.Shared.Return(pages);
        return bytes;
    }

    public int Read(Span<byte> buffer, long offset)
    {
        int total = 0;
        while (Next(offset + total, buffer.Length - total, out long? at) is > 0 and int bytes)
        {
            if (at is null)
                (objects ?? throw stub.StoreIsNotSet()).Read(stub, buffer.Slice(total, bytes), offset + total);
            else if (stubFile.Read(buffer.Slice(total, bytes), at.Value) < bytes)
                break;
            total += bytes;
        }

        return total;
    }

    public bool TryReadNow(Span<byte> buffer, long offset)
    {
        int total = 0;
        while (Next(offset + total, buffer.Length - total, out long? at) is > 0 and int bytes)
        {
            bool isRead = at is null ? objects is ColdTier tier && tier.TryReadNow(stub, buffer.Slice(total, bytes), offset + total)
                : stubFile is INonBlockingFile quick && quick.TryReadNow(buffer.Slice(total, bytes), at.Value);
            if (!isRead)
                return false;
            total += bytes;
        }

        return total == buffer.Length;
    }

    public void Write(ReadOnlySpan<byte> bytes, long offset) => throw ReadOnly();

    public void SetLength(long bytes) => throw ReadOnly();

    public void Preallocate(long bytes) => throw ReadOnly();

    public void Flush() => throw ReadOnly();

    public IMappedRegion Map(long bytes) => throw ReadOnly();

    public void Dispose() => stubFile.Dispose();

    // A block in the object may share its first and last page with blocks in the stub. The object has those pages too.
    private async Task<int> ReadAsync(Memory<byte> buffer, long offset)
    {
        buffer = buffer[..(int)Math.Clamp(Length - offset, 0, buffer.Length)];
        if (objects is ColdTier tier && (Next(offset, buffer.Length, out long? at) < buffer.Length || at is null))
        {
            await tier.ReadAsync(stub, buffer, offset).ConfigureAwait(false);
            return buffer.Length;
        }

        int[] bytesRead = [0];
        await ReaderThreads.ReadAsync(new FileRead[] { new(this, offset, buffer) }, bytesRead).ConfigureAwait(false);
        return bytesRead[0];
    }

    /// <summary>Returns how many of the wanted bytes lie in one place, and where they are in the stub if they are there.</summary>
    private int Next(long offset, int wanted, out long? at)
    {
        (at, long end) = stub.Locate(offset);
        return (int)Math.Clamp(end - offset, 0, wanted);
    }

    private UnauthorizedAccessException ReadOnly() => new($"{Path} is open for reading only.");
}

/// <summary>Reads verified bytes of the objects that stubs name.</summary>
internal interface IColdReader
{
    /// <summary>Fills a buffer from a range within the object. Blocks.</summary>
    /// <exception cref="ObjectStoreUnavailableException">The store does not answer.</exception>
    /// <exception cref="CorruptionException">The object is missing or fails its checksum.</exception>
    void Read(ColdStub stub, Span<byte> target, long offset);
}
