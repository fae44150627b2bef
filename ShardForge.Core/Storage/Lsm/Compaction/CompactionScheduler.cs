using ShardForge.Storage.Lsm.Manifest;

namespace ShardForge.Storage.Lsm.Compaction;

/// <summary>Which compactions run when: automatic ones and those of a range that somebody asked for, side by side where they do not
/// conflict.</summary>
/// <remarks>
/// A job in the workers' queue is not bound to a compaction: what is best is decided when it gets a thread. An engine has at most one such
/// job in the queue, and as many that run as the node has workers for them. While the next merge of a range that was asked for waits for
/// running ones, no new automatic ones start, so that it gets its turn.
/// </remarks>
internal sealed class CompactionScheduler : IBackgroundWork, IAsyncDisposable
{
    /// <summary>Of a memtable, what may have been written while the last one was flushed for it to be calm.</summary>
    private const int CalmMemtableShare = 8;

    /// <summary>Input of one merge of a range that was asked for, in tables.</summary>
    private const long ManualPieceTables = 8;

    /// <summary>A node that starts has other things to do than merges that its last life left; a flush brings them on earlier.</summary>
    private static readonly TimeSpan s_firstDelay = TimeSpan.FromSeconds(5);

    private readonly LsmEnvironment _environment;
    private readonly LsmContents _contents;
    private readonly WritePath _writes;
    private readonly LsmJobs _jobs;
    private readonly LsmHealth _health;
    private readonly CompactionRunner _runner;
    private readonly LsmOptions _options;
    private readonly Lock _gate;
    private readonly Action _run;
    private ITimer? _first;

    // Guarded by the gate.
    private readonly Queue<ManualCompaction> _manual = new();
    private readonly List<CompactionPick> _running = [];    // with the places that an ingestion has taken
    private readonly ReadPressure _reads = new();
    private int _jobCount;                                  // in the queue and running
    private int _comingRanges;                              // asked for; the flush before them is under way
    private bool _isQueued, _isBehind, _isDisposed;

    public CompactionScheduler(
        LsmEnvironment environment, LsmContents contents, TableOutputs outputs, WritePath writes, LsmJobs jobs, LsmHealth health)
    {
        _environment = environment;
        _contents = contents;
        _writes = writes;
        _jobs = jobs;
        _health = health;
        _options = environment.Options;
        _gate = environment.Gate;
        _run = Run;
        _runner = new CompactionRunner(environment, contents, outputs, jobs, health, End);
    }

    public int RunningCount
    {
        get
        {
            lock (_gate)
                return _running.Count;
        }
    }

    /// <summary>The open ends: what is due starts, now or a little later. Under the gate.</summary>
    public void BeginLocked()
    {
        // Where level 0 is long, writers would wait for it.
        if (_environment.Context.Resources is null || _contents.LevelZeroCount >= _options.LevelZeroSlowdownTables)
            ScheduleLocked();
        else if (IsDueLocked())
            _first = _environment.Context.TimeProvider.CreateTimer(static self => ((CompactionScheduler)self!).BeginLate(), this,
                s_firstDelay, Timeout.InfiniteTimeSpan);
    }

    /// <summary>Rewrites what a range holds.</summary>
    /// <param name="range">The keys.</param>
    /// <param name="progress">Called on a worker after each piece; null: nobody wants to know.</param>
    /// <param name="cancellationToken">Stops it between two entries.</param>
    public async Task CompactAsync(KeyRange range, IProgress<StorageCompactionProgress>? progress, CancellationToken cancellationToken)
    {
        lock (_gate)
            _comingRanges++;
        KeyRange own = range.HasEnd ? KeyRange.Between(range.Start.ToArray(), range.End.ToArray()) : KeyRange.From(range.Start.ToArray());
        ManualCompaction compaction = new(own, ManualPieceTables * _options.TableBytes, progress, cancellationToken);
        try
        {
            await _writes.FlushMemtableAsync(cancellationToken).ConfigureAwait(false);
            if (range.IsEmpty)
                return;
            lock (_gate)
            {
                _environment.ThrowIfDisposed();
                _health.ThrowIfFailed();
                _health.ThrowIfHinderedLocked();
                _manual.Enqueue(compaction);
            }
        }
        finally
        {
            lock (_gate)
            {
                _comingRanges--;
                ScheduleLocked();
            }
        }

        await compaction.Completion.Task.WaitAsync(cancellationToken).ConfigureAwait(false);
    }

    public void ScheduleLocked()
    {
        NoteBehindLocked();
        if (!_jobs.MayRunLocked || _isQueued || _health.IsHinderedLocked || _jobCount >= _environment.Shared.Workers.CompactionsMax)
            return;
        if (!IsDueLocked() || !_jobs.StartLocked(_run, urgent: false))
            return;
        _isQueued = true;
        _jobCount++;
    }

    /// <summary>A thread has read many keys. It does not wait for the gate: it comes again.</summary>
    public void NoteReads()
    {
        if (_contents.Log is not null || _contents.LevelZeroCount == 0 || !_gate.TryEnter())
            return;
        try
        {
            _reads.Look(_environment.Counters.Reads, _environment.Counters.Writes);
            if (!_isDisposed && IsCalmLocked())
                ScheduleLocked();
        }
        catch (OutOfMemoryException)
        {
            // No thread for a merge that need not be: the read goes on.
        }
        finally
        {
            _gate.Exit();
        }
    }

    public void TakeWaitersLocked(List<TaskCompletionSource> waiters)
    {
        while (_manual.TryDequeue(out ManualCompaction? manual))
            waiters.Add(manual.Completion);
    }

    /// <summary>Whether something is written, or on its way, among the keys of a table. Under the gate.</summary>
    public bool OverlapsLocked(TableFile table) => _running.Exists(pick => pick.Overlaps(table.GroupStart, table.GroupEnd));

    /// <summary>Keeps compactions out of places that tables from outside are about to take. Under the gate.</summary>
    public void ReserveLocked(List<CompactionPick> places) => _running.AddRange(places);

    public void GiveBack(List<CompactionPick> places)
    {
        lock (_gate)
        {
            foreach (CompactionPick place in places)
                _running.Remove(place);
        }
    }

    /// <summary>Stops what would begin by itself; running compactions are the jobs' to wait for.</summary>
    public ValueTask DisposeAsync()
    {
        lock (_gate)
        {
            _isDisposed = true;
            NoteBehindLocked();
        }

        return _first?.DisposeAsync() ?? ValueTask.CompletedTask;
    }

    /// <summary>Behind: somebody waits for a merge, or level 0 is twice its length, or halfway to where writers pause.</summary>
    private void NoteBehindLocked()
    {
        long usual = _options.LevelZeroTables, tablesMax = Math.Min(2 * usual, (usual + _options.LevelZeroSlowdownTables) / 2);
        bool isBehind = !_isDisposed && (_manual.Count > 0 || _contents.LevelZeroCount >= tablesMax);
        if (isBehind != _isBehind)
            _environment.Shared.MergePace.NoteBehind(_isBehind = isBehind);
    }

    private void BeginLate()
    {
        try
        {
            lock (_gate)
                ScheduleLocked();
        }
        catch (Exception error)
        {
            // The top of a timer: nobody else would see it.
            _health.OnJobFailed(error);
        }
    }

    private bool IsDueLocked()
    {
        LsmVersion version = _contents.Versions.Current;
        if (!_manual.TryPeek(out ManualCompaction? manual) || manual.IsRunning)
            return CompactionPicker.Pick(version, _options, _running, IsCalmLocked()) is not null;
        manual.Begin(version, _contents.Versions.NextFileNumber);
        return manual.Stop.IsCancellationRequested || manual.Next(version) is not { } pick || CompactionPicker.CanRun(pick, _running);
    }

    /// <summary>Whether memtables are flushed faster than they fill. Not just before a range that was asked for: its merges would write the
    /// same again.</summary>
    /// <remarks>
    /// An owner that keeps the log has memtables flushed in the midst of writing, many engines at once: there only reads tell that it is
    /// calm.
    /// </remarks>
    private bool IsCalmLocked()
    {
        LsmVersion version = _contents.Versions.Current;
        return _comingRanges == 0 && _contents.ImmutableCountLocked == 0 && (_contents.Log is null
            ? _reads.Pays(version.LevelBytes(0) + version.LevelBytes(1), _environment.Counters.Writes)
            : _contents.Active.Bytes <= _environment.Shared.MemtableBytes(_options) / CalmMemtableShare);
    }

    private void Run()
    {
        CompactionJob? job = null;
        ManualCompaction? ended = null;
        try
        {
            lock (_gate)
            {
                _isQueued = false;
                if (_jobs.MayRunLocked && !_health.IsHinderedLocked)
                    job = TakeLocked(out ended);
                if (job is null)
                    _jobCount--;

                // The next one, to run beside this one; or what an ended range lets go on.
                ScheduleLocked();
            }

            if (ended is not null)
                EndManual(ended);
            if (job is not null)
                _runner.Run(job);
        }
        catch (Exception error)
        {
            _health.OnJobFailed(error);
        }
        finally
        {
            _jobs.End();
        }
    }

    private CompactionJob? TakeLocked(out ManualCompaction? ended)
    {
        ended = null;
        LsmVersion version = _contents.Versions.Current;
        CompactionPick? pick;
        if (_manual.TryPeek(out ManualCompaction? manual) && !manual.IsRunning)
        {
            manual.Begin(version, _contents.Versions.NextFileNumber);
            pick = manual.Stop.IsCancellationRequested ? null : manual.Next(version);
            if (pick is null)
            {
                ended = _manual.Dequeue();
                return null;
            }

            if (!CompactionPicker.CanRun(pick, _running))
                return null;
            manual.IsRunning = true;
        }
        else
        {
            manual = null;
            pick = CompactionPicker.Pick(version, _options, _running, IsCalmLocked());
            if (pick is null)
                return null;
        }

        Invariant.Require(version.TryAddReference());
        _running.Add(pick);
        int free = Math.Max(1, _environment.Shared.Workers.CompactionsMax - _jobCount + 1);
        return new CompactionJob(pick, manual, version, CompactionCuts.Choose(pick, free, _options.TableBytes), _environment.Stop.Token);
    }

    /// <summary>Takes a compaction out of those that run.</summary>
    private void End(CompactionJob job)
    {
        lock (_gate)
        {
            _running.Remove(job.Pick);
            _jobCount--;
            if (job.Manual is { } manual)
            {
                manual.IsRunning = false;
                if (job.Failure is null)
                    manual.Advance(job.Pick);
            }

            ScheduleLocked();
        }

        job.Version.Release();
        job.Dispose();
        if (job is { Manual: { } reported, Failure: null })
            Report(reported, ended: false);
    }

    private static void EndManual(ManualCompaction manual)
    {
        if (manual.Stop.IsCancellationRequested)
        {
            manual.Completion.TrySetCanceled(manual.Stop);
            return;
        }

        Report(manual, ended: true);
        manual.Completion.TrySetResult();
    }

    /// <summary>A stranger's code: what it throws is its caller's, not the engine's.</summary>
    private static void Report(ManualCompaction manual, bool ended)
    {
        try
        {
            manual.Report(ended);
        }
        catch (Exception error)
        {
            manual.Completion.TrySetException(error);
        }
    }
}
