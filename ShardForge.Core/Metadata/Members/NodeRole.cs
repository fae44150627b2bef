using System.Net;

namespace ShardForge.Metadata.Members;

/// <summary>What <c>StorageNodes</c> makes of a process: a storage node or a client node (R135).</summary>
/// <param name="List">The listed nodes. The list is empty if the setting is not used.</param>
/// <param name="Own">The entry that means this process, or null if there is none.</param>
/// <param name="IsClient">Whether the process has no entry, and no directory of a member either.</param>
internal sealed record NodeRole(IReadOnlyList<ListedNode> List, ListedNode? Own, bool IsClient)
{
    /// <summary>The role of a node that has <c>Members</c>, <c>Join</c> or neither.</summary>
    public static NodeRole WithoutList { get; } = new([], Own: null, IsClient: false);

    /// <summary>The addresses of the listed nodes other than this one.</summary>
    public IReadOnlyList<EndPoint> Others => [.. List.Where(node => node != Own).Select(static node => node.Address)];
}
