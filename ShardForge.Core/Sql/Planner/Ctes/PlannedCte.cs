using ShardForge.Sql.Binder;
using ShardForge.Sql.Executor.Ctes;
using ShardForge.Sql.Planner.Joins;
using ShardForge.Sql.Planner.Sources;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Syntax.Tree;

namespace ShardForge.Sql.Planner.Ctes;

/// <summary>
/// The plan of a CTE, which is a query or a data-modifying statement. Unless it is correlated, the CTE runs once however often it is
/// referenced.
/// </summary>
internal sealed class PlannedCte(CteBinder binder, CommonTableExpression syntax, Scope scope) : CteEntry(syntax)
{
    private QueryPlan? _rows;
    private SqlException? _denial;
    private bool _isPlanning;
    private bool _isRecursive;
    private bool _isInFirstTerm;

    /// <summary>Whether the CTE is part of WITH RECURSIVE.</summary>
    public bool MayBeRecursive { get; init; }

    public override bool IsCorrelated => _rows!.IsCorrelated;

    public override void Prepare(int position)
    {
        StackGuard.Check();
        if (_rows is not null)
            return;
        PlannedCte? around = binder.Current;
        if (around == this || _isInFirstTerm)
            throw NotWellFormed(position);
        if (_isPlanning)
            throw SqlException.NotSupported("Mutual recursion between WITH items", position);
        (binder.Current, _isPlanning) = (this, true);
        QueryPlan rows = PlanBody();
        if (!_isRecursive && (Syntax.Search is not null || Syntax.Cycle is not null))
            throw new SqlException(SqlState.SyntaxError, "WITH query is not recursive", Syntax.Position);
        _rows = rows with { Columns = Rename(rows.Columns) };
        (binder.Current, _isPlanning) = (around, false);
    }

    private QueryPlan PlanBody()
    {
        // A data-modifying CTE runs even if nothing references it, so its privilege errors are not held back.
        DeferredDenial? outer = binder.Plan.Denial, own = binder.Plan.Denial = Syntax.Body is Query ? new DeferredDenial() : null;
        try
        {
            return Syntax.Body switch
            {
                Query { Body: SetOperation { Kind: SetOperationKind.Union } union } query when MayBeRecursive => PlanUnion(query, union),
                Query query => Share(binder.Plan.Queries.Plan(query, scope)),
                _ => binder.PlanChange(Syntax),
            };
        }
        finally
        {
            (binder.Plan.Denial, _denial) = (outer, own?.Close());
        }
    }

    private QueryPlan Share(QueryPlan query, bool mayRunAgain = false)
    {
        if (query.IsCorrelated)
            return query;
        bool isInlinable = !query.HasSideEffects && Syntax.IsMaterialized != true && query.Source is not null;
        CteScanNode shared = new(query.Node, Syntax.Name) { MayRunAgain = isInlinable || mayRunAgain };
        return isInlinable ? new QueryPlan(new InlinableCteSource(query.Source!, shared), query.Columns, isCorrelated: false)
            : query with { Node = query.Access.Then(shared).Node, HasSideEffects = false };
    }

    private SqlException NotWellFormed(int position) => new(SqlState.InvalidRecursion, _isInFirstTerm
        ? $"recursive reference to query \"{Syntax.Name}\" must not appear within its non-recursive term"
        : $"recursive query \"{Syntax.Name}\" does not have the form non-recursive-term UNION [ALL] recursive-term", position);

    public override DerivedItem Refer(PlanContext plan, NamedTable source)
    {
        if (_rows!.Columns.Count == 0 && Syntax.Body is not Query)
        {
            throw new SqlException(SqlState.FeatureNotSupported, $"WITH query \"{Syntax.Name}\" does not have a RETURNING clause",
                source.Position);
        }

        if (_denial is not null)
            DeferredDenial.Raise(plan.Denial, _denial);
        if (_rows.Node is CteScanNode shared)
            shared.ReaderCount++;
        return Refer(plan, source, _rows);
    }

    // ---- non-recursive term UNION recursive term

    private QueryPlan PlanUnion(Query query, SetOperation union)
    {
        QueryPlanner queries = binder.Plan.Queries;
        Scope around = new(scope);
        if (query.With is { } with)
            queries.BindCtes(with, around);
        _isInFirstTerm = true;
        QueryPlan first = queries.PlanBody(union.Left, around);
        _isInFirstTerm = false;

        // Inside the recursive term, the CTE's name resolves to the working table.
        SearchCycleColumns traversal = new(binder.Plan, Syntax, first);
        first = traversal.AddTo(first, before: null);
        (WorkingTable working, Scope inside, QueryPlan next) = PlanRecursiveTerm(keepsDomains: true);

        // PostgreSQL refuses such a query, but released versions have stored it in views.
        if (working.LeavesDomain(next))
            (working, inside, next) = binder.Plan.TryReplan() ? PlanRecursiveTerm(keepsDomains: false) : throw StackGuard.TooDeep();
        bool isCorrelated = first.IsCorrelated || around.IsCorrelated || inside.IsCorrelated;
        if (!working.IsUsed)
        {
            QueryPlan plain = queries.AddOrderAndLimit(queries.Combine(union, first, next), query, around);
            return Share(plain with { IsCorrelated = isCorrelated || next.IsCorrelated, HasSideEffects = binder.Plan.SideEffects > 0 });
        }

        CheckTail(query);
        traversal.Check(union.Right);
        (next, _isRecursive) = (traversal.AddTo(next, working.Traversal), true);
        return Share(working.Join(union, first, next) with { IsCorrelated = isCorrelated },
            mayRunAgain: binder.Plan.SideEffects == 0 && !first.HasSideEffects && !next.HasSideEffects && Syntax.IsMaterialized != true);

        (WorkingTable, Scope, QueryPlan) PlanRecursiveTerm(bool keepsDomains)
        {
            WorkingTable table = new(binder.Plan, Syntax, first, keepsDomains) { TraversalCount = traversal.Count };
            Scope own = new(around) { Ctes = { [Syntax.Name] = table } };
            string? forbidden = binder.Plan.RecursionForbiddenIn;
            binder.Plan.RecursionForbiddenIn = null;
            QueryPlan term = queries.PlanBody(union.Right, own);
            binder.Plan.RecursionForbiddenIn = forbidden;
            return (table, own, term);
        }
    }

    private static void CheckTail(Query query)
    {
        (string? clause, int position) = query switch
        {
            { OrderBy: [var item, ..] } => ("ORDER BY", item.Position),
            { Offset: { } offset } => ("OFFSET", offset.Position),
            { Limit: { } limit } => ("LIMIT", limit.Position),
            { Locks: [var rowLock, ..] } => ("FOR UPDATE/SHARE", rowLock.Position),
            _ => default,
        };
        if (clause is not null)
            throw SqlException.NotSupported($"{clause} in a recursive query", position);
    }
}
