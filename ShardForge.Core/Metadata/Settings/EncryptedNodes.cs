namespace ShardForge.Metadata.Settings;

/// <summary>Which storage nodes have a key.</summary>
/// <remarks>
/// A directory that is created with a key always needs one, so its instance id says that: a UUID of version 8 with a fixed first half.
/// The founders of a cluster thus know it of each other at once. A node that gets its key later says so under a name of its own among the
/// settings, which older builds keep.
/// </remarks>
internal static class EncryptedNodes
{
    private const string Prefix = "encrypted:";

    private static ReadOnlySpan<byte> InstancePrefix => [0x73, 0x65, 0x61, 0x6C, 0x65, 0x64, 0x80, 0x00];

    public static Guid NewInstance() =>
        new([.. InstancePrefix, .. Guid.NewGuid().ToByteArray(bigEndian: true).AsSpan(InstancePrefix.Length)], bigEndian: true);

    public static string NameOf(string nodeId) => Prefix + nodeId;

    public static bool IsName(string setting) => setting.StartsWith(Prefix, StringComparison.Ordinal);

    public static bool Has(ClusterState state, string nodeId) => state.ChangedSettings.Find(NameOf(nodeId))?.Value is not null
        || (state.FindNode(nodeId) is { } node && node.InstanceId.ToByteArray(bigEndian: true).AsSpan().StartsWith(InstancePrefix));

    /// <summary>Whether all storage nodes have a key, apart from <paramref name="except"/>.</summary>
    public static bool AreAll(ClusterState state, string? except = null) =>
        state.Nodes.Where(node => !node.IsRemoved && node.NodeId != except).ToArray() is [_, ..] nodes
        && Array.TrueForAll(nodes, node => Has(state, node.NodeId));

    /// <exception cref="ConfigurationException">The node would store the data of an encrypted cluster as plain text.</exception>
    public static void CheckJoin(ClusterState state, string nodeId, bool hasKey)
    {
        if (hasKey || !AreAll(state, except: nodeId)
            || state.ChangedSettings.Get(ClusterSetting.AllowUnencryptedNodes, otherwise: false))
            return;
        throw new ConfigurationException("Encryption", $"Node {nodeId} has no key, and all other nodes of the cluster {state.ClusterName} "
            + "encrypt their files. It does not join, because it would store their data as plain text. Set Encryption, such as with the "
            + "variable ShardForge__Encryption__Passphrase. To go back to plain files, run "
            + $"`shardforge settings set {ClusterSetting.AllowUnencryptedNodes.Name} on`, and start this node with an empty directory.");
    }
}
