using ShardForge.Sql.Catalog;
using ShardForge.Sql.Execution;
using ShardForge.Sql.Execution.Changes;
using ShardForge.Sql.Language;
using ShardForge.Sql.Plan;
using ShardForge.Sql.Plan.Expressions;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Session;

/// <summary>The INSERT of one row that computes nothing but <see cref="PureExpressions"/>, and concerns no other row. What it would write
/// can be made without any effect, so a short way may give up after that. Safe for concurrent use.</summary>
internal sealed class PureInsert(StatementPlan plan, InsertNode insert, BoundExpression[] given, int[] places)
{
    public static StatementResult Inserted { get; } = new() { Tag = "INSERT", ChangedCount = 1 };

    public StatementPlan Plan => plan;

    public Table Table => insert.Table;

    /// <summary>Null: the plan is none of this kind.</summary>
    public static PureInsert? TryCreate(StatementPlan plan) =>
        plan is { IsReusable: true, Rows: { Columns: [], Node: InsertNode { OnConflict: null, Checks: null } insert } }
        && insert is { Source: ValuesNode { Rows: [var given] } values, Table.ForeignKeys: [], Rules.ArePure: true }
        && !insert.Table.Indexes.Any(static index => index.IsDeferrable) && PureExpressions.AreAll(given)
        && Array.TrueForAll(insert.Values, static value => value is not null && PureExpressions.Is(value))
            ? new PureInsert(plan, insert, given, values.Slots) : null;

    /// <summary>Room for <see cref="TryBuild"/>.</summary>
    public Buffers CreateBuffers() => new(new SqlValue[plan.Width], new SqlValue[insert.Values.Length], new(Table.Indexes.Count));

    /// <summary>Makes the row and its entries in the indexes, the row first.</summary>
    /// <returns>False: a value, a rule or a limit refuses it.</returns>
    public bool TryBuild(IReadOnlyList<StatementParameter> parameters, StatementRun run, Limits limits, Buffers target)
    {
        (SqlValue[] shown, SqlValue[] row, List<(StoredEntry Entry, bool IsUnique)> entries) = target;
        Table table = insert.Table;
        try
        {
            for (int i = 0; i < run.Parameters.Length; i++)
                run.Parameters[i] = parameters[i].ConvertTo(plan.ParameterTypes[i], run.Context);
            for (int i = 0; i < given.Length; i++)
                shown[places[i]] = given[i].Evaluate(shown, run);
            for (int i = 0; i < row.Length; i++)
                row[i] = insert.Values[i]!.Evaluate(shown, run);
            insert.Rules.Generate(row, shown, run);
            insert.Rules.Show(row, shown);
            insert.Rules.Check(row, shown, run);

            entries.Clear();
            entries.Add((new StoredEntry(table.Storage.KeyOf(row), table.Storage.ValueOf(row, run.TransactionId)), true));
            for (int i = 1; i < table.Indexes.Count; i++)
            {
                if (table.Storage.EntryOf(table.Indexes[i], row) is { } entry)
                    entries.Add((entry, table.Indexes[i].IsUnique));
            }
        }
        catch (SqlException)
        {
            return false;
        }

        target.Bytes = 0;
        foreach (((byte[] key, byte[]? value), _) in entries)
        {
            if (key.Length > limits.KeyBytesMax || value!.Length > limits.ValueBytesMax)
                return false;
            target.Bytes += key.Length + value.Length;
        }

        return target.Bytes <= limits.TransactionBytesMax;
    }

    /// <summary>What one caller builds rows in, one after the other.</summary>
    internal sealed record Buffers(SqlValue[] Shown, SqlValue[] Row, List<(StoredEntry Entry, bool IsUnique)> Entries)
    {
        /// <summary>Of all keys and values.</summary>
        public long Bytes { get; set; }
    }
}
