using ShardForge.Sql.Catalog;
using ShardForge.Sql.Rows.Locks;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Syntax.Tree;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Ddl.Partitions;

/// <summary>Makes a table the child of another, or ends that. The parent is locked, so that its columns and checks stay the same.</summary>
internal sealed class InheritanceRunner(DdlContext context)
{
    private readonly PartitionSteps _steps = new(context);

    public static void RequireSameType(Column inherited, Column own, string? detail = null)
    {
        if (!Inheritance.HaveSameType(inherited, own))
            throw new SqlException(SqlState.DatatypeMismatch, $"column \"{own.Name}\" has a type conflict") { Detail = detail };
        if (inherited.Type.Collation != own.Type.Collation)
            throw new SqlException(SqlState.CollationMismatch, $"column \"{own.Name}\" has a collation conflict");
    }

    /// <summary>Checks that another parent defines a column as the earlier ones do, unless the child decides between them.</summary>
    public static void RequireAgreement(Table earlier, Column column, Table parent, CreateTable child)
    {
        Column other = parent.Columns[parent.FindColumn(column.Name)];
        RequireSameType(column, other, $"{NameOfType(column)} versus {NameOfType(other)}");
        if ((column.Generated is null, column.IsVirtual) != (other.Generated is null, other.IsVirtual)
            || column.Settings.Storage != other.Settings.Storage)
            throw new SqlException(SqlState.DatatypeMismatch, $"inherited column \"{column.Name}\" has a generation or storage conflict");
        if (ValueOf(earlier, column) is { } first && ValueOf(parent, other) is { } second && first != second && !child.Columns.Any(
            own => own.Name == column.Name && own.Constraints.Any(static each => each is DefaultConstraint or GeneratedConstraint)))
        {
            throw new SqlException(SqlState.InvalidColumnDefinition, $"column \"{column.Name}\" inherits conflicting default values")
            {
                Hint = "To resolve the conflict, specify a default explicitly.",
            };
        }

        static string NameOfType(Column each) => TypeModifier.Format(each.DeclaredType, each.Modifier);

        static (string?, long?)? ValueOf(Table table, Column each) => each switch
        {
            { Identity: IdentityKind.None, SequenceId: { } sequence } => (null, sequence),
            { Generated: { } text } => (PartitionSteps.Normalize(table, text), null),
            { Default: { } text } => (text, null),
            _ => null,
        };
    }

    public static SqlException Conflict(string check, string table) => new(SqlState.InvalidObjectDefinition,
        $"NO INHERIT constraint \"{check}\" conflicts with inherited constraint on relation \"{table}\"");

    public async ValueTask CreateAsync(CreateTable create)
    {
        if (create.PartitionBy is not null)
            throw new SqlException(SqlState.InvalidObjectDefinition, "cannot create partitioned table as inheritance child");
        ObjectName name = create.Name with { Schema = context.SchemaOf(create.Name) };
        List<Table> parents = [];
        foreach (ObjectName written in create.Inherits)
            parents.Add(await LockParentAsync(written, name.Schema, parents.Select(static each => each.Id)).ConfigureAwait(false));
        await _steps.RunAsync(create with { Name = name, Inherits = parents.ConvertAll(PartitionSteps.NameOf), IsStep = true })
            .ConfigureAwait(false);
        (await _steps.ReadCatalogAsync().ConfigureAwait(false)).TryGetTable(name.Schema, name.Name, out Table? table);
        foreach (Table parent in parents)
            await LinkAsync(parent, table!).ConfigureAwait(false);
    }

    public async ValueTask SetParentAsync(Table table, SetParent set)
    {
        if (table.IsPartitioned || table.Parent != 0 || context.Catalog.FindMaterialized(table.Id) is not null)
            throw new SqlException(SqlState.WrongObjectType, $"cannot change inheritance of \"{table.Name}\"");
        if (!set.IsAdded)
        {
            long removed = context.CreatePlan().GetTable(set.Name).Id;
            long[] others = [.. table.NumberedParents.Select(id => id == removed ? 0 : id)];
            if (!table.Inherits.Contains(removed))
                throw new SqlException(SqlState.UndefinedTable,
                    $"relation \"{set.Name.Name}\" is not a parent of relation \"{table.Name}\"");
            await _steps.ReplaceAsync(table.Id,
                each => WithInherited(each with { NumberedParents = others }, context.Catalog, each.NextPartId)).ConfigureAwait(false);
            return;
        }

        Table parent = await LockParentAsync(set.Name, table.Schema, table.Inherits).ConfigureAwait(false);

        // The locks keep another transaction from closing a cycle at the same time.
        foreach (Table below in context.Catalog.FamilyOf(table))
        {
            await context.Locks.TakeAsync(below.Id, TableLockMode.ShareUpdateExclusive).ConfigureAwait(false);
            if (below.Id == parent.Id)
            {
                throw new SqlException(SqlState.DuplicateTable, "circular inheritance not allowed")
                {
                    Detail = $"\"{parent.Name}\" is already a child of \"{table.Name}\".",
                };
            }
        }

        if (context.Catalog.FindRules(table.Id)?.Triggers
            .Any(static each => each.IsForEachRow && (each.OldTable ?? each.NewTable) is not null) == true)
        {
            throw SqlException.NotSupported("A row trigger with transition tables on a child table");
        }

        PartitionAttachment.RequirePartsOf(parent, table);
        await LinkAsync(parent, table).ConfigureAwait(false);
    }

    /// <summary>Decides anew which columns and checks a table has only from its parents.</summary>
    /// <remarks>A part from <paramref name="firstNewId"/> on has come from a parent. One that no parent has is the table's own.</remarks>
    public static Table WithInherited(Table table, CatalogImage catalog, int firstNewId) => table with
    {
        Columns = [.. table.Columns.Select(each => each with
        {
            IsInherited = !each.IsHidden && (each.IsInherited || each.Id >= firstNewId)
                && table.Inherits.Any(id => catalog.GetTable(id).FindColumn(each.Name) >= 0),
        })],
        Checks = [.. table.Checks.Select(each => each with
        {
            IsInherited = (each.IsInherited || each.Id >= firstNewId) && table.Inherits.Any(id => catalog.GetTable(id).Hands(each.Name)),
        })],
    };

    private async ValueTask<Table> LockParentAsync(ObjectName name, string schemaOfChild, IEnumerable<long> earlier)
    {
        if (context.Finder.GetOwn(ObjectKind.Table, name).Relation is not { Kind: 'r', Table: { IsPartitioned: false, Parent: 0 } parent })
            throw new SqlException(SqlState.WrongObjectType, $"cannot inherit from \"{name.Name}\", which is not a plain table");
        if (SchemaNames.IsTemporary(parent.Schema) || SchemaNames.IsTemporary(schemaOfChild))
            throw SqlException.NotSupported("Inheritance with a temporary table", name.Position);
        if (earlier.Contains(parent.Id))
            throw new SqlException(SqlState.DuplicateTable, $"relation \"{parent.Name}\" would be inherited from more than once");
        await context.Locks.TakeAsync(parent.Id, TableLockMode.ShareUpdateExclusive).ConfigureAwait(false);
        return parent;
    }

    private async ValueTask LinkAsync(Table parent, Table table)
    {
        await _steps.ReplaceAsync(table.Id, each => each with { NumberedParents = [.. each.NumberedParents, parent.Id] })
            .ConfigureAwait(false);
        await _steps.ReplaceAsync(parent.Id, static each => each with { HasHadHeirs = true }).ConfigureAwait(false);
    }
}
