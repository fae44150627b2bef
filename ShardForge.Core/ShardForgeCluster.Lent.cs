using ShardForge.Metadata;
using ShardForge.Node.Services;

namespace ShardForge;

// Further instances for a node that somebody else owns. A container may dispose them, which stops nothing.
public sealed partial class ShardForgeCluster
{
    private readonly bool _isLent;
    private readonly OwnDatabase? _database;

    private ShardForgeCluster(ShardForgeCluster owner, OwnDatabase? database)
    {
        (_isLent, _database, _node, _client, _calls, _ambient) = (true, database, owner._node, owner._client, owner._calls, owner._ambient);
        (Settings, Listeners) = (owner.Settings, owner.Listeners);
        _sql = database is null ? owner.Sql : owner.Sql.ForDatabase(database.Name);
    }

    internal ServiceBoard Services => _database?.Services ?? _node.Services;

    internal string? LentDatabase => _database?.Name;

    /// <summary>Whether every copy that has clients of a SignalR hub is in that hub's roster.</summary>
    internal bool HasHubRosters => _client.Context.Features.IsAgreed(FeatureLevels.HubRosters);

    internal ShardForgeCluster Lend() => _isLent ? this : new(this, database: null);

    /// <summary>Returns an instance whose SQL runs in another database, and whose leaders are elected apart from all others.</summary>
    internal ShardForgeCluster LendFor(string database, string connectionString) =>
        new(this, new OwnDatabase(database, connectionString, new ServiceBoard(_node.Services.Time) { NodeId = NodeId }));

    private sealed record OwnDatabase(string Name, string ConnectionString, ServiceBoard Services);
}
