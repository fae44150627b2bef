using ShardForge.Sql.Catalog;
using ShardForge.Sql.Catalog.Security;
using ShardForge.Sql.Catalog.Sessions;
using ShardForge.Sql.Rows.CatalogStore;
using ShardForge.Sql.Rows.Tables;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Syntax.Tree;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Ddl.Security;

/// <summary>Runs CREATE, ALTER and DROP ROLE, GRANT and REVOKE, inside the session's transaction.</summary>
/// <remarks>
/// CREATEROLE works as in PostgreSQL 16. It applies only to roles on which the user has the admin option, which the user gets on each role
/// that it creates. The user cannot give a role an attribute that it lacks itself.
/// </remarks>
internal sealed class SecurityRunner(DdlContext context)
{
    private const RoleAttributes OnlyFromHolders =
        RoleAttributes.Superuser | RoleAttributes.CreateDatabase | RoleAttributes.Replication | RoleAttributes.BypassRowSecurity;

    private static readonly string[] s_guardedAttributes = ["superuser", "createrole", "createdb", "replication", "bypassrls"];

    private readonly SecurityImage _security = context.Catalog.Security;
    private readonly ServerView _server = context.Evaluation.Server!;
    private readonly RoleGrants _grants = new(context);

    private Role User => _server.User;

    public static bool CanRun(Statement statement) => statement is DefineRole or Grant or Drop { Kind: ObjectKind.Role };

    /// <returns>The command tag for the client.</returns>
    public async ValueTask<string> RunAsync(Statement statement)
    {
        string tag = statement switch
        {
            DefineRole { IsNew: true } role => Create(role),
            DefineRole role => Alter(role),
            Drop drop => DropRoles(drop),
            _ => RunGrant((Grant)statement),
        };
        context.Change.Finish();
        return tag;
    }

    private string RunGrant(Grant grant)
    {
        if (grant.Kind is not null)
        {
            new GrantRunner(context).Run(grant);
            return grant.IsRevoke ? "REVOKE" : "GRANT";
        }

        _grants.Run(grant);
        _grants.Save();
        return grant.IsAlterGroup ? "ALTER ROLE" : grant.IsRevoke ? "REVOKE ROLE" : "GRANT ROLE";
    }

    private string Create(DefineRole define)
    {
        Role role = Apply(new Role(Oids.Of(context.Change.TakeId()), define.Name), define.Options);
        Require("create", RoleAttributes.CreateRole | (role.Attributes & OnlyFromHolders));
        RequireFree(role.Name);
        Put(role);
        foreach (Role group in Named("in"))
            _grants.Add(group, role, _grants.ChooseGrantor(group, named: null, "grant"));
        if (!User.IsSuperuser)
            GrantToCreator(role);
        Role grantor = User.IsSuperuser ? Role.Administrator : User;
        foreach (Role member in Named("role"))
            _grants.Add(role, member, grantor);
        foreach (Role member in Named("admin"))
            _grants.Add(role, member, grantor, MembershipOptions.Admin, MembershipOptions.Admin);
        _grants.Save();
        return "CREATE ROLE";

        IEnumerable<Role> Named(string clause) => define.Options.Where(option => option.Name == clause)
            .SelectMany(static option => option.Values).Select(name => name == role.Name ? role : _server.GetRole(name));
    }

    /// <summary>
    /// Gives the creator the admin option on the new role, and its privileges only if <c>createrole_self_grant</c> says so.
    /// </summary>
    private void GrantToCreator(Role role)
    {
        const MembershipOptions All = MembershipOptions.Admin | MembershipOptions.Inherit | MembershipOptions.Set;
        _grants.Add(role, User, Role.Administrator, All, MembershipOptions.Admin);
        MembershipOptions own = SettingParser.SplitNames(_server.Session.Settings.Get("createrole_self_grant")).Aggregate(
            MembershipOptions.None, static (sum, word) => sum | Enum.Parse<MembershipOptions>(word, ignoreCase: true));
        if (own != MembershipOptions.None)
            _grants.Add(role, User, User, All, own);
    }

    private string Alter(DefineRole define)
    {
        Role old = _server.GetRole(define.Name);
        if (old.Name.StartsWith("pg_", StringComparison.Ordinal))
            throw Reserved(old.Name);
        Role role = Apply(old, define.Options);
        if (old.Oid != User.Oid || define.Options.Any(static option => option.Name != "password"))
        {
            RoleAttributes named = define.Options.Aggregate(RoleAttributes.None, static (sum, option) => sum | AttributeOf(option.Name));
            RequireAdmin(role.Name == old.Name ? "alter" : "rename", old, named & OnlyFromHolders);
        }

        if (old.Oid == Role.Administrator.Oid && !role.IsSuperuser)
            throw new SqlException(SqlState.FeatureNotSupported, "the administrator must remain a superuser");
        if (role.Name != old.Name)
            Delete(old);
        Put(role);
        if (role.Has(RoleAttributes.Inherit) != old.Has(RoleAttributes.Inherit))
            _grants.Save(altered: role);
        return "ALTER ROLE";
    }

    private void RequireFree(string name)
    {
        if (name is "public" or "none" or "current_user" or "current_role" or "session_user"
            || name.StartsWith("pg_", StringComparison.Ordinal))
            throw Reserved(name);
        if (_security.Find(name) is not null)
            throw new SqlException(SqlState.DuplicateObject, $"role \"{name}\" already exists");
    }

    private static SqlException Reserved(string name) => new(SqlState.ReservedName, $"role name \"{name}\" is reserved");

    private Role Apply(Role role, IReadOnlyList<OptionItem> options)
    {
        HashSet<string> seen = [];
        foreach (OptionItem option in options)
        {
            if (!seen.Add(option.Name.StartsWith("no", StringComparison.Ordinal) ? option.Name[2..] : option.Name))
                throw new SqlException(SqlState.SyntaxError, "conflicting or redundant options", option.Position);
            role = Apply(role, option);
        }

        return role;
    }

    private Role Apply(Role role, OptionItem option)
    {
        switch (option.Name)
        {
            case "rename":
                if (role.Oid == Role.Administrator.Oid || IsOfSession(role))
                    throw new SqlException(SqlState.FeatureNotSupported, "the current user and the administrator cannot be renamed");
                RequireFree(option.Value!);
                return role with { Name = option.Value! };
            case "password":
                return role with { Password = ToVerifier(option.Value) };
            case "connection_limit":
                int limit = (int)SqlTypes.Int4.Format.Parse(option.Value!, context.Evaluation).Integer;
                return limit >= -1 ? role with { ConnectionLimit = limit }
                    : throw new SqlException(SqlState.InvalidParameterValue, $"invalid connection limit: {limit}");
            case "valid_until":
                return role with { ValidUntil = SqlTypes.TimestampTz.Format.Parse(option.Value!, context.Evaluation).Integer };
            default:
                RoleAttributes attribute = AttributeOf(option.Name);
                bool isOff = option.Name.StartsWith("no", StringComparison.Ordinal);
                return role with { Attributes = isOff ? role.Attributes & ~attribute : role.Attributes | attribute };
        }
    }

    private static RoleAttributes AttributeOf(string option) => option switch
    {
        "superuser" or "nosuperuser" => RoleAttributes.Superuser,
        "createdb" or "nocreatedb" => RoleAttributes.CreateDatabase,
        "createrole" or "nocreaterole" => RoleAttributes.CreateRole,
        "inherit" or "noinherit" => RoleAttributes.Inherit,
        "login" or "nologin" => RoleAttributes.Login,
        "replication" or "noreplication" => RoleAttributes.Replication,
        "bypassrls" or "nobypassrls" => RoleAttributes.BypassRowSecurity,
        _ => RoleAttributes.None,
    };

    private string? ToVerifier(string? password)
    {
        if (password is "")
            context.Notice("empty string is not a valid password, clearing password");
        if (string.IsNullOrEmpty(password))
            return null;

        // PostgreSQL treats this form as an MD5 hash. Using it as a password would lock the user out and admit anyone who saw the hash.
        if (password is ['m', 'd', '5', .. { Length: 32 } hash] && hash.All(char.IsAsciiHexDigitLower))
        {
            throw new SqlException(SqlState.FeatureNotSupported, "MD5-encrypted passwords are not supported")
            {
                Hint = "Give the password itself, or its SCRAM-SHA-256 verifier.",
            };
        }

        return (PasswordVerifier.TryParse(password) ?? PasswordVerifier.Create(password)).ToString();
    }

    private string DropRoles(Drop drop)
    {
        Require("drop", RoleAttributes.CreateRole);
        List<Role> dropped = [];
        foreach (ObjectName name in drop.Names)
        {
            if (_security.Find(name.Name) is not { } role)
            {
                context.Skip(AccessErrors.MissingRole(name.Name), drop.IfExists);
                continue;
            }

            if (IsOfSession(role))
                throw new SqlException(SqlState.ObjectInUse, "current user cannot be dropped");
            RequireAdmin("drop", role, RoleAttributes.None);
            _grants.RemoveAll(each => each.Role == role.Oid || each.Member == role.Oid);
            dropped.Add(role);
        }

        foreach (Role role in dropped)
        {
            if (role.Oid < Oids.FirstUserOid || _grants.IsGrantor(role)
                || context.Schema.Session.Engine.Catalogs.AllOf(context.Catalog).Any(each => each.NeedsRole(role.Oid)))
                throw new SqlException(
                    SqlState.DependentObjectsStillExist, $"role \"{role.Name}\" cannot be dropped because some objects depend on it");
            context.Store.WriteDerived(ObjectTables.RowOf(new CommentKey("pg_authid", role.Oid), text: null).Key, value: null);
            foreach (SettingScope scope in context.Catalog.Databases.Settings.Keys.Where(each => each.Role == role.Oid))
                context.Store.Put(DatabaseTables.RowOf(scope, []).Key, null);
            Delete(role);
        }

        _grants.Save();
        return "DROP ROLE";
    }

    private bool IsOfSession(Role role) => role.Oid == User.Oid || role.Oid == _server.SessionUser.Oid;

    // ---- rows and errors

    private static StoredEntry RowOf(Role role) => SecurityTables.Row(
        SecurityTables.Roles, Cell.Text(role.Name), Cell.Number(role.Oid), Cell.Number((long)role.Attributes),
        Cell.Number(role.ConnectionLimit), Cell.Text(role.Password), role.ValidUntil is { } until ? Cell.Number(until) : SqlValue.Null);

    private void Put(Role role)
    {
        context.Change.NewNames.Add(("", role.Name));
        context.Change.UsedRoles.Add(role.Oid);
        StoredEntry row = RowOf(role);
        context.Store.Put(row.Key, row.Value);
    }

    private void Delete(Role role) => context.Store.Put(RowOf(role).Key, null);

    private void Require(string verb, RoleAttributes attributes)
    {
        if (!User.IsSuperuser && (attributes & ~User.Attributes) is not RoleAttributes.None and var missing)
            throw AccessErrors.Denied($"permission denied to {verb} role", $"The current user lacks these attributes: {NamesOf(missing)}.");
    }

    private static string NamesOf(RoleAttributes attributes) =>
        string.Join(", ", s_guardedAttributes.Where(name => attributes.HasFlag(AttributeOf(name)))).ToUpperInvariant();

    private void RequireAdmin(string verb, Role role, RoleAttributes attributes)
    {
        Require(verb, attributes | RoleAttributes.CreateRole | (role.Attributes & RoleAttributes.Superuser));
        if (!_security.IsAdminOf(User, role))
            throw AccessErrors.Denied(
                $"permission denied to {verb} role", $"The current user lacks the ADMIN option on role \"{role.Name}\".");
    }
}
