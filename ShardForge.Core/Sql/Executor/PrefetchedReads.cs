using System.Runtime.InteropServices;
using ShardForge.Replication.Reads;
using ShardForge.Routing;
using ShardForge.Sql.Catalog.Sessions;
using ShardForge.Sql.Executor.Pushdown;
using ShardForge.Sql.Rows;
using ShardForge.Sql.Rows.Tables;
using ShardForge.Sql.Rows.Transactions;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Executor;

/// <summary>The index entries and rows that one scan has read ahead for several lookups, so that these share their round trips.</summary>
/// <remarks>
/// The first entries of all ranges are requested at once. The rows that they point to are fetched together when the first of them is
/// needed, unless their shards have sent them along (<see cref="RangeLookups"/>). Only stored bytes are read ahead, at the statement's
/// snapshot. So a row that the statement never needs raises no error, and whatever is missing here is read from the store as usual.
/// </remarks>
/// <param name="secondary">The index whose entries point to the rows to fetch, or null if the entries hold everything needed.</param>
/// <param name="home">The home of the table.</param>
/// <param name="run">The statement's execution state.</param>
internal sealed class PrefetchedReads(IndexLayout? secondary, SlotRange home, StatementRun run)
{
    /// <summary>The most entries that are read ahead in one range.</summary>
    public const int EntriesMax = 128;

    private const int WindowMin = 8, WindowMax = 64, RequestsMax = 1_024;
    private const int RangeBytesMax = 64 * 1024, RowBytesMax = 4 * PlanNode.BatchBytesMax, FirstRowCount = 256;

    // If this many ranges in a row are read without waiting, the data is on this node, and reading ahead gains nothing.
    private const int LocalReadsMax = 8;

    private readonly Dictionary<byte[], Page> _pages = new(ByteOrder.Instance);
    private readonly Dictionary<byte[], byte[]?> _values = new(ByteOrder.Instance);
    private readonly Dictionary<byte[], int> _positions = new(ByteOrder.Instance);
    private readonly List<byte[]> _expected = [];
    private int _rowCount = FirstRowCount;
    private long _rowBytes;

    /// <summary>Whether the reads turned out to need no other node.</summary>
    public bool WasLocal { get; private set; }

    /// <summary>Returns the number of lookups to read ahead at once, or 0 if the statement should not read ahead.</summary>
    /// <remarks>A serializable transaction does not, because its commit would have to validate entries that it never used.</remarks>
    public static int WindowOf(StatementRun run) =>
        run.Store is StoreView { ValidatesReads: false }
        && (run.Context.Server?.Session as IRowsSession)?.Engine.Locality.Current is { IsSingleNode: false } shards
            ? Math.Clamp(RequestsMax / shards.All, WindowMin, WindowMax) : 0;

    /// <summary>Returns whether a shard of a home has no replica here, so that each batch of rows to fetch or join is a trip.</summary>
    public static bool HasRemoteShards(StatementRun run, SlotRange home) =>
        (run.Context.Server?.Session as IRowsSession)?.Engine.Locality is { Current.Remote: > 0 } shards && shards.Of(home).Remote > 0;

    /// <summary>Reads the start of the ranges with one request to each shard, if one of those has no replica on this node.</summary>
    /// <param name="ranges">The ranges to read.</param>
    /// <param name="isReverse">Whether to read each range from its end.</param>
    /// <param name="wanted">The number of rows that the scan expects to need from each range.</param>
    /// <param name="filter">An encoded program that rejects rows which the scan would reject too, or null.</param>
    /// <returns>False if the ranges have to be scanned.</returns>
    public async ValueTask<bool> TryLookUpAsync(List<PlacedRange> ranges, bool isReverse, int wanted, byte[]? filter)
    {
        if (run.Store is not StoreView view || (run.Context.DisabledFastPaths & FastPaths.Pushdown) != FastPaths.None)
            return false;
        ranges = [.. ranges.Where(static range => !range.Keys.IsEmpty)
            .DistinctBy(static range => range.Keys.Start.ToArray(), ByteOrder.Instance)];
        if (!ranges.Exists(view.Reads.IsForLookup) || !ranges.TrueForAll(range => view.CanBeReadDirectly(range.Keys)))
            return false;
        IndexLayout? beside = secondary is { IsBesideRows: true } && view.CanBeReadDirectly(KeyRange.Prefix(secondary.RowHead.ToArray()))
            ? secondary : null;
        filter = beside == secondary ? filter : null;
        RangeLookups lookups = new(ranges, isReverse, wanted)
        {
            RowLookup = beside is null && filter is null ? null : RowLookup.Encode(beside, filter, run),
            HasFilter = filter is not null,
        };
        if (await view.Reads.LookUpAsync(lookups, view.ReadAt, run.Cancellation).ConfigureAwait(false) is not { } pages)
            return false;
        foreach ((PlacedRange range, LookupPage found) in ranges.Zip(pages))
        {
            Page page = _pages[range.Keys.Start.ToArray()] = new(range) { Last = found.Last };
            foreach ((byte[] key, byte[] value, byte[]? row) in found.Entries)
            {
                page.Entries.Add(KeyValuePair.Create(key, value));
                if (secondary?.RowKeyOf(key, value) is not { } rowKey)
                    continue;
                Expect(rowKey);
                if (row is not null)
                    _values[rowKey] = row;
            }
        }

        return true;
    }

    public async ValueTask ReadRangesAsync(List<PlacedRange> ranges, bool isReverse, int entriesMax)
    {
        bool hasRemote = HasRemoteShards(run, home);
        if (hasRemote && await TryLookUpAsync(ranges, isReverse, entriesMax, filter: null).ConfigureAwait(false))
            return;
        bool isLocal = !isReverse && TryReadLocally(ranges, entriesMax);
        ScanOptions options = new() { Reverse = isReverse, Limit = entriesMax };
        List<Page> pages = [];
        List<Task> waiting = [];
        for (int i = 0; i < ranges.Count && !isLocal; i++)
        {
            Page page = new(ranges[i]);
            if (!_pages.TryAdd(ranges[i].Keys.Start.ToArray(), page))
                continue;
            pages.Add(page);
            Task read = page.ReadAsync(run.Store, options, run.Cancellation);
            if (!read.IsCompletedSuccessfully)
                waiting.Add(read);
            isLocal = !hasRemote && waiting.Count == 0 && pages.Count == LocalReadsMax;
        }

        WasLocal = isLocal && !hasRemote;
        await Task.WhenAll(waiting).ConfigureAwait(false);
        if (secondary is null || waiting.Count == 0)
            return;
        foreach ((byte[] key, byte[] value) in pages.SelectMany(static page => page.Entries))
            Expect(secondary.RowKeyOf(key, value));
    }

    /// <summary>Announces lookups of complete keys of the primary key or a unique index.</summary>
    public async ValueTask ReadKeysAsync(List<byte[]> keys)
    {
        keys.ForEach(Expect);
        if (secondary is null)
            return;
        byte[]?[] entries = await GetManyAsync(keys.ConvertAll(static key => (ReadOnlyMemory<byte>)key)).ConfigureAwait(false);
        for (int i = 0; i < entries.Length; i++)
        {
            if (entries[i] is { } entry)
                Expect(secondary.RowKeyOf(keys[i], entry));
        }
    }

    /// <summary>Returns a scan that begins with the entries read ahead, or null if there are none for the range.</summary>
    public IAsyncEnumerable<KeyValuePair<byte[], byte[]>>? TryScan(IRowStore store, PlacedRange range, ScanOptions options) =>
        Find(range) is { } page ? ContinueAsync(page, store, options) : null;

    /// <summary>Returns the key of the entry after which the scan of a range needs another request, or null if there is none.</summary>
    public byte[]? FindLastBeforeRequest(PlacedRange range) =>
        Find(range) is { Last: not null, Entries: [.., var entry] } ? entry.Key : null;

    private Page? Find(PlacedRange range) =>
        _pages.TryGetValue(range.Keys.Start.ToArray(), out Page? page) && page.Range.Keys.End.Span.SequenceEqual(range.Keys.End.Span)
            ? page : null;

    public async ValueTask<byte[]?[]> GetManyAsync(IReadOnlyList<ReadOnlyMemory<byte>> keys)
    {
        if (_expected.Count == 0)
            return await run.Store.GetManyAsync(keys, run.Cancellation).ConfigureAwait(false);
        int[] positions = [.. keys.Select(key => _positions.GetValueOrDefault(key.ToArray(), -1))];
        if (Array.IndexOf(positions, -1) >= 0)
            return await run.Store.GetManyAsync(keys, run.Cancellation).ConfigureAwait(false);
        byte[]?[] values = new byte[]?[keys.Count];
        for (int i = 0; i < values.Length; i++)
        {
            if (!_values.ContainsKey(_expected[positions[i]]))
                await FetchAsync(positions[i]).ConfigureAwait(false);
            values[i] = _values[_expected[positions[i]]];
        }

        return values;
    }

    /// <summary>Reads the ranges from this node's replicas with one cursor for each shard, and keeps those that are complete.</summary>
    private bool TryReadLocally(List<PlacedRange> ranges, int entriesMax)
    {
        if (run.Store is not StoreView view || !ranges.TrueForAll(range => view.CanBeReadDirectly(range.Keys)))
            return false;
        List<PlacedRange> sorted = [.. ranges];
        sorted.Sort(static (x, y) => x.Keys.Start.Span.SequenceCompareTo(y.Keys.Start.Span));
        LocalPages local = new(sorted.ConvertAll(static range => new Page(range)), entriesMax);
        if (!view.Reads.TryScan(CollectionsMarshal.AsSpan(sorted), view.ReadAt, local))
            return false;
        foreach (Page page in local.Complete)
        {
            page.Entries.Sort(static (x, y) => x.Key.AsSpan().SequenceCompareTo(y.Key));
            _pages.TryAdd(page.Range.Keys.Start.ToArray(), page);
        }

        return true;
    }

    private void Expect(byte[] key)
    {
        if (_positions.TryAdd(key, _expected.Count))
            _expected.Add(key);
    }

    /// <summary>Fetches an expected key with those after it. The size of the values decides how many the next call fetches.</summary>
    private async ValueTask FetchAsync(int first)
    {
        if (_rowBytes > RowBytesMax)
        {
            _values.Clear();
            _rowBytes = 0;
        }

        List<byte[]> keys = [.. _expected.Skip(first).Where(key => !_values.ContainsKey(key)).Take(_rowCount)];
        byte[]?[] values = await run.Store.GetManyAsync(keys.ConvertAll(static key => (ReadOnlyMemory<byte>)key), run.Cancellation)
            .ConfigureAwait(false);
        for (int i = 0; i < values.Length; i++)
            _values[keys[i]] = values[i];
        long bytes = values.Sum(static value => value?.LongLength ?? 0);
        _rowBytes += bytes;
        _rowCount = (int)Math.Clamp((long)RowBytesMax * keys.Count / (bytes + 1), 1, 4 * PlanNode.BatchRowsMax);
    }

    private async IAsyncEnumerable<KeyValuePair<byte[], byte[]>> ContinueAsync(Page page, IRowStore store, ScanOptions options)
    {
        foreach (KeyValuePair<byte[], byte[]> entry in page.Entries.Take(options.Limit ?? int.MaxValue))
            yield return entry;
        if (page.Last is not { } last || options.Limit <= page.Entries.Count)
            yield break;
        PlacedRange rest = page.Range with { Keys = MergedScan.RangeAfter(page.Range.Keys, last, options.Reverse) };
        await foreach (KeyValuePair<byte[], byte[]> entry in store
            .ScanAsync(rest, options with { Limit = options.Limit - page.Entries.Count }, run.Cancellation).ConfigureAwait(false))
            yield return entry;
    }

    /// <summary>Collects entries shard by shard. A range that reaches a limit may lack its first entries, and is of no use.</summary>
    private sealed class LocalPages(List<Page> pages, int entriesMax) : IRangesResult
    {
        private readonly int[] _bytes = new int[pages.Count];

        public IEnumerable<Page> Complete => pages.Where((_, range) => Wants(range));

        public bool Wants(int range) => pages[range].Entries.Count <= entriesMax && _bytes[range] < RangeBytesMax;

        public void Add(int range, ReadOnlySpan<byte> key, ReadOnlySpan<byte> value)
        {
            pages[range].Entries.Add(KeyValuePair.Create(key.ToArray(), value.ToArray()));
            _bytes[range] += key.Length + value.Length;
        }
    }

    /// <summary>The first entries of a range.</summary>
    private sealed class Page(PlacedRange range)
    {
        public PlacedRange Range => range;

        public List<KeyValuePair<byte[], byte[]>> Entries { get; } = [];

        /// <summary>The key beyond which the range may have more entries, or null if it has none.</summary>
        public byte[]? Last { get; set; }

        public async Task ReadAsync(IRowStore store, ScanOptions options, CancellationToken cancellationToken)
        {
            long bytes = 0;
            await foreach (KeyValuePair<byte[], byte[]> entry in store.ScanAsync(range, options, cancellationToken).ConfigureAwait(false))
            {
                Entries.Add(entry);
                bytes += entry.Key.Length + entry.Value.Length;
                Last = Entries.Count == options.Limit || bytes >= RangeBytesMax ? entry.Key : null;
                if (Last is not null)
                    break;
            }
        }
    }
}
