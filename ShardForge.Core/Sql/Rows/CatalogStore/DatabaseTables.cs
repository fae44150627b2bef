using System.Buffers;
using ShardForge.Sql.Catalog;
using ShardForge.Sql.Rows.Encodings;
using ShardForge.Sql.Rows.Tables;
using ShardForge.Sql.Types;
using ShardForge.Storage;
using static ShardForge.Sql.Types.Cell;

namespace ShardForge.Sql.Rows.CatalogStore;

/// <summary>The system tables that store databases, and the place of each database's catalog rows among those of the cluster.</summary>
/// <remarks><code>
/// 85 contents    (database, key of a catalog row)    the value of that row
/// 86 databases   (name)                              id, is a template, allows connections, connection limit, home, slot of its locks,
///                                                    is by parent
/// 87 settings    (database, role)                    list of name=value
/// </code>
/// The catalog rows of the default database are stored under their own keys, and those of any other database inside table 85. So a new
/// kind of object belongs to a database as soon as its table is among <see cref="CatalogRows.Ranges"/>. Shared rows keep their own keys
/// whichever database writes them: the version, roles and memberships, tables 85 to 87, and the owners, privileges and comments of
/// databases and roles. All three tables need feature level 4.
/// </remarks>
internal static class DatabaseTables
{
    private const long ContentsId = 85;

    private static readonly byte[][] s_sharedComments = [CommentsOf("pg_database"), CommentsOf("pg_authid")];

    public static readonly Table Databases = SystemTables.Define(86, "databases", 1, ("name", SqlTypes.Text), ("id", SqlTypes.Oid),
        ("is_template", SqlTypes.Boolean), ("allows_connections", SqlTypes.Boolean), ("connection_limit", SqlTypes.Int4),
        ("home", SqlTypes.Int4.Array), ("lock_slot", SqlTypes.Int4), ("is_by_parent", SqlTypes.Boolean));

    public static readonly Table Settings = SystemTables.Define(
        87, "settings", 2, ("database", SqlTypes.Int8), ("role", SqlTypes.Int8), ("settings", SqlTypes.Text.Array));

    public static PlacedRange Everything { get; } = SystemTables.RangeOf(ContentsId, Settings.Id);

    /// <summary>The ranges that have the shared rows which the catalog of every database needs, among others.</summary>
    public static IReadOnlyList<KeyRange> SharedRanges { get; } =
    [
        SystemTables.RangeOf(SystemTables.Version.Id, SystemTables.Version.Id).Keys, SecurityTables.Everything.Keys,
        .. s_sharedComments.Select(static prefix => NamespaceKey.Prefix(KeyNamespace.Tables, prefix)),
    ];

    public static StoredEntry RowOf(DatabaseEntry database) =>
        SecurityTables.Row(Databases, Text(database.Id.IsDefault ? "" : database.Name),
        Number(database.Id.Number), Flag(database.IsTemplate), Flag(database.AllowsConnections), Number(database.ConnectionLimit),
        SettingCells.Of(database.Home, database.FormerHome), database.LockSlot is { } slot ? Number(slot.Value) : SqlValue.Null,
        database.IsByParent ? SqlValue.From(true) : SqlValue.Null);

    public static DatabaseEntry ToDatabase(SqlValue[] row) => new(new DatabaseId((uint)row[1].Integer), row[0].Text)
    {
        IsTemplate = row[2].Boolean,
        AllowsConnections = row[3].Boolean,
        ConnectionLimit = (int)row[4].Integer,
        Home = SettingCells.ToHome(row[5]),
        FormerHome = SettingCells.ToFormerHome(row[5]),
        LockSlot = row[6].IsNull ? null : new Slot((ushort)row[6].Integer),
        IsByParent = !row[7].IsNull,
    };

    /// <summary>Returns the row with the settings of a scope, which is a delete if there are none.</summary>
    public static StoredEntry RowOf(SettingScope scope, IReadOnlyCollection<string> settings)
    {
        StoredEntry row = SecurityTables.Row(
            Settings, Number(scope.Database), Number(scope.Role), Cell.Array(SqlTypes.Text, settings.Select(Text)));
        return settings.Count == 0 ? row with { Value = null } : row;
    }

    /// <summary>Returns the key under which a database stores a key. Only that of an unshared catalog row is changed.</summary>
    public static byte[] Place(DatabaseId database, byte[] key) => database.IsDefault || !CatalogRows.Contains(key) || IsShared(key) ? key
        : NamespaceKey.Create(KeyNamespace.Tables, [.. PrefixOf(database), .. NamespaceKey.BytesOf(key)], SystemTables.Slot);

    /// <summary>
    /// Returns the key that a stored catalog row has in another database than the default one, or null if it is not its row.
    /// </summary>
    public static byte[]? FindOwnKey(DatabaseId database, byte[] stored)
    {
        ReadOnlySpan<byte> rest = NamespaceKey.BytesOf(stored);
        long table = ReadTable(ref rest);
        if (table != ContentsId)
            return table != Databases.Id && table != Settings.Id && IsShared(stored) ? stored : null;
        return KeyEncoding.ReadInteger(ref rest) == database.Number ? NamespaceKey.Create(KeyNamespace.Tables, rest, SystemTables.Slot)
            : null;
    }

    /// <summary>Returns the database inside which a catalog row is stored. For a shared row that is the default one.</summary>
    public static DatabaseId HolderOf(byte[] stored)
    {
        ReadOnlySpan<byte> rest = NamespaceKey.BytesOf(stored);
        return ReadTable(ref rest) == ContentsId ? new DatabaseId((uint)KeyEncoding.ReadInteger(ref rest)) : default;
    }

    /// <summary>Returns the key that stands for all rows of a database in the <see cref="CatalogLog"/>. No row has it.</summary>
    public static byte[] KeyOfAll(DatabaseId database) => NamespaceKey.Create(KeyNamespace.Tables, PrefixOf(database), SystemTables.Slot);

    /// <summary>Returns the stored keys of another database than the default one.</summary>
    public static KeyRange RangeOf(DatabaseId database) => NamespaceKey.Prefix(KeyNamespace.Tables, PrefixOf(database));

    /// <summary>Whether a database has any row in a system table. This does not decode the database's catalog.</summary>
    public static bool HasRows(CatalogImage cluster, DatabaseId database, Table table) =>
        cluster.Contents.Rows.HasAny(RangeOf(database, table));

    /// <summary>Decodes the rows that another database than the default one has in a system table, but not its catalog.</summary>
    public static IEnumerable<SqlValue[]> RowsOf(CatalogImage cluster, DatabaseId database, Table table) => cluster.Contents.Rows
        .In(RangeOf(database, table), reverse: false)
        .Select(row => table.Storage.Read(database.IsDefault ? row.Key : FindOwnKey(database, row.Key)!, row.Value));

    /// <summary>Returns the rows of a catalog that belong to its database alone, under their own keys.</summary>
    public static IEnumerable<SortedMapEntry> OwnRowsOf(CatalogImage catalog) =>
        catalog.Contents.Rows.ToArray().Where(static row => !IsShared(row.Key));

    public static bool IsShared(byte[] key)
    {
        ReadOnlySpan<byte> whole = NamespaceKey.BytesOf(key), rest = whole;
        long table = ReadTable(ref rest);
        if (table == SecurityTables.Grants.Id || table == SecurityTables.Owners.Id)
            return DatabaseId.IsOid(KeyEncoding.ReadInteger(ref rest));
        return table == SystemTables.Version.Id || table == SecurityTables.Roles.Id || table == SecurityTables.Members.Id
            || (table >= ContentsId && table <= Settings.Id) || whole.StartsWith(s_sharedComments[0])
            || whole.StartsWith(s_sharedComments[1]);
    }

    private static KeyRange RangeOf(DatabaseId database, Table table) =>
        NamespaceKey.Prefix(KeyNamespace.Tables, [.. database.IsDefault ? [] : PrefixOf(database), .. table.Storage.TablePrefix]);

    private static long ReadTable(ref ReadOnlySpan<byte> key)
    {
        long table = KeyEncoding.ReadInteger(ref key);
        KeyEncoding.ReadInteger(ref key);
        return table;
    }

    private static byte[] PrefixOf(DatabaseId database)
    {
        ArrayBufferWriter<byte> prefix = new(32);
        TableKey.AppendPrefix(prefix, ContentsId, TableIndex.PrimaryId);
        KeyEncoding.AppendInteger(prefix, database.Number);
        return prefix.WrittenSpan.ToArray();
    }

    private static byte[] CommentsOf(string objectClass)
    {
        ArrayBufferWriter<byte> prefix = new(32);
        TableKey.AppendPrefix(prefix, ObjectTables.Comments.Id, TableIndex.PrimaryId);
        KeyEncoding.Append(prefix, KeyColumn.Ascending(SqlTypes.Text), Text(objectClass));
        return prefix.WrittenSpan.ToArray();
    }
}
