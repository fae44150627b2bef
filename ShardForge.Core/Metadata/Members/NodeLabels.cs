namespace ShardForge.Metadata.Members;

/// <summary>A node's labels in the form that the cluster stores: <c>disk=ssd,zone=a</c>, sorted by name, or an empty string.</summary>
internal static class NodeLabels
{
    /// <summary>The label that names a failure domain. Nodes that may fail together have the same value.</summary>
    public const string Zone = "zone";

    public static string Write(IReadOnlyDictionary<string, string> labels) =>
        string.Join(',', labels.OrderBy(static label => label.Key, StringComparer.Ordinal).Select(
            static label => $"{label.Key}={label.Value}"));

    public static IReadOnlyDictionary<string, string> Read(string labels) => labels.Split(',', StringSplitOptions.RemoveEmptyEntries)
        .Select(static label => label.Split('=', 2)).ToDictionary(static part => part[0], static part => part[^1], StringComparer.Ordinal);

    /// <summary>Returns the value of a label, or an empty string if it is not set.</summary>
    public static string Get(string labels, string name) => Read(labels).GetValueOrDefault(name, "");

    /// <summary>Whether the labels include a name and value such as <c>zone=a</c>.</summary>
    public static bool Has(string labels, string label) => labels.Split(',').Contains(label, StringComparer.Ordinal);
}
