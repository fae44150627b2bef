using ShardForge.Sql.Binder;
using ShardForge.Sql.Binder.Expressions;
using ShardForge.Sql.Catalog;
using ShardForge.Sql.Rows.Encodings;
using ShardForge.Sql.Rows.Partitions;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Executor.Changes;

/// <summary>Computes a new row's generated columns, and enforces its NOT NULL and CHECK constraints.</summary>
/// <remarks><paramref name="names"/> gives the slots from which the expressions read the columns.</remarks>
internal sealed class RowConstraints(
    Table table, ScopeTable names, IReadOnlyList<(TableCheckConstraint Rule, BoundExpression Condition)> checks,
    IReadOnlyList<(int Ordinal, BoundExpression Value)> generated)
{
    /// <summary>The bounds of a partition, or null for any other table.</summary>
    public PartitionConstraint? Partition { get; init; }

    /// <summary>
    /// Computes the generated columns. The other columns are first copied into <paramref name="shown"/>, the statement's row.
    /// </summary>
    public void Generate(SqlValue[] values, SqlValue[] shown, StatementRun run)
    {
        if (generated.Count == 0)
            return;
        CopyToSlots(values, shown);
        foreach ((int ordinal, BoundExpression value) in generated)
            values[ordinal] = value.Evaluate(shown, run);
    }

    /// <summary>Copies a table row's values into the slots that expressions read.</summary>
    public void CopyToSlots(SqlValue[] values, SqlValue[] target) => CopyToSlots(names, values, target);

    public static void CopyToSlots(ScopeTable names, SqlValue[] values, SqlValue[] target)
    {
        for (int i = 0; i < values.Length; i++)
        {
            if (names.Columns[i].UsedSlot is >= 0 and int slot)
                target[slot] = values[i];
        }

        names.ComputeVirtual(target);
    }

    /// <summary>Whether any expression of the statement reads a column.</summary>
    public bool HasSlot(int ordinal) => names.Columns[ordinal].UsedSlot >= 0;

    public void SetXmin(uint transaction, SqlValue[] target)
    {
        if (names.TransactionSlot is >= 0 and int slot)
            target[slot] = SqlValue.From((long)transaction);
    }

    /// <summary>
    /// Checks the constraints. <paramref name="shown"/> must have been filled by <c>CopyToSlots</c>, and receives the new row's
    /// <c>xmin</c>.
    /// </summary>
    /// <exception cref="SqlException">23502 for a NOT NULL violation, or 23514 for a CHECK violation.</exception>
    public void Check(SqlValue[] values, SqlValue[] shown, StatementRun run)
    {
        SetXmin(run.TransactionId, shown);
        for (int i = 0; i < values.Length; i++)
        {
            if (values[i].IsNull && table.Columns[i] is { IsNotNull: true } column
                && (!column.IsVirtual || shown[names.Columns[i].UsedSlot].IsNull))
            {
                throw new SqlException(
                    SqlState.NotNullViolation,
                        $"null value in column \"{table.Columns[i].Name}\" of relation \"{table.Name}\" violates not-null constraint")
                {
                    Detail = Describe(values, run),
                    SchemaName = table.Schema,
                    TableName = table.Name,
                    ColumnName = table.Columns[i].Name,
                };
            }
        }

        foreach ((TableCheckConstraint rule, BoundExpression condition) in checks)
        {
            // A condition that gives NULL passes.
            SqlValue holds = condition.Evaluate(shown, run);
            if (holds.IsNull || holds.Boolean)
                continue;
            throw new SqlException(SqlState.CheckViolation,
                $"new row for relation \"{table.Name}\" violates check constraint \"{rule.Name}\"")
            {
                Detail = Describe(values, run),
                SchemaName = table.Schema,
                TableName = table.Name,
                ConstraintName = rule.Name,
            };
        }

        if (Partition?.Holds(values) == false)
        {
            throw new SqlException(SqlState.CheckViolation, $"new row for relation \"{table.Name}\" violates partition constraint")
            {
                Detail = Describe(values, run),
                SchemaName = table.Schema,
                TableName = table.Name,
            };
        }
    }

    private string Describe(SqlValue[] values, StatementRun run)
    {
        IEnumerable<string> shown = values.Select((value, i) => (value, column: table.Columns[i]))
            .Where(static each => !each.column.IsHidden)
            .Select(each => each.column.IsVirtual ? "virtual" : UnreadValue.Is(each.value) ? "..."
                : each.value.IsNull ? "null" : each.column.Type.Format.Format(each.value, run.Context));
        return $"Failing row contains ({string.Join(", ", shown)}).";
    }
}
