using System.Collections.Concurrent;
using System.Collections.Immutable;
using System.Diagnostics.CodeAnalysis;
using System.Runtime.CompilerServices;
using ShardForge.Sql.Catalog.Security;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Types;
using ShardForge.Storage;

namespace ShardForge.Sql.Catalog;

/// <summary>The definitions of one catalog version, in persistent collections that share unchanged parts with other versions.</summary>
internal sealed record CatalogContents
{
    /// <summary>The contents of a new database. The public schema has the stored OID 0.</summary>
    public static CatalogContents Empty { get; } = new();

    /// <summary>The database that these contents describe.</summary>
    public DatabaseId Database { get; init; }

    /// <summary>The cluster's databases. Only the contents of the default database have them.</summary>
    public DatabaseImage Databases { get; init; } = DatabaseImage.Empty;

    /// <summary>The stored rows from which everything else was built.</summary>
    public SortedMap Rows { get; init; } = SortedMap.Empty;

    public ImmutableSortedDictionary<string, long> Schemas { get; init; } =
        ImmutableSortedDictionary.Create<string, long>(StringComparer.Ordinal).Add(CatalogImage.PublicSchema, 0);

    public ImmutableSortedDictionary<long, Table> Tables { get; init; } = ImmutableSortedDictionary<long, Table>.Empty;

    public ImmutableSortedDictionary<long, View> Views { get; init; } = ImmutableSortedDictionary<long, View>.Empty;

    public ImmutableSortedDictionary<long, Sequence> Sequences { get; init; } = ImmutableSortedDictionary<long, Sequence>.Empty;

    public ImmutableSortedDictionary<long, RowRules> Rules { get; init; } = ImmutableSortedDictionary<long, RowRules>.Empty;

    public SecurityImage Security { get; init; } = SecurityImage.Empty;

    public ObjectImage Defined { get; init; } = ObjectImage.Empty;

    public CatalogLinks Links { get; init; } = CatalogLinks.Empty;

    /// <summary>Returns these contents with links that reflect how the objects with the given ids differ from an earlier version.</summary>
    public CatalogContents Relink(CatalogContents earlier, IEnumerable<long> ids) =>
        this with { Links = earlier.Links.With(ids.Select(id => (id, earlier.DefinitionsOf(id), DefinitionsOf(id)))) };

    // A materialized view is a table and a view with the same id.
    private object?[] DefinitionsOf(long id) =>
        [Tables.GetValueOrDefault(id), Views.GetValueOrDefault(id), Sequences.GetValueOrDefault(id), Defined.Find(Oids.Of(id)),
            Rules.GetValueOrDefault(id)];
}

/// <summary>
/// One version of the catalog in memory: all schemas, tables, views, sequences, types and roles. Immutable, and shared by all sessions of a
/// node. A version costs only what has changed, and computes everything else on first use.
/// </summary>
/// <remarks>Each lookup tells <see cref="CatalogDependencies"/> what it has asked for, before it consults any cache.</remarks>
internal sealed class CatalogImage(Guid version, long nextId, CatalogContents contents)
{
    public const string PublicSchema = "public";

    /// <summary>The public schema exists by default without a row. A row with this OID records that it was dropped.</summary>
    public const long DroppedOid = -1;

    private readonly CatalogContents _contents = contents;
    private readonly ConcurrentDictionary<long, Table> _tables = new();
    private readonly ConcurrentDictionary<long, Reference[]> _references = new();
    private readonly ConcurrentDictionary<object, object> _derived = new();
    private readonly ConcurrentDictionary<long, object> _derivedOfTables = new();
    private Tuple<Guid, CatalogImage>? _withLaterPrivileges;
    private ConcurrentDictionary<DatabaseId, CatalogImage>? _ofDatabases;
    private CatalogTypes? _types;
    private CatalogObjects? _objects;
    private Table[]? _allTables;
    private StrongBox<SlotRange?>? _home;

    /// <summary>The catalog of a cluster that has never run DDL.</summary>
    public static CatalogImage Empty { get; } = new(Guid.Empty, Oids.FirstUserId, CatalogContents.Empty);

    /// <summary>
    /// A unique value that every change generates anew. Two catalogs with the same version are identical, whether committed or not.
    /// </summary>
    public Guid Version { get; } = version;

    public InstalledExtensions Extensions => new(this);

    public CatalogCollations Collations => new(this);

    /// <summary>The position of this version in the log of changes, or 0 if it was not logged.</summary>
    public long Number { get; init; }

    /// <summary>The id for the next new object.</summary>
    public long NextId { get; } = nextId;

    public CatalogContents Contents => CatalogDependencies.NoteAll(_contents);

    public DatabaseId Database => _contents.Database;

    /// <summary>The same version of the default database's catalog, whose rows include those of all other databases.</summary>
    public CatalogImage Cluster { get => field ?? this; init; }

    public DatabaseImage Databases => CatalogDependencies.NoteAll(Cluster._contents.Databases);

    /// <summary>The slots of the database's new tables, or null for a built-in database that has no table yet.</summary>
    /// <remarks>
    /// A built-in database needs no row, so it lives where its oldest table does. That keeps the database of an upgraded cluster spread,
    /// and lets the first tables of a new cluster be created in parallel.
    /// </remarks>
    public SlotRange? Home => (_home ??= new(Cluster._contents.Databases.Find(Database)?.Home ?? (!Database.IsBuiltIn ? SlotRange.All
        : _contents.Tables.Values.FirstOrDefault(static table => table.Colocation is null)?.Home))).Value;

    /// <summary>The catalogs of other databases that have been built from this version of the <see cref="Cluster"/>.</summary>
    public ConcurrentDictionary<DatabaseId, CatalogImage> OfDatabases =>
        _ofDatabases ?? LazyInitializer.EnsureInitialized(ref _ofDatabases, static () => new(concurrencyLevel: 1, capacity: 4));

    /// <summary>Whether this is a version as it was stored or written, and not one that was adapted to an older snapshot.</summary>
    public bool IsPlain => Snapshot is null && UnreadableIndexes is null;

    public CatalogLinks Links => Contents.Links;

    public SecurityImage Security => _contents.Security;

    public ObjectImage Defined => _contents.Defined;

    public CatalogTypes Types => _types ?? LazyInitializer.EnsureInitialized(ref _types, () => new CatalogTypes(this));

    /// <summary>The catalog's objects by OID, for <c>pg_catalog</c> and the system information functions.</summary>
    public CatalogObjects Objects => _objects ?? LazyInitializer.EnsureInitialized(ref _objects, () => new CatalogObjects(this));

    /// <summary>The catalog that <see cref="WithPrivilegesOf"/> derived this catalog from, or null if this is a stored version.</summary>
    public CatalogImage? Snapshot { get; private init; }

    /// <summary>
    /// The indexes that were built after the reader's snapshot. Writes maintain them, but they lack entries for that snapshot, so reads
    /// cannot use them.
    /// </summary>
    public IReadOnlySet<TableIndex>? UnreadableIndexes { get; private init; }

    public IEnumerable<string> Schemas => Contents.Schemas.Keys.OrderBy(static name => name != PublicSchema);

    public IReadOnlyCollection<Table> Tables => CatalogDependencies.NoteAll(_allTables ??= [.. Contents.Tables.Keys.Select(GetTable)]);

    public IEnumerable<View> Views => Contents.Views.Values;

    public IEnumerable<Sequence> Sequences => Contents.Sequences.Values;

    /// <summary>Returns this catalog's definitions combined with the roles, owners, privileges and policies of a later catalog.</summary>
    /// <remarks>An object that has been dropped since can still be read at the snapshot, and keeps the privileges that it had.</remarks>
    public CatalogImage WithPrivilegesOf(CatalogImage later)
    {
        if (_withLaterPrivileges is { } known && known.Item1 == later.Version)
            return known.Item2;
        SecurityImage security = later.Security.WithObjectsOf(Security, OidsOf(this).Except(OidsOf(later)));
        ImmutableSortedDictionary<long, RowRules> rules = _contents.Rules
            .RemoveRange(_contents.Rules.Keys.Where(later._contents.Tables.ContainsKey)).SetItems(later._contents.Rules);
        CatalogImage merged =
            new(Version, NextId, _contents with { Security = security, Rules = rules }) { Snapshot = this, Cluster = Cluster };
        _withLaterPrivileges = new(later.Version, merged);
        return merged;

        static IEnumerable<uint> OidsOf(CatalogImage catalog) => NamedObject.AllOf(catalog).Select(static item => item.Oid);
    }

    /// <summary>Adapts the catalog to an older snapshot, which cannot use some indexes and reads the old storage of some tables.</summary>
    public CatalogImage Without(IReadOnlySet<TableIndex> unreadable, IEnumerable<Table> older) =>
        new(Version, NextId, _contents with { Tables = _contents.Tables.SetItems(older.ToDictionary(static table => table.Id)) })
        {
            UnreadableIndexes = unreadable,
            Cluster = Cluster,
        };

    // ---- by id

    /// <remarks>Each version returns its own copy, because the table's expressions are bound in that version.</remarks>
    public Table? FindTable(long id)
    {
        if (!_tables.TryGetValue(id, out Table? table) && _contents.Tables.TryGetValue(id, out Table? shared))
            table = _tables.GetOrAdd(id, shared with { Catalog = this });
        if (CatalogDependencies.AreRecorded)
            NoteTable(id, table);
        return table;
    }

    // The copy keeps its bound index expressions, so a later plan does not repeat the lookups that they needed.
    private static void NoteTable(long id, Table? table)
    {
        CatalogDependencies.Note(CatalogLookupKind.Object, id);
        if (table?.Indexes.Any(static index => index.Expressions.Any()) != true)
            return;
        CatalogDependencies.Note(CatalogLookupKind.Routines);
        CatalogDependencies.Note(CatalogLookupKind.Privileges, Oids.Of(id));
    }

    public Table GetTable(long id) => FindTable(id) ?? throw new KeyNotFoundException($"The catalog has no table with id {id}.");

    /// <summary>Returns this version's copy of a table if its definition is the same here, and otherwise the table itself.</summary>
    public Table GetOwnCopy(Table table) => FindTable(table.Id) is { } own
        && ReferenceEquals(own.Columns, table.Columns) && ReferenceEquals(own.Indexes, table.Indexes) ? own : table;

    /// <summary>Finds a view or a materialized view.</summary>
    public View? FindView(long id) => Find(_contents.Views, id);

    /// <summary>The materialized view whose rows a table holds, if any.</summary>
    public View? FindMaterialized(long table) => FindView(table) is { IsMaterialized: true } view ? view : null;

    /// <summary>Finds the triggers and policies of a table or view.</summary>
    public RowRules? FindRules(long relation) => Find(_contents.Rules, relation);

    public Sequence? FindSequence(long id) => Find(_contents.Sequences, id);

    public Sequence GetSequence(long id) =>
        FindSequence(id) ?? throw new KeyNotFoundException($"The catalog has no sequence with id {id}.");

    private static T? Find<T>(ImmutableSortedDictionary<long, T> objects, long id)
        where T : class
    {
        CatalogDependencies.Note(CatalogLookupKind.Object, id);
        return objects.GetValueOrDefault(id);
    }

    // ---- by name

    public bool HasSchema(string name) => FindSchemaOid(name) is not null;

    /// <summary>Returns a schema's stored OID, which is 0 for the built-in public schema.</summary>
    public long GetSchemaOid(string name) => FindSchemaOid(name) ?? throw new KeyNotFoundException($"The catalog has no schema {name}.");

    private long? FindSchemaOid(string name)
    {
        CatalogDependencies.Note(CatalogLookupKind.Schema, name: name);
        return _contents.Schemas.TryGetValue(name, out long oid) ? oid : null;
    }

    public bool TryGetTable(string schema, string name, [NotNullWhen(true)] out Table? table) =>
        (table = Named(schema, name, FindTable).FirstOrDefault(each => each.Name == name && each.Schema == schema)) is not null;

    public bool TryGetView(string schema, string name, [NotNullWhen(true)] out View? view) =>
        (view = Named(schema, name, FindView).FirstOrDefault(each => each.Name == name && each.Schema == schema && !each.IsMaterialized))
            is not null;

    public bool TryGetSequence(string schema, string name, [NotNullWhen(true)] out Sequence? sequence) =>
        (sequence = Named(schema, name, FindSequence).FirstOrDefault(each => each.Name == name && each.Schema == schema)) is not null;

    public bool TryGetIndexOwner(string schema, string index, [NotNullWhen(true)] out Table? table) =>
        (table = Named(schema, index, FindTable).LastOrDefault(
            each => each.Schema == schema && each.Indexes.Any(own => own.Name == index && !own.IsHidden))) is not null;

    /// <summary>
    /// Returns whether a relation name is in use. A schema's tables, views, indexes, sequences and composite types share one namespace.
    /// </summary>
    public bool IsTaken(string schema, string name) => TryGetTable(schema, name, out _) || TryGetSequence(schema, name, out _)
        || TryGetIndexOwner(schema, name, out _) || TryGetView(schema, name, out _) || Defined.Types.Find(schema, name)?.Fields is not null;

    private IEnumerable<T> Named<T>(string schema, string name, Func<long, T?> find)
        where T : class
    {
        CatalogDependencies.Note(CatalogLookupKind.Name, id: 0, schema, name);
        return _contents.Links.Named(schema, name).Select(find).OfType<T>();
    }

    // ---- by what they refer to

    /// <summary>
    /// Returns the foreign keys that reference a table, including the table's own. For a partition they include those that reference its
    /// ancestors, with the partition's column ids.
    /// </summary>
    public IReadOnlyList<Reference> ReferencesTo(long table) => CatalogDependencies.NoteAll(_references.GetOrAdd(table,
        static (id, catalog) => [
            .. from target in catalog.FindTable(id) is { } own ? catalog.LineOf(own) : []
               from child in catalog.Links.ChildrenOf(target.Id).Select(catalog.GetTable)
               from key in child.ForeignKeys
               where key.ReferencedTable == target.Id
               select new Reference(child, key.ToPartition(catalog, catalog.GetTable(id))),
        ], this));

    public bool IsReferenced(long table)
    {
        CatalogDependencies.Note(CatalogLookupKind.Referenced, table);
        return _contents.Links.ChildrenOf(table).Any()
            || (_contents.Tables.GetValueOrDefault(table) is { Parent: not 0 } partition
                && IsReferenced(StackGuard.Descend(partition).Parent));
    }

    /// <summary>Returns the views and materialized views that read a relation.</summary>
    public IEnumerable<View> ViewsOn(long relation) => UsersOf(relation, FindView).Where(view => view.Sources.Contains(relation));

    /// <summary>Returns the sequences that are OWNED BY a column of a table.</summary>
    public IEnumerable<Sequence> SequencesOf(long table) => UsersOf(table, FindSequence);

    /// <summary>Returns the objects of one kind among <see cref="CatalogLinks.UsersOf"/>.</summary>
    public IEnumerable<T> UsersOf<T>(long id, Func<long, T?> find)
        where T : class => Links.UsersOf(id).Select(find).OfType<T>();

    /// <summary>Returns all extended statistics, each with its table.</summary>
    public IEnumerable<(Table Table, ExtendedStatistics Statistics)> GetStatistics() => Links.With(CatalogMark.Statistics).Select(GetTable)
        .SelectMany(static table => table.Statistics, static (table, statistics) => (table, statistics));

    public IEnumerable<Table> TablesIn(string schema) =>
        Links.In(schema).Select(FindTable).OfType<Table>().Where(each => each.Schema == schema);

    public IEnumerable<View> ViewsIn(string schema) =>
        Links.In(schema).Select(FindView).OfType<View>().Where(each => each.Schema == schema);

    public IEnumerable<Sequence> SequencesIn(string schema) =>
        Links.In(schema).Select(FindSequence).OfType<Sequence>().Where(each => each.Schema == schema);

    /// <summary>Whether an object of the database is owned by a role, or names it in a privilege or a policy.</summary>
    public bool NeedsRole(uint role) =>
        Security.IsNeeded(role) || Contents.Rules.Values.Any(rules => rules.Policies.Any(policy => policy.Roles.Contains(role)));

    // ---- what later stages compute

    /// <summary>Returns what a later stage computes from this version of the catalog, and computes it only once for each key.</summary>
    public object GetDerived<TState>(object key, Func<object, TState, object> compute, TState state) =>
        CatalogDependencies.NoteAll(_derived.GetOrAdd(key, compute, state));

    /// <summary>Does the same for a table's id, without boxing it.</summary>
    public object GetDerivedOfTable<TState>(long id, Func<long, TState, object> compute, TState state) =>
        CatalogDependencies.NoteAll(_derivedOfTables.GetOrAdd(id, compute, state));

    /// <summary>Drops what has been computed from this version. A statement that still uses the version computes it again.</summary>
    /// <remarks>
    /// A cached plan keeps the version in which it was made alive, and the rows of <c>pg_attribute</c> alone can take many megabytes.
    /// </remarks>
    public void ReleaseCaches()
    {
        (_types, _objects, _allTables, _withLaterPrivileges) = (null, null, null, null);
        Clear(_tables);
        Clear(_references);
        Clear(_derived);
        Clear(_derivedOfTables);
        foreach (CatalogImage other in Interlocked.Exchange(ref _ofDatabases, null)?.Values ?? [])
            other.ReleaseCaches();

        // Clearing allocates, even if there is nothing to clear.
        static void Clear<TKey, TValue>(ConcurrentDictionary<TKey, TValue> cache)
            where TKey : notnull
        {
            if (!cache.IsEmpty)
                cache.Clear();
        }
    }

    // ---- comparing versions

    /// <summary>Whether both are plain versions with the same roles, extensions and collations, on which all plans depend.</summary>
    public bool HasBasisOf(CatalogImage other) =>
        IsPlain && other.IsPlain && Database == other.Database && Security.HasRolesOf(other.Security)
        && Defined.TextSearch == other.Defined.TextSearch && ReferenceEquals(Defined.Publications, other.Defined.Publications)
        && ReferenceEquals(Defined.Extensions, other.Defined.Extensions) && ReferenceEquals(Defined.Collations, other.Defined.Collations);

    /// <summary>Whether a lookup has the same result in another version. Versions share the instances of unchanged definitions.</summary>
    public bool AnswersAlike(CatalogImage other, CatalogLookup lookup) =>
        AnswerTo(lookup).SequenceEqual(other.AnswerTo(lookup), ReferenceEqualityComparer.Instance) && lookup.Kind switch
        {
            CatalogLookupKind.Privileges => Security.OwnerOf((uint)lookup.Id) == other.Security.OwnerOf((uint)lookup.Id),
            CatalogLookupKind.Schema => FindSchemaOid(lookup.Name) == other.FindSchemaOid(lookup.Name),
            CatalogLookupKind.Referenced => IsReferenced(lookup.Id) == other.IsReferenced(lookup.Id),
            _ => true,
        };

    private IEnumerable<object?> AnswerTo(CatalogLookup lookup) => lookup.Kind switch
    {
        CatalogLookupKind.Object => _contents.Links.WithPart(Oids.Of(lookup.Id)).Append(lookup.Id).SelectMany(DefinitionsOf),
        CatalogLookupKind.Name => _contents.Links.Named(lookup.Schema, lookup.Name).SelectMany(DefinitionsOf),
        CatalogLookupKind.Privileges => [Security.ColumnGrantsOn((uint)lookup.Id)],
        CatalogLookupKind.Overloads => [Defined.OverloadsOf(lookup.Name)],
        CatalogLookupKind.Routines => [Defined.Routines, Defined.Generation],
        _ => [],
    };

    private object?[] DefinitionsOf(long id) =>
        [_contents.Tables.GetValueOrDefault(id), FindView(id), FindSequence(id), Defined.Types.Find(Oids.Of(id)), FindRules(id)];
}
