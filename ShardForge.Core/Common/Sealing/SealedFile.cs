using System.Buffers;
using System.Security.Cryptography;
using static ShardForge.Common.SealedLayout;

namespace ShardForge.Common;

/// <summary>An open file in the format of <see cref="SealedLayout"/>, which is encrypted and decrypted page by page (R260).</summary>
/// <remarks>
/// A page that fails its tag reads as zeros, and so does all of a file without a valid header. The checksums of the formats above then tell
/// a torn tail from corruption. Every write draws new nonces, and seals whole pages: see <see cref="IFile.PageBytes"/>.
/// </remarks>
/// <param name="files">The source of new headers.</param>
/// <param name="stored">The file beneath, which this object disposes.</param>
/// <param name="cipher">The cipher of the file's header, or null if it has no valid one. The first write then gives it one.</param>
internal sealed class SealedFile(SealedFileSystem files, IFile stored, PageCipher? cipher) : IFile, INonBlockingFile
{
    /// <summary>The most pages in one read or write of the file beneath.</summary>
    private const int RunPagesMax = 128;

    private readonly Lock _writeGate = new();
    private volatile PageCipher? _cipher = cipher;
    private volatile bool _wasWritten;
    private long? _length;

    // The page in which the last write ended. An append needs it, and a write that finds the disk full may have destroyed the stored one.
    private byte[]? _tail;
    private long? _tailPage;

    public IFile Stored => stored;

    /// <summary>The key that the header names, or null if there is no valid header.</summary>
    public DataKey? DataKey => _cipher?.DataKey;

    public string Path => stored.Path;

    public long Length => DataLength(stored.Length);

    public int PageBytes => BlockDataBytes;

    public int Read(Span<byte> buffer, long offset)
    {
        int bytes = ReadPages(buffer, offset, mayBlock: true, out bool isIntact);
        if (isIntact || !_wasWritten)
            return bytes;

        // Another thread may have been writing its own region of the same page.
        lock (_writeGate)
            return ReadPages(buffer, offset, mayBlock: true, out _);
    }

    public bool TryReadNow(Span<byte> buffer, long offset) =>
        stored is INonBlockingFile && ReadPages(buffer, offset, mayBlock: false, out bool isIntact) == buffer.Length && isIntact;

    public void DisableReadAhead() => (stored as INonBlockingFile)?.DisableReadAhead();

    /// <summary>Decrypts what was read from the start of <see cref="StoredRange"/>, and returns the number of bytes of data.</summary>
    /// <param name="pages">The stored pages, which are overwritten.</param>
    /// <param name="buffer">Receives the data.</param>
    /// <param name="offset">The offset of the wanted data.</param>
    /// <param name="isIntact">Whether all pages have passed their tags.</param>
    public int Decrypt(Span<byte> pages, Span<byte> buffer, long offset, out bool isIntact)
    {
        PageCipher? current = _cipher;
        (long page, long skipped) = Math.DivRem(offset, DataBytes);
        int done = 0;
        isIntact = true;
        for (int from = (int)skipped; done < buffer.Length && pages.Length > Overhead + from; page++, from = 0)
        {
            Span<byte> one = pages[..Math.Min(pages.Length, SealedLayout.PageBytes)];
            Span<byte> target = buffer.Slice(done, Math.Min(one.Length - Overhead - from, buffer.Length - done));
            if (current is not null && current.TryOpen(page, one))
            {
                one.Slice(NonceBytes + from, target.Length).CopyTo(target);
            }
            else
            {
                target.Clear();
                isIntact = false;
            }

            done += target.Length;
            pages = pages[one.Length..];
        }

        return done;
    }

    public void Write(ReadOnlySpan<byte> bytes, long offset)
    {
        ArgumentOutOfRangeException.ThrowIfNegative(offset);
        if (bytes.IsEmpty)
            return;
        lock (_writeGate)
        {
            long length = BeginChange(), end = offset + bytes.Length;
            if (length / DataBytes < offset / DataBytes)
                ResizeLastPage(length, end);
            WritePages(bytes, offset, length, Math.Max(length, end));
            _length = Math.Max(length, end);
        }
    }

    public void SetLength(long bytes)
    {
        ArgumentOutOfRangeException.ThrowIfNegative(bytes);
        lock (_writeGate)
        {
            ResizeLastPage(BeginChange(), bytes);
            stored.SetLength(StoredLength(bytes));
            (_length, _tailPage) = (bytes, null);
        }
    }

    public void Preallocate(long bytes)
    {
        lock (_writeGate)
        {
            long length = BeginChange();
            if (bytes > length)
                ResizeLastPage(length, bytes);
            stored.Preallocate(StoredLength(bytes));
            _length = Math.Max(length, bytes);
        }
    }

    /// <summary>Writes a new header under the newest data key. From then on, all earlier content reads as zeros.</summary>
    public void Renew()
    {
        lock (_writeGate)
        {
            PageCipher? old = _cipher;
            (_cipher, _tailPage) = (files.WriteHeader(stored), null);
            old?.Dispose();
        }
    }

    public void Flush() => stored.Flush();

    public IMappedRegion Map(long bytes) => throw new NotSupportedException($"{Path} is encrypted, and cannot be mapped into memory.");

    public void Dispose()
    {
        stored.Dispose();
        _cipher?.Dispose();
    }

    private int ReadPages(Span<byte> buffer, long offset, bool mayBlock, out bool isIntact)
    {
        ArgumentOutOfRangeException.ThrowIfNegative(offset);
        (long from, long end) = StoredRange(offset, offset + buffer.Length);
        byte[] rented = ArrayPool<byte>.Shared.Rent((int)Math.Min(end - from, (long)RunPagesMax * SealedLayout.PageBytes));
        int done = 0;
        isIntact = true;
        for (bool hasMore = true; hasMore && done < buffer.Length;)
        {
            Span<byte> pages = rented.AsSpan(0, (int)Math.Min(end - from, rented.Length));
            int read = mayBlock ? stored.Read(pages, from) : ((INonBlockingFile)stored).TryReadNow(pages, from) ? pages.Length : 0;
            done += Decrypt(pages[..read], buffer[done..], offset + done, out bool isRunIntact);
            isIntact &= isRunIntact;
            from += read;
            hasMore = read == pages.Length;
        }

        ArrayPool<byte>.Shared.Return(rented);
        return done;
    }

    /// <summary>Returns the length, which counts as unknown until the change has succeeded.</summary>
    private long BeginChange()
    {
        _wasWritten = true;
        if (_cipher is null)
            Renew();
        long length = _length ?? Length;
        _length = null;
        return length;
    }

    // A page's tag is at its end, so a short page is sealed again when its length changes. A page of zeros may as well fail its tag.
    private void ResizeLastPage(long length, long newLength)
    {
        (long page, long kept) = Math.DivRem(Math.Min(length, newLength), DataBytes);
        if (kept == 0 || length == newLength)
            return;
        Span<byte> data = stackalloc byte[DataBytes];
        Load(page, length, data);
        if (data[..(int)kept].ContainsAnyExcept((byte)0))
            WritePages(data[..(int)Math.Min(DataBytes, newLength - (page * DataBytes))], page * DataBytes, length, newLength);
    }

    private void WritePages(ReadOnlySpan<byte> bytes, long offset, long length, long newLength)
    {
        long end = offset + bytes.Length, first = offset / DataBytes, last = (end - 1) / DataBytes;
        int runPages = (int)Math.Min(last - first + 1, RunPagesMax);
        Span<byte> nonces = stackalloc byte[runPages * NonceBytes], partial = stackalloc byte[DataBytes];
        byte[] run = ArrayPool<byte>.Shared.Rent(runPages * SealedLayout.PageBytes);
        for (long page = first; page <= last;)
        {
            RandomNumberGenerator.Fill(nonces);
            long runOffset = OffsetOfPage(page);
            int runBytes = 0;
            for (int i = 0; i < runPages && page <= last; i++, page++)
            {
                long start = page * DataBytes, from = Math.Max(start, offset), to = Math.Min(start + DataBytes, end);
                scoped ReadOnlySpan<byte> data = bytes[(int)(from - offset)..(int)(to - offset)];
                if (data.Length < DataBytes)
                {
                    Load(page, from == start && to == newLength ? 0 : length, partial);
                    data.CopyTo(partial[(int)(from - start)..]);
                    data = partial[..(int)Math.Min(DataBytes, newLength - start)];
                }

                _cipher!.Seal(page, nonces.Slice(i * NonceBytes, NonceBytes), data, run.AsSpan(runBytes, data.Length + Overhead));
                runBytes += data.Length + Overhead;
            }

            stored.Write(run.AsSpan(0, runBytes), runOffset);
        }

        ArrayPool<byte>.Shared.Return(run);
        if (end % DataBytes > 0)
            partial.CopyTo(_tail ??= new byte[DataBytes]);
        _tailPage = end % DataBytes > 0 ? last : null;
    }

    /// <summary>Fills a whole page with its present data, and with zeros from the end of the file on.</summary>
    private void Load(long page, long length, Span<byte> data)
    {
        int bytes = (int)Math.Clamp(length - (page * DataBytes), 0, DataBytes);
        if (bytes > 0 && page == _tailPage)
            _tail.AsSpan().CopyTo(data);
        else
            data[(bytes == 0 ? 0 : ReadPages(data[..bytes], page * DataBytes, mayBlock: true, out _))..].Clear();
    }
}
