using ShardForge.Sql.Catalog;
using ShardForge.Sql.Rows.Encodings;
using ShardForge.Sql.Rows.Feed;
using ShardForge.Sql.Rows.Tables;
using ShardForge.Transactions;

namespace ShardForge.Sql.PgWire.Streaming;

/// <summary>A commit's changes of one table. They are either <see cref="Held"/> in memory, or read again for each pass.</summary>
/// <param name="Table">The table after the commit.</param>
/// <param name="Before">Its definition before the commit.</param>
internal sealed record PublishedChanges(PublishedTable Table, Table Before)
{
    public RowDelta[]? Held { get; init; }

    public Func<IAsyncEnumerable<RowDelta[]>>? Read { get; init; }

    /// <summary>The steps that the changes may need. The first pass narrows them.</summary>
    public ApplySteps Steps { get; set; } = ApplySteps.All;

    /// <summary>The steps of each change in <see cref="Held"/>, once they are known.</summary>
    public ApplySteps[]? HeldSteps { get; set; }

    /// <summary>The kinds of changes that are sent.</summary>
    public PublishedActions Actions { get; init; } = Table.Actions;
}

/// <summary>Finds what a commit has done to the published tables, also to those that it has given new storage (R172).</summary>
/// <remarks><code>
/// created                          its rows are inserts, also those that were loaded in bulk before the commit
/// truncated                        Truncate, and then the same
/// moved or rewritten               nothing
/// the same, and rows were written  the rows that differ; or, if the columns or the key have changed, all are deleted and inserted
/// </code></remarks>
internal sealed class CommitContents(StoreClient client, RowFeed feed, RowCommit commit, CancellationToken cancellationToken)
{
    private const int RowsAtOnce = 256;

    public List<PublishedChanges> Changes { get; } = [];

    public PublishedRelation[] Truncated { get; private set; } = [];

    public bool RestartsIdentity { get; private set; }

    /// <summary>Adds the changes of a commit after which the same storages are published.</summary>
    public void AddWatched(PublishedTables before, PublishedTables now)
    {
        if (commit.Rows is not { } rows)
        {
            foreach (PublishedTable table in now.ById.Values)
                AddWatched(table, before.ById[table.Table.Id].Table);
            return;
        }

        for (int first = 0, end = 1; first < rows.Length; first = end++)
        {
            PublishedTable table = now.Find(rows[first].Key)!;
            while (end < rows.Length && table.Rows.Contains(rows[end].Key))
                end++;
            Changes.Add(new(table, before == now ? table.Table : before.ById[table.Table.Id].Table) { Held = rows[first..end] });
        }
    }

    /// <summary>Adds the changes of any commit. A table that enters or leaves a publication counts as published in that commit.</summary>
    public async ValueTask AddAcrossDdlAsync(PublishedTables before, PublishedTables now)
    {
        Func<Table, TableMark, bool> isMarked =
            await TableMarks.ReadAsync(client, now.Catalog.Database, commit.At, cancellationToken).ConfigureAwait(false);
        List<PublishedTable> truncated = [];
        foreach (PublishedTable table in now.ById.Values)
        {
            (Table? old, PublishedTable? watched) =
                (before.Catalog.FindTable(table.Table.Id), before.ById.GetValueOrDefault(table.Table.Id));
            if (old is null)
                AddInserts(table);
            else if (old.StorageId == table.Table.StorageId && watched is not null)
                AddWatched(table, old);
            else if (old.StorageId == table.Table.StorageId)
                Changes.Add(new(table, old) { Read = () => feed.ExportAsync(table.Rows, commit.At, cancellationToken) });
            else if (isMarked(old, TableMark.Truncated))
                truncated.Add(table);
            else if (isMarked(old, TableMark.Written))
                AddRewritten(table, old, watched);
        }

        // The rows of a dropped table are decoded with its last definition, which fits only those in its own storage.
        foreach (PublishedTable gone in before.ById.Values.Where(each => !now.ById.ContainsKey(each.Table.Id)))
            AddWatched(gone, gone.Table);

        // A partition that is sent as its root cannot be truncated alone, so its rows are deleted.
        HashSet<PublishedRelation> partly = [.. now.ById.Values.Except(truncated)
            .Where(each => before.ById.ContainsKey(each.Table.Id)).Select(static each => each.Relation)];
        PublishedTable[] sent = [.. truncated.Where(static each => each.Actions.HasFlag(PublishedActions.Truncate))];
        Truncated = [.. sent.Select(static each => each.Relation).Except(partly)];
        RestartsIdentity = Array.TrueForAll(sent, each => isMarked(each.Table, TableMark.RestartedIdentity));
        foreach (PublishedTable partition in sent.Where(each => partly.Contains(each.Relation)))
            AddDeletes(before.ById.GetValueOrDefault(partition.Table.Id), PublishedActions.Delete);
        truncated.ForEach(AddInserts);
    }

    private void AddWatched(PublishedTable table, Table before) => Changes.Add(commit.Rows is { } rows
        ? new(table, before) { Held = Array.FindAll(rows, row => table.Rows.Contains(row.Key)) }
        : new(table, before) { Read = () => feed.ChangesOf(commit, table.Rows, cancellationToken) });

    private void AddInserts(PublishedTable table) => Changes.Add(new(table, table.Table)
    {
        Read = () => Scan(table.Table, commit.At)
            .Select(static rows => Array.ConvertAll(rows, static row => new RowDelta(row.Key, null, row.Value))),
        Steps = ApplySteps.Insert,
    });

    private void AddDeletes(PublishedTable? table, PublishedActions actions)
    {
        if (table is null)
            return;
        Changes.Add(new(table, table.Table)
        {
            Read = () => Scan(table.Table, commit.At.Previous)
                .Select(static rows => Array.ConvertAll(rows, static row => new RowDelta(row.Key, row.Value, null))),
            Steps = ApplySteps.Delete,
            Actions = actions,
        });
    }

    private void AddRewritten(PublishedTable table, Table old, PublishedTable? watched)
    {
        if (old.PrimaryKey.Columns.SequenceEqual(table.Table.PrimaryKey.Columns) && ShapeOf(old).SequenceEqual(ShapeOf(table.Table)))
        {
            Changes.Add(new(table, old) { Read = () => CompareAsync(old, table.Table) });
        }
        else if (table.Actions.HasFlag(PublishedActions.Insert))
        {
            // The subscriber has the old rows even if it gets no deletes, and could not take them a second time.
            AddDeletes(watched, PublishedActions.Delete);
            AddInserts(table);
        }
        else if (table.Actions != PublishedActions.Truncate)
        {
            throw new Syntax.SqlException(Syntax.SqlState.FeatureNotSupported,
                $"a transaction has both rewritten and changed table \"{old.Name}\", which cannot be sent without publishing inserts");
        }

        static IEnumerable<(int, uint, Types.Collation?)> ShapeOf(Table each) =>
            each.Columns.Select(static column => (column.Id, column.Type.Oid, column.Type.Collation));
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
