using System.Buffers.Binary;
using System.IO.Hashing;
using System.Runtime.CompilerServices;

namespace ShardForge.Storage.Lsm.Table;

/// <summary>A blocked Bloom filter: all probes for one key fall in a single 64-byte cache line.</summary>
/// <remarks>
/// <code>
/// filter | line 64 | line 64 | ... | line count 4 | probes 1 | kind 1 | zero 2 |        kind 1: this one
/// hash     XxHash3, seed 0, of the key without its version suffix; its high 32 bits choose the line, its low 32 the bits
/// probe    bit = top 9 bits of the low half; then the half is multiplied by 9e3779b9
/// </code>
/// The design follows Putze, Sanders, Singler, "Cache-, hash- and space-efficient bloom filters" (2007), and RocksDB's FastLocalBloom. At
/// 10 bits per key the false-positive rate is about 1%.
/// </remarks>
internal static unsafe class BloomFilter
{
    public const int LineBytes = 64, TailBytes = 8;

    private const byte CacheLineKind = 1;
    private const uint Golden = 0x9e3779b9;

    public static ulong Hash(ReadOnlySpan<byte> key, int suffixBytes) => XxHash3.HashToUInt64(KeyGroup.Of(key, suffixBytes));

    /// <summary>Returns the size of the filter for a number of keys.</summary>
    public static int BytesFor(int keys, int bitsPerKey) => (Lines(keys, bitsPerKey) * LineBytes) + TailBytes;

    public static int Probes(int bitsPerKey) => Math.Clamp((int)(bitsPerKey * 0.6), 1, 16);

    /// <param name="hashes">The hashes of the keys.</param>
    /// <param name="bitsPerKey">At least 1.</param>
    /// <param name="filter">Receives the filter. Its length is <see cref="BytesFor"/>, or some lines more.</param>
    public static void Build(ReadOnlySpan<ulong> hashes, int bitsPerKey, Span<byte> filter)
    {
        int lines = filter.Length / LineBytes, probes = Probes(bitsPerKey);
        filter.Clear();
        foreach (ulong hash in hashes)
        {
            Span<byte> line = filter.Slice(Line(hash, lines) * LineBytes, LineBytes);
            uint bits = (uint)hash;
            for (int probe = 0; probe < probes; probe++, bits *= Golden)
                line[(int)(bits >> 26)] |= (byte)(1 << (int)((bits >> 23) & 7));
        }

        Span<byte> tail = filter[(lines * LineBytes)..];
        BinaryPrimitives.WriteInt32LittleEndian(tail, lines);
        tail[4] = (byte)probes;
        tail[5] = CacheLineKind;
        CheckHasAll(hashes, filter);
    }

    /// <summary>Asserts that there are no false negatives, which would hide keys from point reads.</summary>
    [System.Diagnostics.Conditional("SHARDFORGE_INVARIANTS")]
    private static void CheckHasAll(ReadOnlySpan<ulong> hashes, ReadOnlySpan<byte> filter)
    {
        Invariant.Check(IsWellFormed(filter));
        fixed (byte* bytes = filter)
        {
            foreach (ulong hash in hashes)
                Invariant.Check(MayContain(bytes, filter.Length, hash));
        }
    }

    /// <summary>Whether the bytes are a valid filter of this kind.</summary>
    public static bool IsWellFormed(ReadOnlySpan<byte> filter)
    {
        if (filter.Length < LineBytes + TailBytes)
            return false;
        ReadOnlySpan<byte> tail = filter[^TailBytes..];
        return BinaryPrimitives.ReadInt32LittleEndian(tail) == (filter.Length - TailBytes) / LineBytes
            && (filter.Length - TailBytes) % LineBytes == 0 &&
            tail[4] is > 0 and <= 16 && tail[5] == CacheLineKind;
    }

    /// <summary>Returns the cache line that <see cref="MayContain"/> reads.</summary>
    public static byte* LineOf(byte* filter, int bytes, ulong hash) => filter + ((long)Line(hash, bytes / LineBytes) * LineBytes);

    /// <summary>Returns false if no key with this hash was added. The filter must be well formed.</summary>
    public static bool MayContain(byte* filter, int bytes, ulong hash) =>
        LineMayContain(LineOf(filter, bytes, hash), filter[bytes - TailBytes + 4], hash);

    /// <summary>Probes the line of a hash.</summary>
    public static bool LineMayContain(byte* line, int probes, ulong hash)
    {
        uint bits = (uint)hash;
        for (int probe = probes; probe > 0; probe--, bits *= Golden)
        {
            if ((line[bits >> 26] & (1 << (int)((bits >> 23) & 7))) == 0)
                return false;
        }

        return true;
    }

    public static int Lines(int keys, int bitsPerKey) =>
        (int)Math.Clamp(((long)keys * bitsPerKey + 511) / 512, 1, (Array.MaxLength - TailBytes) / LineBytes);

    [MethodImpl(MethodImplOptions.AggressiveInlining)]
    public static int Line(ulong hash, int lines) => (int)(((hash >> 32) * (ulong)lines) >> 32);
}
