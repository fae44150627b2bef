using ShardForge.Sql.Catalog;
using ShardForge.Sql.Session;
using ShardForge.Transactions;

namespace ShardForge.Sql.Security;

/// <summary>Finds roles outside of a statement.</summary>
internal sealed class LoginRoles(SqlEngine engine)
{
    public async ValueTask<SecurityImage> ReadAsync(CancellationToken cancellationToken)
    {
        ClientTransaction transaction = await engine.Client.BeginTransactionAsync(options: null, cancellationToken).ConfigureAwait(false);
        try
        {
            CatalogImage catalog = await engine.Catalogs.ReadAsync(
                new SnapshotStore(transaction, default), cancellationToken).ConfigureAwait(false);
            return catalog.Security;
        }
        finally
        {
            transaction.Rollback();
        }
    }
}
