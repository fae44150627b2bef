using ShardForge.Storage.Lsm.Manifest;
using ShardForge.Storage.Lsm.Memtables;
using ShardForge.Storage.Lsm.Reads;
using ShardForge.Storage.Lsm.Table;

namespace ShardForge.Storage.Lsm;

/// <summary>Flushes immutable memtables to level 0 SSTables, oldest first and one at a time.</summary>
internal sealed class MemtableFlusher : IBackgroundWork
{
    private readonly LsmEnvironment _environment;
    private readonly LsmContents _contents;
    private readonly TableOutputs _outputs;
    private readonly LsmJobs _jobs;
    private readonly LsmHealth _health;
    private readonly Lock _gate;
    private readonly Action _run;

    // Guarded by the gate.
    private readonly List<(ulong Sequence, TaskCompletionSource Waiter)> _waiters = [];
    private bool _scheduled;
    private bool _leftToIngestion;    // an ingestion flushes the last memtable in its own edit
    private ulong _flushedSequence;

    public MemtableFlusher(LsmEnvironment environment, LsmContents contents, TableOutputs outputs, LsmJobs jobs, LsmHealth health)
    {
        _environment = environment;
        _contents = contents;
        _outputs = outputs;
        _jobs = jobs;
        _health = health;
        _gate = environment.Gate;
        _run = Run;
    }

    /// <summary>Sets the sequence number up to which recovery has put everything in SSTables. Called before the open completes.</summary>
    public void Begin(ulong flushedSequence) => _flushedSequence = flushedSequence;

    public void ScheduleLocked()
    {
        if (!_scheduled && _contents.ImmutableCountLocked > 0 && !_leftToIngestion && !_health.IsPausedLocked)
            _scheduled = _jobs.StartLocked(_run, urgent: true);
    }

    public void TakeWaitersLocked(List<TaskCompletionSource> waiters)
    {
        foreach ((_, TaskCompletionSource waiter) in _waiters)
            waiters.Add(waiter);
        _waiters.Clear();
    }

    /// <summary>
    /// Returns a task that completes when all writes up to a sequence number are in committed SSTables. Their memtable must already be
    /// immutable.
    /// </summary>
    public Task WaitFor(ulong sequence)
    {
        lock (_gate)
        {
            if (_flushedSequence >= sequence)
                return Task.CompletedTask;

            // Check again under the gate: failure and disposal collect the waiters under it, and would miss one added later.
            _environment.ThrowIfDisposed();
            _health.ThrowIfFailed();
            _health.ThrowIfPausedLocked();
            TaskCompletionSource waiter = LsmHealth.NewSignal();
            _waiters.Add((sequence, waiter));
            ScheduleLocked();
            return waiter.Task;
        }
    }

    /// <summary>Returns a task that completes when the currently immutable memtables are flushed.</summary>
    public Task WaitForImmutables()
    {
        ulong sequence;
        lock (_gate)
            sequence = _contents.NewestImmutableLocked?.LastSequence ?? 0;
        return WaitFor(sequence);
    }

    /// <summary>
    /// Suspends flushes until <see cref="Resume"/>, so that an ingestion can flush the memtable itself. The caller holds the gate.
    /// </summary>
    public void LeaveToIngestionLocked() => _leftToIngestion = true;

    /// <summary>Resumes flushes after an ingestion.</summary>
    public void Resume()
    {
        lock (_gate)
        {
            _leftToIngestion = false;
            ScheduleLocked();
        }
    }

    /// <summary>Records that all writes up to a sequence number are in SSTables. The caller holds the gate.</summary>
    /// <param name="sequence">The highest flushed sequence number.</param>
    /// <param name="due">Receives the satisfied waiters, which the caller completes outside the gate.</param>
    public void NoteFlushedLocked(ulong sequence, List<TaskCompletionSource> due)
    {
        _flushedSequence = sequence;
        for (int index = _waiters.Count - 1; index >= 0; index--)
        {
            if (_waiters[index].Sequence > sequence)
                continue;
            due.Add(_waiters[index].Waiter);
            _waiters.RemoveAt(index);
        }
    }

    /// <summary>Adds a flush and its SSTables to the statistics.</summary>
    public void Count(VersionEdit edit)
    {
        _environment.Counters.AddFlush();
        foreach ((int level, _, TableSummary table) in edit.Added)
            _environment.CompactionCounters.AddMerge(level, 0, table.Bytes);
    }

    private void Run()
    {
        try
        {
            while (true)
            {
                Memtable? memtable;
                lock (_gate)
                {
                    memtable = _contents.OldestImmutableLocked;
                    if (!_jobs.MayRunLocked || memtable is null || _leftToIngestion)
                        break;
                }

                Flush(memtable);
            }
        }
        catch (Exception error)
        {
            _health.OnJobFailed(error);
        }
        finally
        {
            lock (_gate)
            {
                _scheduled = false;
                ScheduleLocked();
            }

            _jobs.End();
        }
    }

    private void Flush(Memtable memtable)
    {
        VersionEdit edit = new() { LastSequence = memtable.LastSequence };
        List<TaskCompletionSource> due = [];
        try
        {
            _outputs.WriteMemtable(memtable, edit);
            _outputs.SyncDirectory();
            if (_contents.Log is not null)
            {
                lock (_gate)
                    edit.LogNumber = _contents.LogAfterOldestLocked();
            }

            _outputs.Apply(edit, version => Install(version, memtable, due));
        }
        catch
        {
            _outputs.Delete(edit);
            throw;
        }

        // Update the statistics first, so that a caller who awaited the flush sees it there.
        Count(edit);
        foreach (TaskCompletionSource waiter in due)
            waiter.TrySetResult();

        if (edit.LogNumber is { } firstLog)
            _contents.Log!.Release(firstLog);
        memtable.Release();
        _outputs.TrimManifest();
        _health.OnProgress();
    }

    private void Install(LsmVersion version, Memtable memtable, List<TaskCompletionSource> due)
    {
        ReadState? old;
        lock (_gate)
        {
            _contents.RemoveOldestLocked(memtable);
            old = _contents.InstallLocked();
            NoteFlushedLocked(memtable.LastSequence, due);
        }

        old?.Release();
        version.Release();
    }
}
