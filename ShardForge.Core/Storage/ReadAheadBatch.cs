using System.Runtime.CompilerServices;
using System.Runtime.InteropServices;
using ShardForge.Common;

namespace ShardForge.Storage;

/// <summary>
/// A batch of consecutive entries returned by <see cref="IBatchIterator"/>. The keys are copies; the values point into the engine's memory.
/// </summary>
/// <remarks>Not thread-safe.</remarks>
internal sealed unsafe class ReadAheadBatch
{
    public const int CountMax = 256, KeyBytesMax = 8 * 1024;

    /// <summary>Padding after the key buffer, so that a key can be copied in whole SIMD vectors.</summary>
    private const int SpareBytes = 16;

    private readonly byte[] _keys = GC.AllocateArray<byte>(KeyBytesMax + SpareBytes, pinned: true);
    private readonly Entry[] _entries = new Entry[CountMax];

    public int Count { get; set; }

    /// <summary>The start of the pinned buffer that receives the keys.</summary>
    public byte* KeyRoom => (byte*)Unsafe.AsPointer(ref MemoryMarshal.GetArrayDataReference(_keys));

    /// <summary>The byte offset from these entries to the memory that will probably be read next, or 0 if unknown.</summary>
    public nint DistanceOfNext { get; set; }

    public ref Entry this[int index] => ref _entries[index];

    /// <summary>Prefetches part of the next batch into the CPU cache. Call it for each entry while processing this batch.</summary>
    [MethodImpl(MethodImplOptions.AggressiveInlining)]
    public void PrefetchBeside(in Entry entry)
    {
        byte* next = entry.ValueAt + DistanceOfNext;
        Prefetch.Line(next);
        Prefetch.Line(next + Prefetch.LineBytes);
        Prefetch.Line(next + (2 * Prefetch.LineBytes));
    }

    internal readonly struct Entry(byte* key, int keyBytes, byte* value, int valueBytes)
    {
        public ReadOnlySpan<byte> Key => MemoryMarshal.CreateReadOnlySpan(ref *key, keyBytes);

        public ReadOnlySpan<byte> Value => MemoryMarshal.CreateReadOnlySpan(ref *value, valueBytes);

        public byte* ValueAt => value;
    }
}
