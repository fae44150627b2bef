using System.Runtime.CompilerServices;
using ShardForge.Common;
using ShardForge.Mvcc;
using ShardForge.Replication.Protocol;
using ShardForge.Routing;
using ShardForge.Transactions.History;

namespace ShardForge.Transactions.Reads;

/// <summary>Scans a range over all its shards, at one timestamp, outside of a transaction.</summary>
/// <remarks>
/// The scan keeps its snapshot open (<see cref="OpenScan"/>) until its enumerator is disposed or has been idle for too long.
/// </remarks>
internal sealed class StoreScan(TransactionContext context, ReadTimestamps timestamps)
{
    /// <summary>Returns the entries in key order. The snapshot is taken at the enumerator's first move.</summary>
    /// <typeparam name="TEntry">The type that the caller gets for each entry.</typeparam>
    /// <typeparam name="TShape">Converts a raw entry to that type.</typeparam>
    /// <param name="range">The range, already validated.</param>
    /// <param name="options">The options, already validated except for <see cref="ScanOptions.MaxStaleness"/>.</param>
    /// <param name="content">What the shards send for each entry.</param>
    /// <param name="cancellationToken">Cancels the scan.</param>
    /// <param name="after">See <see cref="ScanRequest.After"/>.</param>
    public async IAsyncEnumerable<TEntry> RunAsync<TEntry, TShape>(
        PlacedRange range, ScanOptions options, ScanContent content, [EnumeratorCancellation] CancellationToken cancellationToken,
        Timestamp? after = null)
        where TShape : struct, IEntryShape<TEntry>
    {
        context.ThrowIfDisposed();
        context.ThrowIfRejected();
        cancellationToken.ThrowIfCancellationRequested();
        if (options.Limit == 0)
            yield break;
        Timestamp? at = null, nearest = null;
        if (options.MaxStaleness is { } maxStaleness)
        {
            ReadTimestamps.CheckStaleness(maxStaleness, options is not { At: null, AtTimestamp: null });
            at = nearest = timestamps.ChooseNearest(range, maxStaleness);
        }
        else if (options is not { At: null, AtTimestamp: null })
        {
            using Deadline deadline = context.StartDeadline(cancellationToken);
            at = await timestamps.FindAsync(options.At, options.AtTimestamp, deadline).ConfigureAwait(false);
        }

        using OpenScan snapshot = context.Snapshots.OpenScan(context.Timestamps.LastKnown, at);
        Func<Deadline, ValueTask<Timestamp>> takeSnapshot = at is { } given ? _ => new(given) : timestamps.TakeAsync;
        ScanSettings settings = new(
            context.StartDeadline, context.Limits.ScanPageBytesMax, FromNearest: nearest is not null || content == ScanContent.Versions,
            content, after, ReadsAhead: content == ScanContent.Versions)
        {
            PassesBarrier = nearest is null && content != ScanContent.Versions,
        };
        MergedScan scan = new(context.Router, settings);
        long left = options.Limit ?? long.MaxValue;
        int pageEntries = (int)Math.Min(TransactionContext.PageEntriesMax, left);
        await foreach (KeyValuePair<byte[], byte[]> entry in scan
            .RunAsync(range, takeSnapshot, options.Reverse, pageEntries, cancellationToken).ConfigureAwait(false))
        {
            yield return TShape.Make(entry, scan.Expiry);
            if (--left == 0)
                yield break;
            context.ThrowIfDisposed();
            snapshot.Move();
        }
    }
}

/// <summary>Yields each entry as a key with its complete version, for backups.</summary>
internal readonly struct WholeVersion : IEntryShape<(byte[] Key, StoredVersion Version, ReadOnlyMemory<byte> Value)>
{
    public static (byte[] Key, StoredVersion Version, ReadOnlyMemory<byte> Value) Make(
        KeyValuePair<byte[], byte[]> entry, Timestamp expiry) =>
        (entry.Key, StoredVersion.Decode(entry.Value, out ReadOnlyMemory<byte> value), value);
}

/// <summary>Converts a raw scan entry to the type that the scan yields.</summary>
internal interface IEntryShape<TEntry>
{
    static abstract TEntry Make(KeyValuePair<byte[], byte[]> entry, Timestamp expiry);
}

/// <summary>Yields each entry as a key and a value.</summary>
internal readonly struct PlainEntry : IEntryShape<KeyValuePair<byte[], byte[]>>
{
    public static KeyValuePair<byte[], byte[]> Make(KeyValuePair<byte[], byte[]> entry, Timestamp expiry) => entry;
}

/// <summary>Yields each entry as a key, a value and the value's expiry.</summary>
internal readonly struct FullEntry : IEntryShape<ScanEntry>
{
    public static ScanEntry Make(KeyValuePair<byte[], byte[]> entry, Timestamp expiry) =>
        new(entry.Key, entry.Value) { ExpiresAt = expiry.IsZero ? null : expiry.Time };
}

/// <summary>Yields only the key of each entry.</summary>
internal readonly struct KeyOnlyEntry : IEntryShape<byte[]>
{
    public static byte[] Make(KeyValuePair<byte[], byte[]> entry, Timestamp expiry) => entry.Key;
}
