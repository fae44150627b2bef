using ShardForge.Sql.Binder;
using ShardForge.Sql.Binder.Subqueries;
using ShardForge.Sql.Catalog;
using ShardForge.Sql.Catalog.Security;
using ShardForge.Sql.Planner.Changes;
using ShardForge.Sql.Planner.Joins;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Syntax.Tree;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Planner;

/// <summary>Expands a reference to a view into the view's query.</summary>
internal static class ViewExpander
{
    public static JoinItem Bind(PlanContext plan, View view, NamedTable source, IReadOnlyList<RowLock> locks)
    {
        ScopeTable names = BindNames(plan, view, source, Privileges.Select);
        Query locking = LockingClauses.PushInto(view.Query, names.Name, locks);
        if (locking.Locks.Count > view.Query.Locks.Count)
            Authorization.Check(plan, names.RelationOid, Privileges.Update);
        QueryPlan query = plan.BindStoredText(() => Plan(plan, view, locking));
        return DerivedItem.Create(query with { Columns = [.. query.Columns.Take(view.Columns.Count)] }, names,
            isBarrier: view.Has("security_barrier") || view.Query.Locks.Count > 0);
    }

    public static Column[] ColumnsOf(PlanContext plan, View view) => [.. view.Columns.Select((column, i) =>
        new Column
        {
            Id = i + 1,
            Name = column.Name,
            Type = plan.Catalog.Types.Get(column.TypeOid).WithOwn(column.Collation),
            Modifier = column.Modifier,
            Default = column.Default,
        })];

    public static ScopeTable BindNames(PlanContext plan, View view, NamedTable source, Privileges needed)
    {
        Column[] columns = ColumnsOf(plan, view);
        return new ScopeTable(source.Alias?.Name
            ?? view.Name, new RelationBinder(plan).BindColumns(source, view.Id, view.Schema, columns, needed))
        {
            Schema = source.Alias is null ? view.Schema : null,
            RelationOid = Oids.Of(view.Id),
        };
    }

    public static QueryPlan Plan(PlanContext plan, View view) => Plan(plan, view, view.Query);

    private static QueryPlan Plan(PlanContext plan, View view, Query query)
    {
        // Conditions are never pushed below an OFFSET, so no outside condition can see a row that the view hides.
        if (view.Has("security_barrier"))
            query = query with { Offset = query.Offset ?? new NumberLiteral(0, "0") };
        QueryPlan planned = plan.BindInside(view, () => plan.Queries.Plan(query, outer: null));

        // A composite type expands to its current fields, so a newly added field may have shifted the view's columns.
        return planned.Columns.Count == view.Columns.Count || (planned.Columns.Count > view.Columns.Count
            && view.Columns.Zip(planned.Columns).All(pair => HasType(pair.Second, pair.First)))
            ? planned
            : throw new SqlException(
                SqlState.InvalidTableDefinition, $"view \"{view.Name}\" no longer has the columns that it was made with");

        bool HasType(OutputColumn shown, ViewColumn column) => shown.Value.Type.Oid == plan.Catalog.Types.Get(column.TypeOid).Base.Oid;
    }
}
