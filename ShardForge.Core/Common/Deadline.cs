using System.Diagnostics.CodeAnalysis;

namespace ShardForge.Common;

/// <summary>The bound of one call: its own time limit, the caller's token and the end of the node, as one token. Disposed by the call that
/// started it.</summary>
/// <remarks>Which of them ended it decides the error: the caller's token gives <see cref="OperationCanceledException"/>, the node's end
/// <see cref="ObjectDisposedException"/>, the limit a typed error.</remarks>
internal sealed class Deadline : IDisposable
{
    private readonly TimeProvider _timeProvider;
    private readonly long _started;
    private readonly CancellationToken _caller, _owner;

    // Made when the token is first asked for: many calls wait for nothing.
    private Alarm? _alarm;

    public Deadline(TimeSpan limit, TimeProvider timeProvider, CancellationToken caller, CancellationToken owner = default)
    {
        Limit = limit;
        _timeProvider = timeProvider;
        _started = timeProvider.GetTimestamp();
        _caller = caller;
        _owner = owner;
    }

    /// <summary>The bound of a call that may take as long as it takes: only its caller and the end of the node end it.</summary>
    public static Deadline WithoutLimit(CancellationToken caller, CancellationToken owner) =>
        new(TimeSpan.MaxValue, TimeProvider.System, caller, owner);

    /// <summary><see cref="TimeSpan.MaxValue"/>: there is none.</summary>
    public TimeSpan Limit { get; }

    public CancellationToken Token
    {
        get
        {
            // Its source may be somebody else's by then.
            Alarm alarm = Volatile.Read(ref _alarm) ?? SetAlarm();
            ObjectDisposedException.ThrowIf(alarm == Alarm.Ended, this);
            return alarm.Token;
        }
    }

    /// <summary>Never negative.</summary>
    public TimeSpan Remaining
    {
        get
        {
            TimeSpan remaining = Limit - _timeProvider.GetElapsedTime(_started);
            return remaining > TimeSpan.Zero ? remaining : TimeSpan.Zero;
        }
    }

    public string WhyEnded => _owner.IsCancellationRequested ? "the node was stopped" : $"the time of {Limit.TotalSeconds:0.###} s is over";

    /// <summary>Throws the error of a call that its caller or the end of the node has ended. Returns where its time was over: the error for
    /// that is the call's own.</summary>
    /// <param name="error">With which the call's wait ended.</param>
    /// <param name="outcome">What became of the data, as a sentence; null: a write in flight may still happen where the caller cancelled,
    /// and nothing was written where the node was stopped.</param>
    public void ThrowUnlessOutOfTime(OperationCanceledException error, string? outcome = null)
    {
        ThrowIfCallerCancelled(error, outcome);
        ThrowIfOwnerStopped(outcome);
    }

    /// <summary>The first half of <see cref="ThrowUnlessOutOfTime"/>, for a write that may have left: the end of the node says nothing
    /// about its outcome.</summary>
    public void ThrowIfCallerCancelled(OperationCanceledException error, string? outcome = null)
    {
        if (_caller.IsCancellationRequested)
            throw new OperationCanceledException($"The caller cancelled. {outcome ?? "A write that was in flight may still happen."}",
                error, _caller);
    }

    /// <summary>The second half of <see cref="ThrowUnlessOutOfTime"/>.</summary>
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
        Alarm alarm = Alarm.Start(this);
        if (Interlocked.CompareExchange(ref _alarm, alarm, null) is not { } earlier)
            return alarm;

        alarm.End();
        return earlier;
    }

    /// <summary>The source of a deadline's token, with what cancels it.</summary>
    /// <remarks>One that has not rung is used again: with its timer and its registrations, a new one for each call is a good part of what
    /// a short call costs.</remarks>
    [SuppressMessage("Design", "CA1001", Justification = "End disposes what is not used again.")]
    private sealed class Alarm
    {
        private const int SpareCountMax = 256;

        [ThreadStatic]
        private static Stack<Alarm>? s_spare;

        private readonly CancellationTokenSource _source;
        private readonly CancellationTimer? _timer;         // null: the source has a timer of its own
        private CancellationTokenRegistration _callerRegistration, _ownerRegistration;

        private Alarm(CancellationTokenSource source, CancellationTimer? timer) => (_source, _timer) = (source, timer);

        /// <summary>Stands for that of a deadline that is disposed.</summary>
        public static Alarm Ended { get; } = new(new CancellationTokenSource(), timer: null);

        public CancellationToken Token => _source.Token;

        public static Alarm Start(Deadline deadline)
        {
            bool hasLimit = deadline.Limit != TimeSpan.MaxValue && deadline.Limit != Timeout.InfiniteTimeSpan;
            TimeSpan left = hasLimit ? deadline.Remaining : Timeout.InfiniteTimeSpan;
            Alarm? alarm;
            if (deadline._timeProvider != TimeProvider.System || left == TimeSpan.Zero)
            {
                // A timer cuts off what is less than a millisecond, and would ring while there is time left.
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
            alarm._ownerRegistration = alarm.RingAfter(deadline._owner);
            return alarm;
        }

        public void End()
        {
            // These first, so that nobody cancels it any more.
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
