namespace ShardForge.Sql.Types;

/// <summary>Converts between the ids under which the catalog stores objects and the OIDs that clients see.</summary>
internal static class Oids
{
    /// <summary>The first id of an object that a user creates. Lower ids belong to the tables that store the catalog.</summary>
    public const long FirstUserId = 100;

    /// <summary>The OID of <see cref="FirstUserId"/>. As in PostgreSQL, lower OIDs belong to built-in objects.</summary>
    public const uint FirstUserOid = 16_384;

    /// <summary>The OID of the default database.</summary>
    public const uint Database = 5;

    public static uint Of(long id) => (uint)(FirstUserOid + id - FirstUserId);

    public static long IdOf(uint oid) => (long)oid - FirstUserOid + FirstUserId;
}
