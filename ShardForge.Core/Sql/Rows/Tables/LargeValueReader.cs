using ShardForge.Sql.Catalog;
using ShardForge.Sql.Rows.Encodings;
using ShardForge.Sql.Rows.Transactions;
using ShardForge.Sql.Types;
using ShardForge.Sql.Types.Formats;

namespace ShardForge.Sql.Rows.Tables;

/// <summary>Reads the values that are stored apart from their rows (R148).</summary>
internal readonly struct LargeValueReader
{
    private const int ChunksAtOnce = 16;

    private readonly RowSnapshot? _snapshot;
    private readonly IRowStore? _store;
    private readonly Timestamp _written;
    private readonly CancellationToken _cancellation;

    /// <summary>Creates a reader for rows of one snapshot.</summary>
    public LargeValueReader(RowSnapshot snapshot, CancellationToken cancellationToken) =>
        (_snapshot, _cancellation) = (snapshot, cancellationToken);

    /// <summary>Creates a reader for rows that a statement has read or locked.</summary>
    public LargeValueReader(IRowStore store, CancellationToken cancellationToken) => (_store, _cancellation) = (store, cancellationToken);

    /// <summary>Creates a reader for a version that a lock request has returned, and that others may still replace.</summary>
    public LargeValueReader(IWriteRun run, Timestamp written) => (_store, _written, _cancellation) = (run.View, written, run.Cancellation);

    private delegate ValueTask<byte[]?[]> Source(IReadOnlyList<ReadOnlyMemory<byte>> keys, CancellationToken cancellationToken);

    /// <summary>Whether each value is compared with its hash. Other reads rely on the checksums of the storage engine.</summary>
    public bool Verifies { get; init; }

    /// <summary>Decodes a row with the large values of the wanted ordinals, or with all of them.</summary>
    public ValueTask<SqlValue[]> ReadAsync(Table table, byte[] key, byte[] value, Func<int, bool>? isWanted = null) =>
        table.Storage.Read(key, value) is var row && RowEncoding.HasLargeValues(value) ? LoadAsync(row, isWanted) : new(row);

    /// <summary>Replaces the unread values at the wanted positions of a row, or all of them, and returns the row.</summary>
    public async ValueTask<SqlValue[]> LoadAsync(SqlValue[] row, Func<int, bool>? isWanted = null)
    {
        for (int i = 0; i < row.Length; i++)
        {
            if (row[i].Reference is not UnreadValue unread || isWanted?.Invoke(i) == false)
                continue;
            byte[] bytes = await ReadBytesAsync(unread, 0, unread.StoredBytes).ConfigureAwait(false);
            row[i] = unread.Type.Format is ByteaFormat ? SqlValue.From(bytes) : StoredValue.Read(bytes, unread.Type);
        }

        return row;
    }

    /// <summary>Reads the wanted values that are short, as vectors are, for many rows of one table in one request.</summary>
    /// <remarks>A value that is not found stays unread, and <see cref="LoadAsync"/> looks further for it.</remarks>
    public async ValueTask LoadShortAsync(IEnumerable<SqlValue[]> rows, Func<int, bool> isWanted)
    {
        (List<ReadOnlyMemory<byte>> keys, List<(SqlValue[], int)> places) = ([], []);
        foreach (SqlValue[] row in rows)
        {
            for (int i = 0; i < row.Length; i++)
            {
                if (row[i].Reference is not UnreadValue { Pointer.Length: <= LargeValue.InlineBytesMax } unread || !isWanted(i))
                    continue;
                keys.Add(unread.Pointer.ChunkKeyOf(unread.RowKey, 0));
                places.Add((row, i));
            }
        }

        if (keys.Count == 0)
            return;
        byte[]?[] chunks = _snapshot is not null ? await _snapshot.GetManyAsync(keys, _cancellation).ConfigureAwait(false)
            : await ((StoreView)_store!).WithoutValidation().GetManyAsync(keys, _cancellation).ConfigureAwait(false);
        for (int i = 0; i < chunks.Length; i++)
        {
            (SqlValue[] row, int place) = places[i];
            if (row[place].Reference is UnreadValue unread && chunks[i] is { } chunk && chunk.Length == unread.StoredBytes)
                row[place] = StoredValue.Read(chunk, unread.Type);
        }
    }

    /// <summary>Returns the unread value with a range of its bytes. Only the chunks of that range are read.</summary>
    public async ValueTask<UnreadValue> LoadRangeAsync(UnreadValue unread, int first, int end) => unread.Has(first, end) ? unread
        : unread with { Parts = [.. unread.Parts, (first, await ReadBytesAsync(unread, first, end).ConfigureAwait(false))] };

    /// <exception cref="CorruptionException">A chunk is missing.</exception>
    /// <exception cref="TransactionConflictException">The row was read without a snapshot or a lock, and has changed since.</exception>
    private async ValueTask<byte[]> ReadBytesAsync(UnreadValue unread, int start, int end)
    {
        (LargeValue pointer, _, byte[] rowKey) = unread;
        byte[] bytes = GC.AllocateUninitializedArray<byte>(end - start);
        if (_snapshot is not null)
            return await TryFillAsync(bytes, unread, start, _snapshot.GetManyAsync).ConfigureAwait(false) ? bytes : throw Missing();

        // The row is what a commit validates. It may be newer than the view, or hidden there by the transaction's own writes.
        StoreView view = ((StoreView)_store!).WithoutValidation(), committed = view.At(view.ReadAt, seesOwnWrites: false);
        StoreView first = _written > view.ReadAt ? view.At(_written) : view;
        if (await TryFillAsync(bytes, unread, start, first.GetManyAsync).ConfigureAwait(false))
            return bytes;
        StoreView latest = await view.Owner.LatestAsync(_cancellation).ConfigureAwait(false);
        if (await TryFillAsync(bytes, unread, start, latest.GetManyAsync).ConfigureAwait(false)
            || await TryFillAsync(bytes, unread, start, committed.GetManyAsync).ConfigureAwait(false))
        {
            return bytes;
        }

        throw RowEncoding.LargeValuesOf((await latest.GetManyAsync([rowKey], _cancellation).ConfigureAwait(false))[0]).Contains(pointer)
            ? Missing() : new TransactionConflictException("A row has changed while its large value was read. Nothing was written.");
    }

    private async ValueTask<bool> TryFillAsync(byte[] bytes, UnreadValue unread, int start, Source source)
    {
        (LargeValue pointer, _, byte[] rowKey) = unread;
        (int first, int end) = (start / LargeValue.ChunkBytes, start + bytes.Length);
        int at = first * LargeValue.ChunkBytes;
        foreach (ReadOnlyMemory<byte>[] keys in Enumerable.Range(first, ((end - 1) / LargeValue.ChunkBytes) - first + 1)
            .Select(number => (ReadOnlyMemory<byte>)pointer.ChunkKeyOf(rowKey, number)).Chunk(ChunksAtOnce))
        {
            foreach (byte[]? chunk in await source(keys, _cancellation).ConfigureAwait(false))
            {
                if (chunk?.Length != Math.Min(LargeValue.ChunkBytes, pointer.Length - at))
                    return false;
                chunk.AsSpan(Math.Max(start - at, 0)..Math.Min(end - at, chunk.Length)).CopyTo(bytes.AsSpan(Math.Max(at - start, 0)));
                at += chunk.Length;
            }
        }

        return !Verifies || LargeValue.Of(pointer.ColumnId, bytes) == pointer;
    }

    private static CorruptionException Missing() =>
        new("a row of a table", 0, "a chunk of its large value is missing. Run `shardforge check` to find the row.");
}
