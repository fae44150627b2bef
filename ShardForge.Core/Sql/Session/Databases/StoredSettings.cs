using ShardForge.Sql.Catalog;
using ShardForge.Sql.Catalog.Security;
using ShardForge.Sql.Catalog.Sessions;
using ShardForge.Sql.Ddl;
using ShardForge.Sql.Rows.CatalogStore;
using ShardForge.Sql.Rows.Tables;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Syntax.Tree;

namespace ShardForge.Sql.Session.Databases;

/// <summary>Changes the settings with which the sessions of a role or a database start (<c>pg_db_role_setting</c>).</summary>
internal sealed class StoredSettings(SqlSession session, DdlContext context)
{
    private readonly Role _user = context.Evaluation.Server!.User;

    /// <summary>Gives a new session its stored settings. As in PostgreSQL, one that is no longer valid only causes a warning.</summary>
    public static void Apply(SqlSession session, CatalogImage catalog)
    {
        foreach (string setting in catalog.Databases.SettingsFor(session.Engine.Database, session.Settings.Login.Oid))
        {
            try
            {
                string name = NameOf(setting);
                SettingAccess.Set(session, name, [setting[(name.Length + 1)..]], isLocal: false, catalog.Security);
            }
            catch (SqlException error)
            {
                session.Notices.Add("WARNING", error.SqlState, error.Message);
            }
        }
    }

    private static string NameOf(string setting) => setting[..setting.IndexOf('=', StringComparison.Ordinal)];

    public void Change(AlterSettings alter, Role? role, DatabaseEntry? database)
    {
        CheckRole(role, isGlobal: role is null && database is null);
        SettingScope scope = new(database?.Id.Oid ?? 0, role?.Oid ?? 0);
        List<string> settings = [.. context.Catalog.Databases.Settings.GetValueOrDefault(scope, [])];
        if (alter.Setting is not { } set)
        {
            settings.RemoveAll(setting => MaySet(NameOf(setting)));
        }
        else
        {
            string name = SessionSettings.ProperName(set.Name);
            IReadOnlyList<string> values = !alter.IsFromCurrent ? SettingAccess.ValuesOf(set)
                : [SettingAccess.Find(session, name) ?? throw SessionSettings.Unknown(name)];
            Check(name, values);
            int at = settings.FindIndex(setting => NameOf(setting) == name);
            if (at >= 0)
                settings.RemoveAt(at);
            if (values.Count > 0)
                settings.Insert(at < 0 ? settings.Count : at, $"{name}={string.Join(", ", values)}");
        }

        context.Change.UsedRoles.Add(scope.Role);
        StoredEntry row = DatabaseTables.RowOf(scope, settings);
        context.Store.Put(row.Key, row.Value);
    }

    private void CheckRole(Role? role, bool isGlobal)
    {
        if (role is not null && role.Name.StartsWith("pg_", StringComparison.Ordinal))
            throw new SqlException(SqlState.ReservedName, $"role name \"{role.Name}\" is reserved");
        if (_user.IsSuperuser)
            return;
        if (isGlobal)
            throw AccessErrors.Denied("permission denied to alter setting",
                "Only roles with the SUPERUSER attribute may alter settings globally.");
        if (role is not null && role.Oid != _user.Oid
            && (role.IsSuperuser || !_user.Has(RoleAttributes.CreateRole) || !context.Catalog.Security.IsAdminOf(_user, role)))
        {
            throw AccessErrors.Denied("permission denied to alter role");
        }
    }

    // Nobody knows what an application does with a setting of its own, so PostgreSQL reserves storing one for superusers.
    private bool MaySet(string name) => _user.IsSuperuser || (!SessionSettings.IsForSuperusers(name) && name != "session_authorization"
        && (!name.Contains('.', StringComparison.Ordinal) || new SessionSettings().Find(name) is not null));

    private void Check(string name, IReadOnlyList<string> values)
    {
        if (name.Contains('=', StringComparison.Ordinal))
            throw new SqlException(SqlState.InvalidName, $"invalid configuration parameter name \"{name}\"");
        if (!MaySet(name))
            throw AccessErrors.Denied($"permission denied to set parameter \"{name}\"");
        if (!SessionSettings.IsIdentity(name))
            new SessionSettings().Set(name, values, isLocal: false);
    }
}
