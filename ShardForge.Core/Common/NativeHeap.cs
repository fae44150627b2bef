using System.Runtime.InteropServices;

namespace ShardForge.Common;

/// <summary>Keeps the C allocator from holding much more memory than is in use. Thread-safe.</summary>
internal static class NativeHeap
{
    private const int GrowthBytesMax = 8 * 1024 * 1024;

    private static readonly TimeSpan s_trimPause = TimeSpan.FromMilliseconds(250), s_idlePause = TimeSpan.FromMilliseconds(500);

    // Only glibc has this function.
    private static readonly nint s_trim =
        OperatingSystem.IsLinux() && NativeLibrary.TryGetExport(NativeLibrary.GetMainProgramHandle(), "malloc_trim", out nint trim)
            ? trim : 0;

    // The least resident memory since the last trim. All nodes of the process share it, so that only one of them trims.
    private static long s_lowestResident;

    /// <summary>Allocates uninitialized memory at a multiple of <paramref name="alignment"/>, a power of two from 8 on.</summary>
    /// <remarks>
    /// This pads an ordinary allocation, because glibc's <c>aligned_alloc</c> cannot reuse a freed block for the next one of the same size.
    /// A loop that allocates and frees one block at a time would grow each thread's arena by tens of megabytes.
    /// <code>| padding | address of the allocation 8 | the aligned bytes |</code>
    /// </remarks>
    public static unsafe byte* AllocateAligned(long bytes, int alignment)
    {
        nint allocation = (nint)NativeMemory.Alloc((nuint)(bytes + alignment));
        nint* aligned = (nint*)((allocation + alignment) & -alignment);
        aligned[-1] = allocation;
        return (byte*)aligned;
    }

    /// <summary>Frees memory from <see cref="AllocateAligned"/>. Null is ignored.</summary>
    public static unsafe void FreeAligned(void* aligned)
    {
        if (aligned != null)
            NativeMemory.Free((void*)((nint*)aligned)[-1]);
    }

    /// <summary>Returns the allocator's free pages to the operating system whenever the process has grown, until cancelled.</summary>
    /// <remarks>glibc keeps freed memory in the arena that it came from, so each thread would keep as much as it ever had.</remarks>
    public static Task TrimAsync(BackgroundTasks tasks, CancellationToken cancellationToken)
    {
        (long resident, long before) = (0, -1);
        RecurringTask task = new("native memory trim", () => resident - before > GrowthBytesMax / 8 ? s_trimPause : s_idlePause, LookAsync);
        return s_trim == 0 ? Task.CompletedTask : tasks.RepeatAsync(task, cancellationToken);

        async Task LookAsync()
        {
            (before, resident) = (resident, Environment.WorkingSet);
            long lowest = Volatile.Read(ref s_lowestResident);
            if (resident < lowest)
            {
                Volatile.Write(ref s_lowestResident, resident);
            }
            else if (resident > lowest + GrowthBytesMax && Interlocked.Exchange(ref s_lowestResident, resident) == lowest)
            {
                await ThreadPoolYield.OffLoop();
                Trim();
            }
        }
    }

    private static unsafe void Trim()
    {
        _ = ((delegate* unmanaged[Cdecl]<nuint, int>)s_trim)(0);
        Volatile.Write(ref s_lowestResident, Environment.WorkingSet);
    }
}
