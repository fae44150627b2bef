namespace ShardForge.Storage.Lsm.Memtables;

/// <summary>A memtable: the most recent writes, sorted in native memory, with their range tombstones.</summary>
/// <remarks>
/// Built from <see cref="NativeChunkPool"/> → <see cref="Arena"/> → <see cref="SkipBlock"/> → <see cref="SkipList"/> →
/// <see cref="MemtableCursor"/>, and <see cref="MemtableTombstones"/>. There is one writer, under the engine's write latch. Readers take no
/// lock and skip entries whose sequence numbers are not yet visible. The memtable is reference-counted and the last release frees its
/// memory, so a reader that holds a reference never sees freed memory.
/// </remarks>
[System.Diagnostics.CodeAnalysis.SuppressMessage("Design", "CA1001", Justification = "Counted: the last release frees the arena.")]
internal sealed unsafe class Memtable
{
    private readonly Arena _arena;
    private readonly SkipList _entries;
    private readonly MemtableTombstones _tombstones = new();
    private int _references = 1;
    private long _entryCount;

    /// <param name="pool">The source of native memory.</param>
    /// <param name="logNumber">The number of the write-ahead log that holds the same writes, or 0 if there is none.</param>
    public Memtable(NativeChunkPool pool, ulong logNumber)
    {
        _arena = new Arena(pool);
        _entries = new SkipList(_arena);
        LogNumber = logNumber;
    }

    public ulong LogNumber { get; }

    /// <summary>Memory held, in bytes.</summary>
    public long Bytes => _arena.AllocatedBytes + _tombstones.Bytes;

    /// <summary>The bytes used by entries and range tombstones. Only the writer may read this.</summary>
    public long UsedBytes => _arena.UsedBytes + _tombstones.Bytes;

    /// <summary>The number of operations applied, including range tombstones.</summary>
    public long EntryCount => Volatile.Read(ref _entryCount);

    public bool IsEmpty => EntryCount == 0;

    /// <summary>Sequence number of the last operation; 0 while it is empty.</summary>
    public ulong LastSequence { get; private set; }

    public bool HasTombstones => _tombstones.Count > 0;

    public RangeTombstoneSet Tombstones => _tombstones.Get();

    /// <summary>Builds one unchained set of all range tombstones, for iterating over them.</summary>
    public RangeTombstoneSet GetWholeTombstones() => _tombstones.GetWhole();

    /// <summary>
    /// Applies an encoded batch. The operations get consecutive sequence numbers starting at <paramref name="sequence"/>.
    /// </summary>
    /// <returns>The number of operations.</returns>
    public int Apply(ReadOnlySpan<byte> encoded, ulong sequence)
    {
        Invariant.Check(sequence > LastSequence);
        int count = 0;
        StorageBatchReader reader = new(encoded);
        while (reader.MoveNext())
        {
            ulong own = sequence + (ulong)count++;
            switch (reader.Kind)
            {
                case StorageOperationKind.Put:
                    _entries.Insert(reader.Key, EntryTrailer.Of(own, EntryKind.Put), reader.Value);
                    break;
                case StorageOperationKind.Delete:
                    _entries.Insert(reader.Key, EntryTrailer.Of(own, EntryKind.Delete), []);
                    break;
                default:
                    _tombstones.Add(new RangeTombstone(reader.Key.ToArray(), reader.Value.ToArray(), own));
                    break;
            }

            LastSequence = own;
        }

        Volatile.Write(ref _entryCount, _entryCount + count);
        return count;
    }

    /// <summary>
    /// Finds the first entry at or after (key, trailer). The spans are valid while the caller holds a reference to the memtable.
    /// </summary>
    public bool TrySeek(
        ReadOnlySpan<byte> key, ulong trailer, out ReadOnlySpan<byte> foundKey, out ulong foundTrailer, out ReadOnlySpan<byte> value)
    {
        byte* node = _entries.FindAtOrAfter(key, trailer);
        if (node == null)
        {
            foundKey = value = default;
            foundTrailer = 0;
            return false;
        }

        foundKey = SkipBlock.Key(node);
        foundTrailer = SkipBlock.Trailer(node);
        value = SkipBlock.Value(node);
        return true;
    }

    /// <summary>Creates a cursor over the entries. The caller must hold a reference to the memtable while it uses the cursor.</summary>
    public MemtableCursor NewCursor() => new(_entries);

    public bool TryAddReference() => ReferenceCount.TryAdd(ref _references);

    public void Release()
    {
        int left = Interlocked.Decrement(ref _references);
        Invariant.Require(left >= 0);
        if (left == 0)
            _arena.Dispose();
    }
}
