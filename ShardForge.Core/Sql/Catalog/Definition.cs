using ShardForge.Sql.Syntax;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Catalog;

/// <summary>What a name or a literal in a definition stands for. The numbers are stored.</summary>
internal enum ReferenceKind
{
    /// <summary>The name of a type, a routine, a collation or a sequence.</summary>
    Object = 0,

    /// <summary>A table or view that is read or written.</summary>
    Relation = 1,

    /// <summary>An operator, a cast, or an extension's aggregate. A member of an extension has the extension's OID.</summary>
    Member = 2,

    /// <summary>A name in a string, as in <c>'s'::regclass</c>. The part is the OID of the literal's type.</summary>
    Literal = 3,

    /// <summary>A literal of a user-defined type, or with OID 0, a date or time that another session would read differently.</summary>
    Value = 4,

    /// <summary>A column. One of a subquery has OID 0.</summary>
    Column = 5,

    /// <summary>A field of a composite value.</summary>
    Field = 6,

    /// <summary>A constraint that ON CONFLICT names or GROUP BY relies on. The part is the id of its index.</summary>
    Key = 7,

    /// <summary>The whole row of a relation, or at position 0, a value that lists the fields of a row type.</summary>
    Row = 8,

    /// <summary>One of the columns that a <c>*</c> stands for.</summary>
    Star = 9,

    /// <summary>A relation or routine before one of its columns or parameters. The part is 2 in <c>public.t.x</c>.</summary>
    Qualifier = 10,

    /// <summary>A routine's parameter. The part is its number.</summary>
    Parameter = 11,

    /// <summary>A name in the column list of a join's or function's alias. One without a name is where new columns would be.</summary>
    Alias = 12,
}

/// <summary>A reference by id. <paramref name="Position"/> is that of its token, or 0 if the text does not spell it.</summary>
internal sealed record ObjectReference(ReferenceKind Kind, uint Oid, long Part, int Position)
{
    /// <summary>The text's own name for a relation or a column, or the fixed spelling of a date or time.</summary>
    public string? Name { get; init; }

    /// <summary>The name that can qualify a column which is written without one.</summary>
    public string? Table { get; init; }

    /// <summary>The position of a relation's alias, or of the last token of a select or FROM item that is named after this.</summary>
    public int AliasAt { get; init; }

    /// <summary>Whether the text knows this column, or this relation's columns, by names that a rename must leave alone.</summary>
    public bool KeepsName { get; init; }

    /// <summary>The object, which for an array type or a row type is the one that it is derived from.</summary>
    public uint Source => CatalogTypes.SourceOf(Oid);

    public bool IsColumn => Kind is ReferenceKind.Column or ReferenceKind.Field or ReferenceKind.Star;
}

/// <summary>A view's query, an expression, a rule's action or a SQL-standard routine body, with the ids of all that it refers to.</summary>
/// <remarks>The references are in the order of the text. They say what it means, and DDL keeps the text in step with them.</remarks>
internal sealed record Definition(string Text, IReadOnlyList<ObjectReference> References)
{
    /// <summary>Why the text cannot be resolved, or null. The references are then those that were found before the error.</summary>
    public SqlException? Fault { get; init; }

    /// <summary>Whether references are left out, because their objects were not restored with the definition.</summary>
    public bool IsPartial { get; init; }

    /// <summary>The objects that must exist for this definition.</summary>
    public IEnumerable<uint> Needs =>
        References.Where(static each => each is { Kind: <= ReferenceKind.Value, Oid: not 0 }).Select(static each => each.Source);

    private IEnumerable<(ReferenceKind, uint, long)> Spelled => References
        .Where(static each => each is { Kind: <= ReferenceKind.Row and not ReferenceKind.Value, Position: > 0 })
        .Select(static each => (each.Kind, each.Oid, each.Kind == ReferenceKind.Literal ? 0 : each.Part));

    /// <summary>Whether another text refers to the same things in the same order. It may spell out more, such as casts.</summary>
    public bool IsKeptBy(Definition other)
    {
        Queue<(ReferenceKind, uint, long)> open = new(Spelled);
        foreach ((ReferenceKind, uint, long) _ in other.Spelled.Where(each => open.Count > 0 && open.Peek() == each))
            open.Dequeue();
        return other.Fault is null && open.Count == 0;
    }

    /// <summary>Returns what was chosen among overloads: routines, operators, casts, and the extensions of written operators.</summary>
    public IEnumerable<uint> FindCallees(CatalogImage catalog) => References
        .Where(each => each is { Kind: ReferenceKind.Member, Position: > 0 }
            || (each.Kind <= ReferenceKind.Member && catalog.Defined.Routines.ContainsKey(each.Oid))).Select(static each => each.Oid);

    /// <summary>Returns the user-defined types that come with the definition's columns, fields and routines.</summary>
    public IEnumerable<uint> FindUnnamedTypes(CatalogImage catalog) => References.GroupBy(static each => each.Oid)
        .SelectMany(uses => catalog.Defined.Find(uses.Key) is Routine routine
            ? routine.Parameters.Select(static each => each.Type).Append(routine.Result)
            : ColumnsOf(catalog, uses.Key).Join(uses, static each => each.Id, static each => each.Part, static (column, _) => column.Type))
        .Select(CatalogTypes.SourceOf).Where(oid => catalog.Defined.Find(oid) is UserType);

    /// <summary>Returns the columns of tables and views that the definition reads or assigns.</summary>
    public IEnumerable<ColumnEntry> FindColumns(CatalogObjects objects) => References
        .Select(each => each.Kind == ReferenceKind.Column && objects.TryGetRelation(each.Oid, out RelationEntry? relation)
            && relation.Kind != 'c' ? relation.FindColumn((int)each.Part) : null).OfType<ColumnEntry>();

    /// <summary>Returns the name that a referenced object has in a catalog, or null if it is missing. A schema is in no schema.</summary>
    public static (string? Schema, string Name)? NameOf(CatalogImage catalog, uint oid) =>
        oid != CatalogTypes.SourceOf(oid) && catalog.Types.Find(oid) is { } type ? (type.Schema, type.Name)
        : catalog.Defined.Find(oid) is { } defined ? (defined.Schema, defined.Name)
        : catalog.Objects.TryGetRelation(oid, out RelationEntry? relation) ? (relation.Schema.Name, relation.Name)
        : oid != 0 && catalog.Objects.Schemas.FirstOrDefault(each => each.Oid == oid) is { } schema ? (null, schema.Name) : null;

    /// <summary>Returns the columns of a table or view, or the fields of a composite type, with the ids that references use.</summary>
    public static (long Id, string Name, uint Type)[] ColumnsOf(CatalogImage catalog, uint oid) =>
        catalog.Defined.Find(oid) is UserType { Kind: UserTypeKind.Composite } type
            ? [.. type.PartIds.Zip(type.Parts, static (id, part) => (id, part.Name, part.Type))]
        : catalog.Objects.TryGetRelation(oid, out RelationEntry? relation) && relation.Index is null
            ? [.. relation.Columns.Select(static column => ((long)column.Id, column.Name, column.Type.Oid))] : [];
}
