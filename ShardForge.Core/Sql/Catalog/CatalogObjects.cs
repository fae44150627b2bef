using System.Collections.Concurrent;
using System.Diagnostics.CodeAnalysis;
using ShardForge.Sql.Catalog.Security;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Catalog;

internal sealed record SchemaEntry(uint Oid, string Name)
{
    /// <summary>The oid of the schema's owner.</summary>
    public uint Role { get; init; } = Security.Role.Administrator.Oid;

    /// <summary>The ACL as text (see <see cref="AccessList"/>), or null for the default.</summary>
    public IReadOnlyList<string>? Access { get; init; }
}

/// <summary>A row of <c>pg_class</c>. <paramref name="Kind"/> is the <c>relkind</c> letter.</summary>
internal sealed record RelationEntry(uint Oid, string Name, SchemaEntry Schema, char Kind)
{
    /// <summary>The table's definition. For an index, it is the indexed table.</summary>
    public Table? Table { get; init; }

    public TableIndex? Index { get; init; }

    /// <summary>The entry of an index's table.</summary>
    public RelationEntry? Owner { get; init; }

    public Sequence? Sequence { get; init; }

    public View? View { get; init; }

    /// <summary>The oid of the relation's owner.</summary>
    public uint Role { get; init; } = Security.Role.Administrator.Oid;

    /// <summary>The ACL as text (see <see cref="AccessList"/>), or null for the default.</summary>
    public IReadOnlyList<string>? Access { get; init; }

    /// <summary>Whether the table has foreign keys or is referenced by any.</summary>
    public bool HasReferences { get; set; }

    /// <summary>Whether the sequence belongs to an identity column.</summary>
    public bool IsIdentity { get; set; }

    /// <summary>The columns, without hidden ones.</summary>
    public IReadOnlyList<ColumnEntry> Columns
    {
        get => LazyColumns?.Value ?? field;
        set;
    } = [];

    /// <summary>The columns of an index. The types of its expressions may depend on other relations, so they are found later.</summary>
    public Lazy<IReadOnlyList<ColumnEntry>>? LazyColumns { private get; set; }

    public ColumnEntry GetColumn(string name) => Columns.FirstOrDefault(column => column.Name == name)
        ?? throw new SqlException(SqlState.UndefinedColumn, $"column \"{name}\" of relation \"{Name}\" does not exist");

    /// <returns>The column with that id, or null if it is hidden or was dropped.</returns>
    public ColumnEntry? FindColumn(int id) => Columns.FirstOrDefault(column => column.Column!.Id == id);
}

/// <summary>
/// A row of <c>pg_attribute</c>. <paramref name="Number"/> starts at 1, and <paramref name="Column"/> is null unless the relation is a user
/// table.
/// </summary>
internal sealed record ColumnEntry(RelationEntry Relation, int Number, string Name, SqlType Type, int Modifier, bool IsNotNull,
    Column? Column = null) : IRelationPart
{
    /// <summary>
    /// The id by which privileges, comments and views refer to the column. It does not change when other columns are dropped.
    /// </summary>
    public int Id => Column?.Id ?? Number;

    /// <summary>The type modifier. A column of a domain type has none of its own.</summary>
    public int Modifier { get; } = Type.Parent is null ? Modifier : TypeModifier.None;

    /// <summary>The default expression, or null if there is none. A sequence default is written as <c>nextval(</c>oid<c>)</c>.</summary>
    public string? Default { get; init; }

    /// <summary>The expression in <c>pg_attrdef</c>: the default, or the expression of a generated column.</summary>
    public string? Expression => Column?.Generated ?? Default;

    public uint ExpressionOid => (Relation.Oid * 2_048) + (uint)Number;

    /// <summary>The sequence of an identity or serial column.</summary>
    public RelationEntry? Sequence { get; init; }
}

/// <summary>
/// A row of <c>pg_constraint</c>. <paramref name="Kind"/> is the <c>contype</c> letter, and <paramref name="Numbers"/> are the 1-based
/// numbers of its columns.
/// </summary>
internal sealed record ConstraintEntry(uint Oid, string Name, RelationEntry Relation, char Kind, Lazy<IReadOnlyList<int>> Numbers)
    : IRelationPart
{
    public IReadOnlyList<int> Columns => Numbers.Value;

    public RelationEntry? Index { get; init; }

    public TableCheckConstraint? Check { get; init; }

    public ForeignKey? ForeignKey { get; init; }

    public ConstraintTiming Timing => ForeignKey?.Timing ?? Index?.Index!.Timing ?? ConstraintTiming.Immediate;

    /// <summary>The table that a foreign key references. <see cref="Index"/> is then an index of that table.</summary>
    public RelationEntry? Referenced { get; init; }

    public IReadOnlyList<int> ReferencedColumns { get; init; } = [];
}

/// <summary>All objects with an oid in one catalog version. It is built on first use, and is immutable to its readers.</summary>
/// <remarks>
/// Oids below 16,384 are PostgreSQL's built-in ones. The oid of a user object is its catalog id, shifted above that range.
/// </remarks>
internal sealed class CatalogObjects
{
    public const uint PublicOid = 2_200;

    private static readonly SchemaEntry s_pgCatalog = new(11, SystemRelation.PgCatalog);
    private static readonly SchemaEntry s_information = new(13_000, SystemRelation.InformationSchema);
    private static readonly IReadOnlyList<RelationEntry> s_systemRelations = [.. SystemRelation.All.Select(ToEntry)];

    private readonly CatalogImage _image;
    private readonly Dictionary<string, SchemaEntry> _schemas = new(StringComparer.Ordinal);
    private readonly Dictionary<uint, RelationEntry> _relationsByOid = [];
    private readonly Dictionary<(string Schema, string Name), RelationEntry> _relationsByName = [];
    private readonly Dictionary<long, RelationEntry> _sequences = [];
    private readonly Dictionary<(long Table, int Column), RelationEntry> _owned = [];
    private readonly List<ConstraintEntry> _constraints = [];

    public CatalogObjects(CatalogImage image)
    {
        _image = image;
        foreach (SchemaEntry schema in (SchemaEntry[])[s_pgCatalog, s_information, new SchemaEntry(99, "pg_toast")])
            _schemas.Add(schema.Name, schema);
        foreach (string name in image.Schemas)
            _schemas.Add(name, CreateSchema(name));
        foreach (RelationEntry relation in s_systemRelations)
            Add(relation);
        foreach (Sequence sequence in image.Sequences)
            _owned[(sequence.OwnerTable, sequence.OwnerColumn)] = _sequences[sequence.Id] = AddSequence(sequence);
        Dictionary<long, RelationEntry> tables = image.Tables.ToDictionary(static table => table.Id, AddTable);
        foreach (Table table in image.Tables)
        {
            foreach (ForeignKey key in table.ForeignKeys)
                _constraints.Add(ToConstraint(key, tables[table.Id], tables[key.ReferencedTable]));
        }

        foreach (View view in image.Views.Where(static view => !view.IsMaterialized))
            AddView(view);
        foreach (UserType type in image.Defined.Types.Definitions.Where(static type => type.Kind == UserTypeKind.Composite))
            AddWithColumns(new RelationEntry(type.Oid, type.Name, _schemas[type.Schema], 'c'), type.Parts);
    }

    public IReadOnlyCollection<SchemaEntry> Schemas => _schemas.Values;

    public IReadOnlyCollection<RelationEntry> Relations => _relationsByOid.Values;

    public IReadOnlyCollection<RelationEntry> Sequences => _sequences.Values;

    /// <summary>The columns of all user tables.</summary>
    public IEnumerable<ColumnEntry> UserColumns =>
        Relations.Where(static relation => relation is { Table: not null, Index: null }).SelectMany(static relation => relation.Columns);

    public IReadOnlyList<ConstraintEntry> Constraints => _constraints;

    /// <summary>Whether a schema or relation has the oid.</summary>
    public bool Exists(uint oid) => _relationsByOid.ContainsKey(oid) || _schemas.Values.Any(schema => schema.Oid == oid);

    public static bool IsSystem(SchemaEntry schema) => schema == s_pgCatalog || schema == s_information;

    public bool TryGetRelation(uint oid, [NotNullWhen(true)] out RelationEntry? relation) =>
        _relationsByOid.TryGetValue(oid, out relation);

    public bool TryGetRelation(string schema, string name, [NotNullWhen(true)] out RelationEntry? relation) =>
        _relationsByName.TryGetValue((schema, name), out relation);

    public RelationEntry GetRelation(long id) => _relationsByOid[Oids.Of(id)];

    public ConstraintEntry? FindConstraint(uint oid) => _constraints.Find(constraint => constraint.Oid == oid);

    public SchemaEntry? FindSchema(string name) => _schemas.GetValueOrDefault(name);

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

    private void Add(RelationEntry relation)
    {
        _relationsByOid[relation.Oid] = relation;
        _relationsByName[(relation.Schema.Name, relation.Name)] = relation;
    }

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

    private void AddView(View view) =>
        AddWithColumns(new RelationEntry(Oids.Of(view.Id), view.Name, _schemas[view.Schema], 'v') { View = view },
        view.Columns.Select(static column => new TypePart(column.Name, column.TypeOid, column.Modifier)));

    /// <summary>
    /// Adds a view or composite type. A column of a table's row type is listed as <c>record</c>, because row types are built from these
    /// entries.
    /// </summary>
    private void AddWithColumns(RelationEntry relation, IEnumerable<TypePart> columns)
    {
        RelationEntry entry = WithPrivileges(relation);
        entry.Columns =
            [.. columns.Select((column, i) =>
            new ColumnEntry(entry, i + 1, column.Name, TypeOf(column.Type), column.Modifier, IsNotNull: false))];
        Add(entry);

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

    private ConstraintEntry ToConstraint(ForeignKey key, RelationEntry table, RelationEntry referenced)
    {
        (table.HasReferences, referenced.HasReferences) = (true, true);
        IReadOnlyList<int> columns = [.. key.Columns.Select(id => table.FindColumn(id)!.Number)];
        return new ConstraintEntry(Oids.Of(key.Oid), key.Name, table, 'f', new Lazy<IReadOnlyList<int>>(columns))
        {
            ForeignKey = key,
            Referenced = referenced,
            ReferencedColumns = [.. key.ReferencedColumns.Select(id => referenced.FindColumn(id)!.Number)],
            Index = _relationsByOid.GetValueOrDefault(Oids.Of(key.FindTarget(referenced.Table!).Oid)),
        };
    }

    private RelationEntry AddTable(Table table)
    {
        View? view = _image.FindMaterialized(table.Id);
        RelationEntry entry = WithPrivileges(new RelationEntry(Oids.Of(table.Oid), table.Name, _schemas[table.Schema], view is null
            ? 'r' : 'm')
        { Table = table, View = view });
        entry.Columns = [.. table.Columns.Where(static column => !column.IsHidden).Select((column, i) =>
            new ColumnEntry(entry, i + 1, column.Name, column.DeclaredType, column.Modifier, column.IsNotNull, column)
            {
                Default = DefaultOf(column),
                Sequence = _owned.GetValueOrDefault((table.Id, column.Id)),
            })];
        Add(entry);
        foreach (ColumnEntry column in entry.Columns.Where(
            static column => column is { Sequence: not null, Column.Identity: not IdentityKind.None }))
            column.Sequence!.IsIdentity = true;
        foreach (TableIndex index in table.Indexes)
        {
            if (index.IsHidden)
                continue;
            RelationEntry indexEntry = new(Oids.Of(index.Oid), index.Name, entry.Schema, 'i')
            {
                Table = table,
                Index = index,
                Owner = entry,
                Role = entry.Role,
            };
            ColumnEntry?[] columns =
                [.. index.Columns.Select(static part => part.ColumnId).Concat(index.Included).Select(entry.FindColumn)];
            indexEntry.LazyColumns = new(() => [.. index.ColumnNamesIn(table).Select((name, i) => new ColumnEntry(indexEntry, i + 1, name,
                columns[i]?.Type ?? TypeOfKey(table, index.Columns[i]), columns[i]?.Modifier ?? TypeModifier.None,
                IsNotNull: false))], LazyThreadSafetyMode.PublicationOnly);
            Add(indexEntry);
            if (index.IsPrimary || index.IsConstraint)
            {
                _constraints.Add(new ConstraintEntry(indexEntry.Oid, index.Name, entry, index.IsPrimary ? 'p' : 'u',
                    new Lazy<IReadOnlyList<int>>([.. columns.Take(index.Columns.Count).Select(static column => column!.Number)]))
                { Index = indexEntry });
            }
        }

        foreach (TableCheckConstraint check in table.Checks)
        {
            _constraints.Add(new ConstraintEntry(Oids.Of(check.Oid), check.Name, entry, 'c', new Lazy<IReadOnlyList<int>>(
                () => [.. Enumerable.Range(1, table.Columns.Count)
                    .Where(number => ExpressionColumns.Mentions(check.Condition, table.Columns[number - 1].Name))]))
            { Check = check });
        }

        return entry;
    }

    private string? DefaultOf(Column column)
    {
        if (column.Default is { } text)
            return text.StartsWith('\'') || text.StartsWith("E'", StringComparison.Ordinal)
                ? $"({text})::{column.Type.NameIn(EvaluationContext.Default with { SearchPath = [] })}" : text;
        return column is { SequenceId: { } id, Identity: IdentityKind.None } && _sequences.TryGetValue(id, out RelationEntry? sequence)
            ? $"nextval({sequence.Oid})" : null;
    }

    private RelationEntry AddSequence(Sequence sequence)
    {
        RelationEntry entry = WithPrivileges(
            new RelationEntry(Oids.Of(sequence.Id), sequence.Name, _schemas[sequence.Schema], 'S') { Sequence = sequence });
        entry.Columns =
        [
            new ColumnEntry(entry, 1, "last_value", SqlTypes.Int8, TypeModifier.None, IsNotNull: true),
            new ColumnEntry(entry, 2, "log_cnt", SqlTypes.Int8, TypeModifier.None, IsNotNull: true),
            new ColumnEntry(entry, 3, "is_called", SqlTypes.Boolean, TypeModifier.None, IsNotNull: true),
        ];
        Add(entry);
        return entry;
    }

    private static SqlType TypeOfKey(Table table, IndexColumn column) => column.Expression is { } text
        ? RowExpression.Bind(table, text, isCondition: false).Type : table.Columns[table.IndexOfColumn(column.ColumnId)].Type;
}
