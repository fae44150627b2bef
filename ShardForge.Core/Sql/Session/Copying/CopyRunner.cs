using System.Runtime.CompilerServices;
using ShardForge.Sql.Binder;
using ShardForge.Sql.Catalog;
using ShardForge.Sql.Catalog.Security;
using ShardForge.Sql.Catalog.Sessions;
using ShardForge.Sql.Executor;
using ShardForge.Sql.Planner;
using ShardForge.Sql.Planner.Changes;
using ShardForge.Sql.Planner.Rules;
using ShardForge.Sql.Rows;
using ShardForge.Sql.Rows.Transactions;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Syntax.Tree;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Session.Copying;

/// <summary>Runs COPY in the transaction that is open. It needs the privileges of the INSERT or SELECT that it is planned as.</summary>
/// <remarks><code>
/// FROM   ICopyChannel ─► CopyInput ─► TextRowParser (LineSplitter, FieldSplitter) or BinaryRowParser ─► CopyLoader ─► InsertNode
/// TO     plan of a query ─► RowPrinter ─► ICopyChannel
/// </code>
/// Data on the channel cannot be replayed, so COPY is never restarted once its transfer has begun.
/// </remarks>
internal sealed class CopyRunner(Copy copy, SqlSession session, ScriptRun script, TransactionStore store, PlanContext plan)
{
    private readonly CopyOptions _options = new(copy, session.Settings.View.ClientEncoding);

    private ICopyChannel Channel => session.CopyChannel
        ?? throw new SqlException(SqlState.FeatureNotSupported, "COPY without a stream for its data is not supported")
        {
            Hint = "Use ShardForgeConnection.CopyFromAsync or CopyToAsync, a PostgreSQL client, or shardforge sql without --json.",
        };

    public async ValueTask<StatementResult> RunAsync(CancellationToken cancellationToken)
    {
        if (copy.File is not null)
        {
            throw new SqlException(SqlState.FeatureNotSupported, "COPY with a file or a program of the server is not supported")
            {
                Hint = "Use STDIN or STDOUT, or psql's \\copy.",
            };
        }

        Table? standIn = copy is { IsFrom: true, Table: { } target } && plan.FindView(target) is { } view
            ? new TriggerPlanner(plan).FindStandIn(view, Privileges.Insert) : null;
        if (standIn is null && copy.Table is { } name && plan.FindView(name) is not null)
        {
            throw new SqlException(SqlState.WrongObjectType, $"cannot copy {(copy.IsFrom ? "to" : "from")} view \"{name.Name}\"")
            {
                Hint = copy.IsFrom ? null : "Try the COPY (SELECT ...) TO variant.",
            };
        }

        Table? table = copy.Table is null ? null : standIn ?? plan.GetTable(copy.Table with { Position = 0 });
        if (table is { IsPartitioned: true } && !copy.IsFrom)
        {
            throw new SqlException(SqlState.WrongObjectType, $"cannot copy from partitioned table \"{table.Name}\"")
            {
                Hint = "Try the COPY (SELECT ...) TO variant.",
            };
        }

        long count = copy.IsFrom ? await LoadAsync(table!, cancellationToken).ConfigureAwait(false)
            : await SendAsync(table, cancellationToken).ConfigureAwait(false);
        return new StatementResult { Tag = "COPY", ChangedCount = count };
    }

    private async ValueTask<long> LoadAsync(Table table, CancellationToken cancellationToken)
    {
        Column[] columns = FindColumns(table);
        string[] names = Array.ConvertAll(columns, static column => column.Name);
        CopyLoader loader = new(copy, table, columns, _options, plan);
        if (Authorization.HasRowSecurity(plan.Catalog, table.Id, plan.Evaluation.Server!.User))
        {
            throw new SqlException(SqlState.FeatureNotSupported, "COPY FROM not supported with row-level security")
            {
                Hint = "Use INSERT statements instead.",
            };
        }

        session.Transaction.RequireWritable("COPY FROM", plan.Catalog, plan.Targets);
        await store.LockTablesAsync(loader.Plan, cancellationToken).ConfigureAwait(false);
        RowParser parser = _options.IsBinary
            ? new BinaryRowParser(table.Name, columns, plan.Evaluation)
            : new TextRowParser(table.Name, columns, _options, plan.Evaluation)
            {
                ForcesNull = _options.GetColumns("force_null", names, name => FindColumn(table, name)),
                ForcesNotNull = _options.GetColumns("force_not_null", names, name => FindColumn(table, name)),
                LastMarker = FindLastMarker(),
            };
        StatementRun run = session.CreateRun(loader.Plan, script, store, plan.Evaluation, cancellationToken);
        await using ConfiguredAsyncDisposable ending = run.ConfigureAwait(false);
        if (_options.SkipsErrors)
        {
            parser.Skipped = new SkippedRows(
                _options, Array.ConvertAll(columns, each => plan.Types.Domains.GetCheck(each.DeclaredType)), run, session.Notices);
        }

        await Channel.BeginInputAsync(_options.IsBinary, columns.Length).ConfigureAwait(false);
        try
        {
            return await loader.RunAsync(new CopyInput(Channel, _options), parser, run).ConfigureAwait(false);
        }
        catch (StatementOutdatedException error)
        {
            throw ErrorTranslation.Translate(error)!;
        }
    }

    // Before version 18, psql sends the line that ends the data in a script. Its \copy, which it writes with two spaces, also stops at
    // such a line in a file. Version 18 sends that line only as a row of a file, and nothing tells the versions apart.
    private LastCsvMarker FindLastMarker() => session.Settings.Find("application_name") != "psql" ? LastCsvMarker.Row
        : script.Text.Statements is [{ Text: var text }] && text.StartsWith("COPY  ", StringComparison.Ordinal) ? LastCsvMarker.Ambiguous
        : LastCsvMarker.End;

    private async ValueTask<long> SendAsync(Table? table, CancellationToken cancellationToken)
    {
        Statement source = copy.Source ?? CreateQuery(table!);
        StatementPlan query = StatementPlan.Create(source, plan.Catalog, plan.Evaluation, plan.Parameters);
        IReadOnlyList<ResultColumn> columns = ResultRows.Describe(query);
        if (query.Rows.Node is RewrittenNode { Queries.Count: not 1 })
            throw SqlException.NotSupported("COPY of a statement that rules rewrite into none or several");
        if (query.IsChange && columns.Count == 0)
            throw new SqlException(SqlState.FeatureNotSupported, "COPY query must have a RETURNING clause");
        string[] names = [.. columns.Select(static column => column.Name)];
        bool[] forcesQuote = _options.GetColumns("force_quote", names, name => FindColumn(table, name));
        await store.LockTablesAsync(query, cancellationToken).ConfigureAwait(false);
        StatementRun run = session.CreateRun(query, script, store, plan.Evaluation, cancellationToken);
        IAsyncEnumerable<List<SqlValue[]>> batches = ResultRows.ReadAsync(query, run);
        using ReturnedRows returned = new(run);
        if (query.Writes)
        {
            // A statement that locks or changes rows may be retried, so it runs to completion before the client gets a row.
            session.Transaction.RequireWritable(query.Tag, plan.Catalog, query.Targets);
            await foreach (List<SqlValue[]> rows in batches.ConfigureAwait(false))
                returned.Add(rows);
            batches = returned.Read();
        }

        Channel.BeginOutput(_options.IsBinary, names.Length);
        if (_options.Header != CopyHeader.None)
        {
            RowPrinter header = new(_options, Array.ConvertAll(names, static _ => SqlTypes.Text), new bool[names.Length], plan.Evaluation);
            await Channel.WriteAsync(header.Print(Array.ConvertAll(names, SqlValue.From)), cancellationToken).ConfigureAwait(false);
        }

        RowPrinter printer = new(_options, [.. columns.Select(static column => column.Type)], forcesQuote, plan.Evaluation);
        long count = 0;
        try
        {
            await foreach (List<SqlValue[]> rows in batches.ConfigureAwait(false))
            {
                cancellationToken.ThrowIfCancellationRequested();
                foreach (SqlValue[] row in rows)
                    await Channel.WriteAsync(printer.Print(row), cancellationToken).ConfigureAwait(false);
                count += rows.Count;
            }
        }
        catch (StatementOutdatedException error)
        {
            throw ErrorTranslation.Translate(error)!;
        }

        if (_options.IsBinary)
            await Channel.WriteAsync(printer.PrintTrailer(), cancellationToken).ConfigureAwait(false);
        await Channel.EndOutputAsync(cancellationToken).ConfigureAwait(false);
        return count;
    }

    private Query CreateQuery(Table table)
    {
        SelectItem[] items = [.. FindColumns(table).Select(
            static column => new SelectItem(0, new ColumnReference(0, [column.Name]), Alias: null))];
        return new Query(0, new SelectBody(0, items) { From = [new NamedTable(0, copy.Table!) { IsOnly = true }] });
    }

    private Column[] FindColumns(Table table)
    {
        if (copy.Columns.Count == 0)
            return [.. table.Columns.Where(static column => !column.IsHidden && column.Generated is null)];
        HashSet<string> seen = new(StringComparer.Ordinal);
        return [.. copy.Columns.Select(name => seen.Add(name)
            ? FindColumn(table, name) : throw new SqlException(SqlState.DuplicateColumn, $"column \"{name}\" specified more than once"))];
    }

    private static Column FindColumn(Table? table, string name)
    {
        Column column = table?.Columns.FirstOrDefault(each => !each.IsHidden && each.Name == name) ?? throw new SqlException(
            SqlState.UndefinedColumn, $"column \"{name}\"{(table is null ? "" : $" of relation \"{table.Name}\"")} does not exist");
        return column.Generated is null
            ? column
            : throw new SqlException(SqlState.InvalidColumnReference, $"column \"{name}\" is a generated column")
            {
                Detail = "Generated columns cannot be used in COPY.",
            };
    }
}
