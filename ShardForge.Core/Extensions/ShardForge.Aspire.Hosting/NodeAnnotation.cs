using Aspire.Hosting.ApplicationModel;

namespace Aspire.Hosting;

/// <summary>Says which node each replica of a resource hosts. A process has one node.</summary>
internal sealed class NodeAnnotation(ShardForgeClusterResource cluster) : IResourceAnnotation
{
    // All replicas of a resource get the same environment. Aspire's orchestrator (DCP) expands this template for each, as it does for
    // OpenTelemetry's instance id. The index is the same after a restart and in the next run.
    private const string ReplicaIndex = """{{- index .Annotations "resource-replica-index" -}}""";

    public ShardForgeClusterResource Cluster => cluster;

    public bool IsStorage { get; set; }

    public static NodeAnnotation? Of(IResource resource) => resource.Annotations.OfType<NodeAnnotation>().FirstOrDefault();

    public static IEnumerable<string> StorageIdsOf(IResource resource) =>
        Enumerable.Range(0, resource.GetReplicaCount()).Select(index => $"{resource.Name}-{index}");

    public void Configure(EnvironmentCallbackContext context)
    {
        Dictionary<string, object> settings = context.EnvironmentVariables;
        string id = IsStorage ? $"{context.Resource.Name}-{ReplicaIndex}" : context.Resource.Name;
        settings["ShardForge__ClusterName"] = cluster.Name;
        settings["ShardForge__ClusterSecret"] = cluster.SecretParameter;
        settings["ShardForge__StorageNodes"] = string.Join(", ", cluster.Ports.Select(static node => $"{node.Key}=127.0.0.1:{node.Value}"));
        settings["ShardForge__NodeId"] = id;
        if (IsStorage)
            settings["ShardForge__DataDirectory"] = Path.Combine(cluster.DataDirectory, id);
    }
}
