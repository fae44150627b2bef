using System.Runtime.CompilerServices;
using System.Runtime.Intrinsics.X86;

namespace ShardForge.Common;

/// <summary>Software prefetching: loads cache lines in parallel that would otherwise be missed one after another.</summary>
/// <remarks>A prefetch is only a hint. Any address is harmless, and on CPUs without SSE the methods do nothing.</remarks>
internal static unsafe class Prefetch
{
    public const int LineBytes = 64;

    [MethodImpl(MethodImplOptions.AggressiveInlining)]
    public static void Line(void* address)
    {
        if (Sse.IsSupported)
            Sse.Prefetch0(address);
    }

    [MethodImpl(MethodImplOptions.AggressiveInlining)]
    public static void Lines(void* first, int bytes)
    {
        for (int at = 0; Sse.IsSupported && at < bytes; at += LineBytes)
            Sse.Prefetch0((byte*)first + at);
    }
}
