using static ShardForge.Sql.SystemCatalog.Cell;

namespace ShardForge.Sql.SystemCatalog.Relations;

/// <summary>The query of each view as a rule, and what that reads: so tools find the views over a table, and pg_dump the order in which
/// materialized views are filled.</summary>
/// <remarks>A rule has the oid of its view, and depends on whole relations.</remarks>
internal static class RuleRelations
{
    private const uint RuleClass = 2_618;

    private sealed record Edge(uint Rule, uint Relation);

    public static IReadOnlyDictionary<string, SystemRows> All { get; } = new Dictionary<string, SystemRows>
    {
        ["pg_rewrite"] = new SystemRows<RelationEntry>(Views)
        {
            IsKept = true,
            ["oid"] = static view => Number(view.Oid),
            ["rulename"] = static _ => Text("_RETURN"),
            ["ev_class"] = static view => Number(view.Oid),
            ["ev_type"] = static _ => Letter('1'),
            ["ev_enabled"] = static _ => Letter('O'),
            ["is_instead"] = static _ => Flag(true),
        },
        ["pg_depend"] = new SystemRows<Edge>(static server => Views(server).SelectMany(EdgesOf))
        {
            IsKept = true,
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
        view.View!.Sources.Select(CatalogObjects.OidOf).Prepend(view.Oid).Distinct().Select(relation => new Edge(view.Oid, relation));
}
