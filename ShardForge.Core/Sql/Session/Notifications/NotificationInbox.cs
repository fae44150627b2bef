using ShardForge.Sql.Syntax;

namespace ShardForge.Sql.Session.Notifications;

/// <summary>The queue of undelivered notifications for one session. The node's feed adds them, and the session takes them.</summary>
/// <remarks>A session that falls too far behind gets the buffered notifications and then an error, so a gap is never silent.</remarks>
internal sealed class NotificationInbox
{
    private const int BytesMax = 16 * 1024 * 1024;
    private const int OverheadBytes = 100;

    private readonly Lock _gate = new();
    private readonly Queue<ShardForgeNotification> _waiting = new();
    private TaskCompletionSource? _arrival;
    private SqlException? _failure;
    private int _bytes;

    public void Add(ShardForgeNotification notification)
    {
        lock (_gate)
        {
            if (_bytes > BytesMax)
                _failure ??= new SqlException(SqlState.LimitExceeded, $"notifications were lost: more than {BytesMax} bytes were not read");
            if (_failure is not null)
                return;
            _waiting.Enqueue(notification);
            _bytes += SizeOf(notification);
        }

        Interlocked.Exchange(ref _arrival, null)?.SetResult();
    }

    public void Fail(SqlException error)
    {
        lock (_gate)
            _failure ??= error;
        Interlocked.Exchange(ref _arrival, null)?.SetResult();
    }

    /// <summary>Completes when <see cref="TryTake"/> may have a notification or an error.</summary>
    public Task WaitAsync()
    {
        lock (_gate)
        {
            return _waiting.Count > 0 || _failure is not null
                ? Task.CompletedTask : (_arrival ??= new TaskCompletionSource(TaskCreationOptions.RunContinuationsAsynchronously)).Task;
        }
    }

    /// <exception cref="SqlException">Notifications were lost at this point in the queue.</exception>
    public ShardForgeNotification? TryTake()
    {
        lock (_gate)
        {
            if (!_waiting.TryDequeue(out ShardForgeNotification? notification))
                return _failure is null ? null : throw _failure;
            _bytes -= SizeOf(notification);
            return notification;
        }
    }

    private static int SizeOf(ShardForgeNotification notification) =>
        OverheadBytes + (sizeof(char) * (notification.Channel.Length + notification.Payload.Length));
}
