using System.Collections.Concurrent;
using System.Diagnostics;
using System.Text.Json;
using System.Threading.Channels;

namespace ShardForge.AspNetCore.SignalR;

/// <summary>Carries the envelopes of one hub to all copies, this one included, once each and in one order.</summary>
/// <remarks>
/// <code>
/// signalr/{databases}/{hub}/{copy}    one envelope in JSON on each line
/// </code>
/// Each copy overwrites its own key, and the change feed delivers every version. Unlike <c>notify</c>, that has no limit of 8,000 bytes,
/// and resumes where it was. One write is in flight at a time, which keeps a copy's order, and takes all envelopes that have queued.
/// </remarks>
internal sealed class Backplane : IAsyncDisposable
{
    // The overhead stands for the objects of a waiting send, so the limit of bytes also bounds the number of envelopes.
    private const int QueuedBytesMax = 128 * 1024 * 1024, OverheadBytes = 512, BatchBytes = 64 * 1024;
    private const string Unreachable = "SignalR's backplane does not reach its cluster, so nothing was sent. See `shardforge status`.";

    private static readonly TimeSpan s_keyLifetime = TimeSpan.FromHours(1), s_feedPatience = TimeSpan.FromSeconds(15);
    private static readonly TimeSpan s_sendPatience = TimeSpan.FromSeconds(30), s_closePatience = TimeSpan.FromSeconds(5);

    private readonly SharedKeys _keys;
    private readonly byte[] _key;
    private readonly Action<Envelope> _receive;
    private readonly Subscription _feed;
    private readonly Channel<Outgoing> _queue = Channel.CreateUnbounded<Outgoing>();
    private readonly ConcurrentDictionary<Guid, TaskCompletionSource> _echoes = new();
    private readonly CancellationTokenSource _stopping = new();
    private readonly Task _writer;
    private long _queuedBytes;

    public Backplane(SharedKeys keys, string path, Action<Envelope> receive, Action reportGap)
    {
        (_keys, _key, _receive) = (keys, keys.KeyOf($"signalr/{path}/{Guid.NewGuid():N}"), receive);
        _feed = new Subscription(keys, $"signalr/{path}/", Receive, reportGap);
        _writer = SharedKeys.StartLoop(WriteAsync);
    }

    /// <summary>Completes when this copy receives whatever is sent from then on, and the others know that.</summary>
    public async Task OpenAsync(Task announced, CancellationToken cancellationToken)
    {
        try
        {
            await Task.WhenAll(_feed.OpenAsync(), announced).WaitAsync(s_feedPatience, cancellationToken).ConfigureAwait(false);
        }
        catch (TimeoutException error)
        {
            throw new IOException(Unreachable, error);
        }
    }

    /// <summary>Completes when the envelope is committed, and this copy has passed it to its own clients.</summary>
    /// <remarks>So it is not overtaken by the caller's next step, if that goes to a connection or group of this copy directly.</remarks>
    public async Task SendAsync(Envelope envelope, CancellationToken cancellationToken)
    {
        cancellationToken.ThrowIfCancellationRequested();
        long begunAt = Stopwatch.GetTimestamp();
        Outgoing outgoing = new(JsonSerializer.SerializeToUtf8Bytes(envelope, EnvelopeJson.Default.Envelope));
        TaskCompletionSource echo = _echoes[envelope.Id] = new TaskCompletionSource(TaskCreationOptions.RunContinuationsAsynchronously);
        try
        {
            Enqueue(outgoing);
            await outgoing.Written.Task.WaitAsync(s_sendPatience, cancellationToken).ConfigureAwait(false);
            if (s_sendPatience - Stopwatch.GetElapsedTime(begunAt) is { Ticks: > 0 } left)
                await echo.Task.WaitAsync(left, cancellationToken).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
        }
        catch (TimeoutException error)
        {
            if (outgoing.TryClaim())
                throw new IOException(Unreachable, error);
            throw new OutcomeUnknownException(
                "The cluster has not confirmed a message of SignalR in time. It may still be delivered. See `shardforge status`.", error);
        }
        finally
        {
            outgoing.TryClaim();
            _echoes.TryRemove(envelope.Id, out _);
        }
    }

    /// <summary>Writes what is queued, and fails the sends that are left after five seconds.</summary>
    public async ValueTask DisposeAsync()
    {
        if (!_queue.Writer.TryComplete())
            return;
        _stopping.CancelAfter(s_closePatience);
        await _writer.ConfigureAwait(false);
        await _feed.DisposeAsync().ConfigureAwait(false);
        _stopping.Dispose();
        foreach (TaskCompletionSource echo in _echoes.Values)
            echo.TrySetResult();
    }

    // A send that waited for room would hold its bytes all the same, so a full queue refuses it.
    private void Enqueue(Outgoing outgoing)
    {
        if (Interlocked.Add(ref _queuedBytes, outgoing.Bytes) - outgoing.Bytes > QueuedBytesMax)
        {
            Interlocked.Add(ref _queuedBytes, -outgoing.Bytes);
            throw new IOException($"{QueuedBytesMax >> 20} MiB of SignalR's messages wait for the cluster, so this one was not sent. "
                + "Await your sends, and see `shardforge status`.");
        }

        ObjectDisposedException.ThrowIf(!_queue.Writer.TryWrite(outgoing), this);
    }

    private async Task WriteAsync()
    {
        while (await _queue.Reader.WaitToReadAsync(CancellationToken.None).ConfigureAwait(false))
        {
            // Until the feed is open, the envelopes stay in the queue, where their senders can withdraw them.
            await _feed.OpenAsync().WaitAsync(_stopping.Token).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);

            // A large envelope goes alone, so that one above the limit of a value fails no other.
            List<Outgoing> batch = [];
            List<byte> lines = [];
            while (_queue.Reader.TryPeek(out Outgoing? next) && (batch.Count == 0 || lines.Count + next.Line.Length < BatchBytes))
            {
                _queue.Reader.TryRead(out _);
                Interlocked.Add(ref _queuedBytes, -next.Bytes);
                if (!next.TryClaim())
                    continue;
                batch.Add(next);
                lines.AddRange(next.Line);
                lines.Add((byte)'\n');
            }

            try
            {
                if (batch.Count > 0)
                    await PutAsync([.. lines]).ConfigureAwait(false);
                batch.ForEach(static each => each.Written.SetResult());
            }
            catch (Exception error)
            {
                batch.ForEach(each => each.Fail(error));
            }
        }
    }

    private async Task PutAsync(byte[] lines)
    {
        if (_stopping.IsCancellationRequested)
            throw new IOException(Unreachable);
        try
        {
            await _keys.WriteAsync(new WriteBatch().Put(_key, lines, s_keyLifetime), _stopping.Token).ConfigureAwait(false);
        }
        catch (OperationCanceledException error)
        {
            throw new OutcomeUnknownException("The application stopped while a message of SignalR was sent. It may be delivered.", error);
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
        private int _claims;

        public byte[] Line => line;

        public long Bytes => line.Length + OverheadBytes;

        public TaskCompletionSource Written { get; } = new(TaskCreationOptions.RunContinuationsAsynchronously);

        /// <summary>Succeeds once: for the writer, which then sends the envelope, or for a sender that gives up before that.</summary>
        public bool TryClaim() => Interlocked.Exchange(ref _claims, 1) == 0;

        public void Fail(Exception error)
        {
            // The sender may have given up, and then nobody observes the error.
            Written.SetException(error);
            _ = Written.Task.Exception;
        }
    }
}
