using System.Buffers;
using ShardForge.Storage.Lsm.Memtables;
using ShardForge.Storage.Lsm.Table;

namespace ShardForge.Storage.Lsm.Reads;

/// <summary>The result of a versioned point lookup in one memtable or SSTable.</summary>
internal enum LsmVersionRead
{
    NotHere,
    Found,

    /// <summary>
    /// A tombstone, a range tombstone or an entry newer than the snapshot is in the way. The caller must fall back to a merging iterator.
    /// </summary>
    NeedsMerge,

    /// <summary>The answer is in a block that has not been read yet (<see cref="DeferredReads"/>).</summary>
    Deferred,
}

/// <summary>
/// A versioned point lookup: searches one memtable or SSTable for the first version at or after a key. The caller is in a read epoch.
/// </summary>
/// <param name="sequence">The highest visible sequence number.</param>
/// <param name="suffix">Receives the version suffix of the entry found. Its length is the engine's suffix length.</param>
/// <param name="value">Receives the value of the entry found.</param>
internal readonly ref struct VersionSeek(ulong sequence, Span<byte> suffix, IBufferWriter<byte> value)
{
    private readonly Span<byte> _suffix = suffix;

    public int SuffixBytes => _suffix.Length;

    public ulong Trailer => EntryTrailer.Visible(sequence);

    public LsmVersionRead In(Memtable memtable, ReadOnlySpan<byte> key)
    {
        ReadOnlySpan<byte> from = key;
        while (memtable.TrySeek(from, Trailer, out ReadOnlySpan<byte> found, out ulong trailer, out ReadOnlySpan<byte> bytes)
            && KeyGroup.Same(found, key, SuffixBytes))
        {
            if (EntryTrailer.Sequence(trailer) > sequence)
            {
                // This entry was written after the snapshot. Seek to a visible entry of the same version, or to the next version.
                from = found;
                continue;
            }

            if (EntryTrailer.Kind(trailer) != EntryKind.Put)
                return LsmVersionRead.NeedsMerge;
            found[^SuffixBytes..].CopyTo(_suffix);
            value.Write(bytes);
            return LsmVersionRead.Found;
        }

        return LsmVersionRead.NotHere;
    }

    /// <summary>Searches an SSTable. <paramref name="block"/> is the result of <see cref="BlockIndex.Peek"/> for the key.</summary>
    public LsmVersionRead In(TableReader table, int block, ReadOnlySpan<byte> key, ulong hash)
    {
        TableHit hit = default;
        try
        {
            if (!table.TrySeek(block, key, hash, Trailer, nextBlock: true, ref hit) || !hit.Found.IsInGroup(key, SuffixBytes))
                return hit.IsDeferred ? LsmVersionRead.Deferred : LsmVersionRead.NotHere;

            // An entry newer than the snapshot, or a tombstone, is rare enough to leave to the general path.
            if (EntryTrailer.Sequence(hit.Found.Trailer) > sequence || EntryTrailer.Kind(hit.Found.Trailer) != EntryKind.Put)
                return LsmVersionRead.NeedsMerge;
            hit.Found.CopySuffix(_suffix);
            value.Write(hit.Found.Value);
            return LsmVersionRead.Found;
        }
        finally
        {
            hit.Release();
        }
    }
}
