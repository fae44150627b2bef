using ShardForge.Sql.Session;

namespace ShardForge.Sql.Security;

/// <summary>Finds roles outside of a statement.</summary>
internal sealed class LoginRoles(SqlEngine engine)
{
    public async ValueTask<SecurityImage> ReadAsync(CancellationToken cancellationToken) =>
        (await engine.Catalogs.ReadLatestAsync(engine.Client, cancellationToken).ConfigureAwait(false)).Security;
}
