using System.Runtime.CompilerServices;
using ShardForge.Routing;
using ShardForge.Storage;

namespace ShardForge.Transactions.Reads;

/// <summary>
/// Scans a range inside a transaction: the snapshot, merged with the transaction's own writes as of the enumerator's first move.
/// </summary>
internal sealed class TransactionScan(
    ClientTransaction transaction, TransactionContext context, TransactionWrites writes, TransactionReads reads)
{
    /// <summary>Scans like <see cref="RunAsync"/>, and adds the scanned part of the range to the read set.</summary>
    /// <remarks>
    /// If the scan stops early, only the range up to the last returned key is validated, so that writes to the unread rest cause no
    /// conflict.
    /// </remarks>
    public async IAsyncEnumerable<KeyValuePair<byte[], byte[]>> RunAndNoteAsync(
        PlacedRange range, ScanOptions options, [EnumeratorCancellation] CancellationToken cancellationToken)
    {
        PlacedRange whole = range with { Keys = Copy(range.Keys) };
        await transaction.PrepareReadAsync(cancellationToken).ConfigureAwait(false);
        await foreach (KeyValuePair<byte[], byte[]> entry in NoteAsync(whole, options, RunAsync(whole, options, cancellationToken))
            .ConfigureAwait(false))
            yield return entry;
    }

    /// <summary>Forwards the entries of a scan, and adds the part of the range that they cover to the read set.</summary>
    public async IAsyncEnumerable<KeyValuePair<byte[], byte[]>> NoteAsync(
        PlacedRange whole, ScanOptions options, IAsyncEnumerable<KeyValuePair<byte[], byte[]>> entries)
    {
        transaction.CheckOpen();
        int place = reads.Note(whole);
        byte[] last = [];       // a copy, because the caller owns the returned keys
        int lastBytes = 0, count = 0;
        bool isWhole = false;
        try
        {
            await foreach (KeyValuePair<byte[], byte[]> entry in entries.ConfigureAwait(false))
            {
                lastBytes = entry.Key.Length;
                if (last.Length < lastBytes)
                    last = new byte[2 * lastBytes];
                entry.Key.CopyTo(last, 0);
                count++;
                yield return entry;
            }

            isWhole = count != options.Limit;
        }
        finally
        {
            if (!isWhole && count > 0)
                reads.Narrow(place, whole with { Keys = UpTo(whole.Keys, last[..lastBytes], options.Reverse) });
        }
    }

    private static KeyRange UpTo(KeyRange range, byte[] last, bool reverse)
    {
        if (!reverse)
            return KeyRange.Between(range.Start, (byte[])[.. last, 0]);
        return range.HasEnd ? KeyRange.Between(last, range.End) : KeyRange.From(last);
    }

    /// <summary>Returns the entries in key order, without adding the range to the read set.</summary>
    public async IAsyncEnumerable<KeyValuePair<byte[], byte[]>> RunAsync(
        PlacedRange range, ScanOptions options, [EnumeratorCancellation] CancellationToken cancellationToken)
    {
        transaction.CheckOpen();
        cancellationToken.ThrowIfCancellationRequested();
        if (options.Limit == 0 || range.Keys.IsEmpty)
            yield break;
        await transaction.PrepareReadAsync(cancellationToken).ConfigureAwait(false);
        reads.HasRead = true;
        long left = options.Limit ?? long.MaxValue;
        await foreach (KeyValuePair<byte[], byte[]> entry in AskAsync(range, options, cancellationToken).ConfigureAwait(false))
        {
            transaction.CheckOpen();
            yield return entry;
            if (--left == 0)
                yield break;
            transaction.CheckOpen();
        }
    }

    private IAsyncEnumerable<KeyValuePair<byte[], byte[]>> AskAsync(
        PlacedRange range, ScanOptions options, CancellationToken cancellationToken)
    {
        SortedMap own = writes.Current;
        ScanSettings settings = new(transaction.StartDeadline, context.Limits.ScanPageBytesMax) { PassesBarrier = true };
        MergedScan scan = new(context.Router, settings);
        bool hasOwn = own.HasAny(range.Keys);
        int pageEntries = Math.Min(TransactionContext.PageEntriesMax, Math.Max(options.Limit ?? int.MaxValue, hasOwn ? own.Count : 0));
        IAsyncEnumerable<KeyValuePair<byte[], byte[]>> entries =
            scan.RunAsync(range, _ => new(transaction.Start), options.Reverse, pageEntries, cancellationToken);
        return hasOwn ? OwnWritesMerge.RunAsync(entries, own, range, options) : entries;
    }

    // The range is kept until the commit validates it, and the caller may reuse its memory after the scan.
    private static KeyRange Copy(KeyRange range) =>
        range.HasEnd ? KeyRange.Between(range.Start.ToArray(), range.End.ToArray()) : KeyRange.From(range.Start.ToArray());
}
