using System.Collections.Concurrent;
using System.Collections.Immutable;
using System.Diagnostics.CodeAnalysis;
using ShardForge.Sql.Catalog.Security;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Catalog;

/// <summary>All objects with an oid in one catalog version. Each entry is built on first use, and is immutable to its readers.</summary>
/// <remarks>
/// Oids below 16,384 are PostgreSQL's built-in ones. The oid of a user object is its catalog id, shifted above that range.
/// </remarks>
internal sealed class CatalogObjects
{
    public const uint PublicOid = 2_200;

    private static readonly SchemaEntry s_pgCatalog = new(11, SystemRelation.PgCatalog);
    private static readonly SchemaEntry s_information = new(13_000, SystemRelation.InformationSchema);
    private static readonly SchemaEntry[] s_systemSchemas = [s_pgCatalog, s_information, new SchemaEntry(99, "pg_toast")];
    private static readonly Dictionary<uint, RelationEntry> s_system =
        SystemRelation.All.Select(ToEntry).ToDictionary(static each => each.Oid);

    private readonly CatalogImage _image;
    private readonly ConcurrentDictionary<string, SchemaEntry> _schemas;
    private readonly ConcurrentDictionary<long, RelationEntry> _entries;

    // The oids of the objects that the lists are limited to, in ascending order, or null.
    private readonly uint[]? _scope;

    public CatalogObjects(CatalogImage image) => (_image, _schemas, _entries) = (image, new(StringComparer.Ordinal), new());

    private CatalogObjects(CatalogObjects whole, uint[] scope) =>
        (_image, _schemas, _entries, _scope) = (whole._image, whole._schemas, whole._entries, scope);

    public IReadOnlyCollection<SchemaEntry> Schemas =>
        CatalogDependencies.NoteAll(field ??= [.. s_systemSchemas, .. _image.Schemas.Select(name => FindSchema(name)!)]);

    public IReadOnlyCollection<RelationEntry> Relations => CatalogDependencies.NoteAll(field ??=
    [
        .. _scope?.Select(s_system.GetValueOrDefault).OfType<RelationEntry>() ?? s_system.Values, .. Sequences,
        .. Listed(_image.Contents.Tables).SelectMany(static table => table.Indexes.Prepend(table)),
        .. Listed(_image.Contents.Views).Where(static view => view.Kind == 'v'),
        .. Types.Where(static type => type.Kind == UserTypeKind.Composite).Select(type => FindEntry(type.Id)!),
    ]);

    public IEnumerable<RelationEntry> Sequences => Listed(_image.Contents.Sequences);

    /// <summary>The columns of all user tables.</summary>
    public IEnumerable<ColumnEntry> UserColumns => Listed(_image.Contents.Tables).SelectMany(static relation => relation.Columns);

    /// <summary>The columns of tables and views that have a default or a generation expression.</summary>
    public IEnumerable<ColumnEntry> ColumnsWithExpression => Listed(_image.Contents.Views).Where(static view => view.Kind == 'v')
        .SelectMany(static view => view.Columns).Concat(UserColumns).Where(static column => column.Expression is not null);

    public IEnumerable<ConstraintEntry> Constraints =>
        Listed(_image.Contents.Tables).SelectMany(static table => table.Constraints).OrderBy(static each => each.Kind == 'f');

    /// <summary>The types, routines and extensions.</summary>
    public IEnumerable<SchemaObject> Defined => _scope?.Select(_image.Defined.Find).OfType<SchemaObject>() ?? _image.Defined.All;

    public IEnumerable<UserType> Types => _scope is null ? _image.Defined.Types.Definitions : Defined.OfType<UserType>();

    public IEnumerable<KeyValuePair<CommentKey, string>> Comments =>
        _scope?.SelectMany(_image.Defined.CommentsOn) ?? _image.Defined.Comments;

    /// <summary>Returns a view that lists only these objects and their parts, besides all schemas. Lookups find everything.</summary>
    public CatalogObjects LimitTo(IEnumerable<uint> oids) => new(this, [.. oids.Distinct().Order()]);

    private IEnumerable<RelationEntry> Listed<T>(ImmutableSortedDictionary<long, T> objects) =>
        (_scope?.Select(Oids.IdOf).Where(objects.ContainsKey) ?? objects.Keys).Select(id => FindEntry(id)!);

    /// <summary>Whether a schema or relation has the oid.</summary>
    public bool Exists(uint oid) => TryGetRelation(oid, out _) || Schemas.Any(schema => schema.Oid == oid);

    public static bool IsSystem(SchemaEntry schema) => schema == s_pgCatalog || schema == s_information;

    public bool TryGetRelation(uint oid, [NotNullWhen(true)] out RelationEntry? relation)
    {
        if (oid < Oids.FirstUserOid)
            return s_system.TryGetValue(oid, out relation);

        // An entry has nothing that a plan reads besides the definition and the privileges, which the security image records.
        CatalogDependencies.Note(CatalogLookupKind.Object, Oids.IdOf(oid));
        using CatalogDependencies.Scope unrecorded = CatalogDependencies.Record(dependencies: null);
        relation = FindEntry(Oids.IdOf(oid)) ?? FindOwner(oid)?.Indexes.FirstOrDefault(index => index.Oid == oid);
        return relation is not null;
    }

    public bool TryGetRelation(string schema, string name, [NotNullWhen(true)] out RelationEntry? relation)
    {
        long? id = _image.Defined.Types.Find(schema, name)?.Definition is { Kind: UserTypeKind.Composite } type ? type.Id
            : _image.TryGetView(schema, name, out View? view) ? view.Id
            : _image.TryGetTable(schema, name, out Table? table) ? table.Id
            : _image.TryGetIndexOwner(schema, name, out table) ? table.Indexes.First(index => index.Name == name).Oid
            : _image.TryGetSequence(schema, name, out Sequence? sequence) ? sequence.Id : null;
        relation = null;
        return id is { } found ? TryGetRelation(Oids.Of(found), out relation)
            : SystemRelation.TryGet(schema, name, out SystemRelation? system) && TryGetRelation(system.Oid, out relation);
    }

    public RelationEntry GetRelation(long id) =>
        TryGetRelation(Oids.Of(id), out RelationEntry? relation) ? relation : throw new KeyNotFoundException($"No relation has id {id}.");

    public ConstraintEntry? FindConstraint(uint oid) => FindOwner(oid)?.Constraints.FirstOrDefault(constraint => constraint.Oid == oid);

    public SchemaEntry? FindSchema(string name) => _image.HasSchema(name)
        ? _schemas.GetOrAdd(name, static (name, objects) => objects.CreateSchema(name), this)
        : Array.Find(s_systemSchemas, schema => schema.Name == name);

    public RelationEntry? FindRelation(IReadOnlyList<string> parts, EvaluationContext context)
    {
        IEnumerable<string> schemas = parts.Count == 2 ? [context.ResolveSchema(parts[0])] : PathOf(context);
        foreach (string schema in schemas)
        {
            if (TryGetRelation(schema, parts[^1], out RelationEntry? found))
                return found;
        }

        return null;
    }

    /// <summary>Whether the unqualified name resolves to this relation, and not to one that is earlier on the search path.</summary>
    public bool IsVisible(RelationEntry relation, EvaluationContext context) => FindRelation([relation.Name], context) == relation;

    private static IEnumerable<string> PathOf(EvaluationContext context) => context.SearchPath.Contains(SystemRelation.PgCatalog)
        ? context.SearchPath : context.SearchPath.Prepend(SystemRelation.PgCatalog);

    private RelationEntry? FindOwner(uint part) => _image.Links.WithPart(part).Select(FindEntry).FirstOrDefault();

    private RelationEntry? FindEntry(long id)
    {
        if (_entries.TryGetValue(id, out RelationEntry? entry))
            return entry;
        entry = _image.FindTable(id) is { } table ? CreateTable(table)
            : _image.FindView(id) is { } view ? CreateView(view)
            : _image.FindSequence(id) is { } sequence ? CreateSequence(sequence)
            : _image.Defined.Types.Find(Oids.Of(id))?.Definition is { Kind: UserTypeKind.Composite } type
                ? WithColumns(new(type.Oid, type.Name, GetSchema(type.Schema), 'c') { DroppedNumbers = type.DroppedNumbers }, type.Parts)
                : null;
        return entry is null ? null : _entries.GetOrAdd(id, entry);
    }

    private SchemaEntry GetSchema(string name) => FindSchema(name) ?? throw new KeyNotFoundException($"The catalog has no schema {name}.");

    private SchemaEntry CreateSchema(string name)
    {
        SchemaEntry schema = new(_image.GetSchemaOid(name) is > 0 and long id ? Oids.Of(id) : PublicOid, name);
        uint owner = _image.Security.OwnerOf(schema.Oid);
        IReadOnlyList<PrivilegeGrant>? initial = schema.Oid == PublicOid ? AccessList.DefaultOf(NamedObject.Of(schema), owner) : null;
        return schema with { Role = owner, Access = AccessList.Write(_image.Security.GrantsOn(schema.Oid) ?? initial, _image.Security) };
    }

    /// <summary>Adds the owner and the ACL to a new entry.</summary>
    private RelationEntry WithPrivileges(RelationEntry entry) => entry with
    {
        Role = _image.Security.OwnerOf((entry.Owner ?? entry).Oid),
        Access = AccessList.Write(_image.Security.GrantsOn(entry.Oid), _image.Security),
    };

    private RelationEntry CreateView(View view)
    {
        RelationEntry entry = WithColumns(new RelationEntry(Oids.Of(view.Id), view.Name, GetSchema(view.Schema), 'v') { View = view },
            view.Columns.Select(static column => new TypePart(column.Name, column.TypeOid, column.Modifier, column.Collation)));
        entry.Columns = [.. entry.Columns.Select((column, i) => column with { Default = view.Columns[i].Default })];
        return entry;
    }

    /// <summary>
    /// Completes a view or composite type. A column of a table's row type is listed as <c>record</c> unless that type is stored, because
    /// the other row types are built from these entries.
    /// </summary>
    private RelationEntry WithColumns(RelationEntry relation, IEnumerable<TypePart> columns)
    {
        RelationEntry entry = WithPrivileges(relation);
        entry.Columns = [.. columns.Select((column, i) => new ColumnEntry(entry, ColumnEntry.NumberAt(i, entry.DroppedNumbers),
            column.Name, TypeOf(column.Type).WithOwn(column.Collation), column.Modifier, IsNotNull: false))];
        return entry;

        SqlType TypeOf(uint oid) =>
            _image.Defined.Types.Find(oid) ?? ((oid & UserTypes.ArrayBit) == 0 ? SqlTypes.Record : SqlTypes.Record.Array);
    }

    private static RelationEntry ToEntry(SystemRelation relation)
    {
        RelationEntry entry = new(relation.Oid, relation.Name,
            relation.Schema == s_pgCatalog.Name ? s_pgCatalog : s_information, relation.IsView ? 'v' : 'r');
        entry.Columns = [.. relation.Columns.Select(
            (column, i) => new ColumnEntry(entry, i + 1, column.Name, column.Type, column.Modifier, column.IsNotNull))];
        return entry;
    }

    private static ConstraintEntry ToConstraint(ForeignKey key, RelationEntry table, RelationEntry referenced)
    {
        IReadOnlyList<int> columns = [.. key.Columns.Select(id => table.FindColumn(id)!.Number)];
        return new ConstraintEntry(Oids.Of(key.Oid), key.Name, table, 'f', new Lazy<IReadOnlyList<int>>(columns))
        {
            ForeignKey = key,
            Referenced = referenced,
            ReferencedColumns = [.. key.ReferencedColumns.Select(id => referenced.FindColumn(id)!.Number)],
            Index = referenced.Indexes.FirstOrDefault(index => index.Index!.Id == key.FindTarget(referenced.Table!).Id),
        };
    }

    private RelationEntry CreateTable(Table table)
    {
        View? view = _image.FindMaterialized(table.Id);
        RelationEntry entry = WithPrivileges(new RelationEntry(Oids.Of(table.Oid), table.Name, GetSchema(table.Schema), view is null
            ? 'r' : 'm')
        { Table = table, View = view, HasReferences = table.ForeignKeys.Count > 0 || _image.IsReferenced(table.Id) });
        Sequence[] owned = [.. _image.SequencesOf(table.Id)];
        entry.Columns = [.. table.Columns.Where(static column => !column.IsHidden).Select((column, i) =>
            new ColumnEntry(entry, table.NumberOfColumn(i), column.Name, column.DeclaredType, column.Modifier, column.IsNotNull, column)
            {
                Default = DefaultOf(column),
                Generated = column.Generated is { } text ? WithTypeOf(column, text) : null,
                Sequence = Array.FindLast(owned, each => each.OwnerColumn == column.Id) is { } sequence ? FindEntry(sequence.Id) : null,
            })];
        entry.Indexes = [.. table.Indexes.Where(static index => !index.IsHidden).Select(index => CreateIndex(entry, table, index))];
        entry.LazyConstraints = new(() => [.. ConstraintsOf(entry, table)], LazyThreadSafetyMode.PublicationOnly);
        return entry;
    }

    private static RelationEntry CreateIndex(RelationEntry owner, Table table, TableIndex index)
    {
        RelationEntry entry = new(Oids.Of(index.Oid), index.Name, owner.Schema, 'i')
        {
            Table = table,
            Index = index,
            Owner = owner,
            Role = owner.Role,
        };
        ColumnEntry?[] columns = [.. index.Columns.Select(static part => part.ColumnId).Concat(index.Included).Select(owner.FindColumn)];
        entry.LazyColumns = new(() => [.. index.ColumnNamesIn(table).Select((name, i) => new ColumnEntry(entry, i + 1, name,
            columns[i]?.Type ?? TypeOfKey(table, index.Columns[i]),
            (columns[i] ?? owner.FindColumn(index.Columns[i].ShownColumnIn(table)))?.Modifier ?? TypeModifier.None,
            IsNotNull: false))], LazyThreadSafetyMode.PublicationOnly);
        return entry;
    }

    private IEnumerable<ConstraintEntry> ConstraintsOf(RelationEntry entry, Table table)
    {
        foreach (RelationEntry index in entry.Indexes.Where(static each => each.Index!.IsPrimary || each.Index.IsConstraint))
        {
            yield return new ConstraintEntry(index.Oid, index.Name, entry,
                index.Index!.IsDeclaredPrimary ? 'p' : index.Index.IsExclusion ? 'x' : 'u',
                new Lazy<IReadOnlyList<int>>(
                    [.. index.Index.Columns.Select(part => entry.FindColumn(part.ShownColumnIn(table))?.Number ?? 0)]))
            { Index = index };
        }

        foreach (TableCheckConstraint check in table.Checks)
        {
            yield return new ConstraintEntry(Oids.Of(check.Oid), check.Name, entry, 'c', new Lazy<IReadOnlyList<int>>(
                () => [.. ExpressionColumns.NamesIn(check.Condition)
                    .SelectMany(name => entry.Columns.Where(column => column.Name == name), static (_, column) => column.Number)]))
            { Check = check };
        }

        foreach (ForeignKey key in table.ForeignKeys)
            yield return ToConstraint(key, entry, GetRelation(key.ReferencedTable));
    }

    private string? DefaultOf(Column column)
    {
        // As in PostgreSQL, a null default is listed only where it passes through a length check or replaces the default of a domain.
        if (string.Equals(column.Default, "NULL", StringComparison.OrdinalIgnoreCase))
        {
            return column.Modifier < 0 && !column.DeclaredType.IsDomain ? null
                : $"NULL::{NameOfAnyLength(column.Type)}";
        }

        if (column.Default is { } text)
            return WithTypeOf(column, text);
        return column is { SequenceId: { } id, Identity: IdentityKind.None } && _image.FindSequence(id) is not null
            ? $"nextval({Oids.Of(id)})" : null;
    }

    // Gives a bare literal its type. The fields of an interval type, such as "interval day", decide what '5' means, so the cast keeps them.
    private static string WithTypeOf(Column column, string text) => text is not (['\'', ..] or ['E', '\'', ..]) ? text
        : column.Type == SqlTypes.Interval ? $"({text})::{TypeModifier.Format(column.Type, column.Modifier)}"
        : $"({text})::{NameOfAnyLength(column.Type)}";

    // A cast to "character" or "bit" would cut the value to a length of 1.
    public static string NameOfAnyLength(SqlType type) =>
        (type.Element ?? type) is var single && (single == SqlTypes.Char || single == SqlTypes.Bit)
            ? $"\"{single.Name}\"{(single == type ? "" : "[]")}" : type.NameIn(EvaluationContext.Default with { SearchPath = [] });

    private RelationEntry CreateSequence(Sequence sequence)
    {
        RelationEntry entry = WithPrivileges(
            new RelationEntry(Oids.Of(sequence.Id), sequence.Name, GetSchema(sequence.Schema), 'S') { Sequence = sequence });
        entry.IsIdentity = _image.FindTable(sequence.OwnerTable)?.Columns
            .Any(column => column.Id == sequence.OwnerColumn && column.Identity != IdentityKind.None) == true;
        entry.Columns =
        [
            new ColumnEntry(entry, 1, "last_value", SqlTypes.Int8, TypeModifier.None, IsNotNull: true),
            new ColumnEntry(entry, 2, "log_cnt", SqlTypes.Int8, TypeModifier.None, IsNotNull: true),
            new ColumnEntry(entry, 3, "is_called", SqlTypes.Boolean, TypeModifier.None, IsNotNull: true),
        ];
        return entry;
    }

    private static SqlType TypeOfKey(Table table, IndexColumn column) => column.Expression is { } text
        ? RowExpression.Bind(table, text, isCondition: false).Type : table.Columns[table.IndexOfColumn(column.ColumnId)].Type;
}
