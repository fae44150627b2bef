using ShardForge.Metadata;
using ShardForge.Sql.Catalog;
using ShardForge.Sql.Catalog.Security;
using ShardForge.Sql.Ddl;
using ShardForge.Sql.Ddl.Objects;
using ShardForge.Sql.Rows;
using ShardForge.Sql.Rows.CatalogStore;
using ShardForge.Sql.Rows.Tables;
using ShardForge.Sql.Rows.Transactions;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Syntax.Tree;
using ShardForge.Sql.Types;
using ShardForge.Transactions;

namespace ShardForge.Sql.Session.Databases;

/// <summary>Drops the default database under the cluster's name, and creates it again. Tools do so to start with an empty one.</summary>
/// <remarks>
/// The database itself remains, because the tool is connected to it as <c>postgres</c>. DROP removes its contents and writes a marker row
/// (table 60) in one commit. While the marker exists, the cluster's name is unknown as a database. CREATE deletes the marker.
/// DROP also writes a second row, which stays. It has the id of the transaction, so a cache can tell the new database from the old one.
/// </remarks>
internal sealed class DefaultDatabase(SqlSession session, DdlContext context)
{
    private static readonly Table s_marker = SystemTables.Define(60, "database_dropped", 1, ("only", SqlTypes.Int4));
    private static readonly SqlValue[] s_row = [SqlValue.From(0L)], s_lastDrop = [SqlValue.From(1L)];
    private static readonly byte[] s_key = s_marker.Storage.KeyOf(s_row), s_lastDropKey = s_marker.Storage.KeyOf(s_lastDrop);

    private readonly TransactionStore _store = context.Store;

    public static async ValueTask<bool> IsDroppedAsync(IRowStore store, CancellationToken cancellationToken) =>
        (await store.GetManyAsync([s_key], cancellationToken).ConfigureAwait(false))[0] is not null;

    public static async ValueTask<bool> IsDroppedAsync(StoreClient client, CancellationToken cancellationToken) =>
        (await client.Context.Reads.AskAsync(s_key, readAt: null, cancellationToken).ConfigureAwait(false)).Value is not null;

    /// <summary>Returns bytes that differ after each drop, or null before the first one.</summary>
    public static async ValueTask<byte[]?> ReadLastDropAsync(StoreClient client, CancellationToken cancellationToken) =>
        (await client.Context.Reads.AskAsync(s_lastDropKey, readAt: null, cancellationToken).ConfigureAwait(false)).Value;

    /// <summary>Returns whether the database is dropped, and keeps that so until the transaction ends.</summary>
    public async ValueTask<bool> LockIsDroppedAsync() =>
        await _store.Rows.LockSystemKeyAsync(s_key, context.Cancellation).ConfigureAwait(false) is not null;

    public void Create() => _store.Put(s_key, null);

    /// <returns>The context in which the emptied catalog is to be changed further, and finished.</returns>
    public async Task<DdlContext> DropAsync()
    {
        foreach (Publication publication in context.Catalog.Defined.All.OfType<Publication>())
            await DropAsync(ObjectKind.Publication, publication.Name).ConfigureAwait(false);
        foreach (string schema in context.Catalog.Schemas.Where(static schema => !schema.StartsWith("pg_", StringComparison.Ordinal)))
            await DropAsync(ObjectKind.Schema, schema).ConfigureAwait(false);

        // A cast between built-in types is in no schema, and depends on none.
        DdlContext rest = await context.ReloadAsync(checksNothing: true).ConfigureAwait(false);
        if (NamedObject.AllOf(rest.Catalog).Where(static each => each.Kind == ObjectKind.Cast).ToList() is [_, ..] casts)
            await new ObjectDrops(rest).DropAsync(casts, isCascade: true).ConfigureAwait(false);

        // Deleting the catalog row of the schema "public" resets the schema to its state in a new database.
        _store.Put(CatalogRows.OfSchema(CatalogImage.PublicSchema, 0).Key, null);
        _store.Put(s_key, s_marker.Storage.ValueOf(s_row, _store.Id));
        if (_store.Client.Context.Features.IsAgreed(FeatureLevels.DefaultDatabaseDrops))
            _store.Put(s_lastDropKey, s_marker.Storage.ValueOf(s_lastDrop, _store.Id));
        session.Notices.Discard();
        DdlContext last = await context.ReloadAsync().ConfigureAwait(false);
        foreach (DefaultAccessKey key in last.Catalog.Security.Defaults.Keys)
            last.Change.SetDefaultAccess(key, grants: null);
        return last;

        ValueTask DropAsync(ObjectKind kind, string name) =>
            context.RunStepAsync(new Drop(0, kind, [new ObjectName(0, null, name)], IfExists: true, IsCascade: true));
    }

    /// <summary>Runs a statement of a session in another database in a session of the default one, which commits by itself.</summary>
    public async ValueTask ForwardAsync(ParsedStatement statement)
    {
        using SqlSession inner = new(session.Engine.For(new DatabaseEntry(default, DatabaseImage.Alias)));
        inner.Settings.Current = session.Settings.Current;
        inner.Audit.Outer = session.Audit;
        inner.Notices.Receiver = notice => session.Notices.Add(notice.Severity, notice.SqlState, notice.Message);
        using ScriptRun script = new(inner, new PreparedText([statement], parameterNames: null), [], context.Cancellation);
        while (await script.NextAsync().ConfigureAwait(false) is not null)
        {
            // The statement has no rows.
        }
    }
}
