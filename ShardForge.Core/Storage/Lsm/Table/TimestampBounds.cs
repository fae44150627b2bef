using System.Buffers.Binary;
using ShardForge.Common;

namespace ShardForge.Storage.Lsm.Table;

/// <summary>The bounds of the timestamps in a block, an index partition or an SSTable.</summary>
/// <remarks>
/// A key's timestamp is the complement of its version suffix, read as a big-endian number, since versions sort newest first. Tombstones
/// count like puts. A key without a suffix of eight bytes has every timestamp, so no scan skips it.
/// <para>The second newest timestamp is kept because compactions mix new versions into old blocks. A block with 10, 11 and 90 is then still
/// skipped by a scan for the commit at 50.</para>
/// <code>bounds | newest varint | newest minus second varint | second minus oldest varint |</code>
/// </remarks>
/// <param name="Oldest">The oldest timestamp.</param>
/// <param name="Second">The newest timestamp below <paramref name="Newest"/>, or that one if it is the only one.</param>
/// <param name="Newest">The newest timestamp.</param>
internal readonly record struct TimestampBounds(ulong Oldest, ulong Second, ulong Newest)
{
    public const int EncodedBytesMax = 3 * Varint.Bytes64Max;

    public static TimestampBounds All => new(0, ulong.MaxValue - 1, ulong.MaxValue);

    public static TimestampBounds None => new(ulong.MaxValue, 0, 0);

    public static TimestampBounds Of(ulong timestamp) => new(timestamp, timestamp, timestamp);

    public static TimestampBounds Of(ReadOnlySpan<byte> key, int suffixBytes) =>
        suffixBytes == sizeof(ulong) && key.Length > suffixBytes ? Of(~BinaryPrimitives.ReadUInt64BigEndian(key[^sizeof(ulong)..])) : All;

    /// <summary>Reads the bounds that follow the block handle in the value of an index entry.</summary>
    public static TimestampBounds Read(ReadOnlySpan<byte> value)
    {
        Take(ref value);
        Take(ref value);
        ulong newest = Take(ref value), gap = Take(ref value), spread = Take(ref value);
        if (gap > newest || spread > newest - gap)
            BlockView.ThrowMalformed();
        return new(newest - gap - spread, newest - gap, newest);
    }

    public TimestampBounds With(TimestampBounds other)
    {
        ulong oldest = Math.Min(Oldest, other.Oldest), newest = Math.Max(Newest, other.Newest);
        return new(oldest, oldest == newest ? newest : Math.Max(NewestBelow(newest), other.NewestBelow(newest)), newest);
    }

    /// <summary>Whether these bounds allow every timestamp that the others do.</summary>
    public bool Contains(TimestampBounds other) => With(other) == this;

    public bool Overlaps(TimestampWindow window) => window.Contains(Newest)
        || (Oldest == Second ? window.Contains(Oldest) : Oldest <= window.Newest && window.Oldest <= Second);

    public int Write(Span<byte> target)
    {
        Invariant.Check(Oldest <= Second && Second <= Newest);
        int at = Varint.Write(target, Newest);
        at += Varint.Write(target[at..], Newest - Second);
        return at + Varint.Write(target[at..], Second - Oldest);
    }

    private static ulong Take(ref ReadOnlySpan<byte> source)
    {
        if (!Varint.TryRead(source, out ulong number, out int bytes))
            BlockView.ThrowMalformed();
        source = source[bytes..];
        return number;
    }

    private ulong NewestBelow(ulong timestamp) => Newest < timestamp ? Newest : Second < timestamp ? Second : 0;
}
