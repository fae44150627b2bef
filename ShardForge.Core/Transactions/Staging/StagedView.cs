using System.Runtime.CompilerServices;
using ShardForge.Common;
using ShardForge.Mvcc;
using ShardForge.Replication.Staging;
using ShardForge.Routing;
using ShardForge.Storage;
using ShardForge.Transactions.Reads;

namespace ShardForge.Transactions.Staging;

/// <summary>A transaction's writes at one moment: those in its buffer, above those that it had staged by then. Immutable.</summary>
/// <param name="Buffered">The writes in memory, in which a null value is a delete.</param>
/// <param name="Staged">The staged writes, or null if there are none.</param>
internal readonly record struct OwnWrites(SortedMap Buffered, StagedView? Staged = null)
{
    public static OwnWrites None => new(SortedMap.Empty);

    /// <summary>Whether the range may have a write. The answer is exact only for the buffer.</summary>
    public bool HasAny(KeyRange range) => Buffered.HasAny(range) || Staged?.Overlaps(range) == true;

    /// <summary>Whether the key may have a write. The answer is exact only for the buffer.</summary>
    public bool MayHave(ReadOnlySpan<byte> key) => Buffered.TryGet(key, out _) || Staged?.Covers(key) == true;

    /// <summary>Merges the writes of a range into a scan of the snapshot, which has no limit.</summary>
    public IAsyncEnumerable<KeyValuePair<byte[], byte[]>> MergeAsync(
        IAsyncEnumerable<KeyValuePair<byte[], byte[]>> stored, PlacedRange range, ScanOptions options,
            CancellationToken cancellationToken) =>
        OwnWritesMerge.RunAsync(Staged?.MergeAsync(stored, range, options, cancellationToken) ?? stored, Buffered, range, options);

    /// <summary>Completes a read of keys, whose values have come from the buffer or the snapshot, with the staged writes.</summary>
    public ValueTask<byte[]?[]> OverlayAsync(
        IReadOnlyList<ReadOnlyMemory<byte>> keys, ValueTask<byte[]?[]> reading, CancellationToken cancellationToken) =>
        Staged is null ? reading : Staged.OverlayAsync(keys, Buffered, reading, cancellationToken);
}

/// <summary>Reads a transaction's staged writes back from the shards, as far as one sequence number (R86). Thread-safe.</summary>
/// <remarks>Only the shards of <paramref name="slots"/> know the transaction, and any other would take it for rolled back.</remarks>
internal sealed class StagedView(TransactionContext context, WriteStaging staging, StagedTransaction record, ulong upTo, SlotRange slots)
{
    private const int PageEntriesMax = 1_024;

    private readonly StagedUpTo _upTo = new(record.Id, upTo);

    /// <summary>The highest sequence number that the view shows. Later writes have higher ones.</summary>
    public ulong LastSequence => _upTo.Sequence;

    public bool Covers(ReadOnlySpan<byte> key) => record.Covers(key) && slots.Contains(NamespaceKey.SlotOf(key));

    public bool Overlaps(KeyRange range) => record.Overlaps(range);

    /// <summary>Returns the last staged write of each key, or null for a key that has none.</summary>
    public async ValueTask<StagedWrite?[]> FindAsync(IReadOnlyList<ReadOnlyMemory<byte>> keys, CancellationToken cancellationToken)
    {
        if (keys.Count == 0)
            return [];

        await staging.SettleAsync(cancellationToken).ConfigureAwait(false);
        using Deadline deadline = context.StartDeadline(cancellationToken);
        byte[]?[] found = await MultiGet.RunAsync(
            context.Router, keys, Timestamp.Max, context.Limits.ScanPageBytesMax, passesBarrier: false, deadline, staged: _upTo)
            .ConfigureAwait(false);
        return Array.ConvertAll(found, static sent => sent is null ? (StagedWrite?)null : StagedWrite.Decode(sent));
    }

    /// <summary>See <see cref="OwnWrites.OverlayAsync"/>.</summary>
    public async ValueTask<byte[]?[]> OverlayAsync(
        IReadOnlyList<ReadOnlyMemory<byte>> keys, SortedMap buffered, ValueTask<byte[]?[]> reading, CancellationToken cancellationToken)
    {
        byte[]?[] values = await reading.ConfigureAwait(false);
        int[] places = [.. Enumerable.Range(0, keys.Count).Where(i => Covers(keys[i].Span) && !buffered.TryGet(keys[i].Span, out _))];
        StagedWrite?[] found = await FindAsync(Array.ConvertAll(places, i => keys[i]), cancellationToken).ConfigureAwait(false);
        for (int i = 0; i < places.Length; i++)
        {
            if (found[i] is { } write)
                values[places[i]] = write.IsDelete ? null : write.Value.ToArray();
        }
        return values;
    }

    /// <summary>Merges the staged writes of a range into a scan of the snapshot, which has no limit.</summary>
    public IAsyncEnumerable<KeyValuePair<byte[], byte[]>> MergeAsync(IAsyncEnumerable<KeyValuePair<byte[], byte[]>> stored,
        PlacedRange range, ScanOptions options, CancellationToken cancellationToken) =>
        (range.Slots ?? SlotRange.All) is var wanted && wanted.Overlaps(slots)
            ? MergeWithinAsync(stored, range with { Slots = wanted.Intersect(slots) }, options, cancellationToken) : stored;

    private async IAsyncEnumerable<KeyValuePair<byte[], byte[]>> MergeWithinAsync(IAsyncEnumerable<KeyValuePair<byte[], byte[]>> stored,
        PlacedRange range, ScanOptions options, [EnumeratorCancellation] CancellationToken cancellationToken)
    {
        await staging.SettleAsync(cancellationToken).ConfigureAwait(false);
        ScanSettings settings = new(context.StartDeadline, context.Limits.ScanPageBytesMax) { Staged = _upTo };
        IAsyncEnumerator<KeyValuePair<byte[], byte[]>> writes = new MergedScan(context.Router, settings)
            .RunAsync(range, static _ => new(Timestamp.Max), options.Reverse, Math.Min(options.Limit ?? int.MaxValue, PageEntriesMax),
                cancellationToken)
            .GetAsyncEnumerator(cancellationToken);
        await using ConfiguredAsyncDisposable endingWrites = writes.ConfigureAwait(false);
        IAsyncEnumerator<KeyValuePair<byte[], byte[]>> entries = stored.GetAsyncEnumerator(cancellationToken);
        await using ConfiguredAsyncDisposable endingEntries = entries.ConfigureAwait(false);

        bool hasWrite = false, hasEntry = false;
        for (int order = 0; ;)      // the last step took the write if negative, the stored entry if positive, and both if zero
        {
            if (order <= 0)
                hasWrite = await writes.MoveNextAsync().ConfigureAwait(false);
            if (order >= 0)
                hasEntry = await entries.MoveNextAsync().ConfigureAwait(false);
            if (!hasWrite && !hasEntry)
                break;

            order = !hasEntry ? -1 : !hasWrite ? 1
                : writes.Current.Key.AsSpan().SequenceCompareTo(entries.Current.Key) * (options.Reverse ? -1 : 1);
            if (order <= 0 && writes.Current.Value.Length > 0)
            {
                if (StagedWrite.Decode(writes.Current.Value) is { IsDelete: false } write)
                    yield return new(writes.Current.Key, write.Value.ToArray());
            }
            else if (order >= 0)
            {
                yield return entries.Current;
            }
        }
    }
}
