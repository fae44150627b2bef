using ShardForge.Sql.Catalog;
using ShardForge.Sql.Rows.Encodings;
using ShardForge.Sql.Rows.Tables;
using ShardForge.Transactions;

namespace ShardForge.Sql.Rows.Feed;

/// <summary>Finds what a commit has done to the tables of a feed or a slot, also to those that it has given new storage (R172).</summary>
/// <remarks><code>
///                                  its changes besides those in the journal are
/// journaled                        none
/// created or truncated             inserts of all rows, also of those that were loaded in bulk before the commit
/// moved or rewritten               none
/// the same, and rows were written  the rows that differ; or unknown, if the columns or the key have changed
/// </code></remarks>
internal sealed class CommitContents(StoreClient client, RowFeed feed, RowCommit commit, CancellationToken cancellationToken)
{
    private const int RowsAtOnce = 256;

    /// <summary>Lists the tables in the order of <paramref name="after"/>, followed by those that have left.</summary>
    /// <param name="earlier">The catalog before the commit.</param>
    /// <param name="before">The tables that the feed has watched up to the commit.</param>
    /// <param name="after">The tables that it watches afterwards.</param>
    public async ValueTask<List<TableCommit>> ListAsync(CatalogImage earlier, IEnumerable<Table> before, IEnumerable<Table> after)
    {
        Dictionary<long, Table> watched = before.ToDictionary(static table => table.Id);
        Func<Table, TableMark, bool>? isMarked = null;
        List<TableCommit> tables = [];
        foreach (Table table in after)
        {
            (Table? old, bool isWatched) = (earlier.FindTable(table.Id), watched.Remove(table.Id));
            if (old?.StorageId == table.StorageId)
            {
                tables.Add(isWatched ? Watched(TableEffect.Kept, old, table) : new(TableEffect.Entered, old, table)
                {
                    Read = () => feed.ExportAsync(commit, RowSnapshot.RowsOf(table), cancellationToken),
                });
                continue;
            }

            isMarked ??= await TableMarks.ReadAsync(client, earlier.Database, commit.At, cancellationToken).ConfigureAwait(false);
            tables.Add(WithNewStorage(old, table, mark => isMarked(table, mark)));
        }

        // The rows of a dropped table are decoded with its last definition, which fits only those in its own storage.
        tables.AddRange(watched.Values.Select(gone => Watched(TableEffect.Left, gone, gone)));
        return tables;
    }

    /// <summary>Returns all rows that a table has after the commit, as inserts.</summary>
    public IAsyncEnumerable<RowDelta[]> InsertsOf(Table table) =>
        Scan(table, commit.At).Select(static rows => Array.ConvertAll(rows, static row => new RowDelta(row.Key, null, row.Value)));

    /// <summary>Returns all rows that a table had before the commit, as deletes.</summary>
    public IAsyncEnumerable<RowDelta[]> DeletesOf(Table table) =>
        Scan(table, commit.At.Previous).Select(static rows => Array.ConvertAll(rows, static row => new RowDelta(row.Key, row.Value, null)));

    private static IEnumerable<(int, uint, Types.Collation?)> ShapeOf(Table table) =>
        table.Columns.Select(static column => (column.Id, column.Type.Oid, column.Type.Collation));

    private TableCommit Watched(TableEffect effect, Table old, Table table) =>
        new(effect, old, table) { Read = () => feed.ChangesOf(commit, RowSnapshot.RowsOf(table), cancellationToken) };

    private TableCommit WithNewStorage(Table? old, Table table, Predicate<TableMark> isMarked)
    {
        if (feed.Journals is not null && isMarked(TableMark.Journaled))
            return new(TableEffect.Journaled, old ?? table, table);
        bool isWritten = isMarked(TableMark.Written);
        if (old is null || isMarked(TableMark.Truncated))
        {
            return new(old is null ? TableEffect.Created : TableEffect.Truncated, old ?? table, table)
            {
                IsRewrittenAndWritten = isWritten,
                RestartsIdentity = isMarked(TableMark.RestartedIdentity),
                Read = () => isWritten ? InsertsOf(table) : UnlistedInsertsOfAsync(table),
            };
        }

        bool isSame = old.PrimaryKey.Columns.SequenceEqual(table.PrimaryKey.Columns) && ShapeOf(old).SequenceEqual(ShapeOf(table));
        bool isMoved = isSame && isMarked(TableMark.Moved) && !isMarked(TableMark.Converted);
        return new(isMoved ? TableEffect.Moved : TableEffect.Rewritten, old, table)
        {
            IsRewrittenAndWritten = isWritten,
            Read = !isWritten ? AsyncEnumerable.Empty<RowDelta[]> : isSame ? () => CompareAsync(old, table) : null,
        };
    }

    // Only one transaction writes to new storage, so its journal has all rows or none.
    private async IAsyncEnumerable<RowDelta[]> UnlistedInsertsOfAsync(Table table)
    {
        if (commit.Journal is { } journal && await journal.HasAnyAsync(RowSnapshot.RowsOf(table), cancellationToken).ConfigureAwait(false))
            yield break;
        await foreach (RowDelta[] some in InsertsOf(table).ConfigureAwait(false))
            yield return some;
    }

    // A move keeps the xmin of a row, so a row with another one was written by this commit.
    private async IAsyncEnumerable<RowDelta[]> CompareAsync(Table old, Table table)
    {
        await foreach ((KeyValuePair<byte[], byte[]> Row, byte[] Key, byte[]? Value)[] pairs in
            PairAsync(old, commit.At.Previous, table, commit.At).ConfigureAwait(false))
        {
            yield return [.. pairs.Where(static each => each.Value is null)
                .Select(static each => new RowDelta(each.Key, each.Row.Value, null) { OldKey = each.Row.Key })];
        }

        await foreach ((KeyValuePair<byte[], byte[]> Row, byte[] Key, byte[]? Value)[] pairs in
            PairAsync(table, commit.At, old, commit.At.Previous).ConfigureAwait(false))
        {
            yield return [.. pairs
                .Where(static each => each.Value is null
                    || new RowReader(each.Value).Transaction != new RowReader(each.Row.Value).Transaction)
                .Select(static each => new RowDelta(each.Row.Key, each.Value, each.Row.Value) { OldKey = each.Key })];
        }
    }

    /// <summary>Lists the rows of a table, each with the key and the value that its primary key has in another storage.</summary>
    private async IAsyncEnumerable<(KeyValuePair<byte[], byte[]> Row, byte[] Key, byte[]? Value)[]> PairAsync(
        Table table, Timestamp at, Table other, Timestamp otherAt)
    {
        int prefixBytes = table.Storage.PrefixOf(table.PrimaryKey).Length;
        await foreach (KeyValuePair<byte[], byte[]>[] rows in Scan(table, at).ConfigureAwait(false))
        {
            byte[][] keys = Array.ConvertAll(rows, row => other.Storage.KeyOfPrimary(NamespaceKey.BytesOf(row.Key)[prefixBytes..]));
            byte[]?[] values = await RowFeed.SnapshotAt(client, otherAt)
                .GetManyAsync(Array.ConvertAll(keys, static key => (ReadOnlyMemory<byte>)key), cancellationToken).ConfigureAwait(false);
            yield return [.. rows.Zip(keys, values)];
        }
    }

    private IAsyncEnumerable<KeyValuePair<byte[], byte[]>[]> Scan(Table table, Timestamp at) =>
        client.ScanAsync(RowSnapshot.RowsOf(table), new ScanOptions { AtTimestamp = at }, cancellationToken).Chunk(RowsAtOnce);
}
