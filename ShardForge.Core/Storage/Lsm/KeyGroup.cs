namespace ShardForge.Storage.Lsm;

/// <summary>
/// A key group is the set of MVCC versions of one key: keys of equal length that differ only in the version suffix. Without a suffix, every
/// key is its own group.
/// </summary>
/// <remarks>
/// A group never spans two SSTables of a level and is compacted as a whole. A newer entry of a group is therefore never in an older level,
/// which lets a point read stop at the first match (R26). The engine guarantees this order by sequence number. The caller must ensure that
/// the newest version is also the newest entry: it writes the versions of a key in ascending order, and the parts before the suffix are
/// prefix-free (as an escaped key with its terminator is).
/// </remarks>
internal static class KeyGroup
{
    /// <summary>Returns the key without its version suffix. Bloom filters hash these bytes.</summary>
    public static ReadOnlySpan<byte> Of(ReadOnlySpan<byte> key, int suffixBytes) => key.Length > suffixBytes ? key[..^suffixBytes] : key;

    public static bool Same(ReadOnlySpan<byte> left, ReadOnlySpan<byte> right, int suffixBytes) =>
        left.Length == right.Length && Of(left, suffixBytes).SequenceEqual(Of(right, suffixBytes));

    /// <summary>A bound at or below every key of the group.</summary>
    public static byte[] Start(ReadOnlySpan<byte> key, int suffixBytes) => Of(key, suffixBytes).ToArray();

    /// <summary>Returns a bound that sorts after all versions of the given key.</summary>
    public static byte[] End(ReadOnlySpan<byte> key, int suffixBytes)
    {
        ReadOnlySpan<byte> group = Of(key, suffixBytes);
        byte[] end;
        if (suffixBytes == 0 || key.Length <= suffixBytes)
        {
            end = new byte[key.Length + 1];
            key.CopyTo(end);
            return end;
        }

        // The highest suffix plus one more byte sorts after every version of the key.
        end = new byte[key.Length + 1];
        group.CopyTo(end);
        end.AsSpan(group.Length).Fill(0xFF);
        return end;
    }
}
