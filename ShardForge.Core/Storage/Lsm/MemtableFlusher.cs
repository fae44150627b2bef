using ShardForge.Storage.Lsm.Manifest;
using ShardForge.Storage.Lsm.Memtables;
using ShardForge.Storage.Lsm.Reads;
using ShardForge.Storage.Lsm.Table;

namespace ShardForge.Storage.Lsm;

/// <summary>Flushes: memtables become tables of level 0, in their order, one at a time per engine.</summary>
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
    private bool _leftToIngestion;    // the last memtable is written by an ingestion, with what it takes in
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

    /// <summary>What the recovery found is in tables. Before the open ends.</summary>
    public void Begin(ulong flushedSequence) => _flushedSequence = flushedSequence;

    public void ScheduleLocked()
    {
        if (!_scheduled && _contents.ImmutableCountLocked > 0 && !_leftToIngestion && !_health.IsHinderedLocked)
            _scheduled = _jobs.StartLocked(_run, urgent: true);
    }

    public void TakeWaitersLocked(List<TaskCompletionSource> waiters)
    {
        foreach ((_, TaskCompletionSource waiter) in _waiters)
            waiters.Add(waiter);
        _waiters.Clear();
    }

    /// <summary>Completes when all up to a sequence number is in tables that an edit names. Its memtable is among those that wait.
    /// </summary>
    public Task WaitFor(ulong sequence)
    {
        lock (_gate)
        {
            if (_flushedSequence >= sequence)
                return Task.CompletedTask;

            // Again, now inside the gate: whoever fails or stops takes the waiters there, and nobody would take a later one.
            _environment.ThrowIfDisposed();
            _health.ThrowIfFailed();
            _health.ThrowIfHinderedLocked();
            TaskCompletionSource waiter = LsmHealth.NewSignal();
            _waiters.Add((sequence, waiter));
            ScheduleLocked();
            return waiter.Task;
        }
    }

    /// <summary>Completes when the memtables that wait now are in tables.</summary>
    public Task WaitForImmutables()
    {
        ulong sequence;
        lock (_gate)
            sequence = _contents.NewestImmutableLocked?.LastSequence ?? 0;
        return WaitFor(sequence);
    }

    /// <summary>Memtables stay where they are until <see cref="TakeBack"/>. Under the gate.</summary>
    public void LeaveToIngestionLocked() => _leftToIngestion = true;

    /// <summary>The ingestion has ended; what is still there is flushed as always.</summary>
    public void TakeBack()
    {
        lock (_gate)
        {
            _leftToIngestion = false;
            ScheduleLocked();
        }
    }

    /// <summary>All up to a sequence number is in tables. Under the gate.</summary>
    /// <param name="sequence">The number.</param>
    /// <param name="due">Gets those that waited for it, to be told outside the gate.</param>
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

    /// <summary>Counts the tables that memtables became.</summary>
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
            _outputs.FlushNames();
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

        // Counted before it is told: who waited for the flush finds it in the statistics.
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
