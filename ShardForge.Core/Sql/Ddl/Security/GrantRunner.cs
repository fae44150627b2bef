using ShardForge.Sql.Binder;
using ShardForge.Sql.Catalog;
using ShardForge.Sql.Catalog.Security;
using ShardForge.Sql.Catalog.Sessions;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Syntax.Tree;
using ShardForge.Sql.Types.Overloads;

namespace ShardForge.Sql.Ddl.Security;

/// <summary>Runs GRANT and REVOKE for privileges on objects, and ALTER DEFAULT PRIVILEGES.</summary>
internal sealed class GrantRunner(DdlContext context)
{
    private readonly SecurityImage _security = context.Catalog.Security;
    private readonly ServerView _server = context.Evaluation.Server!;

    public void Run(Grant grant)
    {
        foreach (NamedObject target in grant.Objects.SelectMany(name => FindTargets(grant, name)))
        {
            if (grant.Grantor is { } grantor && _server.GetRole(grantor).Oid != _server.User.Oid)
                throw new SqlException(SqlState.FeatureNotSupported, "grantor must be current user");
            context.Change.Use(target);
            bool isOfWhole = grant.Privileges.Count > 0 || grant.Columns.Count == 0;
            Privileges ofWhole = isOfWhole ? Parse(grant.Privileges, target.Kind) : Privileges.None;
            IReadOnlyList<PrivilegeGrant> whole = _security.GrantsOn(target.Oid)
                ?? AccessList.DefaultOf(target, _security.OwnerOf(target.Oid));
            if (isOfWhole)
                context.Change.SetAccess(target.Oid, column: 0, whole = Change(grant, target, ofWhole, whole, ofWhole: []));
            if (grant.Columns.Count > 0 && target.Relation?.Kind is not ('r' or 'v' or 'm'))
                throw new SqlException(SqlState.InvalidGrant, "column privileges are only valid for relations");
            ILookup<int, string> named =
                grant.Columns.ToLookup(each => target.Relation!.GetColumn(each.Column).Id, static each => each.Privilege);
            foreach (ColumnEntry column in target.Relation?.Columns ?? [])
            {
                // Revoking a privilege on a table also revokes it on the table's columns.
                IReadOnlyList<PrivilegeGrant>? old = _security.GrantsOn(target.Oid, column.Id);
                Privileges wanted = (named.Contains(column.Id) ? Parse([.. named[column.Id]], ObjectKind.Column) : Privileges.None)
                    | (grant.IsRevoke && old is not null ? ofWhole : Privileges.None);
                if (wanted != Privileges.None)
                    context.Change.SetAccess(target.Oid, column.Id, Change(grant, target, wanted, old ?? [], whole));
            }
        }
    }

    private IEnumerable<NamedObject> FindTargets(Grant grant, ObjectName name)
    {
        if (grant is { IsAllInSchema: false, Kind: ObjectKind.Function or ObjectKind.Routine } && name.Schema is null or "pg_catalog"
            && context.Finder.Find(grant.Kind.Value, name) is null && FunctionCatalog.BuiltIn.GetFunctions(name.Name).Count > 0)
        {
            throw SqlException.NotSupported("A privilege on a built-in function", name.Position);
        }

        if (context.Finder.FindImplicitType(grant.Kind, name) is not null)
            throw SqlException.NotSupported("A privilege on a built-in type, an array type or the row type of a table");
        NamedObject found = context.Finder.Get(grant.IsAllInSchema ? ObjectKind.Schema : grant.Kind!.Value, name);
        if (!grant.IsAllInSchema)
            return found.Relation?.Kind is 'i' or 'c' || found.Kind is ObjectKind.Role or ObjectKind.Extension
                ? throw ObjectFinder.WrongKind(ObjectKind.Table, name) : [found];
        return NamedObject.AllIn(context.Catalog, found.Name).Where(each => grant.Kind switch
        {
            ObjectKind.Table => each.Relation?.Kind is 'r' or 'v' or 'm',
            ObjectKind.Routine => each.Definition is Routine { IsCallable: true },
            _ => each.Kind == grant.Kind,
        });
    }

    private Privileges Parse(IReadOnlyList<string> names, ObjectKind kind)
    {
        // A dump of PostgreSQL 17 revokes everything, and grants a list again. Failing that statement would lose the other privileges.
        Privileges all = AccessList.AllOf(kind);
        if (all == Privileges.OfTable && names.Where(static name => name != "maintain").ToArray() is [_, ..] known
            && known.Length < names.Count)
        {
            _server.Session.Notices.Add("WARNING", SqlState.PrivilegeNotGranted, "the privilege MAINTAIN does not exist, and is left out");
            names = known;
        }

        Privileges wanted = names is [] or ["all", ..] ? all
            : names.Aggregate(Privileges.None, static (sum, name) => sum | PrivilegeText.Parse(name, SqlState.SyntaxError));
        string wrong = (wanted & ~all).ToString().ToUpperInvariant();
        return (wanted & ~all) == Privileges.None
            ? wanted : throw new SqlException(SqlState.InvalidGrant, $"invalid privilege type {wrong} for {NamedObject.WordOf(kind)}");
    }

    private List<PrivilegeGrant> Change(Grant grant, NamedObject target, Privileges wanted, IReadOnlyList<PrivilegeGrant> old,
        IReadOnlyList<PrivilegeGrant> ofWhole)
    {
        uint owner = _security.OwnerOf(target.Oid);
        (uint grantor, Privileges allowed) = _security.Owns(_server.User, target.Oid)
            ? (owner, wanted) : ChooseGrantor(target, wanted, [.. old, .. ofWhole]);
        if (allowed == Privileges.None || (allowed != wanted && grant.Privileges.Count > 0))
        {
            string verb = grant.IsRevoke ? "could be revoked" : "were granted";
            string amount = allowed == Privileges.None ? "no" : "not all";
            _server.Session.Notices.Add("WARNING", grant.IsRevoke ? SqlState.PrivilegeNotRevoked
                : SqlState.PrivilegeNotGranted, $"{amount} privileges {verb} for \"{target.Name}\"");
        }

        List<PrivilegeGrant> changed = Apply(grant, old, grantor, allowed);
        List<PrivilegeGrant> kept = AccessList.WithoutAbandoned(changed, owner, ofWhole);
        return grant.IsCascade || kept.SequenceEqual(changed) ? kept
            : throw new SqlException(SqlState.DependentObjectsStillExist, "dependent privileges exist")
            {
                Hint = "Use CASCADE to revoke them too.",
            };
    }

    /// <summary>
    /// Chooses the grantor: of the roles whose privileges the user has, the one with the grant option on most of the wanted privileges.
    /// </summary>
    private (uint Grantor, Privileges Allowed) ChooseGrantor(NamedObject target, Privileges wanted, IReadOnlyList<PrivilegeGrant> grants)
    {
        IReadOnlySet<uint> identities = _security.IdentitiesOf(_server.User);
        PrivilegeGrant best = grants.Where(grant => identities.Contains(grant.Grantee))
            .MaxBy(grant => int.PopCount((int)(grant.Grantable & wanted)))
            ?? throw AccessErrors.Denied($"permission denied for {target}");
        return (best.Grantee, best.Grantable & wanted);
    }

    private List<PrivilegeGrant> Apply(Grant grant, IReadOnlyList<PrivilegeGrant> old, uint grantor, Privileges privileges)
    {
        uint[] grantees = [.. grant.Roles.Select(name => name == "public" ? Role.Public : _server.GetRole(name).Oid)];
        if (grant.IsRevoke)
        {
            Privileges taken = grant.WithGrantOption ? Privileges.None : privileges;
            return AccessList.Merge(old.Select(each => each.Grantor == grantor && grantees.Contains(each.Grantee)
                ? each with { Privileges = each.Privileges & ~taken, Grantable = each.Grantable & ~privileges }
                : each));
        }

        if (grant.WithGrantOption && grantees.Contains(Role.Public))
            throw new SqlException(SqlState.InvalidGrant, "grant options can only be granted to roles");
        Privileges grantable = grant.WithGrantOption ? privileges : Privileges.None;
        return AccessList.Merge([.. old, .. grantees.Select(grantee => new PrivilegeGrant(grantee, grantor, privileges, grantable))]);
    }

    public void Run(AlterDefaultPrivileges alter)
    {
        ObjectKind kind = DefaultAccessKey.KindOf(alter.Grant.Kind!.Value);
        if (alter.Grant.Columns.Count > 0 || (kind == ObjectKind.Schema && alter.Schemas.Count > 0))
            throw new SqlException(SqlState.InvalidGrant, "default privileges cannot be set for columns, nor for schemas in a schema");
        uint[] schemas =
            [.. alter.Schemas.Select(name => context.Finder.Get(ObjectKind.Schema, new ObjectName(0, null, name)).Oid).DefaultIfEmpty()];
        context.Change.UsedSchemas.UnionWith(alter.Schemas);
        foreach (Role owner in alter.Owners.Select(_server.GetRole).DefaultIfEmpty(_server.User))
        {
            Authorization.CheckPrivilegesOf(_server, owner, "change default privileges");
            foreach (uint schema in schemas)
            {
                // Per-schema defaults are added to the global defaults, which in turn replace the built-in ones.
                DefaultAccessKey key = new(owner.Oid, schema, kind);
                List<PrivilegeGrant> initial = schema == 0 ? AccessList.DefaultOf(new NamedObject(kind, 0, null, ""), owner.Oid) : [];
                List<PrivilegeGrant> changed = [.. Apply(alter.Grant, _security.Defaults.GetValueOrDefault(key)
                    ?? initial, owner.Oid, Parse(alter.Grant.Privileges, kind)).OrderBy(static each => each.Grantee)];
                context.Change.SetDefaultAccess(key, changed.SequenceEqual(initial) ? null : changed);
            }
        }
    }
}
