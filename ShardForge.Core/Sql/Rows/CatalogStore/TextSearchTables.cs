using System.Collections.Immutable;
using ShardForge.Sql.Catalog;
using ShardForge.Sql.Rows.Tables;
using ShardForge.Sql.Types;
using ShardForge.Sql.Types.TextSearch;
using ShardForge.Sql.Types.TextSearch.Analysis;
using static ShardForge.Sql.Catalog.StoredLists;
using static ShardForge.Sql.Types.Cell;

namespace ShardForge.Sql.Rows.CatalogStore;

/// <summary>The system table of text search configurations and dictionaries.</summary>
/// <remarks><code>
/// 70 text search   (id)   schema, name, template (NULL for a configuration), options, extension, mappings (token type, dictionary)
/// </code></remarks>
internal static class TextSearchTables
{
    public static readonly Table Objects = SystemTables.Define(70, "text_search", 1, ("id", SqlTypes.Int8), ("schema", SqlTypes.Text),
        ("name", SqlTypes.Text), ("template", SqlTypes.Text), ("options", ListOf(SqlTypes.Text, SqlTypes.Text)),
        ("extension", SqlTypes.Text), ("mappings", ListOf(SqlTypes.Int2, SqlTypes.Oid)));

    public static StoredEntry RowOf(TextSearchObject item)
    {
        TextSearchDictionary? dictionary = item as TextSearchDictionary;
        SqlValue[][] mappings = item is not TextSearchConfiguration configuration ? []
            : [.. configuration.Mappings.SelectMany(static each => each.Value,
                static (each, oid) => new[] { Number((int)each.Key), Number(oid) })];
        return SecurityTables.Row(Objects, Number(item.Id), Text(item.Schema), Text(item.Name), Text(dictionary?.Template),
            Pack(dictionary?.Options ?? [], static each => [Text(each.Name), Text(each.Value)]), Text(dictionary?.Extension),
            Pack(mappings, static each => each));
    }

    public static TextSearchObject ToObject(SqlValue[] row) => row[3].IsNull
        ? new TextSearchConfiguration(row[0].Integer, row[1].Text, row[2].Text)
        {
            Mappings = Unpack(row[6], static each => (Type: (TokenType)each[0].Integer, Oid: (uint)each[1].Integer))
                .GroupBy(static each => each.Type, static each => each.Oid)
                .ToImmutableSortedDictionary(static group => group.Key, static group => group.ToArray()),
        }
        : new TextSearchDictionary(row[0].Integer, row[1].Text, row[2].Text, row[3].Text)
        {
            Options = Unpack(row[4], static each => (each[0].Text, each[1].Text)),
            Extension = row[5].IsNull ? null : row[5].Text,
        };
}
