using ShardForge.Sql.Catalog;
using ShardForge.Sql.Ddl.Tables;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Syntax.Tree;

namespace ShardForge.Sql.Ddl.Partitions;

/// <summary>Takes over the DDL statements that concern partitioned tables, their partitions and their indexes.</summary>
internal sealed class PartitionRunner(DdlContext context)
{
    private readonly PartitionSteps _steps = new(context);

    private CatalogImage Catalog => context.Catalog;

    /// <returns>The command tag for the client, or null if the statement is left to the ordinary runners.</returns>
    public async ValueTask<string?> TryRunAsync(Statement statement)
    {
        switch (statement)
        {
            case CreateTable { PartitionOf: { } of } create:
                await new PartitionAttachment(context).CreateAsync(create, of).ConfigureAwait(false);
                return "CREATE TABLE";
            case CreateTable { Inherits: not [] } create when !context.Catalog.IsTaken(context.SchemaOf(create.Name), create.Name.Name)
                && !create.IsStep:
                await new InheritanceRunner(context).CreateAsync(create).ConfigureAwait(false);
                return "CREATE TABLE";
            case Alter { Actions: [SetParent set] } alter when context.CreatePlan().FindTable(alter.Name) is { } table:
                await new InheritanceRunner(context).SetParentAsync(table, set).ConfigureAwait(false);
                return "ALTER TABLE";

            // DROP … CASCADE has a step of its own for each table.
            case Alter { Kind: ObjectKind.Table, IsStep: false } alter when !context.Evaluation.SkipsPrivilegeChecks
                && context.CreatePlan().FindTable(alter.Name) is { } table && (table.Inherits.Count > 0 || Catalog.HeirsOf(table).Any())
                && alter.Actions is not [AttachPartition or DetachPartition or RenameTo or SetSchema]:
                await new InheritanceAlteration(context).RunAsync(alter, table).ConfigureAwait(false);
                return "ALTER TABLE";
            case CreateIndex create when context.CreatePlan().FindTable(create.Table) is { IsPartitioned: true } table:
                await CreateAsync(create, table).ConfigureAwait(false);
                return "CREATE INDEX";
            case Alter { Actions: [AttachPartition { Bound: null } attach] } alter:
                await AttachIndexAsync(alter, attach).ConfigureAwait(false);
                return "ALTER INDEX";
            case Alter { Kind: ObjectKind.Table, IsStep: false } alter when context.CreatePlan().FindTable(alter.Name) is { } table
                && (table.IsPartitioned || table.Parent != 0 || alter.Actions is [AttachPartition or DetachPartition]):
                if (alter.Actions is [AttachPartition attached])
                    await new PartitionAttachment(context).AttachAsync(table, attached).ConfigureAwait(false);
                else if (alter.Actions is [DetachPartition detached])
                    await new PartitionAttachment(context).DetachAsync(table, detached).ConfigureAwait(false);
                else
                    await new PartitionAlteration(context).RunAsync(alter, table).ConfigureAwait(false);
                return "ALTER TABLE";
            default:
                return null;
        }
    }

    /// <summary>Adds the partitions of the tables that TRUNCATE names, and of the indexes that DROP INDEX names.</summary>
    public Statement Expand(Statement statement) => statement switch
    {
        // As in PostgreSQL, the first mention of a table decides about its children.
        Truncate truncate => truncate with
        {
            Tables = [.. truncate.Tables.DistinctBy(each => context.CreatePlan().FindTable(each.Name)?.Id).SelectMany(Expand)],
        },
        Drop { Kind: ObjectKind.Index } drop => drop with { Names = [.. drop.Names.SelectMany(name => Expand(name, drop))] },
        _ => statement,
    };

    /// <summary>Applies PARTITION BY to a new table.</summary>
    public async ValueTask<Table> AddKeyAsync(Table table, CreateTable create)
    {
        table = new PartitionKeyBuilder(context).AddKey(table, create.PartitionBy!);
        foreach (AlterAction action in create.Constraints.Concat(create.Columns.SelectMany(static column => column.Constraints))
            .OfType<CheckConstraint>().Select(AlterAction (check) => new AddConstraint(0, check))
            .Append(new SetOptions(0, [.. PartitionSteps.ToItems(table.Options), .. create.Options.Where(Colocation.IsOption)])))
        {
            if (PartitionAlteration.FindUnfit(table, action, isOnly: false) is var (state, message))
                throw new SqlException(state, message);
        }

        return table;
    }

    private IEnumerable<NamedTable> Expand(NamedTable name)
    {
        if (context.CreatePlan().FindTable(name.Name) is not { } table || !(table.IsPartitioned || (table.HasHadHeirs && !name.IsOnly)))
            return [name];
        return name.IsOnly ? throw new SqlException(SqlState.WrongObjectType, "cannot truncate only a partitioned table")
            : Catalog.FamilyOf(table).Select(static each => new NamedTable(0, PartitionSteps.NameOf(each)));
    }

    // ---- indexes

    /// <summary>Returns an index and those that are attached to it, at any depth.</summary>
    public static List<(Table Table, TableIndex Index)> TreeOf(CatalogImage catalog, Table table, TableIndex index)
    {
        List<(Table Table, TableIndex Index)> tree = [(table, index)];
        for (int i = 0; i < tree.Count; i++)
        {
            long oid = tree[i].Index.Oid;
            tree.AddRange(catalog.PartitionsOf(tree[i].Table)
                .SelectMany(each => each.Indexes.Where(own => own.Parent == oid), static (each, own) => (each, own)));
        }

        return tree;
    }

    private IEnumerable<ObjectName> Expand(ObjectName name, Drop drop)
    {
        if (new RenameRunner(context).FindIndexOwner(name) is not { } table || (table.Parent == 0 && !table.IsPartitioned))
            return [name];
        TableIndex index = table.Indexes.First(each => each.Name == name.Name);
        if (index.Parent != 0 && !context.Evaluation.SkipsPrivilegeChecks)
        {
            string parent = Catalog.GetTable(table.Parent).Indexes.First(each => each.Oid == index.Parent).Name;
            throw new SqlException(SqlState.DependentObjectsStillExist, $"cannot drop index {name} because index {parent} requires it")
            {
                Hint = $"You can drop index {parent} instead.",
            };
        }

        return drop.IsConcurrent && table.IsPartitioned
            ? throw new SqlException(SqlState.FeatureNotSupported, $"cannot drop partitioned index \"{name}\" concurrently")
            : TreeOf(Catalog, table, index).Select(static each => new ObjectName(0, each.Table.Schema, each.Index.Name));
    }

    private async ValueTask CreateAsync(CreateIndex create, Table table)
    {
        if (create.IsConcurrent)
            throw new SqlException(SqlState.FeatureNotSupported, $"cannot create index on partitioned table \"{table.Name}\" concurrently");
        HashSet<long> known = [.. table.Indexes.Where(static index => !index.IsHidden).Select(static index => index.Oid)];
        await new IndexBuilder(context).CreateAsync(create).ConfigureAwait(false);
        TableIndex[] added = [.. (await _steps.ReadCatalogAsync().ConfigureAwait(false)).GetTable(table.Id)
            .Indexes.Where(index => !known.Contains(index.Oid))];
        if (!create.IsOnly)
        {
            await new PartitionSteps(context) { AdoptsIncomplete = true }
                .HandDownAsync(table.Id, Catalog.PartitionsOf(table), oid => Array.Exists(added, index => index.Oid == oid))
                    .ConfigureAwait(false);
        }

        CatalogImage after = await _steps.ReadCatalogAsync().ConfigureAwait(false);
        foreach ((Table level, TableIndex index) in added.Where(static index => !index.IsHidden)
            .SelectMany(index => TreeOf(after, table, index)))
        {
            if (level.IsPartitioned && TreeOf(after, level, index).Count < after.TreeOf(level).Count)
            {
                await _steps.ReplaceAsync(
                    level.Id, each => PartitionSteps.With(each, index, index with { Marks = index.Marks | IndexMarks.Incomplete }))
                        .ConfigureAwait(false);
            }
        }
    }

    private async ValueTask AttachIndexAsync(Alter alter, AttachPartition attach)
    {
        if (context.Finder.GetOwn(ObjectKind.Index, alter.Name).Relation is not { Table: { IsPartitioned: true } parent, Index: { } index })
            throw new SqlException(SqlState.InvalidObjectDefinition, $"index \"{alter.Name.Name}\" is not partitioned");
        RelationEntry entry = context.Finder.GetOwn(ObjectKind.Index, attach.Name).Relation!;
        (Table table, TableIndex own) = (entry.Table!, entry.Index!);
        (string State, string Detail)? fault = own.Parent == index.Oid ? null
            : table.Indexes.Any(each => each.Parent == index.Oid)
                ? (SqlState.NotInRequiredState, $"Another index is already attached for partition \"{table.Name}\".")
            : own.Parent != 0 ? (SqlState.NotInRequiredState, $"Index \"{own.Name}\" is already attached to another index.")
            : table.Parent != parent.Id
                ? (SqlState.NotInRequiredState, $"Index \"{own.Name}\" is not an index on any partition of table \"{parent.Name}\".")
            : !PartitionSteps.Matches(parent, index, table, own) ? (SqlState.InvalidObjectDefinition, "The index definitions do not match.")
            : null;
        if (fault is var (state, detail))
            throw new SqlException(state,
                $"cannot attach index \"{own.Name}\" as a partition of index \"{index.Name}\"")
            { Detail = detail };
        await _steps.ReplaceAsync(table.Id, each => PartitionSteps.With(each, own, own with { Parent = index.Oid })).ConfigureAwait(false);

        // An index becomes valid with the last of its partitions, which may complete the index above it.
        long oid = index.Oid;
        foreach (Table level in Catalog.LineOf(parent).TakeWhile(_ => oid != 0))
        {
            if (!(await _steps.ReadCatalogAsync().ConfigureAwait(false)).PartitionsOf(level).All(
                each => each.Indexes.Any(below => below.Parent == oid && !below.Marks.HasFlag(IndexMarks.Incomplete))))
            {
                return;
            }

            TableIndex whole = level.Indexes.First(each => each.Oid == oid);
            await _steps.ReplaceAsync(
                level.Id, each => PartitionSteps.With(each, whole, whole with { Marks = whole.Marks & ~IndexMarks.Incomplete }))
                    .ConfigureAwait(false);
            oid = whole.Parent;
        }
    }
}
