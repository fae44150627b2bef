using System.Collections.Immutable;
using ShardForge.Sql.Types;
using ShardForge.Sql.Types.TextSearch;

namespace ShardForge.Sql.Catalog;

/// <summary>
/// The types, routines, extensions, comments and temporary schemas of one catalog version, loaded from <c>ObjectTables</c>.
/// Immutable.
/// </summary>
internal sealed record ObjectImage
{
    public static ObjectImage Empty { get; } = new();

    public UserTypes Types { get; private init; } = new();

    public IReadOnlyDictionary<uint, Routine> Routines
    {
        get
        {
            CatalogDependencies.Note(CatalogLookupKind.Routines);
            return RoutinesByOid;
        }
    }

    public IReadOnlyList<Extension> Extensions { get; init; } = [];

    public TextSearchCatalog TextSearch { get; private init; } = TextSearchCatalog.BuiltIn;

    public IReadOnlyList<CollationDefinition> Collations { get; init; } = [];

    public IReadOnlyList<EventTrigger> EventTriggers { get; init; } = [];

    public IReadOnlyList<Publication> Publications { get; init; } = [];

    /// <summary>Maps each temporary schema to the lease of the node whose session owns it.</summary>
    public ImmutableDictionary<string, Guid> TemporarySchemas { get; init; } = ImmutableDictionary<string, Guid>.Empty;

    /// <summary>An instance that is replaced whenever a type or routine is changed or dropped, but not when one is added.</summary>
    public object Generation { get; private init; } = new();

    public IEnumerable<SchemaObject> All => Types.Definitions.Concat<SchemaObject>(Routines.Values).Concat(Extensions)
        .Concat(TextSearch.Defined).Concat(Collations).Concat(EventTriggers).Concat(Publications);

    public IEnumerable<KeyValuePair<CommentKey, string>> Comments => CommentsByOid.Values.SelectMany(static comments => comments);

    private ImmutableSortedDictionary<uint, Routine> RoutinesByOid { get; init; } = ImmutableSortedDictionary<uint, Routine>.Empty;

    private ImmutableDictionary<string, Routine[]> RoutinesByName { get; init; } = ImmutableDictionary<string, Routine[]>.Empty;

    private ImmutableSortedDictionary<uint, ImmutableSortedDictionary<CommentKey, string>> CommentsByOid { get; init; } =
        ImmutableSortedDictionary<uint, ImmutableSortedDictionary<CommentKey, string>>.Empty;

    public SchemaObject? Find(uint oid) => Routines.GetValueOrDefault(oid) ?? (SchemaObject?)Types.Find(oid)?.Definition
        ?? (oid >= Oids.FirstUserOid ? (SchemaObject?)TextSearch.Find(oid) : null)
        ?? Extensions.Concat<SchemaObject>(Collations).Concat(EventTriggers).Concat(Publications).FirstOrDefault(each => each.Oid == oid);

    /// <summary>Returns all overloads of a routine, in the order of the given schemas.</summary>
    public IReadOnlyList<Routine> FindRoutines(string name, IEnumerable<string> schemas) => OverloadsOf(name) is { } overloads
        ? [.. schemas.Distinct().SelectMany(schema => overloads.Where(routine => routine.Schema == schema))]
        : [];

    /// <summary>Returns the routines with a name in all schemas, or null if there are none.</summary>
    public IReadOnlyList<Routine>? OverloadsOf(string name)
    {
        CatalogDependencies.Note(CatalogLookupKind.Overloads, name: name);
        return RoutinesByName.GetValueOrDefault(name);
    }

    /// <summary>Returns the comments on an object and on its columns.</summary>
    public ImmutableSortedDictionary<CommentKey, string> CommentsOn(uint oid) => CommentsByOid.GetValueOrDefault(oid) ?? CommentKey.None;

    public string? FindComment(CommentKey key) => CommentsOn(key.Oid).GetValueOrDefault(key);

    /// <summary>Returns whether every type and routine of this version is known to exist unchanged in a later version.</summary>
    public bool IsKeptBy(ObjectImage later) => Generation == later.Generation;

    // ---- the next version, in which null stands for a removal

    public ObjectImage With(IReadOnlyDictionary<uint, UserType?> types) => types.Count == 0 ? this : this with
    {
        Types = Types.With(types),
        Generation = types.Keys.Any(oid => Types.Find(oid) is not null) ? new object() : Generation,
    };

    public ObjectImage With(uint oid, Routine? routine)
    {
        Routine? old = RoutinesByOid.GetValueOrDefault(oid);
        ImmutableDictionary<string, Routine[]> byName = RoutinesByName;
        if (old is not null)
        {
            byName = Array.FindAll(byName[old.Name], each => each.Oid != oid) is [_, ..] others
                ? byName.SetItem(old.Name, others) : byName.Remove(old.Name);
        }

        return this with
        {
            RoutinesByOid = routine is null ? RoutinesByOid.Remove(oid) : RoutinesByOid.Remove(oid).Add(oid, routine),
            RoutinesByName = routine is null ? byName : byName.SetItem(
                routine.Name, [.. byName.GetValueOrDefault(routine.Name, []).Append(routine).OrderBy(static each => each.Id)]),
            Generation = old is null ? Generation : new object(),
        };
    }

    public ObjectImage With(TextSearchCatalog textSearch) => this with { TextSearch = textSearch, Generation = new object() };

    public ObjectImage With(CommentKey key, string? text) => this with
    {
        CommentsByOid = (text is null ? CommentsOn(key.Oid).Remove(key) : CommentsOn(key.Oid).SetItem(key, text)) is { Count: > 0 } left
            ? CommentsByOid.SetItem(key.Oid, left) : CommentsByOid.Remove(key.Oid),
    };
}
