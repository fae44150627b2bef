using ShardForge.Sql.Binder;
using ShardForge.Sql.Catalog;
using ShardForge.Sql.Catalog.Security;
using ShardForge.Sql.Ddl;
using ShardForge.Sql.Ddl.Objects;
using ShardForge.Sql.Rows.CatalogStore;
using ShardForge.Sql.Rows.Leases;
using ShardForge.Sql.Rows.Tables;
using ShardForge.Sql.Rows.Transactions;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Syntax.Tree;
using ShardForge.Transactions;

namespace ShardForge.Sql.Session.Temporary;

/// <summary>
/// The temporary objects of one session. They are ordinary objects in a schema that no other session may use, so they are created, changed
/// and rolled back like all others.
/// </summary>
internal sealed class TemporaryObjects(SqlSession session)
{
    // The ON COMMIT action of each table. A rolled-back table leaves its entry behind, which the next table with that id replaces.
    private readonly Dictionary<long, OnCommitAction> _actions = [];

    // The lease under which the schema was created, and the key of the row that records this. Both are null while there is no schema.
    private NodeLease? _lease;
    private byte[]? _rowKey;

    // Whether the schema is committed, and the commit in progress that creates or drops it, if any.
    private bool _isCommitted;
    private (ClientTransaction Transaction, bool Creates)? _committing;

    private string? Schema => session.Settings.TemporarySchema;

    /// <summary>Creates the temporary schema if needed, and calls <paramref name="run"/> to create the object in it.</summary>
    public async ValueTask<StatementResult> CreateAsync(Statement statement, DdlContext context, Func<Statement, CatalogImage,
        ValueTask<StatementResult>> run)
    {
        Authorization.CheckDatabase(context.Evaluation, Privileges.Temporary);
        TemporarySchemas schemas = session.Engine.TemporarySchemas;
        if (Schema is null || !context.Catalog.HasSchema(Schema))
        {
            Close();
            string schema = await schemas.TakeNameAsync(session.ProcessId, context.Cancellation).ConfigureAwait(false);
            _lease = await session.Lease.UseAsync(context.Cancellation).ConfigureAwait(false);
            StoredEntry row = ObjectTables.RowOfTemporarySchema(schema, _lease.Id);
            (session.Settings.TemporarySchema, _rowKey) = (schema, context.Store.Place(row.Key));
            context.Store.Put(row.Key, row.Value);
            context.Change.PutSchema(Schema!, Role.Administrator);
            context.Change.Finish();
            context = await context.ReloadAsync().ConfigureAwait(false);
        }

        ObjectName name = TemporaryNames.InTemporarySchema(TemporaryNames.FindName(statement)!, Schema!);
        StatementResult result = await run(Rename(statement, name), context.Catalog).ConfigureAwait(false);
        CatalogImage after = (await context.ReloadAsync().ConfigureAwait(false)).Catalog;
        if (!context.Catalog.IsTaken(Schema!, name.Name) && after.TryGetTable(Schema!, name.Name, out Table? table))
        {
            _actions.Remove(table.Id);
            if (TemporaryNames.ActionOf(statement) != OnCommitAction.PreserveRows)
                _actions[table.Id] = TemporaryNames.ActionOf(statement);
        }

        return result;
    }

    private static Statement Rename(Statement statement, ObjectName name) => statement switch
    {
        CreateTable create => create with { Name = name },
        CreateTableAs create => create with { Name = name },
        CreateSequence create => create with { Name = name },
        CreateView create => create with { Name = name },
        _ => statement,
    };

    /// <summary>
    /// Terminates the session if another session has dropped its temporary schema. Otherwise <c>delete from t</c> could resolve to a
    /// permanent table t instead of the temporary one (R72).
    /// </summary>
    /// <exception cref="SqlException">57P01: the schema is gone.</exception>
    public void RequireSchema(CatalogImage catalog, TransactionStore store)
    {
        if (_committing is { Transaction.IsOpen: false } ended)
            (_isCommitted, _committing) = (ended.Transaction.Committed is null ? _isCommitted : ended.Creates, null);
        if (_rowKey is null || session.Transaction.ReadsPast || store.Transaction.Writes.Contains(_rowKey))
            return;
        if (catalog.HasSchema(Schema!))
            _isCommitted = true;
        else if (_isCommitted)
            throw session.Lease.Terminate();
    }

    /// <summary>Runs the ON COMMIT actions, just before the commit.</summary>
    public async ValueTask PrepareCommitAsync(TransactionStore store, CancellationToken cancellationToken)
    {
        if (_rowKey is not null && store.Transaction.Writes.TryGet(_rowKey, out byte[]? row))
            _committing = (store.Transaction, Creates: row is not null);
        if (_actions.Count == 0 || store.Transaction.Writes.Count == 0)
            return;
        CatalogImage catalog = await session.Engine.Catalogs.ReadAsync(store, cancellationToken).ConfigureAwait(false);
        DdlContext context = new(store, catalog, session.CreateContext(catalog), cancellationToken);

        // Tables are dropped last, because a drop takes the partitions with it.
        foreach (Table table in catalog.TablesIn(Schema!).Where(table => _actions.ContainsKey(table.Id))
            .OrderBy(table => _actions[table.Id] == OnCommitAction.Drop))
        {
            ObjectName name = new(0, Schema, table.Name);
            PlacedRange rows = RowSnapshot.RowsOf(table);
            if (_actions[table.Id] == OnCommitAction.Drop)
            {
                _actions.Remove(table.Id);
                await DropAsync(context, ObjectKind.Table, name).ConfigureAwait(false);
            }
            else if (await store.ScanAsync(rows, new ScanOptions { Limit = 1 }, cancellationToken).AnyAsync(cancellationToken)
                .ConfigureAwait(false))
            {
                if (catalog.ReferencesTo(table.Id).Any(reference => !_actions.ContainsKey(reference.Table.Id)))
                    throw new SqlException(SqlState.FeatureNotSupported, "unsupported ON COMMIT and foreign key combination");
                await context.RunStepAsync(new Truncate(0, [new NamedTable(0, name)], RestartsIdentity: false, IsCascade: true))
                    .ConfigureAwait(false);
            }
        }
    }

    private static async ValueTask DropAsync(DdlContext context, ObjectKind kind, ObjectName name)
    {
        DdlContext own = await context.ReloadAsync(checksNothing: true).ConfigureAwait(false);
        await new ObjectDrops(own).RunAsync(new Drop(0, kind, [name], IfExists: true, IsCascade: true)).ConfigureAwait(false);
    }

    /// <summary>Runs DISCARD TEMP. Inside a transaction the schema itself is kept, so that a rollback can restore the objects.</summary>
    public async ValueTask DiscardAsync(CancellationToken cancellationToken)
    {
        if (Schema is not { } schema)
            return;
        if (session.Transaction.Status == TransactionStatus.Idle)
        {
            await session.Engine.TemporarySchemas.DropAsync(schema, cancellationToken).ConfigureAwait(false);
            Close();
            return;
        }

        TransactionStore store = await session.Transaction.GetStoreAsync(beginsNow: false, cancellationToken).ConfigureAwait(false);
        await store.BeginStatementAsync(cancellationToken).ConfigureAwait(false);
        DdlContext own = await new DdlContext(store, CatalogImage.Empty, session.CreateContext(CatalogImage.Empty),
            cancellationToken).ReloadAsync(checksNothing: true).ConfigureAwait(false);
        await new ObjectDrops(own).DropAsync([.. NamedObject.AllIn(own.Catalog, schema)], isCascade: true).ConfigureAwait(false);
    }

    /// <summary>Abandons the schema, which the node then drops in the background.</summary>
    public void Close()
    {
        if (_lease is not null)
        {
            Task dropping = session.Engine.TemporarySchemas.DropClosedAsync(Schema!, _lease);
            session.Engine.Client.Context.Background.Track(dropping);
            session.Lease.Release(dropping);
        }

        (session.Settings.TemporarySchema, _lease, _rowKey, _isCommitted, _committing) = (null, null, null, false, null);
        _actions.Clear();
    }
}
