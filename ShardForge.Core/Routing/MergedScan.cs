using System.Buffers.Binary;
using System.Runtime.CompilerServices;
using ShardForge.Common;
using ShardForge.Replication.Protocol;
using ShardForge.Replication.Staging;

namespace ShardForge.Routing;

/// <summary>Scans a range over all shards as one ordered stream at one timestamp, by merging one cursor per shard.</summary>
/// <remarks>
/// <para>Keys are spread over shards by hash, so every shard may hold keys of the range. Cursors fetch a page at a time, and the first
/// pages are fetched in parallel. With <see cref="ScanSettings.ReadsAhead"/>, a shard's next page is prefetched while the current one is
/// consumed, so the scan holds at most two pages per shard.</para>
/// <para>If a shard is split during the scan (R40), its cursor is replaced by one for each half, starting at the same key. Both halves keep
/// the history for the read timestamp, so the result is still one snapshot.</para>
/// <para>Each move has its own deadline. If a page cannot be fetched, the scan throws; it never ends early as if it were complete.</para>
/// </remarks>
[System.Diagnostics.CodeAnalysis.SuppressMessage("Reliability", "CA2025",
    Justification = "All fetches are awaited before their deadline goes.")]
internal sealed class MergedScan(Router router, ScanSettings settings)
{
    private const int ShortScanMax = 1_024;

    private readonly Router _router = router;
    private readonly ScanSettings _settings = settings;

    /// <summary>
    /// With <see cref="ScanContent.ValuesAndExpiries"/>, the expiry of the entry returned last, or zero if it has none. Valid only while a
    /// single enumeration runs.
    /// </summary>
    public Timestamp Expiry { get; private set; }

    public async IAsyncEnumerable<KeyValuePair<byte[], byte[]>> RunAsync(
        PlacedRange range, Func<Deadline, ValueTask<Timestamp>> takeSnapshot, bool reverse, int pageEntriesMax,
        [EnumeratorCancellation] CancellationToken cancellationToken)
    {
        cancellationToken.ThrowIfCancellationRequested();
        if (range.Keys.IsEmpty)
            yield break;

        List<ShardCursor> cursors = [];
        using CancellationTokenSource ending = new();
        using (Deadline deadline = _settings.StartDeadline(cancellationToken))
        {
            ShardMap map;
            Timestamp readAt;
            try
            {
                map = await _router.GetMapAsync(deadline).ConfigureAwait(false);
                readAt = await takeSnapshot(deadline).ConfigureAwait(false);
            }
            catch (OperationCanceledException error)
            {
                deadline.ThrowUnlessOutOfTime(error);
                throw new ShardUnavailableException(
                    $"No snapshot for the scan within {deadline.Limit.TotalSeconds:0.###} s: no leader of the metadata group was "
                    + $"reached.{_router.Problems}", error);
            }

            SlotRange slots = range.SlotsBy(map.PartitionRule);
            if (_settings.PassesBarrier && _router.Barriers is { } barriers)
                await barriers.PassAsync(map.FindAll(slots), readAt, shardsMin: 2, deadline.Token).ConfigureAwait(false);
            int pageEntries = PageOf(pageEntriesMax, map.Shards.Count(shard => shard.Slots.First <= slots.Last && shard.Slots.Last >= slots.First));
            PageReader reader = new(_router, _settings, range, readAt, reverse, pageEntries, cancellationToken, ending.Token);
            List<ShardCursor> first = ShardCursor.Over(map, slots, range.Keys, reader);
            List<ShardCursor>[] fetched = await Task.WhenAll(first.Select(cursor => cursor.FetchAsync(deadline))).ConfigureAwait(false);
            foreach (List<ShardCursor> some in fetched)
                cursors.AddRange(some);
        }

        PriorityQueue<ShardCursor, byte[]> order = new(reverse ? ReverseOrder.Instance : ByteOrder.Instance);
        try
        {
            Enqueue(order, cursors);
            while (order.TryPeek(out ShardCursor? next, out _))
            {
                cancellationToken.ThrowIfCancellationRequested();
                if (_settings.Content == ScanContent.ValuesAndExpiries)
                    Expiry = next.CurrentExpiry;
                yield return next.Current;
                if (next.TryAdvance())
                {
                    if (next.HasCurrent)
                        order.DequeueEnqueue(next, next.Current.Key);
                    else
                        order.Dequeue();
                    continue;
                }

                using Deadline deadline = _settings.StartDeadline(cancellationToken);
                List<ShardCursor> fetched = await next.FetchAsync(deadline).ConfigureAwait(false);
                order.Dequeue();
                Enqueue(order, fetched);
            }
        }
        finally
        {
            if (_settings.ReadsAhead)
            {
                await ending.CancelAsync().ConfigureAwait(false);
                foreach ((ShardCursor cursor, _) in order.UnorderedItems)
                    await cursor.Ahead.ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
            }
        }
    }

    /// <summary>Returns the part of a range that remains after a scan has returned a key.</summary>
    public static KeyRange RangeAfter(KeyRange range, byte[] key, bool reverse) =>
        reverse ? KeyRange.Between(range.Start, key) : range.BeginningAt((byte[])[.. key, 0]);

    private void Enqueue(PriorityQueue<ShardCursor, byte[]> order, List<ShardCursor> cursors)
    {
        foreach (ShardCursor cursor in cursors)
        {
            if (!cursor.HasCurrent)
                continue;
            order.Enqueue(cursor, cursor.Current.Key);
            if (_settings.ReadsAhead)
                cursor.ReadAhead();
        }
    }

    /// <summary>
    /// Returns the page size per shard. A short scan asks each shard for about twice its share, and asks again if that runs out.
    /// </summary>
    public static int PageOf(int wanted, int shardCount) =>
        wanted < ShortScanMax ? Math.Min(wanted, (2 * wanted / Math.Max(1, shardCount)) + 8) : wanted;

    /// <summary>The parameters that all cursors of a scan share.</summary>
    private sealed record PageReader(
        Router Router,
        ScanSettings Settings,
        PlacedRange Whole,
        Timestamp ReadAt,
        bool Reverse,
        int EntriesMax,
        CancellationToken CancellationToken,
        CancellationToken Ending);

    /// <summary>
    /// Reads a range from some slots of one shard, a page at a time. The shard returns the keys of all its slots, and the cursor filters
    /// out the unwanted ones.
    /// </summary>
    private sealed class ShardCursor(ShardRoute shard, SlotRange slots, KeyRange range, PageReader reader)
    {
        private KeyRange _rest = range;
        private IReadOnlyList<KeyValuePair<byte[], byte[]>> _page = [];
        private byte[] _expiries = [];
        private int _at;
        private bool _hasMore = true;
        private Task<ShardResponse>? _ahead;

        /// <summary>Completes when the prefetch started by <see cref="ReadAhead"/> has ended.</summary>
        public Task Ahead => _ahead ?? Task.CompletedTask;

        public bool HasCurrent => _at < _page.Count;

        public KeyValuePair<byte[], byte[]> Current => _page[_at];

        public Timestamp CurrentExpiry => new(BinaryPrimitives.ReadUInt64LittleEndian(_expiries.AsSpan(_at * sizeof(ulong))));

        /// <summary>Creates a cursor for each shard that has some of the slots.</summary>
        public static List<ShardCursor> Over(ShardMap map, SlotRange slots, KeyRange range, PageReader reader)
        {
            List<ShardCursor> cursors = [];
            foreach (ShardRoute shard in map.Shards)
            {
                int first = Math.Max(shard.Slots.First, slots.First), last = Math.Min(shard.Slots.Last, slots.Last);
                if (first <= last)
                    cursors.Add(new ShardCursor(shard, new SlotRange((ushort)first, (ushort)last), range, reader));
            }

            return cursors;
        }

        /// <summary>Moves to the next entry. Returns false if the page is used up and another must be fetched.</summary>
        public bool TryAdvance()
        {
            _at++;
            PassUnwanted();
            return HasCurrent || !_hasMore;
        }

        /// <summary>Starts to prefetch the next page, if there is one.</summary>
        public void ReadAhead()
        {
            if (_hasMore)
                _ahead = AskAheadAsync();
        }

        /// <summary>Fetches the next page.</summary>
        /// <returns>This cursor or, if the shard was split, the cursors that replace it, each with its first page.</returns>
        public async Task<List<ShardCursor>> FetchAsync(Deadline deadline)
        {
            List<ShardCursor>? parts = await FetchPageAsync(deadline).ConfigureAwait(false);
            while (parts is null && !HasCurrent && _hasMore)
            {
                // Every key of the page was filtered out. Many such pages may follow, so each gets its own deadline.
                using Deadline own = reader.Settings.StartDeadline(reader.CancellationToken);
                parts = await FetchPageAsync(own).ConfigureAwait(false);
            }

            return parts ?? [this];
        }

        // Returns null if the page was fetched, or the replacement cursors if the shard was split.
        private async Task<List<ShardCursor>?> FetchPageAsync(Deadline deadline)
        {
            ShardResponse response;
            try
            {
                Task<ShardResponse> asked = _ahead ?? AskAsync(deadline);
                _ahead = null;
                response = await asked.ConfigureAwait(false);
            }
            catch (ShardChangedException)
            {
                ShardMap map = await reader.Router.GetMapAsync(deadline).ConfigureAwait(false);
                List<ShardCursor>[] parts =
                    await Task.WhenAll(Over(map, slots, _rest, reader).Select(part => part.FetchAsync(deadline))).ConfigureAwait(false);
                return [.. parts.SelectMany(static part => part)];
            }

            _page = response.Entries;
            _expiries = response.Value ?? [];
            if (reader.Settings.Content == ScanContent.ValuesAndExpiries && _expiries.Length != _page.Count * sizeof(ulong))
                throw new InvalidDataException($"An invalid scan page of {_page.Count} entries has {_expiries.Length} bytes of expiries.");
            _at = 0;
            _hasMore = response.HasMore;
            if (_page.Count > 0)
                _rest = RangeAfter(_rest, _page[^1].Key, reader.Reverse);
            PassUnwanted();
            return null;
        }

        // Switches to another thread first, because a local replica would do the work synchronously on the caller's thread.
        private async Task<ShardResponse> AskAheadAsync()
        {
            await ThreadPoolYield.AsBefore();
            using Deadline own = reader.Settings.StartDeadline(reader.Ending);
            return await AskAsync(own).ConfigureAwait(false);
        }

        private Task<ShardResponse> AskAsync(Deadline deadline)
        {
            ScanRequest request = new()
            {
                Range = _rest,
                ReadAt = reader.ReadAt,
                Reverse = reader.Reverse,
                Content = reader.Settings.Content,
                After = reader.Settings.After,
                Staged = reader.Settings.Staged,
                EntriesMax = reader.EntriesMax,
                BytesMax = reader.Settings.PageBytesMax,
            };
            return reader.Router.ReadAsync(
                request, (_, map) => map.Find(shard.Shard, shard.Epoch), deadline,
                reader.Settings.FromNearest || reader.Settings.PassesBarrier).AsTask();
        }

        private void PassUnwanted()
        {
            while (HasCurrent && !reader.Whole.IsWanted(Current.Key))
                _at++;
        }
    }

    private sealed class ReverseOrder : IComparer<byte[]>
    {
        public static ReverseOrder Instance { get; } = new();

        public int Compare(byte[]? x, byte[]? y) => y.AsSpan().SequenceCompareTo(x);
    }
}

/// <summary>The limits and options of a scan.</summary>
/// <param name="StartDeadline">Starts the deadline of one move.</param>
/// <param name="PageBytesMax">The size limit of a page, in bytes.</param>
/// <param name="FromNearest">Whether a local follower may answer if its closed timestamp covers the snapshot.</param>
/// <param name="Content">What to return besides the keys.</param>
/// <param name="After">See <see cref="ScanRequest.After"/>.</param>
/// <param name="ReadsAhead">Whether to prefetch pages, for a consumer that reads the whole range.</param>
internal sealed record ScanSettings(Func<CancellationToken, Deadline> StartDeadline, int PageBytesMax, bool FromNearest = false,
    ScanContent Content = ScanContent.Values, Timestamp? After = null, bool ReadsAhead = false)
{
    /// <summary>Whether a scan of several shards begins with a read barrier (R80), so that local followers can answer.</summary>
    public bool PassesBarrier { get; init; }

    /// <summary>See <see cref="ReadRequest.Staged"/>.</summary>
    public StagedUpTo? Staged { get; init; }
}
