using ShardForge.Sql.Binder;
using ShardForge.Sql.Binder.Aggregates;
using ShardForge.Sql.Binder.Expressions;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Executor.Operators;

/// <summary>
/// Runs set-returning functions in lockstep, for FROM or a select list. The n-th row combines the n-th row of each function, with NULLs for
/// the functions that have ended. WITH ORDINALITY adds a last column that numbers the rows from 1.
/// </summary>
internal sealed class FunctionScanNode(IReadOnlyList<SetReturningCall> calls, ScopeTable names, bool hasOrdinality) : PlanNode
{
    public override IEnumerable<BoundExpression?> Reads => calls.SelectMany(static call => call.Arguments);

    public override IEnumerable<(int Slot, SqlType Type)> Outputs => OutputsOf(names);

    public override string Describe() => $"Function Scan on {string.Join(", ", calls.Select(static call => call.Name))}";

    public override async IAsyncEnumerable<List<SqlValue[]>> RunAsync(StatementRun run, SqlValue[] seed)
    {
        await default(ValueTask).ConfigureAwait(false);
        IEnumerator<SqlValue[]>?[] sources = new IEnumerator<SqlValue[]>?[calls.Count];
        for (int i = 0; i < sources.Length; i++)
            sources[i] = calls[i].Start(seed, run);
        List<SqlValue[]> rows = [];
        for (long number = 1; ReadRow(sources, seed, number, run) is { } row; number++)
        {
            // Cancellation is checked for each row, because one row of a series of very long numerics can take milliseconds.
            run.Cancellation.ThrowIfCancellationRequested();
            rows.Add(row);
            if (rows.Count < BatchRowsMax)
                continue;
            await run.YieldIfDue(rows.Count);
            yield return rows;
            rows = [];
        }

        if (rows.Count > 0)
            yield return rows;
    }

    /// <summary>Returns the next combined row, or null when all functions have ended.</summary>
    private SqlValue[]? ReadRow(IEnumerator<SqlValue[]>?[] sources, SqlValue[] seed, long number, StatementRun run)
    {
        using Interrupts.Scope interrupts = Interrupts.WatchCall(run.CallContext.GetCancellation());
        SqlValue[]? row = null;
        int column = 0;
        for (int i = 0; i < sources.Length; column += calls[i++].ColumnCount)
        {
            if (sources[i] is not { } source)
                continue;
            if (!source.MoveNext())
            {
                source.Dispose();
                sources[i] = null;
                continue;
            }

            row ??= Copy(seed);
            for (int place = 0; place < calls[i].ColumnCount; place++)
            {
                if (names.Columns[column + place].UsedSlot is >= 0 and int slot)
                    row[slot] = source.Current[place];
            }
        }

        if (row is not null && hasOrdinality && names.Columns[column].UsedSlot is >= 0 and int last)
            row[last] = SqlValue.From(number);
        if (row is not null && names.NeverNull?.UsedSlot is >= 0 and int marker)
            row[marker] = SqlValue.From(true);
        return row;
    }
}
