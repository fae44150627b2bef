using ShardForge.Network;
using ShardForge.Sql.PgWire.Login;
using ShardForge.Sql.PgWire.Messages;
using ShardForge.Sql.Session;
using ShardForge.Sql.Session.Databases;

namespace ShardForge.Sql.PgWire.Relaying;

/// <summary>Copies bytes between a client of this node and its session on another node, over the link between the nodes (R190).</summary>
/// <remarks>
/// The client's bytes go as one-way messages, and a read is always waiting at the other node. Nothing is sent twice: after any loss the
/// client's connection is closed without a message, as if its server had died.
/// </remarks>
internal sealed class SessionRelay(PeerNetwork network, string node, long id, Stream client, ClientInput input)
{
    // After this many bytes, the next ones wait until the session has taken them.
    private const int BufferBytes = 32 * 1024, WindowBytes = 256 * 1024;

    private static readonly TimeSpan s_answerLimit = TimeSpan.FromSeconds(5), s_overloadPause = TimeSpan.FromMilliseconds(50);

    private readonly AnswerTracker _answers = new();
    private long _sent;

    /// <summary>Starts a session on its database's or tenant's leader, with the startup message that the channel has just read.</summary>
    /// <returns>Null if the session has to run here, because this node is the leader or cannot reach it.</returns>
    public static async Task<SessionRelay?> TryOpenAsync(
        SqlEngine engine, StartupRequest request, ClientChannel channel, CancellationToken cancellationToken)
    {
        string? leader = await DatabaseLeader
            .FindAsync(engine, request.Database, DatabaseLeader.FindHash(request.Settings), cancellationToken).ConfigureAwait(false);
        if (!engine.Peers.Others.Any(each => each.NodeId == leader))
            return null;
        SessionRelay relay = new(
            engine.Peers.Network, leader!, (long)(engine.Client.Context.NextRandom() * long.MaxValue),
            channel.Stream, channel.Reader.Input);
        try
        {
            await relay.AskAsync(RelayStep.Open, channel.Reader.StartupAndRest, s_answerLimit, cancellationToken).ConfigureAwait(false);
            return relay;
        }
        catch (Exception error) when (error is IOException or OperationCanceledException)
        {
            // The session may have started. It has not run a statement, because clients wait for the end of the login.
            _ = relay.CloseAsync();
            cancellationToken.ThrowIfCancellationRequested();
            return null;
        }
    }

    /// <summary>Relays until either side ends the session.</summary>
    /// <param name="closing">Ends the session after the requests that it has got.</param>
    /// <param name="aborted">Ends it at once.</param>
    /// <exception cref="OperationCanceledException">The session has ended because of <paramref name="closing"/>.</exception>
    /// <exception cref="IOException">The link or the client's connection has failed, perhaps within a message.</exception>
    public async Task RunAsync(CancellationToken closing, CancellationToken aborted)
    {
        using CancellationTokenSource ended = CancellationTokenSource.CreateLinkedTokenSource(aborted);
        using CancellationTokenSource inputEnded = CancellationTokenSource.CreateLinkedTokenSource(closing, ended.Token);
        Task<bool> sending = SendAsync(inputEnded.Token, ended.Token);
        Task receiving = ReceiveAsync(ended.Token);
        try
        {
            if (await Task.WhenAny(sending, receiving).ConfigureAwait(false) == receiving || await sending.ConfigureAwait(false))
                await receiving.ConfigureAwait(false);
        }
        catch (OperationCanceledException error)
        {
            // Drivers retry after 57P01, so a client whose commit may have happened must not get that code.
            throw new IOException("The relayed session was aborted.", error);
        }
        finally
        {
            await ended.CancelAsync().ConfigureAwait(false);
            await Task.WhenAll(sending, receiving).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
            _ = CloseAsync();
        }

        // The input may have ended inside a batch, after a commit. A session that has sent its own fatal error needs no second one.
        if (_answers.IsBetweenBatches)
            closing.ThrowIfCancellationRequested();
    }

    /// <returns>Whether the session is to finish what it has got. Otherwise the client is lost, and its statement is cancelled.</returns>
    private async Task<bool> SendAsync(CancellationToken inputEnded, CancellationToken ended)
    {
        byte[] buffer = new byte[BufferBytes];
        long takenUpTo = _sent;
        try
        {
            while (await input.ReadAsync(buffer, inputEnded).ConfigureAwait(false) is > 0 and int count)
            {
                ReadOnlyMemory<byte> bytes = buffer.AsMemory(0, count);
                if (_sent - takenUpTo < WindowBytes
                    && network.TrySend(node, PeerService.RelayedSessions, Encode(RelayStep.Write, bytes), PeerPriority.Request))
                {
                    Interlocked.Add(ref _sent, count);
                    continue;
                }

                while (await AskAsync(RelayStep.Write, bytes, 2 * RelayMessage.WaitMax, ended).ConfigureAwait(false) == RelayAnswer.Waiting)
                    bytes = default;
                takenUpTo = _sent;
            }

            if (!await input.HasSaidGoodbyeAsync().ConfigureAwait(false))
                return false;
        }
        catch (OperationCanceledException) when (!ended.IsCancellationRequested)
        {
            // This node is stopping.
        }

        await AskAsync(RelayStep.EndInput, bytes: default, s_answerLimit, ended).ConfigureAwait(false);
        return true;
    }

    private async Task ReceiveAsync(CancellationToken ended)
    {
        while (true)
        {
            using PeerBuffer answer = await CallAsync(RelayStep.Read, default, 2 * RelayMessage.WaitMax, ended).ConfigureAwait(false);
            if (ReadAnswer(answer) == RelayAnswer.Ended)
                return;
            _answers.Add(answer.Span[1..]);
            await MessageWriter.SendAsync(client, input, answer.Memory[1..], ended).ConfigureAwait(false);
        }
    }

    // If this fails, the link has closed, and the other node ends the session for that reason.
    private async Task CloseAsync()
    {
        Task closing = AskAsync(RelayStep.Close, bytes: default, RelayMessage.WaitMax, CancellationToken.None);
        await closing.ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
    }

    private async Task<RelayAnswer> AskAsync(
        RelayStep step, ReadOnlyMemory<byte> bytes, TimeSpan limit, CancellationToken cancellationToken)
    {
        using PeerBuffer answer = await CallAsync(step, bytes, limit, cancellationToken).ConfigureAwait(false);
        Interlocked.Add(ref _sent, bytes.Length);
        return ReadAnswer(answer);
    }

    private async ValueTask<PeerBuffer> CallAsync(
        RelayStep step, ReadOnlyMemory<byte> bytes, TimeSpan limit, CancellationToken cancellationToken)
    {
        while (true)
        {
            try
            {
                return await network.SendAsync(
                    node, PeerService.RelayedSessions, Encode(step, bytes), PeerPriority.Request, limit, cancellationToken)
                    .ConfigureAwait(false);
            }
            catch (OverloadedException)
            {
                // The other node has not seen the request.
                await Task.Delay(s_overloadPause, cancellationToken).ConfigureAwait(false);
            }
            catch (Exception error) when (error is ShardForgeException or ObjectDisposedException)
            {
                throw new IOException($"The link to the session on {node} has failed.", error);
            }
        }
    }

    private PeerBuffer Encode(RelayStep step, ReadOnlyMemory<byte> bytes) =>
        new RelayMessage(step, id, Volatile.Read(ref _sent), bytes).Encode();

    private RelayAnswer ReadAnswer(PeerBuffer answer) => answer.Span is [not (byte)RelayAnswer.Broken and var first, ..]
        ? (RelayAnswer)first : throw new IOException($"The session on {node} is gone.");
}
