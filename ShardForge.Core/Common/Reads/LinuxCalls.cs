using System.Runtime.InteropServices;
using Microsoft.Win32.SafeHandles;

namespace ShardForge.Common;

/// <summary>
/// The Linux system calls for reads that .NET does not offer. Each returns -1 and sets the last P/Invoke error if it fails.
/// </summary>
/// <remarks>The newer calls go through <c>syscall</c>, because not every C library has a function for them.</remarks>
internal static unsafe partial class LinuxCalls
{
    public const int Interrupted = 4, TryAgain = 11, Busy = 16;

    private const int CloseOnExec = 0x80000, NonBlocking = 0x800, GetFlags = 3, SetFlags = 4, ReadNoWait = 8, RandomReads = 1;
    private const int ReadAndWrite = 3, SharedAndPopulated = 0x8001, PrivateAndAnonymous = 0x22, HugePages = 14;

    /// <summary>Whether the numbers in this class are those of the platform.</summary>
    public static bool AreKnown { get; } =
        OperatingSystem.IsLinux() && RuntimeInformation.ProcessArchitecture is Architecture.X64 or Architecture.Arm64;

    private static bool IsArm => RuntimeInformation.ProcessArchitecture == Architecture.Arm64;

    /// <summary><c>preadv2</c> with <c>RWF_NOWAIT</c>, which reads only what is in the page cache.</summary>
    public static int ReadIfCached(SafeFileHandle file, Span<byte> buffer, long offset)
    {
        fixed (byte* bytes = buffer)
        {
            nint* vector = stackalloc nint[] { (nint)bytes, buffer.Length };
            return (int)Call(IsArm ? 286 : 327, file, (nint)vector, 1, (nint)offset, 0, ReadNoWait);
        }
    }

    /// <summary>Sets or clears <c>O_DIRECT</c>. Returns false if the file system refuses.</summary>
    public static bool TrySetDirect(SafeFileHandle file, bool isDirect)
    {
        int direct = IsArm ? 0x10000 : 0x4000, flags = Control(file, GetFlags, 0);
        return flags >= 0 && Control(file, SetFlags, isDirect ? flags | direct : flags & ~direct) == 0;
    }

    /// <summary><c>posix_fadvise</c> with <c>POSIX_FADV_RANDOM</c>. On other platforms it does nothing.</summary>
    public static void AdviseRandom(SafeFileHandle file)
    {
        if (AreKnown)
            _ = AdviseFile(file, 0, 0, RandomReads);
    }

    /// <summary><c>fallocate</c>, which not every file system has. On other platforms it does nothing.</summary>
    public static void TryAllocate(SafeFileHandle file, long bytes)
    {
        if (AreKnown)
            _ = Allocate(file, 0, 0, bytes);
    }

    /// <summary><c>io_uring_setup</c>.</summary>
    public static int SetUpRing(int entries, uint* parameters) => (int)Call(425, entries, (nint)parameters, 0, 0, 0, 0);

    /// <summary><c>io_uring_enter</c>: submits entries, and may wait for one completion (<c>IORING_ENTER_GETEVENTS</c>).</summary>
    public static int EnterRing(int ring, int submissions, bool waits) =>
        (int)Call(426, ring, submissions, waits ? 1 : 0, waits ? 1 : 0, 0, 0);

    public static int CreateEvent() => EventDescriptor(0, CloseOnExec | NonBlocking);

    /// <summary>Maps a part of a ring. Returns null if that fails.</summary>
    public static byte* Map(int ring, nuint bytes, long offset) =>
        MapMemory(0, bytes, ReadAndWrite, SharedAndPopulated, ring, offset) is var address and not -1 ? (byte*)address : null;

    /// <summary>Maps zeroed memory. Returns null if that fails.</summary>
    public static byte* MapAnonymous(nuint bytes) =>
        MapMemory(0, bytes, ReadAndWrite, PrivateAndAnonymous, -1, 0) is var address and not -1 ? (byte*)address : null;

    /// <summary><c>madvise</c> with <c>MADV_HUGEPAGE</c>, which the kernel is free to ignore.</summary>
    public static void AskForHugePages(byte* address, nuint bytes) => _ = Advise(address, bytes, HugePages);

    [LibraryImport("libc", EntryPoint = "munmap")]
    public static partial int Unmap(byte* address, nuint bytes);

    [LibraryImport("libc", EntryPoint = "close")]
    public static partial int Close(int descriptor);

    [LibraryImport("libc", EntryPoint = "eventfd_write")]
    public static partial int SetEvent(int descriptor, ulong value);

    [LibraryImport("libc", EntryPoint = "eventfd_read")]
    public static partial int ResetEvent(int descriptor, out ulong value);

    [LibraryImport("libc", EntryPoint = "pread", SetLastError = true)]
    public static partial nint Read(SafeFileHandle file, byte* buffer, nuint bytes, long offset);

    [LibraryImport("libc", EntryPoint = "eventfd", SetLastError = true)]
    private static partial int EventDescriptor(uint value, int flags);

    [LibraryImport("libc", EntryPoint = "mmap", SetLastError = true)]
    private static partial nint MapMemory(nint address, nuint bytes, int protection, int flags, int descriptor, long offset);

    [LibraryImport("libc", EntryPoint = "madvise")]
    private static partial int Advise(byte* address, nuint bytes, int advice);

    [LibraryImport("libc", EntryPoint = "fallocate")]
    private static partial int Allocate(SafeFileHandle file, int mode, long offset, long bytes);

    [LibraryImport("libc", EntryPoint = "posix_fadvise")]
    private static partial int AdviseFile(SafeFileHandle file, long offset, long bytes, int advice);

    [LibraryImport("libc", EntryPoint = "fcntl", SetLastError = true)]
    private static partial int Control(SafeFileHandle file, int command, int argument);

    [LibraryImport("libc", EntryPoint = "syscall", SetLastError = true)]
    private static partial nint Call(nint number, nint first, nint second, nint third, nint fourth, nint fifth, nint sixth);

    [LibraryImport("libc", EntryPoint = "syscall", SetLastError = true)]
    private static partial nint Call(nint number, SafeFileHandle file, nint second, nint third, nint fourth, nint fifth, nint sixth);
}
