using ShardForge.Sql.Catalog;
using ShardForge.Sql.Catalog.Security;
using ShardForge.Sql.Catalog.Sessions;
using ShardForge.Sql.Ddl;
using ShardForge.Sql.PgCatalog;
using ShardForge.Sql.Rows;
using ShardForge.Sql.Rows.CatalogStore;
using ShardForge.Sql.Rows.Tables;
using ShardForge.Sql.Rows.Transactions;
using ShardForge.Sql.Session.Clients;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Syntax.Tree;
using ShardForge.Sql.Types;
using ShardForge.Transactions;

namespace ShardForge.Sql.Session;

/// <summary>
/// Runs CREATE DATABASE and DROP DATABASE for the cluster's only database. Tools use them to start with an empty database.
/// </summary>
/// <remarks>
/// DROP removes every schema and writes a marker row (table 60) in one commit. While the marker exists, clients cannot connect with the
/// cluster's name as the database. CREATE deletes the marker. Roles and key-value data are kept.
/// </remarks>
internal sealed class DatabaseRunner(
    SqlSession session, TransactionStore store, EvaluationContext evaluation, CancellationToken cancellationToken)
{
    /// <summary>The name of PostgreSQL's maintenance database, to which tools connect by default.</summary>
    public const string MaintenanceDatabase = "postgres";

    // DROP DATABASE waits five seconds for clients to disconnect, as in PostgreSQL.
    private const int LooksMax = 50;

    private static readonly TimeSpan s_lookPause = TimeSpan.FromMilliseconds(100);
    private static readonly Table s_marker = SystemTables.Define(60, "database_dropped", 1, ("only", SqlTypes.Int4));
    private static readonly SqlValue[] s_row = [SqlValue.From(0L)];
    private static readonly byte[] s_key = s_marker.Storage.KeyOf(s_row);

    public static bool CanRun(Statement statement) => statement is CreateDatabase or Drop { Kind: ObjectKind.Database, Names.Count: 1 };

    public static SqlException Missing(string name) => new(SqlState.UndefinedDatabase, $"database \"{name}\" does not exist");

    public static async ValueTask<bool> IsDroppedAsync(IRowStore store, CancellationToken cancellationToken) =>
        (await store.GetManyAsync([s_key], cancellationToken).ConfigureAwait(false))[0] is not null;

    public static async ValueTask<bool> ExistsAsync(SqlEngine engine, string name, CancellationToken cancellationToken)
    {
        if (name == MaintenanceDatabase || name != engine.DatabaseName)
            return name == MaintenanceDatabase;
        ClientTransaction transaction = await engine.Client.BeginTransactionAsync(options: null, cancellationToken).ConfigureAwait(false);
        try
        {
            return await transaction.GetAsync(s_key, cancellationToken).ConfigureAwait(false) is null;
        }
        finally
        {
            transaction.Rollback();
        }
    }

    public async ValueTask<StatementResult> RunAsync(Statement statement)
    {
        (string tag, string name) =
            statement is Drop named ? ("DROP DATABASE", named.Names[0].Name) : ("CREATE DATABASE", ((CreateDatabase)statement).Name);
        if (session.Transaction is { Status: not TransactionStatus.Idle, IsImplicit: false })
            throw new SqlException(SqlState.ActiveTransaction, $"{tag} cannot run inside a transaction block");
        bool exists = name == MaintenanceDatabase || (name == session.Engine.DatabaseName
            && await store.Rows.LockSystemKeyAsync(s_key, cancellationToken).ConfigureAwait(false) is null);
        if (statement is not Drop drop)
            Create((CreateDatabase)statement, exists);
        else if (exists)
            await DropAsync(name, drop.IsForced).ConfigureAwait(false);
        else if (drop.IfExists)
            session.Notices.Add("NOTICE", SqlState.Success, $"{Missing(name).Message}, skipping");
        else
            throw Missing(name);
        return SessionStatements.Done(tag);
    }

    private void Create(CreateDatabase create, bool exists)
    {
        if (!evaluation.Server!.User.Has(RoleAttributes.CreateDatabase | RoleAttributes.Superuser))
            throw AccessErrors.Denied("permission denied to create database");
        if (exists)
            throw new SqlException(SqlState.DuplicateDatabase, $"database \"{create.Name}\" already exists");
        if (create.Name != session.Engine.DatabaseName)
        {
            throw new SqlException(SqlState.FeatureNotSupported, "A second database is not supported")
            {
                Hint = $"A cluster has one database, which has its name: \"{session.Engine.DatabaseName}\". Use that one, or a schema.",
            };
        }

        foreach (OptionItem option in create.Options)
        {
            if ((option.Name, option.Value?.ToLowerInvariant()) is not (("encoding", "utf8" or "utf-8") or ("locale_provider", "libc")
                or ("template", "template0" or "template1") or ("lc_collate", "c") or ("lc_ctype", "c.utf-8")))
                throw SqlException.NotSupported($"Database option {option.Name} = {option.Value}", option.Position);
        }

        store.Put(s_key, null);
    }

    private async ValueTask DropAsync(string name, bool isForced)
    {
        if (!evaluation.Server!.User.IsSuperuser)
            throw AccessErrors.Denied($"must be owner of database {name}");
        if (name == session.DatabaseName || name == MaintenanceDatabase)
            throw new SqlException(SqlState.ObjectInUse, "cannot drop the currently open database");
        await WaitForClientsAsync(name, isForced).ConfigureAwait(false);
        foreach (string schema in evaluation.Server!.Catalog.Schemas
            .Where(static schema => !schema.StartsWith("pg_", StringComparison.Ordinal)))
            await DefineAsync($"drop schema if exists {Identifiers.Quote(schema)} cascade").ConfigureAwait(false);

        // Deleting the catalog row of the schema "public" resets the schema to its state in a new database.
        store.Put(CatalogRows.OfSchema(CatalogImage.PublicSchema, 0).Key, null);
        CatalogImage emptied = await session.Engine.Catalogs.ReadAsync(store, cancellationToken).ConfigureAwait(false);
        new DdlContext(store, emptied, evaluation, cancellationToken).Change.Finish();
        session.Notices.Discard();
        store.Put(s_key, s_marker.Storage.ValueOf(s_row, store.Id));
    }

    private async ValueTask WaitForClientsAsync(string name, bool isForced)
    {
        ClusterClients clients = session.Engine.Clients;
        for (int look = 0; look < LooksMax; look++)
        {
            List<ClientReport> users = await clients.RunAsync(new ClientRequest(), cancellationToken).ConfigureAwait(false);
            users.RemoveAll(client => client.Database != name);
            if (users.Count == 0)
                return;
            foreach (ClientReport client in isForced ? users : [])
                await clients.SignalAsync(client, ClientSignal.Terminate, cancellationToken).ConfigureAwait(false);
            await Task.Delay(s_lookPause, evaluation.Clock, cancellationToken).ConfigureAwait(false);
        }

        throw new SqlException(SqlState.ObjectInUse, $"database \"{name}\" is being accessed by other users");
    }

    private async ValueTask DefineAsync(string text)
    {
        CatalogImage catalog = await session.Engine.Catalogs.ReadAsync(store, cancellationToken).ConfigureAwait(false);
        await new DdlRunner(new DdlContext(store, catalog, evaluation, cancellationToken))
            .RunAsync(session.Engine.Statements.Get(text, parameterNames: null, cancellationToken).Statements[0].Statement)
            .ConfigureAwait(false);
    }
}
