using ShardForge.Sql.Catalog.Security;
using ShardForge.Sql.Catalog.Sessions;
using ShardForge.Sql.Rows.Transactions;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Syntax.Tree;

namespace ShardForge.Sql.Session;

/// <summary>
/// The single entry point for reading and changing settings. SET, <c>set_config</c> and startup parameters all use it, so that none of them
/// bypasses the role checks.
/// </summary>
internal static class SettingAccess
{
    public static string? Find(SqlSession session, string name)
    {
        string key = name.ToLowerInvariant();
        if (!IsMode(key))
            return session.Settings.Find(key);
        SessionTransaction transaction = session.Transaction;
        return transaction.Status == TransactionStatus.Idle ? session.Settings.Find($"default_{key}")
            : key == "transaction_isolation" ? SettingParser.NameOf(transaction.Level)
            : SettingParser.NameOf(key == "transaction_read_only" ? transaction.IsReadOnly : transaction.IsDeferrable);
    }

    /// <summary>Whether the client is <c>pg_dump</c> or <c>pg_restore</c>, by its name or by how the former sets up a session.</summary>
    /// <remarks>They turn off every timeout that they know of. <c>transaction_timeout</c> would be the next one, but PostgreSQL 16, which a
    /// node claims to be, lacks it. Claiming 17 would make all drivers send the SQL and the catalog queries of that version.</remarks>
    private static bool IsDumpTool(SessionSettings settings) => settings.Find("application_name") is "pg_dump" or "pg_restore"
        || (settings.Find("synchronize_seqscans") == "off" && settings.Find("search_path") is "" or "\"\"");

    private static bool IsMode(string key) => key is "transaction_isolation" or "transaction_read_only" or "transaction_deferrable";

    /// <summary>
    /// Returns the values of a SET statement. Those of <c>search_path</c> are quoted, because each is one name whatever it contains.
    /// </summary>
    public static IReadOnlyList<string> ValuesOf(SetVariable set) =>
        set.Name == "search_path" ? [.. set.Values.Select(Identifiers.Quote)] : set.Values;

    public static async ValueTask SetAsync(
        SqlSession session, string name, IReadOnlyList<string> values, bool isLocal, CancellationToken cancellationToken)
    {
        // The role is looked up again, because it may have ceased to be a superuser since the login.
        if (session.Settings.Identity.CurrentUser is var user && user.Oid != Role.Administrator.Oid
            && SessionSettings.IsForSuperusers(name.ToLowerInvariant()))
        {
            SecurityImage roles = await SessionRole.ReadRolesAsync(session, cancellationToken).ConfigureAwait(false);
            SessionSettings.RequireMaySet(roles.Current(user), name);
        }

        SecurityImage? security = values.Count > 0 && SessionSettings.IsIdentity(name.ToLowerInvariant())
            ? await SessionRole.ReadRolesAsync(session, cancellationToken).ConfigureAwait(false) : null;
        Set(session, name, values, isLocal, security);
    }

    /// <summary>
    /// Sets a parameter. Empty <paramref name="values"/> reset it to the default, for which <paramref name="security"/> is not needed.
    /// </summary>
    public static void Set(SqlSession session, string name, IReadOnlyList<string> values, bool isLocal, SecurityImage? security = null)
    {
        string key = name.ToLowerInvariant();
        if (SessionSettings.IsIdentity(key))
        {
            SessionRole.Set(session.Settings, key, values.Count == 0 ? null : string.Join(", ", values), isLocal, security);
            return;
        }

        if (SessionSettings.IsFixedAtStart(key) && session.Audit.IsConnected)
            throw new SqlException(SqlState.CannotChangeParameter, $"parameter \"{key}\" cannot be set after connection start");
        if (!IsMode(key))
        {
            session.Settings.Set(name, values, isLocal);
            if (key == "idle_in_transaction_session_timeout" && values is ["0"] && IsDumpTool(session.Settings))
                session.Settings.Set("transaction_timeout", values, isLocal);
            return;
        }

        string value = SettingParser.Normalize(key, values.Count == 0 ? session.Settings.Get($"default_{key}") : values[0]);
        if (session.Transaction.Status == TransactionStatus.Idle)
            return;
        session.Transaction.SetModes(key == "transaction_isolation"
            ? new TransactionModes(0, SettingParser.LevelOf(value), IsReadOnly: null, IsDeferrable: null)
            : key == "transaction_read_only" ? new TransactionModes(0, Isolation: null, value == "on", IsDeferrable: null)
            : new TransactionModes(0, Isolation: null, IsReadOnly: null, value == "on"));
    }

    public static void SetDefaultModes(SessionSettings settings, TransactionModes modes)
    {
        if (modes.Isolation is { } level)
            settings.Set("default_transaction_isolation", [SettingParser.NameOf(level)], isLocal: false);
        if (modes.IsReadOnly is { } isReadOnly)
            settings.Set("default_transaction_read_only", [SettingParser.NameOf(isReadOnly)], isLocal: false);
        if (modes.IsDeferrable is { } isDeferrable)
            settings.Set("default_transaction_deferrable", [SettingParser.NameOf(isDeferrable)], isLocal: false);
    }
}
