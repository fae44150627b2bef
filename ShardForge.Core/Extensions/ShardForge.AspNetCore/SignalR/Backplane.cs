using System.Collections.Concurrent;
using System.Text.Json;
using System.Threading.Channels;

namespace ShardForge.AspNetCore.SignalR;

/// <summary>Carries the envelopes of one hub to all copies, this one included, once each and in one order.</summary>
/// <remarks>
/// <code>
/// signalr/{hub}/{copy}    one envelope in JSON on each line
/// </code>
/// Each copy overwrites its own key, and the change feed delivers every version. Unlike <c>notify</c>, that has no limit of 8,000 bytes,
/// and resumes where it was. One write is in flight at a time, which keeps a copy's order, and takes all envelopes that have queued.
/// </remarks>
internal sealed class Backplane : IAsyncDisposable
{
    private const int QueuedMax = 4_096, BatchBytes = 64 * 1024;

    private static readonly TimeSpan s_keyLifetime = TimeSpan.FromHours(1), s_feedPatience = TimeSpan.FromSeconds(15);

    private readonly SharedKeys _keys;
    private readonly byte[] _key;
    private readonly Action<Envelope> _receive;
    private readonly Subscription _feed;
    private readonly Channel<Outgoing> _queue = Channel.CreateBounded<Outgoing>(QueuedMax);
    private readonly ConcurrentDictionary<Guid, TaskCompletionSource> _echoes = new();
    private readonly Task _writer;

    public Backplane(SharedKeys keys, string hub, Action<Envelope> receive, Action reportGap)
    {
        (_keys, _key, _receive) = (keys, keys.KeyOf($"signalr/{hub}/{Guid.NewGuid():N}"), receive);
        _feed = new Subscription(keys, $"signalr/{hub}/", Receive, reportGap);
        _writer = SharedKeys.StartLoop(WriteAsync);
    }

    /// <summary>Completes when this copy receives whatever is sent from then on.</summary>
    public async Task OpenAsync(CancellationToken cancellationToken)
    {
        try
        {
            await _feed.OpenAsync().WaitAsync(s_feedPatience, cancellationToken).ConfigureAwait(false);
        }
        catch (TimeoutException error)
        {
            throw new IOException("SignalR's backplane does not reach its cluster, so nothing was sent. See `shardforge status`.", error);
        }
    }

    /// <summary>Completes when the envelope is committed, and this copy has passed it to its own clients.</summary>
    /// <remarks>So it is not overtaken by the caller's next step, if that goes to a connection or group of this copy directly.</remarks>
    public async Task SendAsync(Envelope envelope, CancellationToken cancellationToken)
    {
        Outgoing outgoing = new(JsonSerializer.SerializeToUtf8Bytes(envelope, EnvelopeJson.Default.Envelope));
        TaskCompletionSource echo = _echoes[envelope.Id] = new TaskCompletionSource(TaskCreationOptions.RunContinuationsAsynchronously);
        try
        {
            await _queue.Writer.WriteAsync(outgoing, cancellationToken).ConfigureAwait(false);
            await outgoing.Written.Task.WaitAsync(cancellationToken).ConfigureAwait(false);
            await echo.Task.WaitAsync(s_feedPatience, cancellationToken).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
        }
        finally
        {
            _echoes.TryRemove(envelope.Id, out _);
        }
    }

    public async ValueTask DisposeAsync()
    {
        _queue.Writer.TryComplete();
        await _feed.DisposeAsync().ConfigureAwait(false);
        await _writer.ConfigureAwait(false);
    }

    private async Task WriteAsync()
    {
        while (await _queue.Reader.WaitToReadAsync(CancellationToken.None).ConfigureAwait(false))
        {
            // A large envelope goes alone, so that one above the limit of a value fails no other.
            List<Outgoing> batch = [];
            List<byte> lines = [];
            while (_queue.Reader.TryPeek(out Outgoing? next) && (batch.Count == 0 || lines.Count + next.Line.Length < BatchBytes))
            {
                _queue.Reader.TryRead(out _);
                batch.Add(next);
                lines.AddRange(next.Line);
                lines.Add((byte)'\n');
            }

            try
            {
                await OpenAsync(CancellationToken.None).ConfigureAwait(false);
                await _keys.WriteAsync(new WriteBatch().Put(_key, lines.ToArray(), s_keyLifetime), CancellationToken.None)
                    .ConfigureAwait(false);
                batch.ForEach(static each => each.Written.SetResult());
            }
            catch (Exception error)
            {
                batch.ForEach(each => each.Written.SetException(error));
            }
        }
    }

    private void Receive(byte[] key, byte[] value)
    {
        ReadOnlySpan<byte> lines = value.AsSpan(..^1);
        foreach (Range line in lines.Split((byte)'\n'))
        {
            Envelope envelope = JsonSerializer.Deserialize(lines[line], EnvelopeJson.Default.Envelope)!;
            _receive(envelope);
            if (_echoes.TryGetValue(envelope.Id, out TaskCompletionSource? echo))
                echo.TrySetResult();
        }
    }

    private sealed class Outgoing(byte[] line)
    {
        public byte[] Line => line;

        public TaskCompletionSource Written { get; } = new(TaskCreationOptions.RunContinuationsAsynchronously);
    }
}
