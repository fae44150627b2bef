using ShardForge.Sql.Catalog;
using ShardForge.Sql.Catalog.Sessions;
using ShardForge.Sql.PgCatalog.Texts;
using ShardForge.Sql.Types;
using static ShardForge.Sql.Types.Cell;

namespace ShardForge.Sql.PgCatalog.Relations;

/// <summary>
/// Shows each view's query as a rule in <c>pg_rewrite</c>, with its dependencies. Tools use this to find the views on a table, and pg_dump
/// to order the refreshes of materialized views.
/// </summary>
/// <remarks>A rule has the oid of its view.</remarks>
internal static class RuleRelations
{
    private const uint RuleClass = 2_618;

    private sealed record Edge(uint Rule, uint Relation, int Column, char Kind);

    public static IReadOnlyDictionary<string, SystemRows> All { get; } = new Dictionary<string, SystemRows>
    {
        ["pg_rewrite"] = new SystemRows<RelationEntry>(Views)
        {
            IsCached = true,
            ["oid"] = static view => Number(view.Oid),
            ["rulename"] = static _ => Text("_RETURN"),
            ["ev_class"] = static view => Number(view.Oid),
            ["ev_type"] = static _ => Letter('1'),
            ["ev_enabled"] = static _ => Letter('O'),
            ["is_instead"] = static _ => Flag(true),
        }.With("ev_action", static (view, context) => Text(ViewText.TargetListOf(view.View!, context))),
        ["pg_depend"] = new SystemRows<Edge>(static server => Views(server)
            .SelectMany(view => EdgesOf(view, server.Objects).Prepend(new Edge(view.Oid, view.Oid, Column: 0, 'i'))))
        {
            IsCached = true,
            ["classid"] = static _ => Number(RuleClass),
            ["objid"] = static edge => Number(edge.Rule),
            ["refclassid"] = static _ => Number(ObjectRelations.ClassOid),
            ["refobjid"] = static edge => Number(edge.Relation),
            ["refobjsubid"] = static edge => Number(edge.Column),
            ["deptype"] = static edge => Letter(edge.Kind),
        },
    };

    private static IEnumerable<RelationEntry> Views(ServerView server) =>
        server.Objects.Relations.Where(static relation => relation.View is not null);

    // Column 0 stands for a relation of which the view reads no column.
    private static IEnumerable<Edge> EdgesOf(RelationEntry view, CatalogObjects objects) =>
        from source in view.View!.Sources.Union(view.View.Reads.Where(static read => read.IsUsed).Select(static read => read.Relation))
        from column in view.View!.Reads.Where(read => read.IsUsed && read.Relation == source)
            .Select(read => objects.GetRelation(source).FindColumn(read.Column)?.Number ?? 0).Distinct().DefaultIfEmpty()
        select new Edge(view.Oid, Oids.Of(source), column, 'n');
}
