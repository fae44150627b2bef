namespace ShardForge.Metadata.Settings;

/// <summary>Which storage nodes have a key. Each says so under a name of its own among the settings, which older builds keep.</summary>
internal static class EncryptedNodes
{
    private const string Prefix = "encrypted:";

    public static string NameOf(string nodeId) => Prefix + nodeId;

    public static bool IsName(string setting) => setting.StartsWith(Prefix, StringComparison.Ordinal);

    public static bool Has(ClusterState state, string nodeId) => state.ChangedSettings.Find(NameOf(nodeId))?.Value is not null;

    /// <summary>Whether all storage nodes have a key, apart from <paramref name="except"/>.</summary>
    public static bool AreAll(ClusterState state, string? except = null) =>
        state.Nodes.Where(node => !node.IsRemoved && node.NodeId != except).ToArray() is [_, ..] nodes
        && Array.TrueForAll(nodes, node => Has(state, node.NodeId));

    /// <exception cref="ConfigurationException">The node would store the data of an encrypted cluster as plain text.</exception>
    public static void CheckJoin(ClusterState state, MetadataOptions node)
    {
        if (node.IsEncrypted || !AreAll(state, except: node.NodeId)
            || state.ChangedSettings.Get(ClusterSetting.AllowUnencryptedNodes, otherwise: false))
            return;
        throw new ConfigurationException("Encryption", $"Node {node.NodeId} has no key, and all nodes of the cluster {state.ClusterName} "
            + "encrypt their files. It does not join, because it would store their data as plain text. Set Encryption, such as with the "
            + "variable ShardForge__Encryption__Passphrase. To go back to plain files, first run "
            + $"`shardforge settings set {ClusterSetting.AllowUnencryptedNodes.Name} on`.");
    }
}
