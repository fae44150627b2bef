using System.Net;
using ShardForge.Common;
using ShardForge.Consensus.NodeLog;
using ShardForge.Metadata;
using ShardForge.Metadata.Formats;
using ShardForge.Network;

namespace ShardForge.Node.Membership;

/// <summary>What a data directory says about its node, read without locking or changing it.</summary>
/// <param name="NodeId">The id with which the directory was created.</param>
/// <param name="IsMember">Whether the node has been part of a cluster, so that it may have replicas.</param>
/// <param name="Address">The address that the node has registered, or null.</param>
internal sealed record StoredNode(string NodeId, bool IsMember, EndPoint? Address)
{
    /// <summary>The id of the node's cluster, or empty if it has none.</summary>
    public Guid ClusterId { get; init; }

    /// <summary>The name of the entry in <c>StorageNodes</c> under which the node last ran, if it has recorded one.</summary>
    public string? ListedAs { get; init; }

    /// <summary>The last state of the cluster that the node has stored, if any.</summary>
    public ClusterState? State { get; init; }

    /// <summary>Returns null if there is no directory, or no node has used it.</summary>
    public static StoredNode? Read(ShardForgeConfig config, NodeEnvironment environment)
    {
        (IFileSystem files, string path) = DataLocation.Find(config, environment);
        try
        {
            if (NodeIdentity.Read(files, path) is not { } identity)
                return null;
            ClusterState? state = Load(files, Path.Combine(path, MetadataFile.TopologyName), MetadataFile.TopologyMagic)
                ?? Load(files, Path.Combine(path, MetadataFile.FormationName), MetadataFile.FormationMagic);
            return new(identity.NodeId, state is not null || identity.ClusterId != Guid.Empty,
                EndPointText.Parse(state?.FindNode(identity.NodeId)?.Address ?? ""))
            {
                ClusterId = state?.ClusterId ?? identity.ClusterId,
                ListedAs = state?.FindNode(identity.NodeId)?.Listing.Name,
                State = state,
            };
        }
        catch (Exception error) when (error is IOException or UnauthorizedAccessException)
        {
            throw new ConfigurationException(
                nameof(config.DataDirectory), $"DataDirectory {path} cannot be read: {error.Message}. Nothing was changed.", error);
        }
    }

    private static ClusterState? Load(IFileSystem files, string path, ulong magic)
    {
        try
        {
            return MetadataFile.TryLoad(files, path, magic) is { } content ? ClusterStateCodec.Decode(content) : null;
        }
        catch (Exception error) when (error is CorruptionException or InvalidDataException)
        {
            // The metadata service reads the file again, and reports this.
            return null;
        }
    }
}
