using ShardForge.Metadata;
using ShardForge.Sql.Binder;
using ShardForge.Sql.Catalog;
using ShardForge.Sql.Catalog.Security;
using ShardForge.Sql.Catalog.Sessions;
using ShardForge.Sql.Ddl;
using ShardForge.Sql.Ddl.SchemaChanges;
using ShardForge.Sql.Ddl.Security;
using ShardForge.Sql.Ddl.Tables;
using ShardForge.Sql.Rows;
using ShardForge.Sql.Rows.CatalogStore;
using ShardForge.Sql.Rows.Locks;
using ShardForge.Sql.Rows.Tables;
using ShardForge.Sql.Rows.Transactions;
using ShardForge.Sql.Session.Clients;
using ShardForge.Sql.Session.Monitoring;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Syntax.Tree;
using ShardForge.Sql.Types;
using ShardForge.Storage;

namespace ShardForge.Sql.Session.Databases;

/// <summary>Runs CREATE, ALTER and DROP DATABASE, and ALTER ROLE … SET. Each is one commit of catalog rows.</summary>
/// <remarks>
/// A session that connects after the check for other users is harmless. Each of its statements reads the catalog, and ends the
/// session once the database is gone (<see cref="DroppedDatabase"/>).
/// </remarks>
internal sealed class DatabaseRunner(SqlSession session, DdlContext context)
{
    private readonly ServerView _server = context.Evaluation.Server!;
    private readonly TransactionStore _store = context.Store;
    private readonly DatabaseUsers _users = new(session, context.Cancellation);
    private readonly DefaultDatabase _default = new(session, context);

    private SecurityImage Security => context.Catalog.Security;

    public static bool CanRun(Statement statement) =>
        statement is CreateDatabase or AlterDatabase or AlterSettings or Drop { Kind: ObjectKind.Database };

    public async ValueTask<StatementResult> RunAsync(ParsedStatement parsed)
    {
        (string tag, string? name) = parsed.Statement switch
        {
            CreateDatabase create => ("CREATE DATABASE", create.Name),
            Drop { Names: [{ Schema: null } only], IsCascade: false } => ("DROP DATABASE", only.Name),
            Drop drop => throw new SqlException(SqlState.SyntaxError, "syntax error: DROP DATABASE takes one name", drop.Position),
            AlterSettings { IsOfRole: true } => ("ALTER ROLE", null),
            _ => ("ALTER DATABASE", (string?)null),
        };
        if (name is not null && session.Transaction is { Status: not TransactionStatus.Idle, IsImplicit: false })
            throw new SqlException(SqlState.ActiveTransaction, $"{tag} cannot run inside a transaction block");
        if (DatabaseMove.IsAskedBy(parsed.Statement))
        {
            await new DatabaseMove(session, context).RunAsync(parsed).ConfigureAwait(false);
            return SessionStatements.Done(tag);
        }

        bool isDefault = name is not null && _server.FindDatabase(name) is { Id.IsDefault: true };
        if (isDefault && !session.Engine.Database.IsDefault)
        {
            // The other session would wait for the locks of this one, which waits for it.
            if (_store.Transaction.Writes.Count > 0)
                throw new SqlException(SqlState.ActiveTransaction, $"{tag} cannot run inside a transaction block");
            await _default.ForwardAsync(parsed).ConfigureAwait(false);
            return SessionStatements.Done(tag);
        }

        bool onlyDrops = parsed.Statement is Drop && _store.Transaction.Writes.Count <= _store.DropWriteCount;
        await context.Locks.TakeBeforeAsync(parsed.Statement).ConfigureAwait(false);
        await ChangeAsync(parsed.Statement).ConfigureAwait(false);
        await context.CompleteAsync().ConfigureAwait(false);
        DdlEvents.Write(session, parsed, context.Catalog, _store);
        if (onlyDrops)
            _store.DropWriteCount = _store.Transaction.Writes.Count;
        return SessionStatements.Done(tag);
    }

    private Task ChangeAsync(Statement statement) => statement switch
    {
        CreateDatabase create => CreateAsync(create),
        Drop drop => DropAsync(drop, drop.Names[0].Name),
        AlterDatabase alter => AlterAsync(alter),
        _ => AlterAsync((AlterSettings)statement),
    };

    /// <summary>Locks a name, and returns the database that has it.</summary>
    private async Task<DatabaseEntry?> FindAsync(string name, TableLockMode mode)
    {
        await context.ObjectLocks.TakeDatabaseAsync(name, mode).ConfigureAwait(false);
        DatabaseEntry? found = _server.FindDatabase(name);
        return found is { Id.IsDefault: true, Name: not DatabaseImage.Alias } && await _default.LockIsDroppedAsync().ConfigureAwait(false)
            ? null : found;
    }

    // A role that may not change a database gets no lock on it, so that it cannot block those who may.
    private Task<DatabaseEntry?> FindOwnAsync(string name) =>
        _server.FindDatabase(name) is { } found && !Security.Owns(_server.User, found.Id.Oid)
            ? throw AccessErrors.Denied($"must be owner of database {name}")
            : FindAsync(name, TableLockMode.AccessExclusive);

    private void RequireCreator(string action)
    {
        if (!_server.User.Has(RoleAttributes.CreateDatabase | RoleAttributes.Superuser))
            throw AccessErrors.Denied($"permission denied to {action} database");
    }

    private static SqlException Duplicate(string name) => new(SqlState.DuplicateDatabase, $"database \"{name}\" already exists");

    private void Put(StoredEntry row) => _store.Put(row.Key, row.Value);

    // ---- CREATE

    private async Task CreateAsync(CreateDatabase create)
    {
        DatabaseOptions options = new(create.Options, isNew: true);
        DatabaseEntry database = options.ApplyTo(new DatabaseEntry(default, create.Name));
        Role owner = _server.GetRole(options["owner"] ?? "current_user");
        RequireCreator("create");
        Authorization.CheckCanSetRole(_server, owner);
        string source = options["template"] ?? "template1";
        DatabaseEntry template = await FindAsync(source, TableLockMode.AccessShare).ConfigureAwait(false)
            ?? throw new SqlException(SqlState.UndefinedDatabase, $"template database \"{source}\" does not exist");
        if (!template.IsTemplate && !Security.Owns(_server.User, template.Id.Oid))
            throw AccessErrors.Denied($"permission denied to copy database \"{source}\"");
        options.CheckFixed(session.Notices);
        if (await FindAsync(create.Name, TableLockMode.AccessExclusive).ConfigureAwait(false) is not null)
            throw Duplicate(create.Name);
        if (_server.FindDatabase(create.Name) is not null)
        {
            if (options.Colocation is not null)
                database = database with { Home = context.Homes.ForDatabase(context.Catalog, database.Id, options.Colocation) };
            await CreateDefaultAsync(database, owner, template).ConfigureAwait(false);
            return;
        }

        (CatalogImage contents, Timestamp snapshot) = await ReadTemplateAsync(template).ConfigureAwait(false);
        database = database with { Id = DatabaseId.Create(context.Change.TakeId()) };
        SlotRange home = context.Homes.ForDatabase(context.Catalog, database.Id, options.Colocation);
        if (home != SlotRange.All)
            database = database with { Home = home, LockSlot = home.Contains(SystemTables.Slot) ? null : Homes.SystemSlotOf(home) };
        Put(DatabaseTables.RowOf(database));
        context.Change.SetOwner(database.Id.Oid, owner.Oid);
        context.Change.UsedRoles.UnionWith(contents.Security.Roles.Select(static role => role.Oid).Where(contents.NeedsRole));

        // Waiting for a lock may restart the statement, so the roles are locked before the long part.
        await context.Locks.TakeForChangeAsync().ConfigureAwait(false);
        await new TemplateCopy(context, contents, snapshot).RunAsync(database.Id, home, database.IsByParent).ConfigureAwait(false);
        context.Change.Finish();
    }

    private async ValueTask<(CatalogImage Contents, Timestamp Snapshot)> ReadTemplateAsync(DatabaseEntry template)
    {
        if (template.AllowsConnections)
            await _users.WaitAsync(client => client.DatabaseId == template.Id, $"source database \"{template.Name}\"")
                .ConfigureAwait(false);

        // The temporary objects of a session are dropped shortly after its end. Those that are copied anyway go with their lease.
        (CatalogImage Contents, Timestamp Snapshot) read = default;
        await _users.PollAsync(async () =>
        {
            read.Snapshot = await _store.Client.TakeTimestampAsync(context.Cancellation).ConfigureAwait(false);
            read.Contents = await session.Engine.For(template).Catalogs
                .ReadAsync(_store.At(read.Snapshot, seesOwnWrites: false), context.Cancellation).ConfigureAwait(false);
            return read.Contents.Defined.TemporarySchemas.Keys.All(schema => schema == session.Settings.TemporarySchema);
        }).ConfigureAwait(false);
        return read;
    }

    private async ValueTask CreateDefaultAsync(DatabaseEntry database, Role owner, DatabaseEntry template)
    {
        if (DatabaseTables.OwnRowsOf(session.Engine.Catalogs.Of(context.Catalog, template.Id)).Any())
            throw SqlException.NotSupported($"Copying a template into the default database \"{database.Name}\"");
        _default.Create();
        if (database != DatabaseImage.Empty.Find(default(DatabaseId))! with { Name = database.Name })
            Put(DatabaseTables.RowOf(database));
        context.Change.SetOwner(database.Id.Oid, owner.Oid);
        context.Change.Finish();
    }

    // ---- DROP

    private async Task DropAsync(Drop drop, string name)
    {
        if (await FindOwnAsync(name).ConfigureAwait(false) is not { } database)
        {
            context.Skip(DatabaseImage.Missing(name), drop.IfExists);
            return;
        }

        if (database.IsTemplate)
            throw new SqlException(SqlState.WrongObjectType, "cannot drop a template database");
        if (name == session.DatabaseName || name == DatabaseImage.Alias
            || (!database.Id.IsDefault && database.Id == session.Engine.Database))
            throw new SqlException(SqlState.ObjectInUse, "cannot drop the currently open database");
        if (database.Id is { IsBuiltIn: true, IsDefault: false })
            throw SqlException.NotSupported($"Dropping the built-in database \"{name}\"");
        await _users.WaitAsync(
            client => client.DatabaseId == database.Id
                && (!database.Id.IsDefault || (client.Database == name && !ClusterClients.IsInProcess(client.ProcessId))),
            $"database \"{name}\"", drop.IsForced).ConfigureAwait(false);

        DdlContext last = await (database.Id.IsDefault ? _default.DropAsync() : DropContentsAsync(database.Id)).ConfigureAwait(false);
        if (!database.Id.IsDefault || last.Catalog.Databases.Find(database.Id) != DatabaseImage.Empty.Find(database.Id))
            _store.Put(DatabaseTables.RowOf(database).Key, null);
        foreach (SettingScope scope in last.Catalog.Databases.Settings.Keys.Where(each => each.Database == database.Id.Oid))
            Put(DatabaseTables.RowOf(scope, []));
        last.Change.Forget(database.Id.Oid);
        last.Change.Finish();
    }

    private async Task<DdlContext> DropContentsAsync(DatabaseId database)
    {
        // From here to the commit, no other DDL commits. So a session that the check has missed cannot leave a table behind.
        await CatalogMerge.LockVersionAsync(_store, context.Cancellation).ConfigureAwait(false);
        DdlContext locked = await context.ReloadAsync().ConfigureAwait(false);
        CatalogImage contents = session.Engine.Catalogs.Of(locked.Catalog, database);
        foreach (SortedMapEntry row in DatabaseTables.OwnRowsOf(contents))
            _store.WriteDerived(DatabaseTables.Place(database, row.Key), null);
        _store.DroppedKeys.AddRange(contents.Tables.Select(static table => table.Storage.TablePrefix));
        _store.DroppedKeys.AddRange(contents.Sequences.Select(static sequence => SequenceState.PrefixOf(sequence.StateId)));
        return locked;
    }

    // ---- ALTER

    private async Task AlterAsync(AlterDatabase alter)
    {
        DatabaseOptions options = new(alter.Options, isNew: false);
        DatabaseEntry old = await FindOwnAsync(alter.Name).ConfigureAwait(false) ?? throw DatabaseImage.Missing(alter.Name);
        options.CheckFixed(session.Notices);
        DatabaseEntry database = options.ApplyTo(old);
        if (!database.AllowsConnections && old.Id == session.Engine.Database)
            throw new SqlException(SqlState.InvalidParameterValue, "cannot disallow connections for current database");
        if (options["owner"] is { } owner && _server.GetRole(owner).Oid != Security.OwnerOf(old.Id.Oid))
        {
            RequireCreator("change owner of");
            new Ownership(context).Give(NamedObject.Database(old.Id, old.Name), owner);
        }

        if (alter.Narrowing is var (from, to))
        {
            // An administrator may have chosen another home since the move was decided.
            if (to is null)
                database = database with { FormerHome = null };
            else if (old.FormerHome is null && Homes.Of(context.Catalog.Cluster, old) == from)
                database = database with { Home = to, FormerHome = from };
        }
        else if (alter.IsStep)
        {
            CatalogImage contents = session.Engine.Catalogs.Of(context.Catalog, old.Id);
            database = database with { Home = context.Homes.ForTable(contents, options.Colocation ?? true) };
        }

        if (options["rename"] is { } name)
        {
            await CheckRenameAsync(old, name).ConfigureAwait(false);
            _store.Put(DatabaseTables.RowOf(old).Key, null);
            database = database with { Name = name };
        }

        Put(DatabaseTables.RowOf(database));
        context.Change.Finish();
    }

    private async ValueTask CheckRenameAsync(DatabaseEntry old, string name)
    {
        RequireCreator("rename");
        if (await FindAsync(name, TableLockMode.AccessExclusive).ConfigureAwait(false) is not null)
            throw Duplicate(name);
        if (old.Id == session.Engine.Database)
            throw new SqlException(SqlState.FeatureNotSupported, "current database cannot be renamed");
        if (old.Id.IsBuiltIn || _server.FindDatabase(name) is not null)
            throw SqlException.NotSupported("Renaming a built-in database, or giving its name to another one,");
        await _users.WaitAsync(client => client.DatabaseId == old.Id, $"database \"{old.Name}\"").ConfigureAwait(false);
    }

    private async Task AlterAsync(AlterSettings alter)
    {
        Role? role = alter.Role is null ? null : _server.GetRole(alter.Role);
        DatabaseEntry? database = alter.Database is not { } name ? null
            : await (role is null ? FindOwnAsync(name) : FindAsync(name, TableLockMode.AccessShare)).ConfigureAwait(false)
                ?? throw DatabaseImage.Missing(name);
        new StoredSettings(session, context).Change(alter, role, database);
        context.Change.Finish();
    }
}
