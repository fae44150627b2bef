using ShardForge.Sql.Syntax;
using ShardForge.Sql.Syntax.Tree;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Session.Procedures;

/// <summary>The PL/pgSQL statements that run SQL and use its rows. A null text stands for EXECUTE, whose text is an operand.</summary>
internal readonly struct BlockStatements(BlockRunner runner)
{
    /// <summary>Evaluates an expression that may wait. Unless it is simple, it is run as a query.</summary>
    public async ValueTask<Datum> EvaluateAsync(EmbeddedSql sql)
    {
        if (await runner.Sql.TryComputeAsync(sql).ConfigureAwait(false) is { } value)
            return value;
        BlockRows rows = await runner.Sql.StartAsync(sql, RowsUse.Now).ConfigureAwait(false);
        (SqlValue[]? first, long count) = await ReadAsync(rows, limit: 2).ConfigureAwait(false);
        return rows.Shape?.Fields is not [var only]
            ? throw new SqlException(SqlState.SyntaxError, $"query returned {rows.Shape?.Fields!.Count ?? 0} columns")
            : count > 1 ? throw new SqlException(SqlState.CardinalityViolation, "query returned more than one row")
            : new Datum(Datum.TypeFor(only.Type), first?[0] ?? SqlValue.Null);
    }

    public async ValueTask PerformAsync(EmbeddedSql sql)
    {
        runner.RowCount = await runner.Sql.TryComputeAsync(sql).ConfigureAwait(false) is not null ? 1
            : (await ReadAsync(await runner.Sql.StartAsync(sql, RowsUse.Now).ConfigureAwait(false), long.MaxValue)
                .ConfigureAwait(false)).Count;
        runner.Variables.SetFound(runner.RowCount > 0);
    }

    public async ValueTask RunAsync(EmbeddedSql? sql, IntoClause? into)
    {
        if (sql is not null && into is not null && await runner.Sql.TryComputeAsync(sql).ConfigureAwait(false) is { } value)
        {
            runner.RowCount = 1;
            runner.Variables.SetFound(isFound: true);
            runner.Variables.AssignRow(into.Targets, runner.Sql.ComputedShape!, [value.Value]);
            return;
        }

        Datum[] operands = sql is null && into is { IsStrict: true } ? [.. runner.Operands] : [];
        BlockRows rows = await runner.Sql.StartAsync(sql, RowsUse.Now).ConfigureAwait(false);
        bool checksExtra = sql is not null && into is { IsStrict: false } && BlockErrors.HasExtra(runner.Context.Session, "too_many_rows");
        (SqlValue[]? first, long count) =
            await ReadAsync(rows, sql is null || into is null ? long.MaxValue : into.IsStrict || checksExtra ? 2 : 1).ConfigureAwait(false);
        if (rows.Binding is { Plan.Tag: "CALL" } call && sql is not null && into is null)
        {
            if (first is not null && call.Outputs.Length > 0)
                runner.Variables.AssignEach(call.Outputs, rows.Shape!.Fields!, first);
            return;
        }

        runner.RowCount = rows.Shape is null && rows.Binding is null ? rows.ChangedCount : count;
        if (sql is not null && rows.Binding is not null)
            runner.Variables.SetFound(count > 0);
        else if (sql?.Parsed.Statement is UpdateCatalog)
            runner.Variables.SetFound(runner.RowCount > 0);
        if (into is null)
        {
            if (sql is not null && rows.Shape is not null)
            {
                throw new SqlException(SqlState.SyntaxError, "query has no destination for result data")
                {
                    Hint = rows.Binding?.Plan!.Tag == "SELECT"
                        ? "If you want to discard the results of a SELECT, use PERFORM instead." : null,
                };
            }

            return;
        }

        if (rows.Shape is null)
            throw new SqlException(SqlState.SyntaxError, "INTO used with a command that cannot return data");
        if (count == 0 && into.IsStrict)
            throw new SqlException(SqlState.NoDataFound, "query returned no rows") { Detail = ListParameters(rows, operands) };
        if (count > 1 && (into.IsStrict || (sql is not null && rows.Binding is { Plan.IsChange: true })))
        {
            throw new SqlException(SqlState.TooManyRows, "query returned more than one row")
            {
                Detail = ListParameters(rows, operands),
                Hint = sql is null ? null : "Make sure the query returns a single row, or use LIMIT 1.",
            };
        }

        if (count > 1 && checksExtra)
            BlockErrors.ReportExtra(runner.Context.Session, "too_many_rows", SqlState.TooManyRows, "query returned more than one row");
        runner.Variables.AssignRow(into.Targets, rows.Shape, first);
    }

    private string? ListParameters(BlockRows rows, Datum[] operands)
    {
        BlockRunner call = runner;
        (string Name, Datum Value)[] parameters = [.. operands.Skip(1).Select(static (value, i) => ($"${i + 1}", value)),
            .. (rows.Binding?.Slots ?? []).Order().Select(slot => (call.Program.Variables[slot].Name, call.Variables.Get(slot)))];
        return parameters.Length == 0
            || !(call.Program.PrintsStrictParameters ?? call.Context.IsOn("plpgsql.print_strict_params", byDefault: false))
            ? null : "parameters: " + string.Join(", ", parameters.Select(each => $"{each.Name} = "
                + (call.Variables.Converter.Format(each.Value) is { } text
                    ? $"'{text.Replace("'", "''", StringComparison.Ordinal)}'" : "NULL")));
    }

    public async ValueTask ReturnQueryAsync(EmbeddedSql? sql)
    {
        BlockRows rows = await runner.Sql.StartAsync(sql, RowsUse.Now).ConfigureAwait(false);
        runner.Result.Require(rows.Shape ?? throw new SqlException(SqlState.SyntaxError, "query does not return tuples"));
        long count = 0;
        await foreach (List<SqlValue[]> batch in rows.Rows.ConfigureAwait(false))
        {
            count += batch.Count;
            foreach (SqlValue[] row in batch)
                runner.Result.AddRow(rows.Shape, row);
        }

        await runner.Sql.EndAsync().ConfigureAwait(false);
        runner.RowCount = count;
        runner.Variables.SetFound(count > 0);
    }

    /// <summary>Counts the rows and returns the first. A statement that changes nothing stops at the limit.</summary>
    private async ValueTask<(SqlValue[]? First, long Count)> ReadAsync(BlockRows rows, long limit)
    {
        (SqlValue[]? first, long count) = (null, 0);
        await foreach (List<SqlValue[]> batch in rows.Rows.ConfigureAwait(false))
        {
            first ??= batch.Count > 0 ? batch[0] : null;
            if ((count += batch.Count) < limit || rows.MustFinish)
                continue;
            count = limit;
            break;
        }

        await runner.Sql.EndAsync().ConfigureAwait(false);
        return (first, count);
    }
}
