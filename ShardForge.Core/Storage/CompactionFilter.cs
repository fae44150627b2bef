using System.Buffers;

namespace ShardForge.Storage;

/// <summary>
/// Creates compaction filters, with which an engine's owner drops obsolete entries while a compaction rewrites them (R28: MVCC versions
/// below the history limit).
/// </summary>
/// <remarks>
/// Set through <see cref="StorageEngineContext.CompactionFilter"/>. Only the LSM engine's compactions use filters; memtable flushes and
/// trivial moves do not.
/// <para><b>Durability.</b> A filter may base its decisions only on the engine's last durable state, which
/// <see cref="CompactionScope.TryGetDurable"/> reads. A history limit that is only in memory could be lost in a crash, while the versions
/// dropped because of it would stay lost.</para>
/// <para><b>Snapshots.</b> The filter sees only entries that are visible to every open snapshot; other entries are kept. No filter runs
/// while a snapshot is open that is older than the state the filter read, because that reader relies on an older limit.</para>
/// Threads: <see cref="Begin"/> is called on background workers, possibly concurrently.
/// </remarks>
internal interface ICompactionFilterSource
{
    /// <summary>Creates the filter for one compaction or subcompaction.</summary>
    /// <param name="scope">The compaction's key range and access to the durable state. Valid only during the call.</param>
    /// <returns>A filter that one thread calls in key order, or null if nothing is to be dropped.</returns>
    ICompactionFilter? Begin(CompactionScope scope);
}

/// <summary>Decides which entries of one compaction are dropped.</summary>
internal interface ICompactionFilter
{
    /// <summary>
    /// Called in key order for each value that the compaction would keep. The engine handles tombstones and range tombstones itself.
    /// </summary>
    /// <remarks>
    /// The versions of a key (entries with the same bytes before the version suffix) arrive newest first, and a reader that sees one of
    /// them also sees those passed before it. The filter may not see all versions: newer ones may be in higher levels, older ones in deeper
    /// levels.
    /// </remarks>
    /// <param name="key">The full key, including the version suffix. Key and value are valid only during the call.</param>
    /// <param name="value">The stored value, including any header that the owner writes.</param>
    /// <param name="isBottom">True if no deeper level holds a version of the key. The owner's own tombstone then hides nothing and can be
    /// dropped.</param>
    CompactionVerdict Decide(ReadOnlySpan<byte> key, ReadOnlySpan<byte> value, bool isBottom);
}

/// <summary>A compaction filter's decision about one entry.</summary>
internal enum CompactionVerdict
{
    Keep,

    /// <summary>
    /// Drops the entry. If a deeper level may hold a version of the key, a tombstone for this exact key is written so that an older value
    /// cannot reappear.
    /// </summary>
    Drop,

    /// <summary>
    /// Drops the entry without a tombstone. The owner guarantees that this exact key, including its suffix, was written only once.
    /// </summary>
    DropUnique,
}

/// <summary>Gives the filter of a compaction read access to the durable state.</summary>
internal sealed class CompactionScope(CompactionScope.DurableRead tryGetDurable)
{
    /// <summary>Reads a key from the SSTables that the manifest lists.</summary>
    public delegate bool DurableRead(ReadOnlySpan<byte> key, IBufferWriter<byte> value);

    /// <summary>Reads a value from the engine's last durable state, which would survive a power failure now.</summary>
    public bool TryGetDurable(ReadOnlySpan<byte> key, IBufferWriter<byte> value) => tryGetDurable(key, value);
}
