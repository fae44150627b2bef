using ShardForge.Sql.Language;
using ShardForge.Sql.Session;

namespace ShardForge.Sql.Security;

/// <summary>SET ROLE and SET SESSION AUTHORIZATION: a session acts as somebody else.</summary>
internal static class SessionRole
{
    public static bool IsMeant(string setting, IReadOnlyList<string> values) =>
        setting is "role" or "session_authorization" && values.Count > 0;

    public static async ValueTask<SecurityImage> ReadRolesAsync(SqlSession session, CancellationToken cancellationToken) =>
        session.Transaction is { IsUsed: true, Store: { } store }
            ? (await session.Engine.Catalogs.ReadAsync(store, cancellationToken).ConfigureAwait(false)).Security
            : await new LoginRoles(session.Engine).ReadAsync(cancellationToken).ConfigureAwait(false);

    /// <exception cref="SqlException">22023: there is no such role; 42501: the one who has logged in may not act as that role.</exception>
    public static void Check(SqlSession session, string setting, string name, SecurityImage security)
    {
        if (setting == "role" && name == SessionSettings.NoRole)
            return;
        Role wanted = security.Find(name) ?? throw new SqlException(SqlState.InvalidParameterValue, $"role \"{name}\" does not exist");
        Role login = security.Find(setting == "role" ? session.Settings.Get("session_authorization") : session.Settings.Login)
            ?? throw SecurityRunner.MissingRole(session.Settings.Login);
        bool isAllowed = setting == "role" ? security.IsMember(login, wanted) : login.IsSuperuser || login == wanted;
        if (!isAllowed)
            throw SecurityRunner.Denied($"permission denied to set {setting.Replace('_', ' ')} \"{name}\"");
    }
}
