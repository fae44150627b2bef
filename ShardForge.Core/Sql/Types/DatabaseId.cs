using System.Text.Json.Serialization;

namespace ShardForge.Sql.Types;

/// <summary>Identifies a database. The default value stands for the default database, which every cluster has from its start.</summary>
/// <param name="Number">The database's OID, or 0 for the default database. It is stored, and sent between nodes.</param>
internal readonly record struct DatabaseId(uint Number)
{
    // The OID of a created database has these bits, which no other object with an owner has. So the key of a catalog row shows whether
    // the row is about a database.
    private const uint CreatedBits = 7 << 28;

    public static DatabaseId Template0 => new(4);

    public static DatabaseId Template1 => new(1);

    [JsonIgnore]
    public bool IsDefault => Number == 0;

    [JsonIgnore]
    public bool IsBuiltIn => Number < CreatedBits;

    /// <summary>The OID that clients see.</summary>
    [JsonIgnore]
    public uint Oid => IsDefault ? Oids.Database : Number;

    public static DatabaseId Of(uint oid) => new(oid == Oids.Database ? 0 : oid);

    public static DatabaseId Create(long catalogId) => new(CreatedBits | Oids.Of(catalogId));

    public static bool IsOid(long oid) => oid >= CreatedBits || oid == Oids.Database || oid == Template0.Oid || oid == Template1.Oid;
}
