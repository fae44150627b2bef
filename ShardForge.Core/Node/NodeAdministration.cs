using Microsoft.Extensions.Logging;
using ShardForge.Admin;
using ShardForge.Common;
using ShardForge.Network;

namespace ShardForge.Node;

/// <summary>
/// The entry points for a node's administrators: this process, the local pipe for programs of the same user, and the peer port for holders
/// of an admin certificate.
/// </summary>
internal sealed class NodeAdministration : IAsyncDisposable
{
    private readonly AdminServer _server;
    private readonly MetricRecorder _metrics;
    private readonly LocalPipe? _pipe;
    private readonly NotedEventFile? _events;

    /// <param name="node">The node. Its client and network exist, but it does not accept peers yet.</param>
    /// <param name="hasFolder">Whether the data directory is on the real file system, so that other programs can find it.</param>
    public NodeAdministration(NodeRuntime node, bool hasFolder)
    {
        ShardForgeConfig config = node.Config;
        ILogger logger = GuardedLoggers.Of(config.LoggerFactory).CreateLogger("ShardForge.Admin");
        AdminHost host = new(node);
        _metrics = host.Metrics;
        Archives = host.Archives;
        node.Monitor.Own.Add(() => Archives.FindProblems(config.NodeId));
        if (config.DataDirectory is not null)
            _events = new NotedEventFile(node.Client.Events, node.Location.Files, node.Location.Path, config.TimeProvider);
        AuditLog audit = node.Client.Context.Audit;
        InProcessAdmin admin = new(host, audit);
        Admin = admin;
        _server = new AdminServer(admin, config.NodeId, logger, audit);
        node.Network.Register(PeerService.Admin, new AdminPeers(host));
        node.Network.ServeAdministrator = ServeAsync;

        // This never throws: a node without the local pipe still works.
        if (hasFolder && config is { DataDirectory: { } directory, LocalAdministration: true })
            _pipe = LocalPipe.TryOpen(
                node.WhileInPlace(ServeLocalAsync), () => PipeAddress.Candidates(directory), config.NodeId, logger);
    }

    public IClusterAdmin Admin { get; }

    public NodeArchives Archives { get; }

    public void SaveEvents() => _events?.Save();

    public async ValueTask DisposeAsync()
    {
        if (_events is not null)
            await _events.DisposeAsync().ConfigureAwait(false);
        _metrics.Dispose();
        if (_pipe is not null)
            await _pipe.DisposeAsync().ConfigureAwait(false);
        await _server.DisposeAsync().ConfigureAwait(false);
        await Archives.DisposeAsync().ConfigureAwait(false);
    }

    // The pipe admits only the user of this process.
    private Task ServeLocalAsync(Stream pipe) => _server.ServeAsync(pipe, pipe, new("local pipe") { Login = Environment.UserName });

    private async Task ServeAsync(ITransportConnection connection)
    {
        AuditActor administrator = new(connection.Remote?.ToString() ?? "") { Login = connection.CertificateName ?? "" };
        Stream input = connection.Input.AsStream(leaveOpen: true), output = connection.Output.AsStream(leaveOpen: true);
        await using (input.ConfigureAwait(false))
        await using (output.ConfigureAwait(false))
            await _server.ServeAsync(input, output, administrator).ConfigureAwait(false);
    }
}
