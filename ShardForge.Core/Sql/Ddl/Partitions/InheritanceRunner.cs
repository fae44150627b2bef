using ShardForge.Sql.Catalog;
using ShardForge.Sql.Rows.Locks;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Syntax.Tree;

namespace ShardForge.Sql.Ddl.Partitions;

/// <summary>Makes a table the child of another, or ends that. The parent is locked, so that its columns and checks stay the same.</summary>
internal sealed class InheritanceRunner(DdlContext context)
{
    private readonly PartitionSteps _steps = new(context);

    public static void RequireSameType(Column inherited, Column own)
    {
        if (!Inheritance.HaveSameType(inherited, own))
            throw new SqlException(SqlState.DatatypeMismatch, $"column \"{own.Name}\" has a type conflict");
        if (inherited.Type.Collation != own.Type.Collation)
            throw new SqlException(SqlState.CollationMismatch, $"column \"{own.Name}\" has a collation conflict");
    }

    public static SqlException Conflict(string check, string table) => new(SqlState.InvalidObjectDefinition,
        $"NO INHERIT constraint \"{check}\" conflicts with inherited constraint on relation \"{table}\"");

    public async ValueTask CreateAsync(CreateTable create, ObjectName parentName)
    {
        if (create.PartitionBy is not null)
            throw new SqlException(SqlState.InvalidObjectDefinition, "cannot create partitioned table as inheritance child");
        ObjectName name = create.Name with { Schema = context.SchemaOf(create.Name) };
        Table parent = await LockParentAsync(parentName, name.Schema).ConfigureAwait(false);
        await _steps.RunAsync(create with { Name = name, Inherits = PartitionSteps.NameOf(parent), IsStep = true }).ConfigureAwait(false);
        (await _steps.ReadCatalogAsync().ConfigureAwait(false)).TryGetTable(name.Schema, name.Name, out Table? table);
        await LinkAsync(parent, table!).ConfigureAwait(false);
    }

    public async ValueTask SetParentAsync(Table table, SetParent set)
    {
        if (table.IsPartitioned || table.Parent != 0 || context.Catalog.FindMaterialized(table.Id) is not null)
            throw new SqlException(SqlState.WrongObjectType, $"cannot change inheritance of \"{table.Name}\"");
        if (!set.IsAdded)
        {
            if (context.CreatePlan().GetTable(set.Name).Id != table.Inherits)
                throw new SqlException(SqlState.UndefinedTable,
                    $"relation \"{set.Name.Name}\" is not a parent of relation \"{table.Name}\"");
            await _steps.ReplaceAsync(table.Id, static each => WithInherited(each, static (_, _) => false) with { Inherits = 0 })
                .ConfigureAwait(false);
            return;
        }

        Table parent = await LockParentAsync(set.Name, table.Schema).ConfigureAwait(false);

        // The locks keep another transaction from closing a cycle at the same time.
        foreach (Table below in context.Catalog.FamilyOf(table))
        {
            await context.Locks.TakeAsync(below.Id, TableLockMode.ShareUpdateExclusive).ConfigureAwait(false);
            if (below.Id == parent.Id)
                throw new SqlException(SqlState.DuplicateTable, "circular inheritance not allowed");
        }

        if (table.Inherits != 0)
        {
            throw table.Inherits != parent.Id ? SqlException.NotSupported("Inheriting from more than one table", set.Position)
                : new SqlException(SqlState.DuplicateTable, $"relation \"{parent.Name}\" would be inherited from more than once");
        }

        if (context.Catalog.FindRules(table.Id)?.Triggers
            .Any(static each => each.IsForEachRow && (each.OldTable ?? each.NewTable) is not null) == true)
        {
            throw SqlException.NotSupported("A row trigger with transition tables on a child table");
        }

        PartitionAttachment.RequirePartsOf(parent, table);
        await LinkAsync(parent, table).ConfigureAwait(false);
    }

    /// <summary>Decides anew which columns and checks a table has only from its parent, by their ids and the old answer.</summary>
    public static Table WithInherited(Table table, Func<int, bool, bool> isInherited) => table with
    {
        Columns = [.. table.Columns.Select(each => each with { IsInherited = !each.IsHidden && isInherited(each.Id, each.IsInherited) })],
        Checks = [.. table.Checks.Select(each => each with { IsInherited = isInherited(each.Id, each.IsInherited) })],
    };

    private async ValueTask<Table> LockParentAsync(ObjectName name, string schemaOfChild)
    {
        await context.RequireNewestLevelAsync("Child tables").ConfigureAwait(false);
        if (context.Finder.GetOwn(ObjectKind.Table, name).Relation is not { Kind: 'r', Table: { IsPartitioned: false, Parent: 0 } parent })
            throw new SqlException(SqlState.WrongObjectType, $"cannot inherit from \"{name.Name}\", which is not a plain table");
        if (SchemaNames.IsTemporary(parent.Schema) || SchemaNames.IsTemporary(schemaOfChild))
            throw SqlException.NotSupported("Inheritance with a temporary table", name.Position);
        await context.Locks.TakeAsync(parent.Id, TableLockMode.ShareUpdateExclusive).ConfigureAwait(false);
        return parent;
    }

    private async ValueTask LinkAsync(Table parent, Table table)
    {
        await _steps.ReplaceAsync(table.Id, each => each with { Inherits = parent.Id }).ConfigureAwait(false);
        await _steps.ReplaceAsync(parent.Id, static each => each with { HasHadHeirs = true }).ConfigureAwait(false);
    }
}
