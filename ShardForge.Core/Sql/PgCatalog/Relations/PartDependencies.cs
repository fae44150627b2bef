using ShardForge.Sql.Catalog;
using ShardForge.Sql.Catalog.Sessions;
using ShardForge.Sql.Ddl.Definitions;
using ShardForge.Sql.Ddl.Objects;
using ShardForge.Sql.Syntax.Tree;
using ShardForge.Sql.Types;
using static ShardForge.Sql.Types.Cell;

namespace ShardForge.Sql.PgCatalog.Relations;

/// <summary>The <c>pg_depend</c> rows of indexes, constraints, defaults, extended statistics and owned sequences.</summary>
/// <remarks>
/// A parallel pg_restore orders its work by them alone. Without them it could add a foreign key before the referenced key exists, or
/// validate it before the rows are loaded.
/// </remarks>
internal static class PartDependencies
{
    private const uint ConstraintClass = 2_606, RuleClass = 2_618, RelationClass = ObjectRelations.ClassOid;
    private const uint DefaultClass = 2_604, StatisticsClass = 3_381, RoutineClass = 1_255;

    private sealed record Edge(uint Class, uint Oid, uint NeededClass, uint Needed, int Column, char Kind);

    public static IReadOnlyDictionary<string, SystemRows> All { get; } = new Dictionary<string, SystemRows>
    {
        ["pg_depend"] = new SystemRows<Edge>(static server =>
            server.Objects.Relations.SelectMany(OfIndex).Concat(server.Objects.Constraints.SelectMany(OfConstraint))
                .Concat(server.Objects.ColumnsWithExpression.SelectMany(OfExpression))
                .Concat(server.Objects.Relations.SelectMany(OfStatistics))
                .Concat(server.Catalog.Defined.Routines.Values
                    .SelectMany(each => OnKeys(RoutineClass, each.Id, DefinitionKind.Body, server)))
                .Concat(server.Objects.Relations.SelectMany(each => OnOwner(each, server.Catalog).Concat(OnKeys(each, server)))))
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

    // Tools read these rows to find a column's sequence. A column can own several.
    private static IEnumerable<Edge> OnOwner(RelationEntry table, CatalogImage catalog) =>
        from sequence in table is { Index: null, Table.Id: long id } ? catalog.UsersOf(id, catalog.FindSequence) : []
        from column in table.Columns
        where column.Id == sequence.OwnerColumn
        select new Edge(RelationClass, Oids.Of(sequence.Id), RelationClass, table.Oid, column.Number,
            column.Column!.Identity != IdentityKind.None && column.Column.SequenceId == sequence.Id ? 'i' : 'a');

    // A view that groups by a primary key can be created only after it, and pg_dump adds keys last.
    private static IEnumerable<Edge> OnKeys(RelationEntry relation, ServerView server) =>
        relation.View is not { } view || !view.Text.Contains("group", StringComparison.OrdinalIgnoreCase) ? []
        : OnKeys(RuleClass, view.Id, DefinitionKind.Query, server);

    private static IEnumerable<Edge> OnKeys(uint kindOfObject, long id, DefinitionKind kind, ServerView server) =>
        DependencyRelations.ContextOf(server).Definitions.Of(id, kind).References.Where(static each => each.Kind == ReferenceKind.Key)
            .SelectMany(key => (NamedObject.Find(server.Catalog, key.Oid)?.Relation!.Constraints ?? [])
                .Where(each => each.ForeignKey is null && each.Index?.Index!.Id == key.Part))
            .Select(key => new Edge(kindOfObject, Oids.Of(id), ConstraintClass, key.Oid, Column: 0, 'n')).Distinct();

    private static IEnumerable<Edge> OfIndex(RelationEntry relation)
    {
        if (relation is not { Index: { } index, Owner: { } table })
            return [];
        string[] expressions = [.. index.ShownExpressionsIn(relation.Table!).Append(index.Condition).OfType<string>()];
        IEnumerable<int> computed = table.Columns
            .Where(column => expressions.Any(text => ExpressionColumns.Mentions(text, column.Name)))
            .Select(static column => column.Number);
        if (table.Constraints.FirstOrDefault(each => each.ForeignKey is null && each.Index?.Oid == relation.Oid) is { } constraint)
        {
            return computed.Select(column => new Edge(RelationClass, relation.Oid, RelationClass, table.Oid, column, 'a'))
                .Prepend(new Edge(RelationClass, relation.Oid, ConstraintClass, constraint.Oid, Column: 0, 'i'));
        }

        // An index without a plain column depends on the whole table too.
        return OnColumns(RelationClass, relation.Oid, table, index.ShownColumnsIn(relation.Table!)
            .Select(table.FindColumn).OfType<ColumnEntry>().Select(static column => column.Number).DefaultIfEmpty().Concat(computed), 'a');
    }

    private static IEnumerable<Edge> OfExpression(ColumnEntry column) => column.Relation.Columns
        .Where(source => column.Generated is { } text && ExpressionColumns.Mentions(text, source.Name))
        .Select(static source => (source.Number, Kind: 'n')).Prepend((column.Number, Kind: column.Generated is null ? 'a' : 'i'))
        .Select(each => new Edge(DefaultClass, column.ExpressionOid, RelationClass, column.Relation.Oid, each.Number, each.Kind));

    private static IEnumerable<Edge> OfStatistics(RelationEntry table) =>
        from statistics in table is { Index: null, Table: { } stored } ? stored.Statistics : []
        from column in table.Columns
        where column.Column is { } defined && statistics.DependsOn(defined)
        select new Edge(StatisticsClass, Oids.Of(statistics.Id), RelationClass, table.Oid, column.Number, 'a');

    private static IEnumerable<Edge> OfConstraint(ConstraintEntry constraint)
    {
        IEnumerable<Edge> own = OnColumns(ConstraintClass, constraint.Oid, constraint.Relation, constraint.Columns, 'a');
        if (constraint is { Kind: 'c', Columns.Count: > 0 })
            return own.Concat(OnColumns(ConstraintClass, constraint.Oid, constraint.Relation, constraint.Columns, 'n'));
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
