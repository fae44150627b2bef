using ShardForge.Sql.Catalog.Security;
using ShardForge.Sql.Catalog.Sessions;
using ShardForge.Sql.Syntax;

namespace ShardForge.Sql.Session;

/// <summary>Runs SET ROLE and SET SESSION AUTHORIZATION, which change the role that a session acts as.</summary>
internal static class SessionRole
{
    public static async ValueTask<SecurityImage> ReadRolesAsync(SqlSession session, CancellationToken cancellationToken)
    {
        if (session.Transaction.Store is not { } store || !store.Transaction.Writes.Contains(session.Engine.Catalogs.VersionKey))
            return await session.Engine.Roles.ReadAsync(cancellationToken).ConfigureAwait(false);

        // The catalog is read through the transaction and at the present time. That includes both the roles that the transaction has
        // created and the changes that others have committed since its last statement.
        if (store.Schema is { } schema)
            await schema.SettleAsync(cancellationToken).ConfigureAwait(false);
        await store.RefreshCatalogAsync(cancellationToken).ConfigureAwait(false);
        return (await session.Engine.Catalogs.ReadAsync(store, cancellationToken).ConfigureAwait(false)).Security;
    }

    /// <summary>A null <paramref name="name"/> resets the setting, for which <paramref name="security"/> is not needed.</summary>
    /// <exception cref="SqlException">22023: there is no such role; 42501: the session may not act as that role.</exception>
    public static void Set(SessionSettings settings, string setting, string? name, bool isLocal, SecurityImage? security)
    {
        if (setting == "role")
        {
            Role? role = name is null ? settings.DefaultIdentity.SetRole : name == SessionSettings.NoRole ? null : Find(name);
            if (name is not null && role is not null && !security!.CanSetRole(security.Current(settings.Identity.SessionUser), role))
                throw AccessErrors.Denied($"permission denied to set role \"{name}\"");
            settings.SetIdentity(identity => identity with { SetRole = role }, isLocal);
            return;
        }

        Role user = name is null ? settings.Login : Find(name);
        if (user.Oid != settings.Login.Oid && !security!.Current(settings.Login).IsSuperuser)
            throw AccessErrors.Denied($"permission denied to set session authorization \"{name}\"");
        settings.SetIdentity(_ => new SessionIdentity(user), isLocal);

        Role Find(string wanted) =>
            security!.Find(wanted) ?? throw new SqlException(SqlState.InvalidParameterValue, $"role \"{wanted}\" does not exist");
    }
}
