using System.Runtime.CompilerServices;
using System.Runtime.Intrinsics.X86;

namespace ShardForge.Common;

/// <summary>Has memory fetched into the processor's cache, its lines side by side, that would else be waited for line by line.</summary>
/// <remarks>Only a wish: any address is harmless, and where the processor has no such instruction nothing happens.</remarks>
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
