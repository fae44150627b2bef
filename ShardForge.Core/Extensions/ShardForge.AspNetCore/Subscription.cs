using System.Diagnostics;
using Microsoft.Extensions.Logging;

namespace ShardForge.AspNetCore;

/// <summary>Follows the values that are put below a prefix, in commit order, and resumes without a gap after a failure.</summary>
/// <param name="keys">The store.</param>
/// <param name="path">The prefix.</param>
/// <param name="receive">Takes a key and its value. It must not block.</param>
/// <param name="restart">Is called when the feed begins at the present, at first and after it has missed values.</param>
/// <param name="refresh">Reads whatever else must be as fresh as <see cref="IsCurrent"/> says.</param>
internal sealed partial class Subscription(
    SharedKeys keys, string path, Action<byte[], byte[]> receive, Action restart, Func<CancellationToken, Task>? refresh = null)
    : IAsyncDisposable
{
    private static readonly TimeSpan s_pause = TimeSpan.FromMilliseconds(250), s_stalenessMax = TimeSpan.FromSeconds(5);
    private static readonly TimeSpan s_checkInterval = TimeSpan.FromMilliseconds(500);

    private readonly CancellationTokenSource _stopping = new();
    private readonly TaskCompletionSource _opened = new(TaskCreationOptions.RunContinuationsAsynchronously);
    private readonly Lock _gate = new();
    private volatile Task? _loop;
    private long _completeAt;
    private ulong _reached;

    /// <summary>Whether the feed has delivered every value that was written more than five seconds ago.</summary>
    /// <remarks>
    /// A delivery does not prove that, because it may be the first of a backlog. So the loop asks for the cluster's position now and then.
    /// When the feed reaches that position, it is complete up to the moment of the question. No clocks of two machines are compared.
    /// </remarks>
    public bool IsCurrent => Volatile.Read(ref _completeAt) is not 0 and var at && Stopwatch.GetElapsedTime(at) < s_stalenessMax;

    /// <summary>The time up to which the feed has delivered, or zero before it opens.</summary>
    public Timestamp Reached => new(Volatile.Read(ref _reached));

    /// <summary>Starts the feed at the first call.</summary>
    /// <returns>A task after which every write is delivered.</returns>
    public Task OpenAsync()
    {
        if (_loop is null)
        {
            lock (_gate)
                _loop ??= SharedKeys.StartLoop(RunAsync);
        }

        return _opened.Task;
    }

    public async ValueTask DisposeAsync()
    {
        Task loop;
        lock (_gate)
            loop = _loop ??= Task.CompletedTask;
        if (!_stopping.IsCancellationRequested)
            await _stopping.CancelAsync().ConfigureAwait(false);
        await loop.ConfigureAwait(false);
        _opened.TrySetCanceled(CancellationToken.None);
        _stopping.Dispose();
    }

    private async Task RunAsync()
    {
        FeedPosition position = FeedPosition.Now;
        bool isFailing = false;
        while (!_stopping.IsCancellationRequested)
        {
            try
            {
                // A feed that begins at the present is complete with its first mark.
                (long AskedAt, FeedPosition Position)? goal =
                    position == FeedPosition.Now ? (await RefreshAsync().ConfigureAwait(false), FeedPosition.Beginning) : null;
                await foreach (ChangeSet set in keys.Node
                    .WatchAsync(KeyRange.Prefix(keys.KeyOf(path)), position, options: null, _stopping.Token).ConfigureAwait(false))
                {
                    if (position == FeedPosition.Now)
                        restart();
                    (position, isFailing) = (set.Position, false);
                    foreach (KeyChange change in set.Changes)
                        Deliver(change);
                    Volatile.Write(ref _reached, position.Timestamp.Value);
                    if (goal is { } reached && position >= reached.Position)
                    {
                        Volatile.Write(ref _completeAt, reached.AskedAt);
                        goal = null;
                    }

                    _opened.TrySetResult();
                    if (goal is null && Stopwatch.GetElapsedTime(_completeAt) > s_checkInterval)
                    {
                        long askedAt = await RefreshAsync().ConfigureAwait(false);
                        goal = (askedAt, await keys.Node.GetFeedPositionAsync(_stopping.Token).ConfigureAwait(false));
                    }
                }
            }
            catch (Exception error) when (error is ObjectDisposedException || _stopping.IsCancellationRequested)
            {
                return;
            }
            catch (Exception error) when (error is HistoryGoneException or ArgumentOutOfRangeException)
            {
                LogGap(keys.Logger, path, error);
                position = FeedPosition.Now;
            }
            catch (Exception error)
            {
                if (!isFailing)
                    LogInterrupted(keys.Logger, path, error);
                isFailing = true;
            }

            await Task.Delay(s_pause, _stopping.Token).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
        }
    }

    /// <returns>The moment at which it began.</returns>
    private async Task<long> RefreshAsync()
    {
        long begunAt = Stopwatch.GetTimestamp();
        if (refresh is not null)
            await refresh(_stopping.Token).ConfigureAwait(false);
        return begunAt;
    }

    private void Deliver(KeyChange change)
    {
        try
        {
            if (change.Value is { } value)
                receive(change.Key, value);
        }
        catch (Exception error)
        {
            LogSkipped(keys.Logger, path, error);
        }
    }

    [LoggerMessage(13000, LogLevel.Warning, "The feed of {Path} is interrupted, and resumes when the cluster answers")]
    private static partial void LogInterrupted(ILogger logger, string path, Exception error);

    [LoggerMessage(13001, LogLevel.Error, "The feed of {Path} has missed changes, and starts again at the present")]
    private static partial void LogGap(ILogger logger, string path, Exception error);

    [LoggerMessage(13002, LogLevel.Error, "A value of {Path} could not be used, and is skipped")]
    private static partial void LogSkipped(ILogger logger, string path, Exception error);
}
