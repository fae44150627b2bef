using System.IO.Hashing;
using System.Runtime.CompilerServices;
using ShardForge.Replication.Protocol;

namespace ShardForge.Sql.Ddl.SchemaChanges;

/// <summary>A Bloom filter of the keys that a copy has written, so that it looks for duplicates of only a few in the shards.</summary>
/// <remarks>It has a fixed size, and suspects more of the keys as it fills.</remarks>
internal sealed class WrittenKeys(int wordCount)
{
    private readonly ulong[] _words = new ulong[Math.Max(1, wordCount)];

    public long Bytes => (long)sizeof(ulong) * _words.Length;

    /// <summary>Adds all keys of a buffer, and returns the positions of those that may have been added before.</summary>
    [MethodImpl(MethodImplOptions.AggressiveOptimization)]
    public List<int> Add(WriteRun entries)
    {
        List<int> suspects = [];
        for (int i = 0; i < entries.Length; i++)
        {
            ulong hash = XxHash3.HashToUInt64(entries.KeyAt(i));
            ulong bits = (1UL << (int)(hash & 63)) | (1UL << (int)((hash >> 6) & 63)) | (1UL << (int)((hash >> 12) & 63));
            ref ulong word = ref _words[((hash >> 32) * (ulong)_words.Length) >> 32];
            if ((word & bits) == bits)
                suspects.Add(i);
            word |= bits;
        }

        return suspects;
    }
}
