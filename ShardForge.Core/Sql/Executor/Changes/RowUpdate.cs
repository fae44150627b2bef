using ShardForge.Sql.Binder;
using ShardForge.Sql.Binder.Expressions;
using ShardForge.Sql.Catalog;
using ShardForge.Sql.Executor.Changes.Triggers;
using ShardForge.Sql.Executor.Operators;
using ShardForge.Sql.Rows.Encodings;
using ShardForge.Sql.Rows.Locks;
using ShardForge.Sql.Rows.Tables;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Executor.Changes;

/// <summary>Computes the new version of one row for UPDATE or ON CONFLICT DO UPDATE.</summary>
/// <remarks><paramref name="Values"/> has the assigned expression for each column, or null for a column that is not assigned.</remarks>
internal sealed record RowUpdate(
    Table Table, BoundExpression?[] Values, RowConstraints Rules, AsyncChecks? Checks, BoundExpression? Condition)
{
    private bool? _keepsUniqueKeys, _assignsKey, _keepsPrimaryKey;

    /// <summary>For ON CONFLICT, the subqueries and calls of the condition, or null if there are none.</summary>
    public PlanNode? ConditionSteps { get; init; }

    /// <summary>For ON CONFLICT, those of the assignments. They must not see a row that the condition or a policy rejects.</summary>
    public PlanNode? Steps { get; init; }

    public TriggerSet? Triggers { get; init; }

    public PolicyCheck? Policies { get; init; }

    /// <summary>What RETURNING needs of the old row, whose slots get the new values.</summary>
    public required SlotCopies OldRow { get; init; }

    /// <summary>For ON CONFLICT and MERGE, the policies that the existing row must satisfy.</summary>
    public PolicyCheck? OldRowPolicies { get; init; }

    /// <summary>Whether the triggers or policies read tables at the statement's snapshot.</summary>
    public bool NeedsSnapshot => Triggers?.NeedsSnapshot == true || Policies?.ReadsTables == true || OldRowPolicies?.ReadsTables == true;

    /// <summary>Whether the update can change neither the primary key nor any unique index entry.</summary>
    public bool KeepsUniqueKeys => _keepsUniqueKeys ??= Table.Indexes.Where(static index => index.IsUnique).All(Keeps);

    /// <summary>Whether the update changes no column at either end of a foreign key.</summary>
    public bool KeepsReferences => KeepsUniqueKeys && Table.ForeignKeys.All(key => key.Columns.All(KeepsColumn));

    /// <summary>Returns whether the update leaves an index's entries unchanged for every row.</summary>
    private bool Keeps(TableIndex index) =>
        index is { Condition: null, Included.Count: 0 }
        && index.Columns.All(column => column.Expression is null && KeepsColumn(column.ColumnId));

    private bool KeepsColumn(int id) =>
        Table.Columns.Zip(Values).Any(each => each.First.Id == id && each is (First: { Generated: null }, Second: null));

    /// <summary>Whether the update assigns a column that a foreign key could reference.</summary>
    public bool AssignsKey => _assignsKey ??=
        Table.Indexes.Any(index => index.IsKey && !index.Columns.All(column => KeepsColumn(column.ColumnId)));

    /// <summary>Whether the update must read a column's old value if that is stored apart. Under a new key it is stored anew.</summary>
    public bool NeedsOld(int ordinal) => Triggers?.Uses(ordinal) == true || IndexesRead[ordinal]
        || ((Values[ordinal] is null || Triggers?.HasBeforeRow == true)
            && (Rules.HasSlot(ordinal) || !(_keepsPrimaryKey ??= Keeps(Table.PrimaryKey))));

    private bool[] IndexesRead => field ??= [.. Table.Columns.Select((_, ordinal) => Table.Storage.LargeValues.IsIndexed(ordinal)
        && (Triggers?.HasBeforeRow == true || !Keeps(Table.PrimaryKey)
            || Table.Storage.LargeValues.IsIndexedInUpdate(ordinal, KeepsColumn)))];

    /// <summary>Computes the row of ON CONFLICT DO UPDATE, or null if its condition does not hold.</summary>
    public async ValueTask<SqlValue[]?> ComputeIfQualifiesAsync(SqlValue[] old, SqlValue[] shown, StatementRun run)
    {
        if (ConditionSteps is not null)
            await RunAsync(ConditionSteps, shown, run).ConfigureAwait(false);
        return Condition is null || FilterNode.Holds([Condition], shown, run)
            ? await ComputeAsync(old, shown, run).ConfigureAwait(false) : null;
    }

    private static async ValueTask RunAsync(PlanNode steps, SqlValue[] shown, StatementRun run) =>
        (await steps.ReadAsync(run, shown).FirstAsync(run.Cancellation).ConfigureAwait(false))[0].CopyTo(shown, 0);

    /// <summary>
    /// Computes and checks the new row. Expressions read <paramref name="shown"/>, which holds the new values afterwards.
    /// </summary>
    /// <returns>The row, or null if a trigger has skipped it.</returns>
    public async ValueTask<SqlValue[]?> ComputeAsync(SqlValue[] old, SqlValue[] shown, StatementRun run)
    {
        if (OldRowPolicies is not null)
            await OldRowPolicies.CheckAsync(shown, run).ConfigureAwait(false);
        if (Steps is not null)
            await RunAsync(Steps, shown, run).ConfigureAwait(false);
        OldRow.Apply(shown, run);
        SqlValue[] row = old.AsSpan().ToArray();
        for (int i = 0; i < row.Length; i++)
        {
            if (Values[i] is { } value)
                row[i] = value.Evaluate(shown, run);
        }

        if (Triggers?.HasBeforeRow == true)
        {
            if (await Triggers.BeforeRowAsync(old, row, run).ConfigureAwait(false) is null)
                return null;

            // Under a key that a trigger has changed, the large values are stored anew.
            if (Array.Exists(row, UnreadValue.Is) && !SqlValue.AreIdentical(old, row, Table.Storage.LayoutOf(Table.PrimaryKey).Ordinals))
                await run.LargeValues.LoadAsync(row).ConfigureAwait(false);
        }

        Rules.Generate(row, shown, run);
        Rules.CopyToSlots(row, shown);
        if (Policies is not null)
            await Policies.CheckAsync(shown, run).ConfigureAwait(false);
        Rules.Check(row, shown, run);
        if (Checks is not null)
            await Checks.CheckAsync(row, shown, run).ConfigureAwait(false);
        return row;
    }

    /// <summary>Writes locked rows, and queues their AFTER triggers.</summary>
    public ValueTask WriteAsync(List<ChangedRow> rows, TableWriter writer, StatementRun run) =>
        Triggers is null ? writer.UpdateAsync(rows, KeepsUniqueKeys) : WriteAsync(rows, writer, Triggers, run);

    private async ValueTask WriteAsync(List<ChangedRow> rows, TableWriter writer, TriggerSet triggers, StatementRun run)
    {
        // A trigger may change a key that the statement does not assign, and only FOR UPDATE keeps new children out (R50).
        if (triggers.HasBeforeRow)
        {
            await run.Transaction.Rows.StrengthenAsync(Table, rows.Where(row => !RowVersions.KeepsKeys(Table, row.Old, row.New))
                .Select(static row => (row.Key, DeleteNode.Level)), run.Cancellation).ConfigureAwait(false);
        }

        triggers.Watch(run);
        await writer.UpdateAsync(rows, KeepsUniqueKeys && !triggers.HasBeforeRow).ConfigureAwait(false);
        await triggers.AfterRowsAsync(rows.ConvertAll(static row => new RowPair(row.Old, row.New)), run).ConfigureAwait(false);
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

    public void CopyExcluded(SqlValue[] row, SqlValue[] shown) => RowConstraints.CopyToSlots(Excluded!, row, shown);
}
