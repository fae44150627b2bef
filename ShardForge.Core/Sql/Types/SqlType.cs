using ShardForge.Sql.Catalog;
using ShardForge.Sql.Language;
using ShardForge.Sql.Types.Formats;

namespace ShardForge.Sql.Types;

/// <summary>Types between which a conversion is likely to be meant. The values are PostgreSQL's own, which clients read.</summary>
internal enum TypeCategory
{
    Array = 'A',
    Boolean = 'B',
    Composite = 'C',
    DateTime = 'D',
    Enum = 'E',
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

/// <summary>A type of the catalog: what it is called, how its values are read, written and ordered. See <see cref="SqlTypes"/> for those
/// that are built in.</summary>
/// <remarks>Two types are equal when their oids are. Lengths and precisions are not part of it: see <see cref="TypeModifier"/>.</remarks>
internal sealed class SqlType : IEquatable<SqlType>
{
    /// <summary>As in <c>pg_type</c>: <c>int4</c>, <c>_text</c>.</summary>
    public required string Name { get; init; }

    public required uint Oid { get; init; }

    /// <summary>As messages and <c>format_type</c> have it: <c>integer</c>, <c>text[]</c>.</summary>
    public required string DisplayName { get; init; }

    public required TypeCategory Category { get; init; }

    /// <summary>Chosen among equals when an unknown literal needs a type.</summary>
    public bool IsPreferred { get; init; }

    /// <summary>Bytes of a value in PostgreSQL; -1: they vary, -2: up to a zero. The wire protocol tells it.</summary>
    public short Length { get; init; } = -1;

    /// <summary>Of an array.</summary>
    public SqlType? Element { get; init; }

    /// <summary>Of a range: the type of its bounds.</summary>
    public SqlType? RangeElement { get; init; }

    /// <summary>Of the array of this type; 0: there is none.</summary>
    public uint ArrayOid { get; init; }

    public required TypeFormat Format { get; init; }

    public string Schema { get; init; } = "pg_catalog";

    /// <summary>Of an enum, a domain or a composite type.</summary>
    public UserType? Definition { get; init; }

    /// <summary>Of a composite type, and of a record whose shape is known.</summary>
    public IReadOnlyList<TypeField>? Fields { get; init; }

    /// <summary>What a domain is defined over. An array of a domain has the array of the base type here.</summary>
    public SqlType? Parent { get; init; }

    public int ParentModifier { get; init; } = TypeModifier.None;

    /// <summary>The type without any domain. Values are stored, computed and sent in it; only a conversion looks at the domain.</summary>
    public SqlType Base => Parent?.Base ?? this;

    public bool IsUserDefined => Schema != "pg_catalog";

    public bool IsDomain => Parent is not null && !IsArray;

    public bool IsRow => Format is RecordFormat;

    /// <summary>A domain brings its own length or precision.</summary>
    public int ModifierOr(int modifier) => Parent is null ? modifier : ParentModifier;

    /// <summary>Whether it is the type with that oid, or is built of it.</summary>
    public bool Contains(uint oid) => Contains(part => part.Oid == oid);

    public bool Contains(Func<SqlType, bool> isWanted) => Contains(isWanted, []);

    private bool Contains(Func<SqlType, bool> isWanted, HashSet<uint> seen) => isWanted(this) || (seen.Add(Oid)
        && ((Element ?? Parent ?? RangeElement)?.Contains(isWanted, seen)
            ?? Fields?.Any(each => each.Type.Contains(isWanted, seen)) ?? false));

    /// <summary>With its schema, unless that is in the search path.</summary>
    public string NameIn(EvaluationContext context) => !IsUserDefined ? DisplayName.Replace("\"bit\"", "bit", StringComparison.Ordinal)
        : Element is { } element ? element.NameIn(context) + "[]"
        : (context.SearchPath.Contains(Schema) ? "" : Identifiers.Quote(Schema) + ".") + Identifiers.Quote(Name);

    /// <summary>The array of this type.</summary>
    public SqlType Array => field ??= new SqlType
    {
        Name = "_" + Name,
        Oid = ArrayOid,
        DisplayName = DisplayName + "[]",
        Category = TypeCategory.Array,
        Element = this,
        Schema = Schema,
        Parent = Parent is null ? null : Base.Array,
        ParentModifier = ParentModifier,
        Format = new ArrayFormat(this),
    };

    public bool IsArray => Element is not null;

    public bool IsString => Category == TypeCategory.String;

    /// <summary>Stands for others in the signature of a function.</summary>
    public bool IsPseudo => Category == TypeCategory.Pseudo;

    public bool Equals(SqlType? other) => other is not null && Oid == other.Oid;

    public override bool Equals(object? obj) => Equals(obj as SqlType);

    public override int GetHashCode() => (int)Oid;

    public static bool operator ==(SqlType? left, SqlType? right) => left is null ? right is null : left.Equals(right);

    public static bool operator !=(SqlType? left, SqlType? right) => !(left == right);

    public override string ToString() => DisplayName;
}
