using ShardForge.Sql.Binder;
using ShardForge.Sql.Binder.Expressions;
using ShardForge.Sql.Binder.Subqueries;
using ShardForge.Sql.Executor.Ctes;
using ShardForge.Sql.Executor.Operators;
using ShardForge.Sql.Planner.Joins;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Syntax.Tree;
using ShardForge.Sql.Types;
using ShardForge.Sql.Types.Overloads;

namespace ShardForge.Sql.Planner.Ctes;

/// <summary>
/// The working table of a recursive CTE: the rows of the previous iteration, which the recursive term reads under the CTE's name. The
/// column types are those of the non-recursive term.
/// </summary>
internal sealed class WorkingTable : CteEntry
{
    private readonly PlanContext _plan;
    private readonly WorkTableScanNode _node;
    private readonly OutputColumn[] _columns;
    private readonly int[] _slots;

    public WorkingTable(PlanContext plan, CommonTableExpression syntax, QueryPlan first, bool keepsDomains) : base(syntax)
    {
        _plan = plan;
        _node = new WorkTableScanNode(syntax.Name);
        _slots = new int[first.Columns.Count];
        _columns = new OutputColumn[_slots.Length];
        for (int i = 0; i < _slots.Length; i++)
        {
            _slots[i] = plan.Layout.Allocate();
            BoundExpression value = first.Columns[i].Value;
            SqlType type = value.Type == SqlTypes.Unknown ? SqlTypes.Text : (keepsDomains ? value.DeclaredType : value.Type).AsColumn;
            _columns[i] = new OutputColumn(first.Columns[i].Name, new SlotValue(type, value.Modifier, _slots[i]));
        }
    }

    public bool IsUsed { get; private set; }

    /// <summary>The number of trailing columns that SEARCH and CYCLE added. In the recursive term, <c>*</c> leaves them out.</summary>
    public int TraversalCount { get; init; }

    /// <summary>The SEARCH and CYCLE columns, as the recursive reference reads them.</summary>
    public IReadOnlyList<BoundExpression> Traversal { get; private set; } = [];

    /// <summary>Always true, because an operator that reads the working table must run again in each iteration.</summary>
    public override bool IsCorrelated => true;

    public override DerivedItem Refer(PlanContext plan, NamedTable source)
    {
        if (IsUsed || plan.RecursionForbiddenIn is not null)
        {
            throw new SqlException(SqlState.InvalidRecursion, $"recursive reference to query \"{Syntax.Name}\" must not appear "
                + (plan.RecursionForbiddenIn is { } part ? $"within {part}" : "more than once"), source.Position);
        }

        IsUsed = true;
        QueryPlan rows = new(_node.Expect(rows: 10, cost: 10), Rename(_columns), IsCorrelated: true);
        ScopeTable names = Refer(plan, source, rows).Tables[0];
        ScopeColumn[] hidden =
            [.. names.Columns.TakeLast(TraversalCount).Select(each => ScopeColumn.OfSystem(plan.Layout, each.Name, each.Type))];
        Traversal = Array.ConvertAll(hidden, static column => column.Read(table: null));
        return new DerivedItem(rows, new ScopeTable(names.Name, [.. names.Columns.SkipLast(TraversalCount), .. hidden]));
    }

    /// <summary>Whether the recursive term gives a column values that need not be in its domain.</summary>
    public bool LeavesDomain(QueryPlan next) => IsUsed && _columns.Zip(next.Columns).Any(static pair =>
        pair.First.Value.DeclaredType is { Parent: not null } domain && pair.Second.Value.DeclaredType != domain);

    public QueryPlan Join(SetOperation union, QueryPlan first, QueryPlan next)
    {
        QueryPlanner.CheckCounts(union, first, next);
        return new QueryPlan(
            new RecursiveUnionNode(new ProjectNode(first.Node, Cast(first, union), _slots),
                new ProjectNode(next.Node, Cast(next, union), _slots),
                _node, [.. _columns.Select(static column => column.Value)], union.IsAll),
            _columns, IsCorrelated: false);

        BoundExpression[] Cast(QueryPlan query, SetOperation union) =>
            [.. query.Columns.Select((column, i) => ToColumn(column.Value, next.Columns[i].Value, i, union))];
    }

    private BoundExpression ToColumn(BoundExpression value, BoundExpression next, int index, SetOperation union)
    {
        BoundExpression column = _columns[index].Value;
        SqlType common = CommonType.Require("UNION", [column.Type, next.Type], union.Right.Position);
        if (common == column.Type && common.AsColumn.Collation != column.Type.Collation)
        {
            throw new SqlException(SqlState.CollationMismatch,
                $"recursive query \"{Syntax.Name}\" column {index + 1} has another collation in non-recursive term than overall",
                union.Left.Position)
            {
                Hint = "Use the COLLATE clause to set the collation of the non-recursive term.",
            };
        }

        bool isSame = common == column.Type && (column.Modifier == next.Modifier || column.Modifier == TypeModifier.None
            || next.Type == SqlTypes.Unknown);
        return isSame ? _plan.Types.CastImplicitly(value, common) : throw new SqlException(SqlState.DatatypeMismatch,
            $"recursive query \"{Syntax.Name}\" column {index + 1} has type {column.Type} in non-recursive term but type {common} overall",
            union.Left.Position)
        {
            Hint = "Cast the output of the non-recursive term to the correct type.",
        };
    }
}
