using ShardForge.Sql.Types.Contrib;
using ShardForge.Sql.Types.Formats;

namespace ShardForge.Sql.Types;

/// <summary>The values are the letters of <c>pg_type.typtype</c>.</summary>
internal enum UserTypeKind
{
    /// <summary>A type of an extension.</summary>
    Base = 'b',
    Composite = 'c',
    Domain = 'd',
    Enum = 'e',
    Range = 'r',
}

/// <summary>A CHECK constraint of a domain. The condition refers to the checked value as <c>value</c>.</summary>
internal sealed record DomainCheck(long Id, string Name, string Condition, bool IsValidated);

/// <summary>A field of a composite type, or the base type of a domain.</summary>
internal sealed record TypePart(string Name, uint Type, int Modifier, Collation? Collation = null)
{
    /// <summary>See <see cref="UserType.PartIds"/>. It is null until the type is altered.</summary>
    public long? Id { get; init; }
}

/// <summary>The stored definition from CREATE TYPE or CREATE DOMAIN.</summary>
internal sealed record UserType(long Id, string Schema, string Name, UserTypeKind Kind) : SchemaObject(Id, Schema, Name)
{
    public string? Extension => Kind == UserTypeKind.Base ? BuiltInExtensions.OwnerOfType(Name).Name : null;

    public IReadOnlyList<EnumLabel> Labels { get; init; } = [];

    /// <summary>The fields of a composite type. A domain has one part, its base type, and a range its subtype.</summary>
    public IReadOnlyList<TypePart> Parts { get; init; } = [];

    /// <summary>The identities of the fields, by which a running routine tells a renamed field from a new one.</summary>
    public long[] PartIds => [.. Parts.Select(static (part, i) => part.Id ?? -i)];

    /// <summary>The <c>attnum</c> of each dropped field, in ascending order.</summary>
    public IReadOnlyList<int> DroppedNumbers { get; init; } = [];

    public bool IsNotNull { get; init; }

    public string? Default { get; init; }

    public IReadOnlyList<DomainCheck> Checks { get; init; } = [];
}
