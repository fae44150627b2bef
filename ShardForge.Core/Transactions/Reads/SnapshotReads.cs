using System.Runtime.CompilerServices;
using ShardForge.Common;
using ShardForge.Mvcc;
using ShardForge.Replication.Protocol;
using ShardForge.Replication.Reads;
using ShardForge.Routing;
using ShardForge.Storage;
using ShardForge.Transactions.Staging;

namespace ShardForge.Transactions.Reads;

/// <summary>Reads at a timestamp whose snapshot the caller keeps open. These reads are not validated at commit.</summary>
/// <remarks>
/// Each read is tried on this node first (<see cref="LocalReads"/>), and again after a read barrier (R80). Thread-safe.
/// </remarks>
internal sealed class SnapshotReads(TransactionContext context)
{
    // A reader without a limit may still want only a few entries, so pages start small and grow.
    private const int FirstPageEntries = 32, PageEntriesMax = 1_024;

    // This gives a few dozen keys per shard.
    private const int BatchKeysMax = 256;

    // Each buffered write divides a pushdown scan's range, which costs another request to every shard.
    private const int OwnWritesOfProgramMax = 32;

    // A statement that changes more than this would fill the block cache with versions that it makes obsolete.
    private const int ChangeCachedBytesMax = 4 * 1024 * 1024;

    private readonly ScanSettings _settings = new(context.StartDeadline, context.Limits.ScanPageBytesMax, FromNearest: true);

    /// <summary>The slots whose leaders a read barrier asks in advance, for the reads that may follow.</summary>
    public SlotRange Slots { get; private set; } = SlotRange.All;

    /// <summary>Returns the reads of a caller that expects to stay within some slots.</summary>
    public SnapshotReads Within(SlotRange slots)
    {
        if (slots == Slots)
            return this;
        SnapshotReads narrowed = (SnapshotReads)MemberwiseClone();
        narrowed.Slots = slots;
        return narrowed;
    }

    /// <summary>
    /// Reads a key locally, and returns false if that needs a request. Pass <see cref="Timestamp.Max"/> for the newest value.
    /// </summary>
    public bool TryGet(ReadOnlySpan<byte> key, Timestamp readAt, out byte[]? value)
    {
        value = null;
        return context.Local is { } local && local.TryGet(key, readAt, out value) && !context.Stopping.IsCancellationRequested;
    }

    /// <summary>
    /// Reads the keys of a batch that are available locally. Returns false if the node is stopping and the results must be discarded.
    /// </summary>
    public bool TryRead(ReadBatch batch, Timestamp readAt)
    {
        context.Local?.Read(batch, readAt);
        return !context.Stopping.IsCancellationRequested;
    }

    /// <summary>Reads the first page of a range locally. Returns false if that needs a request.</summary>
    public bool TryScan(PlacedRange range, Timestamp readAt, bool reverse, IScanResult page, out bool hasMore)
    {
        hasMore = false;
        return context.Local?.TryScan(range, readAt, reverse, page, _settings.PageBytesMax, out hasMore) == true;
    }

    /// <summary>Reads many short ranges locally, which are sorted by their starts. Returns false if that needs a request.</summary>
    public bool TryScan(ReadOnlySpan<PlacedRange> ranges, Timestamp readAt, IRangesResult result) =>
        context.Local?.TryScan(ranges, readAt, result) == true && !context.Stopping.IsCancellationRequested;

    /// <summary>
    /// Asks the key's leader for a value and the timestamp of its version. A null <paramref name="readAt"/> reads the newest.
    /// </summary>
    public async ValueTask<(byte[]? Value, Timestamp Written)> AskAsync(
        ReadOnlyMemory<byte> key, Timestamp? readAt, CancellationToken cancellationToken)
    {
        context.CheckAnyKey(key);
        using Deadline deadline = context.StartDeadline(cancellationToken);
        GetRequest request = new() { Key = key, ReadAt = readAt };
        ShardResponse response = await context.Router
            .ReadAsync(request, static (request, map) => map.Find(request.Key.Span), deadline, fromNearest: true).ConfigureAwait(false);
        return (response.Value, response.Timestamp);
    }

    /// <summary>
    /// Reads the keys at the indexes in <paramref name="places"/> into the same indexes of the values. The index list is modified.
    /// </summary>
    /// <remarks>A caller that will read nothing else at this timestamp turns <paramref name="passesBarrier"/> off.</remarks>
    public ValueTask<byte[]?[]> FillAsync(IReadOnlyList<ReadOnlyMemory<byte>> keys, List<int> places, byte[]?[] values, Timestamp readAt,
        bool passesBarrier, CancellationToken cancellationToken)
    {
        int openCount = 0;
        for (int first = 0; first < places.Count; first += BatchKeysMax)
        {
            using ReadBatch batch = ReadBatch.Rent();
            for (int i = first; i < Math.Min(places.Count, first + BatchKeysMax); i++)
                keys[places[i]].Span.CopyTo(batch.AddBlank(keys[places[i]].Length));
            bool counts = TryRead(batch, readAt);
            for (int i = 0; i < batch.Count; i++)
            {
                int place = places[first + i];
                if (counts && batch.IsKnown(i))
                    values[place] = batch.TryGetValue(i, out ReadOnlySpan<byte> value) ? value.ToArray() : null;
                else if (!TryGet(batch.KeyAt(i), readAt, out values[place]))      // a batch stops early at large values
                    places[openCount++] = place;
            }
        }

        places.RemoveRange(openCount, places.Count - openCount);
        return openCount == 0 ? new(values)
            : passesBarrier ? FillAfterBarrierAsync(keys, places, values, readAt, cancellationToken)
            : AskAsync(keys, places, values, readAt, cancellationToken);
    }

    private async ValueTask<byte[]?[]> FillAfterBarrierAsync(
        IReadOnlyList<ReadOnlyMemory<byte>> keys, List<int> places, byte[]?[] values, Timestamp readAt, CancellationToken cancellationToken)
    {
        return context.Router is { Barriers: { } barriers, Maps.Current: { } map } && await barriers
            .PassAsync(places.Select(place => map.Find(keys[place].Span)).Distinct(), Slots, readAt, shardsMin: 1, cancellationToken)
            .ConfigureAwait(false)
            ? await FillAsync(keys, places, values, readAt, passesBarrier: false, cancellationToken).ConfigureAwait(false)
            : await AskAsync(keys, places, values, readAt, cancellationToken).ConfigureAwait(false);
    }

    // Waits for what keeps a scan from this node's replicas: a barrier for its followers, and commits in progress at its leaders.
    private async ValueTask<bool> PrepareScanAsync(PlacedRange range, Timestamp readAt, CancellationToken cancellationToken)
    {
        bool hasPassed = context.Router is { Barriers: { } barriers, Maps.Current: { } map } && await barriers
            .PassAsync(map.FindAll(range.SlotsBy(map.PartitionRule)), Slots, readAt, shardsMin: 1, cancellationToken).ConfigureAwait(false);
        return (context.Local is { } local && await local.TryAwaitWritesAsync(range, readAt, cancellationToken).ConfigureAwait(false))
            || hasPassed;
    }

    private async ValueTask<byte[]?[]> AskAsync(
        IReadOnlyList<ReadOnlyMemory<byte>> keys, List<int> places, byte[]?[] values, Timestamp readAt, CancellationToken cancellationToken)
    {
        if (places is [int only])
        {
            values[only] = (await AskAsync(keys[only], readAt, cancellationToken).ConfigureAwait(false)).Value;
            return values;
        }

        List<ReadOnlyMemory<byte>> asked = places.ConvertAll(place => keys[place]);
        asked.ForEach(context.CheckAnyKey);
        using Deadline deadline = context.StartDeadline(cancellationToken);
        byte[]?[] read = await MultiGet.RunAsync(context.Router, asked, readAt, _settings.PageBytesMax, passesBarrier: false, deadline)
            .ConfigureAwait(false);
        for (int i = 0; i < read.Length; i++)
            values[places[i]] = read[i];
        return values;
    }

    /// <summary>Scans a range in key order, merged with a transaction's own writes.</summary>
    public IAsyncEnumerable<KeyValuePair<byte[], byte[]>> ScanAsync(
        PlacedRange range, Timestamp readAt, SortedMap own, ScanOptions options, CancellationToken cancellationToken) =>
        own.HasAny(range.Keys)
            ? OwnWritesMerge.RunAsync(ScanAsync(range, readAt, options, limit: null, cancellationToken), own, range, options)
            : ScanAsync(range, readAt, options, options.Limit, cancellationToken);

    /// <summary>Scans a range in key order, merged with a transaction's buffered and staged writes.</summary>
    public IAsyncEnumerable<KeyValuePair<byte[], byte[]>> ScanAsync(
        PlacedRange range, Timestamp readAt, OwnWrites own, ScanOptions options, CancellationToken cancellationToken) =>
        own.Staged?.Overlaps(range.Keys) == true
            ? own.MergeAsync(ScanAsync(range, readAt, options, limit: null, cancellationToken), range, options, cancellationToken)
            : ScanAsync(range, readAt, own.Buffered, options, cancellationToken);

    /// <summary>Returns whether a range needs a request to another node in any case.</summary>
    public bool IsForLookup(PlacedRange range) => context.Local?.LacksReplicaOf(range) == true;

    /// <inheritdoc cref="RangeLookups.RunAsync"/>
    public async ValueTask<LookupPage[]?> LookUpAsync(RangeLookups lookups, Timestamp readAt, CancellationToken cancellationToken)
    {
        context.ThrowIfDisposed();
        using Deadline deadline = context.StartDeadline(cancellationToken);
        return await lookups.RunAsync(context.Router, readAt, _settings.PageBytesMax, deadline).ConfigureAwait(false);
    }

    /// <summary>Scans a range with pushdown. The results are not in key order.</summary>
    public IAsyncEnumerable<IScanResult> ComputeAsync(
        PlacedRange range, Timestamp readAt, IScanPushdown program, CancellationToken cancellationToken) =>
        new PushdownScan(context.Router, _settings, readAt, program).RunAsync(range, cancellationToken);

    /// <summary>
    /// Scans with pushdown around a transaction's own writes. The shards evaluate the gaps between the written keys, and this node
    /// evaluates the written values.
    /// </summary>
    /// <returns>Null if the range has too many buffered writes.</returns>
    public IAsyncEnumerable<IScanResult>? TryCompute(
        PlacedRange range, Timestamp readAt, SortedMap own, IScanPushdown program, CancellationToken cancellationToken) =>
        own.In(range.Keys, reverse: false).Take(OwnWritesOfProgramMax + 1).ToArray() is { Length: <= OwnWritesOfProgramMax } writes
            ? ComputeAroundAsync(range, readAt, writes, program, cancellationToken) : null;

    private async IAsyncEnumerable<IScanResult> ComputeAroundAsync(
        PlacedRange rest, Timestamp readAt, SortedMapEntry[] writes, IScanPushdown program,
        [EnumeratorCancellation] CancellationToken cancellationToken)
    {
        for (int i = 0; ; i++)
        {
            PlacedRange stored = i < writes.Length ? rest with { Keys = KeyRange.Between(rest.Keys.Start, writes[i].Key) } : rest;
            if (!stored.Keys.IsEmpty)
            {
                await foreach (IScanResult page in ComputeAsync(stored, readAt, program, cancellationToken).ConfigureAwait(false))
                    yield return page;
            }

            if (i == writes.Length)
                yield break;
            rest = rest.After(writes[i].Key);
            if (writes[i].Value is not { } value)
                continue;
            IScanResult written = program.Begin();
            written.Add(writes[i].Key, value);
            written.Complete();
            yield return written;
        }
    }

    private async IAsyncEnumerable<KeyValuePair<byte[], byte[]>> ScanAsync(
        PlacedRange range, Timestamp readAt, ScanOptions options, int? limit, [EnumeratorCancellation] CancellationToken cancellationToken)
    {
        long left = limit ?? long.MaxValue;
        long cachedBytesLeft = options.BypassesCache ? -1 : options.IsForChange ? ChangeCachedBytesMax : long.MaxValue;
        bool reverse = options.Reverse;
        for (int wanted = limit ?? FirstPageEntries; ; wanted *= 8)
        {
            context.ThrowIfDisposed();
            cancellationToken.ThrowIfCancellationRequested();
            if (left == 0 || range.Keys.IsEmpty)
                yield break;
            wanted = (int)Math.Min(left, Math.Min(wanted, PageEntriesMax));
            EntryPage page = new(wanted, bypassesCache: cachedBytesLeft < 0);
            if (!TryScan(range, readAt, reverse, page, out bool hasMore)
                && !(await PrepareScanAsync(range, readAt, cancellationToken).ConfigureAwait(false)
                    && TryScan(range, readAt, reverse, page = new EntryPage(wanted, page.PassesCacheBy), out hasMore)))
            {
                break;
            }

            foreach (KeyValuePair<byte[], byte[]> entry in page)
                yield return entry;
            (left, cachedBytesLeft) = (left - page.Count, cachedBytesLeft - page.Bytes);
            if (!hasMore)
                yield break;
            range = range with { Keys = MergedScan.RangeAfter(range.Keys, page[^1].Key, reverse) };
        }

        await foreach (KeyValuePair<byte[], byte[]> entry in
            AskAsync(range, readAt, reverse, left, cancellationToken).ConfigureAwait(false))
        {
            yield return entry;
            if (--left == 0)
                yield break;
        }
    }

    private IAsyncEnumerable<KeyValuePair<byte[], byte[]>> AskAsync(
        PlacedRange range, Timestamp readAt, bool reverse, long wanted, CancellationToken cancellationToken) =>
        new MergedScan(context.Router, _settings)
            .RunAsync(range, _ => new(readAt), reverse, (int)Math.Min(wanted, PageEntriesMax), cancellationToken);

    private sealed class EntryPage(int entriesMax, bool bypassesCache) : List<KeyValuePair<byte[], byte[]>>, IScanResult
    {
        public bool IsFull => Count >= entriesMax;

        public bool PassesCacheBy => bypassesCache;

        public long Bytes { get; private set; }

        public void Add(ReadOnlySpan<byte> key, ReadOnlySpan<byte> value)
        {
            Add(KeyValuePair.Create(key.ToArray(), value.ToArray()));
            Bytes += key.Length + value.Length;
        }
    }
}
