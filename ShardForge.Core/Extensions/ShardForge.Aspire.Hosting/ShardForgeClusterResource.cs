namespace Aspire.Hosting.ApplicationModel;

/// <summary>A ShardForge cluster. It has no process of its own: its nodes run in the projects that reference it.</summary>
public sealed class ShardForgeClusterResource : Resource
{
    internal ShardForgeClusterResource(string name, ParameterResource secret, string dataDirectory) : base(name) =>
        (SecretParameter, DataDirectory) = (secret, dataDirectory);

    /// <summary>Gets the parameter that holds the nodes' <c>ClusterSecret</c>.</summary>
    public ParameterResource SecretParameter { get; }

    /// <summary>Gets the full path of the folder that has a directory for each storage node.</summary>
    public string DataDirectory { get; internal set; }

    /// <summary>Whether the databases belong to roles of their own. It is known once the app host starts.</summary>
    internal bool HasRoles { get; set; }

    /// <summary>The port of each storage node, by its id. It is known once the app host starts.</summary>
    internal IReadOnlyDictionary<string, int> Ports { get; set; } = new Dictionary<string, int>(StringComparer.Ordinal);
}
