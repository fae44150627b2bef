using ShardForge.Common;
using ShardForge.Consensus.NodeLog;
using ShardForge.Metadata;
using ShardForge.Metadata.Formation;
using ShardForge.Metadata.Formats;
using ShardForge.Metadata.Members;

namespace ShardForge.Node.Membership;

/// <summary>Empties the directories of a removed or replaced node, so that it can return as a new node (R139).</summary>
/// <remarks><code>
/// step                                              after a crash at this point
/// 1. write node.removed, with the instance id       the next open continues
/// 2. empty the other disks, each identity last      the disk map still names them
/// 3. delete the identity, then the other files      the next open continues
/// 4. delete node.removed                            it is a new directory, in which the user's own files are untouched
/// </code></remarks>
internal static class RemovedDirectory
{
    private const string MarkerName = "node.removed";
    private const ulong Magic = 0x45564F4D45524653;         // "SFREMOVE"
    private const int InquiriesMax = 20;

    private static readonly TimeSpan s_pause = TimeSpan.FromMilliseconds(100);

    /// <summary>Whether the settings tell an empty node where its cluster is.</summary>
    public static bool MayRejoin(ShardForgeConfig config) => config.Join.Count > 0 || config.Role.Others.Count > 0;

    /// <summary>Asks the cluster whether a starting node's directory is obsolete, and marks it for <see cref="Empty"/> if so.</summary>
    public static async Task MarkIfObsoleteAsync(NodeCore core, CancellationToken cancellationToken)
    {
        if (!core.Location.IsFormed || core.Config.ListenEndPoint is null || core.Metadata.Current is not { Nodes.Count: > 1 })
            return;
        NodeIdentity identity = core.Directory.Identity;
        for (int i = 0; i < InquiriesMax
            && await core.Metadata.InquireAsync(waitsForAll: false, cancellationToken).ConfigureAwait(false) && IsInDoubt(); i++)
            await Task.Delay(s_pause, cancellationToken).ConfigureAwait(false);

        ClusterState state = core.Metadata.State;
        ReplicaId[] replicas = [.. core.Directory.Log.Replicas.Select(static log => log.Replica)];
        if (!ServingRules.IsGivenUp(state, core.NodeId, identity.InstanceId, replicas, MayRejoin(core.Config)))
            return;
        ClusterSurvey survey = await core.Metadata.SurveyAsync(state.AddressesExcept(""), cancellationToken).ConfigureAwait(false);
        if (!ServingRules.IsSpare(state, core.NodeId, hasReplicas: replicas.Length > 0, survey))
            return;
        Mark(core.Location, identity.InstanceId);
        core.Logger.LogStartsAnew(core.NodeId, core.Location.Path);
        core.Metadata.Membership.Note(ServingFinding.Spare);

        // A node without replicas can be forgotten at any moment, until this run is registered.
        bool IsInDoubt() => MayRejoin(core.Config) && core.Metadata is { Rejection: null, State: ClusterState known }
            && !known.HasReplicasOn(core.NodeId) && known.FindNode(core.NodeId)?.OpenCounter < (ulong)identity.OpenCount;
    }

    public static void Mark(DataLocation location, Guid instanceId) =>
        MetadataFile.Save(location.Files, Path.Combine(location.Path, MarkerName), Magic, instanceId.ToByteArray());

    /// <summary>Empties the node's directories if they are marked.</summary>
    /// <exception cref="ConfigurationException">The directory is in use, or a file cannot be deleted.</exception>
    public static void Empty(ShardForgeConfig config, NodeEnvironment environment)
    {
        if (config.DataDirectory is null || config.Role.IsClient || (config.ListenEndPoint is null && config.StorageNodes is null))
            return;
        (IFileSystem files, string home) = DataLocation.Find(config, environment);
        string marker = Path.Combine(home, MarkerName);
        try
        {
            if (!files.FileExists(marker))
                return;
            using DirectoryLock held = DirectoryLock.Take(files, home, nameof(config.DataDirectory));

            // The process that wrote the marker may have been killed before its fsync.
            files.FlushDirectory(home);
            NodeIdentity? identity = NodeIdentity.Read(files, home);
            if (MetadataFile.TryLoad(files, marker, Magic) is { } removed && (identity is null || identity.InstanceId == new Guid(removed)))
            {
                foreach (DiskRecord disk in DiskMap.Read(files, home, identity).Others
                    .Where(disk => DiskIdentity.Read(files, disk.Path)?.DiskId == disk.Id))
                {
                    NodeFiles.DeleteData(files, disk.Path);
                    Delete(disk.Path, DiskIdentity.FileName);
                }

                Delete(home, "node");
                NodeFiles.DeleteData(files, home);
                Delete(home, MetadataFile.FormationName);
            }

            Delete(home, MarkerName);
        }
        catch (Exception error) when (error is IOException or UnauthorizedAccessException)
        {
            throw new ConfigurationException(nameof(config.DataDirectory),
                $"DataDirectory {home} cannot be prepared: {error.Message} Remove the cause, and open the node again.", error);
        }

        void Delete(string directory, string name)
        {
            files.Delete(Path.Combine(directory, name));
            files.FlushDirectory(directory);
        }
    }
}
