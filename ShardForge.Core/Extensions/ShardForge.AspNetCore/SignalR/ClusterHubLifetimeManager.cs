using System.Diagnostics.CodeAnalysis;
using Microsoft.AspNetCore.SignalR;
using Microsoft.AspNetCore.SignalR.Protocol;
using Microsoft.Extensions.Options;

namespace ShardForge.AspNetCore.SignalR;

/// <summary>Sends a hub's messages to all copies, each of which picks the recipients among its own connections.</summary>
/// <remarks>
/// A group is known only to the copies of its members, so a dead copy leaves nothing to clean up. Changes of groups take their place in
/// the order of the messages, so they need no acknowledgement. That includes those for a connection of this copy: if a removal were applied
/// at once, an earlier join that the feed has yet to deliver would undo it.
/// </remarks>
internal sealed class ClusterHubLifetimeManager<THub> : HubLifetimeManager<THub>, IAsyncDisposable, IDisposable
    where THub : Hub
{
    private readonly IHubProtocol[] _protocols;
    private readonly LocalClients _clients;
    private readonly Backplane _backplane;
    private readonly Roster _roster;
    private readonly ClientResults _results;

    public ClusterHubLifetimeManager(SharedKeys keys, BackplaneScope scope, IHubProtocolResolver resolver, IOptions<HubOptions> common,
        IOptions<HubOptions<THub>> own)
    {
        IList<string>? supported = own.Value.SupportedProtocols ?? common.Value.SupportedProtocols;
        _protocols = [.. resolver.AllProtocols.Where(each => supported?.Contains(each.Name, StringComparer.OrdinalIgnoreCase) != false)];
        _clients = new LocalClients(keys.Logger);
        string path = $"{(scope.Database is { } given ? SharedKeys.PathOf([given]) : keys.Databases)}/{typeof(THub)}";
        _backplane = new Backplane(keys, path, Receive, () => _clients.CloseAll("this copy was cut off for too long"));
        _roster = new Roster(keys, path);
        _results = new ClientResults(_backplane, _roster, _clients, _protocols);
    }

    public override async Task OnConnectedAsync(HubConnectionContext connection)
    {
        await _backplane.OpenAsync(_roster.JoinAsync(), connection.ConnectionAborted).ConfigureAwait(false);
        _clients.Add(connection);

        // SignalR awaits a hub method before it reports the disconnection, and that method may be waiting for this client's result.
        connection.ConnectionAborted.Register(() => _ = _results.DisconnectAsync(connection.ConnectionId));
    }

    public override Task OnDisconnectedAsync(HubConnectionContext connection)
    {
        _clients.Remove(connection.ConnectionId);
        return _results.DisconnectAsync(connection.ConnectionId);
    }

    public override Task SendAllAsync(string methodName, object?[] args, CancellationToken cancellationToken = default) =>
        SendAsync(EnvelopeKind.All, [], methodName, args, excluded: null, cancellationToken);

    public override Task SendAllExceptAsync(
        string methodName, object?[] args, IReadOnlyList<string> excludedConnectionIds, CancellationToken cancellationToken = default) =>
        SendAsync(EnvelopeKind.All, [], methodName, args, excludedConnectionIds, cancellationToken);

    public override Task SendConnectionAsync(
        string connectionId, string methodName, object?[] args, CancellationToken cancellationToken = default) =>
        _clients.Find(connectionId) is { } connection
            ? connection.WriteAsync(new InvocationMessage(methodName, args), cancellationToken).AsTask()
            : SendConnectionsAsync([connectionId], methodName, args, cancellationToken);

    public override Task SendConnectionsAsync(
        IReadOnlyList<string> connectionIds, string methodName, object?[] args, CancellationToken cancellationToken = default) =>
        SendAsync(EnvelopeKind.Connections, connectionIds, methodName, args, excluded: null, cancellationToken);

    public override Task SendGroupAsync(
        string groupName, string methodName, object?[] args, CancellationToken cancellationToken = default) =>
        SendGroupsAsync([groupName], methodName, args, cancellationToken);

    public override Task SendGroupsAsync(
        IReadOnlyList<string> groupNames, string methodName, object?[] args, CancellationToken cancellationToken = default) =>
        SendAsync(EnvelopeKind.Groups, groupNames, methodName, args, excluded: null, cancellationToken);

    public override Task SendGroupExceptAsync(string groupName, string methodName, object?[] args,
        IReadOnlyList<string> excludedConnectionIds, CancellationToken cancellationToken = default) =>
        SendAsync(EnvelopeKind.Groups, [groupName], methodName, args, excludedConnectionIds, cancellationToken);

    public override Task SendUserAsync(string userId, string methodName, object?[] args, CancellationToken cancellationToken = default) =>
        SendUsersAsync([userId], methodName, args, cancellationToken);

    public override Task SendUsersAsync(
        IReadOnlyList<string> userIds, string methodName, object?[] args, CancellationToken cancellationToken = default) =>
        SendAsync(EnvelopeKind.Users, userIds, methodName, args, excluded: null, cancellationToken);

    public override Task AddToGroupAsync(string connectionId, string groupName, CancellationToken cancellationToken = default) =>
        ChangeGroupAsync(EnvelopeKind.Join, connectionId, groupName, cancellationToken);

    public override Task RemoveFromGroupAsync(string connectionId, string groupName, CancellationToken cancellationToken = default) =>
        ChangeGroupAsync(EnvelopeKind.Leave, connectionId, groupName, cancellationToken);

    public override Task<T> InvokeConnectionAsync<T>(
        string connectionId, string methodName, object?[] args, CancellationToken cancellationToken)
    {
        bool isLocal = _clients.Find(connectionId) is not null;
        return _results.InvokeAsync<T>(connectionId, id =>
        {
            Dictionary<string, byte[]> messages = Serialize(new InvocationMessage(id, methodName, args));
            Envelope envelope = new(EnvelopeKind.Invoke, [connectionId]) { Name = id, Messages = messages };
            if (!isLocal)
                return _backplane.SendAsync(envelope, cancellationToken);
            Receive(envelope);
            return Task.CompletedTask;
        }, cancellationToken);
    }

    public override Task SetConnectionResultAsync(string connectionId, CompletionMessage result) =>
        _clients.Find(connectionId) is { } connection ? _results.CompleteAsync(connection, result) : Task.CompletedTask;

    public override bool TryGetReturnType(string invocationId, [NotNullWhen(true)] out Type? type)
    {
        type = _results.IsAsked(invocationId) ? typeof(RawResult) : null;
        return type is not null;
    }

    public ValueTask DisposeAsync() => new(Task.WhenAll(_backplane.DisposeAsync().AsTask(), _roster.DisposeAsync().AsTask()));

    public void Dispose() => DisposeAsync().AsTask().GetAwaiter().GetResult();

    private Task SendAsync(EnvelopeKind kind, IReadOnlyList<string> targets, string methodName, object?[] args,
        IReadOnlyList<string>? excluded, CancellationToken cancellationToken)
    {
        foreach (string target in targets)
            ArgumentNullException.ThrowIfNull(target);
        return _backplane.SendAsync(
            new Envelope(kind, targets) { Excluded = excluded, Messages = Serialize(new InvocationMessage(methodName, args)) },
            cancellationToken);
    }

    private Task ChangeGroupAsync(EnvelopeKind kind, string connectionId, string groupName, CancellationToken cancellationToken)
    {
        ArgumentNullException.ThrowIfNull(connectionId);
        ArgumentNullException.ThrowIfNull(groupName);

        // Many hubs leave their groups in OnDisconnectedAsync, which needs no write.
        return _clients.Find(connectionId) is { ConnectionAborted.IsCancellationRequested: true } ? Task.CompletedTask
            : _backplane.SendAsync(new Envelope(kind, [connectionId]) { Name = groupName }, cancellationToken);
    }

    private Dictionary<string, byte[]> Serialize(HubMessage message) =>
        _protocols.ToDictionary(static each => each.Name, each => each.GetMessageBytes(message).ToArray(), StringComparer.Ordinal);

    private void Receive(Envelope envelope)
    {
        switch (envelope.Kind)
        {
            case EnvelopeKind.All or EnvelopeKind.Connections or EnvelopeKind.Groups or EnvelopeKind.Users:
                _clients.Deliver(envelope);
                break;
            case EnvelopeKind.Join or EnvelopeKind.Leave:
                _clients.ChangeGroup(envelope.Targets[0], envelope.Name!, envelope.Kind == EnvelopeKind.Join);
                break;
            case EnvelopeKind.Invoke when _clients.Find(envelope.Targets[0]) is { } connection:
                _results.NoteAsked(envelope.Name!, connection.ConnectionId);
                _clients.Deliver(envelope);
                if (connection.ConnectionAborted.IsCancellationRequested)
                    _ = _results.DisconnectAsync(connection.ConnectionId);
                break;
            default:
                _results.Receive(envelope);
                break;
        }
    }
}
