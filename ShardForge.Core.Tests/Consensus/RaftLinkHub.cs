using System.Collections.Concurrent;
using ShardForge.Consensus.Messages;
using ShardForge.Network;

namespace ShardForge.Tests.Consensus;

/// <summary>In-process links between nodes. Each direction of a link can be cut, made to hang, or observed.</summary>
internal sealed class RaftLinkHub
{
    private readonly ConcurrentDictionary<string, IRaftLinkHandler> _handlers = new();
    private readonly ConcurrentDictionary<(string From, string To), LinkFault> _faults = new();

    // A connection ends with its process, so a message that was sent before a node's restart must not arrive after it.
    private readonly ConcurrentDictionary<string, int> _restarts = new();

    /// <summary>Called with sender, receiver and message before delivery. Delivery waits for the returned task.</summary>
    public Func<string, string, ReadOnlyMemory<byte>, ValueTask>? Before { get; set; }

    /// <summary>
    /// Called with sender, receiver, message and response before the response is returned. The result replaces the response.
    /// </summary>
    public Func<string, string, ReadOnlyMemory<byte>, PeerBuffer, ValueTask<PeerBuffer>>? After { get; set; }

    public IRaftLink CreateLink(string nodeId) => new Link(this, nodeId);

    /// <summary>Removes a node, so that messages to it fail.</summary>
    public void Remove(string nodeId) => _handlers.TryRemove(nodeId, out _);

    public void Set(string from, string to, LinkFault fault) => _faults[(from, to)] = fault;

    public void Cut(string left, string right)
    {
        Set(left, right, LinkFault.Broken);
        Set(right, left, LinkFault.Broken);
    }

    public void Heal() => _faults.Clear();

    /// <summary>Delivers a message as if a node had sent it.</summary>
    public async ValueTask<PeerBuffer> DeliverAsync(string from, string to, PeerBuffer message)
    {
        using (message)
        {
            IRaftLinkHandler handler = _handlers.GetValueOrDefault(to)
                ?? throw new PeerUnavailableException(PeerFailure.NotConnected, mayHaveLeft: false, $"{to} is not there.");
            return await handler.HandleAsync(from, message.Memory, CancellationToken.None);
        }
    }

    /// <summary>Delivers a one-way message, as if a node had sent it.</summary>
    public void DeliverOneWay(string from, string to, ReadOnlyMemory<byte> message) => _handlers.GetValueOrDefault(to)?.Take(from, message);

    private LinkFault FaultOf(string from, string to) => _faults.GetValueOrDefault((from, to));

    private IRaftLinkHandler? FindReceiver(string from, string to, int restarts) =>
        _handlers.ContainsKey(from) && _handlers.TryGetValue(to, out IRaftLinkHandler? handler) && _restarts[to] == restarts
            ? handler : null;

    private sealed class Link(RaftLinkHub hub, string nodeId) : IRaftLink
    {
        private readonly Dictionary<string, Task> _sending = [];        // the last one to each target

        public bool TrySend(string target, PeerBuffer message, bool isUrgent)
        {
            // Deliver in order, as a connection does, and exactly once even if two threads send at the same time.
            lock (_sending)
                _sending[target] = SendAfterAsync(_sending.GetValueOrDefault(target, Task.CompletedTask), target, message);
            return true;
        }

        private async Task SendAfterAsync(Task before, string target, PeerBuffer message)
        {
            int restarts = hub._restarts.GetValueOrDefault(target);
            await before.ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing | ConfigureAwaitOptions.ForceYielding);
            using PeerBuffer sent = message;
            if (hub.Before is { } look)
                await look(nodeId, target, sent.Memory);
            if (hub.FaultOf(nodeId, target) == LinkFault.None)
                hub.FindReceiver(nodeId, target, restarts)?.Take(nodeId, sent.Memory);
        }

        public void Register(IRaftLinkHandler handler)
        {
            hub._restarts.AddOrUpdate(nodeId, 0, static (_, restarts) => restarts + 1);
            hub._handlers[nodeId] = handler;
        }

        public async ValueTask<PeerBuffer> RequestAsync(
            string target, PeerBuffer message, bool bulk, TimeSpan limit, CancellationToken cancellationToken)
        {
            // As on a real link, the wait times out but the request is not withdrawn.
            Task<PeerBuffer> answer = ExchangeAsync(target, message);
            try
            {
                return await answer.WaitAsync(limit, cancellationToken);
            }
            catch (TimeoutException)
            {
                throw new PeerUnavailableException(
                    PeerFailure.TimedOut, mayHaveLeft: true, $"{target} did not answer {nodeId} in {limit}.");
            }
        }

        private async Task<PeerBuffer> ExchangeAsync(string target, PeerBuffer message)
        {
            int restarts = hub._restarts.GetValueOrDefault(target);
            await Task.Yield();
            using PeerBuffer sent = message;
            await MeetAsync(hub.FaultOf(nodeId, target), target);
            if (hub.Before is { } before)
                await before(nodeId, target, sent.Memory);
            if (hub.FindReceiver(nodeId, target, restarts) is not { } handler)
                throw new PeerUnavailableException(PeerFailure.NotConnected, mayHaveLeft: false, $"{target} is not there.");
            PeerBuffer answer = await handler.HandleAsync(nodeId, sent.Memory, CancellationToken.None);
            if (hub.After is { } after)
                answer = await after(nodeId, target, sent.Memory, answer);
            await MeetAsync(hub.FaultOf(target, nodeId), target);
            return answer;
        }

        private async Task MeetAsync(LinkFault fault, string target)
        {
            if (fault == LinkFault.Hanging)
                await Task.Delay(Timeout.Infinite);
            if (fault == LinkFault.Broken)
                throw new PeerUnavailableException(PeerFailure.NotConnected, mayHaveLeft: false, $"No link between {nodeId} and {target}.");
        }
    }
}

internal enum LinkFault
{
    None,

    /// <summary>Every request fails immediately.</summary>
    Broken,

    /// <summary>The link accepts every message and delivers none.</summary>
    Hanging,
}
