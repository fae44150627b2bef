using ShardForge.Common;
using ShardForge.Replication.Protocol;
using ShardForge.Replication.Reads;

namespace ShardForge.Routing;

/// <summary>A scan with pushdown: the shards of a range evaluate a program over their entries in parallel, at one timestamp.</summary>
/// <remarks><code>
/// shard 1   page 1 ─► page 2 ─► page 3          results:   1.1  2.1  3.1  1.2  2.2  1.3
/// shard 2   page 1 ─► page 2                    a shard's next page starts when its previous one is returned
/// shard 3   page 1
/// </code>
/// The next result always comes from the shard with the lowest unread key. The order therefore depends only on the data, and a consumer
/// that needs key order buffers at most one page per shard. If a shard is split during the scan, the scan continues in both halves (R40),
/// as in <see cref="MergedScan"/>.
/// <para>A range in only a few shards would leave CPUs idle. So the rest of such a shard is divided into key ranges of about a page each
/// (<see cref="KeyStrides"/>), which are read like so many shards. Its first pages are short, so that a small table is divided too.</para>
/// </remarks>
internal sealed class PushdownScan(Router router, ScanSettings settings, Timestamp readAt, IScanPushdown program)
{
    /// <summary>The limit on concurrent page requests. Each one occupies a thread and buffers a page of results.</summary>
    private const int PagesAtOnceMax = 16;

    private const int PageEntriesMax = 16_384, FirstDividedEntries = 2_048;

    // Ranges that were guessed too wide are divided again while later ones hold their results, up to this many in all.
    private const int DividedPartsMax = 24;

    private static readonly int s_parallelism = Math.Clamp(Environment.ProcessorCount, 6, PagesAtOnceMax);

    private static readonly Comparer<Part> s_order = Comparer<Part>.Create(static (x, y) =>
        x.Rest.Start.Span.SequenceCompareTo(y.Rest.Start.Span) is not 0 and int order ? order : x.Shard.Slots.First - y.Shard.Slots.First);

    private sealed record Part(ShardRoute Shard, KeyRange Rest, int EntriesMax = PageEntriesMax);

    private sealed record Page(IScanResult? Result, IReadOnlyList<Part> Next)
    {
        public static Page Completed(IScanResult result, IReadOnlyList<Part> next)
        {
            result.Complete();
            return new Page(result, next);
        }
    }

    /// <summary>Scans the shards that have any of the range's slots. The range must have no keys in other slots.</summary>
    public async IAsyncEnumerable<IScanResult> RunAsync(
        PlacedRange range, [System.Runtime.CompilerServices.EnumeratorCancellation] CancellationToken cancellationToken)
    {
        using CancellationTokenSource ending = CancellationTokenSource.CreateLinkedTokenSource(cancellationToken);
        using IScanBuffers? buffers = program.OpenBuffers();
        Dictionary<Part, Task<Page>> running = new(ReferenceEqualityComparer.Instance);
        SlotRange slots = range.Slots ?? SlotRange.All;
        List<Part> shards = await FindPartsAsync(range.Keys, slots, cancellationToken).ConfigureAwait(false);

        // A search keeps its position in each shard between pages.
        int ways = program is ISearchPushdown ? 1 : s_parallelism / shards.Count;
        SortedSet<Part> parts = new(ways > 1 && shards is [var only] ? [only with { EntriesMax = FirstDividedEntries }] : shards, s_order);
        try
        {
            StartFirst(parts, running, buffers, isLong: false, ending.Token);
            while (parts.Min is { } first)
            {
                Page page = await running[first].ConfigureAwait(false);
                running.Remove(first);
                parts.Remove(first);
                parts.UnionWith(ways > 1 && page is { Result: not null, Next: [var rest] }
                    ? Divide(first, rest.Rest, Math.Min(ways, DividedPartsMax - parts.Count)) : page.Next);
                StartFirst(parts, running, buffers, isLong: true, ending.Token);
                if (page.Result is null)
                    continue;
                page.Result.NoteRest(parts.Min?.Rest.Start);
                yield return page.Result;
            }
        }
        finally
        {
            await ending.CancelAsync().ConfigureAwait(false);
            await ((Task)Task.WhenAll(running.Values)).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
        }
    }

    // The last range is the one whose page will be full, and so gives the stride of the next division.
    private static List<Part> Divide(Part read, KeyRange rest, int count)
    {
        List<Part> parts = KeyStrides.Divide(read.Rest.Start.Span, rest, count).ConvertAll(range => new Part(read.Shard, range));
        parts[^1] = parts[^1] with { EntriesMax = Math.Min(2 * read.EntriesMax, PageEntriesMax) };
        return parts;
    }

    // The first part is always read, because its page is the next to be returned.
    private void StartFirst(SortedSet<Part> parts, Dictionary<Part, Task<Page>> running, IScanBuffers? buffers, bool isLong,
        CancellationToken cancellationToken)
    {
        if (parts.Min is { } first && !running.ContainsKey(first))
            running.Add(first, ReadAsync(first, isLong, cancellationToken));
        Part[] waiting = [.. parts.Take(PagesAtOnceMax).Where(part => !running.ContainsKey(part))];
        int count = buffers is null ? waiting.Length : buffers.HoldPages(running.Count, running.Count + waiting.Length) - running.Count;
        foreach (Part part in waiting.AsSpan(0, count))
            running.Add(part, ReadAsync(part, isLong, cancellationToken));
    }

    private async Task<List<Part>> FindPartsAsync(KeyRange range, SlotRange slots, CancellationToken cancellationToken)
    {
        using Deadline deadline = settings.StartDeadline(cancellationToken);
        ShardMap map = await router.GetMapAsync(deadline).ConfigureAwait(false);
        return [.. map.FindAll(slots).Select(shard => new Part(shard, range))];
    }

    private async Task<Page> ReadAsync(Part part, bool isLong, CancellationToken cancellationToken)
    {
        await (isLong ? ThreadPoolYield.AsLongWork(program.Owner) : ThreadPoolYield.AsBefore());
        cancellationToken.ThrowIfCancellationRequested();
        ScanRequest request = new()
        {
            Range = part.Rest,
            ReadAt = readAt,
            Program = program,
            EntriesMax = part.EntriesMax,
            BytesMax = settings.PageBytesMax,
        };
        ShardResponse response;
        try
        {
            using Deadline deadline = settings.StartDeadline(cancellationToken);
            response = await router.ReadAsync(
                request, (_, map) => map.Find(part.Shard.Shard, part.Shard.Epoch), deadline, settings.FromNearest).ConfigureAwait(false);
        }
        catch (ShardChangedException)
        {
            return new Page(null, await FindPartsAsync(part.Rest, part.Shard.Slots, cancellationToken).ConfigureAwait(false));
        }

        if ((response.Entries is [{ Key: [] } only] ? program.Decode(only.Value) : response.Computed) is { } computed)
            return Page.Completed(computed, response.HasMore ? [part with { Rest = part.Rest.BeginningAt(response.Value!) }] : []);
        IScanResult result = program.Begin();
        TimeSlice turn = default;
        for (int i = 0; i < response.Entries.Count; i++)
        {
            await turn.YieldIfOver(program.Owner);
            if (i > 0 && result.IsFull)
                return Page.Completed(result, [part with { Rest = part.Rest.BeginningAt(response.Entries[i].Key) }]);
            result.Add(response.Entries[i].Key, response.Entries[i].Value);
        }

        return Page.Completed(
            result, response.HasMore ? [part with { Rest = MergedScan.RangeAfter(part.Rest, response.Entries[^1].Key, reverse: false) }]
                : []);
    }
}
