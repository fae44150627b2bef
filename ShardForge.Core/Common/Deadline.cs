using System.Diagnostics.CodeAnalysis;

namespace ShardForge.Common;

/// <summary>
/// Combines a call's timeout, the caller's token and the node's shutdown into one cancellation token. The call that creates it disposes it.
/// </summary>
/// <remarks>
/// The cause decides the error: the caller's token gives <see cref="OperationCanceledException"/>, shutdown gives
/// <see cref="ObjectDisposedException"/>, and the timeout gives an error that the call chooses.
/// </remarks>
internal sealed class Deadline : IDisposable
{
    private readonly TimeProvider _timeProvider;
    private readonly long _started;
    private readonly TimeSpan _limit;
    private readonly CancellationToken _caller, _owner;
    private CancellationToken _early;

    // Created on first use of the token, because many calls never wait.
    private Alarm? _alarm;

    public Deadline(TimeSpan limit, TimeProvider timeProvider, CancellationToken caller, CancellationToken owner = default)
    {
        _limit = limit;
        _timeProvider = timeProvider;
        _started = timeProvider.GetTimestamp();
        _caller = caller;
        _owner = owner;
    }

    /// <summary>Creates a deadline without a timeout, which only the caller's token or the node's shutdown ends.</summary>
    public static Deadline WithoutLimit(CancellationToken caller, CancellationToken owner) =>
        new(TimeSpan.MaxValue, TimeProvider.System, caller, owner);

    /// <summary>The timeout, or <see cref="TimeSpan.MaxValue"/> if there is none.</summary>
    public TimeSpan Limit =>
        _early.IsCancellationRequested && !_owner.IsCancellationRequested && _timeProvider.GetElapsedTime(_started) is var elapsed
        && elapsed < _limit ? elapsed : _limit;

    /// <summary>Whether the call waits at a full queue until its time is over, and does not fail early to shed load.</summary>
    public bool IsPatient { get; init; }

    /// <summary>Cancelled when the caller gives up.</summary>
    public CancellationToken Caller => _caller;

    /// <summary>Cancelled when the node stops.</summary>
    public CancellationToken Owner => _owner;

    public CancellationToken Token
    {
        get
        {
            // After disposal the token source may already serve another deadline.
            Alarm alarm = Volatile.Read(ref _alarm) ?? SetAlarm();
            ObjectDisposedException.ThrowIf(alarm == Alarm.Ended, this);
            return alarm.Token;
        }
    }

    /// <summary>The time left, never negative.</summary>
    public TimeSpan Remaining
    {
        get
        {
            TimeSpan remaining = Limit - _timeProvider.GetElapsedTime(_started);
            return remaining > TimeSpan.Zero ? remaining : TimeSpan.Zero;
        }
    }

    /// <summary>Makes the time run out as soon as a token is cancelled. Call this before <see cref="Token"/> is used.</summary>
    /// <param name="early">The token, which must also be cancelled when the node stops.</param>
    public Deadline EndingWith(CancellationToken early)
    {
        _early = early;
        return this;
    }

    public string WhyEnded => _owner.IsCancellationRequested ? "the node was stopped" : $"the time of {Limit.TotalSeconds:0.###} s is over";

    /// <summary>
    /// Throws if the caller cancelled or the node stopped. Returns if the cause was the timeout, for which the call throws its own error.
    /// </summary>
    /// <param name="error">The exception that ended the wait.</param>
    /// <param name="outcome">A sentence that says what became of the data. If null, the message says that a write may still happen (after
    /// cancellation) or that nothing was written (after shutdown).</param>
    public void ThrowUnlessOutOfTime(OperationCanceledException error, string? outcome = null)
    {
        ThrowIfCallerCancelled(error, outcome);
        ThrowIfOwnerStopped(outcome);
    }

    /// <summary>
    /// Throws only if the caller cancelled. Use this instead of <see cref="ThrowUnlessOutOfTime"/> for a write that may have been sent,
    /// whose outcome a shutdown leaves unknown.
    /// </summary>
    public void ThrowIfCallerCancelled(OperationCanceledException error, string? outcome = null)
    {
        if (_caller.IsCancellationRequested)
            throw new OperationCanceledException($"The caller cancelled. {outcome ?? "A write that was in flight may still happen."}",
                error, _caller);
    }

    /// <summary>Throws only if the node has stopped; the other half of <see cref="ThrowUnlessOutOfTime"/>.</summary>
    public void ThrowIfOwnerStopped(string? outcome = null)
    {
        if (_owner.IsCancellationRequested)
            throw new ObjectDisposedException("ShardForgeCluster", $"The node was stopped. {outcome ?? "Nothing was written."}");
    }

    public void Dispose()
    {
        if (Interlocked.Exchange(ref _alarm, Alarm.Ended) is { } alarm && alarm != Alarm.Ended)
            alarm.End();
    }

    private Alarm SetAlarm()
    {
        ThreadPoolMonitor.NoteCall();
        Alarm alarm = Alarm.Start(this);
        if (Interlocked.CompareExchange(ref _alarm, alarm, null) is not { } earlier)
            return alarm;

        alarm.End();
        return earlier;
    }

    /// <summary>A deadline's token source, with the timer and registrations that cancel it.</summary>
    /// <remarks>An alarm that did not fire is pooled, because creating one is a large part of a short call's cost.</remarks>
    [SuppressMessage("Design", "CA1001", Justification = "End disposes what is not used again.")]
    private sealed class Alarm
    {
        private const int SpareCountMax = 256;

        [ThreadStatic]
        private static Stack<Alarm>? s_spare;

        private readonly CancellationTokenSource _source;
        private readonly CancellationTimer? _timer;         // null if the source has its own timer
        private CancellationTokenRegistration _callerRegistration, _ownerRegistration;

        private Alarm(CancellationTokenSource source, CancellationTimer? timer) => (_source, _timer) = (source, timer);

        /// <summary>The sentinel for a disposed deadline.</summary>
        public static Alarm Ended { get; } = new(new CancellationTokenSource(), timer: null);

        public CancellationToken Token => _source.Token;

        public static Alarm Start(Deadline deadline)
        {
            bool hasLimit = deadline.Limit != TimeSpan.MaxValue && deadline.Limit != Timeout.InfiniteTimeSpan;
            TimeSpan left = hasLimit ? deadline.Remaining : Timeout.InfiniteTimeSpan;
            Alarm? alarm;
            if (deadline._timeProvider != TimeProvider.System || left == TimeSpan.Zero)
            {
                // Round up, because a timer truncates to whole milliseconds and would fire early.
                left = TimeSpan.FromMilliseconds(Math.Ceiling(left.TotalMilliseconds));
                alarm = new(new CancellationTokenSource(left, deadline._timeProvider), timer: null);
            }
            else
            {
                if (s_spare is null || !s_spare.TryPop(out alarm))
                    alarm = new(new CancellationTokenSource(), new CancellationTimer());
                long dueAt = hasLimit ? CancellationTimer.After(deadline.Limit, deadline._started) : CancellationTimer.Never;
                alarm._timer!.Start(alarm._source, dueAt);
            }

            alarm._callerRegistration = alarm.RingAfter(deadline._caller);
            alarm._ownerRegistration = alarm.RingAfter(deadline._early.CanBeCanceled ? deadline._early : deadline._owner);
            return alarm;
        }

        public void End()
        {
            // Unregister first, so that nothing cancels the source after it is pooled.
            _callerRegistration.Dispose();
            _ownerRegistration.Dispose();
            _callerRegistration = _ownerRegistration = default;
            if (_timer is null)
                _source.Dispose();
            else if (_timer.Stop() && (s_spare ??= new()).Count < SpareCountMax && _source.TryReset())
                s_spare.Push(this);
            else
                _timer.Dispose();       // not the source, which the timer may be about to cancel
        }

        private CancellationTokenRegistration RingAfter(CancellationToken token) =>
            token.UnsafeRegister(static source => ((CancellationTokenSource)source!).Cancel(), _source);
    }
}
