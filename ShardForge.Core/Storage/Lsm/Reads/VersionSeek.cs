using System.Buffers;
using ShardForge.Storage.Lsm.Memtables;
using ShardForge.Storage.Lsm.Table;

namespace ShardForge.Storage.Lsm.Reads;

/// <summary>What the point read of a version found.</summary>
internal enum VersionRead
{
    NotHere,
    Found,

    /// <summary>A delete, a range tombstone or a snapshot is in the way: only a merge of all places can tell.</summary>
    NeedsMerge,
}

/// <summary>Looks in one place for the first entry at or after a key that is of its group. Inside an epoch.</summary>
/// <param name="sequence">What is seen.</param>
/// <param name="suffix">Gets that of the entry; as long as the engine's suffixes are.</param>
/// <param name="value">Gets that of the entry.</param>
internal readonly ref struct VersionSeek(ulong sequence, Span<byte> suffix, IBufferWriter<byte> value)
{
    private readonly Span<byte> _suffix = suffix;

    public int SuffixBytes => _suffix.Length;

    public ulong Trailer => EntryTrailer.Visible(sequence);

    public VersionRead In(Memtable memtable, ReadOnlySpan<byte> key)
    {
        ReadOnlySpan<byte> from = key;
        while (memtable.TrySeek(from, Trailer, out ReadOnlySpan<byte> found, out ulong trailer, out ReadOnlySpan<byte> bytes)
            && KeyGroup.Same(found, key, SuffixBytes))
        {
            if (EntryTrailer.Sequence(trailer) > sequence)
            {
                // Another version, written after the snapshot: on to what the snapshot sees of it, or to the next one.
                from = found;
                continue;
            }

            if (EntryTrailer.Kind(trailer) != EntryKind.Put)
                return VersionRead.NeedsMerge;
            found[^SuffixBytes..].CopyTo(_suffix);
            value.Write(bytes);
            return VersionRead.Found;
        }

        return VersionRead.NotHere;
    }

    /// <summary><paramref name="block"/>: what <see cref="TableReader.FindBlock"/> says of the key.</summary>
    public VersionRead In(TableReader table, int block, ReadOnlySpan<byte> key, ulong hash)
    {
        TableHit hit = default;
        try
        {
            if (!table.TrySeek(block, key, hash, Trailer, nextBlock: true, ref hit) || !hit.Found.IsInGroup(key, SuffixBytes))
                return VersionRead.NotHere;

            // A version that the snapshot does not see lies in between, or a delete: rare enough for the merge.
            if (EntryTrailer.Sequence(hit.Found.Trailer) > sequence || EntryTrailer.Kind(hit.Found.Trailer) != EntryKind.Put)
                return VersionRead.NeedsMerge;
            hit.Found.CopySuffix(_suffix);
            value.Write(hit.Found.Value);
            return VersionRead.Found;
        }
        finally
        {
            hit.Release();
        }
    }
}
