using ShardForge.Sql.Catalog;
using ShardForge.Sql.Execution;
using ShardForge.Sql.Language;
using ShardForge.Sql.Language.Syntax;
using ShardForge.Sql.Session.Definitions;
using ShardForge.Sql.SystemCatalog;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Security;

/// <summary>Runs CREATE, ALTER and DROP ROLE, GRANT and REVOKE, within the transaction of the statement.</summary>
internal sealed class SecurityRunner(DefinitionContext context)
{
    private readonly SecurityImage _security = context.Catalog.Security;

    private Role User => context.Evaluation.Server!.User;

    public static bool CanRun(Statement statement) => statement is DefineRole or Grant or Drop { Kind: ObjectKind.Role };

    /// <returns>The tag for the client.</returns>
    public string Run(Statement statement)
    {
        string tag = statement switch
        {
            DefineRole role => Define(role),
            Drop drop => DropRoles(drop),
            Grant { Kind: null } grant => GrantRoles(grant),
            _ => GrantPrivileges((Grant)statement),
        };
        context.Change.Finish();
        return tag;
    }

    // ---- roles

    private string Define(DefineRole define)
    {
        Role? old = define.IsNew ? null : context.Evaluation.Server!.GetRole(define.Name);
        if (old is null)
            RequireFree(define.Name);
        else if (old.Name.StartsWith("pg_", StringComparison.Ordinal))
            throw Reserved(old.Name);
        bool isOwnPassword = old == User && define.Options.All(static option => option.Name == "password");
        if (!isOwnPassword)
            RequireRoleAdministrator(define.IsNew ? "create role" : "alter role");
        Role role = old ?? new Role(CatalogObjects.OidOf(context.Change.TakeId()), define.Name);
        foreach (OptionItem option in define.Options)
            role = Apply(role, option);
        if (!User.IsSuperuser && (role.IsSuperuser || old?.IsSuperuser == true))
            throw Denied(define.IsNew ? "must be superuser to create superusers" : "must be superuser to alter superusers");
        Put(SecurityTables.Row(
            SecurityTables.Roles, Cell.Text(role.Name), Cell.Number(role.Oid), Cell.Number((long)role.Attributes),
                Cell.Number(role.ConnectionLimit),
            Cell.Text(role.Password), role.ValidUntil is { } until ? Cell.Number(until) : SqlValue.Null));
        return define.IsNew ? "CREATE ROLE" : "ALTER ROLE";
    }

    private void RequireFree(string name)
    {
        if (name is "public" or "none" or "current_user" or "current_role" or "session_user"
            || name.StartsWith("pg_", StringComparison.Ordinal))
            throw Reserved(name);
        if (_security.Find(name) is not null)
            throw new SqlException(SqlState.DuplicateObject, $"role \"{name}\" already exists");
    }

    private static SqlException Reserved(string name) => new(RuntimeState.ReservedName, $"role name \"{name}\" is reserved");

    /// <summary>Else whoever may create roles could make itself a superuser.</summary>
    private Role GetGroup(string name) => context.Evaluation.Server!.GetRole(name) is var group && User.IsSuperuser
        || (group != Role.DatabaseOwner && !_security.Roles.Any(each => each.IsSuperuser && _security.IsMember(group, each)))
        ? group
        : throw Denied("must be superuser to alter superusers");

    private Role Apply(Role role, OptionItem option)
    {
        switch (option.Name)
        {
            case "in" or "role" or "admin":
                foreach (string name in option.Values)
                {
                    Put(RowOf(option.Name == "in" ? new Membership(GetGroup(name).Oid, role.Oid, HasAdminOption: false)
                        : new Membership(role.Oid, context.Evaluation.Server!.GetRole(name).Oid, option.Name == "admin")));
                }

                return role;
            case "rename":
                if (role.Oid == Role.Administrator.Oid || role.Oid == User.Oid || role.Name == context.Evaluation.SessionUserName)
                    throw new SqlException(SqlState.FeatureNotSupported, "the current user and the administrator cannot be renamed");
                RequireFree(option.Value!);
                Delete(SecurityTables.Row(SecurityTables.Roles, Cell.Text(role.Name), default, default, default, default, default));
                return role with { Name = option.Value! };
            case "nosuperuser" when role.Oid == Role.Administrator.Oid:
                throw new SqlException(SqlState.FeatureNotSupported, "the administrator must remain a superuser");
            case "password":
                string? verifier = string.IsNullOrEmpty(option.Value) ? null
                    : (PasswordVerifier.TryParse(option.Value) ?? PasswordVerifier.Create(option.Value)).ToString();
                return role with { Password = verifier };
            case "connection_limit":
                return role with { ConnectionLimit = (int)SqlTypes.Int4.Format.Parse(option.Value!, context.Evaluation).Integer };
            case "valid_until":
                return role with { ValidUntil = SqlTypes.TimestampTz.Format.Parse(option.Value!, context.Evaluation).Integer };
            default:
                bool isOff = option.Name.StartsWith("no", StringComparison.Ordinal);
                RoleAttributes attribute = (isOff ? option.Name[2..] : option.Name) switch
                {
                    "superuser" => RoleAttributes.Superuser,
                    "createdb" => RoleAttributes.CreateDatabase,
                    "createrole" => RoleAttributes.CreateRole,
                    "inherit" => RoleAttributes.Inherit,
                    "login" => RoleAttributes.Login,
                    "replication" => RoleAttributes.Replication,
                    _ => RoleAttributes.BypassRowSecurity,
                };
                return role with { Attributes = isOff ? role.Attributes & ~attribute : role.Attributes | attribute };
        }
    }

    private string DropRoles(Drop drop)
    {
        RequireRoleAdministrator("drop role");
        foreach (ObjectName name in drop.Names)
        {
            if (_security.Find(name.Name) is not { } role)
            {
                context.Skip(MissingRole(name.Name), drop.IfExists);
                continue;
            }

            if (role == User || role.Name == context.Evaluation.SessionUserName)
                throw new SqlException(RuntimeState.ObjectInUse, "current user cannot be dropped");
            if (role.IsSuperuser && !User.IsSuperuser)
                throw Denied("must be superuser to drop superusers");
            context.Change.Forget(role.Oid);
            if (role.Oid < CatalogObjects.FirstUserOid || _security.IsNeeded(role.Oid))
                throw new SqlException(
                    RuntimeState.StillNeeded, $"role \"{role.Name}\" cannot be dropped because some objects depend on it");
            Delete(SecurityTables.Row(SecurityTables.Roles, Cell.Text(role.Name), default, default, default, default, default));
            foreach (Membership membership in _security.Members.Where(each => each.Role == role.Oid || each.Member == role.Oid))
                Delete(RowOf(membership));
        }

        return "DROP ROLE";
    }

    private string GrantRoles(Grant grant)
    {
        foreach (string groupName in grant.Privileges)
        {
            Role group = GetGroup(groupName);
            bool mayGrant = User.Has(RoleAttributes.Superuser | RoleAttributes.CreateRole)
                || _security.Members.Any(each => each.Role == group.Oid && each.Member == User.Oid && each.HasAdminOption);
            if (!mayGrant)
                throw Denied($"must have admin option on role \"{groupName}\"");
            foreach (string memberName in grant.Roles)
            {
                Role member = context.Evaluation.Server!.GetRole(memberName);
                if (!grant.IsRevoke && _security.IsMember(group with { Attributes = group.Attributes & ~RoleAttributes.Superuser }, member))
                    throw new SqlException(RuntimeState.InvalidGrant, $"role \"{groupName}\" is a member of role \"{memberName}\"");
                Membership? old = _security.Members.FirstOrDefault(each => each.Role == group.Oid && each.Member == member.Oid);
                StoredEntry row = RowOf(
                    new Membership(group.Oid, member.Oid, !grant.IsRevoke && (grant.WithGrantOption || old?.HasAdminOption == true)));
                if (grant.IsRevoke && (old is null || !grant.WithGrantOption))
                    Delete(row);
                else
                    Put(row);
            }
        }

        return grant.IsRevoke ? "REVOKE ROLE" : "GRANT ROLE";
    }

    private static StoredEntry RowOf(Membership membership) => SecurityTables.Row(SecurityTables.Members,
        Cell.Number(membership.Role), Cell.Number(membership.Member), Cell.Flag(membership.HasAdminOption));

    // ---- privileges

    private string GrantPrivileges(Grant grant)
    {
        new GrantRunner(context).Run(grant);
        return grant.IsRevoke ? "REVOKE" : "GRANT";
    }

    // ---- rows and errors

    private void Put(StoredEntry row) => context.Store.Put(row.Key, row.Value);

    private void Delete(StoredEntry row) => context.Store.Put(row.Key, null);

    private void RequireRoleAdministrator(string what)
    {
        if (!User.Has(RoleAttributes.Superuser | RoleAttributes.CreateRole))
            throw Denied($"permission denied to {what}");
    }

    public static SqlException Denied(string message) => new(RuntimeState.InsufficientPrivilege, message);

    public static SqlException MissingRole(string name) => new(SqlState.UndefinedObject, $"role \"{name}\" does not exist");
}
