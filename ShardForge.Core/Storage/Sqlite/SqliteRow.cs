using ShardForge.Common;

namespace ShardForge.Storage.Sqlite;

/// <summary>
/// Computes and verifies row checksums. SQLite has none of its own, so a flipped bit would otherwise be returned as data.
/// </summary>
/// <remarks>
/// <code>
/// c | CRC-32C of key 32 bits | CRC-32C of key length, key and value 32 bits |      one 64-bit integer
/// </code>
/// The upper half can be verified without reading the value, and is used to trust an absent key. A search that a corrupt key misled ends
/// next to that key, so both neighbors are verified before a key is reported as absent.
/// </remarks>
internal static class SqliteRow
{
    public static long Checksum(ReadOnlySpan<byte> key, ReadOnlySpan<byte> value) =>
        (long)(((ulong)Crc32C.Compute(key) << 32) | Crc32C.Append(Crc32C.Append(Crc32C.Append(0, (uint)key.Length), key), value));

    public static void CheckKey(string path, ReadOnlySpan<byte> key, long checksum)
    {
        uint stored = (uint)((ulong)checksum >> 32), computed = Crc32C.Compute(key);
        if (stored != computed)
            throw Damaged(path, key, "key", stored, computed);
    }

    public static void Check(string path, ReadOnlySpan<byte> key, ReadOnlySpan<byte> value, long checksum)
    {
        CheckKey(path, key, checksum);
        uint stored = (uint)checksum, computed = (uint)Checksum(key, value);
        if (stored != computed)
            throw Damaged(path, key, "row", stored, computed);
    }

    private static CorruptionException Damaged(string path, ReadOnlySpan<byte> key, string what, uint stored, uint computed) =>
        new(
            path, 0, $"CRC-32C of the {what} at key {Convert.ToHexString(key[..Math.Min(key.Length, 16)])} ({key.Length:N0} bytes; where "
            + $"in the file SQLite does not say) stored {stored:x8}, computed {computed:x8}.");
}
