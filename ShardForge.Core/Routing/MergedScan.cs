using System.Buffers.Binary;
using System.Runtime.CompilerServices;
using ShardForge.Common;
using ShardForge.Replication;

namespace ShardForge.Routing;

/// <summary>A range over all shards as one ordered stream, as of one timestamp: a merge of one cursor per shard.</summary>
/// <remarks>
/// Keys are spread over shards by hash, so every shard may hold keys of the range, and each key is in exactly one. Cursors fetch a page at
/// a time; the first pages are asked for together, and where <see cref="ScanSettings.ReadsAhead"/> is set, the next page of a shard while
/// the one before is used. Memory: at most two pages per shard.
/// <para>A shard that is split while the scan is under way (R40): its cursor is replaced by one for each part, from where it was. All read
/// as of the same timestamp, which history is kept for in both parts, and what was read before the split was complete up to there; so it is
/// one snapshot still.</para>
/// <para>Each move has its own deadline. A page that cannot be had throws; the stream never ends early as if complete.</para>
/// </remarks>
[System.Diagnostics.CodeAnalysis.SuppressMessage("Reliability", "CA2025",
    Justification = "All fetches are awaited before their deadline goes.")]
internal sealed class MergedScan(Router router, ScanSettings settings)
{
    private const int ShortScanMax = 1_024;

    private readonly Router _router = router;
    private readonly ScanSettings _settings = settings;

    /// <summary>With <see cref="ScanContent.ValuesAndExpiries"/>: when the value expires that was shown last; zero: never. Of one
    /// enumeration at a time.</summary>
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

    /// <summary>What is left of a range once a scan has shown a key.</summary>
    public static KeyRange Behind(KeyRange range, byte[] key, bool reverse) =>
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

    /// <summary>Who wants few entries gets them from all shards together: one that has far more than its share is asked again.</summary>
    private static int PageOf(int wanted, int shardCount) =>
        wanted < ShortScanMax ? Math.Min(wanted, (2 * wanted / Math.Max(1, shardCount)) + 8) : wanted;

    /// <summary>What all cursors of a scan read with.</summary>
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
    /// Reads the part of the range that lies in some slots of one shard, a page at a time. A shard answers for all of its slots; keys of
    /// those that are not wanted are passed over here.
    /// </summary>
    private sealed class ShardCursor(ShardRoute shard, SlotRange slots, KeyRange range, PageReader reader)
    {
        private KeyRange _rest = range;
        private IReadOnlyList<KeyValuePair<byte[], byte[]>> _page = [];
        private byte[] _expiries = [];
        private int _at;
        private bool _hasMore = true;
        private Task<ShardResponse>? _ahead;

        /// <summary>Ends with what <see cref="ReadAhead"/> has begun.</summary>
        public Task Ahead => _ahead ?? Task.CompletedTask;

        public bool HasCurrent => _at < _page.Count;

        public KeyValuePair<byte[], byte[]> Current => _page[_at];

        public Timestamp CurrentExpiry => new(BinaryPrimitives.ReadUInt64LittleEndian(_expiries.AsSpan(_at * sizeof(ulong))));

        /// <summary>One for each shard that has some of the slots.</summary>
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

        /// <summary>False: the page is used up and another has to be fetched.</summary>
        public bool TryAdvance()
        {
            _at++;
            PassUnwanted();
            return HasCurrent || !_hasMore;
        }

        /// <summary>Asks for the next page, where there is one, while this one is used.</summary>
        public void ReadAhead()
        {
            if (_hasMore)
                _ahead = AskAheadAsync();
        }

        /// <summary>Gets the next page.</summary>
        /// <returns>This cursor; or, where the shard was split, those that take its place, each with its page.</returns>
        public async Task<List<ShardCursor>> FetchAsync(Deadline deadline)
        {
            List<ShardCursor>? parts = await FetchPageAsync(deadline).ConfigureAwait(false);
            while (parts is null && !HasCurrent && _hasMore)
            {
                // Nothing of that page is wanted. There may be many of them, so each has its own deadline.
                using Deadline own = reader.Settings.StartDeadline(reader.CancellationToken);
                parts = await FetchPageAsync(own).ConfigureAwait(false);
            }

            return parts ?? [this];
        }

        // Null: it has the page.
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
                throw new InvalidDataException($"A page of {_page.Count} entries has {_expiries.Length} bytes of expiries.");
            _at = 0;
            _hasMore = response.HasMore;
            if (_page.Count > 0)
                _rest = Behind(_rest, _page[^1].Key, reader.Reverse);
            PassUnwanted();
            return null;
        }

        // On another thread: a replica of this node answers on that of the caller.
        private async Task<ShardResponse> AskAheadAsync()
        {
            await PoolTurn.Wait();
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
                EntriesMax = reader.EntriesMax,
                BytesMax = reader.Settings.PageBytesMax,
            };
            return reader.Router.ReadAsync(
                request, (_, map) => map.Find(shard.Shard, shard.Epoch), deadline, reader.Settings.FromNearest).AsTask();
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

/// <summary>Bounds of a scan.</summary>
/// <param name="StartDeadline">Makes the deadline of one move.</param>
/// <param name="PageBytesMax">Bytes in a page.</param>
/// <param name="FromNearest">Replicas on this node may answer, where they have closed the snapshot.</param>
/// <param name="Content">What is wanted beside the keys.</param>
/// <param name="After">See <see cref="ScanRequest.After"/>.</param>
/// <param name="ReadsAhead">The reader wants all of it, and as fast as it goes.</param>
internal sealed record ScanSettings(Func<CancellationToken, Deadline> StartDeadline, int PageBytesMax, bool FromNearest = false,
    ScanContent Content = ScanContent.Values, Timestamp? After = null, bool ReadsAhead = false);
