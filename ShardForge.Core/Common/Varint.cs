using System.Runtime.CompilerServices;

namespace ShardForge.Common;

/// <summary>
/// Variable-length unsigned integers (LEB128): seven bits per byte, low bits first, with the high bit set on all but the last byte.
/// </summary>
internal static class Varint
{
    public const int Bytes32Max = 5, Bytes64Max = 10;

    [MethodImpl(MethodImplOptions.AggressiveInlining)]
    public static int Write(Span<byte> target, uint number)
    {
        if (number >= 0x80)
            return Write(target, (ulong)number);
        target[0] = (byte)number;
        return 1;
    }

    public static int Write(Span<byte> target, ulong number)
    {
        int at = 0;
        while (number >= 0x80)
        {
            target[at++] = (byte)(number | 0x80);
            number >>= 7;
        }

        target[at++] = (byte)number;
        return at;
    }

    public static int Length(ulong number) => number == 0 ? 1 : (70 - System.Numerics.BitOperations.LeadingZeroCount(number)) / 7;

    /// <summary>Reads a number. Returns false if the input is truncated or the number does not fit.</summary>
    [MethodImpl(MethodImplOptions.AggressiveInlining)]
    public static bool TryRead(ReadOnlySpan<byte> source, out uint number, out int bytes)
    {
        if (source is [< 0x80 and byte only, ..])
        {
            (number, bytes) = (only, 1);
            return true;
        }

        bool read = TryRead(source, out ulong wide, out int wideBytes) && wide <= uint.MaxValue;
        bytes = wideBytes;
        number = read ? (uint)wide : 0;
        return read;
    }

    /// <summary>Reads a number. Returns false if the input is truncated or the number does not fit.</summary>
    public static bool TryRead(ReadOnlySpan<byte> source, out ulong number, out int bytes)
    {
        number = 0;
        for (bytes = 0; bytes < source.Length && bytes < Bytes64Max; bytes++)
        {
            byte group = source[bytes];
            if (bytes == Bytes64Max - 1 && group > 1)
                return false;
            number |= (ulong)(group & 0x7F) << (7 * bytes);
            if (group < 0x80)
            {
                bytes++;
                return true;
            }
        }

        return false;
    }
}
