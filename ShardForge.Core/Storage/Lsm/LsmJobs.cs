namespace ShardForge.Storage.Lsm;

/// <summary>
/// Starts, counts and awaits an engine's jobs on the node's background workers. Also runs the job that deletes obsolete files.
/// </summary>
internal sealed class LsmJobs
{
    private readonly LsmEnvironment _environment;
    private readonly LsmHealth _health;
    private readonly Lock _gate;
    private readonly Action _runDeletes;

    // Guarded by the gate.
    private bool _closed = true;    // no jobs before the open has ended, and none after the dispose has begun
    private bool _deletesScheduled;
    private int _count;
    private TaskCompletionSource? _ended;

    public LsmJobs(LsmEnvironment environment, LsmHealth health)
    {
        _environment = environment;
        _health = health;
        _gate = environment.Gate;
        _runDeletes = RunDeletes;
    }

    /// <summary>Whether jobs may start or continue. The caller holds the gate.</summary>
    public bool MayRunLocked => !_closed && _health.Failure is null;

    public bool IsAnyRunning
    {
        get
        {
            lock (_gate)
                return _count > 0;
        }
    }

    /// <summary>Allows jobs to start once the engine has opened. The caller holds the gate.</summary>
    public void OpenLocked() => _closed = false;

    /// <summary>
    /// Queues a job, which must call <see cref="End"/> when it finishes. Returns false if the engine is closed or has failed. The caller
    /// holds the gate.
    /// </summary>
    public bool StartLocked(Action job, bool urgent)
    {
        if (!MayRunLocked || !_environment.Shared.Workers.Enqueue(job, urgent))
            return false;
        _count++;
        return true;
    }

    public void End()
    {
        TaskCompletionSource? ended = null;
        lock (_gate)
        {
            if (--_count == 0)
                ended = _ended;
        }

        ended?.TrySetResult();
    }

    /// <summary>Stops accepting jobs, and fails the callers that wait for one.</summary>
    /// <returns>A task that completes when the running jobs have finished.</returns>
    public Task Close()
    {
        Task ended = Task.CompletedTask;
        List<TaskCompletionSource> waiters = [];
        lock (_gate)
        {
            _closed = true;
            _health.TakeWaitersLocked(waiters);
            if (_count > 0)
                ended = (_ended = LsmHealth.NewSignal()).Task;
        }

        LsmHealth.FailWaiters(waiters, new ObjectDisposedException(nameof(IStorageEngine)));
        _health.SignalRoom();
        return ended;
    }

    public void ScheduleDeletes()
    {
        lock (_gate)
        {
            if (!_deletesScheduled)
                _deletesScheduled = StartLocked(_runDeletes, urgent: true);
        }
    }

    /// <summary>Deletes the queued obsolete files. Blocks.</summary>
    public void DeleteObsolete()
    {
        try
        {
            _environment.Files.DeleteObsolete();
        }
        catch (Exception error) when (error is IOException or UnauthorizedAccessException)
        {
            LsmLog.NotDeleted(_environment.Logger, error, _environment.Name);
        }
    }

    private void RunDeletes()
    {
        lock (_gate)
            _deletesScheduled = false;
        try
        {
            DeleteObsolete();
        }
        catch (Exception error)
        {
            _health.OnJobFailed(error);
        }
        finally
        {
            End();
        }
    }
}
