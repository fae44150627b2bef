using System.Globalization;
using ShardForge.Sql.Types.Indexing;

namespace ShardForge.Sql.Catalog.Sessions;

/// <summary>pgvector's settings. Those of iterative scans have no effect, because every search goes on until it has its rows.</summary>
internal static class VectorSettings
{
    private const int DefaultBreadth = 40, BreadthMax = 1_000, BreadthPerProbe = 4, ListsDefault = 100;

    public static IReadOnlyDictionary<string, string> Defaults { get; } = new Dictionary<string, string>(StringComparer.Ordinal)
    {
        ["hnsw.ef_search"] = "40",
        ["hnsw.iterative_scan"] = "off",
        ["hnsw.max_scan_tuples"] = "20000",
        ["hnsw.scan_mem_multiplier"] = "1",
        ["ivfflat.probes"] = "1",
        ["ivfflat.iterative_scan"] = "off",
        ["ivfflat.max_probes"] = "32768",
    };

    /// <summary>Whether searches must be exact, which is how pgvector's users turn its indexes off too.</summary>
    public static bool AreExact(SessionSettings settings) => settings.Get("enable_indexscan") == "off";

    /// <summary>Returns how thoroughly an index is searched, on the scale of <c>hnsw.ef_search</c>, or null for an exact search.</summary>
    public static int? BreadthOf(TableIndex index, SessionSettings settings)
    {
        if (AreExact(settings))
            return null;
        if (index.Method == OperatorClasses.Hnsw)
            return int.Parse(settings.Get("hnsw.ef_search"), CultureInfo.InvariantCulture);

        // In pgvector, a search that probes all lists is exact. One probe is its default, and must not be worse than ours.
        int probes = int.Parse(settings.Get("ivfflat.probes"), CultureInfo.InvariantCulture);
        return probes > 1 && probes >= index.NumberOption("lists", ListsDefault) ? null
            : Math.Clamp(BreadthPerProbe * probes, DefaultBreadth, BreadthMax);
    }
}
