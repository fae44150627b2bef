using ShardForge.Sql.Catalog.Security;

namespace ShardForge.Sql.Session;

/// <summary>Reads the current roles outside any statement, for example at login.</summary>
internal sealed class LoginRoles(SqlEngine engine)
{
    public async ValueTask<SecurityImage> ReadAsync(CancellationToken cancellationToken) =>
        (await engine.Catalogs.ReadLatestAsync(engine.Client, cancellationToken).ConfigureAwait(false)).Security;
}
