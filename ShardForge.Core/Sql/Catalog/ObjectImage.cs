using ShardForge.Sql.Types;

namespace ShardForge.Sql.Catalog;

/// <summary>
/// The types, routines, extensions, comments and temporary schemas of one catalog version, loaded from <c>ObjectTables</c>.
/// Immutable.
/// </summary>
internal sealed class ObjectImage
{
    private readonly ILookup<string, Routine> _routinesByName;

    public ObjectImage(IEnumerable<UserType> types, IEnumerable<Routine> routines)
    {
        Types = new UserTypes(types);
        Routines = routines.ToDictionary(static routine => routine.Oid);
        _routinesByName = Routines.Values.ToLookup(static routine => routine.Name, StringComparer.Ordinal);
    }

    // The raw stored rows of types and routines, for comparing versions.
    public HashSet<byte[]> Stored { private get; init; } = [];

    public static ObjectImage Empty { get; } = new([], []);

    public UserTypes Types { get; }

    public IReadOnlyDictionary<uint, Routine> Routines { get; }

    public IReadOnlyList<Extension> Extensions { get; init; } = [];

    public IReadOnlyDictionary<CommentKey, string> Comments { get; init; } = new Dictionary<CommentKey, string>();

    /// <summary>Maps each temporary schema to the lease of the node whose session owns it.</summary>
    public IReadOnlyDictionary<string, Guid> TemporarySchemas { get; init; } = new Dictionary<string, Guid>();

    public IEnumerable<SchemaObject> All => Types.Definitions.Concat<SchemaObject>(Routines.Values).Concat(Extensions);

    /// <summary>Returns all overloads of a routine, in the order of the given schemas.</summary>
    public IReadOnlyList<Routine> FindRoutines(string name, IEnumerable<string> schemas) => _routinesByName.Contains(name)
        ? [.. schemas.Distinct().SelectMany(schema => _routinesByName[name].Where(routine => routine.Schema == schema))]
        : [];

    /// <summary>Returns whether every type and routine of this version exists unchanged in a later version.</summary>
    public bool IsKeptBy(ObjectImage later) => later.Stored.IsSupersetOf(Stored);
}
