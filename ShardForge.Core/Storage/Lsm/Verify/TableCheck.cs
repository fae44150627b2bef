using System.Runtime.InteropServices;
using ShardForge.Common;
using ShardForge.Storage.Lsm.Cold;
using ShardForge.Storage.Lsm.Table;

namespace ShardForge.Storage.Lsm.Verify;

/// <summary>
/// Verifies an SSTable block by block. Reports every corruption, continues past it, and passes on every intact entry in order.
/// </summary>
/// <remarks>
/// Blocks are located through the index if it is readable. Otherwise the file is scanned from the start: blocks are contiguous, and one
/// ends where its checksum matches. That scan needs the entry count from the manifest, and cannot continue after a corrupt block.
/// </remarks>
internal sealed unsafe class TableCheck(
    IFileSystem files, string path, ulong number, TableSummary? summary, List<StorageDamage> damage, CancellationToken cancellationToken)
{
    /// <summary>The largest block that a scan without an index can find.</summary>
    private const int BlockBytesMax = 8 * 1024 * 1024;

    /// <summary>Receives an entry, whose spans are valid only during the call.</summary>
    public delegate void EntrySink(ReadOnlySpan<byte> key, ulong trailer, ReadOnlySpan<byte> value);

    private readonly BlockCursor _cursor = new();
    private ulong _sequenceBase;
    private byte[] _lastKey = new byte[64];
    private int _lastKeyBytes;
    private ulong _lastTrailer;
    private bool _hasLast;
    private TimestampBounds _timestamps;

    /// <summary>The store of cold SSTables. Without it, only the blocks in a stub are verified, and no entries can be passed on.</summary>
    public ColdObjects? Objects { get; init; }

    /// <summary>Whether the SSTable is cold, and its object was left out because there is no store.</summary>
    public bool IsObjectUnread { get; private set; }

    /// <summary>Receives the stored size of each data block before it is read.</summary>
    public Action<long>? Progress { get; init; }

    public long Blocks { get; private set; }

    public long Entries { get; private set; }

    public long Bytes { get; private set; }

    /// <summary>The version suffix length from the SSTable's properties.</summary>
    public int VersionSuffixBytes { get; private set; }

    /// <summary>The range tombstones, if their block is intact.</summary>
    public List<RangeTombstone> Tombstones { get; } = [];

    /// <summary>Whether no corruption was found.</summary>
    public bool IsIntact { get; private set; } = true;

    public void Run(EntrySink? sink)
    {
        if (!files.FileExists(path))
        {
            Report(0, "the manifest names this table, and it is missing.");
            return;
        }

        SequentialColdReader? reader = Objects is null ? null : new(Objects, cancellationToken);
        if (!Try(() => ColdFile.Open(files, path, reader), out IFile? opened))
            return;
        using IFile file = opened!;
        ColdStub? stub = ColdFile.Of(file)?.Stub;
        IsObjectUnread = stub is not null && reader is null;
        if (IsObjectUnread && sink is not null)
            throw stub!.StoreIsNotSet();
        bool isWhole = stub is null || (reader is not null && Try(() => reader.Check(stub)));
        Bytes = file.Length;
        if (summary is not null && Bytes != summary.Bytes)
            Report(
                Math.Min(Bytes, summary.Bytes), $"the manifest says that this table has {summary.Bytes:N0} bytes, and it has {Bytes:N0}.");
        if (!Try(() => TableFormat.ReadFooter(file, Bytes), out TableFooter footer)
            || !TryReadIndex(file, footer, out List<(BlockHandle, TimestampBounds)> blocks))
        {
            if (isWhole)
                Scan(file, sink);
            return;
        }

        if (footer.TableId != number && !LsmFiles.IsExternalTableId(footer.TableId))
            Report(Bytes - TableFormat.FooterBytes, $"the footer says that this is table {footer.TableId}.");
        if (LsmFiles.IsExternalTableId(footer.TableId) && summary is not null)
            _sequenceBase = EntryTrailer.Of(summary.SmallestSequence, EntryKind.Delete);
        TimestampBounds ofAll = TimestampBounds.None;
        foreach ((BlockHandle handle, TimestampBounds bounds) in blocks)
        {
            ofAll = ofAll.With(bounds);
            cancellationToken.ThrowIfCancellationRequested();
            if (!Try(() => TableFormat.CheckHandle(path, Bytes, handle)) || !(isWhole || IsInStub(file, handle)))
                continue;
            Progress?.Invoke(handle.Bytes);
            _timestamps = TimestampBounds.None;
            TryReadBlock(file, footer.TableId, handle, (view, _) => Walk(view.WithTrailersAbove(_sequenceBase), handle.Offset, sink));
            CheckBounds(bounds, _timestamps, handle.Offset);
        }

        CheckProperties(file, footer, ofAll);
        if (summary is not null && IsIntact && !IsObjectUnread && Entries != summary.Entries)
            Report(0, $"the manifest says that this table has {summary.Entries:N0} entries, and it has {Entries:N0}.");
    }

    private static bool IsInStub(IFile file, BlockHandle handle) =>
        ColdFile.Locate(file, handle.Offset) is (true, long end) && handle.Offset + handle.Bytes + TableFormat.BlockTrailerBytes <= end;

    private bool TryReadIndex(IFile file, TableFooter footer, out List<(BlockHandle, TimestampBounds)> blocks)
    {
        List<(BlockHandle Handle, TimestampBounds Bounds)> top = [];
        blocks = footer.IsPartitioned ? [] : top;
        if (!TryReadEntries(file, footer, footer.Index, top))
            return false;
        foreach ((BlockHandle handle, TimestampBounds bounds) in footer.IsPartitioned ? top : [])
        {
            int first = blocks.Count;
            if (!Try(() => TableFormat.CheckHandle(path, Bytes, handle)) || !TryReadEntries(file, footer, handle, blocks))
                return false;
            TimestampBounds found = blocks.Skip(first).Aggregate(TimestampBounds.None, static (all, each) => all.With(each.Item2));
            CheckBounds(bounds, found, handle.Offset);
        }

        return true;
    }

    private bool TryReadEntries(IFile file, TableFooter footer, BlockHandle index, List<(BlockHandle, TimestampBounds)> entries) =>
        TryReadBlock(file, footer.TableId, index, (view, _) =>
        {
            _cursor.Open(view);
            for (_cursor.SeekFirst(); _cursor.IsValid; _cursor.MoveNext())
            {
                if (!BlockHandle.TryRead(_cursor.Value, out BlockHandle handle))
                    BlockView.ThrowMalformed();
                entries.Add((handle, footer.IsPartitioned ? TimestampBounds.Read(_cursor.Value) : TimestampBounds.All));
            }
        });

    // Bounds that are too narrow would make feeds and incremental backups miss changes.
    private void CheckBounds(TimestampBounds stored, TimestampBounds found, long offset)
    {
        if (!stored.Contains(found))
            Report(offset, $"the timestamps are {found}, but the index says {stored}.");
    }

    private void CheckProperties(IFile file, TableFooter footer, TimestampBounds timestamps)
    {
        TableProperties properties = new();
        if (!TryReadBlock(file, footer.TableId, footer.Properties, (view, _) => properties = TableProperties.Read(view)))
            return;
        VersionSuffixBytes = (int)properties.VersionSuffixBytes;
        if (!properties.Tombstones.IsNone && Try(() => TableFormat.CheckHandle(path, Bytes, properties.Tombstones)))
            TryReadBlock(file, footer.TableId, properties.Tombstones, (view, _) => WalkTombstones(view));
        CheckBounds(properties.Timestamps, timestamps, footer.Properties.Offset);
        FilterPages filter = new(properties.Filter, properties.Filter.IsNone ? 0 : 1, Probes: 0);
        if (filter.Count > 0 && footer.IsPartitioned)
            Try(() => properties.GetFilterPages(path, Bytes), out filter);
        for (int page = 0; page < filter.Count; page++)
            CheckFilter(file, footer.TableId, filter.Handle(page));
        if (IsIntact && !IsObjectUnread && properties.Entries != Entries)
            Report(footer.Properties.Offset, $"the properties say {properties.Entries:N0} entries, and there are {Entries:N0}.");
    }

    private void CheckFilter(IFile file, ulong tableId, BlockHandle handle)
    {
        byte* block = null;
        if (!Try(() => TableFormat.CheckHandle(path, Bytes, handle)) || !Try(() => block = BlockReader.Read(file, tableId, handle, out _)))
            return;
        NativeMemory.Free(block);
        Blocks++;
    }

    private void Walk(BlockView view, long offset, EntrySink? sink)
    {
        _cursor.Open(view);
        for (_cursor.SeekFirst(); _cursor.IsValid; _cursor.MoveNext())
        {
            if (_hasLast && EntryTrailer.Compare(_lastKey.AsSpan(0, _lastKeyBytes), _lastTrailer, _cursor.Key, _cursor.Trailer) >= 0)
            {
                Report(offset, "the entries are not in ascending order.");
                return;
            }

            if (EntryTrailer.Kind(_cursor.Trailer) is not (EntryKind.Put or EntryKind.Delete))
            {
                Report(
                    offset, $"an entry is of kind {(byte)EntryTrailer.Kind(_cursor.Trailer)}, which this version of the library does not "
                    + "know.");
                return;
            }

            if (_lastKey.Length < _cursor.Key.Length)
                _lastKey = new byte[2 * _cursor.Key.Length];
            _cursor.Key.CopyTo(_lastKey);
            _lastKeyBytes = _cursor.Key.Length;
            _lastTrailer = _cursor.Trailer;
            _hasLast = true;
            _timestamps = _timestamps.With(TimestampBounds.Of(_cursor.Key, sizeof(ulong)));
            Entries++;
            sink?.Invoke(_cursor.Key, _cursor.Trailer, _cursor.Value);
        }
    }

    private void WalkTombstones(BlockView view)
    {
        _cursor.Open(view);
        for (_cursor.SeekFirst(); _cursor.IsValid; _cursor.MoveNext())
            Tombstones.Add(new(_cursor.Key.ToArray(), _cursor.Value.ToArray(), EntryTrailer.Sequence(_cursor.Trailer)));
    }

    private bool TryReadBlock(IFile file, ulong tableId, BlockHandle handle, Action<BlockView, int> read)
    {
        byte* block = null;
        try
        {
            int bytes = 0;
            if (!Try(() => block = BlockReader.Read(file, tableId, handle, out bytes)))
                return false;
            return Try(() =>
            {
                if (!BlockView.TryOpen(block, bytes, out BlockView view))
                    throw new CorruptionException(path, handle.Offset, "the block has a valid checksum, but its content is malformed.");
                read(view, bytes);
                Blocks++;
            }, handle.Offset);
        }
        finally
        {
            _cursor.Close();
            NativeMemory.Free(block);
        }
    }

    /// <summary>Reads the blocks sequentially, without the index.</summary>
    private void Scan(IFile file, EntrySink? sink)
    {
        if (summary is null || sink is null)
            return;
        byte[] window = new byte[Math.Min(Bytes, BlockBytesMax)];
        for (long offset = TableFormat.HeaderBytes; Entries < summary.Entries;)
        {
            cancellationToken.ThrowIfCancellationRequested();
            if (!Try(() => file.Read(window, offset), out int read))
                return;
            if (!TryFindBlock(window.AsSpan(0, read), offset, out int bytes))
            {
                Report(offset, "without an index no intact block is found here; the rest of the table is lost.");
                return;
            }

            TryReadBlock(file, number, new BlockHandle(offset, bytes), (view, _) => Walk(view, offset, sink));
            offset += bytes + TableFormat.BlockTrailerBytes;
        }
    }

    private bool TryFindBlock(ReadOnlySpan<byte> window, long offset, out int bytes)
    {
        uint crc = TableFormat.BlockSeed(number, offset);
        for (int at = 0; at + TableFormat.BlockTrailerBytes <= window.Length; at++)
        {
            // The byte after the content is the compression type, which the checksum includes.
            crc = Crc32C.Append(crc, window.Slice(at, 1));
            if ((window[at] & ~TableFormat.PaddedFlag) <= (byte)BlockCompression.Lz4 && BitConverter.ToUInt32(window[(at + 1)..]) == crc)
            {
                bytes = at;
                return true;
            }
        }

        bytes = 0;
        return false;
    }

    private bool Try(Action read, long offset = 0) => Try(() =>
    {
        read();
        return true;
    }, out _, offset);

    private bool Try<T>(Func<T> read, out T? result, long offset = 0)
    {
        try
        {
            result = read();
            return true;
        }
        catch (CorruptionException error)
        {
            Report(error.Offset, error.Message);
        }
        catch (InvalidDataException error)
        {
            Report(offset, error.Message);
        }

        result = default;
        return false;
    }

    private void Report(long offset, string reason)
    {
        IsIntact = false;
        damage.Add(new(path, offset, reason));
    }
}
