using ShardForge.Sql.Catalog.Security;

namespace ShardForge.Sql.Session;

/// <summary>Reads the current roles outside any statement, for example at login.</summary>
internal sealed class LoginRoles(SqlEngine engine)
{
    // A service with a role for each tenant asks in every request. Under the catalog lease, that needs no timestamp (R81).
    public async ValueTask<SecurityImage> ReadAsync(CancellationToken cancellationToken) =>
        engine.Catalogs.FindCurrentOfCluster(engine.Client.Context) is { } current ? engine.Catalogs.Of(current, engine.Database).Security
        : (await engine.Catalogs.ReadLatestAsync(engine.Client, cancellationToken).ConfigureAwait(false)).Security;
}
