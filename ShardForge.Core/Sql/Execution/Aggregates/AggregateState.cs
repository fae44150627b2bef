using ShardForge.Sql.Plan.Expressions;
using ShardForge.Sql.Types;
using ShardForge.Sql.Types.Catalog;

namespace ShardForge.Sql.Execution.Aggregates;

/// <summary>One aggregate of one group while its rows come in.</summary>
internal sealed class AggregateState(AggregateCall call)
{
    private readonly Accumulator _accumulator = call.Create();
    private readonly HashSet<SqlValue[]>? _seen = call.IsDistinct
        ? new(new RowComparer(call.Arguments.Select(static argument => argument.Type))) : null;
    private readonly bool _isPlain = call is { IsDistinct: false, OrderBy.Count: 0, Arguments.Count: <= 1 };
    private readonly BoundExpression? _argument = call.Arguments is [var only] ? only : null;
    private List<SqlValue[]>? _waiting;

    public int Slot => call.Slot;

    public Accumulator Accumulator => _accumulator;

    public void Add(SqlValue[] row, StatementRun run)
    {
        if (call.Filter is { } filter && filter.Evaluate(row, run) is not { IsNull: false, Boolean: true })
            return;
        if (_isPlain)
            _accumulator.Add(_argument is null ? [] : [_argument.Evaluate(row, run)], run.Context);
        else if (call.OrderBy.Count > 0)
            (_waiting ??= []).Add(row);
        else
            Take(row, run);
    }

    private void Take(SqlValue[] row, StatementRun run)
    {
        SqlValue[] arguments = call.Arguments.Count == 0 ? [] : RowComparer.KeyOf(call.Arguments, row, run);
        if (_seen?.Add(arguments) != false)
            _accumulator.Add(arguments, run.Context);
    }

    public SqlValue Finish(StatementRun run)
    {
        if (_waiting is not null)
        {
            foreach (SqlValue[] row in RowSorter.Sort(_waiting, call.OrderBy, run))
                Take(row, run);
        }

        return _accumulator.GetResult();
    }
}
