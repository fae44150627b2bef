using System.Runtime.CompilerServices;
using ShardForge.Sql.Binder.Aggregates;
using ShardForge.Sql.Rows.Encodings;
using ShardForge.Sql.Rows.Transactions;
using ShardForge.Sql.Types;
using ShardForge.Storage;

namespace ShardForge.Sql.Executor.Operators;

/// <summary>Runs a table scan in a transaction that may see two rows with one key; see <see cref="FreedKeys"/>.</summary>
/// <param name="scan">The scan, which filters and decodes the rows.</param>
/// <param name="old">The rows of the snapshot whose keys the transaction has reused, with their index entries.</param>
/// <param name="ordering">Decodes every column that the scan's order may refer to.</param>
/// <param name="run">The statement.</param>
/// <param name="seed">The outer row.</param>
internal sealed class FreedRowScan(TableScanNode scan, SortedMap old, RowDecoder ordering, StatementRun run, SqlValue[] seed)
{
    private readonly StoreView _view = run.View.WithoutFreedKeys();

    private readonly record struct Entry(byte[] Key, byte[] Value, bool IsOld);

    public async IAsyncEnumerable<List<SqlValue[]>> RunAsync(IEnumerable<PlacedRange> ranges)
    {
        List<Entry> entries = [];
        (int countMax, long bytes) = (1, 0);
        foreach (PlacedRange range in ranges)
        {
            await foreach (Entry entry in MergeAsync(range).ConfigureAwait(false))
            {
                entries.Add(entry);
                bytes += entry.Value.Length;

                // A batch does not end with an old entry, because the next one may have the same key.
                if (entry.IsOld || (entries.Count < countMax && bytes < PlanNode.BatchBytesMax))
                    continue;
                if (await ReadRowsAsync(entries).ConfigureAwait(false) is { Count: > 0 } rows)
                    yield return rows;
                (entries, countMax, bytes) = ([], Math.Min(4 * countMax, PlanNode.BatchRowsMax / 4), 0);
            }
        }

        if (await ReadRowsAsync(entries).ConfigureAwait(false) is { Count: > 0 } last)
            yield return last;
    }

    // Of two entries with one key the old one comes first, so that a statement which would change both fails.
    private async IAsyncEnumerable<Entry> MergeAsync(PlacedRange range)
    {
        using IEnumerator<SortedMapEntry> olds = old.In(range.Keys, scan.IsReverse).Where(each => range.Contains(each.Key)).GetEnumerator();
        IAsyncEnumerator<KeyValuePair<byte[], byte[]>> others = _view
            .ScanExceptAsync(old, range, new ScanOptions { Reverse = scan.IsReverse }, run.Cancellation)
            .GetAsyncEnumerator(run.Cancellation);
        await using ConfiguredAsyncDisposable ending = others.ConfigureAwait(false);
        bool hasOld = olds.MoveNext(), hasOther = await others.MoveNextAsync().ConfigureAwait(false);
        while (hasOld || hasOther)
        {
            if (hasOld && (!hasOther || olds.Current.Key.AsSpan().SequenceCompareTo(others.Current.Key) * (scan.IsReverse ? -1 : 1) <= 0))
            {
                yield return new Entry(olds.Current.Key, olds.Current.Value!, IsOld: true);
                hasOld = olds.MoveNext();
            }
            else
            {
                yield return new Entry(others.Current.Key, others.Current.Value, IsOld: false);
                hasOther = await others.MoveNextAsync().ConfigureAwait(false);
            }
        }
    }

    private async ValueTask<List<SqlValue[]>> ReadRowsAsync(List<Entry> entries)
    {
        byte[][] keys = [.. entries.Select(entry => scan.SecondaryIndex?.RowKeyOf(entry.Key, entry.Value) ?? entry.Key)];
        byte[]?[] values = scan.SecondaryIndex is null ? [.. entries.Select(static entry => entry.Value)]
            : await _view.GetManyAsync(Array.ConvertAll(keys, static key => (ReadOnlyMemory<byte>)key), run.Cancellation)
                .ConfigureAwait(false);
        List<SqlValue[]> rows = new(entries.Count);
        for (int i = 0, lastPassed = -1; i < keys.Length; i++)
        {
            if (entries[i].IsOld)
                old.TryGet(keys[i], out values[i]);
            if (values[i] is not { } value || await scan.RowOfAsync(keys[i], value, run, seed).ConfigureAwait(false) is not { } row)
                continue;
            bool isTied = lastPassed >= 0 && entries[lastPassed].Key.AsSpan().SequenceEqual(entries[i].Key) && scan.Order.Count > 0;
            bool isBefore = isTied && await IsBeforeAsync(entries[i], entries[lastPassed]).ConfigureAwait(false);
            rows.Insert(isBefore ? rows.Count - 1 : rows.Count, row);
            lastPassed = i;
        }

        return rows;
    }

    // The plan takes a key to identify a row, so it neither sorts by the columns after it nor decodes them.
    private async ValueTask<bool> IsBeforeAsync(Entry first, Entry second)
    {
        (SqlValue[] left, SqlValue[] right) =
            (await DecodeAsync(first).ConfigureAwait(false), await DecodeAsync(second).ConfigureAwait(false));
        foreach (SortKey key in scan.Order)
        {
            if (key.Compare(key.Value.Evaluate(left, run), key.Value.Evaluate(right, run)) is not 0 and int order)
                return order < 0;
        }

        return false;
    }

    private async ValueTask<SqlValue[]> DecodeAsync(Entry entry)
    {
        byte[] key = scan.Layout.Index.IsPrimary ? entry.Key : scan.Layout.RowKeyOf(entry.Key, entry.Value);
        byte[]? value = entry.IsOld && old.TryGet(key, out byte[]? kept) ? kept
            : (await _view.GetManyAsync([key], run.Cancellation).ConfigureAwait(false))[0];
        SqlValue[] row = [.. seed];
        (ordering with { KeepsPointers = true }).Read(key, value, row);
        return await run.LargeValues.LoadAsync(row).ConfigureAwait(false);
    }
}
