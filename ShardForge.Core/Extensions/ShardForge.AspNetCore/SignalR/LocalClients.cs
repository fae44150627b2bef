using System.Collections.Concurrent;
using Microsoft.AspNetCore.Connections.Features;
using Microsoft.AspNetCore.SignalR;
using Microsoft.Extensions.Logging;

namespace ShardForge.AspNetCore.SignalR;

/// <summary>The connections of this copy to one hub, and their groups. Thread-safe.</summary>
internal sealed partial class LocalClients(ILogger logger)
{
    private const int BacklogBytesMax = 32 * 1024 * 1024;

    private readonly ConcurrentDictionary<string, Client> _clients = new(StringComparer.Ordinal);
    private readonly Dictionary<string, HashSet<Client>> _groups = new(StringComparer.Ordinal);
    private readonly Lock _gate = new();

    public HubConnectionContext? Find(string id) => _clients.GetValueOrDefault(id)?.Connection;

    public void Add(HubConnectionContext connection) => _clients[connection.ConnectionId] = new Client(connection);

    public void Remove(string id)
    {
        lock (_gate)
        {
            foreach (string group in _clients.GetValueOrDefault(id)?.Groups.ToArray() ?? [])
                ChangeGroup(id, group, joins: false);
            _clients.TryRemove(id, out _);
        }
    }

    /// <summary>Does nothing for a connection of another copy.</summary>
    public void ChangeGroup(string id, string group, bool joins)
    {
        lock (_gate)
        {
            if (!_clients.TryGetValue(id, out Client? client))
                return;
            if (joins && client.Groups.Add(group))
                (_groups.GetValueOrDefault(group) ?? (_groups[group] = [])).Add(client);
            else if (!joins && client.Groups.Remove(group) && _groups[group].Remove(client) && _groups[group].Count == 0)
                _groups.Remove(group);
        }
    }

    /// <summary>Queues the envelope's message for its recipients. It waits for none of them, so a slow one holds up nobody.</summary>
    public void Deliver(Envelope envelope)
    {
        Dictionary<string, byte[]> messages = envelope.Messages ?? [];
        SerializedHubMessage message = new([.. messages.Select(static each => new SerializedMessage(each.Key, each.Value))]);
        HashSet<string> excluded = new(envelope.Excluded ?? [], StringComparer.Ordinal);
        foreach (Client client in FindRecipients(envelope).Where(each => !excluded.Contains(each.Connection.ConnectionId)))
        {
            if (messages.TryGetValue(client.Connection.Protocol.Name, out byte[]? bytes))
                _ = WriteAsync(client, message, bytes.Length);
            else
                Close(client, "the sender lacks its protocol");
        }
    }

    public void CloseAll(string reason)
    {
        foreach (Client client in _clients.Values)
            Close(client, reason);
    }

    private IEnumerable<Client> FindRecipients(Envelope envelope)
    {
        IEnumerable<Client> all = _clients.Select(static each => each.Value);
        switch (envelope.Kind)
        {
            case EnvelopeKind.All:
                return all;
            case EnvelopeKind.Users:
                HashSet<string> users = new(envelope.Targets, StringComparer.Ordinal);
                return all.Where(each => each.Connection.UserIdentifier is { } user && users.Contains(user));
            case EnvelopeKind.Groups:
                // As with .NET's own lifetime managers, a connection gets the message once for each of the groups that it is in.
                lock (_gate)
                    return [.. envelope.Targets.SelectMany(group => _groups.GetValueOrDefault(group) ?? [])];
            default:
                return envelope.Targets.Distinct(StringComparer.Ordinal).Select(id => _clients.GetValueOrDefault(id)).OfType<Client>();
        }
    }

    // A connection writes its messages in the order of the calls.
    private async Task WriteAsync(Client client, SerializedHubMessage message, int bytes)
    {
        try
        {
            if (client.AddBacklog(bytes) - bytes > BacklogBytesMax)
                Close(client, "it does not keep up with its messages");
            else if (!client.IsClosing)
                await client.Connection.WriteAsync(message, CancellationToken.None).ConfigureAwait(false);
        }
        catch (Exception error)
        {
            Close(client, error.Message);
        }
        finally
        {
            client.AddBacklog(-bytes);
        }
    }

    // A client must learn that it has missed a message. After Abort it would not reconnect.
    private void Close(Client client, string reason)
    {
        if (client.IsClosing)
            return;
        client.IsClosing = true;
        LogClosed(logger, client.Connection.ConnectionId, reason);
        if (client.Connection.Features.Get<IConnectionLifetimeNotificationFeature>() is { } lifetime)
            lifetime.RequestClose();
        else
            client.Connection.Abort();
    }

    [LoggerMessage(13005, LogLevel.Warning, "SignalR connection {Connection} has missed a message and is closed, because {Reason}")]
    private static partial void LogClosed(ILogger logger, string connection, string reason);

    private sealed class Client(HubConnectionContext connection)
    {
        private long _backlog;

        public HubConnectionContext Connection => connection;

        public HashSet<string> Groups { get; } = new(StringComparer.Ordinal);

        public bool IsClosing { get; set; }

        public long AddBacklog(int bytes) => Interlocked.Add(ref _backlog, bytes);
    }
}
