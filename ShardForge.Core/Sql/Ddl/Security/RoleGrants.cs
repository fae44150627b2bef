using ShardForge.Sql.Catalog.Security;
using ShardForge.Sql.Catalog.Sessions;
using ShardForge.Sql.Rows.CatalogStore;
using ShardForge.Sql.Rows.Tables;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Syntax.Tree;

namespace ShardForge.Sql.Ddl.Security;

/// <summary>Grants and revokes role memberships, by the rules of PostgreSQL 16. Nothing is written before <see cref="Save"/>.</summary>
/// <remarks>
/// Every grant names its grantor, whose admin option on the role leads back to a superuser. If ann has <c>staff</c> with the admin option
/// and grants it to bob, <c>revoke staff from ann</c> fails unless it says CASCADE, and then bob loses it too.
/// </remarks>
internal sealed class RoleGrants(DdlContext context)
{
    private readonly Role _user = context.Evaluation.Server!.User;
    private SecurityImage _security = context.Catalog.Security;

    public bool IsGrantor(Role role) => _security.Members.Any(each => each.Grantor == role.Oid);

    public void Run(Grant grant)
    {
        (MembershipOptions named, MembershipOptions wanted) = ReadOptions(grant.RoleOptions);
        Role? grantor = grant.Grantor is null ? null : GetRole(grant.Grantor);
        Role[] members = [.. grant.Roles.Select(GetRole)];
        if (grant.Columns.Count > 0)
            throw new SqlException(SqlState.InvalidGrant, "column names cannot be included in GRANT/REVOKE ROLE");
        foreach (Role group in grant.Privileges.Select(GetRole))
        {
            foreach (Role member in members)
            {
                if (grant.IsRevoke)
                    Revoke(group, member, ChooseGrantor(group, grantor, "revoke"), named, grant.IsCascade);
                else
                    Add(group, member, ChooseGrantor(group, grantor, "grant"), named, wanted);
            }
        }
    }

    private Role GetRole(string name) => context.Evaluation.Server!.GetRole(name);

    private static (MembershipOptions Named, MembershipOptions Wanted) ReadOptions(IReadOnlyList<OptionItem> options)
    {
        (MembershipOptions named, MembershipOptions wanted) = (MembershipOptions.None, MembershipOptions.None);
        foreach (OptionItem item in options)
        {
            MembershipOptions option = item.Name switch
            {
                "admin" => MembershipOptions.Admin,
                "inherit" => MembershipOptions.Inherit,
                "set" => MembershipOptions.Set,
                _ => throw new SqlException(SqlState.SyntaxError, $"unrecognized role option \"{item.Name}\"", item.Position),
            };
            (named, wanted) = (named | option, item.Value == "false" ? wanted & ~option : wanted | option);
        }

        return (named, wanted);
    }

    /// <summary>Checks that the user may grant or revoke the role, and returns the role to record as the grantor.</summary>
    public Role ChooseGrantor(Role group, Role? named, string verb)
    {
        if (verb == "grant" && group.Oid == Role.DatabaseOwner.Oid)
            throw new SqlException(SqlState.InternalError, $"role \"{group.Name}\" cannot have explicit members");
        if (group.IsSuperuser ? !_user.IsSuperuser : !_security.IsAdminOf(_user, group))
        {
            throw AccessErrors.Denied($"permission denied to {verb} role \"{group.Name}\"",
                group.IsSuperuser ? null : "This takes the ADMIN option on the role.");
        }

        if (named is null)
        {
            return _user.IsSuperuser ? Role.Administrator : _security.Get(_security.FindAdmin(_user, group, MembershipOptions.Inherit)
                ?? throw AccessErrors.Denied($"permission denied to {verb} role \"{group.Name}\"",
                    "The ADMIN option belongs to a role whose privileges the user does not inherit."));
        }

        bool isAdmin = named.Oid == Role.Administrator.Oid || _security.FindAdmin(named, group, MembershipOptions.Inherit) == named.Oid;
        return _security.HasPrivilegesOf(_user, named.Oid) && (isAdmin || verb == "revoke") ? named
            : throw AccessErrors.Denied($"permission denied to {verb} privileges as role \"{named.Name}\"");
    }

    /// <summary>
    /// Grants a membership. Options that are not <paramref name="named"/> keep their values, or get their defaults in a new grant.
    /// </summary>
    public void Add(Role group, Role member, Role grantor, MembershipOptions named = default, MembershipOptions wanted = default)
    {
        if (member.Oid == Role.DatabaseOwner.Oid)
            throw new SqlException(SqlState.InternalError, $"role \"{member.Name}\" cannot be a member of any role");
        if (_security.GroupsOf(group.Oid, MembershipOptions.None).Contains(member.Oid))
            throw new SqlException(SqlState.InvalidGrant, $"role \"{group.Name}\" is a member of role \"{member.Name}\"");
        if (wanted.HasFlag(MembershipOptions.Admin) && grantor.Oid != Role.Administrator.Oid && DependsOn(group, grantor, member))
            throw new SqlException(SqlState.InvalidGrant, "ADMIN option cannot be granted back to your own grantor");
        Membership? old = Find(group, member, grantor);
        MembershipOptions others = old?.Options
            ?? (MembershipOptions.Set | (member.Has(RoleAttributes.Inherit) ? MembershipOptions.Inherit : MembershipOptions.None));
        Membership grant = new(group.Oid, member.Oid, grantor.Oid, (others & ~named) | wanted);
        if (grant == old)
            context.Notice($"role \"{member.Name}\" has already been granted membership {Describe(group, grantor)}");
        _security = _security.WithMembers(_security.Members.Where(each => each != old).Append(grant));
    }

    /// <summary>Whether the grantor would lose its admin option on the group if the member lost its own.</summary>
    private bool DependsOn(Role group, Role grantor, Role member) => member.Oid == Role.Administrator.Oid
        || !WithoutAbandoned(_security.Members.Where(each => each.Role == group.Oid && each.Member != member.Oid))
            .Exists(each => each.Member == grantor.Oid && each.Has(MembershipOptions.Admin));

    /// <summary>Revokes an option, or the whole membership if no option is named.</summary>
    private void Revoke(Role group, Role member, Role grantor, MembershipOptions option, bool isCascade)
    {
        if (Find(group, member, grantor) is not { } old)
        {
            context.Evaluation.Server!.Session.Notices.Add(
                "WARNING", SqlState.Warning, $"role \"{member.Name}\" has not been granted membership {Describe(group, grantor)}");
            return;
        }

        List<Membership> changed = [.. _security.Members.Where(each => each != old)];
        if (option != MembershipOptions.None)
            changed.Add(old with { Options = old.Options & ~option });
        List<Membership> kept = WithoutAbandoned(changed);
        bool IsOfGroup(Membership each) => each.Role == group.Oid;
        if (!isCascade && kept.Count(IsOfGroup) < changed.Count(IsOfGroup))
            throw new SqlException(SqlState.DependentObjectsStillExist, "dependent privileges exist")
            {
                Hint = "Use CASCADE to revoke them too.",
            };
        _security = _security.WithMembers(changed.Where(each => !IsOfGroup(each)).Concat(kept.Where(IsOfGroup)));
    }

    /// <summary>Leaves out the grants whose grantor has no admin option that leads back to a superuser.</summary>
    private static List<Membership> WithoutAbandoned(IEnumerable<Membership> members)
    {
        List<Membership> open = [.. members], kept = [];
        HashSet<(uint Role, uint Admin)> admins = [];
        while (open.FindAll(each => each.Grantor == Role.Administrator.Oid || admins.Contains((each.Role, each.Grantor))) is [_, ..] next)
        {
            kept.AddRange(next);
            open = [.. open.Except(next)];
            admins.UnionWith(next.Where(static each => each.Has(MembershipOptions.Admin)).Select(static each => (each.Role, each.Member)));
        }

        return kept;
    }

    public void RemoveAll(Func<Membership, bool> isRemoved) =>
        _security = _security.WithMembers(_security.Members.Where(each => !isRemoved(each)));

    private Membership? Find(Role group, Role member, Role grantor) =>
        _security.Members.FirstOrDefault(each => (each.Role, each.Member, each.Grantor) == (group.Oid, member.Oid, grantor.Oid));

    private static string Describe(Role group, Role grantor) => $"in role \"{group.Name}\" by role \"{grantor.Name}\"";

    /// <summary>Writes the rows that have changed.</summary>
    /// <param name="altered">A role whose INHERIT attribute changes. Its rows are written too, because rows from older versions would
    /// otherwise follow the attribute.</param>
    public void Save(Role? altered = null)
    {
        IReadOnlyList<Membership> before = context.Catalog.Security.Members, after = _security.Members;
        foreach ((uint role, uint member) in before.Except(after).Concat(after.Except(before))
            .Concat(after.Where(each => each.Member == altered?.Oid)).Select(static each => (each.Role, each.Member)).Distinct())
        {
            Membership[] grants = [.. after.Where(each => each.Role == role && each.Member == member)];
            context.Change.UsedRoles.UnionWith([role, member, .. before.Concat(grants)
                .Where(each => each.Role == role && each.Member == member).Select(static each => each.Grantor)]);
            StoredEntry row = SecurityTables.RowOfMember(role, member, grants);
            context.Store.Put(row.Key, grants.Length > 0 ? row.Value : null);
        }
    }
}
