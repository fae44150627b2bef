using ShardForge.Sql.Syntax;
using ShardForge.Sql.Types.Collating;
using ShardForge.Sql.Types.Formats;

namespace ShardForge.Sql.Types;

/// <summary>
/// The category of a type, which guides implicit casts. The values are those of <c>pg_type.typcategory</c>, which clients read.
/// </summary>
internal enum TypeCategory
{
    Array = 'A',
    Boolean = 'B',
    Composite = 'C',
    DateTime = 'D',
    Enum = 'E',
    Geometric = 'G',
    Network = 'I',
    Numeric = 'N',
    Pseudo = 'P',
    String = 'S',
    TimeSpan = 'T',
    Range = 'R',
    User = 'U',
    BitString = 'V',
    Unknown = 'X',
    Internal = 'Z',
}

/// <summary>
/// A SQL data type: its names, and how its values are parsed, formatted and compared. <see cref="SqlTypes"/> has the built-in types.
/// </summary>
/// <remarks>Two types are equal if their OIDs are. A length or precision is not part of the type; see <see cref="TypeModifier"/>.</remarks>
internal sealed class SqlType : IEquatable<SqlType>
{
    /// <summary>The name in <c>pg_type</c>, such as <c>int4</c> or <c>_text</c>.</summary>
    public required string Name { get; init; }

    public required uint Oid { get; init; }

    /// <summary>The name in error messages and from <c>format_type</c>, such as <c>integer</c> or <c>text[]</c>.</summary>
    public required string DisplayName { get; init; }

    public required TypeCategory Category { get; init; }

    /// <summary>Whether this is the preferred type of its category, which breaks ties in type resolution.</summary>
    public bool IsPreferred { get; init; }

    /// <summary>
    /// PostgreSQL's <c>typlen</c>, which the wire protocol reports: the size in bytes, -1 for variable length, or -2 for a null-terminated
    /// string.
    /// </summary>
    public short Length { get; init; } = -1;

    /// <summary>The element type of an array type, otherwise null.</summary>
    public SqlType? Element { get; init; }

    /// <summary>For the base type of an array of a domain over an array, that domain. Otherwise null.</summary>
    /// <remarks>No built-in type has arrays as elements, so this base type has the names and the OID of the domain's array.</remarks>
    public SqlType? ElementDomain { get; private init; }

    /// <summary>The subtype of a range type, otherwise null.</summary>
    public SqlType? RangeElement { get; init; }

    /// <summary>The range type of a multirange type, otherwise null.</summary>
    public SqlType? MemberRange { get; init; }

    /// <summary>The OID of the array type over this type, or 0 if there is none.</summary>
    public uint ArrayOid { get; init; }

    public required TypeFormat Format { get; init; }

    public string Schema { get; init; } = "pg_catalog";

    /// <summary>The catalog entry of an enum, a domain or a composite type, otherwise null.</summary>
    public UserType? Definition { get; init; }

    /// <summary>For a type of an extension or its array type, the extension's own definition, which is the same on every node.</summary>
    public SqlType? Template { get; init; }

    /// <summary>The fields of a composite type or of a record whose shape is known, otherwise null.</summary>
    public IReadOnlyList<TypeField>? Fields { get; init; }

    /// <summary>The underlying type of a domain. For an array of a domain, the array of the base type. Otherwise null.</summary>
    public SqlType? Parent { get; init; }

    public int ParentModifier { get; init; } = TypeModifier.None;

    /// <summary>
    /// The type with all domains resolved. Values are stored, computed and sent as this type; only casts check the domain.
    /// </summary>
    public SqlType Base => Parent?.Base ?? this;

    /// <summary>Like <see cref="Base"/>, but the elements of an array keep their domain.</summary>
    public SqlType Underlying
    {
        get
        {
            SqlType type = this;
            while (type.IsDomain)
                type = type.Parent!;
            return type.ElementDomain?.Array ?? type;
        }
    }

    /// <summary>The collation of a string type, or of an array or domain over one. Null stands for the default.</summary>
    public Collation? Collation { get; init; }

    /// <summary>Whether <see cref="Collation"/> comes from a COLLATE clause in the expression, and so overrides that of a column.</summary>
    public bool IsCollationExplicit { get; private init; }

    public bool IsCollatable => Base.Element?.IsCollatable ?? Base.IsString;

    /// <summary>The type as it was defined, without the collation of a column or an expression.</summary>
    public SqlType Plain
    {
        get => field ?? ElementDomain?.Plain.Array.Base
            ?? (Element is { } element && !ReferenceEquals(element.Plain, element) ? element.Plain.Array : this);
        private init;
    }

    /// <summary>The collation that a column or field of this type has to store, or null if it is the type's own.</summary>
    public Collation? OwnCollation => Collation == Plain.Collation ? null : Collation ?? Collation.Default;

    /// <summary>The type that a value has when it is read from a column, where no collation is explicit.</summary>
    public SqlType AsColumn => IsCollationExplicit ? WithCollation(Collation) : this;

    /// <summary>Returns a type that equals this one, but compares by a collation. Other types than strings stay as they are.</summary>
    public SqlType WithCollation(Collation? collation, bool isExplicit = false)
    {
        if (!isExplicit && collation == Collation.Default)
            collation = null;
        if ((collation == Collation && isExplicit == IsCollationExplicit) || !IsCollatable)
            return this;
        if (ElementDomain is { } domain)
            return domain.WithCollation(collation, isExplicit).Array.Base;
        if (Element is { } element)
            return element.WithCollation(collation, isExplicit).Array;
        SqlType plain = Plain;
        SqlType? parent = plain.Parent?.WithCollation(collation, isExplicit);
        return collation == plain.Collation && !isExplicit ? plain : new SqlType
        {
            Schema = Schema,
            Name = Name,
            DisplayName = DisplayName,
            Oid = Oid,
            ArrayOid = ArrayOid,
            Category = Category,
            IsPreferred = IsPreferred,
            Length = Length,
            Definition = Definition,
            Template = Template,
            Parent = parent,
            ParentModifier = ParentModifier,
            Plain = plain,
            Collation = collation,
            IsCollationExplicit = isExplicit,
            Format = parent?.Format ?? (collation is { IsBinary: false } ? new CollatedFormat(collation, plain.Format) : plain.Format),
        };
    }

    /// <summary>Applies the <see cref="OwnCollation"/> of a column or field.</summary>
    public SqlType WithOwn(Collation? collation) => collation is null ? this : WithCollation(collation);

    public bool IsUserDefined => Schema != "pg_catalog";

    public bool IsDomain => Parent is not null && !IsArray;

    /// <summary>Whether this is a given domain, or array of one, and so has passed its checks. An equal OID is not enough.</summary>
    public bool IsCheckedAs(SqlType type) => this == type && ElementDomain is null;

    public bool IsRow => Format is RecordFormat;

    /// <summary>Returns the domain's own type modifier if this is a domain, otherwise the given one.</summary>
    public int ModifierOr(int modifier) => Parent is null ? modifier : ParentModifier;

    /// <summary>Whether this type has the given OID or contains such a type, as an element, field, subtype or underlying type.</summary>
    public bool Contains(uint oid) => Contains(part => part.Oid == oid);

    public bool Contains(Func<SqlType, bool> isWanted) => Contains(isWanted, []);

    private bool Contains(Func<SqlType, bool> isWanted, HashSet<uint> seen) => isWanted(this) || (seen.Add(Oid)
        && ((ElementDomain ?? Element ?? Parent ?? RangeElement ?? MemberRange)?.Contains(isWanted, seen)
            ?? Fields?.Any(each => each.Type.Contains(isWanted, seen)) ?? false));

    /// <summary>Returns the type's name, schema-qualified unless the schema is in the search path.</summary>
    public string NameIn(EvaluationContext context) => !IsUserDefined ? DisplayName.Replace("\"bit\"", "bit", StringComparison.Ordinal)
        : (ElementDomain ?? Element) is { } element ? element.NameIn(context) + "[]"
        : (context.SearchPath.Contains(Schema) && !SqlTypes.TryGet(Name, out _) ? "" : Identifiers.Quote(Schema) + ".")
            + Identifiers.Quote(Name);

    /// <summary>The array type whose elements have this type.</summary>
    public SqlType Array =>
        field ??= CreateArray(this, Parent is null ? null : Base.IsArray ? CreateArray(Base, parent: null) : Base.Array);

    private SqlType CreateArray(SqlType element, SqlType? parent) => new()
    {
        Name = "_" + Name,
        Oid = ArrayOid,
        DisplayName = DisplayName + "[]",
        Category = TypeCategory.Array,
        Element = element,
        ElementDomain = element == this ? null : this,
        Schema = Schema,
        Template = Template?.Array,
        Collation = Collation,
        IsCollationExplicit = IsCollationExplicit,
        Parent = parent,
        ParentModifier = ParentModifier,
        Format = new ArrayFormat(element) { ElementOid = Oid },
    };

    public bool IsArray => Element is not null;

    public bool IsString => Category == TypeCategory.String;

    /// <summary>Whether this is a pseudo-type such as <c>anyelement</c> or <c>record</c>, which no column can have.</summary>
    public bool IsPseudo => Category == TypeCategory.Pseudo;

    public bool Equals(SqlType? other) => other is not null && Oid == other.Oid;

    public override bool Equals(object? obj) => Equals(obj as SqlType);

    public override int GetHashCode() => (int)Oid;

    public static bool operator ==(SqlType? left, SqlType? right) => left is null ? right is null : left.Equals(right);

    public static bool operator !=(SqlType? left, SqlType? right) => !(left == right);

    public override string ToString() => DisplayName;
}
