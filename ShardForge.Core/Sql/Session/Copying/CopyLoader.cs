using ShardForge.Sql.Binder;
using ShardForge.Sql.Binder.Expressions;
using ShardForge.Sql.Binder.Subqueries;
using ShardForge.Sql.Catalog;
using ShardForge.Sql.Executor;
using ShardForge.Sql.Executor.Operators;
using ShardForge.Sql.Planner;
using ShardForge.Sql.Planner.Changes;
using ShardForge.Sql.Rows.Sequences;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Syntax.Tree;
using ShardForge.Sql.Types;
using ShardForge.Sql.Types.Overloads;

namespace ShardForge.Sql.Session.Copying;

/// <summary>Runs COPY FROM by feeding the rows, in batches as they arrive, to the plan of an ordinary INSERT.</summary>
/// <remarks>Each row has the copied values in its first slots, followed by its line number.</remarks>
internal sealed class CopyLoader
{
    private readonly CopiedRowsNode _source = new();

    // The arrays of the rows, which every batch uses again. The INSERT copies the values that it keeps.
    private readonly List<SqlValue[]> _rows = [];
    private readonly Column[] _columns;
    private readonly BoundExpression?[] _defaults;
    private readonly BoundExpression[] _filter;
    private readonly PooledKey? _pooled;
    private readonly bool _refersToItself;
    private readonly int _lineSlot;
    private long _count;

    public CopyLoader(Copy copy, Table table, Column[] columns, CopyOptions options, PlanContext plan)
    {
        _columns = columns;
        plan.Types.HasUncheckedRows = true;
        _pooled = PooledKey.Of(plan.Catalog, table);
        _refersToItself = plan.Catalog.TreeOf(table).Exists(each => each.ForeignKeys.Any(
            key => plan.Catalog.LineOf(each).Any(own => own.Id == key.ReferencedTable)));
        ScopeColumn[] names = [.. columns.Select(each => new ScopeColumn(plan.Layout, each.Name, each.DeclaredType, each.Modifier))];
        OutputColumn[] values = [.. names.Select(
            static name => new OutputColumn(name.Name, new SlotValue(name.Type, name.Modifier, name.Slot)))];
        _lineSlot = plan.Layout.Allocate();
        _filter = copy.Where is null ? [] : [BindFilter(copy.Where, table, names, plan)];
        Scope steps = new(outer: null);
        _defaults = options.Default is null ? [] : [.. columns.Select(column => new ModifyPlanner(plan).BindDefault(column, steps))];
        if (steps.Subqueries.Count > 0)
            throw SqlException.NotSupported("The option DEFAULT for a default that runs statements");
        AssignmentTarget[] targets = [.. columns.Select(
            static column => new AssignmentTarget(0, column.Name, new ColumnReference(0, [column.Name])))];
        Insert insert = new(0, new NamedTable(0, copy.Table!), targets, Source: null) { OverridesSystemValue = true };
        QueryPlan rows = new InsertPlanner(plan) { CopiedRows = new QueryPlan(_source, values, IsCorrelated: false) }.Plan(insert);
        Plan = StatementPlan.OfCopy(rows, plan);
    }

    public StatementPlan Plan { get; }

    private static BoundExpression BindFilter(Expression where, Table table, ScopeColumn[] copied, PlanContext plan)
    {
        ScopeColumn[] others = [.. table.Columns
            .Where(column => !column.IsHidden && !Array.Exists(copied, each => each.Name == column.Name))
            .Select(column => new ScopeColumn(plan.Layout, column.Name, column.Type, column.Modifier))];
        Scope scope = new(outer: null) { Calls = CallOrder.Plain };
        scope.Tables.Add(new ScopeTable(table.Name, [.. copied, .. others]));
        BoundExpression filter = plan.Expressions.BindCondition(where, scope, "WHERE");
        if (scope.Subqueries.Count > 0)
            throw new SqlException(SqlState.FeatureNotSupported, "cannot use subquery in COPY FROM WHERE condition", where.Position);
        return Array.Exists(others, static column => column.UsedSlot >= 0)
            ? throw SqlException.NotSupported("A column that is not copied in the condition of COPY", where.Position) : filter;
    }

    /// <returns>The number of rows that were inserted.</returns>
    public async ValueTask<long> RunAsync(CopyInput input, RowParser parser, StatementRun run)
    {
        using StatementBuffers buffers = new(run.Memory);
        bool hasMore = true;
        while (hasMore)
        {
            try
            {
                hasMore = await ReadBatchAsync(input, parser, buffers, run).ConfigureAwait(false);
            }
            catch (SqlException error)
            {
                error.Where ??= parser.Describe(parser.Line);
                throw;
            }

            await InsertBatchAsync(parser, run).ConfigureAwait(false);
            run.InsertedRow = null;
            _rows.ForEach(Array.Clear);

            // Foreign keys are checked after each batch to bound memory, unless a row may reference a later row, or triggers fire.
            if (!hasMore || !(_refersToItself || Plan.FiresTriggers))
                await run.References!.CompleteAsync(run).ConfigureAwait(false);
        }

        parser.Skipped?.Complete();
        return _count;
    }

    /// <returns>False at the end of the data.</returns>
    private async ValueTask<bool> ReadBatchAsync(CopyInput input, RowParser parser, StatementBuffers buffers, StatementRun run)
    {
        run.Cancellation.ThrowIfCancellationRequested();
        long end = input.ConsumedBytes + buffers.HoldBatch();
        while (!_source.IsFull && input.ConsumedBytes < end)
        {
            if (_rows.Count == _source.Rows.Count)
                _rows.Add(new SqlValue[run.Width]);
            SqlValue[] row = _rows[_source.Rows.Count];
            while (!parser.TryRead(input, row))
            {
                if (input.IsComplete)
                    return false;
                if (parser.Skipped is { } skipped)
                    await skipped.SendAsync(run.Cancellation).ConfigureAwait(false);
                await input.FillAsync(run.Cancellation).ConfigureAwait(false);
            }

            row[_lineSlot] = SqlValue.From(parser.LineOfRow);
            try
            {
                foreach (int index in parser.Defaults)
                    row[index] = _defaults[index]?.Evaluate(row, run) ?? await NextNumberAsync(_columns[index], run).ConfigureAwait(false);
                if (FilterNode.Holds(_filter, row, run))
                    _source.Rows.Add(row);
                else
                    Array.Clear(row);
            }
            catch (SqlException error)
            {
                error.Where ??= parser.Describe(parser.LineOfRow);
                throw;
            }
        }

        return true;
    }

    private async ValueTask<SqlValue> NextNumberAsync(Column column, StatementRun run)
    {
        ValueTask<long> number = _pooled?.Column.Id == column.Id
            ? run.Sequences!.NextAsync(new NewKey(_pooled, Row: null, run.Transaction), run, run.Cancellation)
            : run.Sequences!.NextAsync(Plan.Catalog.GetSequence(column.SequenceId!.Value), run.Cancellation);
        return Casts.ToInteger(await number.ConfigureAwait(false), column.Type);
    }

    private async ValueTask InsertBatchAsync(RowParser parser, StatementRun run)
    {
        // Statement triggers fire even without a row.
        if (_source.Rows.Count == 0 && !Plan.FiresTriggers)
            return;
        try
        {
            await foreach (List<SqlValue[]> rows in Plan.Rows.Node.ReadAsync(run, new SqlValue[run.Width]).ConfigureAwait(false))
                _count += rows.Count;
        }
        catch (SqlException error) when (run.InsertedRow is { } row)
        {
            error.Where ??= parser.Describe(row[_lineSlot].Integer);
            throw;
        }
    }
}
