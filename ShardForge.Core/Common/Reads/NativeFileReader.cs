using System.Diagnostics;
using System.Runtime.InteropServices;
using Microsoft.Win32.SafeHandles;

namespace ShardForge.Common;

/// <summary>Reads an open file of the operating system, through the page cache or directly (<c>O_DIRECT</c>). Thread-safe.</summary>
internal sealed unsafe class NativeFileReader(SafeFileHandle handle)
{
    private const int SectorBytes = 512, PageBytes = 4096;

    /// <summary>Where the OS cannot tell what is cached, this many slow reads in a row suggest that the file is not.</summary>
    private const int SlowReadsMin = 3;

    /// <summary>Slower than a copy from the page cache, and faster than a device.</summary>
    private static readonly TimeSpan s_slowRead = TimeSpan.FromMicroseconds(40);

    private volatile bool _mustGuess = !LinuxCalls.AreKnown;
    private volatile int _slowReads;
    private int _alignment = 1;

    public SafeFileHandle Handle => handle;

    public bool IsDirect => _alignment > 1;

    /// <summary>Whether reads are timed to guess what is cached. They must then go through <see cref="Read"/>.</summary>
    public bool MustGuess => _mustGuess;

    /// <summary>Allocates a buffer that is aligned for any direct read. <see cref="NativeHeap.FreeAligned"/> frees it.</summary>
    public static byte* Allocate(int bytes) => NativeHeap.AllocateAligned(bytes, PageBytes);

    /// <summary>Switches to direct reads, if the platform and the volume allow them. Call it before the first read.</summary>
    public void TryBecomeDirect()
    {
        if (!LinuxCalls.AreKnown || !LinuxCalls.TrySetDirect(handle, isDirect: true))
            return;

        // Older kernels do not report the alignment that a volume needs, so it is found by trying.
        byte* buffer = Allocate(PageBytes);
        _alignment = LinuxCalls.Read(handle, buffer, SectorBytes, 0) >= 0 ? SectorBytes
            : LinuxCalls.Read(handle, buffer, PageBytes, 0) >= 0 ? PageBytes : 1;
        NativeHeap.FreeAligned(buffer);
        if (!IsDirect)
            LinuxCalls.TrySetDirect(handle, isDirect: false);
    }

    /// <summary>Widens a range of the file to what must be read to get it.</summary>
    public (long Offset, int Bytes) Align(long offset, int bytes)
    {
        long first = offset & -_alignment;
        return (first, checked((int)((offset - first + bytes + _alignment - 1) & -_alignment)));
    }

    /// <inheritdoc cref="IFile.Read"/>
    public int Read(Span<byte> buffer, long offset)
    {
        if (IsDirect)
            return ReadDirect(buffer, offset);
        if (!_mustGuess)
            return ReadAll(buffer, offset);
        long begun = Stopwatch.GetTimestamp();
        int bytes = ReadAll(buffer, offset);
        _slowReads = Stopwatch.GetElapsedTime(begun) > s_slowRead * (1 + (bytes / (16 * PageBytes))) ? _slowReads + 1 : 0;
        return bytes;
    }

    /// <inheritdoc cref="INonBlockingFile.TryReadNow"/>
    public bool TryReadNow(Span<byte> buffer, long offset)
    {
        if (IsDirect)
            return false;
        if (!_mustGuess)
        {
            int bytes = LinuxCalls.ReadIfCached(handle, buffer, offset);
            if (bytes >= 0 || Marshal.GetLastPInvokeError() is LinuxCalls.TryAgain or LinuxCalls.Interrupted)
                return bytes == buffer.Length;

            // The kernel or the volume does not know RWF_NOWAIT.
            _mustGuess = true;
        }

        return _slowReads < SlowReadsMin && Read(buffer, offset) == buffer.Length;
    }

    private int ReadAll(Span<byte> buffer, long offset)
    {
        int total = 0;
        while (total < buffer.Length)
        {
            int read = RandomAccess.Read(handle, buffer[total..], offset + total);
            total += read;

            // A direct read that ends between two sectors has reached the end of the file, and cannot be continued from there.
            if (read == 0 || (read & (_alignment - 1)) != 0)
                break;
        }

        return total;
    }

    private int ReadDirect(Span<byte> buffer, long offset)
    {
        (long first, int bytes) = Align(offset, buffer.Length);
        byte* aligned = Allocate(bytes);
        try
        {
            int skipped = (int)(offset - first);
            int read = Math.Clamp(ReadAll(new Span<byte>(aligned, bytes), first) - skipped, 0, buffer.Length);
            new ReadOnlySpan<byte>(aligned + skipped, read).CopyTo(buffer);
            return read;
        }
        finally
        {
            NativeHeap.FreeAligned(aligned);
        }
    }
}
