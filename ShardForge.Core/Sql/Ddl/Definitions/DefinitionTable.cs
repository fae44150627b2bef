using System.IO.Hashing;
using System.Text;
using ShardForge.Sql.Catalog;
using ShardForge.Sql.Rows.CatalogStore;
using ShardForge.Sql.Rows.Tables;
using ShardForge.Sql.Types;
using static ShardForge.Sql.Catalog.StoredLists;
using static ShardForge.Sql.Types.Cell;

namespace ShardForge.Sql.Ddl.Definitions;

/// <summary>Converts between definitions and the rows of <see cref="SystemTables.Definitions"/>, which are decoded on demand.</summary>
/// <remarks><code>
/// 67 definitions   (object, kind, part, ordinal)   version, hash of the text, references
///    a reference:  kind, oid, part, position, name, table, position of the alias, keeps its name
/// </code>
/// The text stays in the row of its object, where every release reads it. A definition has no row here if it refers to nothing, or if it
/// was last written below feature level 5. That is version 0, which <see cref="DefinitionResolver"/> converts.
/// </remarks>
internal static class DefinitionTable
{
    private const int Version = 1;

    public static byte[] KeyOf(DefinitionKey key) => SystemTables.Definitions.Storage.KeyOf(CellsOf(key));

    public static byte[]? ValueOf(DefinitionKey key, Definition definition) => SecurityTables.Row(SystemTables.Definitions,
    [
        .. CellsOf(key), Number(Version), Number(HashOf(definition.Text)), Pack(definition.References, static each =>
        [
            Number((long)each.Kind), Number(each.Oid), Number(each.Part), Number(each.Position), Cell.Text(each.Name),
            Cell.Text(each.Table), Number(each.AliasAt), Flag(each.KeepsName),
        ]),
    ]).Value;

    /// <summary>Returns the stored definition, or null if the catalog has only its text.</summary>
    public static Definition? Find(CatalogImage catalog, DefinitionSite site) =>
        KeyOf(site.Key) is var key && catalog.Contents.Rows.TryGet(key, out byte[]? value)
        && SystemTables.Definitions.Storage.Read(key, value) is var row && (row[4].Integer, row[5].Integer) == (Version, HashOf(site.Text))
            ? new Definition(site.Text, Unpack(row[6], ToReference)) : null;

    private static ObjectReference ToReference(SqlValue[] cells) =>
        new((ReferenceKind)cells[0].Integer, (uint)cells[1].Integer, cells[2].Integer, (int)cells[3].Integer)
        {
            Name = cells[4].Reference as string,
            Table = cells[5].Reference as string,
            AliasAt = (int)cells[6].Integer,
            KeepsName = cells[7].Boolean,
        };

    private static SqlValue[] CellsOf(DefinitionKey key) =>
        [Number(key.Owner), Number((long)key.Kind), Number(key.Part), Number(key.Ordinal)];

    private static long HashOf(string text) => (long)XxHash3.HashToUInt64(Encoding.UTF8.GetBytes(text));
}
