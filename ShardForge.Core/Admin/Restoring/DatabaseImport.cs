using System.Text;
using ShardForge.Sql.Catalog;
using ShardForge.Sql.Catalog.Security;
using ShardForge.Sql.Rows.CatalogStore;
using ShardForge.Sql.Rows.Tables;
using ShardForge.Sql.Rows.Transactions;
using ShardForge.Sql.Session;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Types;
using ShardForge.Storage;

namespace ShardForge.Admin.Restoring;

/// <summary>Creates a database from one in a backup's catalog. An instance is used once, inside a transaction.</summary>
/// <remarks>
/// As with a template, catalog rows are copied without being understood. They name roles by OID, so each role that they need must be the
/// same one in the cluster. Otherwise a privilege could pass to a stranger.
/// </remarks>
internal sealed class DatabaseImport(SqlEngine engine, CatalogImage source, CatalogImage target, TransactionStore store)
{
    /// <param name="name">The name of the new database.</param>
    /// <param name="moved">The rows of the tables and sequences, with their storage ids in the cluster.</param>
    /// <param name="cancellationToken">Cancels the operation.</param>
    /// <exception cref="InvalidOperationException">The name is taken, or a role is missing.</exception>
    public async Task RunAsync(string name, IEnumerable<(DatabaseId Database, StoredEntry Row)> moved, CancellationToken cancellationToken)
    {
        if (name.Length == 0 || Encoding.UTF8.GetByteCount(name) > Identifiers.BytesMax || name.Contains('\0', StringComparison.Ordinal))
            throw new ConfigurationException("TargetDatabase", $"'{name}' is not a valid database name. Nothing was restored.");
        if (target.Databases.Find(name, engine.ClusterName) is not null)
        {
            throw new InvalidOperationException(
                $"The cluster has a database {name} already. Drop or rename it, or restore under another name. Nothing was restored.");
        }

        SortedMapEntry[] rows = [.. DatabaseTables.OwnRowsOf(source)];
        RequireRoles(rows);
        long id = await engine.SchemaChanges.Ids.DrawObjectIdsAsync(Math.Max(source.NextId, target.NextId), count: 1, cancellationToken)
            .ConfigureAwait(false);
        DatabaseEntry database = source.Databases.Find(source.Database)! with { Id = DatabaseId.Create(id), Name = name };

        // The rows keep their keys, so the database keeps its home. That of a built-in database need not have been stored.
        if (source.Home != SlotRange.All)
            database = database with { Home = source.Home };
        foreach ((byte[] key, byte[]? value) in rows.Select(static row => new StoredEntry(row.Key, row.Value))
            .Concat(moved.Select(static each => each.Row)).Concat(DescriptionOf(database)))
        {
            store.Put(DatabaseTables.Place(database.Id, key), value);
        }

        CatalogChange change = new(store, target);
        change.SetOwner(database.Id.Oid, source.Security.OwnerOf(source.Database.Oid));
        change.SetAccess(database.Id.Oid, column: 0, source.Security.GrantsOn(source.Database.Oid));
        store.Put(CatalogRows.VersionKey, CatalogRows.OfVersion(store.NextRowId(), id + 1).Value);
    }

    private IEnumerable<StoredEntry> DescriptionOf(DatabaseEntry database)
    {
        yield return DatabaseTables.RowOf(database);
        if (source.Defined.FindComment(new CommentKey("pg_database", source.Database.Oid)) is { } comment)
            yield return ObjectTables.RowOf(new CommentKey("pg_database", database.Id.Oid), comment);
        foreach ((SettingScope scope, string[] settings) in source.Databases.Settings)
        {
            if (scope.Database == source.Database.Oid && (scope.Role == 0 || IsInTarget(source.Security.Get(scope.Role))))
                yield return DatabaseTables.RowOf(scope with { Database = database.Id.Oid }, settings);
        }
    }

    private bool IsInTarget(Role role) => target.Security.Find(role.Oid)?.Name == role.Name;

    private void RequireRoles(SortedMapEntry[] rows)
    {
        // The source also knows the owners of all other databases, which do not matter here.
        CatalogImage own = CatalogBuilder.Apply(
            CatalogImage.Empty, rows.Append(new(CatalogRows.VersionKey, CatalogRows.OfVersion(source.Version, source.NextId).Value)));
        SecurityImage ofDatabase = SecurityImage.Empty.WithObjectsOf(source.Security, [source.Database.Oid]);
        if (source.Security.Roles.FirstOrDefault(role => !IsInTarget(role) && (own.NeedsRole(role.Oid) || ofDatabase.IsNeeded(role.Oid)))
            is { } missing)
        {
            throw new InvalidOperationException(
                $"The database needs the role {missing.Name}, which the cluster does not have with the same OID. Restore the whole backup "
                + "into an empty cluster, and move the database from there with pg_dump. Nothing was restored.");
        }
    }
}
