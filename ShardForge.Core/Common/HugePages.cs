using System.Diagnostics.CodeAnalysis;
using System.Runtime.InteropServices;

namespace ShardForge.Common;

/// <summary>Allocates 2 MiB blocks of native memory, backed by transparent huge pages where the OS has them.</summary>
/// <remarks>On Linux the blocks come directly from mmap, because the C allocator could keep freed blocks in any of its heaps.</remarks>
internal static unsafe partial class HugePages
{
    /// <summary>The size and alignment of a block, equal to a huge page on x64 and arm64.</summary>
    public const int Bytes = 2 * 1024 * 1024;

    // PROT_READ | PROT_WRITE, MAP_PRIVATE | MAP_ANONYMOUS: Linux on x64 and arm64
    private const int ReadAndWrite = 3, PrivateAnonymous = 0x22;
    private const int LinuxHugePage = 14, LinuxNoHugePage = 15;                // MADV_HUGEPAGE, MADV_NOHUGEPAGE

    /// <summary>Allocates an aligned block of <see cref="Bytes"/> bytes.</summary>
    /// <param name="isHuge">False to use small pages, which spread the page-fault cost over many short faults. Faulting in a huge page can
    /// take 5 ms in a virtual machine.</param>
    /// <exception cref="OutOfMemoryException">The OS has no memory.</exception>
    public static byte* Allocate(bool isHuge = true)
    {
        if (!OperatingSystem.IsLinux())
            return (byte*)NativeMemory.AlignedAlloc(Bytes, Bytes);
        byte* block = Map(Bytes);
        if (((nint)block & (Bytes - 1)) != 0)
        {
            // Map twice the size, which contains an aligned block, and unmap the rest.
            Unmap(block, Bytes);
            byte* around = Map(2 * Bytes);
            block = (byte*)(((nint)around + Bytes - 1) & ~(nint)(Bytes - 1));
            Unmap(around, (nuint)(block - around));
            Unmap(block + Bytes, (nuint)(around + Bytes - block));
        }

        // The advice is only a hint, so ignore a kernel that has no huge pages.
        _ = Advise(block, Bytes, isHuge ? LinuxHugePage : LinuxNoHugePage);
        return block;
    }

    public static void Free(byte* block)
    {
        if (OperatingSystem.IsLinux())
            Unmap(block, Bytes);
        else
            NativeMemory.AlignedFree(block);
    }

    /// <summary>Maps ordinary pages, which <see cref="Unmap"/> returns to the OS at once. Only on Linux.</summary>
    /// <exception cref="OutOfMemoryException">The OS has no memory.</exception>
    public static byte* Map(nuint bytes)
    {
        nint address = Map(0, bytes, ReadAndWrite, PrivateAnonymous, -1, 0);
        if (address != -1)
            return (byte*)address;
        OutOfMemory(bytes);
        return null;
    }

    public static void Unmap(byte* address, nuint bytes)
    {
        // munmap fails only for invalid arguments, so the result is ignored.
        if (bytes > 0)
            _ = UnmapPages(address, bytes);
    }

    [DoesNotReturn]
    [SuppressMessage(
        "Usage", "CA2201", Justification = "What NativeMemory throws, and arrays: a caller need not know where memory comes from.")]
    [SuppressMessage("Usage", "MA0012", Justification = "The same.")]
    private static void OutOfMemory(nuint bytes) =>
        throw new OutOfMemoryException(
            $"The operating system could not allocate {bytes:N0} bytes of memory: {Marshal.GetLastPInvokeErrorMessage()}.");

    [LibraryImport("libc", EntryPoint = "mmap", SetLastError = true)]
    private static partial nint Map(nint address, nuint bytes, int protection, int flags, int file, long offset);

    [LibraryImport("libc", EntryPoint = "munmap")]
    private static partial int UnmapPages(void* address, nuint bytes);

    [LibraryImport("libc", EntryPoint = "madvise")]
    private static partial int Advise(void* address, nuint bytes, int advice);
}
