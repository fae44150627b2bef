using ShardForge.Common;
using ShardForge.Replication;
using ShardForge.Replication.Locks;

namespace ShardForge.Metadata.Timestamps;

/// <summary>
/// Provides timestamps to all callers on this node (R02): directly if the oracle is local, and otherwise with one batched request for all
/// waiting callers.
/// </summary>
/// <remarks>
/// One request is in flight at a time, and each caller gets its own timestamp in arrival order. A caller must not join a request that was
/// already sent, because that request's timestamps may be lower than a commit that was acknowledged before the caller asked. After a
/// failure, all waiting callers go into a new request.
/// <para>There is no timeout here, because every caller's token has a deadline.</para>
/// <para>The class is thread-safe. A single loop runs while there are waiters.</para>
/// </remarks>
internal sealed class TimestampClient(ITimestampSender sender, Func<Timestamp?> oldestOpenSnapshot)
    : ITimestampSource, IAsyncDisposable, DeferredWakes.IWakeable
{
    /// <summary>
    /// After a batch of up to this size, the next request is sent at once for low latency. After a larger one, the loop yields to collect
    /// callers.
    /// </summary>
    private const int LoneWaitersMax = 1;

    /// <summary>The most callers in one request. With the spacing between them, an oracle gives no more timestamps at once.</summary>
    private const int BatchMax = 1_024;

    private static readonly Backoff s_backoff = new(TimeSpan.FromMilliseconds(2), TimeSpan.FromMilliseconds(100));

    private readonly ITimestampSender _sender = sender;
    private readonly Func<Timestamp?> _oldestOpenSnapshot = oldestOpenSnapshot;
    private readonly CancellationTokenSource _stop = new();
    private readonly Lock _gate = new();
    private readonly Queue<Waiter> _waiting = new();
    private readonly List<Waiter> _batch = [];      // belongs to the request loop

    /// <summary>Exists while the loop runs, and is completed when it ends.</summary>
    private TaskCompletionSource? _running;
    private bool _stopped;
    private ulong _lastKnown, _lastAnswer;

    public Timestamp LastKnown => new(Volatile.Read(ref _lastKnown));

    public LockLeases Leases => _sender.Leases;

    public Timestamp LeasesKnownUpTo => new(Volatile.Read(ref _lastAnswer) + LockLeases.Reach);

    public ValueTask<Timestamp> NextAsync(CancellationToken cancellationToken)
    {
        if (cancellationToken.IsCancellationRequested)
            return ValueTask.FromCanceled<Timestamp>(cancellationToken);
        if (NextAtOnce() is { IsZero: false } timestamp)
            return new(timestamp);
        return RoundTripCounter.Current is null ? WaitAsync(cancellationToken) : WaitAndCountAsync(cancellationToken);
    }

    private async ValueTask<Timestamp> WaitAndCountAsync(CancellationToken cancellationToken)
    {
        using RoundTripCounter.Trip trip = RoundTripCounter.Begin();
        return await WaitAsync(cancellationToken).ConfigureAwait(false);
    }

    public Timestamp NextAtOnce()
    {
        if (!_sender.TryNext(out Timestamp timestamp))
            return default;
        NoteAnswer(timestamp);
        return timestamp;
    }

    // A timestamp that was learnt from another node has come without the leases, so only the oracle's own answers count here. Any of them
    // is a valid bound, which is why the field is written at most once a millisecond and without a lock.
    private void NoteAnswer(Timestamp timestamp)
    {
        if (timestamp.Value > Volatile.Read(ref _lastAnswer) + (1UL << Timestamp.CounterBits))
            Volatile.Write(ref _lastAnswer, timestamp.Value);
        Learn(timestamp);
    }

    /// <summary>A lower bound of all current and future snapshots on this node (R28).</summary>
    public Timestamp OldestOpenSnapshot()
    {
        // Read this before the open snapshots, so that a snapshot opened in between starts at or above it.
        Timestamp known = LastKnown;
        return _oldestOpenSnapshot() ?? known;
    }

    public async ValueTask DisposeAsync()
    {
        Task running;
        lock (_gate)
        {
            _stopped = true;
            running = _running?.Task ?? Task.CompletedTask;
        }

        await _stop.CancelAsync().ConfigureAwait(false);
        await running.ConfigureAwait(false);
    }

    private ValueTask<Timestamp> WaitAsync(CancellationToken cancellationToken)
    {
        Waiter waiter = new(cancellationToken);
        bool start;
        lock (_gate)
        {
            ObjectDisposedException.ThrowIf(_stopped, this);
            TaskCompletionSource running = _running ?? new(TaskCreationOptions.RunContinuationsAsynchronously);
            _waiting.Enqueue(waiter);
            (start, _running) = (_running is null, running);
        }

        if (start && !DeferredWakes.TryDefer(this))
            WakeForWork();

        return waiter.Answered.WaitAsync(cancellationToken);
    }

    public void WakeForWork() => LastResort.Watch(RunAsync());

    /// <summary>The request loop. The task never faults, and <see cref="DisposeAsync"/> waits for it through <c>_running</c>.</summary>
    private async Task RunAsync()
    {
        int failures = 0;
        List<Waiter> batch = _batch;
        while (true)
        {
            TaskCompletionSource? ended = null;
            lock (_gate)
            {
                TakeBatchLocked(batch);
                if (batch.Count == 0)
                {
                    ended = _running;
                    _running = null;
                }
            }

            if (ended is not null)
            {
                ended.SetResult();
                return;
            }

            Timestamp? first = null;
            Exception? failure = null;
            int count = ((batch.Count - 1) * Timestamp.Spacing) + 1;
            try
            {
                first = await _sender.RequestAsync(count, OldestOpenSnapshot(), _stop.Token).ConfigureAwait(false);
                if (first is null)
                    await _sender.PauseAsync(s_backoff.After(++failures), _stop.Token).ConfigureAwait(false);
            }
            catch (OperationCanceledException) when (_stop.IsCancellationRequested)
            {
                failure = new ObjectDisposedException(nameof(ShardForge), "The node was stopped before it got a timestamp.");
            }
            catch (Exception error)
            {
                failure = error;
            }

            if (failure is not null)
            {
                EndWith(failure);
                return;
            }

            if (first is { } timestamp)
            {
                failures = 0;
                NoteAnswer(new(timestamp.Value + (ulong)count - 1));
                bool isBusy = batch.Count > LoneWaitersMax;
                for (int i = 0; i < batch.Count; i++)
                    batch[i].Answered.TrySetResult(new(timestamp.Value + (ulong)(i * Timestamp.Spacing)));
                batch.Clear();

                // Callers collect during a rest, or a yield to those in the thread pool. The next batch is taken afterwards (R02).
                if (_sender.Rest is { Ticks: > 0 } rest)
                    await Task.Delay(rest, LoopTime.Exact(TimeProvider.System), CancellationToken.None).ConfigureAwait(false);
                else if (isBusy)
                    await ThreadPoolYield.Briefly();
            }
        }
    }

    /// <summary>
    /// Adds the queued waiters to the batch, which may still hold those of a failed request, and drops the cancelled ones.
    /// </summary>
    private void TakeBatchLocked(List<Waiter> batch)
    {
        FullHeap.Retry((batch, _waiting.Count), static given => given.batch.EnsureCapacity(given.batch.Count + given.Count));
        batch.RemoveAll(static waiter => waiter.CancellationToken.IsCancellationRequested);
        while (batch.Count < BatchMax && _waiting.TryDequeue(out Waiter? waiter))
        {
            if (!waiter.CancellationToken.IsCancellationRequested)
                batch.Add(waiter);
        }
    }

    private unsafe void EndWith(Exception failure)
    {
        FullHeap.Retry(this, failure, &Step);
        static void Step(TimestampClient client, Exception failure) => client.FailAll(failure);
    }

    private void FailAll(Exception failure)
    {
        Waiter[] waiters;
        TaskCompletionSource ended;
        lock (_gate)
        {
            waiters = [.. _batch, .. _waiting];
            _batch.Clear();
            _waiting.Clear();
            ended = _running!;
            _running = null;
        }

        foreach (Waiter waiter in waiters)
            waiter.Answered.TrySetException(failure);

        ended.SetResult();
    }

    /// <summary>Records that the oracle has issued a timestamp, to this node or to another.</summary>
    public void Learn(Timestamp timestamp) => Atomic.Raise(ref _lastKnown, timestamp.Value);

    private sealed class Waiter(CancellationToken cancellationToken)
    {
        public CancellationToken CancellationToken { get; } = cancellationToken;

        public Promise<Timestamp> Answered { get; } = new(TaskCreationOptions.RunContinuationsAsynchronously);
    }
}

/// <summary>How a <see cref="TimestampClient"/> reaches the timestamp oracle.</summary>
internal interface ITimestampSender
{
    /// <summary>The lock leases, as the oracle had them after it issued the timestamps that this sender has returned, or later.</summary>
    LockLeases Leases => LockLeases.None;

    /// <summary>The pause before the next request, for which the last answer has asked; see <see cref="OraclePace"/>.</summary>
    TimeSpan Rest => default;

    /// <summary>Gets a fresh timestamp if the oracle is on this node and can issue one without waiting.</summary>
    bool TryNext(out Timestamp timestamp);

    /// <summary>Makes one attempt to get consecutive fresh timestamps from the leader.</summary>
    /// <returns>The first timestamp, or null if the node did not answer or is not the leader, in which case the caller retries.</returns>
    ValueTask<Timestamp?> RequestAsync(int count, Timestamp oldestOpenSnapshot, CancellationToken cancellationToken);

    /// <summary>
    /// Waits before the next attempt, for <paramref name="pause"/> or until the leader changes. The wait uses real time, so that a frozen
    /// test clock does not block it.
    /// </summary>
    Task PauseAsync(TimeSpan pause, CancellationToken cancellationToken);
}
