using ShardForge.Sql.Syntax;
using ShardForge.Sql.Types;
using ShardForge.Sql.Types.Functions;

namespace ShardForge.Sql.Rows.Partitions;

/// <summary>
/// Hashes partition keys to the same values as PostgreSQL on a little-endian machine. A dump lists the rows of each partition, so it would
/// not restore otherwise.
/// </summary>
internal static class PartitionHash
{
    private const long Seed = 0x7A5B22367996DCFD;
    private const ulong Mixer = 0x49A0F4DD15E5A8E3;

    public static ulong Of(Func<SqlValue, long>[] functions, ReadOnlySpan<SqlValue> key)
    {
        ulong hash = 0;
        for (int i = 0; i < key.Length; i++)
        {
            if (!key[i].IsNull)
                hash ^= unchecked((ulong)functions[i](key[i]) + Mixer + (hash << 54) + (hash >> 7));
        }

        return hash;
    }

    /// <exception cref="SqlException">0A000: PostgreSQL's hash of the type is not implemented.</exception>
    public static Func<SqlValue, long> For(SqlType type) => HashFunctions.Find(type) is { } hash
        ? value => hash(value, Seed) : throw SqlException.NotSupported($"Hash partitioning by type {type}");
}
