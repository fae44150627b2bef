using System.Runtime.CompilerServices;
using ShardForge.Sql.Executor;
using ShardForge.Sql.Planner;
using ShardForge.Sql.Rows.Transactions;
using ShardForge.Sql.Session.Cursors;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Syntax.Tree;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Session.Procedures;

/// <summary>Runs OPEN, FETCH, MOVE and CLOSE. A <c>refcursor</c> variable holds the name of one of the session's cursors.</summary>
internal readonly struct BlockCursors(BlockRunner runner)
{
    private static readonly ConditionalWeakTable<Cursor, SqlType> s_shapes = [];

    private SqlSession Session => runner.Context.Session!;

    public static SqlType ShapeOf(Cursor cursor) => s_shapes.GetValue(
        cursor, static cursor => RowShapes.Create([.. cursor.Columns.Select(static column => new TypeField(column.Name, column.Type))]));

    public string NameIn(int slot) => runner.Variables.Get(slot).Value is { IsNull: false } name ? name.Text
        : throw new SqlException(SqlState.NullNotAllowed, $"cursor variable \"{runner.Program.Variables[slot].Name}\" is null");

    public Cursor Get(int slot) => Session.Cursors.Get(NameIn(slot));

    public async ValueTask OpenAsync(int slot, EmbeddedSql? query, bool? canScroll)
    {
        SqlValue given = runner.Variables.Get(slot).Value;
        RequireUnused(given);
        if (given.IsNull && runner.Program.Variables[slot].IsConstant)
            throw BlockErrors.Constant(runner.Program.Variables[slot]);
        BlockRows rows = await runner.Sql.StartAsync(query, RowsUse.Cursor).ConfigureAwait(false);
        StoreView view = (StoreView)runner.Sql.Run.View.Freeze();
        BlockBinding? binding = rows.Binding;
        CursorSource source = CreateSource(query, rows, view);
        try
        {
            if (binding is null)
                await source.HoldAsync(runner.Context.Cancellation).ConfigureAwait(false);

            // A function that the statement has called may have used the name meanwhile.
            RequireUnused(given);
            await Session.Cursors.DisposeEndedAsync().ConfigureAwait(false);
        }
        catch
        {
            await source.DisposeAsync().ConfigureAwait(false);
            throw;
        }

        ResultColumn[] columns = binding is not null ? ResultRows.Describe(binding.Plan!)[..^Cursor.CountHiddenColumns(binding.CursorTable)]
            : [.. rows.Shape!.Fields!.Select(static field => new ResultColumn(field.Name, field.Type, field.Modifier))];
        Cursor cursor = new(columns, source, rows.MustFinish ? canScroll ?? false : canScroll)
        {
            Table = binding?.CursorTable,
            LocksRows = binding?.LocksRows ?? false,
            ReadAt = view.ReadAt,
            Relations = Array.ConvertAll(binding?.Plan!.TableLocks ?? [], static each => each.Id),
            Name = given.IsNull ? Session.Cursors.TakeName() : given.Text,
            Source = rows.Text,
            DeclaredAt = runner.Context.Evaluation.StatementStart,
            Transaction = view.Owner,
        };
        Session.Cursors.Add(cursor);
        runner.Variables.Set(slot, SqlValue.From(cursor.Name));
        await runner.Sql.EndAsync().ConfigureAwait(false);
    }

    private void RequireUnused(SqlValue name)
    {
        if (!name.IsNull && Session.Cursors.IsTaken(name.Text))
            throw new SqlException(SqlState.DuplicateCursor, $"cursor \"{name.Text}\" already in use");
    }

    // The cursor may outlive this call and its statement, so it gets a call stack and a cancellation token of its own.
    private CursorSource CreateSource(EmbeddedSql? query, BlockRows rows, StoreView view)
    {
        SqlSession session = Session;
        BlockContext call = runner.Context;
        EvaluationContext context = call.Evaluation with { Frame = call.Frame with { Outer = null, Routine = null, Caller = null } };
        if (rows.MustFinish)
        {
            CursorChange change = new(session, rows.Binding!, context, rows.Parameters,
                query is null ? null : new BlockBinder(query, runner).CreateNames(areInRow: false));
            return new CursorSource(CreateRun, change.RunAsync) { Writes = true, RunsWhole = true };
        }

        return rows.Binding?.Plan is not { } plan ? new CursorSource(CreateRun, _ => rows.Rows)
            : new CursorSource(plan, stop => CreateRun(stop).ForRoutine(plan, rows.Parameters, context));

        StatementRun CreateRun(CancellationToken stop) => session.CreateRun(call.Catalog, view.Owner, context, stop).With(view);
    }

    public async ValueTask FetchAsync(int slot, Fetch fetch, bool hasCount, BlockTarget[] into)
    {
        Cursor cursor = Get(slot);
        if (hasCount)
        {
            fetch = runner.Variables.Converter.Convert(runner.TakeOperands()[0], SqlTypes.Int4) is { IsNull: false } count
                ? fetch with { Count = count.Integer }
                : throw new SqlException(SqlState.NullNotAllowed, "relative or absolute cursor position is null");
        }

        (SqlValue[]? row, runner.RowCount) = await ReadAsync(cursor, fetch).ConfigureAwait(false);
        if (!fetch.IsMove)
            runner.Variables.AssignRow(into, ShapeOf(cursor), row);
        runner.Variables.SetFound(runner.RowCount > 0);
    }

    public async ValueTask<(SqlValue[]? Row, long Count)> ReadAsync(Cursor cursor, Fetch fetch)
    {
        runner.Sql.SetSavepoints();
        EvaluationContext? outer = Session.RoutineContext;
        Session.RoutineContext = runner.Context.Evaluation;
        try
        {
            (List<SqlValue[]> rows, long count) = await cursor.FetchAsync(fetch, runner.Context.Cancellation).ConfigureAwait(false);
            runner.Sql.Synchronize();
            return (rows is [var first, ..] ? cursor.Show(first) : null, count);
        }
        finally
        {
            Session.RoutineContext = outer;
        }
    }

    public ValueTask CloseAsync(int slot) => Session.Cursors.CloseAsync(NameIn(slot));
}
