using ShardForge.Common;
using ShardForge.Sql.PgWire.Login;

namespace ShardForge.Sql.PgWire;

/// <summary>Cancels a session's statement when its connection breaks, although the session reads nothing meanwhile.</summary>
/// <remarks>
/// A statement that went on would keep its locks and use the CPU for nobody, while its client sends it again.
/// <code>
/// the input ends ─┬─ with Terminate: all that was sent runs
///                 └─ without ─► send a probe now and then ─┬─ it is taken: the client has only shut down its sending, and awaits answers
///                                                          └─ it fails: the client is lost
/// </code>
/// TCP shows a closed socket and a half-closed one alike, until something is sent to it.
/// </remarks>
internal sealed class ConnectionWatch(ClientChannel channel, RunningStatement running)
{
    private static readonly TimeSpan s_checkPause = TimeSpan.FromMilliseconds(250);
    private static readonly Backoff s_probePauses = new(TimeSpan.FromMilliseconds(10), TimeSpan.FromSeconds(1));

    // A ParameterStatus may come at any time, and this one never changes.
    private static readonly byte[] s_probe = [(byte)'S', 0, 0, 0, 25, .. "integer_datetimes\0on\0"u8];

    private volatile bool _isWatching, _isLost;
    private bool _hasSeenEnd;

    /// <summary>Whether the client has left without a goodbye, so that nothing which it has sent is to run any more.</summary>
    public bool IsLost => _isLost;

    /// <summary>Begins to watch. The client must have been told that it is logged in.</summary>
    public void Start()
    {
        _isWatching = true;
        channel.WatchForEnd(() => _ = ProbeAsync());
    }

    public void Stop() => _isWatching = false;

    /// <summary>Awaits a statement. If no <see cref="EventLoop"/> watches the socket, this looks at it now and then.</summary>
    public ValueTask During(ValueTask statement) =>
        statement.IsCompleted || !channel.NeedsChecks || !_isWatching || _hasSeenEnd ? statement : CheckAsync(statement.AsTask());

    private async ValueTask CheckAsync(Task statement)
    {
        while (!statement.IsCompleted && !_hasSeenEnd)
        {
            await statement.WaitAsync(s_checkPause).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
            _hasSeenEnd = !statement.IsCompleted && channel.HasEnded();
        }

        if (_hasSeenEnd)
            _ = ProbeAsync();
        await statement.ConfigureAwait(false);
    }

    private async Task ProbeAsync()
    {
        try
        {
            if (await channel.Reader.Input.HasSaidGoodbyeAsync().ConfigureAwait(false))
                return;
            for (int probe = 1; _isWatching; probe++)
            {
                await Task.Delay(s_probePauses.After(probe)).ConfigureAwait(false);
                if (_isWatching)
                    await channel.Writer.SendBetweenAsync(s_probe).ConfigureAwait(false);
            }
        }
        catch (Exception error) when (error is IOException or InvalidOperationException)
        {
            _isLost = true;
            running.Abort();
        }
    }
}
