using ShardForge.Sql.Catalog;
using ShardForge.Sql.Catalog.Security;
using ShardForge.Sql.Rows.Tables;
using ShardForge.Sql.Types.Contrib;
using ShardForge.Sql.Types.Indexing;
using static ShardForge.Sql.Types.Cell;

namespace ShardForge.Sql.PgCatalog.Relations;

/// <summary>The rows of <c>pg_opclass</c> for the built-in classes other than the defaults of B-trees.</summary>
internal static class OperatorClassRelations
{
    private static readonly OperatorClass[] s_patterns =
    [
        new("btree", "text_pattern_ops", "text", TokenScheme.None, IsDefault: false) { Oid = 4_217 },
        new("btree", "varchar_pattern_ops", "text", TokenScheme.None, IsDefault: false) { Oid = 4_218 },
        new("btree", "bpchar_pattern_ops", "bpchar", TokenScheme.None, IsDefault: false) { Oid = 4_219 },
    ];

    public static IReadOnlyDictionary<string, SystemRows> All { get; } = new Dictionary<string, SystemRows>
    {
        ["pg_opclass"] = new SystemRows<OperatorClass>(
            static _ => OperatorClasses.All.Where(static each => each.Extension is null).Concat(s_patterns))
        {
            IsCached = true,
            ["oid"] = static each => Number(each.Oid),
            ["opcmethod"] = static each => Number(TypeRelations.OidOfMethod(each.Method)),
            ["opcname"] = static each => Text(each.Name),
            ["opcnamespace"] = static _ => Number(TypeRelations.PgCatalogOid),
            ["opcowner"] = static _ => Number(Role.Administrator.Oid),
            ["opcintype"] = static each => Number(each.InputType.Oid),
            ["opcdefault"] = static each => Flag(each.IsDefault),
        },
    };

    /// <summary>Returns the operator class of each key column of an index.</summary>
    public static IEnumerable<uint> OidsOf(RelationEntry index) => index.Index!.Method is null or "btree" or "hash"
        ? index.Columns.Zip(index.Index.Columns, static (column, key) =>
            s_patterns.FirstOrDefault(each => each.Name == key.OperatorClass)?.Oid ?? BaseType.Of(column.Type).OperatorClass)
        : index.Table!.Storage.LayoutOf(index.Index).Classes.Select(static each => each.Extension is null ? each.Oid
            : BuiltInExtensions.OidOf(BuiltInExtensions.Find(each.Extension)!.OperatorClasses
                .First(own => own.Name == each.Name && own.Method == each.Method)));
}
