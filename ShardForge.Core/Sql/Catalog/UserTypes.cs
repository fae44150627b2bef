using System.Collections.Immutable;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Types;
using ShardForge.Sql.Types.Contrib;
using ShardForge.Sql.Types.Formats;

namespace ShardForge.Sql.Catalog;

/// <summary>Builds runtime types from the stored definitions of enums, domains and composite types. Immutable once built.</summary>
/// <remarks>It also has the <see cref="StoredRowTypes">row types that are stored</see>, but finds them only by their OIDs.</remarks>
internal sealed class UserTypes
{
    /// <summary>The bit that marks the OID of an array of a user-defined type. The other bits are the element's OID.</summary>
    public const uint ArrayBit = 1 << 29;

    /// <summary>The maximum nesting depth of types, because values are read and written by recursion over their type.</summary>
    private const int DepthMax = 64;

    private readonly ImmutableSortedDictionary<uint, UserType> _definitions = ImmutableSortedDictionary<uint, UserType>.Empty;
    private readonly HashSet<uint> _building = [];
    private readonly ImmutableDictionary<(string Schema, string Name), SqlType> _byName =
        ImmutableDictionary<(string, string), SqlType>.Empty;
    private ImmutableDictionary<uint, (SqlType Type, int Depth)> _built = ImmutableDictionary<uint, (SqlType, int)>.Empty;

    public UserTypes()
        : this(old: null, ImmutableDictionary<uint, UserType?>.Empty)
    {
    }

    private UserTypes(UserTypes? old, IReadOnlyDictionary<uint, UserType?> changes)
    {
        if (old is not null)
            (_definitions, _byName, _built) = (old._definitions, old._byName, old._built);
        HashSet<uint> replaced = [.. changes.Keys.Where(_definitions.ContainsKey)];
        for (int count = 0; count < replaced.Count;)
        {
            count = replaced.Count;
            replaced.UnionWith([.. _definitions.Where(each => each.Value.Parts.Any(part => replaced.Contains(part.Type & ~ArrayBit)))
                .Select(static each => each.Key)]);
        }

        Replaced = replaced;
        _byName = _byName.RemoveRange(replaced.Where(static oid => !StoredRowTypes.IsRowType(oid))
            .Select(oid => (_definitions[oid].Schema, _definitions[oid].Name)));
        _built = _built.RemoveRange(replaced);
        _definitions = _definitions.RemoveRange(changes.Keys)
            .AddRange(changes.Where(static each => each.Value is not null)
                .Select(static each => KeyValuePair.Create(each.Key, each.Value!)));
        Rows = [.. (old?.Rows ?? []).Union(changes.Keys.Where(StoredRowTypes.IsRowType)).Where(_definitions.ContainsKey)];
        foreach (uint oid in replaced.Union(changes.Keys).Where(_definitions.ContainsKey))
        {
            SqlType type = Find(oid)!;
            if (!StoredRowTypes.IsRowType(oid))
                _byName = _byName.SetItem((type.Schema, type.Name), type);
        }
    }

    public IEnumerable<UserType> Definitions =>
        CatalogDependencies.NoteAll(_definitions.Values.Take(_definitions.Count - Rows.Count));

    /// <summary>The OIDs of the stored row types, which sort after all others.</summary>
    public IReadOnlyList<uint> Rows { get; }

    public UserType? FindRow(uint oid) => _definitions.GetValueOrDefault(oid);

    /// <summary>The types of the previous version that were changed or dropped, or that contain such a type.</summary>
    public IReadOnlySet<uint> Replaced { get; }

    /// <summary>Returns the next version, which shares the unaffected types. Null stands for a dropped type.</summary>
    /// <exception cref="SqlException">54001: types are nested too deeply.</exception>
    public UserTypes With(IReadOnlyDictionary<uint, UserType?> changes) => new(this, changes);

    public SqlType? Find(string schema, string name)
    {
        CatalogDependencies.Note(CatalogLookupKind.Name, id: 0, schema, name);
        return _byName.GetValueOrDefault((schema, name));
    }

    /// <summary>Finds a user-defined or built-in type by OID. The row type of a relation is included only if it is stored.</summary>
    public SqlType? Find(uint oid)
    {
        if (SqlTypes.TryGet(oid, out SqlType? builtIn))
            return builtIn;
        if ((oid & ArrayBit) != 0)
            return _definitions.ContainsKey(oid & ~ArrayBit) ? Find(oid & ~ArrayBit)!.Array : null;
        CatalogDependencies.Note(CatalogLookupKind.Object, Oids.IdOf(CatalogTypes.SourceOf(oid)));
        if (_built.TryGetValue(oid, out (SqlType Type, int Depth) known) || !_definitions.TryGetValue(oid, out UserType? definition))
            return known.Type;
        StackGuard.Check();
        if (!_building.Add(oid))
            throw new SqlException(SqlState.InvalidTableDefinition, $"composite type {definition.Name} cannot be made a member of itself");
        SqlType type = Build(oid, definition);
        _building.Remove(oid);
        int depth = 1 + definition.Parts.Select(part => _built.GetValueOrDefault(part.Type & ~ArrayBit).Depth).DefaultIfEmpty().Max();
        _built = _built.Add(oid, (type, depth));
        return depth <= DepthMax
            ? type : throw new SqlException(SqlState.StatementTooComplex, $"types are nested more than {DepthMax} deep");
    }

    private SqlType Build(uint oid, UserType definition)
    {
        TypeField[] parts =
            [.. definition.Parts.Select(part => new TypeField(part.Name, Find(part.Type)!.WithOwn(part.Collation), part.Modifier))];
        if (definition.Kind == UserTypeKind.Composite)
            return CreateComposite(definition.Schema, definition.Name, oid, parts, StoredRowTypes.IsRowType(oid) ? null : definition);
        SqlType? parent = definition.Kind == UserTypeKind.Domain ? parts[0].Type : null;
        SqlType? template = definition.Kind == UserTypeKind.Base ? BuiltInExtensions.FindType(definition.Name) : null;
        SqlType? subtype = definition.Kind == UserTypeKind.Range ? parts[0].Type.Plain : null;
        string shown = DisplayNameOf(definition.Schema, definition.Name);
        return new SqlType
        {
            Schema = definition.Schema,
            Name = definition.Name,
            DisplayName = shown,
            Oid = definition.Oid,
            ArrayOid = definition.Oid | ArrayBit,
            Definition = definition,
            Template = template,
            Collation = parent?.Collation,
            Category = (parent ?? template)?.Category ?? (subtype is null ? TypeCategory.Enum : TypeCategory.Range),
            Length = (parent ?? template)?.Length ?? (short)(subtype is null ? sizeof(int) : -1),
            Format = (parent ?? template)?.Format
                ?? (subtype is null ? new EnumFormat(shown, definition.Labels) : new RangeFormat(subtype)),
            RangeElement = subtype,
            Parent = parent,
            ParentModifier = parent?.ModifierOr(parts[0].Modifier) ?? TypeModifier.None,
        };
    }

    public static SqlType CreateComposite(string schema, string name, uint oid, IReadOnlyList<TypeField> fields,
        UserType? definition = null) => new()
        {
            Schema = schema,
            Name = name,
            DisplayName = DisplayNameOf(schema, name),
            Oid = oid,
            ArrayOid = oid | ArrayBit,
            Definition = definition,
            Category = TypeCategory.Composite,
            Fields = fields,
            Format = new RowTypeFormat(fields),
        };

    /// <summary>
    /// Creates a placeholder for a parameter type that a client gave by OID. It is resolved when the statement is planned.
    /// </summary>
    public static SqlType Unresolved(uint oid) =>
        new() { Schema = "", Name = "", DisplayName = $"{oid}", Oid = oid, Category = TypeCategory.User, Format = SqlTypes.Text.Format };

    private static string DisplayNameOf(string schema, string name) =>
        schema is CatalogImage.PublicSchema or SystemRelation.PgCatalog ? Identifiers.Quote(name)
            : $"{Identifiers.Quote(schema)}.{Identifiers.Quote(name)}";
}
