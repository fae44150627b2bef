using System.Diagnostics;
using ShardForge.Common;

namespace ShardForge.Storage.Lsm;

/// <summary>
/// Tracks background errors, and with them whether the engine accepts writes, rejects them for now, or has failed for good.
/// </summary>
/// <remarks>
/// After a transient error (<see cref="Faults.IsTransient"/>) such as a full disk, unflushed data stays in memory. Once the memtables are
/// full, writes fail with a transient error, and a later write makes the background jobs retry. Any other error is permanent. Callers that
/// wait for a job get either kind of error. Stalled writers are woken after every flush, compaction and failure.
/// </remarks>
internal sealed class LsmHealth(LsmEnvironment environment, LsmContents contents)
{
    /// <summary>The minimum interval between retries after a transient error.</summary>
    private static readonly TimeSpan s_hindranceRetry = TimeSpan.FromMilliseconds(50);

    private readonly Lock _gate = environment.Gate;
    private volatile Exception? _failure;

    // Guarded by the gate.
    private Exception? _hindrance;                       // a transient error: a full disk, or no memory or descriptors
    private long _hinderedAt;
    private TaskCompletionSource _room = NewSignal();    // completed and replaced when something changed
    private IBackgroundWork[] _work = [];

    /// <summary>The permanent error that stopped writes, or null.</summary>
    public Exception? Failure => _failure;

    /// <summary>Whether background jobs are paused after a transient error. The caller holds the gate.</summary>
    public bool IsPausedLocked => _hindrance is not null;

    /// <summary>
    /// Whether the manifest on disk may contain an edit that was not applied in memory. The files of that edit must then not be deleted.
    /// </summary>
    public bool IsEditInDoubt => contents.Versions.IsEditInDoubt || _failure is not null;

    public static TaskCompletionSource NewSignal() => new(TaskCreationOptions.RunContinuationsAsynchronously);

    /// <summary>Registers the background work that frees room for writes, in scheduling order. Called before the open completes.</summary>
    public void Watch(params IBackgroundWork[] work) => _work = work;

    public void ThrowIfFailed()
    {
        if (_failure is { } failure)
            throw new ShardForgeException($"{Ended(failure)} Nothing was written.", isTransient: false, failure);
    }

    /// <summary>
    /// Clears a transient error if the retry interval has passed. Otherwise throws, so that the caller does not wait for a job that will
    /// not start.
    /// </summary>
    public void ThrowIfPausedLocked()
    {
        if (_hindrance is { } error && Stopwatch.GetElapsedTime(_hinderedAt) < s_hindranceRetry)
            throw Refused(error);
        _hindrance = null;
    }

    /// <summary>Creates the transient error for a write that cannot be stored now.</summary>
    public OverloadedException Refused(Exception error)
    {
        bool isDiskFull = DiskErrors.IsDiskFull(error);
        string message = isDiskFull
            ? $"The disk of {environment.Files.Directory} is full: {error.Message} Nothing was written; try again when there is room."
            : $"{environment.Name} cannot store more at the moment: {error.Message} Nothing was written; try again.";
        return new(message, error) { Reason = isDiskFull ? OverloadReason.DiskFull : OverloadReason.StorageEngine };
    }

    /// <summary>
    /// Returns a task that completes at the next event that may have freed room. Get it before trying the write, so that no wake-up is
    /// lost.
    /// </summary>
    public Task RoomSignal()
    {
        lock (_gate)
            return _room.Task;
    }

    public void SignalRoom()
    {
        TaskCompletionSource signal;
        lock (_gate)
        {
            signal = _room;
            _room = NewSignal();
        }

        signal.TrySetResult();
    }

    /// <summary>
    /// Called by a stalled write: schedules background work that frees room, or throws if a recent transient error prevents that.
    /// </summary>
    public void EnsureProgress()
    {
        lock (_gate)
        {
            ThrowIfPausedLocked();
            ScheduleLocked();
        }
    }

    /// <summary>Called when a job succeeds: clears a transient error, schedules more work and wakes stalled writers.</summary>
    public void OnProgress()
    {
        bool wasHindered;
        lock (_gate)
        {
            wasHindered = _hindrance is not null;
            _hindrance = null;
            ScheduleLocked();
        }

        if (wasHindered)
            LsmLog.WritesAgain(environment.Logger, environment.Name);
        environment.Shared.JobEnded?.Invoke(null);
        SignalRoom();
    }

    public void OnJobFailed(Exception error)
    {
        if (error is OperationCanceledException && environment.Stop.IsCancellationRequested)
            return;
        environment.Shared.JobEnded?.Invoke(error);
        if (Faults.IsTransient(error) && !contents.Versions.IsEditInDoubt)
            OnTransientFailure(error);
        else
            Fail(error);
    }

    /// <summary>Permanently stops writes and fails all waiters.</summary>
    public void Fail(Exception error)
    {
        List<TaskCompletionSource> waiters = [];
        lock (_gate)
        {
            if (_failure is not null)
                return;
            _failure = error;
            TakeWaitersLocked(waiters);
        }

        LsmLog.Failed(environment.Logger, error, environment.Name);
        FailWaiters(waiters, new ShardForgeException(Ended(error), isTransient: false, error));
        SignalRoom();
    }

    /// <summary>Removes all callers that wait for a background job and adds them to the list.</summary>
    public void TakeWaitersLocked(List<TaskCompletionSource> waiters)
    {
        foreach (IBackgroundWork work in _work)
            work.TakeWaitersLocked(waiters);
    }

    public static void FailWaiters(List<TaskCompletionSource> waiters, Exception error)
    {
        foreach (TaskCompletionSource waiter in waiters)
        {
            waiter.TrySetException(error);
            // Mark the exception as observed: the waiter may have cancelled, and the host would get an UnobservedTaskException.
            _ = waiter.Task.Exception;
        }
    }

    private string Ended(Exception failure) => $"{environment.Name} takes no more writes since a failure: {failure.Message}";

    private void OnTransientFailure(Exception error)
    {
        List<TaskCompletionSource> waiters = [];
        bool isNew;
        lock (_gate)
        {
            if (_failure is not null)
                return;
            isNew = _hindrance is null;
            _hindrance = error;
            _hinderedAt = Stopwatch.GetTimestamp();
            TakeWaitersLocked(waiters);
        }

        if (isNew)
            LsmLog.Hindered(environment.Logger, error, environment.Name);
        if (DiskErrors.IsDiskFull(error))
            environment.Shared.DiskIsFull?.Invoke();
        FailWaiters(waiters, Refused(error));
        SignalRoom();
    }

    private void ScheduleLocked()
    {
        foreach (IBackgroundWork work in _work)
            work.ScheduleLocked();
    }
}

/// <summary>Background work (flushes or compactions) that frees room for writes. Both members are called under the gate.</summary>
internal interface IBackgroundWork
{
    /// <summary>Starts a job if there is something to do and none is under way.</summary>
    void ScheduleLocked();

    /// <summary>Moves all waiting callers to the list, because the work will not be done for them.</summary>
    void TakeWaitersLocked(List<TaskCompletionSource> waiters);
}
