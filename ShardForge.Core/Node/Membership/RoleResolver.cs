using System.Net;
using ShardForge.Metadata.Members;
using ShardForge.Network;

namespace ShardForge.Node.Membership;

/// <summary>Decides whether a process is one of its <see cref="ShardForgeConfig.StorageNodes"/>, and which (R135).</summary>
internal static class RoleResolver
{
    /// <summary>
    /// Returns the settings with their <see cref="ShardForgeConfig.Role"/>. A storage node also gets its id and addresses, and a client
    /// node's settings are otherwise unchanged. The function is pure.
    /// </summary>
    /// <param name="config">Validated settings that have a list.</param>
    /// <param name="hostNames">The machine's host name and IP addresses.</param>
    /// <param name="stored">What the data directory says, or null if it is empty.</param>
    /// <exception cref="ConfigurationException">Several entries could mean this process, or it has the directory of another.</exception>
    public static ShardForgeConfig Resolve(ShardForgeConfig config, IReadOnlyList<string> hostNames, StoredNode? stored)
    {
        ListedNode[] list = ListedNode.ParseList(config.StorageNodes!);
        ListedNode? own = FindOwn(config, list, hostNames, stored);
        if (own is null && stored is not { IsMember: true })
            return config with { Role = new(list, Own: null, IsClient: true) };

        // A copy of another node's directory would run as that node, and could get the original refused as an old copy.
        if (own is { IsNamed: true } or { Address: DnsEndPoint } && stored is { IsMember: true } && stored.NodeId != own.Name
            && stored.ListedAs != own.Name && list.Any(node => node.Name == stored.NodeId))
        {
            throw new ConfigurationException(nameof(config.DataDirectory),
                $"DataDirectory {config.DataDirectory} belongs to node {stored.NodeId} of StorageNodes, and this is node {own.Name}. Mount "
                + "this node's own directory. Nothing was opened or changed.");
        }

        EndPoint? address = own?.Address ?? config.AdvertisedEndPoint ?? stored!.Address;
        return config with
        {
            Role = new(list, own, IsClient: false),
            NodeId = stored?.NodeId ?? (config.HasNodeId && !own!.IsNamed && own.Address is IPEndPoint ? config.NodeId : own!.Name),
            ListenEndPoint = config.ListenEndPoint ?? ListedNode.ListenerFor(address),
            AdvertisedEndPoint = address,
        };
    }

    private static ListedNode? FindOwn(ShardForgeConfig config, ListedNode[] list, IReadOnlyList<string> hostNames, StoredNode? stored)
    {
        string? id = config.HasNodeId ? config.NodeId : null;
        EndPoint? address = config.AdvertisedEndPoint ?? config.ListenEndPoint;
        ListedNode[] byId = [.. list.Where(node => id is not null && (node.Name == id || node.ToString() == id || node.IsOn(id)))];

        // An entry with a name of its own is not for a process with another NodeId, even on the same host.
        ListedNode[] open = byId.Length > 0 || id is null ? list : [.. list.Where(static node => !node.IsNamed)];
        (string By, ListedNode[] Nodes)[] clues =
        [
            ($"NodeId '{id}'", byId),
            ($"the address {EndPointText.Format(address)}", [.. open.Where(node => node.Address.Equals(address))]),
            ($"the host '{hostNames[0]}'", [.. open.Where(node => hostNames.Any(node.IsOn) && !node.IsLoopback)]),
        ];
        clues = [.. clues.Where(static clue => clue.Nodes.Length > 0)];
        if (clues.Length == 0 && stored is not null)
            return list.FirstOrDefault(node => node.Name == stored.NodeId || node.Address.Equals(stored.Address)) ?? SoleLoopback();
        if (clues.Length == 0)
            return SoleLoopback();

        return list.Where(node => clues.All(clue => clue.Nodes.Contains(node))).ToArray() is [ListedNode own] ? own
            : throw Ambiguous(string.Join(", and ", clues.Select(static clue => $"{clue.By} matches {Show(clue.Nodes)}")));

        // A loopback address is on every host, so it counts only for a process that has a directory and nothing else to go by.
        ListedNode? SoleLoopback()
        {
            if (id is not null || address is not null || config.DataDirectory is null || stored?.Address is not null)
                return null;
            ListedNode[] local = [.. list.Where(static node => node.IsLoopback)];
            return local.Length <= 1 ? local.FirstOrDefault() : throw Ambiguous($"{Show(local)} are all on this host");
        }
    }

    private static string Show(IEnumerable<ListedNode> nodes) => string.Join(" and ", nodes);

    private static ConfigurationException Ambiguous(string why) => new(nameof(ShardForgeConfig.StorageNodes),
        $"StorageNodes is ambiguous for this process: {why}. Name the entries, as in n1=host:7400, and set NodeId to the name of this "
        + "process, or to any other name for a client node. Nothing was opened or changed.");
}
