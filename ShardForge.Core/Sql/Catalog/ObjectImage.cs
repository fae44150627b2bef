using ShardForge.Sql.Encodings;
using ShardForge.Sql.Execution;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Catalog;

/// <summary>
/// The types, routines, extensions, comments and temporary schemas of one catalog version, loaded from <see cref="ObjectTables"/>.
/// Immutable.
/// </summary>
internal sealed class ObjectImage
{
    private readonly ILookup<string, Routine> _routinesByName;

    private ObjectImage(IReadOnlyList<(Table Table, SqlValue[] Row)> rows)
    {
        Types = new UserTypes(Of(ObjectTables.Types).Select(ObjectTables.ToType));
        Routines = Of(ObjectTables.Routines).Select(ObjectTables.ToRoutine).ToDictionary(static routine => routine.Oid);
        _routinesByName = Routines.Values.ToLookup(static routine => routine.Name, StringComparer.Ordinal);
        Extensions = [.. Of(ObjectTables.Extensions).Select(static row => new Extension(row[0].Integer, row[1].Text, row[2].Text))];
        Comments = Of(ObjectTables.Comments)
            .ToDictionary(static row => new CommentKey(row[0].Text, (uint)row[1].Integer, (int)row[2].Integer), static row => row[3].Text);
        TemporarySchemas = Of(ObjectTables.Temporary).ToDictionary(static row => row[0].Text, static row => row[1].Uuid);

        IEnumerable<SqlValue[]> Of(Table table) => rows.Where(each => each.Table.Id == table.Id).Select(static each => each.Row);
    }

    // The raw stored rows of types and routines, for comparing versions.
    private HashSet<byte[]> Stored { get; init; } = [];

    public static ObjectImage Empty { get; } = new([]);

    public UserTypes Types { get; }

    public IReadOnlyDictionary<uint, Routine> Routines { get; }

    public IReadOnlyList<Extension> Extensions { get; }

    public IReadOnlyDictionary<CommentKey, string> Comments { get; }

    /// <summary>Maps each temporary schema to the lease of the node whose session owns it.</summary>
    public IReadOnlyDictionary<string, Guid> TemporarySchemas { get; }

    public IEnumerable<SchemaObject> All => Types.Definitions.Concat<SchemaObject>(Routines.Values).Concat(Extensions);

    /// <summary>Returns all overloads of a routine, in the order of the given schemas.</summary>
    public IReadOnlyList<Routine> FindRoutines(string name, IEnumerable<string> schemas) => _routinesByName.Contains(name)
        ? [.. schemas.Distinct().SelectMany(schema => _routinesByName[name].Where(routine => routine.Schema == schema))]
        : [];

    public static async ValueTask<ObjectImage> ReadAsync(IRowStore store, CancellationToken cancellationToken)
    {
        List<(Table, SqlValue[])> rows = [];
        HashSet<byte[]> stored = new(ByteOrder.Instance);
        IReadOnlyList<Table> tables = ObjectTables.All;
        await foreach ((byte[] key, byte[] value) in store
            .ScanAsync(SystemTables.RangeOf(tables[0].Id, tables[^1].Id), new ScanOptions(), cancellationToken).ConfigureAwait(false))
        {
            ReadOnlySpan<byte> bytes = NamespaceKey.BytesOf(key);
            Table table = tables[(int)(KeyEncoding.ReadInteger(ref bytes) - tables[0].Id)];
            rows.Add((table, table.Storage.Read(key, value)));
            if (table.Id == ObjectTables.Types.Id || table.Id == ObjectTables.Routines.Id)
                stored.Add([.. key, .. value]);
        }

        return new ObjectImage(rows) { Stored = stored };
    }

    /// <summary>Returns whether every type and routine of this version exists unchanged in a later version.</summary>
    public bool IsKeptBy(ObjectImage later) => later.Stored.IsSupersetOf(Stored);
}
