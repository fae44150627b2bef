using ShardForge.Sql.Catalog;
using static ShardForge.Sql.Types.Cell;

namespace ShardForge.Sql.PgCatalog.Relations;

/// <summary>The <c>pg_depend</c> rows of indexes and constraints.</summary>
/// <remarks>
/// A parallel pg_restore orders its work by them alone. Without them it could add a foreign key before the referenced key exists, or
/// validate it before the rows are loaded.
/// </remarks>
internal static class PartDependencies
{
    private const uint ConstraintClass = 2_606, RelationClass = ObjectRelations.ClassOid;

    private sealed record Edge(uint Class, uint Oid, uint NeededClass, uint Needed, int Column, char Kind);

    public static IReadOnlyDictionary<string, SystemRows> All { get; } = new Dictionary<string, SystemRows>
    {
        ["pg_depend"] = new SystemRows<Edge>(static server =>
            server.Objects.Relations.SelectMany(OfIndex).Concat(server.Objects.Constraints.SelectMany(OfConstraint)))
        {
            IsCached = true,
            ["classid"] = static edge => Number(edge.Class),
            ["objid"] = static edge => Number(edge.Oid),
            ["refclassid"] = static edge => Number(edge.NeededClass),
            ["refobjid"] = static edge => Number(edge.Needed),
            ["refobjsubid"] = static edge => Number(edge.Column),
            ["deptype"] = static edge => Letter(edge.Kind),
        },
    };

    private static IEnumerable<Edge> OfIndex(RelationEntry relation)
    {
        if (relation is not { Index: { } index, Owner: { } table })
            return [];
        return table.Constraints.FirstOrDefault(each => each.ForeignKey is null && each.Index?.Oid == relation.Oid) is { } constraint
            ? [new Edge(RelationClass, relation.Oid, ConstraintClass, constraint.Oid, Column: 0, 'i')]
            : OnColumns(RelationClass, relation.Oid, table,
                index.Columns.Select(static part => part.ColumnId).Concat(index.Included).Select(id => table.FindColumn(id)?.Number ?? 0),
                    'a');
    }

    private static IEnumerable<Edge> OfConstraint(ConstraintEntry constraint)
    {
        IEnumerable<Edge> own = OnColumns(ConstraintClass, constraint.Oid, constraint.Relation, constraint.Columns, 'a');
        if (constraint.Referenced is not { } referenced)
            return own;
        own = own.Concat(OnColumns(ConstraintClass, constraint.Oid, referenced, constraint.ReferencedColumns, 'n'));
        return constraint.Index is { } key ? own.Append(new Edge(ConstraintClass, constraint.Oid, RelationClass, key.Oid, Column: 0, 'n'))
            : own;
    }

    // Column 0 stands for the whole table.
    private static IEnumerable<Edge> OnColumns(uint kindOfObject, uint oid, RelationEntry table, IEnumerable<int> columns, char kind) =>
        columns.Distinct().DefaultIfEmpty().Select(column => new Edge(kindOfObject, oid, RelationClass, table.Oid, column, kind));
}
