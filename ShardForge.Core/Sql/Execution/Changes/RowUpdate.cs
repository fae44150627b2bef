using ShardForge.Sql.Catalog;
using ShardForge.Sql.Plan;
using ShardForge.Sql.Plan.Expressions;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Execution.Changes;

/// <summary>SET and WHERE of an update, for one row that was found.</summary>
/// <remarks><paramref name="Values"/>: of each column; null: it stays.</remarks>
internal sealed record RowUpdate(Table Table, BoundExpression?[] Values, RowRules Rules, StepChecks? Checks, BoundExpression? Condition)
{
    private bool? _keepsUniqueKeys, _assignsKey;

    /// <summary>Inner queries and calls that <see cref="ComputeIfMeantAsync"/> runs for its row; null: there are none.</summary>
    public PlanNode? Steps { get; init; }

    /// <summary>It cannot change the key of a row, nor an entry of a unique index.</summary>
    public bool KeepsUniqueKeys => _keepsUniqueKeys ??= Table.Indexes.Where(static index => index.IsUnique).All(Keeps);

    /// <summary>Whether the columns of an index stay as they are, whatever the row.</summary>
    private bool Keeps(TableIndex index) =>
        index is { Condition: null, Included.Count: 0 }
        && index.Columns.All(column => column.Expression is null && KeepsColumn(column.ColumnId));

    private bool KeepsColumn(int id) =>
        Table.Columns.Zip(Values).Any(each => each.First.Id == id && each is (First: { Generated: null }, Second: null));

    /// <summary>Whether it assigns a column that a foreign key could refer to.</summary>
    public bool AssignsKey => _assignsKey ??=
        Table.Indexes.Any(index => index.IsKey && !index.Columns.All(column => KeepsColumn(column.ColumnId)));

    /// <summary>Computes the row of ON CONFLICT DO UPDATE, or null if its condition does not hold.</summary>
    public async ValueTask<SqlValue[]?> ComputeIfMeantAsync(SqlValue[] old, SqlValue[] shown, StatementRun run)
    {
        if (Steps is not null)
            (await Steps.ReadAsync(run, shown).FirstAsync(run.Cancellation).ConfigureAwait(false))[0].CopyTo(shown, 0);
        return Condition is null || FilterNode.Holds([Condition], shown, run)
            ? await ComputeAsync(old, shown, run).ConfigureAwait(false) : null;
    }

    /// <summary>Computes the new row and checks it. <paramref name="shown"/> is what expressions read, and shows the new row afterwards.
    /// </summary>
    public async ValueTask<SqlValue[]> ComputeAsync(SqlValue[] old, SqlValue[] shown, StatementRun run)
    {
        SqlValue[] row = old.AsSpan().ToArray();
        for (int i = 0; i < row.Length; i++)
        {
            if (Values[i] is { } value)
                row[i] = value.Evaluate(shown, run);
        }

        Rules.Generate(row, shown, run);
        Rules.Show(row, shown);
        Rules.Check(row, shown, run);
        if (Checks is not null)
            await Checks.CheckAsync(row, shown, run).ConfigureAwait(false);
        return row;
    }
}

/// <summary>ON CONFLICT.</summary>
/// <remarks><paramref name="Indexes"/>: which ones are meant; null: all.
/// <paramref name="Excluded"/>: the row that could not be inserted, under its name.
/// <paramref name="Update"/>: null: DO NOTHING.</remarks>
internal sealed record ConflictAction(IReadOnlyList<TableIndex>? Indexes, ScopeTable? Excluded, RowUpdate? Update)
{
    public bool IsMeant(TableIndex index) => Indexes is null || Indexes.Contains(index);

    public void ShowExcluded(SqlValue[] row, SqlValue[] shown)
    {
        for (int i = 0; i < row.Length; i++)
        {
            if (Excluded!.Columns[i].UsedSlot is >= 0 and int slot)
                shown[slot] = row[i];
        }
    }
}
