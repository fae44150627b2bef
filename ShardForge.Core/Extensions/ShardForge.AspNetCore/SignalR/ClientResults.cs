using System.Buffers;
using System.Collections.Concurrent;
using System.Diagnostics;
using Microsoft.AspNetCore.SignalR;
using Microsoft.AspNetCore.SignalR.Protocol;

namespace ShardForge.AspNetCore.SignalR;

/// <summary>Calls of clients' methods that have a result, where the caller and the client may be on different copies.</summary>
/// <remarks>
/// The client's copy does not know the result's type, so it passes the result on as raw bytes, and the caller parses them. While it waits,
/// the caller asks whether any copy still has the call. None has if the connection never existed, or its copy has died.
/// A silent copy may only be slow, so silence ends the call late. It ends at once when each copy of the roster has denied the connection.
/// </remarks>
internal sealed class ClientResults(Backplane backplane, Roster roster, LocalClients clients, IReadOnlyList<IHubProtocol> protocols)
{
    private static readonly TimeSpan s_probeInterval = TimeSpan.FromSeconds(3), s_silenceMax = TimeSpan.FromSeconds(12);
    private static readonly TimeSpan s_firstProbe = TimeSpan.FromMilliseconds(250);

    private readonly ConcurrentDictionary<string, Call> _calls = new(StringComparer.Ordinal);

    // The calls that clients of this copy have to answer, with the id of the connection.
    private readonly ConcurrentDictionary<string, string> _asked = new(StringComparer.Ordinal);

    public bool IsAsked(string id) => _asked.ContainsKey(id);

    public void NoteAsked(string id, string connectionId) => _asked[id] = connectionId;

    /// <summary>Sends a call with <paramref name="send"/>, which gets its id, and waits for the result.</summary>
    public async Task<T> InvokeAsync<T>(string connectionId, Func<string, Task> send, CancellationToken cancellationToken)
    {
        string id = Guid.NewGuid().ToString("N");
        Call call = _calls[id] = new Call();
        try
        {
            await send(id).ConfigureAwait(false);
            call.Hear();
            if (!await call.WaitAsync(s_firstProbe, cancellationToken).ConfigureAwait(false) && clients.Find(connectionId) is null)
                await Task.WhenAny(call.Result.Task, SearchAsync(call, id, connectionId, cancellationToken)).ConfigureAwait(false);
            while (!await call.WaitAsync(s_probeInterval, cancellationToken).ConfigureAwait(false))
            {
                if (IsAsked(id))
                    continue;
                if (call.Silence > s_silenceMax)
                    throw new IOException($"Connection '{connectionId}' does not exist, or its copy does not answer.");
                await backplane.SendAsync(new Envelope(EnvelopeKind.Probe, []) { Name = id }, cancellationToken).ConfigureAwait(false);
            }

            if (await call.Result.Task.ConfigureAwait(false) is not { } result)
                throw new IOException($"Connection '{connectionId}' {(call.IsDenied ? "does not exist" : "disconnected")}.");
            (string protocol, byte[] bytes) = result.Single();
            ReadOnlySequence<byte> input = new(bytes);
            if (!protocols.First(each => each.Name == protocol)
                .TryParseMessage(ref input, new ResultBinder(typeof(T)), out HubMessage? message))
                throw new HubException($"The result of connection '{connectionId}' is incomplete.");
            return message is CompletionMessage { Error: null } completion ? (T)completion.Result!
                : throw new HubException((message as CompletionMessage)?.Error);
        }
        finally
        {
            _calls.TryRemove(id, out _);
            if (!_asked.TryRemove(id, out _) && !call.Result.Task.IsCompleted)
                _ = TellAsync(EnvelopeKind.Cancel, id);
        }
    }

    public Task CompleteAsync(HubConnectionContext connection, CompletionMessage result) =>
        _asked.TryRemove(KeyValuePair.Create(result.InvocationId!, connection.ConnectionId))
            ? TellAsync(EnvelopeKind.Result, result.InvocationId!,
                new(StringComparer.Ordinal) { [connection.Protocol.Name] = connection.Protocol.GetMessageBytes(result).ToArray() })
            : Task.CompletedTask;

    public Task DisconnectAsync(string connectionId) => Task.WhenAll(_asked
        .Where(each => each.Value == connectionId && _asked.TryRemove(each)).Select(each => TellAsync(EnvelopeKind.Result, each.Key)));

    public void Receive(Envelope envelope)
    {
        if (envelope.Kind == EnvelopeKind.Probe && IsAsked(envelope.Name!))
            _ = TellAsync(EnvelopeKind.Waiting, envelope.Name!);
        else if (envelope is { Kind: EnvelopeKind.Probe, Targets: [var asked] } && roster.IsJoined && clients.Find(asked) is null)
            _ = TellAsync(EnvelopeKind.Absent, envelope.Name!, targets: [roster.Self]);
        else if (envelope.Kind == EnvelopeKind.Absent)
            _calls.GetValueOrDefault(envelope.Name!)?.NoteAbsent(envelope.Targets[0]);
        else if (envelope.Kind == EnvelopeKind.Waiting)
            _calls.GetValueOrDefault(envelope.Name!)?.Hear();
        else if (envelope.Kind == EnvelopeKind.Result)
            _calls.GetValueOrDefault(envelope.Name!)?.Result.TrySetResult(envelope.Messages);
        else if (envelope.Kind == EnvelopeKind.Cancel)
            _asked.TryRemove(envelope.Name!, out _);
    }

    // A copy joins the roster before it takes a connection, and sends a client's result before it forgets that client.
    private async Task SearchAsync(Call call, string id, string connectionId, CancellationToken cancellationToken)
    {
        if (await roster.ListOthersAsync(cancellationToken).ConfigureAwait(false) is not { } copies)
            return;
        call.Expect(copies);
        if (!call.Result.Task.IsCompleted)
        {
            await backplane.SendAsync(new Envelope(EnvelopeKind.Probe, [connectionId]) { Name = id }, cancellationToken)
                .ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
        }
    }

    // If an answer cannot be sent, the caller fails for the silence. If a cancellation cannot, the call ends with its connection.
    private async Task TellAsync(EnvelopeKind kind, string id, Dictionary<string, byte[]>? messages = null, string[]? targets = null)
    {
        Envelope envelope = new(kind, targets ?? []) { Name = id, Messages = messages };
        if (_calls.ContainsKey(id))
            Receive(envelope);
        else
            await backplane.SendAsync(envelope, CancellationToken.None).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
    }

    private sealed class Call
    {
        private long _heardAt;

        // The copies that may have the connection, or null if they are not known.
        private volatile ConcurrentDictionary<string, bool>? _candidates;

        /// <summary>The client's completion message by the name of its protocol, or null if the client has disconnected.</summary>
        public TaskCompletionSource<Dictionary<string, byte[]>?> Result { get; } = new(TaskCreationOptions.RunContinuationsAsynchronously);

        public TimeSpan Silence => Stopwatch.GetElapsedTime(Volatile.Read(ref _heardAt));

        public bool IsDenied => _candidates is { IsEmpty: true };

        public void Expect(IEnumerable<string> copies)
        {
            _candidates = new(copies.Select(static copy => KeyValuePair.Create(copy, true)), StringComparer.Ordinal);
            if (IsDenied)
                Result.TrySetResult(null);
        }

        public void NoteAbsent(string copy)
        {
            if (_candidates?.TryRemove(copy, out _) == true && IsDenied)
                Result.TrySetResult(null);
        }

        public void Hear() => Volatile.Write(ref _heardAt, Stopwatch.GetTimestamp());

        public async Task<bool> WaitAsync(TimeSpan limit, CancellationToken cancellationToken)
        {
            await ((Task)Result.Task).WaitAsync(limit, cancellationToken).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
            cancellationToken.ThrowIfCancellationRequested();
            return Result.Task.IsCompleted;
        }
    }

    private sealed class ResultBinder(Type type) : IInvocationBinder
    {
        public Type GetReturnType(string invocationId) => type;

        public IReadOnlyList<Type> GetParameterTypes(string methodName) => throw new NotSupportedException();

        public Type GetStreamItemType(string streamId) => throw new NotSupportedException();
    }
}
