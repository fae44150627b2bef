using System.Diagnostics;
using ShardForge.Common;
using ShardForge.Storage.Lsm.Manifest;

namespace ShardForge.Storage.Lsm.Compaction;

/// <summary>Schedules an engine's automatic and manual compactions, in parallel where they do not conflict.</summary>
/// <remarks>
/// A queued job is not bound to a particular compaction: the best one is picked when the job gets a thread. An engine has at most one
/// queued job, and at most as many running jobs as the node has compaction workers. While the next step of a manual compaction waits for
/// running compactions, no automatic ones start, so that it cannot starve.
/// </remarks>
internal sealed class CompactionScheduler : IBackgroundWork, IAsyncDisposable
{
    /// <summary>The write load counts as low if at most 1/N of a memtable was written during the last flush.</summary>
    private const int CalmMemtableShare = 8;

    /// <summary>
    /// Postpones compactions left over from the previous run so that they do not slow a node's startup. A flush starts them earlier.
    /// </summary>
    private static readonly TimeSpan s_firstDelay = TimeSpan.FromSeconds(5);

    private static readonly TimeSpan s_postponementMax = TimeSpan.FromMinutes(1);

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
    private readonly List<CompactionPick> _running = [];    // includes the ranges reserved by an ingestion
    private readonly ReadPressure _reads = new();
    private LsmVersion? _declinedForReads;                  // has no compaction to offer, however much it is read
    private int _jobCount;                                  // in the queue and running
    private int _comingRanges;                              // manual compactions that wait for their flush
    private (long Since, TimeSpan Length)? _postponed;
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

    public CompactionPick[] Running
    {
        get
        {
            lock (_gate)
                return [.. _running];
        }
    }

    public static ShardForgeException StoreIsDown(string reason) =>
        new($"The compaction needs cold data. {reason} Try again later.", isTransient: true);

    /// <summary>Starts or schedules the compactions that are due when the engine has opened. The caller holds the gate.</summary>
    public void BeginLocked()
    {
        // Start at once in a standalone engine, or if level 0 is large enough to stall writers.
        if (_environment.Context.Resources is null || _contents.LevelZeroCount >= _options.LevelZeroSlowdownTables)
            ScheduleLocked();
        else if (IsDueLocked())
            _first = LastResort.NewTimer(_environment.Context.TimeProvider, BeginLate, s_firstDelay);
    }

    /// <summary>Flushes the memtable and runs a manual compaction of a key range.</summary>
    /// <param name="range">The keys to compact.</param>
    /// <param name="progress">Called on a worker after each step; may be null.</param>
    /// <param name="cancellationToken">Stops the compaction between two entries.</param>
    public async Task CompactAsync(KeyRange range, IProgress<StorageCompactionProgress>? progress, CancellationToken cancellationToken)
    {
        lock (_gate)
        {
            // Fail before the flush, so that retries do not fill level 0 with tiny SSTables.
            if (range.Start.IsEmpty && !range.HasEnd && FindUnreadableLocked().Length > 0)
                throw StoreIsDown("The object store is unavailable.");
            _comingRanges++;
        }

        KeyRange own = range.HasEnd ? KeyRange.Between(range.Start.ToArray(), range.End.ToArray()) : KeyRange.From(range.Start.ToArray());
        ManualCompaction compaction = new(own, _options, progress, cancellationToken);
        try
        {
            await _writes.FlushMemtableAsync(cancellationToken).ConfigureAwait(false);
            if (range.IsEmpty)
                return;
            lock (_gate)
            {
                _environment.ThrowIfDisposed();
                _health.ThrowIfFailed();
                _health.ThrowIfPausedLocked();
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

    /// <summary>
    /// Postpones the automatic compactions, because a manual one or more flushes are coming. They resume when a manual one has ended, or
    /// with a flush or many reads after the time, and run whenever level 0 is halfway to slowing down writes.
    /// </summary>
    /// <param name="length">The time, which is a minute by default.</param>
    public void Postpone(TimeSpan? length = null)
    {
        lock (_gate)
        {
            if ((length ??= s_postponementMax) > PostponementLeftLocked)
                _postponed = (Stopwatch.GetTimestamp(), length.Value);
        }
    }

    private TimeSpan PostponementLeftLocked => _postponed is var (since, length) ? length - Stopwatch.GetElapsedTime(since) : TimeSpan.Zero;

    public void ScheduleLocked()
    {
        NoteBehindLocked();
        if (!_jobs.MayRunLocked || _isQueued || _health.IsPausedLocked || _jobCount >= _environment.Shared.Workers.CompactionsMax)
            return;
        if (!IsDueLocked() || !_jobs.StartLocked(_run, urgent: false))
            return;
        _isQueued = true;
        _jobCount++;
    }

    /// <summary>
    /// Called after a thread has done many reads, which may trigger a compaction. Skips the check if the gate is busy, since it will be
    /// called again.
    /// </summary>
    public void NoteReads()
    {
        if (_contents.Log is not null || LeveledPicker.EstimateCalmBytes(_contents.Versions.Current, _options) == 0 || !_gate.TryEnter())
            return;
        try
        {
            _reads.Sample(_environment.Counters.Reads, _environment.Counters.Writes);
            if (!_isDisposed && _contents.Versions.Current != _declinedForReads && IsCalmLocked())
            {
                bool isPostponed = PostponementLeftLocked > TimeSpan.Zero;
                ScheduleLocked();
                _declinedForReads = _jobCount == 0 && !isPostponed ? _contents.Versions.Current : null;
            }
        }
        catch (OutOfMemoryException)
        {
            // No thread could be started for this optional compaction. The read must not fail because of it.
        }
        finally
        {
            _gate.Exit();
        }
    }

    /// <summary>Starts the compactions that have waited for disk space, if they may run now. Does blocking file I/O.</summary>
    public void ReviewRoom()
    {
        if (!_environment.Room.Review())
            return;
        BeginLate();
        _health.SignalRoom();
    }

    public void TakeWaitersLocked(List<TaskCompletionSource> waiters)
    {
        while (_manual.TryDequeue(out ManualCompaction? manual))
            waiters.Add(manual.Completion);
    }

    /// <summary>Whether a running compaction or ingestion writes into the key range of an SSTable. The caller holds the gate.</summary>
    public bool OverlapsLocked(TableFile table) => _running.Exists(pick => pick.Overlaps(table.GroupStart, table.GroupEnd));

    /// <summary>Whether a pick conflicts with no running compaction. The caller holds the gate.</summary>
    public bool CanRunLocked(CompactionPick pick) => CompactionPicker.CanRun(pick, _running);

    /// <summary>
    /// Keeps compactions out of the levels and key ranges that an ingestion or a purge is about to change. The caller holds the gate.
    /// </summary>
    public void ReserveLocked(List<CompactionPick> places) => _running.AddRange(places);

    public void GiveBack(List<CompactionPick> places)
    {
        lock (_gate)
        {
            foreach (CompactionPick place in places)
                _running.Remove(place);
        }
    }

    /// <summary>Stops the startup timer. <c>LsmJobs</c> waits for the running compactions.</summary>
    public ValueTask DisposeAsync()
    {
        lock (_gate)
        {
            _isDisposed = true;
            NoteBehindLocked();
        }

        return _first?.DisposeAsync() ?? ValueTask.CompletedTask;
    }

    /// <summary>
    /// Tells the node's pacing whether this engine is behind: a manual compaction is waiting, or level 0 has reached twice its compaction
    /// trigger or is halfway from the trigger to the write slowdown.
    /// </summary>
    private void NoteBehindLocked()
    {
        long usual = _options.LevelZeroTables, tablesMax = Math.Min(2 * usual, (usual + _options.LevelZeroSlowdownTables) / 2);
        bool isBehind = !_isDisposed && (_manual.Count > 0 || _contents.LevelZeroCount >= tablesMax);
        if (isBehind != _isBehind)
            _environment.Shared.CompactionThrottle.NoteBehind(_isBehind = isBehind);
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
            // An exception must not escape a timer callback.
            _health.OnJobFailed(error);
        }
    }

    private bool IsDueLocked()
    {
        LsmVersion version = _contents.Versions.Current;
        if (!_manual.TryPeek(out ManualCompaction? manual) || manual.IsRunning)
            return PickLocked(version) is not null;
        manual.Begin(version, _contents.Versions.NextFileNumber);
        return IsAbandoned(manual) || manual.Next(version) is not { } pick || CompactionPicker.CanRun(pick, _running);
    }

    private static bool IsAbandoned(ManualCompaction manual) => manual.Stop.IsCancellationRequested || manual.Completion.Task.IsFaulted;

    /// <summary>Returns the cold SSTables while the object store is down, and none otherwise.</summary>
    private TableFile[] FindUnreadableLocked() => _environment.Shared.Cold is not { IsDown: true } ? []
        : [.. _contents.Versions.Current.Levels.SelectMany(static level => level).Where(static table => table.Stub is not null)];

    // While a compaction waits for disk space, merging level 0 in place keeps reads fast, for as long as that fits.
    private CompactionPick? PickLocked(LsmVersion version)
    {
        CompactionPick? pick = PickBestLocked(version);
        _contents.IsCompactionHeldUp = pick is { IsMove: false } && !Fits(pick);
        return !_contents.IsCompactionHeldUp ? pick
            : RunPicker.PickWithinLevelZero(version, _options, _running) is { } within && Fits(within) ? within : null;

        bool Fits(CompactionPick each) => _environment.Room.MayTry(JobRoom.Automatic, each.Bytes);
    }

    private CompactionPick? PickBestLocked(LsmVersion version)
    {
        if (PostponementLeftLocked > TimeSpan.Zero
            && 2 * _contents.LevelZeroCount < _options.LevelZeroTables + _options.LevelZeroSlowdownTables)
            return null;
        if (FindUnreadableLocked() is not [_, ..] cold)
            return CompactionPicker.Pick(version, _options, _running, IsCalmLocked());

        // The cold SSTables count as taken by another compaction. If that blocks level 0, merging it in place postpones a write stall.
        List<CompactionPick> taken = [.. _running, new([new(0, cold)], OutputLevel: 0, [], IsMove: false)];
        return CompactionPicker.Pick(version, _options, taken, IsCalmLocked()) ?? RunPicker.PickWithinLevelZero(version, _options, taken);
    }

    /// <summary>
    /// Whether the write load is low enough for optional compactions: memtables are flushed much faster than they fill. False just before a
    /// manual compaction, which would rewrite the same data again.
    /// </summary>
    /// <remarks>
    /// Inside a node, the memtables of many engines are flushed together even under heavy writes, so there only the ratio of reads to
    /// writes is used.
    /// </remarks>
    private bool IsCalmLocked()
    {
        LsmVersion version = _contents.Versions.Current;
        return _comingRanges == 0 && _contents.ImmutableCountLocked == 0 && (_contents.Log is null
            ? _reads.JustifiesCompaction(LeveledPicker.EstimateCalmBytes(version, _options), _environment.Counters.Writes)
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
                if (_jobs.MayRunLocked && !_health.IsPausedLocked)
                    job = TakeLocked(out ended);
                if (job is null)
                    _jobCount--;

                // Schedule another compaction to run in parallel, or one that the finished manual compaction was blocking.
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
            pick = IsAbandoned(manual) ? null : manual.Next(version);
            if (pick is null)
            {
                (ended, _postponed) = (_manual.Dequeue(), null);
                return null;
            }

            if (!CompactionPicker.CanRun(pick, _running))
                return null;
            manual.IsRunning = true;
        }
        else
        {
            manual = null;
            pick = PickLocked(version);
            if (pick is null)
                return null;
        }

        Invariant.Require(version.TryAddReference());
        _running.Add(pick);
        int free = Math.Max(1, _environment.Shared.Workers.CompactionsMax - _jobCount + 1);
        return new CompactionJob(
            pick, manual, version, SubcompactionSplitter.Choose(pick, free, _options.TableBytes), _environment.Stop.Token);
    }

    /// <summary>Removes a finished compaction from the running list and schedules the next.</summary>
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

        if (!manual.Completion.Task.IsFaulted)
            Report(manual, ended: true);
        manual.Completion.TrySetResult();
    }

    /// <summary>Calls the user's progress callback. An exception from it fails the user's task, not the engine.</summary>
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
