using ShardForge.Admin;
using ShardForge.Sql.Catalog;
using ShardForge.Sql.Rows.Encodings;
using ShardForge.Sql.Rows.Tables;
using ShardForge.Sql.Types;

namespace ShardForge.Tests.Simulation;

/// <summary>Corrupts one stored key of each table at the end of a run. The consistency check must then name each of those tables.</summary>
internal sealed class BrokenTables(Dice dice)
{
    // A check that is repeated writes the same again, because a second corruption could hide the first.
    private List<(string Table, StoredEntry Write)>? _writes;

    public async Task CheckAsync(ShardForgeCluster db)
    {
        _writes ??= await ChooseAsync(db);
        if (_writes.Count == 0)
            return;
        ErrorJudge.Begin(Effects.Corruption);
        await db.Node.Client.RunInTransactionAsync((transaction, _) =>
        {
            _writes.ForEach(each => transaction.PutOwned(each.Write.Key, each.Write.Value));
            return Task.FromResult(true);
        }, options: null, CancellationToken.None);
        ConsistencyReport report = await db.Admin.CheckAsync();
        foreach ((string table, (byte[] key, byte[]? value)) in _writes)
        {
            Report.Count("corrupt tables");
            if (!report.Problems.Any(problem => problem.Table == table))
            {
                Report.Fail($"The check finds no problem in {table}, whose key {Convert.ToHexString(key)} "
                    + (value is null ? "is lost." : $"has become {Convert.ToHexString(value)}."));
            }
        }
    }

    private static string EntriesOf(Table table, TableIndex[] indexes, SqlValue[] row) => string.Join(' ',
        indexes.SelectMany(index => table.Storage.EntriesOf(index, row))
            .Select(static each => Convert.ToHexString([.. each.Key, .. each.Value!])).Order(StringComparer.Ordinal));

    private async Task<List<(string, StoredEntry)>> ChooseAsync(ShardForgeCluster db)
    {
        (CatalogImage catalog, List<KeyValuePair<byte[], byte[]>> stored) = await SqlLeftovers.ReadAsync(db);
        return
        [
            .. from table in catalog.Tables.OrderBy(static each => each.Id)
               where !table.IsSystemTable && !table.IsPartitioned && !SchemaNames.IsTemporary(table.Schema)
                   && table.Storage.VectorIndexes is []
               from write in dice.Some(ListCorruptions(table, stored), 1)
               select ($"{table.Schema}.{table.Name}", write),
        ];
    }

    private IEnumerable<StoredEntry> ListCorruptions(Table table, List<KeyValuePair<byte[], byte[]>> stored)
    {
        TableStorage storage = table.Storage;
        TableIndex[] indexes = [.. table.Indexes.Skip(1).Where(index => storage.LayoutOf(index) is { DependsOnSession: false })];
        foreach (TableIndex index in dice.Some(indexes, 1))
        {
            foreach ((byte[] key, byte[] value) in Some(storage.PrefixOf(index), 1))
            {
                yield return new(key, null);
                yield return new(key, [.. value, 0xFF]);
                yield return new(storage.RowKeyOf(index, key, value), null);
            }
        }

        foreach ((byte[] key, byte[] value) in Some(storage.LargeValues.Prefix, 1))
        {
            yield return new(key, null);
            yield return new(key, [(byte)~value[0], .. value[1..]]);
            yield return new(storage.LargeValues.RowKeyOf(key)!, null);
        }

        if (Some(storage.PrefixOf(table.PrimaryKey), 2) is not [var one, var other] || storage.StoredIds.IsEmpty
            || RowEncoding.HasLargeValues(one.Value) || RowEncoding.HasLargeValues(other.Value))
        {
            yield break;
        }

        yield return new(one.Key, dice.OneIn(2) ? [0xFF] : one.Value[..3]);

        // A column gets NULL, or the value of another row. That is corrupt if an index or NOT NULL says otherwise.
        string due = EntriesOf(table, indexes, storage.Read(one.Key, one.Value));
        foreach ((int i, Column column) in table.Columns.Index().Where(each => !table.PrimaryKey.DependsOn(each.Item)))
        {
            SqlValue[] row = storage.Read(one.Key, one.Value);
            row[i] = dice.OneIn(2) ? SqlValue.Null : storage.Read(other.Key, other.Value)[i];
            if (!column.IsVirtual && ((row[i].IsNull && column.IsNotNull) || EntriesOf(table, indexes, row) != due))
                yield return new(one.Key, storage.ValueOf(row, transaction: 1));
        }

        KeyValuePair<byte[], byte[]>[] Some(byte[] prefix, int count) =>
            dice.Some(stored.Where(each => SqlLeftovers.IsIn(each.Key, prefix)), count);
    }
}
