using ShardForge.Sql.Binder;
using ShardForge.Sql.Catalog;
using ShardForge.Sql.Catalog.Security;
using ShardForge.Sql.Catalog.Sessions;
using ShardForge.Sql.Ddl.Objects;
using ShardForge.Sql.Ddl.Rules;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Syntax.Tree;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Ddl.Security;

/// <summary>Runs OWNER TO, REASSIGN OWNED and DROP OWNED.</summary>
internal sealed class Ownership(DdlContext context)
{
    private readonly SecurityImage _security = context.Catalog.Security;
    private readonly ServerView _server = context.Evaluation.Server!;

    public void Give(NamedObject target, string role)
    {
        Role owner = _server.GetRole(role);

        // An index always belongs to the owner of its table.
        if (target.Kind == ObjectKind.Index || owner.Oid == _security.OwnerOf(target.Oid))
            return;
        if (target.Relation?.Sequence?.OwnerTable > 0)
            throw new SqlException(SqlState.FeatureNotSupported, $"cannot change owner of sequence \"{target.Name}\"");
        Authorization.CheckCanSetRole(_server, owner);
        if (!_server.User.IsSuperuser && target is { Schema: { } schema, Definition: not Publication })
            Authorization.CheckSchema(context.Evaluation.As(owner), schema, Privileges.Create);
        Give(target.Oid, owner.Oid);
        foreach (Sequence sequence in target.Relation?.Table is { } table ? context.Catalog.SequencesOf(table.Id) : [])
            Give(Oids.Of(sequence.Id), owner.Oid);
    }

    private void Give(uint oid, uint owner)
    {
        uint old = _security.OwnerOf(oid);
        context.Change.SetOwner(oid, owner);
        foreach ((int column, IReadOnlyList<PrivilegeGrant> grants) in _security.ColumnGrantsOn(oid))
            context.Change.SetAccess(oid, column,
                AccessList.Merge(grants.Select(each => each with { Grantee = Swap(each.Grantee), Grantor = Swap(each.Grantor) })));

        uint Swap(uint role) => role == old ? owner : role;
    }

    public void Reassign(ReassignOwned reassign)
    {
        uint[] roles = GetRoles(reassign.Roles, "reassign objects");
        Role owner = _server.GetRole(reassign.NewOwner);
        Authorization.CheckPrivilegesOf(_server, owner, "reassign objects");
        foreach (NamedObject owned in OwnedBy(roles))
        {
            EventTriggerDefinitions.CheckOwner(owned, owner);
            Give(owned.Oid, owner.Oid);
        }

        foreach (DatabaseEntry database in context.Catalog.Databases.All.Where(each => roles.Contains(_security.OwnerOf(each.Id.Oid))))
            Give(database.Id.Oid, owner.Oid);
    }

    public async ValueTask DropAsync(DropOwned drop)
    {
        uint[] roles = GetRoles(drop.Roles, "drop objects");
        RoleGrants memberships = new(context);
        memberships.RemoveAll(each => roles.Contains(each.Grantor));
        memberships.Save();
        new RowRuleRunner(context).RemoveRoles(roles);
        foreach (((uint oid, int column), IReadOnlyList<PrivilegeGrant> grants) in _security.Grants)
        {
            List<PrivilegeGrant> kept = Revoke(oid, grants, column == 0 ? [] : Revoke(oid, _security.GrantsOn(oid) ?? [], []));
            if (!kept.SequenceEqual(grants))
                context.Change.SetAccess(oid, column, kept);
        }

        foreach ((DefaultAccessKey key, IReadOnlyList<PrivilegeGrant> grants) in _security.Defaults)
        {
            PrivilegeGrant[] kept = [.. grants.Where(grant => !roles.Contains(grant.Grantee))];
            if (roles.Contains(key.Owner) || kept.Length < grants.Count)
                context.Change.SetDefaultAccess(key, roles.Contains(key.Owner) || (kept.Length == 0 && key.Schema != 0) ? null : kept);
        }

        context.Change.Finish();
        await new ObjectDrops(context).DropAsync([.. OwnedBy(roles)], drop.IsCascade).ConfigureAwait(false);

        List<PrivilegeGrant> Revoke(uint oid, IReadOnlyList<PrivilegeGrant> grants, IReadOnlyList<PrivilegeGrant> ofWhole) =>
            AccessList.WithoutAbandoned([.. grants.Where(grant => !roles.Contains(grant.Grantee))], _security.OwnerOf(oid), ofWhole);
    }

    private IEnumerable<NamedObject> OwnedBy(uint[] roles) => NamedObject.AllOf(context.Catalog)
        .Where(each => roles.Contains(_security.OwnerOf(each.Oid)) && !context.Catalog.Defined.TemporarySchemas.ContainsKey(each.Name));

    private uint[] GetRoles(IReadOnlyList<string> names, string action) => [.. names.Select(_server.GetRole).Select(role =>
    {
        Authorization.CheckPrivilegesOf(_server, role, action);
        return role.Oid >= Oids.FirstUserOid ? role.Oid
            : throw new SqlException(
                SqlState.DependentObjectsStillExist, $"the objects of role {role.Name} are required by the database system");
    })];
}
