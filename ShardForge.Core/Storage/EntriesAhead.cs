using System.Runtime.CompilerServices;
using System.Runtime.InteropServices;
using ShardForge.Common;

namespace ShardForge.Storage;

/// <summary>Entries that follow each other, see <see cref="IReadsAhead"/>: copies of their keys, and their values in place.</summary>
/// <remarks>One thread.</remarks>
internal sealed unsafe class EntriesAhead
{
    public const int CountMax = 256, KeyBytesMax = 8 * 1024;

    /// <summary>So much may be written behind a key, which lets it be copied by whole vectors.</summary>
    private const int SpareBytes = 16;

    private readonly byte[] _keys = GC.AllocateArray<byte>(KeyBytesMax + SpareBytes, pinned: true);
    private readonly Entry[] _entries = new Entry[CountMax];

    public int Count { get; set; }

    /// <summary>Where the keys go.</summary>
    public byte* KeyRoom => (byte*)Unsafe.AsPointer(ref MemoryMarshal.GetArrayDataReference(_keys));

    /// <summary>From these entries to the memory that is likely to be read after them; 0: not known.</summary>
    public nint DistanceOfNext { get; set; }

    public ref Entry this[int index] => ref _entries[index];

    /// <summary>Called for one entry after the other, it has the next ones fetched while these are worked on.</summary>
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
