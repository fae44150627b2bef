using System.Numerics;
using System.Runtime.InteropServices;
using ShardForge.Common;
using ShardForge.Storage.Lsm.Cold;
using ShardForge.Storage.Lsm.Manifest;
using ShardForge.Storage.Lsm.Reads;

namespace ShardForge.Storage.Lsm.Table;

/// <summary>An open SSTable, which reads its data blocks, index partitions and filter pages through the block cache.</summary>
/// <remarks>
/// Thread-safe. Every reader is in an epoch or holds a version that contains the SSTable, so it cannot be disposed during a read.
/// </remarks>
internal sealed unsafe class TableReader : IDisposable
{
    /// <summary>The buffer for point reads that miss the cache. A cursor has its own.</summary>
    [ThreadStatic]
    private static ReadBuffer? s_threadBuffer;

    private volatile IFile _file;
    private readonly long _fileBytes;
    private readonly BlockCache _cache;
    private readonly LsmCounters _counters;
    private readonly ulong _tableId, _sequenceBase;
    private PagedFilter? _pagedFilter;
    private TableFilter? _filter;       // only in format 2
    private int _tagRoom, _suffixBytes;
    private long _dataEndOffset;
    private BlockIndex? _index;

    private TableReader(IFile file, long fileBytes, TableFooter footer, ulong ingestedAt, BlockCache cache, LsmCounters counters)
    {
        _file = file;
        _fileBytes = fileBytes;
        _tableId = footer.TableId;
        _sequenceBase = LsmFiles.IsExternalTableId(footer.TableId) ? EntryTrailer.Of(ingestedAt, EntryKind.Delete) : 0;
        _cache = cache;
        _counters = counters;
    }

    ~TableReader()
    {
        try
        {
            FreeMemory();
        }
        catch (Exception)
        {
            // The constructor may have failed halfway, or the heap is full. A leak is better than the end of the process.
        }
    }

    public string Path => _file.Path;

    /// <summary>The file that blocks are read from now; see <see cref="ReplaceFile"/>.</summary>
    public IFile File => _file;

    /// <summary>
    /// The SSTable in the manifest, or null if this one is not part of an engine. Only the former is read asynchronously.
    /// </summary>
    public TableFile? Owner { get; set; }

    public TableProperties Properties { get; private set; } = new();

    /// <summary>The SSTable's range tombstones, as the fragments that were written.</summary>
    public RangeTombstone[] Tombstones { get; private set; } = [];

    /// <summary>The number of data blocks.</summary>
    public int BlockCount => _index!.BlockCount;

    public BlockIndex Index => _index!;

    /// <summary>The bounds of the timestamps of all entries.</summary>
    public TimestampBounds Timestamps => Properties.Timestamps;

    /// <summary>Returns where a data block starts in the file. For <see cref="BlockCount"/>, that is the end of the data.</summary>
    public long OffsetOf(int block)
    {
        using PinScope scope = new();
        return block < BlockCount ? _index!.Handle(block, ref scope.Pin).Offset : _dataEndOffset;
    }

    /// <summary>Returns a copy of a key at or above all keys of a block, and below those of the next.</summary>
    public ReadOnlySpan<byte> SeparatorOf(int block)
    {
        using PinScope scope = new();
        return _index!.Separator(block, ref scope.Pin).ToArray();
    }

    /// <summary>Opens an SSTable. Takes ownership of <paramref name="file"/>, even on failure.</summary>
    /// <param name="file">The SSTable's file.</param>
    /// <param name="fileBytes">The file's length.</param>
    /// <param name="ingestedAt">For an ingested SSTable, the sequence number of its entries, which are stored with 0.</param>
    /// <param name="cache">The block cache.</param>
    /// <param name="counters">The engine's counters.</param>
    public static TableReader Open(IFile file, long fileBytes, ulong ingestedAt, BlockCache cache, LsmCounters counters)
    {
        TableReader? table = null;
        try
        {
            TableFooter footer = TableFormat.ReadFooter(file, fileBytes);
            table = new TableReader(file, fileBytes, footer, ingestedAt, cache, counters);
            table.Load(footer);
            return table;
        }
        catch (InvalidDataException error)
        {
            throw new CorruptionException(file.Path, 0, error.Message, error);
        }
        finally
        {
            if (table is null || table._index is null)
            {
                table?.FreeMemory();
                file.Dispose();
            }
        }
    }

    /// <summary>Prefetches the cache line that <see cref="MayContain"/> reads.</summary>
    public void PrefetchFilter(ulong hash)
    {
        _pagedFilter?.PrefetchLine(hash);
        _filter?.PrefetchLine(hash);
    }

    /// <summary>Probes the Bloom filter. Returns false if the SSTable has no key with this hash.</summary>
    /// <remarks>The caller is in a read epoch. Like the first read of an SSTable, the call may block to read the filter.</remarks>
    public bool MayContain(ulong hash)
    {
        if (_pagedFilter is { } pages)
            return pages.MayContain(hash);
        if (_filter is not { } filter)
            return true;

        // A cold SSTable has its filter in the local stub, and a lookup without it would go to the object store.
        if (filter.IsAbsent && (ColdFile.Of(_file) is not null || filter.IsWorthLoading()))
            LoadFilter(isNeeded: true);
        return filter.MayContain(hash);
    }

    /// <summary>
    /// Finds the first entry of the key's group at or after (key, trailer). The result may belong to another group, which the caller must
    /// check. The caller is in a read epoch, and the hit is valid only within it.
    /// </summary>
    /// <param name="block">The result of <see cref="BlockIndex.Peek"/> for the key.</param>
    /// <param name="key">The key to find.</param>
    /// <param name="hash">The Bloom filter hash of the key.</param>
    /// <param name="trailer">See <see cref="EntryTrailer.Visible"/>.</param>
    /// <param name="nextBlock">Whether to continue in the next block, where an older version of the key may be.</param>
    /// <param name="hit">Receives the entry. The caller must release it in every case.</param>
    public bool TrySeek(int block, ReadOnlySpan<byte> key, ulong hash, ulong trailer, bool nextBlock, ref TableHit hit)
    {
        PartitionPin partition = default;
        try
        {
            if (block == BlockIndex.Unknown)
                block = _index!.Find(key, trailer, ref partition, mayDefer: true);
            hit.IsDeferred = block == BlockIndex.Unknown;
            bool isFound = false;
            for (int end = Math.Min(BlockCount, nextBlock ? block + 2 : block + 1); block < end && !isFound && !hit.IsDeferred; block++)
            {
                isFound = TrySeekBlock(block, key, hash, trailer, ref partition, ref hit);
                if (!isFound)
                    hit.Release();
            }

            // The lookup is counted again when it is repeated.
            if (hit.IsDeferred)
                _counters.CountReads(-1);
            else if (_pagedFilter is { IsWanted: false } filter && !(isFound && hit.Found.IsInGroup(key, _suffixBytes)))
                filter.IsWanted = true;
            return isFound;
        }
        catch (InvalidDataException error)
        {
            throw new CorruptionException(_file.Path, OffsetOf(Math.Max(block, 0)), error.Message, error);
        }
        finally
        {
            partition.Release();
        }
    }

    /// <summary>Pins a block so that it outlives the epoch, reading it from the file on a cache miss.</summary>
    /// <param name="number">The block's index.</param>
    /// <param name="fillCache">Whether to add the block to the cache.</param>
    /// <param name="buffer">The caller's read buffer.</param>
    /// <param name="partition">The caller's index partition.</param>
    /// <param name="window">The timestamps that the caller wants, or null for all. Blocks without them are not read ahead.</param>
    public BlockPin Pin(int number, bool fillCache, ReadBuffer buffer, ref PartitionPin partition, TimestampWindow? window = null)
    {
        nint* cell = _index!.Cell(number, ref partition);
        using ReadEpoch epoch = ReadEpoch.Enter();
        CachedBlock* block = BlockCache.Find(cell);
        if (block != null)
        {
            _counters.CountHit();
            return Pin(block, isLoose: false);
        }

        BlockHandle handle = _index.Handle(number, ref partition);
        long endOffset = _dataEndOffset;
        if (window is { } wanted && buffer.Lacks(handle))
            endOffset = EndOf(_index.Handle(_index.LastIn(number, wanted, ref partition), ref partition));
        block = Admit(number, handle, Read(handle, buffer, endOffset), fillCache, ref partition, out bool isLoose);
        return Pin(block, isLoose);
    }

    /// <summary>Pins an index partition or a filter page, reading it on a cache miss. A cold SSTable has both in its stub.</summary>
    /// <param name="cell">The block's cell.</param>
    /// <param name="handle">The block's location.</param>
    /// <param name="partitionBlocks">The number of data blocks that the partition lists, or 0 for a filter page.</param>
    /// <param name="mayDefer">Whether the read may be deferred (<see cref="DeferredReads"/>). The pin is then empty.</param>
    public BlockPin PinMetadata(nint* cell, BlockHandle handle, int partitionBlocks, bool mayDefer)
    {
        using ReadEpoch epoch = ReadEpoch.Enter();
        CachedBlock* block = BlockCache.Find(cell);
        if (block != null)
            return Pin(block, isLoose: false);
        ReadBuffer buffer = s_threadBuffer ??= new ReadBuffer();
        try
        {
            StoredBlock stored;
            if (!mayDefer || Owner is null || DeferredReads.Current is not { } deferred)
                stored = buffer.Read(_file, _tableId, handle, endOffset: 0);
            else if (!TryReadOrDefer(deferred, handle, buffer, out stored))
                return default;
            block = _cache.Insert(cell, DecodeMetadata(stored, handle, partitionBlocks), out bool isLoose, isMetadata: true);
            return Pin(block, isLoose);
        }
        finally
        {
            buffer.Forget();
        }
    }

    /// <inheritdoc cref="BlockIndex.NextIn"/>
    public int NextBlockIn(int block, TimestampWindow window, byte[]? end, ref PartitionPin pin) =>
        Timestamps.Overlaps(window) ? _index!.NextIn(block, window, end, ref pin) : BlockCount;

    public void CheckHandle(BlockHandle handle) => TableFormat.CheckHandle(Path, _fileBytes, handle);

    /// <summary>Returns whether a pinned block can be searched by its tags, building them if the block has been used before.</summary>
    public bool TryBuildTags(CachedBlock* block)
    {
        if (block->Uses > 0)
            BlockTags.BuildOnce(block, BlockView.Of(block), _suffixBytes);
        return BlockTags.IsBuilt(block);
    }

    /// <summary>Prefetches the cache lines at which a search in a block starts.</summary>
    public void PrefetchBlock(int number, ref PartitionPin partition)
    {
        if (number < BlockCount)
            PrefetchHead(BlockIn(_index!.Cell(number, ref partition)));
    }

    /// <summary>Prefetches a block's header and tags. Returns false if the block is not cached. The caller is in a read epoch.</summary>
    public bool TryPrefetchTags(int number)
    {
        CachedBlock* block = Peek(number);
        PrefetchHead(block);
        return block != null;
    }

    /// <summary>Prefetches the entry that a point read in a block will probably find. The caller is in a read epoch.</summary>
    public void PrefetchEntry(int number, ulong hash)
    {
        CachedBlock* block = Peek(number);
        if (block != null && BlockTags.IsBuilt(block))
            BlockTags.PrefetchEntry(block, hash);
    }

    /// <summary>
    /// Prefetches the start and the trailers of the block after a pinned one, assuming that both have the same layout. Does not dereference
    /// that block.
    /// </summary>
    /// <returns>The address difference between the two blocks, or 0 if the next one is not cached.</returns>
    public nint PrefetchNext(int number, CachedBlock* block, ref PartitionPin partition)
    {
        // Without an epoch, only the cells of the pinned partition may be read.
        if (number + 1 == BlockCount || _index!.SlotOf(number + 1) == 1)
            return 0;
        CachedBlock* next = BlockIn(_index.Cell(number + 1, ref partition));
        if (next == null)
            return 0;
        nint distance = (nint)next - (nint)block;
        Prefetch.Line(next);
        Prefetch.Lines(CachedBlock.Content(block) + distance, 3 * Prefetch.LineBytes);
        Prefetch.Lines(CachedBlock.Content(block) + block->TrailersAt + distance, 3 * Prefetch.LineBytes);
        return distance;
    }

    /// <summary>Returns true if the block's separator shows that all its keys are before the given key.</summary>
    public bool EndsBefore(int number, ReadOnlySpan<byte> key)
    {
        using PinScope scope = new();
        return _index!.Separator(number, ref scope.Pin).SequenceCompareTo(key) < 0;
    }

    /// <summary>
    /// Returns the first block that can hold an entry at or after (key, trailer), or <see cref="BlockCount"/> if there is none.
    /// </summary>
    public int FindBlock(ReadOnlySpan<byte> key, ulong trailer)
    {
        using PinScope scope = new();
        return _index!.Find(key, trailer, ref scope.Pin);
    }

    /// <summary>Verifies the checksum of every data block, without the block cache.</summary>
    public void VerifyChecksums(CancellationToken cancellationToken)
    {
        using ReadBuffer buffer = new();
        using PinScope scope = new();
        for (int number = 0; number < BlockCount; number++)
        {
            cancellationToken.ThrowIfCancellationRequested();
            buffer.Read(_file, _tableId, _index!.Handle(number, ref scope.Pin), _dataEndOffset);
        }
    }

    /// <summary>
    /// Switches to another file with the same bytes, when the SSTable moves to or from the object store. Cached blocks stay. The old file
    /// is closed once no blocking read uses it; an asynchronous read of it fails and is repeated.
    /// </summary>
    public void ReplaceFile(IFile file)
    {
        IFile old = _file;
        _file = file;
        ReadEpoch.Retire(new RetiredFile(old));
    }

    public void Dispose()
    {
        FreeMemory();
        _file.Dispose();
        GC.SuppressFinalize(this);
    }

    private bool TrySeekBlock(int number, ReadOnlySpan<byte> key, ulong hash, ulong trailer, ref PartitionPin partition, ref TableHit hit)
    {
        nint* cell = _index!.PeekCell(number);
        CachedBlock* block = cell == null ? null : BlockCache.Find(cell);
        BlockView view;
        if (block != null)
        {
            PrefetchHead(block);
            _counters.CountHit();
            view = BlockView.Of(block);
            BlockTags.BuildOnce(block, view, _suffixBytes);
        }
        else
        {
            ReadBuffer buffer = s_threadBuffer ??= new ReadBuffer();
            bool isLoose;
            try
            {
                block = ReadOrDefer(number, buffer, ref partition, out isLoose);
            }
            finally
            {
                buffer.Forget();
            }

            hit.IsDeferred = block == null;
            if (hit.IsDeferred)
                return false;
            if (isLoose)
                hit.Own(_cache, block);
            view = BlockView.Of(block);
        }

        return BlockTags.IsBuilt(block)
            ? BlockTags.Find(block, view, key, hash, trailer, _suffixBytes, ref hit.Found)
            : hit.Found.Find(view, key, trailer);
    }

    /// <summary>Returns a cached block, or null, without counting a hit.</summary>
    private CachedBlock* Peek(int number) => BlockIn(_index!.PeekCell(number));

    private static CachedBlock* BlockIn(nint* cell) =>
        cell != null && Volatile.Read(ref *cell) is var value && (value & 1) == 0 ? (CachedBlock*)value : null;

    private static long EndOf(BlockHandle handle) => handle.Offset + handle.Bytes + TableFormat.BlockTrailerBytes;

    private BlockPin Pin(CachedBlock* block, bool isLoose)
    {
        block->Pin();

        // The block is not in the cache, so releasing this pin frees it.
        if (isLoose)
            block->Abandon();
        return new BlockPin(_cache, block);
    }

    /// <summary>Prefetches the header, tags and offsets of a typical block.</summary>
    private static void PrefetchHead(CachedBlock* block)
    {
        if (block != null)
            Prefetch.Lines(block, 384);
    }

    /// <summary>Reads a block for a point read. Returns null if that would have to wait, and the thread's reads are deferred.</summary>
    private CachedBlock* ReadOrDefer(int number, ReadBuffer buffer, ref PartitionPin partition, out bool isLoose)
    {
        isLoose = false;
        if (!_index!.TryPin(number, ref partition, mayDefer: true))
            return null;
        BlockHandle handle = _index.Handle(number, ref partition);
        StoredBlock stored;
        if (Owner is null || DeferredReads.Current is not { } deferred)
            stored = Read(handle, buffer, _dataEndOffset);
        else if (!TryReadOrDefer(deferred, handle, buffer, out stored))
            return null;
        return Admit(number, handle, stored, fillCache: true, ref partition, out isLoose);
    }

    private bool TryReadOrDefer(DeferredReads deferred, BlockHandle handle, ReadBuffer buffer, out StoredBlock stored)
    {
        IFile file = _file;
        if ((deferred.Loads is { } loads && loads.TryGet(this, handle.Offset, out ReadOnlySpan<byte> bytes))
            || buffer.TryReadNow(file, handle, out bytes))
        {
            stored = BlockReader.Check(file, _tableId, handle, bytes);
            return true;
        }

        deferred.Miss()?.Add(this, handle);
        stored = default;
        return false;
    }

    /// <summary>Reads a data block from the file, and ahead of it at most up to an offset.</summary>
    private StoredBlock Read(BlockHandle handle, ReadBuffer buffer, long endOffset)
    {
        IFile file = _file;
        return ColdFile.Of(file) is not null ? ReadCold(handle, buffer, endOffset)
            : buffer.Read(file, _tableId, handle, endOffset, Owner?.Store);
    }

    /// <summary>
    /// Reads a block outside the epoch, because a slow object store would keep every engine of the process from freeing memory. Whoever
    /// blocks on a cold SSTable holds its version, and no unpinned block.
    /// </summary>
    private StoredBlock ReadCold(BlockHandle handle, ReadBuffer buffer, long endOffset)
    {
        using ReadEpoch.Paused paused = ReadEpoch.Pause();
        while (true)
        {
            IFile file = _file;
            try
            {
                return buffer.Read(file, _tableId, handle, endOffset, Owner?.Store);
            }
            catch (Exception) when (file != _file)
            {
                // The SSTable has moved, and its old file was closed under the read.
                buffer.Forget();
            }
        }
    }

    /// <summary>
    /// Decodes a data block and may add it to the cache, for which the caller is in a read epoch. If it is loose, the caller must free it.
    /// </summary>
    private CachedBlock* Admit(
        int number, BlockHandle handle, StoredBlock stored, bool fillCache, ref PartitionPin partition, out bool isLoose)
    {
        _counters.CountMiss();
        nint* cell = _index!.Cell(number, ref partition);

        // Nobody else would find a block in a partition that is not cached.
        fillCache &= partition.Partition == null || CachedBlock.VolatileCell(partition.Partition) != null;
        CachedBlock* block = Decode(stored, handle, _tagRoom);

        // The entry count is known only after decoding. Decode again if the tags need more room.
        if (fillCache && BlockTags.LargerRoomFor(block) is > 0 and int room)
        {
            _cache.Free(block);
            block = Decode(stored, handle, room);
        }

        isLoose = true;
        block->Slot = _index.SlotOf(number);
        return fillCache ? _cache.Insert(cell, block, out isLoose) : block;
    }

    private CachedBlock* DecodeMetadata(StoredBlock stored, BlockHandle handle, int partitionBlocks)
    {
        bool isPartition = partitionBlocks > 0, isWhole = false;
        CachedBlock* block = _cache.Allocate(stored.ContentBytes, isPartition ? IndexPartition.RoomFor(partitionBlocks) : 0, isPartition);
        try
        {
            stored.Decode(new Span<byte>(CachedBlock.Content(block), stored.ContentBytes));
            if (isPartition)
            {
                View(CachedBlock.Content(block), stored.ContentBytes, handle).Describe(block);
                IndexPartition.Build(block, partitionBlocks);
            }
            else if (stored.ContentBytes != handle.Bytes)
            {
                BlockView.ThrowMalformed();
            }

            isWhole = true;
            return block;
        }
        catch (InvalidDataException error)
        {
            throw new CorruptionException(Path, handle.Offset, error.Message, error);
        }
        finally
        {
            if (!isWhole)
                _cache.Free(block);
        }
    }

    private CachedBlock* Decode(StoredBlock stored, BlockHandle handle, int tagRoom)
    {
        CachedBlock* block = _cache.Allocate(stored.ContentBytes, tagRoom);
        byte* content = CachedBlock.Content(block);
        bool isWhole = false;
        try
        {
            stored.Decode(new Span<byte>(content, stored.ContentBytes));
            View(content, stored.ContentBytes, handle).Describe(block);
            block->TrailerBase += _sequenceBase;
            isWhole = true;
            return block;
        }
        finally
        {
            if (!isWhole)
                _cache.Free(block);
        }
    }

    private void Load(TableFooter footer)
    {
        byte* block = BlockReader.Read(_file, _tableId, footer.Properties, out int bytes);
        try
        {
            Properties = TableProperties.Read(View(block, bytes, footer.Properties));
        }
        finally
        {
            NativeMemory.Free(block);
        }

        if (Properties.IndexLevels != (footer.IsPartitioned ? 2 : 1))
            throw new ConfigurationException(
                "DataDirectory", $"{Path} has an index of {Properties.IndexLevels} levels, which this version of the library cannot read.");

        // Tags use the Bloom filter's hash, so they need the suffix length that the filter was built with.
        _suffixBytes = Properties.VersionSuffixBytes;
        _tagRoom = BlockTags.RoomFor(Properties.Entries, Properties.DataBlocks, Properties.KeyBytes + Properties.ValueBytes);
        if (!Properties.Filter.IsNone && footer.IsPartitioned)
            _pagedFilter = new PagedFilter(this, Properties.GetFilterPages(Path, _fileBytes), _cache);
        else if (!Properties.Filter.IsNone)
            LoadFilter(isNeeded: false);
        if (!Properties.Tombstones.IsNone)
            Tombstones = LoadTombstones(Properties.Tombstones);

        // Load the index last, because a non-null index marks the reader as fully opened.
        block = BlockReader.Read(_file, _tableId, footer.Index, out bytes);
        SstIndex? index = null;
        try
        {
            index = SstIndex.TryCreate(block, bytes)
                ?? throw new CorruptionException(
                    Path, footer.Index.Offset, "the index has a valid checksum, but its content is malformed.");
        }
        finally
        {
            if (index is null)
                NativeMemory.Free(block);
        }

        try
        {
            for (int number = 0; number < index.BlockCount; number++)
                TableFormat.CheckHandle(Path, _fileBytes, index.Handle(number));
            if (footer.IsPartitioned && !HasPartitions(index.BlockCount))
                throw new CorruptionException(Path, footer.Index.Offset, "the index does not have the partitions that the properties say.");
        }
        catch
        {
            index.Dispose();
            throw;
        }

        _dataEndOffset = footer.IsPartitioned || index.BlockCount == 0 ? Properties.DataEnd : EndOf(index.Handle(index.BlockCount - 1));
        _index = new BlockIndex(this, index, _cache);
    }

    private bool HasPartitions(int count) =>
        Properties is { PartitionBlocks: > 0 and <= IndexPartition.BlocksMax and var each, DataBlocks: >= 0 and < int.MaxValue }
        && BitOperations.IsPow2(each) && (Properties.DataBlocks + each - 1) / each == count;

    private void LoadFilter(bool isNeeded)
    {
        TableFormat.CheckHandle(Path, _fileBytes, Properties.Filter);
        using ReadBuffer buffer = new();
        StoredBlock stored = buffer.Read(_file, _tableId, Properties.Filter, endOffset: 0);
        byte* bits = NativeHeap.AllocateAligned(stored.ContentBytes, 64);
        try
        {
            stored.Decode(new Span<byte>(bits, stored.ContentBytes));
            if (!BloomFilter.IsWellFormed(new(bits, stored.ContentBytes)) || (_filter is not null && _filter.Bytes != stored.ContentBytes))
                throw new CorruptionException(
                    Path, Properties.Filter.Offset, "the Bloom filter has a valid checksum, but its content is malformed.");
        }
        catch
        {
            NativeHeap.FreeAligned(bits);
            throw;
        }

        _cache.Filters.Offer(_filter ??= new TableFilter(stored.ContentBytes), bits, isNeeded);
    }

    private RangeTombstone[] LoadTombstones(BlockHandle handle)
    {
        TableFormat.CheckHandle(Path, _fileBytes, handle);
        byte* block = BlockReader.Read(_file, _tableId, handle, out int bytes);
        try
        {
            BlockCursor cursor = new();
            cursor.Open(View(block, bytes, handle));
            List<RangeTombstone> tombstones = [];
            for (cursor.SeekFirst(); cursor.IsValid; cursor.MoveNext())
                tombstones.Add(new(cursor.Key.ToArray(), cursor.Value.ToArray(), EntryTrailer.Sequence(cursor.Trailer)));
            return tombstones.ToArray();
        }
        finally
        {
            NativeMemory.Free(block);
        }
    }

    private BlockView View(byte* block, int bytes, BlockHandle handle) =>
        BlockView.TryOpen(block, bytes, out BlockView view)
            ? view
            : throw new CorruptionException(_file.Path, handle.Offset, "the block has a valid checksum, but its content is malformed.");

    private void FreeMemory()
    {
        _index?.Dispose();
        _index = null;
        _pagedFilter?.Dispose();
        _pagedFilter = null;
        if (_filter is not null)
            _cache.Filters.Remove(_filter);
        _filter = null;
    }

    /// <summary>Holds a partition for one call that is not on a hot path.</summary>
    private sealed class PinScope : IDisposable
    {
        public PartitionPin Pin;

        public void Dispose() => Pin.Release();
    }

    private sealed class RetiredFile(IFile file) : IRetired
    {
        public void OnUnreachable() => file.Dispose();
    }
}

/// <summary>
/// The result of a seek in an SSTable. Valid until the epoch ends or <see cref="Release"/> is called, whichever comes first.
/// </summary>
internal unsafe ref struct TableHit
{
    public BlockSearch Found;

    /// <summary>Whether the block was not read, because that would have had to wait (<see cref="DeferredReads"/>).</summary>
    public bool IsDeferred;

    private BlockCache? _cache;
    private CachedBlock* _block;

    /// <summary>Takes ownership of a block that is not in the cache.</summary>
    public void Own(BlockCache cache, CachedBlock* block)
    {
        _cache = cache;
        _block = block;
    }

    public void Release()
    {
        _cache?.Free(_block);
        _cache = null;
    }
}
