using ShardForge.Sql.Catalog;
using ShardForge.Sql.Catalog.Sessions;
using ShardForge.Sql.Types;
using static ShardForge.Sql.Types.Cell;

namespace ShardForge.Sql.PgCatalog.Relations;

/// <summary>
/// Shows each view's query as a rule in <c>pg_rewrite</c>, with its dependencies. Tools use this to find the views on a table, and pg_dump
/// to order the refreshes of materialized views.
/// </summary>
/// <remarks>A rule has the oid of its view, and depends on whole relations, not on columns.</remarks>
internal static class RuleRelations
{
    private const uint RuleClass = 2_618;

    private sealed record Edge(uint Rule, uint Relation);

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
        },
        ["pg_depend"] = new SystemRows<Edge>(static server => Views(server).SelectMany(EdgesOf))
        {
            IsCached = true,
            ["classid"] = static _ => Number(RuleClass),
            ["objid"] = static edge => Number(edge.Rule),
            ["refclassid"] = static _ => Number(ObjectRelations.ClassOid),
            ["refobjid"] = static edge => Number(edge.Relation),
            ["deptype"] = static edge => Letter(edge.Relation == edge.Rule ? 'i' : 'n'),
        },
    };

    private static IEnumerable<RelationEntry> Views(ServerView server) =>
        server.Objects.Relations.Where(static relation => relation.View is not null);

    private static IEnumerable<Edge> EdgesOf(RelationEntry view) =>
        view.View!.Sources.Select(Oids.Of).Prepend(view.Oid).Distinct().Select(relation => new Edge(view.Oid, relation));
}
