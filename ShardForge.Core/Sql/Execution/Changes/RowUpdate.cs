using ShardForge.Sql.Catalog;
using ShardForge.Sql.Plan;
using ShardForge.Sql.Plan.Expressions;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Execution.Changes;

/// <summary>SET and WHERE of an update, for one row that was found.</summary>
/// <remarks><paramref name="Values"/>: of each column; null: it stays.</remarks>
internal sealed record RowUpdate(Table Table, BoundExpression?[] Values, RowRules Rules, StepChecks? Checks, BoundExpression? Condition)
{
    private bool? _keepsUniqueKeys;

    /// <summary>Inner queries and calls that <see cref="ApplyAsync"/> runs for its row; null: there are none.</summary>
    public PlanNode? Steps { get; init; }

    /// <summary>It cannot change the key of a row, nor an entry of a unique index.</summary>
    public bool KeepsUniqueKeys => _keepsUniqueKeys ??= Table.Indexes.Where(static index => index.IsUnique).All(Keeps);

    /// <summary><see cref="Compute"/> needs nothing but <see cref="PureExpressions"/>.</summary>
    public bool IsPure => Rules.ArePure && PureExpressions.AreAll(Values.OfType<BoundExpression>());

    /// <summary>Whether the columns of an index stay as they are, whatever the row.</summary>
    public bool Keeps(TableIndex index) =>
        index is { Condition: null, Included.Count: 0 }
        && index.Columns.All(column => column.Expression is null && KeepsColumn(column.ColumnId));

    public bool KeepsColumn(int id) =>
        Table.Columns.Zip(Values).Any(each => each.First.Id == id && each is (First: { Generated: null }, Second: null));

    /// <summary>Computes the new row and writes it.</summary>
    /// <param name="writer">Of the table.</param>
    /// <param name="key">Of the row.</param>
    /// <param name="old">The row.</param>
    /// <param name="shown">What expressions read; it shows the new row afterwards.</param>
    /// <param name="run">The statement.</param>
    /// <returns>The new row; null: the condition does not hold.</returns>
    public async ValueTask<SqlValue[]?> ApplyAsync(TableWriter writer, byte[] key, SqlValue[] old, SqlValue[] shown, StatementRun run)
    {
        if (Steps is not null)
            (await Steps.ReadAsync(run, shown).FirstAsync(run.Cancellation).ConfigureAwait(false))[0].CopyTo(shown, 0);
        if (Condition is not null && !FilterNode.Holds([Condition], shown, run))
            return null;
        SqlValue[] row = Compute(old, shown, run);
        if (Checks is not null)
            await Checks.CheckAsync(row, shown, run).ConfigureAwait(false);
        await writer.PrepareChangesAsync([old], [row]).ConfigureAwait(false);
        writer.Update(key, old, row);
        return row;
    }

    public SqlValue[] Compute(SqlValue[] old, SqlValue[] shown, StatementRun run)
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
