using System.IO.Hashing;
using System.Text;
using ShardForge.Sql.Catalog;
using ShardForge.Sql.Catalog.Security;
using ShardForge.Sql.Catalog.Sessions;
using ShardForge.Sql.Ddl.Partitions;
using ShardForge.Sql.Ddl.Tables;
using ShardForge.Sql.Executor;
using ShardForge.Sql.Planner;
using ShardForge.Sql.Rows.CatalogStore;
using ShardForge.Sql.Rows.Locks;
using ShardForge.Sql.Rows.Transactions;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Syntax.Tree;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Ddl;

/// <summary>Takes the locks of a DDL statement, in PostgreSQL's modes (R63).</summary>
/// <remarks>
/// The relations that a statement names are locked before it runs. Other objects that it turns out to change, for example by CASCADE, are
/// locked when it has finished. If the catalog changed before a lock was granted, the statement restarts and keeps its locks.
/// </remarks>
internal sealed class DdlLocks(DdlContext context)
{
    private static readonly int s_modesAgainstDdl = TableLockMode.ShareUpdateExclusive.Bit() | TableLockMode.ShareRowExclusive.Bit()
        | TableLockMode.Exclusive.Bit() | TableLockMode.AccessExclusive.Bit();

    private TransactionTableLocks Tables => context.Store.Tables!;

    private CatalogImage Catalog => context.Catalog;

    /// <summary>Returns the lock that all DDL in a database shares.</summary>
    public static TableLock OfAllDdl(DatabaseId database, bool isExclusive) =>
        new(database.Oid, isExclusive ? TableLockMode.AccessExclusive : TableLockMode.AccessShare, LockTargetKind.Catalog);

    /// <summary>Locks the relations that the statement names.</summary>
    /// <exception cref="StatementOutdatedException">The catalog has changed, so the statement must restart.</exception>
    public async ValueTask TakeBeforeAsync(Statement statement)
    {
        // DROP OWNED and REASSIGN OWNED would hold a role while they wait for a table, and other DDL takes the two the other way round.
        TableLockMode ofCatalog = statement is Alter { Kind: ObjectKind.Role or ObjectKind.Database } or DropOwned or ReassignOwned
            ? TableLockMode.AccessExclusive : TableLockMode.AccessShare;
        if (!IsOfTemporaryTable(statement))
        {
            await TakeAsync(new TableLock(0, ofCatalog, LockTargetKind.Catalog)).ConfigureAwait(false);

            // A database gets another home only when no open transaction is creating a table in the old one.
            // An operator or a cast must see the definitions that it could take over. Without a user's type, any could be one.
            bool runsAlone = statement is AlterDatabase { IsStep: true } || context.ObjectLocks.FindOperandTypes(statement) is [];
            await TakeAsync(OfAllDdl(context.Store.Database, runsAlone)).ConfigureAwait(false);
        }

        await context.ObjectLocks.TakeBeforeAsync(statement).ConfigureAwait(false);
        await TakeRelationsAsync(statement).ConfigureAwait(false);
        await RefuseTablesInUseAsync(statement).ConfigureAwait(false);
        if (statement is CreateIndex { Name: { } name } create && context.CreatePlan().FindTable(create.Table) is { } table)
            await TakeNameAsync(table.Schema, name).ConfigureAwait(false);
        await context.Schema.BeginAsync(Catalog, context.Cancellation).ConfigureAwait(false);
    }

    /// <remarks>
    /// Two statements of a parallel pg_restore can enter a family of tables at different places, and deadlock. That is rarer in
    /// PostgreSQL, which takes its locks faster. So a victim outside a transaction block releases its locks and starts again.
    /// </remarks>
    private async ValueTask TakeRelationsAsync(Statement statement)
    {
        bool addsIndex = statement is CreateIndex index && context.CreatePlan().FindTable(index.Table)?.IsPartitioned != true;
        (long Id, TableLockMode Mode)[] wanted =
            [.. FindNamed(statement).SelectMany(each => WithPartitions(statement, each)), .. FindReferenced(statement)];
        Tables.ReleaseAllBut(statement, Array.ConvertAll(wanted, static each => each.Id));
        try
        {
            foreach ((long id, TableLockMode mode) in wanted)
            {
                await TakeAsync(id, mode, addsIndex).ConfigureAwait(false);

                // Two changes to the privileges on one relation are serialized.
                if (statement is Grant)
                    await TakeAsync(new TableLock(Oids.Of(id), TableLockMode.Exclusive, LockTargetKind.Privileges)).ConfigureAwait(false);
            }
        }
        catch (SqlException error) when (error.SqlState == SqlState.Deadlock && context.Evaluation.Frame is null
            && context.Schema.Session.Transaction is { Status: TransactionStatus.Idle } or { IsImplicit: true }
            && wanted.Any(each => Catalog.FindTable(each.Id) is { Parent: not 0 } or { Inherits: not [] }))
        {
            if (Tables.TryGiveWay())
                throw new StatementOutdatedException();
            throw;
        }
    }

    /// <summary>Adds the tables that a statement changes with a table, from the top down, in which order writers lock them too.</summary>
    private IEnumerable<(long, TableLockMode)> WithPartitions(Statement statement, (long? Relation, TableLockMode Mode) named) =>
        named.Relation is not { } id ? []
        : ChangedAbove(statement, id).Concat(ChangedWith(statement, id)).Select(each => (each, named.Mode));

    /// <summary>Dropping a partition changes its parent, and attaching an index may complete the indexes that it is attached to.</summary>
    private IEnumerable<long> ChangedAbove(Statement statement, long relation) => (statement, Catalog.FindTable(relation)) switch
    {
        (Drop { Kind: ObjectKind.Table }, { Parent: not 0 } table) => [table.Parent],
        (Alter { Actions: [AttachPartition { Bound: null }] } alter, { } table) => FindAttachedTo(table, alter.Name.Name).Reverse(),
        _ => [],
    };

    private IEnumerable<long> FindAttachedTo(Table table, string index)
    {
        long oid = table.Indexes.FirstOrDefault(each => each.Name == index)?.Parent ?? 0;
        foreach (Table level in Catalog.LineOf(table).Skip(1).TakeWhile(_ => oid != 0))
        {
            yield return level.Id;
            oid = level.Indexes.First(each => each.Oid == oid).Parent;
        }
    }

    /// <summary>Returns a relation that a statement names, and the partitions or children that the statement changes with it.</summary>
    private IEnumerable<long> ChangedWith(Statement statement, long relation) =>
        Catalog.FindTable(relation) is not { } table || !DdlReach.Reaches(statement, table, Catalog)
            || (table.HasHadHeirs && (statement as Truncate)?.Tables.First(each => Find(each.Name) == relation).IsOnly == true) ? [relation]
        : (statement is Alter or Truncate ? Catalog.FamilyOf(table) : Catalog.TreeOf(table)).Select(static each => each.Id);

    private bool IsOfTemporaryTable(Statement statement) =>
        statement is CreateTable { Persistence: TablePersistence.Temporary } or CreateTableAs { Persistence: TablePersistence.Temporary }
        || (statement is not CreateTable && FindNamed(statement).ToArray() is [_, ..] named && Array.TrueForAll(named,
            each => each.Relation is { } id && Catalog.FindTable(id) is { } table && SchemaNames.IsTemporary(table.Schema)));

    /// <summary>Refuses DDL on a table that an open cursor or a deferred check of this session still needs.</summary>
    private async ValueTask RefuseTablesInUseAsync(Statement statement)
    {
        (IEnumerable<ObjectName> names, string command) = statement switch
        {
            CreateIndex create => ([create.Table], "CREATE INDEX"),
            Truncate truncate => (truncate.Tables.Select(static table => table.Name), "TRUNCATE"),
            Drop { Kind: ObjectKind.Table } drop => (drop.Names, "DROP TABLE"),
            Alter { Kind: ObjectKind.Table, Actions: not [RenameTo or RenameColumn or RenameConstraint or SetSchema] } alter =>
                ([alter.Name], "ALTER TABLE"),
            _ => (Enumerable.Empty<ObjectName>(), ""),
        };
        foreach (long[] relations in ListRelationsInUse())
        {
            if (names.FirstOrDefault(name => Find(name) is { } table && relations.Intersect(ChangedWith(statement, table)).Any())
                is { } used)
            {
                throw new SqlException(SqlState.ObjectInUse,
                    $"cannot {command} \"{used.Name}\" because it is being used by active queries in this session");
            }
        }

        if (context.Store.Deferred.Count == 0)
            return;
        foreach (Table table in names.Select(name => Find(name) is { } id ? Catalog.FindTable(id) : null).OfType<Table>())
        {
            await RefusePendingEventsAsync(table, command).ConfigureAwait(false);

            // A foreign key's pending checks may belong to the table that it references.
            foreach (DropConstraint drop in (statement as Alter)?.Actions.OfType<DropConstraint>() ?? [])
            {
                if (table.ForeignKeys.FirstOrDefault(key => key.Name == drop.Constraint) is { } dropped)
                    await RefusePendingEventsAsync(Catalog.GetTable(dropped.ReferencedTable), command).ConfigureAwait(false);
            }
        }
    }

    /// <summary>Lists the relations of each open cursor and FOR loop, and of each statement that calls the routine with this DDL.</summary>
    private IEnumerable<long[]> ListRelationsInUse()
    {
        foreach (IOpenCursor cursor in context.Schema.Session.OpenCursors.Where(static cursor => cursor.Transaction is not null))
            yield return cursor.Relations;
        for (CallFrame? frame = context.Evaluation.Frame; frame is not null; frame = frame.Outer)
        {
            foreach (IStatementAccess reader in (frame.Loops ?? []).Append(frame.Caller).OfType<IStatementAccess>())
                yield return Array.ConvertAll(reader.TableLocks, static each => each.Id);
        }
    }

    public async ValueTask RefusePendingEventsAsync(Table whole, string command)
    {
        foreach (Table table in context.Store.Deferred.Count > 0 ? Catalog.TreeOf(whole) : [])
        {
            if (await context.Store.Deferred.HasEventsOfAsync(table.Id, Catalog, context.CreateRun(context.CreatePlan()))
                .ConfigureAwait(false))
                throw new SqlException(SqlState.ObjectInUse, $"cannot {command} \"{table.Name}\" because it has pending trigger events");
        }
    }

    private static bool IsRelation(ObjectKind kind) =>
        kind is ObjectKind.Table or ObjectKind.Index or ObjectKind.View or ObjectKind.MaterializedView or ObjectKind.Sequence;

    private IEnumerable<(long? Relation, TableLockMode Mode)> FindNamed(Statement statement) => statement switch
    {
        CreateIndex create => [(Find(create.Table), create.IsConcurrent ? TableLockMode.ShareUpdateExclusive : TableLockMode.Share)],
        Reindex { Kind: ObjectKind.Table or ObjectKind.Index, Name: { } name } reindex =>
            [(Find(name), reindex.IsConcurrent ? TableLockMode.ShareUpdateExclusive : TableLockMode.Share)],
        CreateTable create =>
        [
            .. create.PartitionOf is { } of && !(create.IfNotExists && context.CreatePlan().FindTable(create.Name) is not null)
                ? [(Find(of.Parent), TableLockMode.AccessExclusive)] : Enumerable.Empty<(long?, TableLockMode)>(),
            .. create.Likes.Select(like => (Find(like.Name), TableLockMode.AccessShare)),
        ],
        CreateView { IsReplaced: true } create => [(Find(create.Name), TableLockMode.AccessExclusive)],
        Alter { Kind: ObjectKind.Index, Actions: [AttachPartition attach] } alter =>
            [(Find(alter.Name), TableLockMode.ShareUpdateExclusive), (Find(attach.Name), TableLockMode.ShareUpdateExclusive)],
        Alter { Kind: ObjectKind.Index } alter => [(Find(alter.Name), TableLockMode.ShareUpdateExclusive)],
        Alter alter when IsRelation(alter.Kind) =>
            [(Find(alter.Name), alter.Actions.Select(ModeOf).DefaultIfEmpty(TableLockMode.AccessExclusive).Max())],
        Grant { Kind: ObjectKind.Table or ObjectKind.Sequence } grant =>
            grant.Objects.Select(name => (Find(name), TableLockMode.AccessShare)),
        AlterSequence alter => [(Find(alter.Name), TableLockMode.ShareRowExclusive)],
        CreateStatistics create => [(Find(create.Table), TableLockMode.ShareUpdateExclusive)],
        ClusterTable { Table: { } name } => [(Find(name), TableLockMode.AccessExclusive)],
        RowRuleStatement rule =>
            [(Find(rule.Table), rule is CreateTrigger ? TableLockMode.ShareRowExclusive : TableLockMode.AccessExclusive)],
        Comment { Kind: ObjectKind.Trigger or ObjectKind.Policy or ObjectKind.Rule } comment =>
            [(Find(comment.Name), TableLockMode.AccessShare)],
        Drop drop when IsRelation(drop.Kind) =>
            drop.Names.Select(name => (Find(name), drop.IsConcurrent ? TableLockMode.ShareUpdateExclusive : TableLockMode.AccessExclusive)),
        Truncate truncate => truncate.Tables.Select(table => (Find(table.Name), TableLockMode.AccessExclusive)),
        RefreshView refresh => [(Find(refresh.Name), refresh.IsConcurrent ? TableLockMode.Exclusive : TableLockMode.AccessExclusive)],
        Comment { Kind: ObjectKind.Table or ObjectKind.Column or ObjectKind.View or ObjectKind.MaterializedView } comment =>
            [(Find(comment.Name), TableLockMode.ShareUpdateExclusive)],
        _ => [],
    };

    /// <summary>Lists the tables that new foreign keys reference, with their partitions.</summary>
    private IEnumerable<(long, TableLockMode)> FindReferenced(Statement statement) => (statement switch
    {
        CreateTable create => ConstraintsOf(create.PartitionOf?.Actions ?? []).Concat(create.Constraints)
            .Concat(create.Columns.SelectMany(static column => column.Constraints)),
        Alter alter => ConstraintsOf(alter.Actions),
        _ => [],
    }).OfType<ForeignKeyConstraint>()
        .SelectMany(key => Find(key.ReferencedTable) is { } id && Catalog.FindTable(id) is { } table ? Catalog.TreeOf(table) : [])
        .Select(static table => (table.Id, TableLockMode.ShareRowExclusive));

    private static IEnumerable<Constraint> ConstraintsOf(IEnumerable<AlterAction> actions) => actions.SelectMany(static action =>
        action is AddConstraint added ? [added.Constraint] : (action as AddColumn)?.Column.Constraints ?? []);

    private static TableLockMode ModeOf(AlterAction action) => action switch
    {
        SetOptions set when set.Options.Any(Colocation.MayMoveRows) => TableLockMode.AccessExclusive,
        ValidateConstraint or SetColumnOption or SetOptions or SetClusterIndex or SetIndexReady
            or SetColumnSetting { Setting.Name: "statistics" } => TableLockMode.ShareUpdateExclusive,
        AttachPartition or DetachPartition { IsConcurrent: true } => TableLockMode.ShareUpdateExclusive,
        AddConstraint { Constraint: ForeignKeyConstraint } or SetTriggerMode => TableLockMode.ShareRowExclusive,
        _ => TableLockMode.AccessExclusive,
    };

    /// <summary>Returns the id of the named relation, or of the named index's table, or null if there is nothing to lock.</summary>
    /// <remarks>
    /// The statement itself reports a missing relation. A role that may not change the relation gets no lock on it, so that it cannot block
    /// the relation's users.
    /// </remarks>
    private long? Find(ObjectName name)
    {
        PlanContext plan = context.CreatePlan();
        foreach (string schema in plan.SchemasOf(name))
        {
            long? id = Catalog.TryGetTable(schema, name.Name, out Table? table) || Catalog.TryGetIndexOwner(schema, name.Name, out table)
                ? table.Id
                : Catalog.TryGetView(schema, name.Name, out View? view) ? view.Id
                : Catalog.TryGetSequence(schema, name.Name, out Sequence? sequence) ? sequence.Id : null;
            if (id is { } found)
                return MayLock(found) ? found : null;
        }

        return null;
    }

    private bool MayLock(long relation) => context.Evaluation.Server!.User is var user
        && (Catalog.Security.Owns(user, Oids.Of(relation)) || (Catalog.Objects.GetRelation(relation) is var entry
            && Catalog.Security.May(user, NamedObject.Of(entry), Privileges.Truncate | Privileges.References | Privileges.Trigger)));

    /// <summary>Locks the objects that a finished catalog change has touched, and the names that it has created.</summary>
    /// <exception cref="StatementOutdatedException">The catalog has changed, so the statement must restart.</exception>
    public async ValueTask TakeForChangeAsync()
    {
        CatalogChange change = context.Change;
        await context.ObjectLocks.TakeForChangeAsync().ConfigureAwait(false);
        foreach ((long id, Table? table) in change.ChangedTables)
        {
            if (Catalog.FindTable(id) is not { } old)
                continue;
            await TakeForTableAsync(old, table).ConfigureAwait(false);
            foreach (ForeignKey dropped in old.ForeignKeys.Where(key => table?.ForeignKeys.Any(kept => kept.Id == key.Id) != true))
                await TakeAsync(dropped.ReferencedTable, TableLockMode.AccessExclusive).ConfigureAwait(false);
        }

        foreach (long id in change.ChangedRelations.Where(id => id < Catalog.NextId && !Tables.KeepsWritersOutOf(id)))
            await TakeAsync(id, ModeOfChanged(id)).ConfigureAwait(false);
        foreach (long id in change.UsedRelations.Where(id => id < Catalog.NextId))
            await TakeAsync(id, TableLockMode.AccessShare).ConfigureAwait(false);
        foreach ((string schema, string name) in change.NewNames)
            await TakeNameAsync(schema, name).ConfigureAwait(false);

        // The overloads of a name have a lock of their own, so that replacing a routine does not wait for its new callers.
        // Only ACCESS EXCLUSIVE restarts the statement after a weak holder has committed, so that it sees that caller.
        foreach ((string schema, string name) in change.CalledNames)
            await TakeNameAsync(schema, $"{name}\0", TableLockMode.RowShare).ConfigureAwait(false);
        foreach ((string schema, string name) in change.OverloadedNames)
            await TakeNameAsync(schema, $"{name}\0", TableLockMode.AccessExclusive).ConfigureAwait(false);
    }

    /// <remarks>
    /// Writers may go on with either text of a reprinted definition, so only other DDL is kept out. Otherwise <c>alter table t rename</c>
    /// would hold t and wait for its view, while an insert into the view holds that and waits for t.
    /// </remarks>
    private TableLockMode ModeOfChanged(long relation) =>
        context.Change.Reprinted.Contains(relation) ? TableLockMode.ShareUpdateExclusive : TableLockMode.AccessExclusive;

    private async ValueTask TakeForTableAsync(Table old, Table? table)
    {
        if (table is null)
        {
            await RefusePendingEventsAsync(old, "DROP TABLE").ConfigureAwait(false);
            if (old.Parent != 0)
                await TakeAsync(old.Parent, TableLockMode.AccessExclusive).ConfigureAwait(false);
            await TakeAsync(old.Id, TableLockMode.AccessExclusive).ConfigureAwait(false);
        }
        else if (!HoldsLockAgainstDdl(old))
        {
            bool onlyAnnounces = CatalogRows.AreEqual(old with { Epoch = table.Epoch }, table);
            await TakeAsync(old.Id, onlyAnnounces ? TableLockMode.ShareRowExclusive : ModeOfChanged(old.Id)).ConfigureAwait(false);
        }
        else if (old.Epoch != table.Epoch || old.StorageId != table.StorageId || old.Indexes.Count != table.Indexes.Count)
        {
            await KeepWritersOutAsync(old).ConfigureAwait(false);
        }
    }

    /// <summary>Waits for the transactions that have called a sequence, and keeps new calls out until this transaction ends.</summary>
    public ValueTask KeepCallersOutAsync(Sequence sequence) => TakeAsync(sequence.Id, TableLockMode.ShareRowExclusive);

    private bool HoldsLockAgainstDdl(Table table) => (Tables.ModesOn(table.Id) & s_modesAgainstDdl) != 0
        || context.Change.SharedTable == table.Id || context.Schema.Session.TableLocks.Holds(DefinitionOf(table.Id));

    private static TableLock DefinitionOf(long table, bool addsIndex = false) =>
        new(table, addsIndex ? TableLockMode.RowShare : TableLockMode.Exclusive, LockTargetKind.Definition);

    /// <summary>Chooses the id of a new index, while other transactions may be adding indexes to the same table (R43).</summary>
    /// <remarks>
    /// Each of them then writes only the catalog row of its own index. All other DDL rewrites the row of the primary key, which is
    /// validated in case the table lock is lost.
    /// </remarks>
    public async ValueTask<int> TakeIndexIdAsync(Table table)
    {
        if (!HoldsLockAgainstDdl(table) && context.Schema.Session.TableLocks.Holds(DefinitionOf(table.Id, addsIndex: true))
            && !Tables.IsOwn(table))
        {
            context.Change.SharedTable = table.Id;
            context.Store.Transaction.Rows.ValidateFrom(
                context.Store.Place(CatalogRows.Of(table.Id, table.PrimaryKey).Key), context.Store.CatalogAt, evenUnwritten: true);
        }

        int id = table.NextPartId;
        while (!await TryTakeIndexAsync(table, id).ConfigureAwait(false))
            id++;
        return id;
    }

    /// <returns>False if another transaction is creating or naming the table's index with this id.</returns>
    public ValueTask<bool> TryTakeIndexAsync(Table table, int id) => context.Change.SharedTable != table.Id ? new(result: true)
        : Tables.TakeAsync(NameLock("", $"\0{table.Id}\0{id}", TableLockMode.Exclusive), waits: false, context.Cancellation);

    /// <summary>
    /// Blocks other writers of the table from now on, and advances the statement's snapshot so that it sees all their commits.
    /// </summary>
    public async ValueTask KeepWritersOutAsync(Table table)
    {
        if (Tables.IsOwn(table))
            return;
        SessionTableLocks locks = context.Schema.Session.TableLocks;
        if (context.Schema.Lowered.Remove(table.Id, out TableLockMode mode))
            await locks.TakeAsync(new TableLock(table.Id, mode), waits: true, context.Cancellation).ConfigureAwait(false);
        else if (!Tables.KeepsWritersOutOf(table.Id) && HoldsLockAgainstDdl(table))
            await locks.TakeBetweenWritersAsync(new TableLock(table.Id, TableLockMode.Share), context.Cancellation).ConfigureAwait(false);
        else if (!Tables.KeepsWritersOutOf(table.Id))
            await TakeAsync(table.Id, TableLockMode.Share).ConfigureAwait(false);
        await Tables.NoteLockedAsync(table, context.Cancellation).ConfigureAwait(false);
        context.Schema.Checked.Add(table.Id);
    }

    /// <summary>
    /// Downgrades the table lock so that writers can run during a long copy. This is only done if the current statement took the lock and
    /// has not relied on it yet.
    /// </summary>
    /// <returns>Whether other transactions may write the table now.</returns>
    public async ValueTask<bool> LetWritersInAsync(Table table)
    {
        if (!HoldsLockAgainstDdl(table) && !Tables.KeepsWritersOutOf(table.Id))
            await TakeAsync(table.Id, TableLockMode.ShareUpdateExclusive).ConfigureAwait(false);
        SessionTableLocks locks = context.Schema.Session.TableLocks;
        List<TableLock> held = [.. locks.Shared.Held.Select(static each => each.Lock)];
        Predicate<TableLock> keepsOut = each =>
            each is { Kind: LockTargetKind.Relation } && each.Id == table.Id && each.Mode.KeepsWritersOut();
        if (held.FindIndex(keepsOut) is >= 0 and int first && (first < Tables.StatementMark || context.Schema.Checked.Contains(table.Id)))
            return false;

        // An admitted writer could wait for a lock of an earlier statement while the final step waits for that writer: a deadlock.
        if (held.Exists(keepsOut) && (!context.Store.Transaction.Rows.IsEmpty
            || held.Take(Tables.StatementMark).Any(static each => each.Kind == LockTargetKind.Relation && each.Mode.KeepsWritersOut())))
        {
            return false;
        }

        context.Schema.HasLetWritersIn = true;
        foreach (TableLock each in held.FindAll(keepsOut).OrderBy(static each => each.Mode))
        {
            context.Schema.Lowered[table.Id] = each.Mode;
            locks.LetWritersIn(each);
        }

        Tables.ForgetReleased();
        return true;
    }

    public async ValueTask TakeAsync(long relation, TableLockMode mode, bool addsIndex = false)
    {
        Table? table = Catalog.FindTable(relation);
        if (table is not null ? Tables.IsOwn(table)
            : SchemaNames.IsTemporary(Catalog.FindView(relation)?.Schema ?? Catalog.FindSequence(relation)?.Schema ?? ""))
            return;
        await TakeAsync(new TableLock(relation, mode)).ConfigureAwait(false);

        // Two sessions may hold SHARE at once, but they may both change the table's definition only by adding indexes.
        if (mode == TableLockMode.Share)
            await TakeAsync(DefinitionOf(relation, addsIndex)).ConfigureAwait(false);
        if (table is not null)
            await Tables.NoteLockedAsync(table, context.Cancellation).ConfigureAwait(false);
    }

    private async ValueTask TakeNameAsync(string schema, string name, TableLockMode mode = TableLockMode.Exclusive)
    {
        if (!SchemaNames.IsTemporary(schema) && !(schema.Length == 0 && SchemaNames.IsTemporary(name)))
            await TakeAsync(NameLock(schema, name, mode)).ConfigureAwait(false);
    }

    private static TableLock NameLock(string schema, string name, TableLockMode mode) =>
        new((long)(XxHash3.HashToUInt64(Encoding.UTF8.GetBytes($"{schema}\0{name}")) >> 1), mode, LockTargetKind.Name);

    private async ValueTask TakeAsync(TableLock wanted) =>
        await Tables.TakeAsync(wanted, waits: true, context.Cancellation).ConfigureAwait(false);
}
