using ShardForge.Common;
using ShardForge.Replication.Protocol;
using ShardForge.Replication.Reads;
using ShardForge.Sql.Catalog;
using ShardForge.Sql.Rows.Encodings;
using ShardForge.Sql.Rows.Tables;
using ShardForge.Sql.Rows.Vectors;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Types;
using ShardForge.Transactions;

namespace ShardForge.Sql.Ddl.SchemaChanges;

/// <summary>Fills new key ranges from a table's rows at one snapshot, and then catches up to later snapshots.</summary>
/// <remarks>
/// Invariant between calls: the ranges hold exactly the entries of the rows at the last snapshot, and those rows satisfy the new
/// constraints. With <paramref name="isBulk"/>, entries are written directly to the shards, and otherwise into the transaction.
/// </remarks>
internal sealed class TableCopy(
    DdlContext context, Table old, RowConversion conversion, IReadOnlyList<ForeignKeyValidation> references, bool isBulk) : IDisposable
{
    private const int RowsAtOnce = 1_024, RowBytesAtOnce = 1024 * 1024, SortedBytesMax = 64 * 1024 * 1024, SortedBytesMin = 256 * 1024;

    // The position of an entry, the spare capacity of the list of positions, and the arrays of the radix sort.
    private const int EntryOverheadBytes = 40;

    private readonly StoreClient _client = context.Schema.Service.Client;
    private readonly CancellationToken _cancellation = context.Cancellation;
    private readonly MemoryAccount.Reservation _memory = context.Schema.Service.Client.Context.IndexBuildMemory.Reserve();
    private EntryBuffer _entries = new();
    private TimeSlice _turn;
    private bool _mayHaveEntries;

    // All keys in the ranges, or null if they are not known or not needed.
    private WrittenKeys? _written;

    public void Dispose() => _memory.Dispose();

    /// <summary>Processes all rows of the snapshot. The last entries stay buffered until <see cref="FlushAsync"/>.</summary>
    public async ValueTask ScanAsync(RowSnapshot snapshot, RebuildProgress progress)
    {
        PlacedRange range = RowSnapshot.RowsOf(old);
        if (isBulk && conversion.RunsInScan && references.Count == 0 && !snapshot.Own.HasAny(range.Keys))
        {
            await AddPagesAsync(ComputePagesAsync(snapshot, progress), snapshot).ConfigureAwait(false);
        }
        else
        {
            await foreach (List<KeyValuePair<byte[], byte[]>> rows in InBatchesAsync(snapshot.ScanAsync(range, _cancellation))
                .ConfigureAwait(false))
            {
                await AddAsync(rows, snapshot).ConfigureAwait(false);
                progress.RowsDone += rows.Count;
            }
        }

        progress.RowsTotal = progress.RowsDone;
    }

    /// <summary>Applies the changes that were committed up to a snapshot.</summary>
    /// <returns>The number of rows that had changed.</returns>
    public async ValueTask<long> CatchUpAsync(ChangedRows changes, RowSnapshot upTo)
    {
        long count = 0;
        (_mayHaveEntries, _written) = (true, null);
        while (changes.Position < upTo.At)
        {
            RowSnapshot before = upTo with { At = changes.Position };
            IAsyncEnumerable<byte[]> keys = await changes.NextAsync(upTo.At, _cancellation).ConfigureAwait(false);
            RowSnapshot after = upTo with { At = changes.Position };

            // All old entries are deleted first, because a unique value may have moved from one row to another.
            await foreach (byte[][] some in (conversion.Indexes.Length == 0 ? keys.Take(0) : keys).Chunk(RowsAtOnce).ConfigureAwait(false))
            {
                List<KeyValuePair<byte[], byte[]>> rows = await before.FindAsync(some, _cancellation).ConfigureAwait(false);
                await BulkEntries.WriteAsync(_client.Context, ComputeAsync(rows, before), deletes: true, _cancellation)
                    .ConfigureAwait(false);

                // The old vector may be in a list by now, and only a note takes it out again.
                if (conversion.VectorIndexes.Length > 0)
                {
                    await BulkEntries.WriteAsync(
                        _client.Context, ComputeAsync(rows, before, onlyNotes: true), deletes: false, _cancellation).ConfigureAwait(false);
                }
            }

            await foreach (byte[][] some in keys.Chunk(RowsAtOnce).ConfigureAwait(false))
            {
                count += some.Length;
                List<KeyValuePair<byte[], byte[]>> found = await after.FindAsync(some, _cancellation).ConfigureAwait(false);
                await foreach (List<KeyValuePair<byte[], byte[]>> rows in InBatchesAsync(found.ToAsyncEnumerable()).ConfigureAwait(false))
                    await AddAsync(rows, after).ConfigureAwait(false);
            }
            await FlushAsync(after).ConfigureAwait(false);
            foreach (ForeignKeyValidation reference in references)
                await reference.FollowAsync(after).ConfigureAwait(false);
        }

        return count;
    }

    /// <exception cref="SqlException">23505: two rows have the same entry.</exception>
    public async ValueTask FlushAsync(RowSnapshot snapshot)
    {
        context.Store.Transaction.CheckInTime();
        EntryBuffer entries = _entries;
        _entries = new EntryBuffer();
        if ((entries.Sort() ?? await FindWrittenAsync(entries.Run, snapshot).ConfigureAwait(false)) is { } duplicate)
            throw await DescribeAsync(duplicate, snapshot).ConfigureAwait(false);
        _mayHaveEntries = true;
        if (isBulk)
        {
            await BulkEntries.WriteAsync(_client.Context, entries.Run, deletes: false, _cancellation).ConfigureAwait(false);
            return;
        }

        foreach (KeyWrite entry in entries.Run)
            context.Store.Put(entry.Key.ToArray(), entry.Value?.ToArray());
    }

    /// <summary>Writes the buffered entries although more will follow.</summary>
    private ValueTask FlushEarlyAsync(RowSnapshot snapshot)
    {
        if (!_mayHaveEntries && !conversion.HasNoUniqueIndex)
            _written = new WrittenKeys(_entries.Count);
        return FlushAsync(snapshot);
    }

    /// <summary>Moves the written notes into lists, so that a vector index serves searches from the moment at which it commits.</summary>
    /// <remarks>A list may get a vector that is newer than the last snapshot. The catch-up that reaches it notes that row again.</remarks>
    public async ValueTask FillVectorIndexesAsync()
    {
        foreach (VectorLayout index in isBulk ? conversion.VectorIndexes : [])
            await context.Store.Session!.Engine.Vectors.FillAsync(index, context.Store.Transaction, _cancellation).ConfigureAwait(false);
    }

    /// <summary>Counts the buffered entries as memory of index builds. Returns false if they must be written now.</summary>
    private bool TryKeepEntries()
    {
        bool fits = _memory.Resize(_entries.Bytes + ((long)EntryOverheadBytes * _entries.Count) + (_written?.Bytes ?? 0))
            || _entries.Bytes < SortedBytesMin;
        return !isBulk || (fits && _entries.Bytes < Math.Min(SortedBytesMax, _client.Context.Limits.StatementBytesMax));
    }

    /// <summary>Computes the sorted entries of some rows, a batch at a time.</summary>
    private async IAsyncEnumerable<WriteRun> ComputeAsync(
        List<KeyValuePair<byte[], byte[]>> stored, RowSnapshot snapshot, bool onlyNotes = false)
    {
        await foreach (List<KeyValuePair<byte[], byte[]>> rows in InBatchesAsync(stored.ToAsyncEnumerable()).ConfigureAwait(false))
        {
            EntryBuffer entries = new();
            foreach (KeyValuePair<byte[], byte[]> row in rows)
            {
                SqlValue[] converted = await conversion.ConvertAsync(row, snapshot).ConfigureAwait(false);
                if (onlyNotes)
                    conversion.AddNotes(converted, entries);
                else
                    conversion.AddEntries(converted, row.Value, entries);
            }

            entries.Sort();
            yield return entries.Run;
        }
    }

    private static async IAsyncEnumerable<List<KeyValuePair<byte[], byte[]>>> InBatchesAsync(
        IAsyncEnumerable<KeyValuePair<byte[], byte[]>> stored)
    {
        List<KeyValuePair<byte[], byte[]>> rows = [];
        long bytes = 0;
        await foreach (KeyValuePair<byte[], byte[]> row in stored.ConfigureAwait(false))
        {
            rows.Add(row);
            if ((bytes += RowEncoding.WholeBytesOf(row.Value)) < RowBytesAtOnce && rows.Count < RowsAtOnce)
                continue;
            yield return rows;
            (rows, bytes) = ([], 0);
        }

        if (rows.Count > 0)
            yield return rows;
    }

    private async IAsyncEnumerable<WriteRun> ComputePagesAsync(RowSnapshot snapshot, RebuildProgress progress)
    {
        await foreach (IScanResult result in snapshot.Reads
            .ComputeAsync(RowSnapshot.RowsOf(old), snapshot.At, conversion, _cancellation).ConfigureAwait(false))
        {
            context.Store.Transaction.CheckInTime();
            RowConversion.Page page = (RowConversion.Page)result;
            progress.RowsDone += page.RowCount;
            yield return page.Error is null ? page.Entries.Run : throw page.Error;
            await foreach (WriteRun entries in ComputeAsync(page.Deferred, snapshot).ConfigureAwait(false))
                yield return entries;
        }
    }

    /// <summary>
    /// Writes the pages. With a unique index, many pages are sorted together to find duplicates. Otherwise each is written as it arrives.
    /// </summary>
    private async ValueTask AddPagesAsync(IAsyncEnumerable<WriteRun> pages, RowSnapshot snapshot)
    {
        if (conversion.HasNoUniqueIndex)
        {
            await BulkEntries.WriteAsync(_client.Context, pages, deletes: false, _cancellation).ConfigureAwait(false);
            return;
        }

        await foreach (WriteRun page in pages.ConfigureAwait(false))
        {
            _entries.Add(page);
            if (!TryKeepEntries())
                await FlushEarlyAsync(snapshot).ConfigureAwait(false);
        }
    }

    private async ValueTask AddAsync(List<KeyValuePair<byte[], byte[]>> stored, RowSnapshot snapshot)
    {
        SqlValue[][] rows = new SqlValue[stored.Count][];
        for (int i = 0; i < rows.Length; i++)
        {
            await _turn.YieldIfOver();
            _cancellation.ThrowIfCancellationRequested();
            rows[i] = await conversion.ConvertAsync(stored[i], snapshot).ConfigureAwait(false);
            conversion.AddEntries(rows[i], stored[i].Value, _entries);
        }

        foreach (ForeignKeyValidation reference in references)
            await reference.CheckAsync(rows, snapshot).ConfigureAwait(false);
        if (!TryKeepEntries() || (!isBulk && _entries.Bytes > _client.Context.Limits.TransactionBytesMax))
            await FlushEarlyAsync(snapshot).ConfigureAwait(false);
    }

    /// <returns>A unique key that an earlier batch has already written, or null.</returns>
    private async ValueTask<byte[]?> FindWrittenAsync(WriteRun entries, RowSnapshot snapshot)
    {
        List<int>? suspects = _written?.Add(entries);
        if (!_mayHaveEntries || (suspects?.Count ?? entries.Length) == 0 || conversion.HasNoUniqueIndex)
            return null;
        Timestamp written = await _client.TakeTimestampAsync(_cancellation).ConfigureAwait(false);
        RowSnapshot now = new(snapshot.Reads, written, context.Store.Transaction.Writes.View);
        foreach (ReadOnlyMemory<byte>[] keys in (suspects ?? Enumerable.Range(0, entries.Length)).Select(at => entries[at].Key)
            .Where(key => !conversion.Table.Storage.LargeValues.IsChunk(key.Span))
            .Where(key => conversion.IndexOf(key.Span) is { IsUnique: true, IsHidden: false }).Chunk(RowsAtOnce))
        {
            int found =
                Array.FindIndex(await now.GetManyAsync(keys, _cancellation).ConfigureAwait(false), static value => value is not null);
            if (found >= 0)
                return keys[found].ToArray();
        }

        return null;
    }

    /// <summary>
    /// Builds the unique violation error. Key encoding is lossy for some values, so they are taken from a row with that key.
    /// </summary>
    private async ValueTask<SqlException> DescribeAsync(byte[] key, RowSnapshot snapshot)
    {
        TableIndex index = conversion.IndexOf(key);
        await foreach (KeyValuePair<byte[], byte[]> stored in snapshot.ScanAsync(RowSnapshot.RowsOf(old), _cancellation)
            .ConfigureAwait(false))
        {
            SqlValue[] row = await conversion.ConvertAsync(stored, snapshot).ConfigureAwait(false);
            if (key.AsSpan().SequenceEqual(conversion.KeyOf(index, row)))
                return DuplicateKey.OfNewIndex(conversion.Table, index, row, context.Evaluation);
        }

        return new SqlException(SqlState.UniqueViolation, $"could not create unique index \"{index.Name}\"");
    }
}
