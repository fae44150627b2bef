using ShardForge.Sql.Execution;
using ShardForge.Sql.Language;
using ShardForge.Sql.Language.Syntax;
using ShardForge.Sql.Plan.Joins;

namespace ShardForge.Sql.Plan;

/// <summary>FOR UPDATE and its kin: which tables of a query have their rows locked. Each strength locks a row against every
/// writer.</summary>
internal sealed class LockedRows(IReadOnlyList<(TableItem Item, RowLock Lock)> tables)
{
    public static LockedRows Bind(IReadOnlyList<RowLock> locks, List<JoinItem> items, PlanContext plan, bool isMerged)
    {
        List<(TableItem Item, RowLock Lock)> locked = [];
        foreach (RowLock rowLock in locks)
        {
            if (isMerged)
            {
                throw new SqlException(SqlState.FeatureNotSupported,
                    "FOR UPDATE is not allowed with DISTINCT, GROUP BY or aggregate functions", rowLock.Position);
            }

            IEnumerable<TableItem> all = items.OfType<TableItem>();
            if (rowLock.Tables.Count == 0)
                locked.AddRange(all.Select(item => (item, rowLock)));
            foreach (ObjectName name in rowLock.Tables)
            {
                TableItem item = all.FirstOrDefault(item => item.Names.Name == name.Name) ?? throw new SqlException(
                    SqlState.UndefinedTable, $"relation \"{name.Name}\" in FOR UPDATE clause not found in FROM clause", name.Position);
                locked.Add((item, rowLock));
            }
        }

        foreach ((TableItem item, _) in locked)
            item.KeepEntries(plan.Layout);
        plan.Targets.AddRange(locked.Select(static each => each.Item.Table.Id));
        return new LockedRows(locked);
    }

    public PlanNode Apply(PlanNode node) => tables.Count == 0 ? node : new LockRowsNode(node,
        [.. tables.Select(static table => new RowsToLock(table.Item.Names.Name, table.Item.KeySlot, table.Item.ValueSlot, table.Lock.Wait,
                IsShared: table.Lock.Strength is RowLockStrength.Share or RowLockStrength.KeyShare))]);
}
