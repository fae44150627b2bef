using ShardForge.Sql.Catalog;
using ShardForge.Sql.Catalog.Sessions;
using ShardForge.Sql.Ddl;
using ShardForge.Sql.Ddl.Definitions;
using ShardForge.Sql.Ddl.Objects;
using ShardForge.Sql.Syntax.Tree;
using ShardForge.Sql.Types;
using ShardForge.Sql.Types.TextSearch;
using static ShardForge.Sql.Types.Cell;

namespace ShardForge.Sql.PgCatalog.Relations;

/// <summary>
/// The <c>pg_depend</c> rows from which pg_dump orders its output: the objects that must exist before an object is created.
/// </summary>
/// <remarks>
/// Dependencies of defaults, CHECK constraints and view queries are attributed to the whole object, unless they are on a routine or an
/// index. Those on their table's columns are in <see cref="PartDependencies"/>, and a view's sources in <see cref="RuleRelations"/>.
/// </remarks>
internal static class DependencyRelations
{
    private const uint TypeClass = 1_247, ProcClass = 1_255, DefaultClass = 2_604, SchemaClass = 2_615, ExtensionClass = 3_079;
    private const uint CollationClass = 3_456, EventTriggerClass = 3_466, ConstraintClass = 2_606, RuleClass = 2_618;
    private const uint PublicationClass = 6_104;

    private sealed record Edge((uint Class, uint Oid) From, NamedObject To, int OwnColumn, int Column = 0);

    private sealed record DefaultEdge(ColumnEntry From, uint Sequence);

    public static IReadOnlyDictionary<string, SystemRows> All { get; } = new Dictionary<string, SystemRows>
    {
        ["pg_depend"] = new SystemRows<Edge>(Read)
        {
            IsCached = true,
            ["classid"] = static edge => Number(edge.From.Class),
            ["objid"] = static edge => Number(edge.From.Oid),
            ["objsubid"] = static edge => Number(edge.OwnColumn),
            ["refclassid"] = static edge => Number(ClassOf(edge.To)),
            ["refobjid"] = static edge => Number(edge.To.Oid),
            ["refobjsubid"] = static edge => Number(edge.Column),
            ["deptype"] = static _ => Letter('n'),
        },
    };

    /// <summary>
    /// The dependencies of defaults on sequences. If the sequence is owned by the same table, pg_dump sets the default last.
    /// </summary>
    public static IReadOnlyDictionary<string, SystemRows> OfDefaults { get; } = new Dictionary<string, SystemRows>
    {
        ["pg_depend"] = new SystemRows<DefaultEdge>(ReadDefaults)
        {
            IsCached = true,
            ["classid"] = static _ => Number(DefaultClass),
            ["objid"] = static edge => Number(edge.From.ExpressionOid),
            ["refclassid"] = static _ => Number(ObjectRelations.ClassOid),
            ["refobjid"] = static edge => Number(edge.Sequence),
            ["deptype"] = static _ => Letter('n'),
        },
    };

    // Finding dependencies reads no rows, so it needs no store.
    public static DdlContext ContextOf(ServerView server) =>
        new(store: null!, server.Catalog, server.OwnSession.Context, CancellationToken.None);

    private static IEnumerable<DefaultEdge> ReadDefaults(ServerView server)
    {
        StoredDefinitions definitions = ContextOf(server).Definitions;
        foreach (ColumnEntry column in server.Objects.ColumnsWithExpression.Where(static column => column.Default is not null))
        {
            IEnumerable<uint> needs = column.Column?.SequenceId is { } id ? [Oids.Of(id)]
                : !column.Default!.Contains(SqlTypes.RegClass.Name, StringComparison.OrdinalIgnoreCase) ? []
                : definitions.Of(Oids.IdOf(column.Relation.Oid), DefinitionKind.Default, column.Id).Needs.Distinct();
            foreach (uint oid in needs)
            {
                if (server.Objects.TryGetRelation(oid, out RelationEntry? needed) && needed.Sequence is not null)
                    yield return new DefaultEdge(column, oid);
            }
        }
    }

    private static IEnumerable<Edge> Read(ServerView server)
    {
        DdlContext context = ContextOf(server);
        DependencyGraph graph = new(context);
        foreach (NamedObject item in NamedObject.InSchemas(server.Objects))
        {
            NamedObject schema = NamedObject.Of(server.Objects.FindSchema(item.Schema!)!);
            IEnumerable<Edge> edges =
                from part in graph.PartsOf(item).Where(static part => !IsCreatedLater(part))
                from needed in part.Needs.Select(CatalogTypes.SourceOf).Except([item.Oid])
                    .Select(oid => oid == schema.Oid ? schema : NamedObject.Find(server.Catalog, oid) ?? FindOther(server.Catalog, oid))
                    .OfType<NamedObject>()
                let address = needed is { Definition: Routine } or { Kind: ObjectKind.Index } ? AddressOf(part) : null
                select new Edge(address ?? (ClassOf(item), item.Oid), needed,
                    part.Removal is Alter { Actions: [DropColumn drop] } && needed.Definition is not Routine
                        ? item.Relation?.GetColumn(drop.Column).Number ?? 0 : 0);
            ILookup<uint, int>? columns = item.Definition is not Routine { BodyKind: not RoutineBodyKind.Text } routine ? null
                : context.Definitions.Of(routine.Id, DefinitionKind.Body).FindColumns(server.Catalog.Objects)
                    .ToLookup(static column => column.Relation.Oid, static column => column.Number);
            foreach (Edge edge in edges.DistinctBy(static each => (each.From, each.OwnColumn, each.To.Oid)).SelectMany(
                each => (columns?[each.To.Oid] ?? []).Distinct().DefaultIfEmpty(), static (each, column) => each with { Column = column }))
            {
                if (item.Relation?.View is { } view && IsNeededByRuleOnly(view, edge.To))
                    continue;

                // Tools take whatever depends on an extension for one of its members. pg_dump creates extensions first anyway.
                if (edge.To.Definition is Extension && item.Definition is not Extension)
                    continue;

                // A table is created before the sequences that it owns, so that dependency is left out.
                if (edge.To.Relation?.Sequence is not { } sequence || Oids.Of(sequence.OwnerTable) != item.Oid)
                    yield return edge;
            }
        }
    }

    private static NamedObject? FindOther(CatalogImage catalog, uint oid) =>
        oid >= Oids.FirstUserOid && catalog.Objects.TryGetRelation(oid, out RelationEntry? index) ? NamedObject.Of(index)
        : Definition.NameOf(catalog, oid) is (null, var schema) ? NamedObject.Of(catalog.Objects.FindSchema(schema)!) : null;

    // pg_dump can create a view with a dummy query first. So it breaks a cycle of views, and postpones a materialized view.
    private static bool IsNeededByRuleOnly(View view, NamedObject needed) => needed.Relation is { Kind: 'm' }
        || (needed.Relation is not null && view.Sources.Contains(Oids.IdOf(needed.Oid))
            && !view.Columns.Any(column => CatalogTypes.SourceOf(column.TypeOid) == needed.Oid));

    // A function can in turn depend on the relation that calls it. pg_dump breaks that cycle by adding the calling part later.
    private static (uint Class, uint Oid)? AddressOf(Dependent part) => (part.Whole.Relation, part.Removal) switch
    {
        ({ View: not null } view, null) => (RuleClass, view.Oid),
        ({ } relation, Alter { Actions: [SetColumnDefault set] }) => (DefaultClass, relation.GetColumn(set.Column).ExpressionOid),
        ({ } relation, Alter { Actions: [DropConstraint drop] })
            when relation.Constraints.FirstOrDefault(each => each.Name == drop.Constraint) is { } found => (ConstraintClass, found.Oid),
        _ => null,
    };

    private static bool IsCreatedLater(Dependent part) => part.Removal is Drop or DropRowRule
        || (part is { Removal: Alter { Actions: [DropConstraint constraint] }, Whole.Relation.Table: { } table }
            && table.ForeignKeys.Any(key => key.Name == constraint.Constraint));

    public static uint ClassOf(NamedObject item) => item switch
    {
        { Kind: ObjectKind.Schema } => SchemaClass,
        { Definition: UserType } => TypeClass,
        { Kind: ObjectKind.Operator } => UserOperatorRelations.OperatorClass,
        { Kind: ObjectKind.Cast } => UserOperatorRelations.CastClass,
        { Definition: Routine } => ProcClass,
        { Definition: TextSearchObject defined } => TextSearchRelations.ClassOf(defined),
        { Definition: EventTrigger } => EventTriggerClass,
        { Definition: Publication } => PublicationClass,
        { Definition: Extension } => ExtensionClass,
        { Definition: CollationDefinition } => CollationClass,
        _ => ObjectRelations.ClassOid,
    };
}
