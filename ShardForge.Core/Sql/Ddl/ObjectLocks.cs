using System.IO.Hashing;
using System.Text;
using ShardForge.Sql.Catalog;
using ShardForge.Sql.Catalog.Sessions;
using ShardForge.Sql.Rows.Locks;
using ShardForge.Sql.Syntax.Tree;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Ddl;

/// <summary>Takes the locks of DDL on schemas, types, routines and roles (R63).</summary>
/// <remarks>
/// DDL that makes a definition depend on such an object takes ACCESS SHARE on it and on its schema, which costs no message. DROP and ALTER
/// take ACCESS EXCLUSIVE. So <c>drop type mood</c> waits for an uncommitted table with a column of that type, and then restarts and finds
/// the column. While a node is below feature level 4, all DDL runs in turn and needs none of these locks (R43).
/// </remarks>
internal sealed class ObjectLocks(DdlContext context)
{
    private CatalogImage Catalog => context.Catalog;

    /// <summary>Returns the roles that a statement drops.</summary>
    private static IEnumerable<string> RolesOf(Statement statement) =>
        statement is Drop { Kind: ObjectKind.Role } drop ? drop.Names.Select(static name => name.Name) : [];

    /// <summary>Returns the user-defined types of a new operator or cast, or null for any other statement.</summary>
    public UserType[]? FindOperandTypes(Statement statement) =>
        statement is not CreateRoutine { Kind: ObjectKind.Operator or ObjectKind.Cast } create ? null : [.. create.Parameters
            .Select(each => Catalog.Defined.Find(CatalogTypes.SourceOf(context.CreatePlan().Types.Resolve(each.Type).Oid)))
            .OfType<UserType>()];

    /// <summary>Locks the schemas and roles that a statement drops, or the schema of a new relation, before it looks at them.</summary>
    public async ValueTask TakeBeforeAsync(Statement statement)
    {
        await TakeRolesAsync(RolesOf(statement)).ConfigureAwait(false);
        foreach (UserType type in FindOperandTypes(statement) ?? [])
            await TakeAsync(type, TableLockMode.AccessExclusive).ConfigureAwait(false);
        ObjectName? created = statement switch
        {
            CreateTable { Persistence: not TablePersistence.Temporary } create => create.Name,
            CreateTableAs { Persistence: not TablePersistence.Temporary } create => create.Name,
            CreateSequence { Persistence: not TablePersistence.Temporary } create => create.Name,
            _ => null,
        };
        if (created is not null && (created.Schema ?? context.Evaluation.CurrentSchema) is { } target)
            await TakeSchemaAsync(target, TableLockMode.AccessShare).ConfigureAwait(false);

        // A role that may not drop a schema gets no lock on it, so that it cannot block the schema's users.
        foreach (ObjectName name in statement is Drop { Kind: ObjectKind.Schema } drop ? drop.Names : [])
        {
            if (Catalog.Objects.FindSchema(name.Name) is { } schema && Catalog.Security.Owns(context.Evaluation.Server!.User, schema.Oid))
                await TakeSchemaAsync(name.Name, TableLockMode.AccessExclusive).ConfigureAwait(false);
        }
    }

    // Roles are dropped in turn, by a lock on role 0. Two statements may remove the same membership, and would wait for each other.
    private async ValueTask TakeRolesAsync(IEnumerable<string> names)
    {
        foreach (string name in names)
        {
            await TakeAsync(new TableLock(0, TableLockMode.Exclusive, LockTargetKind.Role)).ConfigureAwait(false);
            if (name is "current_user" or "current_role" or "session_user" || Catalog.Security.Find(name) is not null)
            {
                uint role = context.Evaluation.Server!.GetRole(name).Oid;
                await TakeAsync(new TableLock(role, TableLockMode.AccessExclusive, LockTargetKind.Role)).ConfigureAwait(false);
            }
        }
    }

    /// <summary>Locks an object that is about to be dropped or altered. Relations are left to <see cref="DdlLocks"/>.</summary>
    public ValueTask TakeExclusiveAsync(NamedObject item) =>
        item.Definition is Publication ? TakeAsync(new TableLock(item.Oid, TableLockMode.AccessExclusive, LockTargetKind.Routine))
        : item.Definition is { } defined ? TakeAsync(defined, TableLockMode.AccessExclusive)
        : item.Kind == ObjectKind.Schema ? TakeSchemaAsync(item.Name, TableLockMode.AccessExclusive) : default;

    /// <summary>Locks the objects on which a finished catalog change depends.</summary>
    public async ValueTask TakeForChangeAsync()
    {
        // DDL on temporary tables does not share the catalog's lock, and blocks nobody. Its commit fails if such an object has gone.
        if (!context.Schema.Session.TableLocks.Holds(new TableLock(0, TableLockMode.AccessShare, LockTargetKind.Catalog)))
            return;
        foreach (string schema in context.Change.UsedSchemas)
            await TakeSchemaAsync(schema, TableLockMode.AccessShare).ConfigureAwait(false);
        foreach (uint role in context.Change.UsedRoles.Where(static oid => oid >= Oids.FirstUserOid))
            await TakeAsync(new TableLock(role, TableLockMode.AccessShare, LockTargetKind.Role)).ConfigureAwait(false);
        foreach (string database in context.Change.UsedDatabases)
            await TakeDatabaseAsync(database, TableLockMode.AccessShare).ConfigureAwait(false);
        HashSet<uint> seen = [];
        for (Queue<uint> open = new(context.Change.UsedObjects); open.TryDequeue(out uint used);)
        {
            uint oid = CatalogTypes.SourceOf(used);
            SchemaObject? defined = Catalog.Defined.Find(oid);
            if (defined is null || !seen.Add(oid))
                continue;
            await TakeAsync(defined, TableLockMode.AccessShare).ConfigureAwait(false);

            // The literals of a type are rewritten when a type inside it changes.
            foreach (TypePart part in (defined as UserType)?.Parts ?? [])
                open.Enqueue(part.Type);
        }
    }

    /// <summary>Locks the name of a database, whether or not there is such a database.</summary>
    public ValueTask TakeDatabaseAsync(string name, TableLockMode mode) =>
        TakeAsync(new TableLock((long)(XxHash3.HashToUInt64(Encoding.UTF8.GetBytes(name)) >> 1), mode, LockTargetKind.Database));

    private async ValueTask TakeAsync(SchemaObject defined, TableLockMode mode)
    {
        if (FindLock(defined.Schema, TableLockMode.AccessExclusive) is not { } whole || context.Schema.Session.TableLocks.Holds(whole))
            return;
        await TakeAsync(whole with { Mode = TableLockMode.AccessShare }).ConfigureAwait(false);
        await TakeAsync(new TableLock(defined.Oid, mode, defined is UserType ? LockTargetKind.Type : LockTargetKind.Routine))
            .ConfigureAwait(false);
    }

    private ValueTask TakeSchemaAsync(string name, TableLockMode mode) => FindLock(name, mode) is { } wanted ? TakeAsync(wanted) : default;

    /// <returns>Null if neither the schema nor the objects in it need locks.</returns>
    private TableLock? FindLock(string schema, TableLockMode mode) =>
        SchemaNames.IsTemporary(schema) || !Catalog.HasSchema(schema) ? null
        : new TableLock(Catalog.Objects.FindSchema(schema)!.Oid, mode, LockTargetKind.Schema);

    private async ValueTask TakeAsync(TableLock wanted) =>
        await context.Store.Tables!.TakeAsync(wanted, waits: true, context.Cancellation).ConfigureAwait(false);
}
