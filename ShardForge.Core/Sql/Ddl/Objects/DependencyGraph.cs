using ShardForge.Sql.Catalog;
using ShardForge.Sql.Catalog.Security;
using ShardForge.Sql.Ddl.Definitions;
using ShardForge.Sql.Ddl.Rules;
using ShardForge.Sql.Ddl.Tables;
using ShardForge.Sql.Rows.Tables;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Syntax.Tree;
using ShardForge.Sql.Types;
using ShardForge.Sql.Types.TextSearch;

namespace ShardForge.Sql.Ddl.Objects;

/// <summary>An object, or a part of one such as a column, that depends on the objects whose oids are in <paramref name="Needs"/>.</summary>
/// <remarks>
/// <paramref name="Removal"/> is the statement that drops the part from <paramref name="Whole"/>, or null for a whole object.
/// </remarks>
internal sealed record Dependent(NamedObject Whole, string Description, IEnumerable<uint> Needs, Statement? Removal = null)
{
    public Dependent(NamedObject whole, string description, Definition definition, Statement? removal, params IEnumerable<uint> others)
        : this(whole, description, [.. others, .. definition.Needs], removal) => References = definition.References;

    public IReadOnlyList<ObjectReference> References { get; init; } = [];

    /// <summary>Leaves out the types of the columns with which the part is dropped anyway, so that it is not listed twice.</summary>
    public Dependent Beyond(params IEnumerable<uint> types) => this with { Needs = Needs.Except(types.Select(CatalogTypes.SourceOf)) };
}

/// <summary>The dependencies between all objects of the catalog, for DROP … CASCADE and RESTRICT.</summary>
internal sealed class DependencyGraph(DdlContext context)
{
    private static readonly uint[] s_derivedTypes = [CatalogTypes.RowBit | UserTypes.ArrayBit, CatalogTypes.RowBit, UserTypes.ArrayBit, 0];

    private readonly CatalogImage _catalog = context.Catalog;
    private readonly StoredDefinitions _definitions = context.Definitions;
    private readonly Dictionary<long, (Dependent Part, uint Needed)[]> _edges = [];
    private ILookup<uint, Dependent>? _allUsers;

    /// <summary>
    /// Returns everything that must be dropped with the targets, each with the object that it depends on, in PostgreSQL's order.
    /// </summary>
    public List<(Dependent Item, string Source)> FindDependents(
        IReadOnlyList<NamedObject> targets, params IEnumerable<(Dependent, string)> ofParts)
    {
        HashSet<uint> gone = [.. targets.Select(static target => target.Oid)];
        List<(Dependent Item, string Source)> found = [];
        Stack<(Dependent Item, string Source)> open = new(targets.SelectMany(each => UsersOf(each)).Concat(ofParts).Reverse());
        while (open.TryPop(out (Dependent Item, string Source) next))
        {
            if (next.Item.Removal is null && !gone.Add(next.Item.Whole.Oid))
                continue;
            found.Add(next);
            foreach ((Dependent, string) user in next.Item.Removal is null ? UsersOf(next.Item.Whole).Reverse() : [])
                open.Push(user);
        }

        return [.. found.Where(each => each.Item.Removal is null || !gone.Contains(each.Item.Whole.Oid))
            .DistinctBy(static each => (each.Item.Whole.Oid, each.Item.Description))];
    }

    /// <summary>Returns what depends on an object's array type and row type, on itself, and on its sequences and indexes.</summary>
    public IEnumerable<(Dependent User, string Source)> UsersOf(NamedObject source)
    {
        (ILookup<uint, Dependent> users, long id) = (FindUsers(source), Oids.IdOf(source.Oid));
        return s_derivedTypes.SelectMany(bits => users[source.Oid | bits], (bits, user) =>
            (user, bits == 0 ? Describe(source) : $"type {_catalog.Types.Get(source.Oid | bits).NameIn(context.Evaluation)}"))
            .Concat(UsersOf(_catalog.SequencesOf(id), _catalog.FindTable(id)?.Indexes ?? []));
    }

    public IEnumerable<(Dependent User, string Source)> UsersOf(IEnumerable<Sequence> sequences, IEnumerable<TableIndex> indexes) =>
        sequences.Select(static each => each.Id).Concat(indexes.Where(static each => !each.IsHidden).Select(static each => each.Oid))
            .SelectMany(id => _catalog.Objects.TryGetRelation(Oids.Of(id), out RelationEntry? part) ? UsersOf(NamedObject.Of(part)) : []);

    /// <summary>Returns what uses a column, a field or a key, except the table's own expressions, which go with their columns.</summary>
    public IEnumerable<Dependent> FindPartUsers(NamedObject source, string? column, params int[] keys)
    {
        long id = Oids.IdOf(source.Oid);
        long[] columns = [.. Definition.ColumnsOf(_catalog, source.Oid).Where(each => each.Name == column).Select(static each => each.Id)];
        IEnumerable<long> candidates = columns.Length + keys.Length == 0 ? []
            : source.Definition is null ? TextUsers.Reaching(_catalog, id, source.Name).Union([id]).Order() : TextUsers.All(_catalog);
        return candidates.Where(user => source.Definition is not null || _catalog.FindRules(user) is not null
                || _definitions.SitesOf(user).Keys.Any(static key => key.Kind >= DefinitionKind.Query))
            .SelectMany(user => PartsOf(NamedObject.Find(_catalog, Oids.Of(user))!))
            .Where(part => (part.Whole.Oid != source.Oid || part.Removal is DropRowRule)
                && part.References.Any(each => each.Oid == source.Oid
                    && (each.IsColumn ? columns.Contains(each.Part) : each.Kind == ReferenceKind.Key && keys.Contains((int)each.Part))));
    }

    /// <summary>Refuses a new type for a column or field that a view, routine, trigger, rule or policy uses.</summary>
    public void RequireNoReaders(NamedObject source, string column)
    {
        if (FindPartUsers(source, column).FirstOrDefault(static each => each.Removal is null or DropRowRule) is not { } user)
            return;
        throw Dependents.TypeInUse(user.Whole.Definition is Routine ? "by a function or procedure"
            : user.Removal is DropRowRule { Kind: not ObjectKind.Rule } rule ? $"in a {NamedObject.WordOf(rule.Kind)} definition"
            : "by a view or rule",
            (user is { Removal: null, Whole.Definition: null } ? "rule _RETURN on " : "") + user.Description, column);
    }

    /// <summary>Returns the parts of the objects that may depend on the source, by the oids that they need.</summary>
    private ILookup<uint, Dependent> FindUsers(NamedObject source)
    {
        long id = Oids.IdOf(source.Oid);

        // A literal can have a type whose name the text does not contain.
        return source.Definition is UserType or Extension or TextSearchObject or CollationDefinition
            ? _allUsers ??= Index(TextUsers.All(_catalog))
            : Index(source.Kind == ObjectKind.Schema
                ? _catalog.Links.In(source.Name).Union(_catalog.Links.Mentioning(SqlTypes.RegNamespace.Name)!)
                : TextUsers.Of(_catalog, id, source.Name).Union(_catalog.ReferencesTo(id).Select(static each => each.Table.Id)).Order());

        ILookup<uint, Dependent> Index(IEnumerable<long> objects) =>
            objects.SelectMany(EdgesOf).ToLookup(static edge => edge.Needed, static edge => edge.Part);
    }

    private (Dependent Part, uint Needed)[] EdgesOf(long id) => _edges.TryGetValue(id, out (Dependent, uint)[]? known) ? known
        : _edges[id] = [.. PartsOf(NamedObject.Find(_catalog, Oids.Of(id))!)
            .SelectMany(static part => part.Needs.Distinct(), static (part, needed) => (part, needed))];

    private IEnumerable<string> NameInputs(Routine routine) =>
        routine.InputTypes.Select(type => _catalog.Types.NameOf(type, context.Evaluation));

    public string Describe(NamedObject item) => item switch
    {
        { Definition: Routine { IsCast: true } cast } => $"cast from {string.Join(" to ", NameInputs(cast))}",
        { Definition: Routine { IsOperator: true } routine } => "operator "
            + (context.Evaluation.SearchPath.Contains(routine.Schema) ? "" : $"{Identifiers.Quote(routine.Schema)}.")
            + $"{routine.Name}({string.Join(',', NameInputs(routine))})",
        { Definition: Routine routine } => $"function {routine.Describe(_catalog, context.Evaluation)}",
        { Schema: null } or { Definition: Extension or EventTrigger or Publication } => item.ToString(),
        _ => $"{(item.Definition is UserType ? "type" : NamedObject.WordOf(item.Kind))} "
            + SearchPaths.Qualify(item.Schema, item.Name, context.Evaluation),
    };

    public IEnumerable<Dependent> PartsOf(NamedObject item)
    {
        if (item.Schema is null || item.Relation?.Sequence?.OwnerTable > 0)
            return [];
        IEnumerable<uint> needs = item switch
        {
            { Definition: TextSearchObject defined } => TextSearchDefinitions.NeedsOf(defined, _catalog),
            { Definition: EventTrigger trigger } => [trigger.Function],
            { Definition: Routine routine } => NeedsOf(routine),
            { Definition: UserType { Kind: UserTypeKind.Domain } domain } =>
                [domain.Parts[0].Type, domain.Parts[0].Collation?.Oid ?? 0],
            { Definition: UserType { Extension: { } extension } } => [_catalog.Extensions.Find(extension)!.Oid],
            { Definition: Extension { Code.Required: { } required } } => [_catalog.Extensions.Find(required.Name)!.Oid],
            { Relation.View: { } view } =>
                [.. view.Sources.Select(Oids.Of),
                    .. view.Columns.SelectMany(static column => (uint[])[column.TypeOid, column.Collation?.Oid ?? 0])],
            { Relation.Table: { } stored } => NeedsOfPartitioning(stored),
            _ => [],
        };
        long id = Oids.IdOf(item.Oid);
        Definition own = new("", [.. _definitions.SitesOf(id).Values.Where(static site => site.Key.Part == 0)
            .SelectMany(site => _definitions.Get(site).References)]);
        Dependent whole = new(item, Describe(item), own, removal: null, [_catalog.Objects.FindSchema(item.Schema)!.Oid, .. needs]);
        return [whole, .. item.Definition is UserType type ? PartsOf(item, type) : item.Relation?.Table is { } table
            ? PartsOf(item, table) : DefaultsOf(item), .. RulesOf(item, id)];
    }

    private IEnumerable<Dependent> RulesOf(NamedObject item, long id) =>
        from rule in _catalog.FindRules(id)?.All ?? []
        where rule is not Trigger { Parent: not 0 }
        orderby rule.Id
        let columns = ((rule as Trigger)?.Columns ?? []).Select(column => new ObjectReference(ReferenceKind.Column, item.Oid, column, 0))
        select new Dependent(item, $"{NamedObject.WordOf(rule.Kind)} {rule.Name} on {Describe(item)}",
            new Definition("", [.. _definitions.Of(id, DefinitionKind.Rule, rule.Id).References, .. columns]),
            new DropRowRule(0, rule.Kind, rule.Name, new ObjectName(0, item.Schema, item.Name), IfExists: true),
            (rule as Trigger)?.Function ?? 0);

    /// <summary>A table cannot exist without its parent, or without the types and functions of its partition key.</summary>
    private IEnumerable<uint> NeedsOfPartitioning(Table table) => table.Indexes.Where(static index => index.IsPartitionKey)
        .SelectMany(key => _definitions.Of(table.Id, DefinitionKind.Index, key.Id).Needs
            .Concat(table.Columns.Where(key.DependsOn).Select(static column => column.DeclaredType.Oid)))
        .Concat(table.Inherits.Append(table.Parent).Where(static id => id != 0).Select(Oids.Of));

    private IEnumerable<uint> NeedsOf(Routine routine) =>
    [
        routine.Result,
        .. routine.Parameters.Select(static each => each.Type),
        .. routine.Parts.Select(static part => part.Oid).Where(static oid => oid != 0),
        .. _catalog.Defined.Extensions.Where(each => each.Name == routine.Extension).Select(static each => each.Oid),
    ];

    private static Alter Change(NamedObject item, AlterAction action) =>
        new(0, item.Kind, new ObjectName(0, item.Schema, item.Name), IfExists: false, [action]);

    private static Alter WithoutConstraint(NamedObject item, string name) =>
        Change(item, new DropConstraint(0, name, IfExists: true, IsCascade: true));

    private static Alter WithoutColumn(NamedObject item, string name) =>
        Change(item, new DropColumn(0, name, IfExists: true, IsCascade: true));

    private IEnumerable<Dependent> PartsOf(NamedObject item, UserType type) => type.Kind == UserTypeKind.Composite
        ? type.Parts.Reverse()
            .Select(part => new Dependent(item, $"column {part.Name} of composite {Describe(item)}", [part.Type, part.Collation?.Oid ?? 0],
            WithoutColumn(item, part.Name)))
        : type.Checks.Select(check => new Dependent(item, $"constraint {check.Name}",
            _definitions.Of(type.Id, DefinitionKind.Constraint, check.Id), WithoutConstraint(item, check.Name)));

    private IEnumerable<Dependent> DefaultsOf(NamedObject item) => (item.Relation?.View is null ? [] : item.Relation.Columns)
        .Where(static column => column.Default is not null)
        .Select(column => new Dependent(item, $"default value for column {column.Name} of {Describe(item)}",
            _definitions.Of(Oids.IdOf(item.Oid), DefinitionKind.Default, column.Id),
            Change(item, new SetColumnDefault(0, column.Name, Value: null))).Beyond(column.Type.Oid));

    private IEnumerable<Dependent> PartsOf(NamedObject item, Table table)
    {
        string name = Describe(item);
        foreach (Column column in table.Columns.Reverse())
        {
            yield return new Dependent(item, $"column {column.Name} of {name}", Of(DefinitionKind.Generated, column.Id),
                WithoutColumn(item, column.Name), column.DeclaredType.Oid, column.DeclaredType.OwnCollation?.Oid ?? 0);
            yield return new Dependent(item, $"default value for column {column.Name} of {name}", Of(DefinitionKind.Default, column.Id),
                Change(item, new SetColumnDefault(0, column.Name, Value: null)),
                column is { SequenceId: { } id, Identity: IdentityKind.None } ? [Oids.Of(id)] : []).Beyond(column.DeclaredType.Oid);
        }

        foreach (TableCheckConstraint check in table.Checks)
        {
            yield return new Dependent(item, $"constraint {check.Name} on {name}", Of(DefinitionKind.Constraint, check.Id),
                WithoutConstraint(item, check.Name)).Beyond(TypesIn(DefinitionKind.Constraint, check.Id));
        }

        foreach (ForeignKey key in table.ForeignKeys.Where(static key => key.Parent == 0))
        {
            yield return new Dependent(item, $"constraint {key.Name} on {name}",
                _catalog.TreeOf(_catalog.GetTable(key.ReferencedTable)).Select(static each => Oids.Of(each.Id)),
                    WithoutConstraint(item, key.Name));
        }

        foreach (TableIndex index in table.Indexes.Where(static index => index is { IsPartitionKey: false, Parent: 0 }))
        {
            yield return new Dependent(item, index.IsExclusion ? $"constraint {index.Name} on {name}"
                : $"index {SearchPaths.Qualify(table.Schema, index.Name, context.Evaluation)}",
                Of(DefinitionKind.Index, index.Id),
                index.IsExclusion ? WithoutConstraint(item, index.Name)
                    : new Drop(0, ObjectKind.Index, [new ObjectName(0, table.Schema, index.Name)], IfExists: true, IsCascade: true),
                ExtensionsOf(index)).Beyond(TypesIn(DefinitionKind.Index, index.Id));
        }

        IEnumerable<uint> ExtensionsOf(TableIndex index) => index.Method is null ? [] : table.Storage.LayoutOf(index).Classes
            .Select(each => _catalog.Extensions.OwnerOfOperatorClass(each.Name, each.Method)?.Oid).OfType<uint>();

        Definition Of(DefinitionKind kind, long part) => _definitions.Of(table.Id, kind, part);

        IEnumerable<uint> TypesIn(DefinitionKind kind, long part) =>
            Of(kind, part).FindColumns(_catalog.Objects).Select(static column => column.Type.Oid);
    }
}
