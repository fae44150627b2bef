using ShardForge.Sql.Syntax;
using ShardForge.Sql.Types;
using ShardForge.Transactions;

namespace ShardForge.Sql.Session.Notifications;

/// <summary>Delivers committed notifications to this node's listening sessions, in commit order. Thread-safe.</summary>
/// <remarks><code>
/// SessionChannels ─► NotificationRows ─► (commit, change feed) ─► NotificationFeed ─► NotificationInbox ─► SessionChannels
/// </code>
/// One change feed runs while any of those sessions listens. It resumes from its position after a leader change.
/// </remarks>
internal sealed class NotificationFeed(StoreClient client, PlacedRange[] ranges)
{
    private static readonly TimeSpan s_retryPause = TimeSpan.FromMilliseconds(100);
    private static readonly TimeSpan s_deliveryLimit = TimeSpan.FromSeconds(2);

    private readonly Lock _gate = new();

    // The listeners of each channel. A listener receives the notifications that were committed after its timestamp.
    private readonly Dictionary<(DatabaseId Database, string Name), Dictionary<NotificationInbox, Timestamp>> _channels = [];
    private TaskCompletionSource? _progress;
    private Timestamp _position;

    // Null while no change feed is open. Completes once the feed has its first position.
    private TaskCompletionSource? _opened;

    /// <summary>Subscribes the inbox, which then receives every notification that is committed on the channel after this call.</summary>
    public async ValueTask SubscribeAsync((DatabaseId, string) channel, NotificationInbox inbox, CancellationToken cancellationToken)
    {
        Timestamp since = await client.TakeTimestampAsync(cancellationToken).ConfigureAwait(false);
        TaskCompletionSource opened;
        bool isFirst;
        lock (_gate)
        {
            _channels.TryAdd(channel, []);
            _channels[channel][inbox] = since;
            isFirst = _opened is null;
            opened = _opened ??= new TaskCompletionSource(TaskCreationOptions.RunContinuationsAsynchronously);
        }

        if (isFirst)
            client.Context.Background.Track(WatchAsync(opened));
        await opened.Task.WaitAsync(cancellationToken).ConfigureAwait(false);
    }

    public void Unsubscribe((DatabaseId, string) channel, NotificationInbox inbox)
    {
        lock (_gate)
        {
            if (_channels.TryGetValue(channel, out Dictionary<NotificationInbox, Timestamp>? listeners)
                && listeners.Remove(inbox) && listeners.Count == 0)
                _channels.Remove(channel);
        }
    }

    public bool HasListeners(DatabaseId database, List<ShardForgeNotification> sent)
    {
        lock (_gate)
            return sent.Exists(each => _channels.ContainsKey((database, each.Channel)));
    }

    /// <summary>
    /// Waits up to two seconds until this node's listeners have a commit's notifications. Programs written for PostgreSQL expect them with
    /// the result of the listener's next statement.
    /// </summary>
    public async ValueTask WaitForDeliveryAsync(Timestamp commit, DatabaseId database, List<ShardForgeNotification> sent)
    {
        using CancellationTokenSource limit = new(s_deliveryLimit);
        while (!limit.IsCancellationRequested)
        {
            Task progress;
            lock (_gate)
            {
                if (_position >= commit || !HasListeners(database, sent))
                    return;
                progress = (_progress ??= new TaskCompletionSource(TaskCreationOptions.RunContinuationsAsynchronously)).Task;
            }

            await progress.WaitAsync(limit.Token).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
        }
    }

    private async Task WatchAsync(TaskCompletionSource opened)
    {
        CancellationToken stopping = client.Context.Stopping;
        FeedPosition position = FeedPosition.Now;
        while (true)
        {
            try
            {
                await foreach (ChangeSet set in
                    client.WatchAsync(ranges, position, WatchOptions.Default, mayOmit: false, stopping).ConfigureAwait(false))
                {
                    position = set.Position;
                    opened.TrySetResult();
                    Deliver(set);
                    if (TryEnd())
                        return;
                }
            }
            catch (ShardForgeException error) when (error.IsTransient && !position.IsNow && !stopping.IsCancellationRequested)
            {
                await Task.Delay(s_retryPause, stopping).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
            }
            catch (Exception error)
            {
                Fail(opened, error);
                return;
            }
        }
    }

    private void Deliver(ChangeSet set)
    {
        Timestamp commit = set.Position.Timestamp;
        foreach (KeyChange change in set.Changes.Where(static change => change.Value is not null))
        {
            (DatabaseId database, ShardForgeNotification notification) = NotificationRows.Read(change.Key, change.Value!);
            KeyValuePair<NotificationInbox, Timestamp>[] listeners;
            lock (_gate)
                listeners = _channels.GetValueOrDefault((database, notification.Channel))?.ToArray() ?? [];
            foreach ((NotificationInbox inbox, Timestamp since) in listeners)
            {
                if (commit > since)
                    inbox.Add(notification);
            }
        }

        TaskCompletionSource? progress;
        lock (_gate)
            (_position, progress, _progress) = (commit, _progress, null);
        progress?.SetResult();
    }

    private bool TryEnd()
    {
        lock (_gate)
        {
            if (_channels.Count == 0)
                _opened = null;
            return _opened is null;
        }
    }

    private void Fail(TaskCompletionSource opened, Exception cause)
    {
        NotificationInbox[] inboxes;
        lock (_gate)
        {
            if (_opened != opened)
                return;
            inboxes = [.. _channels.Values.SelectMany(static listeners => listeners.Keys)];
            _channels.Clear();
            _opened = null;
        }

        // Before the feed has a position, all listeners are still running LISTEN, which then fails.
        if (opened.TrySetException(cause))
            return;
        string reason = client.Context.Stopping.IsCancellationRequested ? "the node is stopping" : cause.Message;
        foreach (NotificationInbox inbox in inboxes)
            inbox.Fail(new SqlException(SqlState.CannotConnectNow, $"notifications have ended: {reason}", innerException: cause));
    }
}
