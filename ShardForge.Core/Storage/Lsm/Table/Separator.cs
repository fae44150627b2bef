namespace ShardForge.Storage.Lsm.Table;

/// <summary>Computes separators: short keys that an SSTable's index stores between two data blocks.</summary>
internal static class Separator
{
    /// <summary>
    /// Returns a short key at or above <paramref name="last"/> and below <paramref name="next"/>. For "apple" and "cherry" it returns "c".
    /// </summary>
    public static ReadOnlySpan<byte> Between(ReadOnlySpan<byte> last, ReadOnlySpan<byte> next)
    {
        Invariant.Check(last.SequenceCompareTo(next) < 0);
        int common = last.CommonPrefixLength(next);
        if (common == last.Length)
            return last;

        // The next key's prefix up to the first differing byte is above the last key, and below the next key if that is longer.
        if (common + 1 < next.Length)
            return next[..(common + 1)];
        if (last[common] + 1 < next[common] && common + 1 < last.Length)
        {
            byte[] shorter = last[..(common + 1)].ToArray();
            shorter[common]++;
            return shorter;
        }

        return last;
    }
}
