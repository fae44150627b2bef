using System.Globalization;
using ShardForge.Sql.Catalog;
using ShardForge.Sql.Catalog.Sessions;
using ShardForge.Sql.PgCatalog.Texts;
using ShardForge.Sql.Planner.Printing;
using ShardForge.Sql.Rows.Partitions;
using ShardForge.Sql.Types;
using ShardForge.Sql.Types.Overloads;
using static ShardForge.Sql.PgCatalog.Functions.ServerFunctions;
using static ShardForge.Sql.Types.Cell;

namespace ShardForge.Sql.PgCatalog.Relations;

/// <summary><c>pg_inherits</c>, <c>pg_partitioned_table</c>, and the functions that describe partitions.</summary>
internal static class PartitionRelations
{
    // The value of relpartbound is this word and the partition's oid. Only pg_get_expr makes a text of it, with the session's settings.
    private const string BoundPrefix = "{PARTITIONBOUND ";

    private sealed record Link(uint Child, uint Parent, int Number);

    public static IReadOnlyDictionary<string, SystemRows> All { get; } = new Dictionary<string, SystemRows>(StringComparer.Ordinal)
    {
        ["pg_inherits"] = new SystemRows<Link>(static server =>
            server.Objects.Relations.SelectMany(static each => SupersOf(each).Select((parent, i) => new Link(each.Oid, parent, i + 1)))
                .Where(static link => link.Parent != 0))
        {
            IsCached = true,
            ["inhrelid"] = static link => Number(link.Child),
            ["inhparent"] = static link => Number(link.Parent),
            ["inhseqno"] = static link => Number(link.Number),
        },
        ["pg_partitioned_table"] = new SystemRows<RelationEntry>(
            static server => server.Objects.Relations.Where(static each => each is { Index: null, Table.IsPartitioned: true }))
        {
            IsCached = true,
            ["partrelid"] = static relation => Number(relation.Oid),
            ["partstrat"] = static relation => Letter((char)relation.Table!.Strategy),
            ["partnatts"] = static relation => Number(MapOf(relation).Types.Length),
            ["partdefid"] = static relation =>
                Number(MapOf(relation) is { Default: >= 0 } map ? Oids.Of(map.Partitions[map.Default].Id) : 0),
            ["partattrs"] = static relation => Vector(SqlTypes.Int2,
                relation.Table!.GetPartitionKey().Columns.Select(part => Number(relation.FindColumn(part.ColumnId)?.Number ?? 0))),
            ["partclass"] = static relation =>
                Vector(SqlTypes.Oid, MapOf(relation).Types.Select(static type => Number(BaseType.Of(type).OperatorClass))),
            ["partcollation"] = static relation =>
                Vector(SqlTypes.Oid, MapOf(relation).Types.Zip(relation.Table!.GetPartitionKey().Columns, (type, part) =>
                    Number(part.Collation != 0 ? part.Collation : CollationRelations.CollationOf(type, relation.Table.Catalog!)))),
            ["partexprs"] = static relation => Text(
                string.Join(", ", relation.Table!.GetPartitionKey().Expressions) is [_, ..] list ? $"{DefinitionText.List}({list})" : null),
        },
    };

    public static void AddTo(FunctionCatalog catalog)
    {
        Add(catalog, "pg_get_partkeydef(oid) text", static (arguments, server, context) =>
            Text(FindTable(arguments[0], server) is { IsPartitioned: true } table
                ? PartitionText.OfKey(table, context, part => CollationRelations.ClauseOf(table, part, context)) : null));
        Add(catalog, "pg_get_partition_constraintdef(oid) text", static (arguments, server, context) =>
            Text(FindTable(arguments[0], server) is { } table ? PartitionText.OfConstraint(server.Catalog, table, context) : null));
        Add(catalog, "pg_partition_root(regclass) regclass", static (arguments, server, _) =>
            LineOf(arguments[0], server).Select(static each => Number(each.Oid)).LastOrDefault());
        catalog.AddRows("pg_partition_ancestors(regclass) record",
            static _ => static (arguments, context) =>
                LineOf(arguments[0], ServerOf(context)).Select(static each => new[] { Number(each.Oid) }),
            ("relid", SqlTypes.RegClass));
        catalog.AddRows("pg_partition_tree(regclass) record", static _ => static (arguments, context) =>
            TreeOf(arguments[0], ServerOf(context)),
            ("relid", SqlTypes.RegClass), ("parentrelid", SqlTypes.RegClass), ("isleaf", SqlTypes.Boolean), ("level", SqlTypes.Int4));
    }

    /// <summary>Returns the oid of the table or index of which a relation is a partition, or 0.</summary>
    public static uint ParentOf(RelationEntry relation) => OidOrZero(relation.Index?.Parent ?? relation.Table?.Parent ?? 0);

    public static uint ParentOf(ConstraintEntry constraint) => constraint.ForeignKey is { } key ? OidOrZero(key.Parent)
        : constraint.Index is { Index.Parent: not 0 and long parent, Table: { Catalog: { } catalog } table }
            && catalog.GetTable(table.Parent).Indexes.Any(index => index.Oid == parent && index.IsConstraint) ? Oids.Of(parent) : 0;

    public static bool IsInherited(ConstraintEntry constraint) => CountParents(constraint) > 0;

    public static int CountParents(ConstraintEntry constraint) => ParentOf(constraint) != 0 ? 1
        : constraint.Kind == 'c' ? TablesAbove(constraint.Relation).Count(parent => parent.Hands(constraint.Name)) : 0;

    public static int CountParents(ColumnEntry column) => TablesAbove(column.Relation).Count(parent => parent.FindColumn(column.Name) >= 0);

    public static bool IsLocal(ColumnEntry column) => CountParents(column) == 0
        || (column.Relation.Table is { Parent: 0 } table && !table.Columns[table.FindColumn(column.Name)].IsInherited);

    /// <summary>Returns the oids of the relations of which another is a partition or a child, with 0 for a former parent.</summary>
    private static IEnumerable<uint> SupersOf(RelationEntry relation) => ParentOf(relation) is not 0 and uint oid ? [oid]
        : relation is { Index: null, Table: { } table } ? table.NumberedParents.Select(OidOrZero) : [];

    private static IEnumerable<Table> TablesAbove(RelationEntry relation) =>
        relation is { Index: null, Table: { Catalog: { } catalog } table }
            ? (table.Parent == 0 ? table.Inherits : [table.Parent]).Select(catalog.FindTable).OfType<Table>() : [];

    public static IEnumerable<RelationEntry> PartitionsOf(RelationEntry relation, CatalogImage catalog) =>
        catalog.PartitionsOf(relation.Table!)
        .Select(table => catalog.Objects.GetRelation(table.Id)).SelectMany(static entry => entry.Indexes.Prepend(entry))
        .Where(entry => ParentOf(entry) == relation.Oid);

    public static string BoundOf(RelationEntry partition) => string.Create(CultureInfo.InvariantCulture, $"{BoundPrefix}{partition.Oid}}}");

    public static string? TryPrintBound(string tree, ServerView server, EvaluationContext context) =>
        tree.StartsWith(BoundPrefix, StringComparison.Ordinal)
            && uint.TryParse(tree.AsSpan(BoundPrefix.Length).TrimEnd('}'), CultureInfo.InvariantCulture, out uint oid)
            && FindTable(Number(oid), server) is { Parent: not 0 } table ? PartitionText.OfBound(server.Catalog, table, context) : null;

    private static uint OidOrZero(long id) => id == 0 ? 0 : Oids.Of(id);

    private static PartitionMap MapOf(RelationEntry relation) => PartitionMap.Of(relation.Table!.Catalog!, relation.Table.Id);

    private static Table? FindTable(SqlValue oid, ServerView server) => server.Catalog.FindTable(Oids.IdOf(OidOf(oid)));

    /// <summary>Returns a relation and its ancestors, or nothing if it is in no tree of partitions.</summary>
    private static IEnumerable<RelationEntry> LineOf(SqlValue start, ServerView server)
    {
        for (uint oid = OidOf(start); server.Objects.TryGetRelation(oid, out RelationEntry? relation); oid = ParentOf(relation))
        {
            if (relation.Table?.IsPartitioned == true || ParentOf(relation) != 0)
                yield return relation;
        }
    }

    private static IEnumerable<SqlValue[]> TreeOf(SqlValue root, ServerView server)
    {
        List<(RelationEntry Relation, int Level)> tree = [.. LineOf(root, server).Take(1).Select(static each => (each, 0))];
        for (int i = 0; i < tree.Count; i++)
        {
            (RelationEntry relation, int level) = tree[i];
            tree.AddRange(PartitionsOf(relation, server.Catalog).OrderBy(static each => each.Oid).Select(each => (each, level + 1)));
            yield return
            [
                Number(relation.Oid), ParentOf(relation) is not 0 and uint parent ? Number(parent) : SqlValue.Null,
                Flag(!relation.Table!.IsPartitioned), Number(level),
            ];
        }
    }
}
