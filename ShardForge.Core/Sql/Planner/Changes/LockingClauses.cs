using ShardForge.Replication.RowLocks;
using ShardForge.Sql.Binder;
using ShardForge.Sql.Binder.Expressions;
using ShardForge.Sql.Binder.Subqueries;
using ShardForge.Sql.Catalog.Security;
using ShardForge.Sql.Executor;
using ShardForge.Sql.Executor.Operators;
using ShardForge.Sql.Planner.Joins;
using ShardForge.Sql.Rows.Locks;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Syntax.Tree;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Planner.Changes;

/// <summary>The bound locking clauses (FOR UPDATE, FOR SHARE and so on) of a query: the tables whose rows are locked, and how.</summary>
internal sealed class LockingClauses(IReadOnlyList<(TableItem Item, RowLock Lock)> tables)
{
    public bool IsEmpty => tables.Count == 0;

    public static LockingClauses Bind(IReadOnlyList<RowLock> locks, List<JoinItem> items, PlanContext plan, bool isMerged)
    {
        List<(TableItem Item, RowLock Lock)> locked = [];
        foreach (RowLock rowLock in locks)
        {
            if (isMerged)
            {
                throw new SqlException(SqlState.FeatureNotSupported,
                    "FOR UPDATE is not allowed with DISTINCT, GROUP BY, or aggregate, window or set-returning functions",
                    rowLock.Position);
            }

            JoinItem[] all = [.. items.SelectMany(Leaves)];
            if (rowLock.Tables.FirstOrDefault(name => all.All(item => item.Tables[0].Name != name.Name)) is { } missing)
            {
                throw new SqlException(SqlState.UndefinedTable,
                    $"relation \"{missing.Name}\" in FOR UPDATE clause not found in FROM clause", missing.Position);
            }

            foreach (TableItem item in all.OfType<TableItem>().Where(item => Covers(rowLock, item.Names.Name)))
            {
                if (item.Names.IsNullable)
                {
                    throw new SqlException(SqlState.FeatureNotSupported,
                        "FOR UPDATE cannot be applied to the nullable side of an outer join", rowLock.Position);
                }

                Authorization.Check(plan, Oids.Of(item.Table.Id), Privileges.Update);
                locked.Add((item, rowLock));
                plan.SideEffects++;
                plan.LocksRows = true;
            }
        }

        foreach ((TableItem item, _) in locked)
        {
            item.KeepEntries(plan.Layout);
            plan.AddTarget(item.Table.Id, TableLockMode.RowShare);
            RowSecurityPlanner.For(plan, item)?.Restrict(PolicyCommand.Update);
        }

        return new LockingClauses(locked);
    }

    /// <summary>
    /// Copies the locking clauses that cover a view or a subquery in FROM into its query, so that they apply to its tables.
    /// </summary>
    public static Query PushInto(Query query, string? name, IReadOnlyList<RowLock> locks) => query.Body is ValuesBody ? query : query with
    {
        Locks = [.. query.Locks, .. locks.Where(each => Covers(each, name)).Select(static each => each with { Tables = [] })],
    };

    private static bool Covers(RowLock clause, string? name) => clause.Tables.Count == 0 || clause.Tables.Any(table => table.Name == name);

    private static IEnumerable<JoinItem> Leaves(JoinItem item) => item.Parts.Count == 0 ? [item] : item.Parts.SelectMany(Leaves);

    /// <summary>
    /// Adds the row-locking operator. A table that several clauses cover gets the strongest mode, and NOWAIT takes precedence over SKIP
    /// LOCKED.
    /// </summary>
    public PlanNode Apply(PlanNode node, PlanContext plan, IReadOnlyList<JoinItem> items, IReadOnlyList<BoundExpression> conditions,
        IReadOnlyList<Subquery> computed, bool isRowByRow)
    {
        if (tables.Count == 0)
            return node;
        LockingClause[] clauses = [.. tables.GroupBy(static each => each.Item, static each => each.Lock)
            .Select(static locks => new LockingClause(
                RecheckPlanner.Describe(locks.Key), ModeOf(locks.Max(static each => each.Strength)),
                locks.Any(static each => each.Wait == LockWait.NoWait) ? LockWait.NoWait : locks.Max(static each => each.Wait)))];
        RecheckPlanner recheck = new(plan, [.. tables.Select(static each => each.Item)]);
        return new LockRowsNode(node, clauses, recheck.Plan(items, conditions, computed)) { IsRowByRow = isRowByRow };
    }

    private static RowLockMode ModeOf(RowLockStrength strength) => strength switch
    {
        RowLockStrength.KeyShare => RowLockMode.KeyShare,
        RowLockStrength.Share => RowLockMode.Share,
        RowLockStrength.NoKeyUpdate => RowLockMode.NoKeyUpdate,
        _ => RowLockMode.Update,
    };
}
