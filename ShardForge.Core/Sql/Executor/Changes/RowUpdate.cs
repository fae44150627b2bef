using ShardForge.Sql.Binder;
using ShardForge.Sql.Binder.Expressions;
using ShardForge.Sql.Catalog;
using ShardForge.Sql.Executor.Operators;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Executor.Changes;

/// <summary>Computes the new version of one row for UPDATE or ON CONFLICT DO UPDATE.</summary>
/// <remarks><paramref name="Values"/> has the assigned expression for each column, or null for a column that is not assigned.</remarks>
internal sealed record RowUpdate(
    Table Table, BoundExpression?[] Values, RowConstraints Rules, AsyncChecks? Checks, BoundExpression? Condition)
{
    private bool? _keepsUniqueKeys, _assignsKey;

    /// <summary>The subqueries and calls that <see cref="ComputeIfQualifiesAsync"/> runs for each row, or null if there are none.</summary>
    public PlanNode? Steps { get; init; }

    /// <summary>Whether the update can change neither the primary key nor any unique index entry.</summary>
    public bool KeepsUniqueKeys => _keepsUniqueKeys ??= Table.Indexes.Where(static index => index.IsUnique).All(Keeps);

    /// <summary>Returns whether the update leaves an index's entries unchanged for every row.</summary>
    private bool Keeps(TableIndex index) =>
        index is { Condition: null, Included.Count: 0 }
        && index.Columns.All(column => column.Expression is null && KeepsColumn(column.ColumnId));

    private bool KeepsColumn(int id) =>
        Table.Columns.Zip(Values).Any(each => each.First.Id == id && each is (First: { Generated: null }, Second: null));

    /// <summary>Whether the update assigns a column that a foreign key could reference.</summary>
    public bool AssignsKey => _assignsKey ??=
        Table.Indexes.Any(index => index.IsKey && !index.Columns.All(column => KeepsColumn(column.ColumnId)));

    /// <summary>Computes the row of ON CONFLICT DO UPDATE, or null if its condition does not hold.</summary>
    public async ValueTask<SqlValue[]?> ComputeIfQualifiesAsync(SqlValue[] old, SqlValue[] shown, StatementRun run)
    {
        if (Steps is not null)
            (await Steps.ReadAsync(run, shown).FirstAsync(run.Cancellation).ConfigureAwait(false))[0].CopyTo(shown, 0);
        return Condition is null || FilterNode.Holds([Condition], shown, run)
            ? await ComputeAsync(old, shown, run).ConfigureAwait(false) : null;
    }

    /// <summary>
    /// Computes and checks the new row. Expressions read <paramref name="shown"/>, which holds the new values afterwards.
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
        Rules.CopyToSlots(row, shown);
        Rules.Check(row, shown, run);
        if (Checks is not null)
            await Checks.CheckAsync(row, shown, run).ConfigureAwait(false);
        return row;
    }
}

/// <summary>A bound ON CONFLICT clause.</summary>
/// <remarks>
/// <paramref name="Indexes"/> are the arbiter indexes, or null for all unique indexes. <paramref name="Excluded"/> gives the slots of the
/// EXCLUDED row. <paramref name="Update"/> is null for DO NOTHING.
/// </remarks>
internal sealed record ConflictAction(IReadOnlyList<TableIndex>? Indexes, ScopeTable? Excluded, RowUpdate? Update)
{
    public bool IsArbiter(TableIndex index) => Indexes is null || Indexes.Contains(index);

    public void CopyExcluded(SqlValue[] row, SqlValue[] shown)
    {
        for (int i = 0; i < row.Length; i++)
        {
            if (Excluded!.Columns[i].UsedSlot is >= 0 and int slot)
                shown[slot] = row[i];
        }
    }
}
