using ShardForge.Admin;
using ShardForge.Storage;

namespace ShardForge.Cli.Sql;

/// <summary>The target of SQL statements: a running node, or a stopped single-node cluster that is opened in this process.</summary>
internal sealed class SqlTarget : IAsyncDisposable
{
    private readonly IAsyncDisposable _owned;

    private SqlTarget(IClusterAdmin admin, IAsyncDisposable owned) => (Admin, _owned) = (admin, owned);

    public IClusterAdmin Admin { get; }

    public static async Task<SqlTarget> OpenAsync(Session session, CancellationToken cancellationToken)
    {
        Target target = await session.OpenTargetAsync(cancellationToken);
        if (target.Running is { } running)
            return new SqlTarget(running, target);
        StoppedNodeOverview node;
        await using (target)
        {
            node = await target.Directory.InspectAsync(cancellationToken);
            if (node.Nodes.Count != 1)
                _ = target.Node;        // Throws, because one node of several cannot run alone.
        }

        ShardForgeCluster opened = await ShardForgeCluster.OpenAsync(ConfigOf(session, node), cancellationToken);
        await session.TellAsync($"The node is not running: its database is opened for this call.");
        return new SqlTarget(opened.Admin, opened);
    }

    /// <summary>Returns the settings with which this process opens a stopped single node.</summary>
    public static ShardForgeConfig ConfigOf(Session session, StoppedNodeOverview node) => new()
    {
        ClusterName = node.Cluster,
        NodeId = node.Node,
        DataDirectory = session.DataDirectory,
        StorageEngine = node.Engine == StorageEngines.InMemory().Name ? StorageEngines.InMemory() : StorageEngines.Parse(node.Engine),
        LogDirectory = node.LogDirectory,
        ShardDirectories = node.ShardDirectories,
        LocalAdministration = false,
        Encryption = node.IsEncrypted ? Session.FindEncryption() : null,
        ColdStorage = session.ColdStore is { } store ? new ColdStorageOptions { Store = store, After = TimeSpan.MaxValue } : null,
    };

    public ValueTask DisposeAsync() => _owned.DisposeAsync();
}
