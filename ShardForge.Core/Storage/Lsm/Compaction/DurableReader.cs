using System.Buffers;
using ShardForge.Storage.Lsm.Manifest;
using ShardForge.Storage.Lsm.Reads;

namespace ShardForge.Storage.Lsm.Compaction;

/// <summary>
/// Looks up keys in a version's SSTables only, which is the state that would survive a power failure. The caller holds a reference to the
/// version.
/// </summary>
internal sealed class DurableReader(LsmVersion version)
{
    /// <summary>The highest sequence number found so far. A snapshot below it sees older data than this reader did.</summary>
    public ulong NewestSequence { get; private set; }

    public bool TryGet(ReadOnlySpan<byte> key, IBufferWriter<byte> value)
    {
        List<EntryCursor> cursors = [];
        ReadState.AddTableCursors(cursors, version.Levels, fillCache: true);
        using MergeCursor entries = new(cursors.ToArray());
        entries.Seek(key, EntryTrailer.Newest);
        if (!entries.IsValid || !entries.Key.SequenceEqual(key))
            return false;
        ulong sequence = EntryTrailer.Sequence(entries.Trailer);
        NewestSequence = Math.Max(NewestSequence, sequence);
        if (EntryTrailer.Kind(entries.Trailer) != EntryKind.Put || version.Tombstones.NewestOver(key, EntryTrailer.SequenceMax) > sequence)
            return false;
        value.Write(entries.Value);
        return true;
    }
}
