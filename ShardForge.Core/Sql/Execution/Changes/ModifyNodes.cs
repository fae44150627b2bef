using ShardForge.Sql.Catalog;
using ShardForge.Sql.Execution.Changes.References;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Execution.Changes;

/// <summary>UPDATE: changes the rows that it gets, each once, and gives them on as they are now.</summary>
/// <remarks><paramref name="keySlot"/>, <paramref name="valueSlot"/>: of the row in the store.</remarks>
internal sealed class UpdateNode(PlanNode source, RowUpdate update, int keySlot, int valueSlot) : PlanNode, IRowChange
{
    public override IReadOnlyList<PlanNode> Inputs => [source];

    public Table Table => update.Table;

    public bool IsOfOneRow => source is TableScanNode { IsPureLookup: true } && update.Checks is null;

    public TableScanNode Lookup => (TableScanNode)source;

    public override string Describe() => $"Update on {update.Table.Name}";

    public bool IsPure(TableReferences references) =>
        update.IsPure && references.Deferrable is [] && references.Guarded.Append(Table.PrimaryKey).All(update.Keeps)
        && Table.ForeignKeys.All(key => key.Columns.All(update.KeepsColumn));

    public SqlValue[] ComputePure(SqlValue[]? old, SqlValue[] shown, StatementRun run) => update.Compute(old!, shown, run);

    public async ValueTask<SqlValue[]?> ChangeOneAsync(StatementRun run, SqlValue[] seed)
    {
        if (await FoundRows.ReadOneAsync(Lookup, run, seed).ConfigureAwait(false) is not { } shown)
            return null;
        byte[] key = shown[keySlot].Bytes;
        SqlValue[] old = Table.Storage.Read(key, shown[valueSlot].Bytes), row = update.Compute(old, shown, run);
        TableWriter writer = new(Table, run) { IsOfOneRow = true };
        if (update.KeepsUniqueKeys)
        {
            writer.UpdateInPlace(key, old, row);
            return shown;
        }

        await writer.PrepareChangesAsync([old], [row]).ConfigureAwait(false);
        writer.Update(key, old, row);
        return shown;
    }

    public override async IAsyncEnumerable<List<SqlValue[]>> RunAsync(StatementRun run, SqlValue[] seed)
    {
        List<SqlValue[]> found = await FoundRows.ReadAsync(source, keySlot, valueSlot, run, seed).ConfigureAwait(false);
        TableWriter writer = new(update.Table, run);
        for (int first = 0; first < found.Count; first += BatchRowsMax)
        {
            List<SqlValue[]> shown = found.GetRange(first, Math.Min(BatchRowsMax, found.Count - first));
            List<SqlValue[]> olds = shown.ConvertAll(row => update.Table.Storage.Read(row[keySlot].Bytes, row[valueSlot].Bytes));
            List<SqlValue[]> rows = new(shown.Count);
            for (int i = 0; i < shown.Count; i++)
                rows.Add(update.Compute(olds[i], shown[i], run));
            await writer.PrepareChangesAsync(olds, rows).ConfigureAwait(false);
            for (int i = 0; i < shown.Count; i++)
            {
                if (update.Checks is { } checks)
                    await checks.CheckAsync(rows[i], shown[i], run).ConfigureAwait(false);
                writer.Update(shown[i][keySlot].Bytes, olds[i], rows[i]);
            }

            yield return shown;
        }
    }
}

/// <summary>DELETE: takes away the rows that it gets, and gives them on as they were.</summary>
internal sealed class DeleteNode(PlanNode source, Table table, int keySlot, int valueSlot) : PlanNode, IRowChange
{
    public override IReadOnlyList<PlanNode> Inputs => [source];

    public Table Table => table;

    public bool IsOfOneRow => source is TableScanNode { IsPureLookup: true };

    public TableScanNode Lookup => (TableScanNode)source;

    public override string Describe() => $"Delete on {table.Name}";

    public bool IsPure(TableReferences references) => references.Incoming is [];

    public SqlValue[]? ComputePure(SqlValue[]? old, SqlValue[] shown, StatementRun run) => null;

    public async ValueTask<SqlValue[]?> ChangeOneAsync(StatementRun run, SqlValue[] seed)
    {
        if (await FoundRows.ReadOneAsync(Lookup, run, seed).ConfigureAwait(false) is not { } shown)
            return null;
        SqlValue[] row = table.Storage.Read(shown[keySlot].Bytes, shown[valueSlot].Bytes);
        TableWriter writer = new(table, run);
        await writer.PrepareDeletesAsync([row]).ConfigureAwait(false);
        writer.Delete(shown[keySlot].Bytes, row);
        return shown;
    }

    public override async IAsyncEnumerable<List<SqlValue[]>> RunAsync(StatementRun run, SqlValue[] seed)
    {
        List<SqlValue[]> found = await FoundRows.ReadAsync(source, keySlot, valueSlot, run, seed).ConfigureAwait(false);
        TableWriter writer = new(table, run);
        foreach (SqlValue[][] shown in found.Chunk(BatchRowsMax))
        {
            SqlValue[][] rows = Array.ConvertAll(shown, row => table.Storage.Read(row[keySlot].Bytes, row[valueSlot].Bytes));
            await writer.PrepareDeletesAsync(rows).ConfigureAwait(false);
            for (int i = 0; i < rows.Length; i++)
                writer.Delete(shown[i][keySlot].Bytes, rows[i]);
        }

        if (found.Count > 0)
            yield return found;
    }
}
