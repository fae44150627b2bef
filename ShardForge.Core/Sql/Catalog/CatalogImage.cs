using System.Collections.Concurrent;
using System.Diagnostics.CodeAnalysis;
using ShardForge.Sql.Execution.Changes.References;
using ShardForge.Sql.Objects;
using ShardForge.Sql.Security;
using ShardForge.Sql.SystemCatalog;

namespace ShardForge.Sql.Catalog;

/// <summary>Everything that is defined, as of one version of the catalog. Immutable and shared by all sessions of a node.</summary>
internal sealed class CatalogImage
{
    public const string PublicSchema = "public";

    /// <summary>The public schema exists without a row, so a row with this oid says that it was dropped.</summary>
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
    private readonly ConcurrentDictionary<long, TableReferences> _links = new();

    /// <summary><paramref name="schemas"/>: names and oids.</summary>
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

    /// <summary>The catalog that <see cref="WithPrivilegesOf"/> made this one from, or null if it is a stored one.</summary>
    public CatalogImage? Snapshot { get; private init; }

    /// <summary>The same definitions with the roles, owners and privileges of a later catalog.</summary>
    /// <remarks>An object that was dropped since can still be read at the snapshot, and keeps the privileges that it had.</remarks>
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

    /// <summary>Indexes that were built after the reader's snapshot. They are maintained, but do not have the entries of that snapshot.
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

    /// <summary>The same with oids, for those who ask about the server.</summary>
    public CatalogObjects Objects => _objects ??= new CatalogObjects(this);

    /// <summary>Of a cluster in which nothing was ever defined.</summary>
    public static CatalogImage Empty { get; } = new(Guid.Empty, SystemTables.FirstUserId, [], [], [], []);

    /// <summary>Drawn anew by every change, so two catalogs with one version are the same, committed or not.</summary>
    public Guid Version { get; }

    /// <summary>Of the next table or sequence.</summary>
    public long NextId { get; }

    public IReadOnlyCollection<string> Schemas => _schemas.Keys;

    public IReadOnlyCollection<Table> Tables => _tables.Values;

    public IReadOnlyCollection<View> Views => _views.Values;

    public IReadOnlyCollection<Sequence> Sequences => _sequences.Values;

    public bool HasSchema(string name) => _schemas.ContainsKey(name);

    /// <summary>0: the schema that every database has.</summary>
    public long GetSchemaOid(string name) => _schemas[name];

    public bool TryGetTable(string schema, string name, [NotNullWhen(true)] out Table? table) =>
        _tables.TryGetValue((schema, name), out table);

    public bool TryGetView(string schema, string name, [NotNullWhen(true)] out View? view) =>
        _views.TryGetValue((schema, name), out view) && !view.IsMaterialized;

    /// <summary>The materialized view whose rows a table holds, if any.</summary>
    public View? FindMaterialized(long table) =>
        _tablesById.TryGetValue(table, out Table? found) ? _views.GetValueOrDefault((found.Schema, found.Name)) : null;

    public Table GetTable(long id) => _tablesById[id];

    /// <summary>Foreign keys of all tables, its own too, that lead to this one.</summary>
    public IReadOnlyList<Reference> ReferencesTo(long table) => _references.GetValueOrDefault(table) ?? [];

    /// <summary>The same, ready for use by statements that change rows of the table.</summary>
    public TableReferences GetReferences(Table table) =>
        _links.GetOrAdd(table.Id, static (_, pair) => new TableReferences(pair.Catalog, pair.Table), (Catalog: this, Table: table));

    public bool TryGetSequence(string schema, string name, [NotNullWhen(true)] out Sequence? sequence) =>
        _sequences.TryGetValue((schema, name), out sequence);

    public Sequence GetSequence(long id) => _sequencesById[id];

    public bool TryGetIndexOwner(string schema, string index, [NotNullWhen(true)] out Table? table) =>
        _indexOwners.TryGetValue((schema, index), out table);

    /// <summary>Tables, indexes and sequences of a schema share their names.</summary>
    public bool IsTaken(string schema, string name) =>
        _tables.ContainsKey((schema, name)) || _sequences.ContainsKey((schema, name)) || _indexOwners.ContainsKey((schema, name))
        || _views.ContainsKey((schema, name)) || Defined.Types.Find(schema, name)?.Fields is not null;
}
