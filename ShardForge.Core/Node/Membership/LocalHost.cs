using System.Net;
using System.Net.NetworkInformation;

namespace ShardForge.Node.Membership;

/// <summary>Gathers what <see cref="RoleResolver.Resolve"/> needs to know about this machine.</summary>
internal static class LocalHost
{
    /// <summary>Returns validated settings with the role that they give this process.</summary>
    public static ShardForgeConfig WithRole(ShardForgeConfig config, NodeEnvironment environment) => config.StorageNodes is null ? config
        : RoleResolver.Resolve(config, environment.HostName is { } name ? [name] : FindNames(), StoredNode.Read(config, environment));

    private static string[] FindNames()
    {
        try
        {
            return [Dns.GetHostName(), .. NetworkInterface.GetAllNetworkInterfaces()
                .SelectMany(static adapter => adapter.GetIPProperties().UnicastAddresses).Select(static own => own.Address.ToString())];
        }
        catch (Exception error) when (error is NetworkInformationException or PlatformNotSupportedException)
        {
            // Some sandboxes hide the network interfaces.
            return [Dns.GetHostName()];
        }
    }
}
