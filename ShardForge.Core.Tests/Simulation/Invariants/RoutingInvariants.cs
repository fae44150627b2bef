using System.Runtime.CompilerServices;
using ShardForge.Common;
using ShardForge.Replication.Reads;
using ShardForge.Routing;

namespace ShardForge.Tests.Simulation;

/// <summary>Gives the <see cref="ReadModel"/> the reads that a node puts together from several shards and pages.</summary>
internal static class RoutingInvariants
{
    private static ReadModel Reads => Invariants.Store.Reads;

    [Hook(typeof(LocalReads), nameof(LocalReads.TryScan), Kind = HookKind.Wraps)]
    public static bool TryMergeLocally(
        LocalReads local, PlacedRange range, Timestamp readAt, bool reverse, IScanResult page, int bytesMax, out bool hasMore)
    {
        if (!Invariants.Apply)
            return HookAttribute.Original(local).TryScan(range, readAt, reverse, page, bytesMax, out hasMore);
        WatchedPushdown.Page watched = new(page);
        if (!HookAttribute.Original(local).TryScan(range, readAt, reverse, watched, bytesMax, out hasMore))
            return false;
        Reads.NoteScan(
            new(range.Keys, SlotsOf(range)) { At = readAt, Reverse = reverse, Entries = watched.Entries, IsComplete = !hasMore });
        return true;
    }

    [Hook(typeof(LocalReads), nameof(LocalReads.TryScan), Kind = HookKind.Wraps)]
    public static bool TryScanRangesLocally(LocalReads local, ReadOnlySpan<PlacedRange> ranges, Timestamp readAt, IRangesResult result)
    {
        if (!Invariants.Apply)
            return HookAttribute.Original(local).TryScan(ranges, readAt, result);
        WatchedRanges watched = new(result);
        if (!HookAttribute.Original(local).TryScan(ranges, readAt, watched))
            return false;
        ILookup<int, ScanRecord.Entry> found = watched.Entries.ToLookup(static each => each.Range, static each => each.Entry);
        for (int i = 0; i < ranges.Length; i++)
        {
            // The shards are read one after the other, so a range that was cut short has arbitrary keys.
            if (watched.CutShort.Contains(i))
            {
                foreach (ScanRecord.Entry entry in found[i])
                    Reads.NoteGet(entry.Key!.Bytes, readAt, readAt, entry.Value);
                continue;
            }

            List<ScanRecord.Entry> entries = [.. found[i].OrderBy(static each => each.Key!.Bytes, ByteOrder.Instance)];
            Reads.NoteScan(new(ranges[i].Keys, SlotsOf(ranges[i])) { At = readAt, Entries = entries, IsComplete = true });
        }

        return true;
    }

    [Hook(typeof(MergedScan), nameof(MergedScan.RunAsync), Kind = HookKind.Wraps)]
    public static IAsyncEnumerable<KeyValuePair<byte[], byte[]>> MergePagesAsync(MergedScan scan, PlacedRange range,
        Func<Deadline, ValueTask<Timestamp>> takeSnapshot, bool reverse, int pageEntriesMax, CancellationToken cancellationToken)
    {
        ScanSettings settings = SettingsOf(scan);
        if (!Invariants.Apply || settings.Staged is not null)
            return HookAttribute.Original(scan).RunAsync(range, takeSnapshot, reverse, pageEntriesMax, cancellationToken);
        ScanRecord record = new(range.Keys, SlotsOf(range)) { Reverse = reverse, After = settings.After };
        Func<Deadline, ValueTask<Timestamp>> take = deadline => Invariants.ThenAsync(takeSnapshot(deadline), at => record.At = at);
        return WatchAsync(
            HookAttribute.Original(scan).RunAsync(range, take, reverse, pageEntriesMax, cancellationToken), scan, record, default);
    }

    [Hook(typeof(MultiGet), nameof(MultiGet.RunAsync), Kind = HookKind.Wraps)]
    public static ValueTask<byte[]?[]> GetFromAllShardsAsync(Router router, IReadOnlyList<ReadOnlyMemory<byte>> keys, Timestamp readAt,
        int pageBytesMax, bool passesBarrier, Deadline deadline, HashSet<byte[]>? expiring, Replication.Staging.StagedUpTo? staged) =>
        Invariants.ThenAsync(
            MultiGet.RunAsync(HookAttribute.Original(router), keys, readAt, pageBytesMax, passesBarrier, deadline, expiring, staged),
            values =>
            {
                for (int i = 0; i < values.Length && staged is null; i++)
                    Reads.NoteGet(keys[i].Span, readAt, readAt, KeyModel.HashOrNull(values[i]));
            });

    private static Func<KeyModel, bool> SlotsOf(PlacedRange range) => key => range.IsWanted(key.Bytes);

    private static async IAsyncEnumerable<KeyValuePair<byte[], byte[]>> WatchAsync(IAsyncEnumerable<KeyValuePair<byte[], byte[]>> entries,
        MergedScan scan, ScanRecord record, [EnumeratorCancellation] CancellationToken cancellationToken = default)
    {
        try
        {
            await foreach (KeyValuePair<byte[], byte[]> entry in entries.WithCancellation(cancellationToken).ConfigureAwait(false))
            {
                record.Add(entry, SettingsOf(scan).Content, scan.Expiry);
                yield return entry;
            }

            record.IsComplete = true;
        }
        finally
        {
            Reads.NoteScan(record);
        }
    }

    [UnsafeAccessor(UnsafeAccessorKind.Field, Name = "_settings")]
    private static extern ref ScanSettings SettingsOf(MergedScan scan);

    private sealed class WatchedRanges(IRangesResult result) : IRangesResult
    {
        public List<(int Range, ScanRecord.Entry Entry)> Entries { get; } = [];

        public HashSet<int> CutShort { get; } = [];

        public bool Wants(int range)
        {
            bool wants = result.Wants(range);
            if (!wants)
                CutShort.Add(range);
            return wants;
        }

        public void Add(int range, ReadOnlySpan<byte> key, ReadOnlySpan<byte> value)
        {
            Entries.Add((range, ScanRecord.EntryOf(key, value)));
            result.Add(range, key, value);
        }
    }
}
