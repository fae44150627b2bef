using ShardForge.Common;
using ShardForge.Replication.Protocol;

namespace ShardForge.Routing;

/// <summary>Reads the first entries of many ranges at one timestamp, with one <see cref="LookupProgram"/> for each shard.</summary>
/// <remarks>
/// A range's page ends where the first of its shards has stopped, so it lacks no entry before that key but the rejected ones.
/// </remarks>
/// <param name="Ranges">The ranges to read.</param>
/// <param name="IsReverse">Whether to read each range from its end.</param>
/// <param name="Wanted">The number of entries that the caller expects to need from each range.</param>
[System.Diagnostics.CodeAnalysis.SuppressMessage("Reliability", "CA2025",
    Justification = "All requests are awaited before their deadline goes.")]
internal sealed record RangeLookups(IReadOnlyList<PlacedRange> Ranges, bool IsReverse, int Wanted)
{
    private const int FilteredEntriesMax = 1_024, AllBytesMax = 8 * 1024 * 1024, PageBytesMin = 8 * 1024;

    /// <summary>See <see cref="LookupProgram.RowLookup"/>.</summary>
    public byte[]? RowLookup { get; init; }

    /// <summary>Whether <see cref="RowLookup"/> rejects rows, so that a shard has to look at more entries than it returns.</summary>
    public bool HasFilter { get; init; }

    /// <returns>A page for each range, or null if a shard was split meanwhile.</returns>
    public async ValueTask<LookupPage[]?> RunAsync(Router router, Timestamp readAt, int pageBytesMax, Deadline deadline)
    {
        ShardMap map = router.Maps.Current!;

        // The shards that this node leads come last, because they are read on the caller's thread.
        IGrouping<ShardRoute, int>[] shares = [.. Enumerable.Range(0, Ranges.Count)
            .SelectMany(i => map.FindAll(Ranges[i].SlotsBy(map.PartitionRule)), static (i, route) => (Place: i, Route: route))
            .GroupBy(static each => each.Route, static each => each.Place).OrderBy(share => router.IsLedHere(share.Key.Shard))];
        int pageCount = shares.Sum(static share => share.Count());
        int wanted = MergedScan.PageOf(Wanted, pageCount / Ranges.Count);
        ScanRequest scan = new()
        {
            Range = Ranges[0].Keys,
            ReadAt = readAt,
            Reverse = IsReverse,
            EntriesMax = HasFilter ? Math.Max(wanted, FilteredEntriesMax / Ranges.Count) : wanted,
            BytesMax = Math.Min(pageBytesMax, Math.Max(PageBytesMin, AllBytesMax / pageCount)),
        };
        List<LookupPage>[] answers;
        try
        {
            answers = await Task.WhenAll(shares.Select(share =>
                AskAsync(router, share.Key, [.. share.Select(i => Ranges[i].Keys)], scan, wanted, deadline))).ConfigureAwait(false);
        }
        catch (ShardChangedException)
        {
            return null;
        }

        ILookup<int, LookupPage> pages = shares.Zip(answers).SelectMany(static each => each.First.Zip(each.Second))
            .ToLookup(static each => each.First, static each => each.Second);
        return [.. Ranges.Select((range, i) => Merge(range, pages[i]))];
    }

    private async Task<List<LookupPage>> AskAsync(
        Router router, ShardRoute route, KeyRange[] ranges, ScanRequest scan, int wanted, Deadline deadline)
    {
        List<LookupPage> pages = new(ranges.Length);
        while (pages.Count < ranges.Length)
        {
            KeyRange[] rest = ranges[pages.Count..];
            ShardResponse response = await SendAsync(rest[0], new LookupProgram(rest, wanted, RowLookup).Encode()).ConfigureAwait(false);
            if (response.Entries is [{ Key: [] } answer])
            {
                pages.AddRange(LookupProgram.DecodeAnswer(answer.Value));
                continue;
            }

            // A replica of this node has answered, from which the rows cost no request either.
            ShardResponse[] others = await Task.WhenAll(rest.Skip(1).Select(range => SendAsync(range, program: null)))
                .ConfigureAwait(false);
            pages.AddRange(others.Prepend(response).Select(static page => new LookupPage(
                [.. page.Entries.Select(static entry => new LookupEntry(entry.Key, entry.Value, Row: null))],
                page.HasMore ? page.Entries[^1].Key : null)));
        }

        return pages;

        Task<ShardResponse> SendAsync(KeyRange range, byte[]? program) => router.ReadAsync(
            scan with { Range = range, EncodedProgram = program }, (_, map) => map.Find(route.Shard, route.Epoch), deadline,
            fromNearest: true).AsTask();
    }

    private LookupPage Merge(PlacedRange range, IEnumerable<LookupPage> pages)
    {
        IEnumerable<byte[]?> ends = pages.Select(static page => page.Last).Where(static last => last is not null);
        byte[]? last = IsReverse ? ends.Max(ByteOrder.Instance!) : ends.Min(ByteOrder.Instance!);
        int sign = IsReverse ? -1 : 1;
        List<LookupEntry> entries = [.. pages.SelectMany(static page => page.Entries)
            .Where(entry => range.IsWanted(entry.Key) && (last is null || sign * entry.Key.AsSpan().SequenceCompareTo(last) <= 0))];
        entries.Sort((x, y) => sign * x.Key.AsSpan().SequenceCompareTo(y.Key));
        return new LookupPage(entries, last);
    }
}
