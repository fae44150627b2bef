using ShardForge.Sql.Catalog;
using ShardForge.Sql.Ddl.SchemaChanges;
using ShardForge.Sql.Rows.CatalogStore;
using ShardForge.Sql.Rows.Tables;
using ShardForge.Sql.Rows.Transactions;
using ShardForge.Sql.Syntax.Tree;
using ShardForge.Transactions;
using ShardForge.Transactions.Commits;

namespace ShardForge.Sql.Session;

/// <summary>Registers the keys and ranges that a commit must validate besides the keys that it writes. Used once.</summary>
/// <remarks>
/// A locked row needs no check, because a transaction that has lost a lock cannot commit (R101). What was read without a lock must be
/// unchanged since then (R62). The shards validate from a single start timestamp, the latest of those. For example, with keys read at 50
/// and at 60, the first key is validated from 50 to 60 here, and the commit validates both from 60. A commit in one shard does both.
/// </remarks>
internal readonly struct CommitChecks(TransactionStore store)
{
    private const int ParallelValidationsMax = 64;

    private ClientTransaction Transaction => store.Transaction;

    public async ValueTask<CommitConditions> PrepareAsync(CancellationToken cancellationToken)
    {
        if (store.Level == SqlIsolationLevel.Serializable && store.Session is not null)
            await store.SnapshotCatalog.RequireReadTablesAsync(cancellationToken).ConfigureAwait(false);
        bool isDdl = store.Schema is not null || store.Tables is { KeepsWritersOut: true };
        bool onlyDrops = isDdl && store.DropWriteCount > 0 && Transaction.Writes.Count <= store.DropWriteCount;
        if (isDdl)
            await PrepareDdlAsync(cancellationToken).ConfigureAwait(false);
        List<(byte[] Key, Timestamp Moment)> keys = Transaction.Rows.Unwritten;
        List<(PlacedRange Range, Timestamp Moment)> ranges = store.UnchangedRanges;
        List<(TableStorage Storage, Timestamp Moment)> fences = store.Tables?.Fences ?? [];
        Transaction.Rows.NoteRead(store.PrivateAt);

        Timestamp start = Transaction.IsOld
            ? await store.Client.TakeTimestampAsync(cancellationToken).ConfigureAwait(false) : Transaction.Start;
        start = Latest(keys, Latest(ranges, Latest(fences, start)));
        if (Transaction.IsOld || (Transaction.HasRead && start > Transaction.Start))
            await Transaction.AdvanceAsync(start, HasOwnMoment, cancellationToken).ConfigureAwait(false);
        Transaction.MoveTo(start);

        (byte[] Key, Timestamp Moment)[] earlier = keys.Count + ranges.Count == 0 && AreAllAt(fences, start) ? []
            : await ValidateUpToAsync(start, [.. keys, .. fences.Select(EpochKeyOf)], ranges, cancellationToken).ConfigureAwait(false);
        foreach ((byte[] key, _) in keys)
            Transaction.KeepUnchanged(key);
        foreach ((PlacedRange range, _) in ranges)
            Transaction.KeepUnchanged(range);
        return new CommitConditions
        {
            Fence = fences.Count == 0 ? null : TableEpoch.FenceOf(fences.ConvertAll(static each => each.Storage)),
            EarlierReads = earlier,
            MayUseReserve = onlyDrops || (store.VectorNotes is not null && PutsOnlyNotes()),
        };

        static (byte[], Timestamp) EpochKeyOf((TableStorage Storage, Timestamp Moment) fence) =>
            (fence.Storage.EpochKeyOf(TableEpoch.PartAtHome(fence.Storage.Table)), fence.Moment);
    }

    private static Timestamp Latest<T>(List<(T, Timestamp Moment)> reads, Timestamp latest)
    {
        foreach ((_, Timestamp moment) in reads)
            latest = Timestamp.Later(latest, moment);
        return latest;
    }

    private static bool AreAllAt(List<(TableStorage, Timestamp Moment)> fences, Timestamp start)
    {
        int count = 0;
        while (count < fences.Count && fences[count].Moment == start)
            count++;
        return count == fences.Count;
    }

    // A delete leaves a note for each vector index, which is empty and no larger than a tombstone. Every row and chunk has a value (R34).
    private bool PutsOnlyNotes() => Transaction.Writes.BufferedCount > 0
        && Transaction.Writes.Current.In(KeyRange.All, reverse: false).All(static write => write.Value is null or []);

    private bool HasOwnMoment(ReadOnlyMemory<byte> key) => store.IsPrivate(key.Span)
        || (NamespaceKey.NamespaceOf(key.Span) == KeyNamespace.Tables && Transaction.Writes.Contains(key.Span));

    /// <returns>The keys that are left to the commit, which validates them from their own timestamps.</returns>
    private async ValueTask<(byte[], Timestamp)[]> ValidateUpToAsync(Timestamp start, List<(byte[] Key, Timestamp Moment)> keys,
        List<(PlacedRange Range, Timestamp Moment)> ranges, CancellationToken cancellationToken)
    {
        keys.RemoveAll(each => each.Moment >= start);
        if (ranges.Count == 0 && (keys.Count == 0 || CommitsInShardOf(keys)))
            return [.. keys];

        ILookup<Timestamp, ReadOnlyMemory<byte>> keysAt =
            keys.ToLookup(static each => each.Moment, static each => (ReadOnlyMemory<byte>)each.Key);
        ILookup<Timestamp, PlacedRange> rangesAt = ranges.ToLookup(static each => each.Moment, static each => each.Range);
        ClientTransaction transaction = Transaction;
        foreach (Timestamp[] moments in keysAt.Select(static group => group.Key).Union(rangesAt.Select(static group => group.Key))
            .Where(moment => moment < start).Chunk(ParallelValidationsMax))
        {
            await Task.WhenAll(moments.Select(moment => transaction
                .ValidateUpToStartAsync([.. keysAt[moment]], [.. rangesAt[moment]], moment, cancellationToken).AsTask()))
                .ConfigureAwait(false);
        }

        return [];
    }

    // Such a commit is a single request, which can carry the timestamps of the keys (R62).
    private bool CommitsInShardOf(List<(byte[] Key, Timestamp Moment)> keys)
    {
        if (store.Schema is not null || Transaction.Writes.Staged is not null || Transaction.IsStagingDue
            || store.Client.Context.Router.Maps.Current is not { } map)
        {
            return false;
        }

        int shard = map.IndexOf(keys[0].Key);
        return keys.TrueForAll(each => map.IndexOf(each.Key) == shard) && Transaction.Writes.Keys.All(key => map.IndexOf(key) == shard);
    }

    /// <summary>Publishes the catalog changes, and starts a new epoch for each table whose writers were locked out (R47).</summary>
    private async ValueTask PrepareDdlAsync(CancellationToken cancellationToken)
    {
        if (store.Schema is TransactionDdl schema)
            await schema.PublishAsync(cancellationToken).ConfigureAwait(false);
        List<(Table Table, Timestamp Since)> exclusive = store.Tables!.FindExclusive();
        if (store.HasChangedCatalog || exclusive.Count > 0)
        {
            SlotRange[] validated =
            [
                .. exclusive.SelectMany(each => new[] { each.Table.Home, TableEpoch.SlotsOf(each.Table) }),
                .. store.UnchangedRanges.Select(static each => each.Range.Slots ?? SlotRange.All),
                .. store.Tables.Fences.Select(static each => TableEpoch.SlotsOf(each.Storage.Table)),
            ];
            await Transaction.WatchShardsAsync(validated, cancellationToken).ConfigureAwait(false);
            await CatalogMerge.LockVersionAsync(store, cancellationToken).ConfigureAwait(false);
        }

        foreach (byte[] prefix in store.DroppedKeys)
            store.Write(DroppedRangeSweeper.NoteOf(prefix), prefix);

        // A commit only checks whether an epoch key was written, and ignores its value.
        CatalogImage catalog = await store.Session!.Engine.Catalogs.ReadAsync(store, cancellationToken).ConfigureAwait(false);
        foreach ((Table table, Timestamp since) in exclusive)
        {
            Guid? epoch = catalog.FindTable(table.Id) is { } kept && kept.StorageId == table.StorageId ? kept.Epoch : null;
            Timestamp moment = store.Tables.TakeFence(table) ?? store.CatalogAt;
            foreach (int part in TableEpoch.PartsIn(TableEpoch.SlotsOf(table)).Concat(TableEpoch.InnerPartsOf(table)))
            {
                byte[] key = TableEpoch.KeyOf(table, part);
                Transaction.Rows.ValidateFrom(key, moment, evenUnwritten: false);
                Transaction.PutOwned(key, epoch?.ToByteArray());
            }

            store.UnchangedRanges.Add((RowSnapshot.RowsOf(table), since));

            // CREATE INDEX has left the table's own row, with its next id, until now, because others may have added indexes too (R43).
            if (Transaction.Rows.Find(store.Place(CatalogRows.Of(table.Id, table.PrimaryKey).Key)).IsValidatedUnwritten
                && catalog.FindTable(table.Id) is { } indexed)
            {
                StoredEntry row = CatalogRows.Of(indexed).First();
                store.Write(row.Key, row.Value);
            }
        }

        if (store.HasChangedCatalog)
            await store.Uncommitted!.PublishAsync(store.Session.Engine.Catalogs.Versions, cancellationToken).ConfigureAwait(false);
    }
}
