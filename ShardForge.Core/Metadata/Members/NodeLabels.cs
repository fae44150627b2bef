namespace ShardForge.Metadata.Members;

/// <summary>Labels of a node as the cluster keeps them: <c>disk=ssd,zone=a</c>, ordered by name; empty: none.</summary>
internal static class NodeLabels
{
    /// <summary>Nodes that fail together have the same one.</summary>
    public const string Zone = "zone";

    public static string Write(IReadOnlyDictionary<string, string> labels) =>
        string.Join(',', labels.OrderBy(static label => label.Key, StringComparer.Ordinal).Select(
            static label => $"{label.Key}={label.Value}"));

    public static IReadOnlyDictionary<string, string> Read(string labels) => labels.Split(',', StringSplitOptions.RemoveEmptyEntries)
        .Select(static label => label.Split('=', 2)).ToDictionary(static part => part[0], static part => part[^1], StringComparer.Ordinal);

    /// <summary>The value of a label; empty: the node has none of that name.</summary>
    public static string Get(string labels, string name) => Read(labels).GetValueOrDefault(name, "");

    /// <summary>Whether a label is among them, as in <c>zone=a</c>.</summary>
    public static bool Has(string labels, string label) => labels.Split(',').Contains(label, StringComparer.Ordinal);
}
