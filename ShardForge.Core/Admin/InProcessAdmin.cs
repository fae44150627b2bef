using ShardForge.Backup;
using ShardForge.Common;

namespace ShardForge.Admin;

/// <summary>The administration API as the node's own process gets it, which audits the commands that change the cluster.</summary>
/// <remarks>
/// <see cref="AdminSession"/> audits the requests of other processes. Settings, backups and restores are stored events, which are audited
/// where they are stored.
/// </remarks>
internal sealed class InProcessAdmin(IAdminHost host, AuditLog audit) : ClusterAdmin(host), IClusterAdmin
{
    Task<AdminAction> IClusterAdmin.MoveLeaderAsync(int shardId, string nodeId, bool dryRun, CancellationToken cancellationToken) =>
        audit.RunAsync(new() { Command = AdminCommand.MoveLeader, Shard = shardId, Node = nodeId, DryRun = dryRun },
            () => MoveLeaderAsync(shardId, nodeId, dryRun, cancellationToken));

    Task<AdminAction> IClusterAdmin.SplitShardAsync(int shardId, bool dryRun, CancellationToken cancellationToken) =>
        audit.RunAsync(new() { Command = AdminCommand.SplitShard, Shard = shardId, DryRun = dryRun },
            () => SplitShardAsync(shardId, dryRun, cancellationToken));

    Task<AdminAction> IClusterAdmin.RemoveNodeAsync(string nodeId, bool dryRun, CancellationToken cancellationToken) =>
        audit.RunAsync(new() { Command = AdminCommand.RemoveNode, Node = nodeId, DryRun = dryRun },
            () => RemoveNodeAsync(nodeId, dryRun, cancellationToken));

    Task<AdminAction> IClusterAdmin.DrainNodeAsync(string nodeId, bool ends, bool dryRun, CancellationToken cancellationToken) =>
        audit.RunAsync(new() { Command = AdminCommand.DrainNode, Node = nodeId, Ends = ends, DryRun = dryRun },
            () => DrainNodeAsync(nodeId, ends, dryRun, cancellationToken));

    Task<AdminAction> IClusterAdmin.FinishUpgradeAsync(bool dryRun, CancellationToken cancellationToken) =>
        audit.RunAsync(new() { Command = AdminCommand.FinishUpgrade, DryRun = dryRun },
            () => FinishUpgradeAsync(dryRun, cancellationToken));

    Task<AdminAction> IClusterAdmin.CompactAsync(CancellationToken cancellationToken) =>
        audit.RunAsync(new() { Command = AdminCommand.Compact },
            () => CompactAsync(cancellationToken));

    Task<AdminAction> IClusterAdmin.StartPurgeAsync(long? bytesPerSecond, CancellationToken cancellationToken) =>
        audit.RunAsync(new() { Command = AdminCommand.StartPurge },
            () => StartPurgeAsync(bytesPerSecond, cancellationToken));

    Task<AdminAction> IClusterAdmin.CancelPurgeAsync(CancellationToken cancellationToken) =>
        audit.RunAsync(new() { Command = AdminCommand.CancelPurge },
            () => CancelPurgeAsync(cancellationToken));

    Task<AdminAction> IClusterAdmin.CancelTaskAsync(string nodeId, long id, bool dryRun, CancellationToken cancellationToken) =>
        audit.RunAsync(new() { Command = AdminCommand.CancelTask, Node = nodeId, TaskId = id, DryRun = dryRun },
            () => CancelTaskAsync(nodeId, id, dryRun, cancellationToken));

    Task<AdminAction> IClusterAdmin.CancelSessionAsync(
        int processId, bool terminates, bool dryRun, CancellationToken cancellationToken) =>
        audit.RunAsync(new() { Command = AdminCommand.CancelSession, ProcessId = processId, Ends = terminates, DryRun = dryRun },
            () => CancelSessionAsync(processId, terminates, dryRun, cancellationToken));

    Task<AdminAction> IClusterAdmin.ResetStatementsAsync(CancellationToken cancellationToken) =>
        audit.RunAsync(new() { Command = AdminCommand.ResetStatements },
            () => ResetStatementsAsync(cancellationToken));

    Task IClusterAdmin.DropHoldAsync(string name, CancellationToken cancellationToken) =>
        audit.RunAsync(new() { Command = AdminCommand.DropHold, Name = name },
            () => DropHoldAsync(name, cancellationToken));

    Task IClusterAdmin.StartArchiveAsync(string folder, ArchiveOptions options, CancellationToken cancellationToken) =>
        audit.RunAsync(new() { Command = AdminCommand.StartArchive, Folder = folder, Chain = options?.Chain },
            () => StartArchiveAsync(folder, options!, cancellationToken));

    Task<ArchiveStatus> IClusterAdmin.RunArchiveAsync(
        IObjectStore store, string storeName, ArchiveOptions options, CancellationToken cancellationToken) =>
        audit.RunAsync(new() { Command = AdminCommand.StartArchive, Name = storeName, Chain = options?.Chain },
            () => RunArchiveAsync(store, storeName, options!, cancellationToken));

    Task<ArchiveStatus> IClusterAdmin.StopArchiveAsync(string chain, CancellationToken cancellationToken) =>
        audit.RunAsync(new() { Command = AdminCommand.StopArchive, Chain = chain },
            () => StopArchiveAsync(chain, cancellationToken));
}
