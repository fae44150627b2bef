using System.Globalization;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Syntax.Tree;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Catalog.Security;

/// <summary>
/// An ACL entry: the privileges that one role has granted to another. <paramref name="Grantable"/> are those with the grant option.
/// </summary>
internal sealed record PrivilegeGrant(uint Grantee, uint Grantor, Privileges Privileges, Privileges Grantable = Privileges.None);

/// <summary>
/// Operations on an object's access control list (ACL). An object without a stored list has the one from <see cref="DefaultOf"/>.
/// </summary>
internal static class AccessList
{
    public static Privileges AllOf(ObjectKind kind) => kind switch
    {
        ObjectKind.Sequence => Privileges.OfSequence,
        ObjectKind.Schema => Privileges.OfSchema,
        ObjectKind.Database => Privileges.OfDatabase,
        ObjectKind.Type or ObjectKind.Domain => Privileges.Usage,
        ObjectKind.Function or ObjectKind.Procedure or ObjectKind.Routine => Privileges.Execute,
        ObjectKind.Column => Privileges.Select | Privileges.Insert | Privileges.Update | Privileges.References,
        _ => Privileges.OfTable,
    };

    /// <summary>Returns the privileges that PUBLIC has on an object by default.</summary>
    public static Privileges OfPublic(NamedObject item) => item.Kind switch
    {
        ObjectKind.Database => Privileges.Connect | Privileges.Temporary,
        ObjectKind.Type or ObjectKind.Domain or ObjectKind.Function or ObjectKind.Procedure => AllOf(item.Kind),
        ObjectKind.Schema when item.Oid is > 0 and < Oids.FirstUserOid => Privileges.Usage,
        _ when item.Relation is { Oid: < Oids.FirstUserOid } && !IsSecret(item.Name) => Privileges.Select,
        _ => Privileges.None,
    };

    /// <summary>Whether a system relation exposes passwords or row values, and so is not readable by PUBLIC.</summary>
    public static bool IsSecret(string relation) => relation is "pg_authid" or "pg_shadow" or "pg_statistic" or "pg_statistic_ext_data";

    public static List<PrivilegeGrant> DefaultOf(NamedObject item, uint owner)
    {
        List<PrivilegeGrant> grants = [new PrivilegeGrant(owner, owner, AllOf(item.Kind))];
        if (OfPublic(item) is var open && open != Privileges.None)
            grants.Insert(item.Kind == ObjectKind.Schema ? 1 : 0, new PrivilegeGrant(Role.Public, owner, open));
        return grants;
    }

    /// <summary>Merges the entries with the same grantee and grantor, and drops the empty ones.</summary>
    public static List<PrivilegeGrant> Merge(IEnumerable<PrivilegeGrant> grants) => [.. grants
        .GroupBy(static grant => (grant.Grantee, grant.Grantor))
        .Select(static same => same.Aggregate(static (one, other) =>
            one with { Privileges = one.Privileges | other.Privileges, Grantable = one.Grantable | other.Grantable }))
        .Where(static grant => grant.Privileges != Privileges.None)];

    /// <summary>Removes the privileges granted by roles whose grant option no longer traces back to the owner.</summary>
    public static List<PrivilegeGrant> WithoutAbandoned(IReadOnlyList<PrivilegeGrant> grants, uint owner,
        IReadOnlyList<PrivilegeGrant> ofWhole)
    {
        Dictionary<uint, Privileges> options = new() { [owner] = ~Privileges.None };
        for (bool hasGrown = true; hasGrown;)
        {
            hasGrown = false;
            foreach (PrivilegeGrant grant in grants.Concat(ofWhole))
            {
                Privileges before = options.GetValueOrDefault(grant.Grantee);
                options[grant.Grantee] = before | (grant.Grantable & options.GetValueOrDefault(grant.Grantor));
                hasGrown |= options[grant.Grantee] != before;
            }
        }

        return Merge(grants.Select(grant => grant with
        {
            Privileges = grant.Privileges & options.GetValueOrDefault(grant.Grantor),
            Grantable = grant.Grantable & options.GetValueOrDefault(grant.Grantor),
        }));
    }

    /// <summary>Formats an ACL as the catalog shows it, for example <c>app=rw/shardforge</c>. PUBLIC has an empty name.</summary>
    public static IReadOnlyList<string>? Write(IReadOnlyList<PrivilegeGrant>? grants, SecurityImage security)
    {
        return grants?.Select(grant =>
            $"{NameOf(grant.Grantee)}={PrivilegeText.ToLetters(grant.Privileges, grant.Grantable)}/{NameOf(grant.Grantor)}").ToArray();

        string NameOf(uint role) => role == Role.Public ? "" : security.Find(role)?.Name is not { } name ? $"{role}"
            : name.All(static letter => char.IsAsciiLetterOrDigit(letter) || letter == '_') ? name
            : $"\"{name.Replace("\"", "\"\"", StringComparison.Ordinal)}\"";
    }

    /// <summary>Parses an item in the form of <see cref="Write"/>. Without a grantor, it is from the first superuser.</summary>
    public static PrivilegeGrant Parse(string item, SecurityImage security)
    {
        (int equals, int slash) = (-1, item.Length);
        bool isQuoted = false;
        for (int at = 0; at < item.Length; at++)
        {
            isQuoted ^= item[at] == '"';
            (equals, slash) = (!isQuoted && item[at] == '=' ? at : equals, !isQuoted && item[at] == '/' ? at : slash);
        }

        if (equals < 0 || slash < equals)
            throw new SqlException(SqlState.InvalidText, $"invalid input syntax for type aclitem: \"{item}\"");
        (Privileges privileges, Privileges grantable) = PrivilegeText.FromLetters(item[(equals + 1)..slash]);
        return new PrivilegeGrant(equals == 0 ? Role.Public : OidOf(item[..equals]),
            slash == item.Length ? Role.Administrator.Oid : OidOf(item[(slash + 1)..]), privileges, grantable);

        uint OidOf(string name) =>
            security.Find(name is ['"', .. var inner, '"'] ? inner.Replace("\"\"", "\"", StringComparison.Ordinal) : name)?.Oid
            ?? (uint.TryParse(name, CultureInfo.InvariantCulture, out uint oid) ? oid
                : throw new SqlException(SqlState.UndefinedObject, $"role \"{name}\" does not exist"));
    }

    public static SqlValue ToValue(IReadOnlyList<PrivilegeGrant>? grants, SecurityImage security) =>
        Write(grants, security) is { } items ? Cell.Array(SqlTypes.AclItem, items.Select(Cell.Text)) : SqlValue.Null;
}
