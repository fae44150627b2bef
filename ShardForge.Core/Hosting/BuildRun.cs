using System.Reflection;

namespace ShardForge.Hosting;

/// <summary>Recognizes the run of the application with which <c>dotnet build</c> writes its OpenAPI document.</summary>
/// <remarks>That tool starts the host with all its services, so they get a node, but one that has no files, ports or peers.</remarks>
internal static class BuildRun
{
    /// <summary>What stands for the environment in the address of such a run's socket.</summary>
    public const string Environment = "dotnet-build";

    public static bool IsActive => Assembly.GetEntryAssembly()?.GetName().Name == "GetDocument.Insider";

    public static ShardForgeConfig Reduce(ShardForgeConfig config) => !IsActive ? config : new()
    {
        Durable = false,
        ShardCount = 1,
        ClusterName = config.ClusterName,
        Enlist = config.Enlist,
        LoggerFactory = config.LoggerFactory,
    };
}
