using System.Diagnostics;
using System.Runtime.ExceptionServices;
using ShardForge.Common;
using ShardForge.Replication.Locks;
using ShardForge.Replication.Protocol;
using ShardForge.Routing;
using ShardForge.Transactions.Locks;

namespace ShardForge.Transactions.Commits;

/// <summary>
/// Runs one attempt to commit a transaction or batch: as one log entry within a shard, or as a two-phase commit with prewrite locks across
/// shards (R14-R16, R20, R21). Used once.
/// </summary>
/// <remarks>
/// <code>
/// all replicas local    one-phase commit: an entry in each shard, in one log batch ──► done
/// one shard             one entry ───────────────────────────────────────────────────► done
/// several shards        parallel prewrites ─ all durable, so committed ──────────────► return; then hints, decision, resolutions
///   with reads          prewrites ─ validate the reads ─ decision at the primary ────► return; then resolutions
///   with system rows    other prewrites ─ the catalog's ─ as with reads ─────────────► return; then resolutions
///   a prewrite refused  the transaction can never have all its locks ────────────────► throw; then roll back
///   a prewrite in doubt propose an abort at the primary; the first decision wins ────► that decision, or unknown if unreachable
/// </code>
/// <para>This type does the I/O. <see cref="CommitMachine"/> decides which outcome the caller may be told, <see cref="CommitPlan"/> groups
/// the keys by shard, and <see cref="CommitFinalizer"/> resolves the locks.</para>
/// <para>If the attempt stops at any point, the requests that meet its locks finish it (<see cref="LockResolver"/>). Until then, the
/// heartbeats of <see cref="OpenCommits"/> show that the owner is alive. There is one caller, and the prewrites run in parallel.</para>
/// </remarks>
internal sealed class ShardCommit(TransactionContext context, CommitSpec spec)
{
    private const int SharedFlushWritesMax = 64;

    // Bounds for the outcome query to the primary after a failure. A quarter of the call's time is reserved for that query, so only calls
    // with less than a second in total can overrun their deadline.
    private static readonly TimeSpan s_askLimit = TimeSpan.FromSeconds(1), s_askLimitMin = TimeSpan.FromMilliseconds(250);

    // After a refusal, how long the other prewrites get to finish before those that wait for another transaction's lock are cancelled.
    private static readonly TimeSpan s_prewriteGrace = TimeSpan.FromMilliseconds(50);

    // Set before the first prewrite leaves.
    private Lock _gate = null!;                 // guards the machine
    private TaskCompletionSource<Exception> _failed = null!;
    private CommitMachine _machine = null!;
    private CommitPlan _plan = null!;
    private CommitFinalizer _ending = null!;
    private TimeSpan _keptForAsking;
    private ShardId[]? _releasedIn;
    private WriteRequest? _sentAsOneEntry;

#if RULE_SWITCHES
    private TransactionRules Rules => context.Rules;
#endif

    /// <summary>
    /// Completes when the attempt's background work is done. A retry waits for it, so that it does not meet this attempt's locks.
    /// </summary>
    public Task Cleanup { get; private set; } = Task.CompletedTask;

    /// <summary>The shards that have released the transaction's row locks together with its write (R95), or null if none has.</summary>
    public IReadOnlyList<ShardId>? ReleasedIn => Volatile.Read(ref _releasedIn);

    /// <summary>Whether the writes were sent as prewrites, and not as one entry in each shard.</summary>
    public bool HasPrewritten => _plan is not null;

    /// <summary>After a cancellation, finds the outcome and keeps out the writes that have not arrived. Null if none was sent.</summary>
    public Func<CancellationToken, Task<bool>>? Resolver => HasPrewritten ? AskAgainAsync
        : _sentAsOneEntry is { } request ? token => context.Resolver.FindOutcomeAsync(request, token) : null;

    /// <summary>Called when only the decision is missing, so that the transaction needs no row lock any more (R95).</summary>
    public Action<IReadOnlyList<ShardId>?>? OnValidated { get; init; }

    /// <summary>Commits.</summary>
    /// <returns>The timestamp of the commit.</returns>
    /// <exception cref="OutcomeUnknownException">The transaction may or may not have committed.</exception>
    public ValueTask<Timestamp> RunAsync(TimeSpan limit, CancellationToken cancellationToken) =>
        !cancellationToken.IsCancellationRequested && OnePhaseCommit.TryStart(context, spec) is { } joint
            ? joint.WaitAsync(limit, cancellationToken) : SendAsync(limit, cancellationToken);

    private async ValueTask<Timestamp> SendAsync(TimeSpan limit, CancellationToken cancellationToken)
    {
        TimeSpan left;
        bool mayBeOneEntry = spec.IsInDoubt;
        using (Deadline deadline = context.StartCallOf(spec.IsPatient, limit, cancellationToken))
        {
            ShardMap map = context.Router.Maps.Current ?? await GetMapAsync(deadline).ConfigureAwait(false);
            if (!spec.IsInDoubt && SingleShard.TryFind(spec.Writes, spec.ReadKeys, spec.ReadRanges, map) is not null)
            {
                try
                {
                    return await CommitInOneShardAsync(deadline).ConfigureAwait(false);
                }
                catch (SpansShardsException)
                {
                    // The shard was split. An earlier attempt may have been written, in which case the prewrites find its versions (R14).
                    mayBeOneEntry = true;
                }
            }

            // This is capped by the node's operation timeout, which may be less than the transaction's remaining time.
            left = deadline.Remaining;
        }

        try
        {
            return await CommitOverShardsAsync(left, mayBeOneEntry, cancellationToken).ConfigureAwait(false);
        }
        catch
        {
            // Stop the heartbeats after any error. Otherwise the remaining locks would look alive for as long as the node runs (R19).
            context.Open.Remove(spec.Id);
            throw;
        }
    }

    private async ValueTask<ShardMap> GetMapAsync(Deadline deadline)
    {
        try
        {
            return await context.Router.GetMapAsync(deadline).ConfigureAwait(false);
        }
        catch (OperationCanceledException error)
        {
            deadline.ThrowUnlessOutOfTime(error);
            throw new ShardUnavailableException(
                $"The cluster was not formed within {deadline.Limit.TotalSeconds:0.###} s.{context.Router.Problems} Nothing was written.",
                error);
        }
    }

    private async ValueTask<Timestamp> CommitInOneShardAsync(Deadline deadline)
    {
        using Activity? span = StartSpan("commit_shard", spec.Writes);
        WriteRequest request = _sentAsOneEntry = new()
        {
            Id = spec.Id,
            Age = spec.Age,
            KnownTimestamp = spec.Known,
            MayUseReserve = spec.MayUseReserve,
            Writes = spec.Writes,
            Start = spec.Start,
            LockedAt = spec.LockedAt,
            LockLease = spec.LockLease,
            RollbackWaitsMax = spec.RollbackWaitsMax,
            ReadKeys = spec.Fence is null ? spec.ReadKeys : FenceBeside(spec.Writes[0]),
            ReadSince = spec.ReadSince,
            ReadRanges = spec.ReadRanges.Count == 0 ? [] : [.. spec.ReadRanges.Select(static range => range.Keys)],
        };

        // The request does not carry the slots of scanned ranges, so the spec is needed to check that everything is still in one shard.
        Func<WriteRequest, ShardMap, ShardRoute> find = spec.ReadRanges.Count == 0 ? SingleShard.Find
            : (_, map) => SingleShard.Find(spec, map);
        ShardResponse response = await context.Router.WriteAsync(request, find, deadline).ConfigureAwait(false);
        _releasedIn = [context.Router.Maps.Current!.Find(spec.Writes.KeyAt(0)).Shard];
        return response.Timestamp;
    }

    // ---- several shards

    private async ValueTask<Timestamp> CommitOverShardsAsync(TimeSpan limit, bool mayBeOneEntry, CancellationToken cancellationToken)
    {
        // Cancelled by the caller, or here once the attempt has failed, to stop prewrites that are waiting for locks.
        CancellationTokenSource stop = CancellationTokenSource.CreateLinkedTokenSource(cancellationToken);
        _keptForAsking = limit / 4 < s_askLimit ? limit / 4 : s_askLimit;
        Deadline deadline = context.StartCallOf(spec.IsPatient, limit - _keptForAsking, stop.Token);
        if (spec.ShardLost.CanBeCanceled)
            deadline.EndingWith(spec.ShardLost);
        _failed = new TaskCompletionSource<Exception>(TaskCreationOptions.RunContinuationsAsynchronously);
        _plan = new CommitPlan(spec, context.Router.Maps.Current!, context.IsLocal);
        (_gate, _machine) = (new Lock(), new CommitMachine(_plan.IsExplicit, isInDoubt: mayBeOneEntry));
        _ending = new CommitFinalizer(context, spec, _plan, mayBeOneEntry);
        context.Open.Add(spec.Id, _plan.Primary, context.TimeProvider.GetTimestamp());
        Task<Timestamp>[] prewrites = StartPrewrites(deadline);
        if (!Rules.R15WaitsForAll && !_plan.IsExplicit && await prewrites[0].ConfigureAwait(false) is { IsZero: false } first)
            return first;
        Attempt attempt = new(Task.WhenAll(prewrites), deadline, stop, cancellationToken);
        await Task.WhenAny(attempt.Prewrites, _failed.Task).ConfigureAwait(false);
        if (_failed.Task.IsCompleted)
            return await FailAsync(await _failed.Task.ConfigureAwait(false), attempt).ConfigureAwait(false);

        Timestamp commit = default;
        foreach (Timestamp minimum in await attempt.Prewrites.ConfigureAwait(false))
            commit = Rules.R14LargestM || commit.IsZero ? Timestamp.Later(commit, minimum) : commit;
        if (!_plan.IsFullyPrewritten())
        {
            // This is a bug, and the last chance to catch it: roll back rather than acknowledge a commit that lacks some keys.
            NoteDoubt();
            InvariantViolatedException error = new(
                $"Transaction {spec.Id} has {spec.Writes.Length} writes, and not each of them was prewritten once and is named by its "
                + "primary.");
            return await FailAsync(error, attempt).ConfigureAwait(false);
        }

        if (_machine.OnLocked() == CommitPhase.Undecided)
            return await CommitExplicitlyAsync(commit, attempt).ConfigureAwait(false);
        context.Known.Add(spec.Id, commit, isDurable: false);
        attempt.End();
        await LeaveToBackgroundAsync(_ending.FinishAsync(commit, isDecided: false)).ConfigureAwait(false);
        return commit;
    }

    // A small commit's prewrites in local shards share one fsync. In a large commit, each part is synced while the next is prepared.
    private Task<Timestamp>[] StartPrewrites(Deadline deadline)
    {
        using DeferredWakes flush = spec.Writes.Length <= SharedFlushWritesMax ? DeferredWakes.Begin() : default;
        Task<Timestamp>[] prewrites = new Task<Timestamp>[_plan.Parts.Count];
        for (int i = _plan.PrimaryGoesLast ? 1 : 0; i < prewrites.Length; i++)
            prewrites[i] = PrewriteAsync(_plan.Parts[i], deadline);
        if (_plan.PrimaryGoesLast)
            prewrites[0] = PrewritePrimaryAfterAsync(Task.WhenAll(prewrites[1..]), deadline);
        return prewrites;
    }

    private async Task<Timestamp> PrewritePrimaryAfterAsync(Task others, Deadline deadline)
    {
        await others.ConfigureAwait(false);
        return _failed.Task.IsCompleted ? default : await PrewriteAsync(_plan.Parts[0], deadline).ConfigureAwait(false);
    }

    // Validates the reads after the prewrites, and only then writes the decision (R16).
    private async ValueTask<Timestamp> CommitExplicitlyAsync(Timestamp commit, Attempt attempt)
    {
        try
        {
            if (Rules.R16Validates)
                await ValidateAsync(commit, attempt).ConfigureAwait(false);
        }
        catch (Exception error) when (error is ShardForgeException or OperationCanceledException)
        {
            // Recovery never commits a transaction with reads. If validation fails, it has not committed, unless an earlier attempt did.
            return await FailAsync(error, attempt).ConfigureAwait(false);
        }

        OnValidated?.Invoke(ReleasedIn);
        if (await _ending.DecideAsync(commit, attempt.Deadline).ConfigureAwait(false) is not { } decided)
        {
            NoteDoubt();
            return await FailAsync(new ShardUnavailableException($"The decision of transaction {spec.Id} got no answer."), attempt)
                .ConfigureAwait(false);
        }

        attempt.End();
        await LeaveToBackgroundAsync(_ending.FinishAsync(decided.Commit, isDecided: true)).ConfigureAwait(false);
        return NoteAnswer(decided) == CommitPhase.Committed ? decided.Commit
            : throw new TransactionConflictException(
                $"Transaction {spec.Id} took longer than its locks live and was rolled back by another that met them. "
                + "Nothing was written.");
    }

    // The system rows are locked by now, and all databases would wait for them while the validation waits for a lost shard (R270).
    private async ValueTask ValidateAsync(Timestamp commit, Attempt attempt)
    {
        ReadValidation validation = new(context, spec, commit) { HoldsSystemRows = _plan.PrimaryGoesLast };
        if (!_plan.PrimaryGoesLast || spec.ShardLost.CanBeCanceled || WatchReads() is not { } watch)
        {
            await validation.RunAsync(attempt.Deadline).ConfigureAwait(false);
            return;
        }

        try
        {
            using Deadline deadline = context.StartCallOf(spec.IsPatient, attempt.Deadline.Remaining, attempt.Stop.Token);
            await validation.RunAsync(deadline.EndingWith(watch.Lost)).ConfigureAwait(false);
        }
        finally
        {
            watch.End();
        }
    }

    private ShardWatch? WatchReads()
    {
        PartitionRule rule = context.Router.Maps.Current!.PartitionRule;
        return ShardWatch.Start(context,
            spec.ReadKeys.Select(key => SlotRange.Of(rule.SlotOf(key.Span))).Concat(spec.ReadRanges.Select(range => range.SlotsBy(rule))));
    }

    private ReadOnlyMemory<byte>[] FenceBeside(KeyWrite write) =>
        spec.Fence!(context.Router.Maps.Current!.Find(write.Key.Span).Slots)
        ?? throw new TransactionConflictException("A shard was split during the commit. Nothing was written.");

    // Returns null if nobody is listening to traces.
    private Activity? StartSpan(string step, WriteRun writes) =>
        CallTracing.StartStep(step)?.SetTag(CallTracing.ShardTag, context.Router.Maps.Current?.Find(writes.KeyAt(0)).Shard.Value);

    // Returns the part's minimum commit timestamp (R14), or zero if the prewrite failed; _failed then holds the error.
    private async Task<Timestamp> PrewriteAsync(CommitPart part, Deadline deadline)
    {
        using Activity? span = StartSpan("prewrite", part.Writes);
        WriteRequest request = new()
        {
            Step = WriteStep.Prewrite,
            Prewrite = _plan.PrewriteOf(part),
            Id = spec.Id,
            Age = Rules.R20OldestWaits || part == _plan.Parts[0] ? spec.Age : default,
            KnownTimestamp = spec.Known,
            MayUseReserve = spec.MayUseReserve,
            Writes = part.Writes,
            Start = spec.Start,
            LockedAt = part.LockedAt,
            LockLease = spec.LockLease,
            RollbackWaitsMax = spec.RollbackWaitsMax,
        };
        try
        {
            if (spec.Fence is not null)
                request = request with { ReadKeys = FenceBeside(request.Writes[0]) };
            ShardResponse response = await context.Router.WriteAsync(request, SingleShard.Find, deadline).ConfigureAwait(false);
            part.PrewrittenCount++;
            if (response.HasReleasedRowLocks)
            {
                ShardId shard = context.Router.Maps.Current!.Find(request.Writes.KeyAt(0)).Shard;
                lock (_gate)
                    _releasedIn = [.. _releasedIn ?? [], shard];
            }

            return response.Timestamp;
        }
        catch (SpansShardsException)
        {
            return await PrewriteSplitAsync(part, deadline).ConfigureAwait(false);
        }
        catch (Exception error)
        {
            // Any error ends the attempt. Only a transient error guarantees that nothing was written.
            if (error is not ShardForgeException { IsTransient: true })
                NoteDoubt();
            _failed.TrySetResult(error);
            return default;
        }
    }

    // The part's shard was split meanwhile.
    private async Task<Timestamp> PrewriteSplitAsync(CommitPart part, Deadline deadline)
    {
        if (!part.TryCut(context.Router.Maps.Current!, out CommitPart[] smaller))
        {
            // The part is still in one shard. Either the router used an older map, or a split moved the fence's keys after an attempt was
            // sent.
            NoteDoubt();
            return await PrewriteAsync(part, deadline).ConfigureAwait(false);
        }

        NoteDoubt();
        Task<Timestamp>[] prewrites = new Task<Timestamp>[smaller.Length];
        for (int i = 0; i < prewrites.Length; i++)
            prewrites[i] = PrewriteAsync(smaller[i], deadline);
        Timestamp commit = default;
        bool hasFailed = false;
        foreach (Timestamp minimum in await Task.WhenAll(prewrites).ConfigureAwait(false))
        {
            commit = Timestamp.Later(commit, minimum);
            hasFailed |= minimum.IsZero;
        }

        return hasFailed ? default : commit;
    }

    private void NoteDoubt()
    {
        lock (_gate)
            _machine.OnDoubt();
    }

    // ---- ending a failed attempt

    private async ValueTask<Timestamp> FailAsync(Exception error, Attempt attempt)
    {
        CommitPhase phase;
        lock (_gate)
            phase = _machine.OnFailed();
        if (phase == CommitPhase.Aborted || !Rules.R21AsksPrimary)
        {
            // Cache the abort, so that reads on this node ignore the transaction's locks at once.
            if (phase == CommitPhase.Aborted)
                context.Known.Add(spec.Id, default, isDurable: true);
            await LeaveToBackgroundAsync(RollBackAsync(attempt, isCertain: phase == CommitPhase.Aborted)).ConfigureAwait(false);
            throw Rethrown(error);
        }

        // Stop the prewrites that are waiting for locks.
        await attempt.Stop.CancelAsync().ConfigureAwait(false);

        // The router must know a batch's unanswered prewrites before the caller can write their keys again (R115).
        if (spec.Start is null)
            await attempt.Prewrites.ConfigureAwait(false);
        DecidedTransaction? decided = null;
        if (!attempt.Caller.IsCancellationRequested)
        {
            TimeSpan left = attempt.Deadline.Remaining + _keptForAsking;
            TimeSpan limit = left < s_askLimitMin ? s_askLimitMin : left < s_askLimit ? left : s_askLimit;
            using Deadline asking = context.StartCall(limit, attempt.Caller);
            decided = await _ending.DecideAsync(default, asking).ConfigureAwait(false);
        }

        phase = NoteAnswer(decided);
        await LeaveToBackgroundAsync(decided is { } known ? FinishAfterAsync(known, attempt) : RollBackAsync(attempt, isCertain: false))
            .ConfigureAwait(false);
        string commit = $"Commit of transaction {spec.Id} over {_plan.Parts.Count} shards";
        return phase switch
        {
            CommitPhase.Committed => decided!.Value.Commit,
            CommitPhase.Unknown when attempt.Caller.IsCancellationRequested => throw new OperationCanceledException(
                "The caller cancelled. The commit was in flight and may still happen.", error, attempt.Caller),
            CommitPhase.Unknown => throw new OutcomeUnknownException(
                $"{commit}, primary {ByteOrder.Show(_plan.Primary)}: {error.Message} Its primary was not reached. "
                + "It may or may not have happened.",
                error)
            {
                Resolver = AskAgainAsync,
            },
            _ when error is OutcomeUnknownException { Refusal: { } conflict } => throw conflict,
            _ => throw (error is OutcomeUnknownException or OperationCanceledException or ObjectDisposedException
                ? new ShardUnavailableException(
                    $"{commit} was rolled back, since a shard did not answer in time: "
                    + $"{error.Message} Nothing was written after all.", error)
                : Rethrown(error)),
        };
    }

    private CommitPhase NoteAnswer(DecidedTransaction? decided)
    {
        lock (_gate)
            return decided is { } known ? _machine.OnDecided(known.IsCommitted) : _machine.OnUnanswered();
    }

    // Asks the primary again, for a caller that was told that the outcome is unknown.
    private async Task<bool> AskAgainAsync(CancellationToken cancellationToken)
    {
        context.ThrowIfDisposed();
        using Deadline deadline = context.StartDeadline(cancellationToken);
        DecidedTransaction? decided = null;
        try
        {
            decided = await _ending.AskPrimaryAsync(default, deadline).ConfigureAwait(false);
        }
        catch (OperationCanceledException error)
        {
            deadline.ThrowUnlessOutOfTime(error);
        }

        if (decided is null)
        {
            throw new ShardUnavailableException(
                $"The primary of transaction {spec.Id}, {ByteOrder.Show(_plan.Primary)}, was not reached. Ask again.");
        }

        return NoteAnswer(decided) == CommitPhase.Committed;
    }

    private static Exception Rethrown(Exception error)
    {
        ExceptionDispatchInfo.Throw(error);
        return error;
    }

    // isCertain means that the transaction can never have all its locks, so reads may ignore them at once. If no prewrite is in doubt, no
    // decision is needed either, and the locks are simply removed.
    private async Task RollBackAsync(Attempt attempt, bool isCertain)
    {
        await Task.Yield();
        if (isCertain)
            _ending.HintAborted();

        // Wait for the prewrites in flight, because a lock must not arrive after its resolution. Only those still waiting after the grace
        // period are cancelled.
        Task grace = Task.Delay(s_prewriteGrace, context.TimeProvider, attempt.Deadline.Token);
        await Task.WhenAny(attempt.Prewrites, grace).ConfigureAwait(false);
        await attempt.Stop.CancelAsync().ConfigureAwait(false);
        await attempt.Prewrites.ConfigureAwait(false);
        attempt.End();
        bool isInDoubt;
        lock (_gate)
            isInDoubt = _machine.IsInDoubt;
        if (!isInDoubt)
        {
            await _ending.FinishAsync(default, isDecided: true, resolvesPrimary: true).ConfigureAwait(false);
            return;
        }

        using Deadline background = context.StartBackground();
        DecidedTransaction? decided = await _ending.DecideAsync(default, background).ConfigureAwait(false);
        if (decided is { } known)
            await _ending.FinishAsync(known.Commit, isDecided: true).ConfigureAwait(false);
        else
            context.Open.Remove(spec.Id);
    }

    private async Task FinishAfterAsync(DecidedTransaction decided, Attempt attempt)
    {
        await attempt.Prewrites.ConfigureAwait(false);
        attempt.End();
        await _ending.FinishAsync(decided.Commit, isDecided: true).ConfigureAwait(false);
    }

    private ValueTask LeaveToBackgroundAsync(Task work)
    {
        Cleanup = work;
        context.Background.Track(work);

        // Backpressure: a caller that commits faster than locks are resolved waits for its own background work.
        return context.HasRoomInBackground ? default : new ValueTask(work);
    }

    /// <summary>The running prewrites of an attempt, with their deadline and cancellation.</summary>
    /// <param name="Prewrites">The minimum commit timestamp of each part. The task never fails.</param>
    /// <param name="Deadline">The deadline of the prewrites and the validation.</param>
    /// <param name="Stop">Cancels the prewrites early.</param>
    /// <param name="Caller">The caller's own token.</param>
    private sealed record Attempt(Task<Timestamp[]> Prewrites, Deadline Deadline, CancellationTokenSource Stop, CancellationToken Caller)
    {
        public void End()
        {
            Deadline.Dispose();
            Stop.Dispose();
        }
    }
}
