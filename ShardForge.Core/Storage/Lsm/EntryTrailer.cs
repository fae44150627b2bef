using ShardForge.Common;

namespace ShardForge.Storage.Lsm;

/// <summary>The kind of an internal entry. The numeric values are stored on disk.</summary>
/// <remarks>
/// The values 3 (merge operand), 4 (value with expiry) and 5 (reference to a separately stored value) are reserved. A reader rejects
/// unknown kinds.
/// </remarks>
internal enum EntryKind : byte
{
    Delete = 0,
    Put = 1,

    /// <summary>A range tombstone: the key is its start and the value its exclusive end. Occurs only in range-tombstone blocks.</summary>
    RangeDelete = 2,
}

/// <summary>
/// The eight bytes after a key: sequence number &lt;&lt; 8 | kind. Entries are ordered by key ascending, then by trailer descending (newest
/// first).
/// </summary>
/// <remarks>
/// The first write has sequence number 1; 0 marks a bottommost entry that every reader sees. The trailer 0 is never written, so a seek to
/// (key, 0) lands after all entries of the key, and a seek to (key, <see cref="Newest"/>) before them.
/// </remarks>
internal static class EntryTrailer
{
    public const ulong Newest = ulong.MaxValue, Oldest = 0;
    public const ulong SequenceMax = (1UL << 56) - 1;

    public static ulong Of(ulong sequence, EntryKind kind) => (sequence << 8) | (byte)kind;

    /// <summary>The trailer to seek to in order to find the newest entry visible at <paramref name="sequence"/>.</summary>
    public static ulong Visible(ulong sequence) => (sequence << 8) | 0xFF;

    public static ulong Sequence(ulong trailer) => trailer >> 8;

    public static EntryKind Kind(ulong trailer) => (EntryKind)(byte)trailer;

    public static int Compare(ReadOnlySpan<byte> key, ulong trailer, ReadOnlySpan<byte> otherKey, ulong otherTrailer)
    {
        int order = ShortBytes.Compare(key, otherKey);
        return order != 0 ? order : otherTrailer.CompareTo(trailer);
    }
}
