using ShardForge.Sql.Catalog;
using ShardForge.Sql.Syntax;

namespace ShardForge.Sql.Ddl.Tables;

/// <summary>Refuses what would need the stored value of a virtual generated column, as PostgreSQL does.</summary>
internal static class VirtualColumnRules
{
    public static void Require(Table table)
    {
        foreach (Column column in table.Columns.Where(static column => column.IsVirtual))
        {
            if (table.Indexes.FirstOrDefault(index => index.DependsOn(column) && !index.IsHidden) is { } index)
            {
                string kind = index.IsDeclaredPrimary ? "primary keys" : index.IsConstraint ? "unique constraints" : "indexes";
                throw Refuse($"{kind} on virtual generated columns are not supported");
            }

            if (table.ForeignKeys.Any(key => key.Columns.Contains(column.Id)))
                throw Refuse("foreign key constraints on virtual generated columns are not supported");
            if (table.Statistics.Any(each => each.DependsOn(column)))
                throw Refuse("statistics creation on virtual generated columns is not supported");
        }
    }

    private static SqlException Refuse(string message) => new(SqlState.FeatureNotSupported, message);
}
