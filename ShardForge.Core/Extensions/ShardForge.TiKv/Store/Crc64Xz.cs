namespace ShardForge.TiKv.Store;

/// <summary>CRC-64/XZ, the checksum of TiKV. <c>System.IO.Hashing.Crc64</c> has the same polynomial, but another bit order.</summary>
internal static class Crc64Xz
{
    private const ulong ReversedPolynomial = 0xC96C5795D7870F42;

    private static readonly ulong[] s_table = [.. Enumerable.Range(0, 256).Select(static number => Divide((ulong)number))];

    /// <summary>Extends the checksum of earlier bytes, which is 0 if there are none.</summary>
    public static ulong Append(ulong checksum, ReadOnlySpan<byte> bytes)
    {
        ulong state = ~checksum;
        foreach (byte next in bytes)
            state = s_table[(byte)(state ^ next)] ^ (state >> 8);
        return ~state;
    }

    private static ulong Divide(ulong remainder)
    {
        for (int bit = 0; bit < 8; bit++)
            remainder = (remainder >> 1) ^ ((remainder & 1) * ReversedPolynomial);
        return remainder;
    }
}
