using ShardForge.Sql.Catalog;
using ShardForge.Sql.Execution;
using ShardForge.Sql.Execution.Changes;
using ShardForge.Sql.Execution.Changes.References;
using ShardForge.Sql.Language;
using ShardForge.Sql.Plan;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Session.Definitions;

/// <summary>Gives a table a new definition, and brings its rows and index entries into line with it, all in one transaction.</summary>
/// <remarks>What is read is checked at the commit, so a row that changes meanwhile makes the statement run again; and writers that
/// planned with the old definition are kept out
/// (<see cref="TableEpoch"/>). All that is written must fit into one transaction.</remarks>
internal sealed class TableChange(DefinitionContext context)
{
    /// <summary>Names, defaults and what goes: no row has to be looked at, and who still writes by the old definition does no
    /// harm.</summary>
    public Table Replace(Table old, Table table)
    {
        context.Change.Replace(old, table);
        return context.Change.GetCurrent(table.Id);
    }

    /// <summary><paramref name="convert"/>: a row of the new table from one of the old; null: it stays as it is.</summary>
    /// <returns>The table with its new epoch.</returns>
    public async ValueTask<Table> RebuildAsync(Table old, Table table, Func<SqlValue[], StatementRun, SqlValue[]>? convert)
    {
        table = Replace(old, table with { Epoch = context.Store.NextRowId() });
        foreach (TableIndex index in table.Indexes)
            IndexBuilder.Verify(table, index);
        (RowRules rules, StatementRun run) = CreateRules(table);
        HashSet<byte[]> unique = new(ByteOrder.Instance);
        List<KeyValuePair<byte[], byte[]>> rows = [];
        List<SqlValue[]> referring = [];
        ForeignKey[] newKeys = [.. table.ForeignKeys.Where(key => key.IsValidated && !old.ForeignKeys.Contains(key))];
        PlacedRange range = new(NamespaceKey.Prefix(KeyNamespace.Tables, old.Storage.PrefixOf(old.PrimaryKey)), SlotRange.All);
        await foreach (KeyValuePair<byte[], byte[]> entry in context.Store.Transaction
            .ScanAsync(range, new ScanOptions(), context.Cancellation).ConfigureAwait(false))
            rows.Add(entry);
        foreach ((byte[] key, byte[] value) in rows)
        {
            SqlValue[] before = old.Storage.Read(key, value);
            SqlValue[] after = convert is null ? table.Storage.Read(key, value) : convert(before, run);
            SqlValue[] shown = new SqlValue[run.Width];
            rules.Generate(after, shown, run);
            rules.Show(after, shown);
            rules.Check(after, shown, run);
            Write(old, before, table, after, isSameRow: convert is null, unique, run);
            if (newKeys.Length > 0)
                referring.Add(after);
        }

        foreach (ForeignKey key in newKeys)
            await RequireTargetsAsync(table, key, referring, run).ConfigureAwait(false);

        context.Store.UseEpoch(table);
        return table;
    }

    /// <summary>Through the transaction, which sees to it that they stay: whoever deletes one now may not know of the foreign
    /// key.</summary>
    private ValueTask RequireTargetsAsync(Table table, ForeignKey key, List<SqlValue[]> rows, StatementRun run)
    {
        ReferenceLink link = new(context.Catalog, new Reference(table, key), context.Change.GetCurrent(key.ReferencedTable));
        StatementRun reading = new()
        {
            Parameters = [],
            Context = run.Context,
            Store = new SnapshotStore(context.Store.Transaction, default),
            Width = 0,
            Cancellation = run.Cancellation,
        };
        return ReferenceQueue.RequireTargetsAsync(link, rows, reading);
    }

    private (RowRules Rules, StatementRun Run) CreateRules(Table table)
    {
        PlanContext plan = context.CreatePlan();
        ScopeTable names = new(table.Name,
            [.. table.Columns.Select(column => new ScopeColumn(plan.Layout, column.Name, column.Type, column.Modifier))]);
        RowRules rules = new ChangePlanner(plan).BindRules(table, names);
        StatementRun run = new()
        {
            Parameters = [],
            Context = context.Evaluation,
            Store = context.Store,
            Width = plan.Layout.Count,
            TransactionId = context.Store.Id,
            Cancellation = context.Cancellation,
        };
        return (rules, run);
    }

    /// <summary>Puts what is new and deletes what is no longer there, of the row and of its entries.</summary>
    private static void Write(
        Table old, SqlValue[] before, Table table, SqlValue[] after, bool isSameRow, HashSet<byte[]> unique, StatementRun run)
    {
        Dictionary<byte[], byte[]?> changes = new(ByteOrder.Instance);
        foreach (TableIndex index in old.Indexes)
        {
            if ((!isSameRow || !table.Indexes.Contains(index))
                && (index.IsPrimary ? old.Storage.KeyOf(before) : old.Storage.EntryOf(index, before)?.Key) is { } gone)
                changes[gone] = null;
        }

        foreach (TableIndex index in table.Indexes)
        {
            if (isSameRow && old.Indexes.Contains(index))
                continue;
            StoredEntry? found = index.IsPrimary
                ? new StoredEntry(table.Storage.KeyOf(after), table.Storage.ValueOf(after, run.TransactionId))
                    : table.Storage.EntryOf(index, after);
            if (found is not { } entry)
                continue;
            if (index.IsUnique && !unique.Add(entry.Key))
                throw DuplicateKey.OfNewIndex(table, index, after, run.Context);
            changes[entry.Key] = entry.Value;
        }

        // An entry that an earlier row has just got may have been this one's.
        foreach ((byte[] key, byte[]? value) in changes)
        {
            if (value is not null || !unique.Contains(key))
                run.Store.Put(key, value);
        }
    }
}
