using ShardForge.Sql.Catalog;
using ShardForge.Sql.Catalog.Security;
using ShardForge.Sql.Rows.Tables;
using ShardForge.Sql.Types.Contrib;
using ShardForge.Sql.Types.Indexing;
using static ShardForge.Sql.Types.Cell;

namespace ShardForge.Sql.PgCatalog.Relations;

/// <summary>The rows of <c>pg_opclass</c> for the built-in classes of GIN, GiST, SP-GiST and BRIN.</summary>
internal static class OperatorClassRelations
{
    public static IReadOnlyDictionary<string, SystemRows> All { get; } = new Dictionary<string, SystemRows>
    {
        ["pg_opclass"] = new SystemRows<OperatorClass>(static _ => OperatorClasses.All.Where(static each => each.Extension is null))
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
        ? index.Columns.Take(index.Index.Columns.Count).Select(static column => BaseType.Of(column.Type).OperatorClass)
        : index.Table!.Storage.LayoutOf(index.Index).Classes.Select(static each => each.Extension is null ? each.Oid
            : BuiltInExtensions.OidOf(BuiltInExtensions.Find(each.Extension)!.OperatorClasses
                .First(own => own.Name == each.Name && own.Method == each.Method)));
}
