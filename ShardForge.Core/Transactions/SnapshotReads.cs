using System.Runtime.CompilerServices;
using ShardForge.Common;
using ShardForge.Mvcc;
using ShardForge.Replication;
using ShardForge.Replication.Reads;
using ShardForge.Routing;
using ShardForge.Storage;

namespace ShardForge.Transactions;

/// <summary>Reads as of a timestamp whose history the caller holds. Nothing of them is checked at a commit.</summary>
/// <remarks>Each is tried on this node first (<see cref="LocalReads"/>). Safe for concurrent use.</remarks>
internal sealed class SnapshotReads(TransactionContext context)
{
    // A reader that names no limit may still want few entries; one that goes on gets larger pages.
    private const int FirstPageEntries = 32, PageEntriesMax = 1_024;

    // Some dozen for each shard.
    private const int BatchKeysMax = 256;

    // Each costs a request to every shard.
    private const int OwnWritesOfProgramMax = 32;

    private readonly ScanSettings _settings = new(context.StartDeadline, context.Limits.ScanPageBytesMax);

    /// <summary>False: not known here and now. <paramref name="readAt"/>: <see cref="Timestamp.Max"/> for the newest value.</summary>
    public bool TryGet(ReadOnlySpan<byte> key, Timestamp readAt, out byte[]? value)
    {
        value = null;
        return context.Local is { } local && local.TryGet(key, readAt, out value) && !context.Stopping.IsCancellationRequested;
    }

    /// <summary>Reads those keys of a batch that are known here and now. False: nothing of it counts.</summary>
    public bool TryRead(ReadBatch batch, Timestamp readAt)
    {
        context.Local?.Read(batch, readAt);
        return !context.Stopping.IsCancellationRequested;
    }

    /// <summary>The first entries of a range, until the page is full or has its bytes. False: not known here and now.</summary>
    public bool TryScan(PlacedRange range, Timestamp readAt, bool reverse, IScanResult page, out bool hasMore)
    {
        hasMore = false;
        return context.Local?.TryScan(range, readAt, reverse, page, _settings.PageBytesMax, out hasMore) == true;
    }

    /// <summary>Asks the key's leader for a value and the timestamp of its version. <paramref name="readAt"/>: null for the newest.</summary>
    public async ValueTask<(byte[]? Value, Timestamp Written)> AskAsync(
        ReadOnlyMemory<byte> key, Timestamp? readAt, CancellationToken cancellationToken)
    {
        context.CheckAnyKey(key);
        using Deadline deadline = context.StartDeadline(cancellationToken);
        GetRequest request = new() { Key = key, ReadAt = readAt };
        ShardResponse response = await context.Router.ReadAsync(request, static (request, map) => map.Find(request.Key.Span), deadline)
            .ConfigureAwait(false);
        return (response.Value, response.Timestamp);
    }

    /// <summary>Reads the keys at some places, and puts their values to the same places. <paramref name="places"/>: changed.</summary>
    public ValueTask<byte[]?[]> FillAsync(
        IReadOnlyList<ReadOnlyMemory<byte>> keys, List<int> places, byte[]?[] values, Timestamp readAt, CancellationToken cancellationToken)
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
                else if (!TryGet(batch.KeyAt(i), readAt, out values[place]))      // large values fill a batch
                    places[openCount++] = place;
            }
        }

        places.RemoveRange(openCount, places.Count - openCount);
        return openCount == 0 ? new(values) : AskAsync(keys, places, values, readAt, cancellationToken);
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
        byte[]?[] read = await MultiGet.RunAsync(context.Router, asked, readAt, _settings.PageBytesMax, fromNearest: false, deadline)
            .ConfigureAwait(false);
        for (int i = 0; i < read.Length; i++)
            values[places[i]] = read[i];
        return values;
    }

    /// <summary>The entries of a range in key order, with a transaction's own writes in the place of what they replace.</summary>
    public IAsyncEnumerable<KeyValuePair<byte[], byte[]>> ScanAsync(
        PlacedRange range, Timestamp readAt, SortedMap own, ScanOptions options, CancellationToken cancellationToken) =>
        own.HasAny(range.Keys)
            ? OwnWritesMerge.RunAsync(ScanAsync(range, readAt, options.Reverse, limit: null, cancellationToken), own, range, options)
            : ScanAsync(range, readAt, options.Reverse, options.Limit, cancellationToken);

    /// <summary>Runs a program over a range, in an order of its own.</summary>
    public IAsyncEnumerable<IScanResult> ComputeAsync(
        KeyRange range, Timestamp readAt, IScanProgram program, CancellationToken cancellationToken) =>
        new ComputedScan(context.Router, _settings, readAt, program).RunAsync(range, cancellationToken);

    /// <summary>The same with a transaction's own writes: it runs over what lies between them, and over each of them here.</summary>
    /// <returns>Null: they are too many.</returns>
    public IAsyncEnumerable<IScanResult>? TryCompute(
        KeyRange range, Timestamp readAt, SortedMap own, IScanProgram program, CancellationToken cancellationToken) =>
        own.In(range, reverse: false).Take(OwnWritesOfProgramMax + 1).ToArray() is { Length: <= OwnWritesOfProgramMax } writes
            ? ComputeAroundAsync(range, readAt, writes, program, cancellationToken) : null;

    private async IAsyncEnumerable<IScanResult> ComputeAroundAsync(
        KeyRange rest, Timestamp readAt, SortedMapEntry[] writes, IScanProgram program,
        [EnumeratorCancellation] CancellationToken cancellationToken)
    {
        for (int i = 0; ; i++)
        {
            if ((i < writes.Length ? KeyRange.Between(rest.Start, writes[i].Key) : rest) is { IsEmpty: false } stored)
            {
                await foreach (IScanResult page in ComputeAsync(stored, readAt, program, cancellationToken).ConfigureAwait(false))
                    yield return page;
            }

            if (i == writes.Length)
                yield break;
            rest = MergedScan.Behind(rest, writes[i].Key, reverse: false);
            if (writes[i].Value is not { } value)
                continue;
            IScanResult written = program.Begin();
            written.Add(writes[i].Key, value);
            written.Complete();
            yield return written;
        }
    }

    private async IAsyncEnumerable<KeyValuePair<byte[], byte[]>> ScanAsync(
        PlacedRange range, Timestamp readAt, bool reverse, int? limit, [EnumeratorCancellation] CancellationToken cancellationToken)
    {
        long left = limit ?? long.MaxValue;
        for (int wanted = limit ?? FirstPageEntries; ; wanted *= 8)
        {
            context.ThrowIfDisposed();
            cancellationToken.ThrowIfCancellationRequested();
            if (left == 0 || range.Keys.IsEmpty)
                yield break;
            wanted = (int)Math.Min(left, Math.Min(wanted, PageEntriesMax));
            EntryPage page = new(wanted);
            if (!TryScan(range, readAt, reverse, page, out bool hasMore))
                break;
            foreach (KeyValuePair<byte[], byte[]> entry in page)
                yield return entry;
            left -= page.Count;
            if (!hasMore)
                yield break;
            range = range with { Keys = MergedScan.Behind(range.Keys, page[^1].Key, reverse) };
        }

        await foreach (KeyValuePair<byte[], byte[]> entry in AskAsync(range, readAt, reverse, left, cancellationToken).ConfigureAwait(false))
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

    private sealed class EntryPage(int entriesMax) : List<KeyValuePair<byte[], byte[]>>, IScanResult
    {
        public bool IsFull => Count >= entriesMax;

        public void Add(ReadOnlySpan<byte> key, ReadOnlySpan<byte> value) => Add(KeyValuePair.Create(key.ToArray(), value.ToArray()));
    }
}
