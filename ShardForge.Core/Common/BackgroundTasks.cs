namespace ShardForge.Common;

/// <summary>The registry of a node's background work: recurring tasks by name, running jobs, and the last finished jobs.</summary>
/// <remarks>It runs the periodic ones (<see cref="RecurringTask"/>), and their owners stop them. Thread-safe.</remarks>
internal sealed partial class BackgroundTasks(TimeProvider timeProvider, string nodeId = "")
{
    /// <summary>The number of finished jobs that are kept for each name.</summary>
    private const int FinishedMax = 10;

    // A recurring task is failing after this many failed rounds in a row, over at least this time. An election is much shorter.
    private const int FailingRounds = 3;
    private static readonly TimeSpan s_failingAfter = TimeSpan.FromMinutes(1);

    // Some tasks run only on demand, so that no success may follow their last failure.
    private static readonly TimeSpan s_forgottenAfter = TimeSpan.FromMinutes(10);

    private readonly Lock _gate = new();
    private readonly SortedDictionary<string, Loop> _loops = new(StringComparer.Ordinal);
    private readonly List<BackgroundJob> _running = [];
    private readonly List<BackgroundTaskStatus> _finished = [];

    // Ids start at the time, so that a request to cancel a job of the node's previous run does not hit a new one.
    private long _lastId = timeProvider.GetUtcNow().ToUnixTimeMilliseconds();

    /// <summary>The running jobs, then the finished jobs with the newest first, then the recurring tasks.</summary>
    public IReadOnlyList<BackgroundTaskStatus> All
    {
        get
        {
            lock (_gate)
                return [.. _running.Select(static job => job.ToStatus()), .. Enumerable.Reverse(_finished), .. Recurring];
        }
    }

    /// <summary>The recurring tasks, ordered by name.</summary>
    public IReadOnlyList<BackgroundTaskStatus> Recurring
    {
        get
        {
            lock (_gate)
                return [.. _loops.Where(static loop => !loop.Value.IsDone).Select(loop => Describe(loop.Key, loop.Value))];
        }
    }

    /// <summary>Registers a recurring task. A new task under an existing name replaces the old one but keeps its last error.</summary>
    /// <returns>The same task.</returns>
    public Task Watch(string name, Task work)
    {
        lock (_gate)
            FindLocked(name).Work = work;
        return work;
    }

    /// <summary>Records that a round of a recurring task has failed.</summary>
    public void NoteFailure(string name, Exception error) => NoteFailure(name, error.Message);

    /// <inheritdoc cref="NoteFailure(string, Exception)"/>
    public void NoteFailure(string name, string error)
    {
        lock (_gate)
        {
            Loop loop = FindLocked(name);
            long now = timeProvider.GetTimestamp();
            if (loop.Failures == 0 || timeProvider.GetElapsedTime(loop.LastFailed, now) > s_forgottenAfter)
                (loop.Failures, loop.FirstFailed) = (0, now);
            loop.Failures++;
            (loop.LastFailed, loop.Error, loop.ErrorAt) = (now, error, timeProvider.GetUtcNow());
        }
    }

    /// <summary>Records the last error of a recurring task that reports its own health problem.</summary>
    public void NoteError(string name, Exception error)
    {
        lock (_gate)
        {
            Loop loop = FindLocked(name);
            (loop.Error, loop.ErrorAt) = (error.Message, timeProvider.GetUtcNow());
        }
    }

    /// <summary>Records how far the current or last round of a recurring task has got.</summary>
    public void NoteProgress(string name, long done, long total, string unit)
    {
        lock (_gate)
            FindLocked(name).Progress = (done, total, unit);
    }

    /// <summary>Records that a round of a recurring task has succeeded.</summary>
    public void NoteSuccess(string name)
    {
        lock (_gate)
            FindLocked(name).Failures = 0;
    }

    /// <summary>Runs a job, and lists it with its progress and its outcome.</summary>
    public Task<T> RunAsync<T>(string name, string? detail, int? shard, Func<BackgroundJob, Task<T>> work) =>
        RunJobAsync(Begin(name, detail, shard, source: null), work);

    /// <summary>Runs a job that an administrator can cancel.</summary>
    /// <exception cref="ShardForgeException">An administrator cancelled the job.</exception>
    public async Task<T> RunCancellableAsync<T>(
        string name, string? detail, Func<BackgroundJob, CancellationToken, Task<T>> work, CancellationToken cancellationToken)
    {
        using CancellationTokenSource source = CancellationTokenSource.CreateLinkedTokenSource(cancellationToken);
        CancellationToken token = source.Token;
        try
        {
            return await RunJobAsync(Begin(name, detail, shard: null, source), job => work(job, token)).ConfigureAwait(false);
        }
        catch (OperationCanceledException error) when (token.IsCancellationRequested && !cancellationToken.IsCancellationRequested)
        {
            throw new ShardForgeException($"An administrator cancelled the {name} on node {nodeId}.", isTransient: false, error)
            {
                Source = nameof(BackgroundTasks),
            };
        }
    }

    /// <summary>Whether a job ended with this error because an administrator cancelled it.</summary>
    public static bool IsCancellation(Exception error) => error is ShardForgeException { Source: nameof(BackgroundTasks) };

    /// <summary>Asks a job to stop. Returns false if there is no such running job, or it cannot be cancelled.</summary>
    public bool TryCancel(long id)
    {
        // The job leaves the list before its source is disposed, and CancelAsync runs no callback on this thread.
        lock (_gate)
        {
            if (_running.Find(job => job.Begun.Id == id)?.Source is not { } source)
                return false;
            _ = source.CancelAsync();
            return true;
        }
    }

    private BackgroundJob Begin(string name, string? detail, int? shard, CancellationTokenSource? source)
    {
        lock (_gate)
        {
            BackgroundTaskStatus begun = new()
            {
                Name = name,
                Node = nodeId,
                Id = ++_lastId,
                CanCancel = source is not null,
                Detail = detail,
                Shard = shard,
                StartedAt = timeProvider.GetUtcNow(),
            };
            _running.Add(new BackgroundJob(begun, source));
            return _running[^1];
        }
    }

    private async Task<T> RunJobAsync<T>(BackgroundJob job, Func<BackgroundJob, Task<T>> work)
    {
        bool isCancelled = false;
        try
        {
            return await work(job).ConfigureAwait(false);
        }
        catch (OperationCanceledException)
        {
            isCancelled = true;
            throw;
        }
        catch (Exception error)
        {
            job.Error ??= error.Message;
            throw;
        }
        finally
        {
            End(job, isCancelled);
        }
    }

    private void End(BackgroundJob job, bool isCancelled)
    {
        DateTimeOffset now = timeProvider.GetUtcNow();
        BackgroundTaskStatus ended = job.ToStatus() with
        {
            State = isCancelled ? BackgroundTaskState.Cancelled
                : job.Error is null ? BackgroundTaskState.Ended : BackgroundTaskState.Failed,
            CanCancel = false,
            EndedAt = now,
            LastError = job.Error,
            LastErrorAt = job.Error is null ? null : now,
        };
        lock (_gate)
        {
            _running.Remove(job);
            _finished.Add(ended);
            if (_finished.Count(other => other.Name == ended.Name) > FinishedMax)
                _finished.RemoveAt(_finished.FindIndex(other => other.Name == ended.Name));
        }
    }

    private Loop FindLocked(string name)
    {
        if (!_loops.TryGetValue(name, out Loop? loop))
            _loops[name] = loop = new Loop { StartedAt = timeProvider.GetUtcNow() };
        return loop;
    }

    private BackgroundTaskStatus Describe(string name, Loop loop)
    {
        bool isFailing = loop.Failures >= FailingRounds && timeProvider.GetElapsedTime(loop.FirstFailed, loop.LastFailed) >= s_failingAfter
            && timeProvider.GetElapsedTime(loop.LastFailed) <= s_forgottenAfter;
        Exception? fault = loop.Work?.Exception?.InnerException;
        return new BackgroundTaskStatus
        {
            Name = name,
            Node = nodeId,
            IsRecurring = true,
            State = loop.Work switch
            {
                { IsFaulted: true } => BackgroundTaskState.Failed,
                { IsCompleted: true } => BackgroundTaskState.Ended,
                _ => isFailing ? BackgroundTaskState.Failing : BackgroundTaskState.Running,
            },
            StartedAt = loop.StartedAt,
            LastError = fault?.Message ?? loop.Error,
            LastErrorAt = fault is null ? loop.ErrorAt : null,
            Failures = loop.Failures,
            Done = loop.Progress?.Done,
            Total = loop.Progress?.Total,
            Unit = loop.Progress?.Unit,
        };
    }

    private sealed class Loop
    {
        public DateTimeOffset StartedAt { get; init; }

        public Task? Work { get; set; }

        /// <summary>Whether the task has nothing more to do, so that it is no longer listed.</summary>
        public bool IsDone { get; set; }

        public string? Error { get; set; }

        public DateTimeOffset? ErrorAt { get; set; }

        public int Failures { get; set; }

        public (long Done, long Total, string Unit)? Progress { get; set; }

        /// <summary>The monotonic time of the first of the consecutive failures.</summary>
        public long FirstFailed { get; set; }

        public long LastFailed { get; set; }
    }
}

/// <summary>A running job, through which its work reports progress.</summary>
internal sealed class BackgroundJob(BackgroundTaskStatus begun, CancellationTokenSource? source)
{
    private volatile Measure? _measure;

    public BackgroundTaskStatus Begun => begun;

    public CancellationTokenSource? Source => source;

    /// <summary>Why the job has failed. The work sets this if it fails without an exception, or to replace an exception's text.</summary>
    public string? Error { get; set; }

    /// <summary>Sets the function that reads the job's progress. Any thread may call that function, and it must not block.</summary>
    public void ShowProgress(string unit, Func<(long Done, long? Total)> read) => _measure = new Measure(unit, read);

    public BackgroundTaskStatus ToStatus()
    {
        if (_measure is not { } measure)
            return begun;
        (long done, long? total) = measure.Read();
        return begun with { Done = done, Total = total, Unit = measure.Unit };
    }

    private sealed record Measure(string Unit, Func<(long Done, long? Total)> Read);
}
