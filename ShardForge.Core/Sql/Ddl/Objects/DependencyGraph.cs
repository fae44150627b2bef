using ShardForge.Sql.Catalog;
using ShardForge.Sql.Catalog.Security;
using ShardForge.Sql.Ddl.Rules;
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
internal sealed record Dependent(NamedObject Whole, string Description, IEnumerable<uint> Needs, Statement? Removal = null);

/// <summary>The dependencies between all objects of the catalog, for DROP … CASCADE and RESTRICT.</summary>
internal sealed class DependencyGraph(DdlContext context)
{
    private static readonly uint[] s_derivedTypes = [CatalogTypes.RowBit | UserTypes.ArrayBit, CatalogTypes.RowBit, UserTypes.ArrayBit, 0];

    private readonly CatalogImage _catalog = context.Catalog;
    private readonly StoredTexts _texts = new(context);
    private readonly Dictionary<long, (Dependent Part, uint Needed)[]> _edges = [];
    private ILookup<uint, Dependent>? _allUsers;

    /// <summary>
    /// Returns everything that must be dropped with the targets, each with the object that it depends on, in PostgreSQL's order.
    /// </summary>
    public List<(Dependent Item, string Source)> FindDependents(IReadOnlyList<NamedObject> targets)
    {
        HashSet<uint> gone = [.. targets.Select(static target => target.Oid)];
        List<(Dependent Item, string Source)> found = [];
        Stack<(Dependent Item, string Source)> open = new(targets.SelectMany(UsersOf).Reverse());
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

        // The dependents of an object's array type and row type are listed before those of the object itself.
        IEnumerable<(Dependent, string)> UsersOf(NamedObject source)
        {
            ILookup<uint, Dependent> users = FindUsers(source);
            return s_derivedTypes.SelectMany(bits => users[source.Oid | bits], (bits, user) =>
                (user, bits == 0 ? Describe(source) : $"type {_catalog.Types.Get(source.Oid | bits).NameIn(context.Evaluation)}"))
                .Concat(_catalog.SequencesOf(Oids.IdOf(source.Oid))
                    .SelectMany(owned => UsersOf(NamedObject.Of(_catalog.Objects.GetRelation(owned.Id)))));
        }
    }

    /// <summary>Returns the parts of the objects that may depend on the source, by the oids that they need.</summary>
    private ILookup<uint, Dependent> FindUsers(NamedObject source)
    {
        long id = Oids.IdOf(source.Oid);

        // A literal can have a type whose name the text does not contain.
        return source.Definition is UserType or Extension or TextSearchObject or CollationDefinition
            ? _allUsers ??= Index(TextUsers.All(_catalog))
            : Index(source.Kind == ObjectKind.Schema ? _catalog.Links.In(source.Name)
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
        { Schema: null } or { Definition: Extension or EventTrigger } => item.ToString(),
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
                [domain.Parts[0].Type, domain.Parts[0].Collation?.Oid ?? 0,
                    .. domain.Default is null ? [] : _texts.Bind(domain.Default, domain, isDefault: true).Needs],
            { Definition: UserType { Extension: { } extension } } => [_catalog.Extensions.Find(extension)!.Oid],
            { Definition: Extension { Code.Required: { } required } } => [_catalog.Extensions.Find(required.Name)!.Oid],
            { Relation.View: { } view } =>
                [.. _texts.Bind(view).Needs, .. view.Sources.Select(Oids.Of),
                    .. view.Columns.SelectMany(static column => (uint[])[column.TypeOid, column.Collation?.Oid ?? 0])],
            { Relation.Table: { } stored } => NeedsOfPartitioning(stored),
            _ => [],
        };
        Dependent whole =
            new(item, Describe(item), [_catalog.Objects.FindSchema(item.Schema)!.Oid, .. needs]);
        return [whole, .. item.Definition is UserType type ? PartsOf(item, type) : item.Relation?.Table is { } table
            ? PartsOf(item, table) : DefaultsOf(item), .. new RuleConditions(context).PartsOf(item, whole.Description)];
    }

    /// <summary>A table cannot exist without its parent, or without the types and functions of its partition key.</summary>
    private IEnumerable<uint> NeedsOfPartitioning(Table table) => table.Indexes.Where(static index => index.IsPartitionKey)
        .SelectMany(key => key.Expressions.SelectMany(text => _texts.Bind(text, table.Columns).Needs)
            .Concat(table.Columns.Where(key.DependsOn).Select(static column => column.DeclaredType.Oid)))
        .Concat(table.Inherits.Append(table.Parent).Where(static id => id != 0).Select(Oids.Of));

    private IEnumerable<uint> NeedsOf(Routine routine) =>
    [
        routine.Result,
        .. routine.Parameters.SelectMany(each => each.Default is null
            ? [each.Type] : _texts.Bind(each.Default, []).Needs.Append(each.Type)),
        .. _texts.Bind(routine).Needs,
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
            _texts.Bind(check.Condition, type, isDefault: false).Needs, WithoutConstraint(item, check.Name)));

    private IEnumerable<Dependent> DefaultsOf(NamedObject item) => (item.Relation?.View?.Columns ?? [])
        .Where(static column => column.Default is not null)
        .Select(column => new Dependent(item, $"default value for column {column.Name} of {Describe(item)}",
            _texts.Bind(column.Default!, [], _catalog.Types.Find(column.TypeOid)).Needs.Except([CatalogTypes.SourceOf(column.TypeOid)]),
            Change(item, new SetColumnDefault(0, column.Name, Value: null))));

    private IEnumerable<Dependent> PartsOf(NamedObject item, Table table)
    {
        string name = Describe(item);
        foreach (Column column in table.Columns.Reverse())
        {
            uint type = CatalogTypes.SourceOf(column.DeclaredType.Oid);
            yield return new Dependent(item, $"column {column.Name} of {name}",
                [column.DeclaredType.Oid, column.DeclaredType.OwnCollation?.Oid ?? 0, .. Needs(column.Generated)],
                    WithoutColumn(item, column.Name));
            yield return new Dependent(item, $"default value for column {column.Name} of {name}",
                column is { SequenceId: { } sequence, Identity: IdentityKind.None }
                    ? [Oids.Of(sequence)] : _texts.Bind(column.Default ?? "NULL", [], column.Type).Needs.Except([type]),
                Change(item, new SetColumnDefault(0, column.Name, Value: null)));
        }

        foreach (TableCheckConstraint check in table.Checks)
            yield return new Dependent(item, $"constraint {check.Name} on {name}", NeedsBeyondColumns(check.Condition),
                WithoutConstraint(item, check.Name));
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
                index.Expressions.SelectMany(NeedsBeyondColumns).Concat(ExtensionsOf(index)),
                index.IsExclusion ? WithoutConstraint(item, index.Name)
                    : new Drop(0, ObjectKind.Index, [new ObjectName(0, table.Schema, index.Name)], IfExists: true, IsCascade: true));
        }

        IEnumerable<uint> ExtensionsOf(TableIndex index) => index.Method is null ? [] : table.Storage.LayoutOf(index).Classes
            .Select(each => _catalog.Extensions.OwnerOfOperatorClass(each.Name, each.Method)?.Oid).OfType<uint>();

        IEnumerable<uint> Needs(string? text) => text is null ? [] : _texts.Bind(text, table.Columns, table: table).Needs;

        // A CHECK constraint or index is dropped with any of its columns, and is then not listed separately.
        IEnumerable<uint> NeedsBeyondColumns(string text) => Needs(text).Except(table.Columns
            .Where(column => ExpressionColumns.Mentions(text, column.Name))
                .Select(static column => CatalogTypes.SourceOf(column.DeclaredType.Oid)));
    }
}
