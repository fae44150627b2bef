using System.Collections.Concurrent;
using System.Collections.Immutable;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Syntax.Tree;

namespace ShardForge.Sql.Catalog.Security;

/// <summary>An immutable snapshot of the roles, owners and privileges in one catalog version, with the queries on them.</summary>
internal sealed record SecurityImage
{
    private static readonly ImmutableSortedDictionary<int, IReadOnlyList<PrivilegeGrant>> s_noGrants =
        ImmutableSortedDictionary<int, IReadOnlyList<PrivilegeGrant>>.Empty;

    /// <summary>The image of a new database, which has only the predefined roles.</summary>
    public static SecurityImage Empty { get; } = new();

    /// <summary>The ACL of each object and column. Column 0 stands for the whole object.</summary>
    public IEnumerable<KeyValuePair<(uint Oid, int Column), IReadOnlyList<PrivilegeGrant>>> Grants =>
        CatalogDependencies.NoteAll(GrantsByOid)
            .SelectMany(static each => each.Value, static (each, column) => KeyValuePair.Create((each.Key, column.Key), column.Value));

    public Dictionary<DefaultAccessKey, IReadOnlyList<PrivilegeGrant>> Defaults { get; private init; } = [];

    public IReadOnlyCollection<Role> Roles => Graph.ByName.Values;

    public IReadOnlyList<Membership> Members => Graph.Members;

    private RoleGraph Graph { get; init; } = new([], [], Role.Administrator.Oid);

    private ImmutableDictionary<uint, uint> Owners { get; init; } = ImmutableDictionary<uint, uint>.Empty;

    private ImmutableSortedDictionary<uint, ImmutableSortedDictionary<int, IReadOnlyList<PrivilegeGrant>>> GrantsByOid { get; init; } =
        ImmutableSortedDictionary<uint, ImmutableSortedDictionary<int, IReadOnlyList<PrivilegeGrant>>>.Empty;

    public Role? Find(string name) => Graph.ByName.GetValueOrDefault(name);

    public Role? Find(uint oid) => Graph.ByOid.GetValueOrDefault(oid);

    /// <exception cref="SqlException">42704: the role was dropped.</exception>
    public Role Get(uint oid) => Find(oid) ?? throw new SqlException(SqlState.UndefinedObject, $"invalid role OID: {oid}");

    /// <summary>Returns a role's current definition. A dropped role has no name, and only the privileges of PUBLIC.</summary>
    public Role Current(Role role) => Find(role.Oid) ?? new Role(role.Oid, "") { Attributes = RoleAttributes.None };

    /// <summary>Returns the stored ACLs of an object and its columns, by column id.</summary>
    public ImmutableSortedDictionary<int, IReadOnlyList<PrivilegeGrant>> ColumnGrantsOn(uint oid)
    {
        CatalogDependencies.Note(CatalogLookupKind.Privileges, oid);
        return GrantsByOid.GetValueOrDefault(oid, s_noGrants);
    }

    /// <returns>The stored ACL, or null if the default applies because nothing was granted or revoked.</returns>
    public IReadOnlyList<PrivilegeGrant>? GrantsOn(uint oid, int column = 0) => ColumnGrantsOn(oid).GetValueOrDefault(column);

    /// <summary>Whether the role owns an object or is the grantor or grantee of a privilege, so that it cannot be dropped.</summary>
    public bool IsNeeded(uint role) => Owners.ContainsValue(role) || Defaults.Keys.Any(key => key.Owner == role)
        || Grants.Select(static each => each.Value).Concat(Defaults.Values)
            .Any(grants => grants.Any(grant => grant.Grantee == role || grant.Grantor == role));

    public uint OwnerOf(uint oid)
    {
        CatalogDependencies.Note(CatalogLookupKind.Privileges, oid);
        return Owners.GetValueOrDefault(oid, (oid == CatalogObjects.PublicOid ? Role.DatabaseOwner : Role.Administrator).Oid);
    }

    public Role GetOwner(uint oid) => Find(OwnerOf(oid)) ?? new Role(OwnerOf(oid), "");

    // ---- membership and privilege queries

    /// <summary>Whether any chain of grants leads from the role to the group, whatever their options.</summary>
    public bool IsMember(Role role, Role group) => role.IsSuperuser || Reach(role.Oid, MembershipOptions.None).Contains(group.Oid);

    public bool CanSetRole(Role role, Role group) => role.IsSuperuser || Reach(role.Oid, MembershipOptions.Set).Contains(group.Oid);

    public bool HasPrivilegesOf(Role role, uint group) => role.IsSuperuser || IdentitiesOf(role).Contains(group);

    /// <summary>Whether the role has the admin option on the group. No role has it on itself.</summary>
    public bool IsAdminOf(Role role, Role group) =>
        role.IsSuperuser || (role.Oid != group.Oid && Graph.Admins[group.Oid].Any(Reach(role.Oid, MembershipOptions.None).Contains));

    /// <summary>
    /// Returns the nearest role that has the admin option on the group, or null. The candidates are the role itself and the roles that it
    /// belongs to through grants with the given options.
    /// </summary>
    public uint? FindAdmin(Role role, Role group, MembershipOptions through) =>
        GroupsOf(role.Oid, through).Intersect(Graph.Admins[group.Oid]).Cast<uint?>().FirstOrDefault();

    /// <summary>Whether the role has the privileges of the object's owner, as a superuser always does.</summary>
    public bool Owns(Role role, uint oid) => HasPrivilegesOf(role, OwnerOf(oid));

    /// <summary>Whether the role has any of the privileges on the whole object, or on the column with the id.</summary>
    public bool May(Role role, NamedObject item, Privileges anyOf, int column = 0) =>
        role.IsSuperuser || (HeldBy(role, item, column).Privileges & anyOf) != Privileges.None;

    public bool MayAnyColumn(Role role, NamedObject relation, Privileges anyOf) =>
        May(role, relation, anyOf) || relation.Relation!.Columns.Any(column => May(role, relation, anyOf, column.Id));

    public (Privileges Privileges, Privileges Grantable) HeldBy(Role role, NamedObject item, int column)
    {
        IReadOnlySet<uint> identities = IdentitiesOf(role);
        Privileges held = role.IsSuperuser ? AccessList.AllOf(item.Kind) : Privileges.None;
        Privileges grantable = Owns(role, item.Oid) ? AccessList.AllOf(item.Kind) : Privileges.None;
        foreach (PrivilegeGrant grant in (GrantsOn(item.Oid) ?? AccessList.DefaultOf(item, OwnerOf(item.Oid)))
            .Concat(GrantsOn(item.Oid, column) ?? []))
        {
            if (identities.Contains(grant.Grantee))
                (held, grantable) = (held | grant.Privileges, grantable | grant.Grantable);
        }

        if (identities.Contains(Role.Reader.Oid))
            held |= item.Kind == ObjectKind.Schema ? Privileges.Usage : Privileges.Select;
        if (identities.Contains(Role.Writer.Oid))
            held |= item.Kind == ObjectKind.Schema ? Privileges.Usage : Privileges.Insert | Privileges.Update | Privileges.Delete;
        return (held, grantable);
    }

    /// <summary>
    /// Returns the roles whose privileges a role has without SET ROLE: itself, PUBLIC, and the roles that it inherits from.
    /// </summary>
    public IReadOnlySet<uint> IdentitiesOf(Role role)
    {
        if (Graph.Identities.TryGetValue(role.Oid, out HashSet<uint>? known))
            return known;
        HashSet<uint> found = [Role.Public, .. GroupsOf(role.Oid, MembershipOptions.Inherit)];
        return Find(role.Oid) is null ? found : Graph.Identities[role.Oid] = found;
    }

    /// <summary>Returns the role and the groups that it reaches through grants with the given options, nearest first.</summary>
    public List<uint> GroupsOf(uint role, MembershipOptions through)
    {
        List<uint> found = [role];
        HashSet<uint> seen = [role];
        for (int i = 0; i < found.Count; i++)
        {
            if (found[i] == Graph.DatabaseOwner && seen.Add(Role.DatabaseOwner.Oid))
                found.Add(Role.DatabaseOwner.Oid);
            foreach (Membership membership in Graph.ByMember[found[i]])
            {
                if (membership.Has(through) && seen.Add(membership.Role))
                    found.Add(membership.Role);
            }
        }

        return found;
    }

    /// <summary>Returns <see cref="GroupsOf"/> as a set, which is computed once for each version of the roles.</summary>
    private HashSet<uint> Reach(uint role, MembershipOptions through) =>
        Graph.Reached.TryGetValue((role, through), out HashSet<uint>? known) ? known : Find(role) is null ? [role]
        : Graph.Reached.GetOrAdd((role, through), static (key, image) => [.. image.GroupsOf(key.Role, key.Through)], this);

    public bool HasRolesOf(SecurityImage other) => Graph == other.Graph;

    // ---- the next version, in which null stands for the default

    public SecurityImage WithRoles(IEnumerable<Role> roles, IEnumerable<Membership> members) =>
        this with { Graph = new(roles, members, Graph.DatabaseOwner) };

    /// <summary>Returns a copy in which a role is the implicit member of <c>pg_database_owner</c>.</summary>
    public SecurityImage WithDatabaseOwner(uint role) =>
        role == Graph.DatabaseOwner ? this : this with { Graph = new(Roles, Members, role) };

    /// <summary>Returns a copy with other memberships, for a statement that makes several grants.</summary>
    public SecurityImage WithMembers(IEnumerable<Membership> members) => WithRoles(Roles, members);

    public SecurityImage WithDefaults(Dictionary<DefaultAccessKey, IReadOnlyList<PrivilegeGrant>> defaults) =>
        this with { Defaults = defaults };

    public SecurityImage WithOwner(uint oid, uint? owner) =>
        this with { Owners = owner is { } role ? Owners.SetItem(oid, role) : Owners.Remove(oid) };

    public SecurityImage WithGrants(uint oid, int column, IReadOnlyList<PrivilegeGrant>? grants) => this with
    {
        GrantsByOid = (grants is null ? ColumnGrantsOn(oid).Remove(column) : ColumnGrantsOn(oid).SetItem(column, grants))
            is { Count: > 0 } left ? GrantsByOid.SetItem(oid, left) : GrantsByOid.Remove(oid),
    };

    /// <summary>Returns a copy that also has the owners and privileges of the given objects from another image.</summary>
    public SecurityImage WithObjectsOf(SecurityImage other, IEnumerable<uint> objects) => objects.Aggregate(this, (image, oid) => image with
    {
        Owners = image.Owners.SetItem(oid, other.OwnerOf(oid)),
        GrantsByOid = image.GrantsByOid.SetItem(oid, other.ColumnGrantsOn(oid)),
    });

    /// <summary>The roles and their memberships, which versions share until one of them changes.</summary>
    private sealed class RoleGraph
    {
        public RoleGraph(IEnumerable<Role> roles, IEnumerable<Membership> members, uint databaseOwner)
        {
            DatabaseOwner = databaseOwner;
            ByName = Role.BuiltIn.ToDictionary(static role => role.Name, StringComparer.Ordinal);
            foreach (Role role in roles)
                ByName[role.Name] = role;
            ByOid = ByName.Values.ToDictionary(static role => role.Oid);
            Members = [.. members];
        }

        public Dictionary<string, Role> ByName { get; }

        public Dictionary<uint, Role> ByOid { get; }

        public Membership[] Members { get; }

        public uint DatabaseOwner { get; }

        public ILookup<uint, Membership> ByMember => field ??= Members.ToLookup(static each => each.Member);

        /// <summary>The members that have the admin option on each role.</summary>
        public ILookup<uint, uint> Admins => field ??=
            Members.Where(static each => each.Has(MembershipOptions.Admin)).ToLookup(static each => each.Role, static each => each.Member);

        public ConcurrentDictionary<uint, HashSet<uint>> Identities { get; } = new();

        public ConcurrentDictionary<(uint Role, MembershipOptions Through), HashSet<uint>> Reached { get; } = new();
    }
}
