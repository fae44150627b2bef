using ShardForge.Sql.Binder;
using ShardForge.Sql.Catalog;
using ShardForge.Sql.Catalog.Security;
using ShardForge.Sql.Planner.Joins;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Syntax.Tree;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Planner;

/// <summary>Binds the columns of a table or view for a statement, and checks the user's privileges on them.</summary>
internal sealed class RelationBinder(PlanContext plan)
{
    public TableItem BindTable(NamedTable source, Privileges needed)
    {
        Table table = plan.GetTable(source.Name);
        if (plan.Catalog.FindMaterialized(table.Id) is { } view && plan.RefreshedView != view.Id)
        {
            if (needed != Privileges.Select)
                throw new SqlException(SqlState.WrongObjectType, $"cannot change materialized view \"{table.Name}\"");
            if (!view.IsPopulated)
                plan.UnpopulatedView = view.Name;
        }

        if (table.HasHadHeirs && !source.IsOnly && !needed.HasFlag(Privileges.Insert) && !plan.OnlyBinds
            && plan.Catalog.HeirsOf(table).Any())
        {
            table = plan.Catalog.UnionOf(table);
        }

        bool isDivided = table.IsPartitioned || table.IsUnion;
        ScopeColumn[] columns = BindColumns(source, table.Id, table.Schema, table.Columns, needed);
        if (needed.HasFlag(Privileges.Insert) && Authorization.FindIndexDenial(plan.Evaluation, table, table.Indexes) is { } denial)
            throw denial;
        ScopeColumn? oid = isDivided ? ScopeColumn.OfSystem(plan.Layout, "tableoid", SqlTypes.Oid) : null;
        if (oid is not null)
        {
            oid.PermissionError = Array.Find(columns, static column => column.PermissionError is not null)?.PermissionError;
            columns = [.. columns, oid];
        }

        if (!Array.Exists(columns, static column => column.Name == "xmin"))
        {
            ScopeColumn xmin = ScopeColumn.OfSystem(plan.Layout, "xmin", SqlTypes.Xid);
            xmin.PermissionError = Array.Find(columns, static column => column.PermissionError is not null)?.PermissionError;
            xmin.MarkedTable = table;
            columns = [.. columns, xmin];
        }

        TableItem item = new(table, new ScopeTable(source.Alias?.Name ?? table.Name, columns)
        {
            Schema = source.Alias is null ? table.Schema : null,
            RelationOid = Oids.Of(table.Id),
            Table = !isDivided || (table.IsPartitioned && HasKeyOfLeaves(table)) ? table : null,
            NeverNull = oid ?? columns[table.IndexOfColumn(table.PrimaryKey.Columns[0].ColumnId)],
        });

        // DDL binds views while it has altered only some of the partitions.
        if (isDivided && !plan.OnlyBinds)
            item.Partitions = new PartitionTree(plan, item) { IsEmpty = source.IsOnly };
        plan.HasPartitions |= isDivided;
        return item;
    }

    // Otherwise the table's key does not identify a row, and there is no ctid.
    private bool HasKeyOfLeaves(Table table) =>
        plan.Catalog.TreeOf(table).TrueForAll(each => each.PrimaryKey.IsHidden == table.PrimaryKey.IsHidden);

    /// <summary>
    /// Binds a relation's columns. Inside a view, the relation has the columns and names that it had when the view was created.
    /// </summary>
    public ScopeColumn[] BindColumns(NamedTable source, long relation, string schema, IReadOnlyList<Column> columns, Privileges needed)
    {
        ViewSource[]? known = relation == plan.RefreshedView || plan.View is { IsCondition: true } ? null
            : plan.View?.Reads.Where(each => each.Relation == relation).ToArray();
        IReadOnlyList<string> aliases = source.Alias?.Columns ?? [];
        FromBinder.CheckAliases(source.Alias, known?.Length ?? columns.Count(static column => !column.IsHidden), source.Alias?.Name
            ?? source.Name.Name);
        ScopeColumn[] bound = new ScopeColumn[columns.Count];
        Table? table = plan.Catalog.FindTable(relation);
        foreach ((int index, Column column) in columns.Index())
        {
            int place = known is null ? index : Array.FindIndex(known, each => each.Column == column.Id);
            string name = place < 0 ? column.Name : place < aliases.Count ? aliases[place] : known?[place].Name ?? column.Name;
            bound[index] = new ScopeColumn(plan.Layout, name, column.DeclaredType, column.Modifier)
            {
                IsHidden = column.IsHidden || place < 0,
                IsNewerThanView = place < 0 && !column.IsHidden,
                Origin = column.IsHidden ? default : new ColumnOrigin(Oids.Of(relation), table?.NumberOfColumn(index) ?? index + 1),
            };
        }

        UsedRelation used = new(source, relation, schema, source.Name.Name, [.. columns.Select((column, i) => (column.Id, bound[i]))]);
        Authorization.Check(plan, used, needed);
        plan.Relations.Add(used);
        plan.NoteRelation(relation);
        return bound;
    }
}
