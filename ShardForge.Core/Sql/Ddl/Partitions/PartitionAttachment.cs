using ShardForge.Sql.Binder;
using ShardForge.Sql.Catalog;
using ShardForge.Sql.Ddl.Tables;
using ShardForge.Sql.Executor.Changes.ForeignKeys;
using ShardForge.Sql.Planner.Printing;
using ShardForge.Sql.Rows.Locks;
using ShardForge.Sql.Rows.Partitions;
using ShardForge.Sql.Rows.Tables;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Syntax.Tree;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Ddl.Partitions;

/// <summary>Runs CREATE TABLE … PARTITION OF, ATTACH PARTITION and DETACH PARTITION.</summary>
/// <remarks>
/// They lock the writers out of every leaf whose set of allowed rows shrinks, or that leaves the tree, before they read its rows. The
/// commit
/// validates that those rows are still the same, and starts a new epoch of the leaf (R47). So even if a lock is lost, a row that was routed
/// by the old bounds has either been checked here, or does not commit. The parent's definition is written too, which orders two changes
/// of the same tree.
/// </remarks>
internal sealed class PartitionAttachment(DdlContext context)
{
    private static readonly string[] s_inherited = ["compression", "constraints", "defaults", "generated", "indexes", "storage"];

    private readonly PartitionSteps _steps = new(context);

    private CatalogImage Catalog => context.Catalog;

    public async ValueTask CreateAsync(CreateTable create, PartitionOf of)
    {
        ObjectName name = create.Name with { Schema = context.SchemaOf(create.Name) };
        if (Catalog.IsTaken(name.Schema, name.Name))
        {
            context.Skip(new SqlException(SqlState.DuplicateTable, $"relation \"{name.Name}\" already exists"), create.IfNotExists);
            return;
        }

        Table parent = GetOwn(of.Parent);
        BoundDatum[] bound = await PrepareAsync(parent, name, of.Bound).ConfigureAwait(false);
        await _steps.RunAsync(create with
        {
            Name = name,
            PartitionOf = null,
            Likes = [new LikeTable(0, PartitionSteps.NameOf(parent), s_inherited)],
            Options = [.. PartitionSteps.ToItems(parent.Options), .. create.Options],
        }).ConfigureAwait(false);
        (await _steps.ReadCatalogAsync().ConfigureAwait(false)).TryGetTable(name.Schema, name.Name, out Table? table);
        await LinkAsync(parent, table!, bound).ConfigureAwait(false);

        // A check that repeats one of the parent is merged with it.
        AlterAction[] actions = [.. of.Actions.Where(action => action is not AddConstraint { Constraint: CheckConstraint own }
            || !parent.Checks.Any(check => check.Name == own.Name && PartitionSteps.Normalize(parent, check.Condition)
                == PartitionSteps.Normalize(parent, context.Write(own.Condition, parent.Columns))))];
        if (actions.Length > 0)
            await _steps.RunAsync(new Alter(0, ObjectKind.Table, name, IfExists: false, actions)).ConfigureAwait(false);
    }

    public async ValueTask AttachAsync(Table parent, AttachPartition attach)
    {
        RequirePartitioned(parent);
        Table table = GetOwn(attach.Name);
        await _steps.LockTreeAsync(table, TableLockMode.AccessExclusive).ConfigureAwait(false);
        if (table.Parent != 0)
            throw new SqlException(SqlState.WrongObjectType, $"\"{table.Name}\" is already a partition");
        if (table.Inherits.Count > 0 || Catalog.HeirsOf(table).Any())
            throw new SqlException(SqlState.WrongObjectType, "cannot attach inheritance parent or child as partition");
        if (Catalog.LineOf(parent).Any(each => each.Id == table.Id))
        {
            throw new SqlException(SqlState.DuplicateTable, "circular inheritance not allowed")
            {
                Detail = $"\"{parent.Name}\" is already a child of \"{table.Name}\".",
            };
        }

        if (Catalog.ReferencesTo(parent.Id).Any(reference => reference.Key.ReferencedTable == table.Id)
            || parent.ForeignKeys.Any(key => Catalog.TreeOf(table).Exists(each => each.Id == key.ReferencedTable)))
        {
            throw SqlException.NotSupported("Attaching a table that a foreign key of the partitioned table references");
        }

        if (table.Columns.FirstOrDefault(column => !column.IsHidden && parent.FindColumn(column.Name) < 0) is { } extra)
        {
            throw new SqlException(SqlState.DatatypeMismatch,
                $"table \"{table.Name}\" contains column \"{extra.Name}\" not found in parent \"{parent.Name}\"")
            {
                Detail = "The new partition may contain only the columns present in parent.",
            };
        }

        RequirePartsOf(parent, table);

        await context.Locks.RefusePendingEventsAsync(table, "ALTER TABLE").ConfigureAwait(false);
        await LinkAsync(parent, table, await PrepareAsync(parent, PartitionSteps.NameOf(table), attach.Bound!).ConfigureAwait(false))
            .ConfigureAwait(false);
    }

    private Table GetOwn(ObjectName name) => context.Finder.GetOwn(ObjectKind.Table, name).Relation is { Kind: 'r', Table: { } table }
        ? table
        : throw ObjectFinder.WrongKind(ObjectKind.Table, name);

    private static void RequirePartitioned(Table table)
    {
        if (!table.IsPartitioned)
            throw new SqlException(SqlState.InvalidObjectDefinition, $"table \"{table.Name}\" is not partitioned");
    }

    /// <summary>Checks the bound, and takes the locks that a new partition needs on other tables.</summary>
    private async ValueTask<BoundDatum[]> PrepareAsync(Table parent, ObjectName name, PartitionValues written)
    {
        RequirePartitioned(parent);
        if (SchemaNames.IsTemporary(parent.Schema) != SchemaNames.IsTemporary(name.Schema!))
            throw new SqlException(SqlState.WrongObjectType, "a partition must be temporary exactly if its partitioned table is");
        PartitionMap map = PartitionMap.Of(Catalog, parent.Id);
        if (map.Default >= 0)
            await _steps.LockTreeAsync(map.Partitions[map.Default], TableLockMode.AccessExclusive).ConfigureAwait(false);
        foreach (ForeignKey key in parent.ForeignKeys)
            await _steps.LockTreeAsync(Catalog.GetTable(key.ReferencedTable), TableLockMode.ShareRowExclusive).ConfigureAwait(false);
        return new PartitionKeyBuilder(context).BuildBound(map, written, name.Name);
    }

    /// <summary>Checks that a table has the columns and checks of its future parent.</summary>
    public static void RequirePartsOf(Table parent, Table table)
    {
        foreach (Column column in parent.Columns.Where(static column => !column.IsHidden))
        {
            string? fault = table.Columns.ElementAtOrDefault(table.FindColumn(column.Name)) switch
            {
                null => $"child table is missing column \"{column.Name}\"",
                var own when (own.DeclaredType, own.Modifier) != (column.DeclaredType, column.Modifier) =>
                    $"child table \"{table.Name}\" has different type for column \"{column.Name}\"",
                var own when own.Type.Collation != column.Type.Collation => throw new SqlException(SqlState.CollationMismatch,
                    $"child table \"{table.Name}\" has different collation for column \"{column.Name}\""),
                { IsNotNull: false } when column.IsNotNull => $"column \"{column.Name}\" in child table must be marked NOT NULL",
                var own when own.Generated is null != column.Generated is null =>
                    $"column \"{column.Name}\" in child table must {(own.Generated is null ? "" : "not ")}be a generated column",
                var own when own.IsVirtual != column.IsVirtual =>
                    $"column \"{column.Name}\" inherits from generated column of different kind",
                _ => null,
            };
            if (fault is not null)
                throw new SqlException(SqlState.DatatypeMismatch, fault);
        }

        foreach (TableCheckConstraint check in parent.Checks.Where(static check => !check.IsNoInherit))
        {
            if (PartitionSteps.FindCopy(parent, check, table, SqlState.DatatypeMismatch) is null)
                throw new SqlException(SqlState.DatatypeMismatch, $"child table is missing constraint \"{check.Name}\"");
        }
    }

    private async ValueTask LinkAsync(Table parent, Table table, BoundDatum[] bound)
    {
        // A foreign key that references the parent needs the partition's indexes as soon as it is linked, and its own ones may need its
        // rows.
        await _steps.HandDownAsync(parent.Id, [table], oid => parent.Indexes.Any(index => index.Oid == oid)).ConfigureAwait(false);
        await _steps.ReplaceAsync(parent.Id, static same => same).ConfigureAwait(false);
        await _steps.ReplaceAsync(table.Id, each => each with { Parent = parent.Id, Bound = bound }).ConfigureAwait(false);

        await _steps.CopyTriggersAsync(table.Id).ConfigureAwait(false);
        CatalogImage linked = await _steps.ReadCatalogAsync().ConfigureAwait(false);
        await RequireBoundsAsync(linked, table.Id, "partition constraint of relation").ConfigureAwait(false);
        if (PartitionMap.Of(Catalog, parent.Id) is { Default: >= 0 } map)
            await RequireBoundsAsync(linked, map.Partitions[map.Default].Id, "updated partition constraint for default partition")
                .ConfigureAwait(false);
        await _steps.HandDownAsync(parent.Id, [table], oid => parent.ForeignKeys.Any(key => key.Oid == oid)).ConfigureAwait(false);
    }

    private async ValueTask RequireBoundsAsync(CatalogImage linked, long root, string what)
    {
        foreach (Table leaf in linked.TreeOf(linked.GetTable(root)).Where(static table => !table.IsPartitioned))
        {
            PartitionConstraint constraint = PartitionConstraint.Of(linked, leaf);
            if (await ReadAsync(leaf).AllAsync(constraint.Holds, context.Cancellation).ConfigureAwait(false))
                continue;
            throw new SqlException(SqlState.CheckViolation, $"{what} \"{leaf.Name}\" is violated by some row")
            {
                SchemaName = leaf.Schema,
                TableName = leaf.Name,
            };
        }
    }

    /// <summary>Reads the rows of a table whose writers are locked out.</summary>
    private IAsyncEnumerable<SqlValue[]> ReadAsync(Table table) =>
        new RowSnapshot(context.Store.Client.Context.Reads, context.Store.ReadAt, context.Store.Transaction.Writes.View)
            .ScanAsync(RowSnapshot.RowsOf(table), context.Cancellation)
            .Select((row, token) => new LargeValueReader(context.Store, token).ReadAsync(table, row.Key, row.Value));

    // ---- DETACH

    public async ValueTask DetachAsync(Table parent, DetachPartition detach)
    {
        RequirePartitioned(parent);
        Table table = context.CreatePlan().GetTable(detach.Name);
        if (table.Parent != parent.Id)
            throw new SqlException(SqlState.UndefinedTable, $"relation \"{table.Name}\" is not a partition of relation \"{parent.Name}\"");
        if (detach.IsFinalize)
            throw new SqlException(SqlState.NotInRequiredState, $"cannot complete detaching partition \"{table.Name}\"");
        if (detach.IsConcurrent && PartitionMap.Of(Catalog, parent.Id).Default >= 0)
            throw new SqlException(SqlState.NotInRequiredState, "cannot detach partitions concurrently when a default partition exists");

        // The checks of a foreign key lock the table that it names, and rely on its partitions.
        Reference[] references = [.. Catalog.ReferencesTo(parent.Id)];
        foreach (long id in references.Select(static reference => reference.Key.ReferencedTable).Append(parent.Id).Distinct())
        {
            if (detach.IsConcurrent && !context.Store.Tables!.IsOwn(parent))
            {
                await context.Locks.TakeAsync(id, TableLockMode.ShareUpdateExclusive).ConfigureAwait(false);
                await context.Schema.Session.TableLocks
                    .TakeBetweenWritersAsync(new TableLock(id, TableLockMode.AccessExclusive), context.Cancellation).ConfigureAwait(false);
            }

            await context.Locks.TakeAsync(id, TableLockMode.AccessExclusive).ConfigureAwait(false);
        }

        await _steps.LockTreeAsync(table, TableLockMode.AccessExclusive).ConfigureAwait(false);
        await context.Locks.RefusePendingEventsAsync(table, "ALTER TABLE").ConfigureAwait(false);
        foreach (Reference reference in references)
            await RequireUnreferencedAsync(table, reference).ConfigureAwait(false);
        await _steps.ReplaceAsync(parent.Id, static same => same).ConfigureAwait(false);
        await _steps.ReplaceAsync(table.Id, each => Unlink(each, keepsBound: detach.IsConcurrent)).ConfigureAwait(false);
        await _steps.CopyTriggersAsync(table.Id).ConfigureAwait(false);
    }

    private async ValueTask RequireUnreferencedAsync(Table table, Reference reference)
    {
        await context.Locks.TakeAsync(reference.Table.Id, TableLockMode.ShareRowExclusive).ConfigureAwait(false);
        ForeignKey key = reference.Table.ForeignKeys.First(each => each.Id == reference.Key.Id);
        ForeignKeyLink link = new(Catalog, reference with { Key = key }, Catalog.GetTable(key.ReferencedTable));
        HashSet<long> leaving = [.. Catalog.TreeOf(table).Select(static each => each.Id)];
        await foreach (SqlValue[] row in ReadAsync(reference.Table).ConfigureAwait(false))
        {
            if (link.ToTarget(row, context.Evaluation) is not { } target || !leaving.Contains(link.FindLeaf(target)?.Target.Id ?? 0))
                continue;
            throw new SqlException(
                SqlState.ForeignKeyViolation, $"removing partition \"{table.Name}\" violates foreign key constraint \"{key.Name}\"")
            {
                Detail = link.StillReferenced(target, context.Evaluation).Detail,
                SchemaName = reference.Table.Schema,
                TableName = reference.Table.Name,
                ConstraintName = key.Name,
            };
        }
    }

    /// <summary>As in PostgreSQL, DETACH CONCURRENTLY leaves the bounds of list and range partitions behind as a check.</summary>
    private Table Unlink(Table table, bool keepsBound)
    {
        if (keepsBound && Catalog.LineOf(table).All(static each => each.Strategy != PartitionStrategy.Hash)
            && PartitionText.OfConstraint(Catalog, table, EvaluationContext.Default with { SearchPath = [] }) is { } text)
        {
            string condition = ExpressionText.Write(StoredSpelling.Read(text));
            string name = context.ChooseName(table.Schema, TableBuilder.NameOfCheck(table, condition), ForeignKeyBuilder.NamesOf(table));
            if (!table.IsPartitioned
                && !table.Checks.Any(check =>
                    PartitionSteps.Normalize(table, check.Condition) == PartitionSteps.Normalize(table, condition)))
            {
                table = table with
                {
                    Checks = [.. table.Checks, new(table.NextPartId, name, condition)],
                    NextPartId = table.NextPartId + 1
                };
            }
        }

        return table with
        {
            Parent = 0,
            Bound = [],
            Indexes = [.. table.Indexes.Select(static index => index with { Parent = 0 })],
            ForeignKeys = [.. table.ForeignKeys.Select(static key => key with { Parent = 0 })],
        };
    }
}
