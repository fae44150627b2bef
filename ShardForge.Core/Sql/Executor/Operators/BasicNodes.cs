using ShardForge.Sql.Binder.Aggregates;
using ShardForge.Sql.Binder.Expressions;
using ShardForge.Sql.Executor.Pushdown;
using ShardForge.Sql.Executor.Windows;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Executor.Operators;

/// <summary>Returns the seed row once. This is the input of a query without FROM.</summary>
internal sealed class SingleRowNode : PlanNode
{
    public override IEnumerable<BoundExpression?> Reads => [];

    public override string Describe() => "Result";

    public override async IAsyncEnumerable<List<SqlValue[]>> RunAsync(StatementRun run, SqlValue[] seed)
    {
        await default(ValueTask).ConfigureAwait(false);
        yield return [Copy(seed)];
    }
}

/// <summary>A VALUES list. <paramref name="slots"/> has the slot of each column.</summary>
internal sealed class ValuesNode(IReadOnlyList<BoundExpression[]> rows, int[] slots) : ListedRowsNode(rows.Count)
{
    public IReadOnlyList<BoundExpression[]> Rows => rows;

    public override IEnumerable<BoundExpression?> Reads => rows.SelectMany(static row => row);

    public override IEnumerable<(int Slot, SqlType Type)> Outputs => slots.Select((slot, i) => (slot, rows[0][i].Type));

    public override SqlValue[] RowOf(int index, StatementRun run, SqlValue[] seed)
    {
        BoundExpression[] expressions = rows[index];
        Invariant.Check(expressions.Length == slots.Length);
        SqlValue[] row = Copy(seed);
        for (int i = 0; i < slots.Length; i++)
            row[slots[i]] = expressions[i].Evaluate(seed, run);
        return row;
    }
}

/// <summary>A VALUES list of plain literals. <paramref name="columns"/> holds the values, column by column.</summary>
internal sealed class LiteralRowsNode(SqlValue[][] columns, int[] slots) : ListedRowsNode(columns[0].Length)
{
    public override IEnumerable<BoundExpression?> Reads => [];

    public override IEnumerable<(int Slot, SqlType Type)> Outputs => slots.Select(static slot => (slot, SqlTypes.Unknown));

    public override IAsyncEnumerable<List<SqlValue[]>> RunAsync(StatementRun run, SqlValue[] seed)
    {
        Invariant.Check(columns.Length == slots.Length);
        run.Store.Instruments.Count(FastPaths.LiteralRows);
        return base.RunAsync(run, seed);
    }

    public override SqlValue[] RowOf(int index, StatementRun run, SqlValue[] seed)
    {
        SqlValue[] row = Copy(seed);
        for (int i = 0; i < slots.Length; i++)
            row[slots[i]] = columns[i][index];
        return row;
    }
}

/// <summary>The base class of operators that return rows written in the statement.</summary>
internal abstract class ListedRowsNode(int rowCount) : PlanNode
{
    public override string Describe() => "Values Scan";

    public abstract SqlValue[] RowOf(int index, StatementRun run, SqlValue[] seed);

    public override async IAsyncEnumerable<List<SqlValue[]>> RunAsync(StatementRun run, SqlValue[] seed)
    {
        await default(ValueTask).ConfigureAwait(false);
        List<SqlValue[]> batch = [];
        for (int index = 0; index < rowCount; index++)
        {
            batch.Add(RowOf(index, run, seed));
            if (batch.Count < BatchRowsMax)
                continue;
            yield return batch;
            batch = [];
        }

        if (batch.Count > 0)
            yield return batch;
    }
}

internal sealed class FilterNode(PlanNode input, IReadOnlyList<BoundExpression> conditions) : PlanNode
{
    private bool? _isSteady;

    public override IReadOnlyList<PlanNode> Inputs => [input];

    public override IEnumerable<BoundExpression?> Reads => conditions;

    public override string Describe() => "Filter";

    protected override IAsyncEnumerable<List<SqlValue[]>> RunThroughAsync(RowStage stage, StatementRun run, SqlValue[] seed) =>
        (_isSteady ??= PureExpressions.AreStable(conditions))
            ? input.ReadThroughAsync(new FilterStage(conditions, stage), run, seed) : base.RunThroughAsync(stage, run, seed);

    public override async IAsyncEnumerable<List<SqlValue[]>> RunAsync(StatementRun run, SqlValue[] seed)
    {
        await foreach (List<SqlValue[]> rows in input.ReadForAsync(conditions, run, seed).ConfigureAwait(false))
        {
            rows.RemoveAll(row => !Holds(conditions, row, run));
            if (rows.Count > 0)
                yield return rows;
        }
    }

    /// <summary>Returns whether all conditions are true. NULL counts as false.</summary>
    public static bool Holds(IReadOnlyList<BoundExpression> conditions, SqlValue[] row, StatementRun run)
    {
        run.Cancellation.ThrowIfCancellationRequested();
        for (int i = 0; i < conditions.Count; i++)
        {
            Invariant.Check(conditions[i].Type == SqlTypes.Boolean);
            SqlValue holds = conditions[i].Evaluate(row, run);
            if (holds.IsNull || !holds.Boolean)
                return false;
        }

        return true;
    }
}

/// <summary>Evaluates expressions and stores the results in slots of the row.</summary>
internal sealed class ProjectNode(PlanNode input, IReadOnlyList<BoundExpression> values, int[] slots) : PlanNode
{
    private bool? _isSteady;

    public override IReadOnlyList<PlanNode> Inputs => [input];

    public override IEnumerable<BoundExpression?> Reads => values.Where(static value => !IsCopy(value));

    public override IEnumerable<(int Slot, BoundExpression Value)> Assignments => slots.Zip(values);

    public override string Describe() => "Project";

    protected override IAsyncEnumerable<List<SqlValue[]>> RunThroughAsync(RowStage stage, StatementRun run, SqlValue[] seed) =>
        (_isSteady ??= PureExpressions.AreStable(values))
            ? input.ReadThroughAsync(new ProjectStage([.. values], slots, Seed: null, stage), run, seed)
            : base.RunThroughAsync(stage, run, seed);

    public override async IAsyncEnumerable<List<SqlValue[]>> RunAsync(StatementRun run, SqlValue[] seed)
    {
        await foreach (List<SqlValue[]> rows in input.ReadForAsync(values, run, seed).ConfigureAwait(false))
        {
            foreach (SqlValue[] row in rows)
            {
                for (int i = 0; i < slots.Length; i++)
                    row[slots[i]] = values[i].Evaluate(row, run);
            }

            yield return rows;
        }
    }

    // A copy is always evaluated, but cannot fail if its source column was pruned and left NULL. So it does not count as a read.
    private static bool IsCopy(BoundExpression value) => value is SlotValue or CastValue { Operand: SlotValue };
}

/// <summary>
/// LIMIT and OFFSET. For WITH TIES, <paramref name="tieKeys"/> has the sort keys, and rows that tie with the last row are returned too.
/// </summary>
internal sealed class LimitNode(PlanNode input, BoundExpression? limit, BoundExpression? offset, IReadOnlyList<SortKey> tieKeys) : PlanNode
{
    public override IReadOnlyList<PlanNode> Inputs => [input];

    /// <summary>Whether the rows before the offset are returned too, because an operator above skips them.</summary>
    public bool GivesSkipped { get; init; }

    public override IEnumerable<BoundExpression?> Reads => [limit, offset, .. tieKeys.Select(static key => key.Value)];

    public override IEnumerable<(PlanNode Input, IReadOnlyList<SortKey> Order)> RequiredOrders => [(input, tieKeys)];

    public override string Describe() => "Limit";

    public override async IAsyncEnumerable<List<SqlValue[]>> RunAsync(StatementRun run, SqlValue[] seed)
    {
        long skipped = Count(offset, seed, run, SqlState.InvalidOffset, "OFFSET") ?? 0;
        long left = Count(limit, seed, run, SqlState.InvalidLimit, "LIMIT") ?? long.MaxValue;
        if (left == 0)
            yield break;
        if (GivesSkipped)
            (left, skipped) = (CountWanted(limit, offset, run, seed), 0);
        SqlValue[]? last = null;
        await foreach (List<SqlValue[]> rows in input.ReadAsync(run, seed).ConfigureAwait(false))
        {
            int first = (int)Math.Min(skipped, rows.Count);
            skipped -= first;
            int count = (int)Math.Min(left, rows.Count - first);
            left -= count;
            int end = first + count;
            if (left == 0 && tieKeys.Count > 0)
            {
                last ??= rows[end - 1];
                while (end < rows.Count && PeerGroups.ArePeers(tieKeys, last, rows[end], run))
                    end++;
            }

            if (end > first)
                yield return rows.GetRange(first, end - first);
            if (left == 0 && (tieKeys.Count == 0 || end < rows.Count))
                yield break;
        }
    }

    /// <summary>Returns the most input rows that a LIMIT can read: the limit plus the offset.</summary>
    public static long CountWanted(BoundExpression? limit, BoundExpression? offset, StatementRun run, SqlValue[] seed)
    {
        if (limit?.Evaluate(seed, run) is not { IsNull: false } count)
            return long.MaxValue;
        Int128 wanted = (Int128)count.Integer + (offset?.Evaluate(seed, run).Integer ?? 0);
        return (long)Int128.Clamp(wanted, 0, long.MaxValue);
    }

    /// <summary>Evaluates a LIMIT or OFFSET count. NULL means the same as omitting the clause.</summary>
    private static long? Count(BoundExpression? count, SqlValue[] seed, StatementRun run, string state, string clause)
    {
        SqlValue value = count?.Evaluate(seed, run) ?? SqlValue.Null;
        if (value.IsNull)
            return null;
        return value.Integer >= 0 ? value.Integer : throw new SqlException(state, $"{clause} must not be negative");
    }
}

/// <summary>Compares keys for equality as DISTINCT, GROUP BY and UNION do, where NULLs are equal.</summary>
internal sealed class RowComparer(IEnumerable<SqlType> types) : IEqualityComparer<SqlValue[]>
{
    private readonly SqlType[] _types = [.. types];

    public static SqlValue[] KeyOf(IReadOnlyList<BoundExpression> values, SqlValue[] row, StatementRun run)
    {
        SqlValue[] key = new SqlValue[values.Count];
        for (int i = 0; i < key.Length; i++)
            key[i] = values[i].Evaluate(row, run);
        return key;
    }

    public bool Equals(SqlValue[]? left, SqlValue[]? right)
    {
        for (int i = 0; i < _types.Length; i++)
        {
            SqlValue first = left![i];
            SqlValue second = right![i];
            if (first.IsNull || second.IsNull ? first.IsNull != second.IsNull : _types[i].Format.Compare(first, second) != 0)
                return false;
        }

        return true;
    }

    public int GetHashCode(SqlValue[] key)
    {
        HashCode hash = default;
        for (int i = 0; i < _types.Length; i++)
            hash.Add(key[i].IsNull ? 0 : _types[i].Format.Hash(key[i]));
        return hash.ToHashCode();
    }
}
