using System.Collections.Immutable;
using System.Text;
using ShardForge.Sql.Rows.Transactions;
using ShardForge.Sql.Syntax;

namespace ShardForge.Sql.Session.Notifications;

/// <summary>LISTEN, UNLISTEN and NOTIFY for one session. All three take effect when their transaction commits.</summary>
internal sealed class SessionChannels(SqlSession session)
{
    private const int NameBytesMax = 63;
    private const int PayloadBytesMax = 7_999;
    private const int ChannelsMax = 10_000;
    private const int RowOverheadBytes = 64;

    private readonly HashSet<string> _subscribed = new(StringComparer.Ordinal);
    private Work _work = new([], [], 0);

    // All subscriptions use one feed, which keeps the channels in commit order. It is null while there are none.
    private NotificationFeed? _feed;

    /// <summary>The pending state that a commit would apply. It is immutable, so a rollback simply restores an earlier instance.</summary>
    private sealed record Work(ImmutableList<string> Channels, ImmutableList<ShardForgeNotification> Unsent, long UnsentBytes);

    public NotificationInbox Inbox { get; private set; } = new();

    /// <summary>The channels on which the session listens, as of the last commit.</summary>
    public ImmutableList<string> Listening { get; private set; } = [];

    public bool HasWork => !_work.Unsent.IsEmpty || _work.Channels != Listening;

    private NotificationFeed Feed => _feed ??= session.Engine.Notifications.For(session.Engine.LockSlot);

    public void Listen(string channel)
    {
        if (_work.Channels.Contains(channel))
            return;
        if (_work.Channels.Count == ChannelsMax)
            throw new SqlException(SqlState.LimitExceeded, $"a session can listen on {ChannelsMax} channels at most");
        _work = _work with { Channels = _work.Channels.Add(channel) };
    }

    /// <summary>Stops listening on a channel, or on all channels if <paramref name="channel"/> is null.</summary>
    public void Unlisten(string? channel) => _work = _work with { Channels = channel is null ? [] : _work.Channels.Remove(channel) };

    public void Notify(string channel, string payload)
    {
        int nameBytes = Encoding.UTF8.GetByteCount(channel), payloadBytes = Encoding.UTF8.GetByteCount(payload);
        string? fault = nameBytes == 0 ? "channel name cannot be empty"
            : nameBytes > NameBytesMax ? "channel name too long" : payloadBytes > PayloadBytesMax ? "payload string too long" : null;
        if (fault is not null)
            throw new SqlException(SqlState.InvalidParameterValue, fault);
        long bytes = _work.UnsentBytes + RowOverheadBytes + nameBytes + payloadBytes;
        if (bytes > session.Engine.Client.Context.Limits.TransactionBytesMax)
            throw new SqlException(SqlState.LimitExceeded, "the notifications of the transaction exceed Limits.TransactionBytesMax");
        _work = new Work(_work.Channels, _work.Unsent.Add(new ShardForgeNotification(session.ProcessId, channel, payload)), bytes);
    }

    /// <summary>The current pending state, which a savepoint keeps for <see cref="RollbackTo"/>.</summary>
    public object Mark => _work;

    /// <summary>Restores the pending state of a savepoint, or of the transaction's start if <paramref name="mark"/> is null.</summary>
    public void RollbackTo(object? mark)
    {
        if (mark is null && !HasWork)
            return;
        _work = (Work?)mark ?? new Work(Listening, [], 0);
        DropSubscriptions();
    }

    /// <summary>
    /// Subscribes and writes the notifications before the commit, so that a transaction with LISTEN and NOTIFY hears itself.
    /// </summary>
    public async ValueTask PrepareCommitAsync(TransactionStore store, CancellationToken cancellationToken)
    {
        foreach (string channel in _work.Channels)
        {
            if (_subscribed.Add(channel))
                await Feed.SubscribeAsync((session.Engine.Database, channel), Inbox, cancellationToken).ConfigureAwait(false);
        }

        NotificationRows.Write(store, session.Engine.LockSlot, _work.Unsent);
    }

    public ValueTask CompleteCommitAsync(TransactionStore store)
    {
        List<ShardForgeNotification> sent = [.. _work.Unsent];
        Listening = _work.Channels;
        RollbackTo(new Work(Listening, [], 0));
        return store.Transaction.Committed is { } commit
            ? session.Engine.Notifications.WaitForDeliveryAsync(commit, store.Database, sent) : default;
    }

    /// <returns>The next notification, or null if none is queued.</returns>
    /// <exception cref="SqlException">Notifications were lost, and the session is no longer listening on any channel.</exception>
    public ShardForgeNotification? TryTake()
    {
        try
        {
            while (Inbox.TryTake() is { } notification)
            {
                if (_subscribed.Contains(notification.Channel))
                    return notification;
            }

            return null;
        }
        catch (SqlException)
        {
            Reset();
            throw;
        }
    }

    public void Reset()
    {
        Listening = [];
        RollbackTo(new Work([], [], 0));
    }

    private void DropSubscriptions()
    {
        if (_subscribed.Count == 0)
            return;
        foreach (string channel in _subscribed.Except(Listening).ToArray())
        {
            _subscribed.Remove(channel);
            Feed.Unsubscribe((session.Engine.Database, channel), Inbox);
            if (_subscribed.Count == 0)
                (Inbox, _feed) = (new NotificationInbox(), null);
        }
    }
}
