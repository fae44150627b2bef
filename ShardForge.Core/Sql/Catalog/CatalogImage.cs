using System.Collections.Concurrent;
using System.Diagnostics.CodeAnalysis;
using ShardForge.Sql.Catalog.Security;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Catalog;

/// <summary>
/// One version of the catalog in memory: all schemas, tables, views, sequences, types and roles. Immutable, and shared by all sessions of a
/// node.
/// </summary>
internal sealed class CatalogImage
{
    public const string PublicSchema = "public";

    /// <summary>The public schema exists by default without a row. A row with this OID records that it was dropped.</summary>
    public const long DroppedOid = -1;

    private readonly Dictionary<(string Schema, string Name), Table> _tables = [];
    private readonly Dictionary<(string Schema, string Name), Sequence> _sequences = [];
    private readonly Dictionary<(string Schema, string Name), View> _views = [];
    private readonly Dictionary<long, Sequence> _sequencesById = [];
    private readonly Dictionary<long, Table> _tablesById = [];
    private readonly Dictionary<long, List<Reference>> _references = [];
    private readonly Dictionary<(string Schema, string Name), Table> _indexOwners = [];
    private readonly Dictionary<string, long> _schemas = new(StringComparer.Ordinal) { [PublicSchema] = 0 };
    private CatalogObjects? _objects;
    private Tuple<Guid, CatalogImage>? _withLaterPrivileges;
    private readonly ConcurrentDictionary<object, object> _derived = new();
    private readonly ConcurrentDictionary<long, object> _derivedOfTables = new();

    /// <summary>Builds the catalog. <paramref name="schemas"/> maps schema names to OIDs.</summary>
    public CatalogImage(Guid version, long nextId, IEnumerable<KeyValuePair<string, long>> schemas, IEnumerable<Table> tables,
        IEnumerable<Sequence> sequences, IEnumerable<View> views)
    {
        Version = version;
        NextId = nextId;
        foreach ((string name, long oid) in schemas)
            _schemas[name] = oid;
        if (_schemas[PublicSchema] == DroppedOid)
            _schemas.Remove(PublicSchema);
        foreach (Table table in tables)
        {
            _tables.Add((table.Schema, table.Name), table);
            _tablesById.Add(table.Id, table);
            table.Catalog ??= this;
            foreach (TableIndex index in table.Indexes)
            {
                if (!index.IsHidden)
                    _indexOwners[(table.Schema, index.Name)] = table;
            }

            foreach (ForeignKey key in table.ForeignKeys)
            {
                if (!_references.TryGetValue(key.ReferencedTable, out List<Reference>? references))
                    _references.Add(key.ReferencedTable, references = []);
                references.Add(new Reference(table, key));
            }
        }

        foreach (Sequence sequence in sequences)
        {
            _sequences.Add((sequence.Schema, sequence.Name), sequence);
            _sequencesById.Add(sequence.Id, sequence);
        }

        foreach (View view in views)
            _views.Add((view.Schema, view.Name), view);
    }

    public SecurityImage Security { get; init; } = SecurityImage.Empty;

    public ObjectImage Defined { get; init; } = ObjectImage.Empty;

    /// <summary>The catalog that <see cref="WithPrivilegesOf"/> derived this catalog from, or null if this is a stored version.</summary>
    public CatalogImage? Snapshot { get; private init; }

    /// <summary>Returns this catalog's definitions combined with the roles, owners and privileges of a later catalog.</summary>
    /// <remarks>An object that has been dropped since can still be read at the snapshot, and keeps the privileges that it had.</remarks>
    public CatalogImage WithPrivilegesOf(CatalogImage later)
    {
        if (_withLaterPrivileges is { } known && known.Item1 == later.Version)
            return known.Item2;
        HashSet<uint> dropped = [.. OidsOf(this).Except(OidsOf(later))];
        Dictionary<string, long> schemas = new(_schemas);
        schemas.TryAdd(PublicSchema, DroppedOid);
        CatalogImage merged = new(Version, NextId, schemas, Tables, Sequences, Views)
        {
            Security = later.Security.WithObjectsOf(Security, dropped),
            Defined = Defined,
            Snapshot = this,
        };
        _withLaterPrivileges = new(later.Version, merged);
        return merged;

        static IEnumerable<uint> OidsOf(CatalogImage catalog) => NamedObject.AllOf(catalog).Select(static item => item.Oid);
    }

    /// <summary>
    /// The indexes that were built after the reader's snapshot. Writes maintain them, but they lack entries for that snapshot, so reads
    /// cannot use them.
    /// </summary>
    public IReadOnlySet<TableIndex>? UnreadableIndexes { get; private init; }

    public CatalogImage Without(IReadOnlySet<TableIndex> unreadable)
    {
        Dictionary<string, long> schemas = new(_schemas);
        schemas.TryAdd(PublicSchema, DroppedOid);
        return new(Version, NextId, schemas, Tables, Sequences, Views)
        {
            Security = Security,
            Defined = Defined,
            UnreadableIndexes = unreadable,
        };
    }

    public Table? FindTable(long id) => _tablesById.GetValueOrDefault(id);

    public CatalogTypes Types => field ??= new CatalogTypes(this);

    /// <summary>The catalog's objects by OID, for <c>pg_catalog</c> and the system information functions.</summary>
    public CatalogObjects Objects => _objects ??= new CatalogObjects(this);

    /// <summary>The catalog of a cluster that has never run DDL.</summary>
    public static CatalogImage Empty { get; } = new(Guid.Empty, Oids.FirstUserId, [], [], [], []);

    /// <summary>
    /// A unique value that every change generates anew. Two catalogs with the same version are identical, whether committed or not.
    /// </summary>
    public Guid Version { get; }

    /// <summary>The id for the next new object.</summary>
    public long NextId { get; }

    public IReadOnlyCollection<string> Schemas => _schemas.Keys;

    public IReadOnlyCollection<Table> Tables => _tables.Values;

    public IReadOnlyCollection<View> Views => _views.Values;

    public IReadOnlyCollection<Sequence> Sequences => _sequences.Values;

    public bool HasSchema(string name) => _schemas.ContainsKey(name);

    /// <summary>Returns a schema's stored OID, which is 0 for the built-in public schema.</summary>
    public long GetSchemaOid(string name) => _schemas[name];

    public bool TryGetTable(string schema, string name, [NotNullWhen(true)] out Table? table) =>
        _tables.TryGetValue((schema, name), out table);

    public bool TryGetView(string schema, string name, [NotNullWhen(true)] out View? view) =>
        _views.TryGetValue((schema, name), out view) && !view.IsMaterialized;

    /// <summary>The materialized view whose rows a table holds, if any.</summary>
    public View? FindMaterialized(long table) =>
        _tablesById.TryGetValue(table, out Table? found) ? _views.GetValueOrDefault((found.Schema, found.Name)) : null;

    public Table GetTable(long id) => _tablesById[id];

    /// <summary>Returns the foreign keys that reference a table, including the table's own.</summary>
    public IReadOnlyList<Reference> ReferencesTo(long table) => _references.GetValueOrDefault(table) ?? [];

    public bool TryGetSequence(string schema, string name, [NotNullWhen(true)] out Sequence? sequence) =>
        _sequences.TryGetValue((schema, name), out sequence);

    public Sequence GetSequence(long id) => _sequencesById[id];

    public bool TryGetIndexOwner(string schema, string index, [NotNullWhen(true)] out Table? table) =>
        _indexOwners.TryGetValue((schema, index), out table);

    /// <summary>
    /// Returns whether a relation name is in use. A schema's tables, views, indexes, sequences and composite types share one namespace.
    /// </summary>
    public bool IsTaken(string schema, string name) =>
        _tables.ContainsKey((schema, name)) || _sequences.ContainsKey((schema, name)) || _indexOwners.ContainsKey((schema, name))
        || _views.ContainsKey((schema, name)) || Defined.Types.Find(schema, name)?.Fields is not null;

    /// <summary>Returns what a later stage computes from this version of the catalog, and computes it only once for each key.</summary>
    public object GetDerived<TState>(object key, Func<object, TState, object> compute, TState state) =>
        _derived.GetOrAdd(key, compute, state);

    /// <summary>Does the same for a table's id, without boxing it.</summary>
    public object GetDerivedOfTable<TState>(long id, Func<long, TState, object> compute, TState state) =>
        _derivedOfTables.GetOrAdd(id, compute, state);
}
