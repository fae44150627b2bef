using ShardForge.Sql.Types;

namespace ShardForge.Sql.Rows.Encodings;

/// <summary>The type and sort order of one key column.</summary>
/// <remarks><paramref name="IsNullsFirst"/> refers to the physical key order, whether the column is ascending or descending.</remarks>
internal readonly record struct KeyColumn(SqlType Type, bool IsDescending, bool IsNullsFirst)
{
    /// <summary>Whether a long value is replaced by its digest, so that the keys serve only equality and cannot be decoded.</summary>
    public bool HasDigests { get; init; }

    /// <summary>Whether a jsonb column gives the empty array the lowest key. Otherwise that key is among those of other arrays.</summary>
    public bool PutsEmptyArrayFirst { get; init; }

    /// <summary>Whether a text under an ICU collation is its own key, so that the keys serve only equality.</summary>
    public bool IsPortable { get; init; }

    /// <summary>Whether the keys sort like their values, and so serve ranges and ORDER BY.</summary>
    public bool IsInOrder => !HasDigests && !IsPortable && (PutsEmptyArrayFirst || !Type.Contains(SqlTypes.Jsonb.Oid));

    /// <summary>Returns the column as it is hashed, whatever its direction.</summary>
    public KeyColumn AsHashed() => Ascending(Type) with { IsPortable = IsPortable };

    public static KeyColumn Ascending(SqlType type) => new(type, IsDescending: false, IsNullsFirst: false);

    public static KeyColumn Descending(SqlType type) => new(type, IsDescending: true, IsNullsFirst: true);
}
