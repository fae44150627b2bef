using System.Collections.Concurrent;
using ShardForge.Network;

namespace ShardForge.Sql.PgWire.Relaying;

/// <summary>Runs the sessions that other nodes relay to this one (R190). Thread-safe.</summary>
/// <remarks>A member of the cluster can read and write all data, so its clients need no password here.</remarks>
/// <param name="createContext">Is called for the first session.</param>
internal sealed class RelayHost(Func<ListenerContext> createContext) : IPeerRequestHandler
{
    private readonly ConcurrentDictionary<(string Node, long Id), Relayed> _sessions = new();
    private readonly Lock _gate = new();
    private (ListenerContext Context, PostgresListener Listener)? _running;
    private bool _isStopped;

    public ValueTask<PeerReply> HandleAsync(PeerRequest request, CancellationToken cancellationToken)
    {
        if (request.Peer.Purpose != HandshakePurpose.Link || RelayMessage.Decode(request.Payload) is not { } message)
            return Answer(RelayAnswer.Broken);
        (string, long) key = (request.From, message.Session);
        if (message.Step == RelayStep.Open)
            return Answer(TryOpen(key, message.Bytes.Span, cancellationToken) ? RelayAnswer.Done : RelayAnswer.Broken);

        // A message that counts more bytes than have arrived follows one that was lost.
        RelayedStream? stream = _sessions.GetValueOrDefault(key)?.Stream;
        switch (stream is null || message.Position > stream.Received ? RelayStep.Close : message.Step)
        {
            case RelayStep.Write:
                stream!.Add(message.Bytes.Span);
                return request.Kind == PeerRequestKind.OneWay ? default : AnswerAsync(stream.WaitUntilTakenAsync());
            case RelayStep.Read:
                return stream!.TakeOutputAsync();
            case RelayStep.EndInput:
                stream!.EndInput();
                return Answer(RelayAnswer.Done);
            default:
                Close(key);
                return Answer(message.Step == RelayStep.Close ? RelayAnswer.Done : RelayAnswer.Broken);
        }
    }

    /// <summary>Ends the sessions. With <paramref name="isKill"/>, their clients get no message, as in a crash.</summary>
    public Task StopAsync(bool isKill)
    {
        lock (_gate)
            _isStopped = true;
        foreach ((string, long) key in isKill ? _sessions.Keys : [])
            Close(key);
        return _running?.Listener.StopAsync(isKill) ?? Task.CompletedTask;
    }

    private static ValueTask<PeerReply> Answer(RelayAnswer answer) => new(PeerReply.Copy([(byte)answer]));

    private static async ValueTask<PeerReply> AnswerAsync(Task<RelayAnswer> answer) =>
        await Answer(await answer.ConfigureAwait(false)).ConfigureAwait(false);

    private bool TryOpen((string Node, long Id) key, ReadOnlySpan<byte> bytes, CancellationToken linkEnded)
    {
        RelayedStream stream = new();
        stream.Add(bytes);
        Relayed session;
        lock (_gate)
        {
            if (_isStopped || _sessions.ContainsKey(key))
                return false;
            if (_running is null && createContext() is var context)
                _running = (context, new PostgresListener(context));
            ClientConnection connection = new(_running!.Value.Context, socket: null) { Stream = stream, RelayedBy = key.Node };
            _sessions[key] = session = new(stream, connection);
            _running.Value.Listener.Serve(session.Connection);
        }

        session.Link = linkEnded.UnsafeRegister(_ => Close(key), state: null);
        return true;
    }

    // The stream ends first, so that no error message follows. A statement that went on would keep its locks, and might commit much later.
    private void Close((string, long) key)
    {
        if (!_sessions.TryRemove(key, out Relayed? session))
            return;
        session.Link.Unregister();
        session.Stream.Dispose();
        session.Connection.Abort();
    }

    private sealed record Relayed(RelayedStream Stream, ClientConnection Connection)
    {
        public CancellationTokenRegistration Link { get; set; }
    }
}
