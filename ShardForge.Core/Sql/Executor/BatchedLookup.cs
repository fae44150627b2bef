using System.Runtime.InteropServices;
using ShardForge.Common;
using ShardForge.Mvcc;
using ShardForge.Replication.Protocol;
using ShardForge.Replication.Reads;
using ShardForge.Routing;
using ShardForge.Sql.Catalog.Sessions;
using ShardForge.Sql.Executor.Operators;
using ShardForge.Sql.Executor.Pushdown;
using ShardForge.Sql.Rows;
using ShardForge.Sql.Rows.Tables;
using ShardForge.Sql.Rows.Transactions;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Executor;

/// <summary>Reads what many executions of one scan need, so that they share their cursors or their round trips.</summary>
/// <remarks><code>
/// ranges ─► the first entries of each ─► keys ─► rows
/// </code>
/// A lookup of complete keys begins in the middle. Only stored bytes are read, at the statement's snapshot. So a row that the statement
/// never needs raises no error, and whatever is missing here is read from the store as usual. The methods that read locally change nothing
/// but the batch, so each thread can have its own.
/// </remarks>
internal sealed class BatchedLookup(TableScanNode scan, StatementRun run) : IRangesResult
{
    /// <summary>The most entries that are read ahead in one range.</summary>
    public const int EntriesMax = 128;

    /// <summary>The most bytes of entries or rows that are read at once.</summary>
    public const int BytesMax = 4 * PlanNode.BatchBytesMax;

    private const int WindowMin = 8, WindowMax = 64, RequestsMax = 1_024, RangeBytesMax = 64 * 1024, FirstRowCount = 256;
    private const int AllEntriesMax = 16_384, KeptKeysMax = 65_536, KeptBytesMax = 16 * 1024 * 1024;

    // A row from this node's replicas costs less to read again than to keep through a garbage collection.
    private const int KeptLocalKeysMax = 1_024;

    // If this many ranges in a row are read without waiting, the data is on this node, and reading ahead gains nothing.
    private const int LocalReadsMax = 8;

    private readonly List<(int Lookup, int Item)> _entries = [];
    private readonly List<(byte[] Key, byte[]? Value, bool IsRead)> _expected = [];
    private readonly Dictionary<byte[], int> _positions = new(ByteOrder.Instance);
    private Dictionary<byte[], Page>? _pages;       // by the start of the range
    private (int Count, bool IsMatched)[] _lookups = [];
    private int[] _lookupOfRange = [];
    private EntryTest? _test;
    private int _entriesMax, _rowCount = FirstRowCount;
    private long _rowBytes;

    /// <summary>Takes an entry in place of the batch, and returns whether its lookup needs no more.</summary>
    public delegate bool EntryTest(int lookup, ReadOnlySpan<byte> key, ReadOnlySpan<byte> value);

    /// <summary>Whether the reads turned out to need no other node.</summary>
    public bool WasLocal { get; private set; }

    /// <summary>The number of entries that were read, and their size.</summary>
    public (int Count, long Bytes) Size { get; private set; }

    /// <summary>Whether no more rows should be kept for later lookups.</summary>
    public bool HasManyRows => _expected.Count > (scan.HasRemoteShards(run) ? KeptKeysMax : KeptLocalKeysMax) || HasLargeRows;

    private bool HasLargeRows => _rowBytes > PlanNode.BatchBytesMax && _rowBytes > Math.Min(KeptBytesMax, run.Memory.WorkBytes);

    // The key and then the value of each entry.
    private ByteList Items => field ??= new();

    private bool IsFull => Size.Count >= AllEntriesMax || Size.Bytes >= BytesMax;

    /// <summary>Returns the number of lookups to read ahead at once, or 0 if the statement should not read ahead.</summary>
    /// <remarks>A serializable transaction does not, because its commit would have to validate entries that it never used.</remarks>
    public static int WindowOf(StatementRun run) =>
        run.Store is StoreView { ValidatesReads: false }
        && (run.Context.Server?.Session as IRowsSession)?.Engine.Locality.Current is { IsSingleNode: false } shards
            ? Math.Clamp(RequestsMax / shards.All, WindowMin, WindowMax) : 0;

    // ---- entries, which are in the order of their lookups

    public int LookupAt(int entry) => _entries[entry].Lookup;

    public ReadOnlySpan<byte> KeyAt(int entry) => Items[_entries[entry].Item];

    public ReadOnlySpan<byte> ValueAt(int entry) => Items[_entries[entry].Item + 1];

    /// <summary>Adds an entry. For a complete primary key it has no value, and only points to its row.</summary>
    public void AddEntry(int lookup, ReadOnlySpan<byte> key, ReadOnlySpan<byte> value)
    {
        _entries.Add((lookup, Items.Add(key)));
        if (!scan.IsKeyLookup)
            Items.Add(value);
        Size = (Size.Count + 1, Size.Bytes + key.Length + value.Length);
    }

    /// <summary>Returns a scan that begins with the entries read ahead, or null if there are none for the range.</summary>
    public IAsyncEnumerable<KeyValuePair<byte[], byte[]>>? TryScan(IRowStore store, PlacedRange range, ScanOptions options) =>
        Find(range) is { } page ? ContinueAsync(page, store, options) : null;

    /// <summary>Returns the key of the entry after which the scan of a range needs another request, or null if there is none.</summary>
    public byte[]? FindLastBeforeRequest(PlacedRange range) =>
        Find(range) is { Last: not null, Count: > 0 } page ? KeyAt(page.First + page.Count - 1).ToArray() : null;

    private Page? Find(PlacedRange range) =>
        _pages?.GetValueOrDefault(range.Keys.Start.ToArray()) is { } page && page.Range.Keys.End.Span.SequenceEqual(range.Keys.End.Span)
            ? page : null;

    private void Keep(Page page) => (_pages ??= new(ByteOrder.Instance))[page.Range.Keys.Start.ToArray()] = page;

    private async IAsyncEnumerable<KeyValuePair<byte[], byte[]>> ContinueAsync(Page page, IRowStore store, ScanOptions options)
    {
        for (int i = 0; i < Math.Min(page.Count, options.Limit ?? int.MaxValue); i++)
            yield return KeyValuePair.Create(KeyAt(page.First + i).ToArray(), ValueAt(page.First + i).ToArray());
        if (page.Last is not { } last || options.Limit <= page.Count)
            yield break;
        PlacedRange rest = page.Range with { Keys = MergedScan.RangeAfter(page.Range.Keys, last, options.Reverse) };
        await foreach (KeyValuePair<byte[], byte[]> entry in store
            .ScanAsync(rest, options with { Limit = options.Limit - page.Count }, run.Cancellation).ConfigureAwait(false))
            yield return entry;
    }

    // ---- from this node's replicas, without waiting

    /// <summary>Reads the range of each lookup that has one, with one cursor for each shard.</summary>
    public bool TryReadLocally(StoreView view, int count, Func<int, PlacedRange?> rangeOf, int entriesMax, EntryTest? test = null)
    {
        List<PlacedRange> ranges = new(count);
        (_lookups, _lookupOfRange, _entriesMax, _test) = (new (int, bool)[count], new int[count], entriesMax, test);
        for (int lookup = 0; lookup < count; lookup++)
        {
            if (rangeOf(lookup) is not { } range)
                continue;
            _lookupOfRange[ranges.Count] = lookup;
            ranges.Add(range);
        }

        Span<PlacedRange> sorted = CollectionsMarshal.AsSpan(ranges);
        sorted.Sort(_lookupOfRange.AsSpan(0, sorted.Length), static (x, y) => x.Keys.Start.Span.SequenceCompareTo(y.Keys.Start.Span));
        if (!view.Reads.TryScan(sorted, view.ReadAt, this) || IsFull)
            return false;
        if (test is null)
            SortEntries();
        return true;
    }

    public int CountOf(int lookup) => _lookups[lookup].Count;

    /// <summary>Returns whether a range has reached its limit. It is read shard by shard, so it may lack even its first entries.</summary>
    public bool IsCut(int lookup) => _lookups.Length > 0 && CountOf(lookup) >= _entriesMax;

    bool IRangesResult.Wants(int range) => _lookups[_lookupOfRange[range]] is (int count, false) && count < _entriesMax && !IsFull;

    void IRangesResult.Add(int range, ReadOnlySpan<byte> key, ReadOnlySpan<byte> value)
    {
        int lookup = _lookupOfRange[range];
        _lookups[lookup].Count++;
        if (_test is null)
            AddEntry(lookup, key, value);
        else
            (Size, _lookups[lookup].IsMatched) = ((Size.Count + 1, Size.Bytes + value.Length), _test(lookup, key, value));
    }

    // A counting sort by lookup. The entries of one lookup that come from several shards are then sorted by key.
    private void SortEntries()
    {
        int[] ends = new int[_lookups.Length];
        for (int i = 1; i < ends.Length; i++)
            ends[i] = ends[i - 1] + CountOf(i - 1);
        Span<(int Lookup, int Item)> entries = CollectionsMarshal.AsSpan(_entries);
        foreach ((int Lookup, int Item) entry in entries.ToArray())
            entries[ends[entry.Lookup]++] = entry;
        Comparison<(int Lookup, int Item)> byKey = (x, y) => Items[x.Item].SequenceCompareTo(Items[y.Item]);
        for (int i = 0; i < ends.Length && !scan.IsInOneShard; i++)
            entries.Slice(ends[i] - CountOf(i), CountOf(i)).Sort(byKey);
    }

    /// <summary>Reads the rows that some entries point to. A row that would have to be waited for stays unknown.</summary>
    public bool TryFetchLocally(StoreView view, int first, int count, ReadBatch rows)
    {
        for (int entry = first; entry < first + count; entry++)
        {
            ReadOnlySpan<byte> key = KeyAt(entry);
            if (scan.SecondaryIndex is { } index)
                index.AddRowKey(key, ValueAt(entry), rows);
            else
                key.CopyTo(rows.AddBlank(key.Length));
        }

        return view.Reads.TryRead(rows, view.ReadAt);
    }

    // ---- from wherever the shards are

    /// <summary>Reads the start of each range, for <see cref="TryScan"/>.</summary>
    /// <param name="places">The ranges to read.</param>
    /// <param name="entriesMax">The most entries to read in each range, if all of its shards have a replica here.</param>
    /// <param name="wanted">Otherwise, the number of rows that the scan expects to need from each.</param>
    /// <param name="filter">An encoded program that rejects rows which the scan would reject too, or null.</param>
    public async ValueTask ReadRangesAsync(List<PlacedRange> places, int entriesMax, int wanted, byte[]? filter)
    {
        List<PlacedRange> ranges = [.. places.Where(static range => !range.Keys.IsEmpty)
            .DistinctBy(static range => range.Keys.Start.ToArray(), ByteOrder.Instance)];
        bool hasRemote = scan.HasRemoteShards(run);
        FastPaths allowed = ~run.Context.DisabledFastPaths;
        StoreView? direct = run.Store is StoreView view && ranges.TrueForAll(range => view.CanBeReadDirectly(range.Keys)) ? view : null;
        if (direct is not null && hasRemote && allowed.HasAny(FastPaths.Pushdown) && ranges.Exists(direct.Reads.IsForLookup)
            && await TryRequestAsync(direct, ranges, wanted, filter).ConfigureAwait(false))
        {
            return;
        }

        // A single lookup has nothing to share.
        if (places.Count == 1)
            return;
        bool isLocal = direct is not null && !scan.IsReverse && allowed.HasAny(FastPaths.LocalLookups)
            && TryReadLocally(direct, ranges.Count, i => ranges[i], entriesMax + 1);
        for (int i = 0, first = 0; isLocal && i < ranges.Count; first += CountOf(i++))
        {
            if (!IsCut(i))
                Keep(new Page(ranges[i], first, CountOf(i), Last: null));
        }

        if (_pages is not null)
            run.Store.Instruments.Count(FastPaths.LocalLookups);

        // Only the store's own scans merge the transaction's writes, and wait for barriers and commits.
        List<Task<LookupPage>> scans = [];
        bool waits = false;
        while (!isLocal && scans.Count < ranges.Count)
        {
            scans.Add(ScanAsync(ranges[scans.Count], new ScanOptions { Reverse = scan.IsReverse, Limit = entriesMax }));
            waits |= !scans[^1].IsCompletedSuccessfully;
            isLocal = !hasRemote && !waits && scans.Count == LocalReadsMax;
        }

        WasLocal = isLocal && !hasRemote;
        Keep(ranges, await Task.WhenAll(scans).ConfigureAwait(false), expectsRows: waits);
    }

    /// <summary>Sends one request to each shard, which also returns the rows that it has. Returns false after a split.</summary>
    private async ValueTask<bool> TryRequestAsync(StoreView view, List<PlacedRange> ranges, int wanted, byte[]? filter)
    {
        IndexLayout? beside = scan.SecondaryIndex is { IsBesideRows: true } index
            && view.CanBeReadDirectly(KeyRange.Prefix(index.RowHead.ToArray())) ? index : null;
        filter = beside == scan.SecondaryIndex ? filter : null;
        RangeLookups request = new(ranges, scan.IsReverse, wanted)
        {
            RowLookup = beside is null && filter is null ? null : RowLookup.Encode(beside, filter, run),
            HasFilter = filter is not null,
        };
        LookupPage[]? pages = await view.Reads.LookUpAsync(request, view.ReadAt, run.Cancellation).ConfigureAwait(false);
        Keep(ranges, pages ?? [], expectsRows: true);
        return pages is not null;
    }

    private async Task<LookupPage> ScanAsync(PlacedRange range, ScanOptions options)
    {
        List<LookupEntry> entries = [];
        long bytes = 0;
        await foreach ((byte[] key, byte[] value) in run.Store.ScanAsync(range, options, run.Cancellation).ConfigureAwait(false))
        {
            entries.Add(new LookupEntry(key, value, Row: null));
            if (entries.Count == options.Limit || (bytes += key.Length + value.Length) >= RangeBytesMax)
                return new LookupPage(entries, key);
        }

        return new LookupPage(entries, Last: null);
    }

    private void Keep(List<PlacedRange> ranges, LookupPage[] pages, bool expectsRows)
    {
        foreach ((int lookup, LookupPage page) in pages.Index())
        {
            Keep(new Page(ranges[lookup], _entries.Count, page.Entries.Count, page.Last));
            foreach ((byte[] key, byte[] value, byte[]? row) in page.Entries)
            {
                AddEntry(lookup, key, value);
                if (expectsRows && scan.SecondaryIndex?.RowKeyOf(key, value) is { } rowKey && Expect(rowKey) is int at && row is not null)
                    _expected[at] = (rowKey, row, true);
            }
        }
    }

    /// <summary>Announces lookups of complete keys of the primary key or a unique index.</summary>
    public async ValueTask ReadKeysAsync(List<byte[]> keys)
    {
        List<int> positions = keys.ConvertAll(Expect);
        if (scan.SecondaryIndex is not { } index)
            return;
        await FetchAsync(positions).ConfigureAwait(false);
        foreach (int position in positions)
        {
            if (FetchedAt(position) is (var key, { } entry))
                Expect(index.RowKeyOf(key, entry));
        }
    }

    /// <summary>Announces a key, and returns its position. The key is read once, however often it is announced.</summary>
    public int Expect(byte[] key)
    {
        ref int position = ref CollectionsMarshal.GetValueRefOrAddDefault(_positions, key, out bool isKnown);
        if (isKnown)
            return position;
        _expected.Add((key, null, false));
        return position = _expected.Count - 1;
    }

    /// <summary>Returns a key of the last <see cref="FetchAsync"/>, and its value if it has one.</summary>
    public (byte[] Key, byte[]? Value) FetchedAt(int position) => (_expected[position].Key, _expected[position].Value);

    public async ValueTask<byte[]?[]> GetManyAsync(IReadOnlyList<ReadOnlyMemory<byte>> keys)
    {
        List<int>? positions = _expected.Count == 0 ? null : [.. keys.Select(key => _positions.GetValueOrDefault(key.ToArray(), -1))];
        if (positions?.Contains(-1) != false)
            return await run.Store.GetManyAsync(keys, run.Cancellation).ConfigureAwait(false);
        await FetchAsync(positions).ConfigureAwait(false);
        return [.. positions.Select(position => _expected[position].Value)];
    }

    /// <summary>Fetches expected keys with those after them. The size of the values decides how far the next call reads ahead.</summary>
    public async ValueTask FetchAsync(List<int> positions)
    {
        if (positions.TrueForAll(position => _expected[position].IsRead))
            return;
        if (HasLargeRows)
        {
            for (int i = 0; i < _expected.Count; i++)
                _expected[i] = (_expected[i].Key, null, false);
            _rowBytes = 0;
        }

        List<int> asked = [];
        foreach (int position in positions)
            Ask(position);
        for (int next = asked[0]; next < _expected.Count && asked.Count < _rowCount; next++)
            Ask(next);

        // The marks have kept duplicates out. They must not outlast a failed read, or the keys would count as absent.
        foreach (int position in asked)
            CollectionsMarshal.AsSpan(_expected)[position].IsRead = false;
        byte[]?[] values = await run.Store
            .GetManyAsync(asked.ConvertAll(at => (ReadOnlyMemory<byte>)_expected[at].Key), run.Cancellation).ConfigureAwait(false);
        long bytes = 0;
        for (int i = 0; i < values.Length; i++)
        {
            _expected[asked[i]] = (_expected[asked[i]].Key, values[i], true);
            bytes += values[i]?.Length ?? 0;
        }

        _rowBytes += bytes;
        _rowCount = (int)Math.Clamp((long)BytesMax * asked.Count / (bytes + 1), 1, 4 * PlanNode.BatchRowsMax);

        void Ask(int position)
        {
            if (!_expected[position].IsRead)
                asked.Add(position);
            CollectionsMarshal.AsSpan(_expected)[position].IsRead = true;
        }
    }

    /// <summary>The first entries of a range. It may have more beyond <paramref name="Last"/>, unless that is null.</summary>
    private sealed record Page(PlacedRange Range, int First, int Count, byte[]? Last);
}
