using ShardForge.Sql.Binder;
using ShardForge.Sql.Binder.Expressions;
using ShardForge.Sql.Binder.Subqueries;
using ShardForge.Sql.Executor;
using ShardForge.Sql.Executor.Operators;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Syntax.Tree;
using ShardForge.Sql.Types;
using ShardForge.Sql.Types.Overloads;

namespace ShardForge.Sql.Planner.Ctes;

/// <summary>
/// The columns that SEARCH and CYCLE add to a recursive CTE, in this order: the search sequence, the cycle mark and the path.
/// </summary>
internal sealed class SearchCycleColumns(PlanContext plan, CommonTableExpression syntax, QueryPlan first)
{
    private readonly List<string> _names = [.. first.Columns.Select((column, i) => syntax.Columns.ElementAtOrDefault(i) ?? column.Name)];

    public int Count => (syntax.Search is null ? 0 : 1) + (syntax.Cycle is null ? 0 : 2);

    /// <summary>
    /// Throws unless the recursive term is a plain SELECT directly from the CTE. The added columns are computed from the previous row,
    /// which other forms no longer have.
    /// </summary>
    public void Check(QueryBody next)
    {
        if (Count > 0 && !(next is SelectBody { IsDistinct: false } select && select.From.Any(IsOwn)))
            throw SqlException.NotSupported("SEARCH or CYCLE with DISTINCT, or with a nested recursive reference,", next.Position);

        bool IsOwn(TableSource source) => StackGuard.Descend(source) is Join join
            ? IsOwn(join.Left) || IsOwn(join.Right) : source is NamedTable table && table.Name.Name == syntax.Name;
    }

    /// <summary>
    /// Appends the columns to one term of the CTE. <paramref name="before"/> holds their values in the working table's row, and is null for
    /// the non-recursive term.
    /// </summary>
    public QueryPlan AddTo(QueryPlan query, IReadOnlyList<BoundExpression>? before)
    {
        List<OutputColumn> added = [];
        PlanNode node = query.Node;
        if (syntax.Search is { IsBreadthFirst: true } breadth)
        {
            BoundExpression depth =
                before is null ? Number(0) : Operate(new FieldValue(SqlTypes.Int8, TypeModifier.None, before[0], 0), "+",
                Number(1));
            added.Add(new OutputColumn(breadth.SequenceColumn, new RowValue([depth, .. Pick(query, breadth.Columns)])));
        }
        else if (syntax.Search is { } search)
        {
            added.Add(new OutputColumn(search.SequenceColumn, Extend(before?[0], new RowValue(Pick(query, search.Columns)))));
        }

        if (syntax.Cycle is { } cycle)
        {
            RowValue step = new(Pick(query, cycle.Columns));
            BoundExpression[] marks = plan.Expressions.BindAll(
                [cycle.MarkValue ?? new BooleanLiteral(0, true), cycle.MarkDefault ?? new BooleanLiteral(0, false)],
                    new Scope(outer: null));
            SqlType type = CommonType.Require("CYCLE", [marks[0].Type, marks[1].Type], cycle.Position);
            marks = Array.ConvertAll(marks, mark => plan.Types.CastImplicitly(mark, type));
            added.Add(new OutputColumn(cycle.MarkColumn, before is null ? marks[1]
                : new CaseValue(type, TypeModifier.None, [Operate(before[^1], "@>", Extend(path: null, step)), .. marks])));
            added.Add(new OutputColumn(cycle.PathColumn, Extend(before?[^1], step)));
            if (before is not null)
                node = new FilterNode(node, [Operate(before[^2], "<>", marks[0])]);
        }

        if (added.Select(static column => column.Name).Except(_names).Count() < added.Count)
            throw new SqlException(SqlState.SyntaxError, "a column of SEARCH or CYCLE has a name that is used already", syntax.Position);
        return query with { Node = node, Columns = [.. query.Columns, .. added] };
    }

    private BoundExpression[] Pick(QueryPlan query, IReadOnlyList<string> names) => [.. names.Select(name =>
        _names.IndexOf(name) is >= 0 and int i && i < query.Columns.Count
            ? plan.Types.CastImplicitly(query.Columns[i].Value, plan.Types.ResolveUnknown(first.Columns[i].Value).Type)
            : throw new SqlException(SqlState.SyntaxError, $"column \"{name}\" not in WITH query column list", syntax.Position))];

    private BoundExpression Extend(BoundExpression? path, RowValue step)
    {
        ArrayValue last = new(SqlTypes.Record.Array, [step]);
        return path is null ? last : Operate(path, "||", last);
    }

    private static ConstantValue Number(long value) => new(SqlTypes.Int8, SqlValue.From(value));

    private BoundExpression Operate(BoundExpression left, string symbol, BoundExpression right) =>
        plan.Expressions.Operate(new OperatorName(syntax.Position, null, symbol), left, right);
}
