using ShardForge.Consensus;
using ShardForge.Mvcc;
using ShardForge.Replication.Feed;
using ShardForge.Replication.Reads;
using ShardForge.Replication.RowLocks;
using ShardForge.Replication.Upkeep;
using ShardForge.Replication.Writes;
using ShardForge.Storage;

namespace ShardForge.Replication;

/// <summary>
/// A shard's replica on this node. While it leads, it answers requests: reads from its engine, writes by proposing what they come to as an
/// entry of the Raft log. Leading or not, it applies what is committed.
/// </summary>
/// <remarks>
/// This class wires the parts, each with its own state, and hands every call to one of them. In the order of a write:
/// <code>
/// ReplicaCore      who leads, which range is served, the gate          ReplicaPart   what every request passes first
/// Leadership       terms: when this replica may serve                  LeaderState   what it keeps while it leads
/// ShardWrites      registration and latches, a timestamp, the answer   LockWaits     tries again what met a lock
/// WriteEvaluation  may it be done, and what does it write?             WriteConflicts, CommitSteps (commits over shards)
/// Proposals        many writes, one entry → IRaftGroup                 LockEnds      what may wait for an entry to share
/// JointParts       one entry each in several shards, in one flush
/// ApplyLoop        committed entries → the engine → whoever waits      EngineStall   a full disk
/// ReplicaSplits, ReplicaSnapshots                                        the state as a whole: half of it, a copy of it
///
/// Reads/           PointReads, ScanReads, ReadValidator (serializable transactions), ClosedReads (without the leader)
/// Feed/            ShardFeed: what was written, to whoever follows
/// Upkeep/          what nobody waits for: old versions, expired values, what splits and transactions left behind
/// </code>
/// Order of locks: latches of keys, then the gate. A write is put into the queues of all its keys at once, so latches are not waited for in
/// a circle. Under the gate no other lock is taken; the group may hold its own while it tells of a change of leadership. The tables with a
/// lock of their own (pessimistic locks, feeds, vacant ranges) take nothing under it.
/// <para>Threads: requests come from any; the group applies one call at a time. Engine reads run on the caller's thread.</para></remarks>
internal sealed class ShardReplica : IShardReplica, IRaftStateMachine, IAsyncDisposable
{
    private readonly CancellationTokenSource _stopping = new();
    private readonly ReplicaCore _core;
    private readonly ReplicaLocks _locks;
    private readonly EndedOperations _ended = new();
    private readonly ChangeBuffer _changes;
    private readonly VacantRanges _vacant;

    private readonly Leadership _leadership;
    private readonly ShardWrites _writes;
    private readonly LockEnds _lockEnds;
    private readonly LockWaits _lockWaits;
    private readonly PessimisticLocks _pessimisticLocks;
    private readonly RowLockService _rowLocks;
    private readonly LockDrain _lockDrain;
    private readonly TransactionQuestions _questions;
    private readonly Proposals _proposals;
    private readonly ApplyLoop _apply;
    private readonly ReplicaSplits _splits;
    private readonly ReplicaSnapshots _snapshots;

    private readonly PointReads _pointReads;
    private readonly ScanReads _scanReads;
    private readonly ReadValidator _validator;
    private readonly ClosedReads _closedReads;
    private readonly ShardFeed _feed;

    private readonly HistoryLimitRaise _history;
    private readonly VersionCollector _versions;
    private readonly VacancySurveyor _surveyor;
    private readonly ExpiredDeletes _expired;
    private readonly OperationSweep _operations;
    private readonly SplitRemains _splitRemains;
    private readonly SplitPointSearch _splitPoint;
    private bool _disposed;

    private ShardReplica(ShardReplicaOptions options, EngineHandle engine)
    {
        _core = new ReplicaCore(options, engine, _stopping.Token);
        _locks = new ReplicaLocks(options.TimeProvider, _core.Continuations);
        _changes = new ChangeBuffer(options.Limits.FeedBufferBytesMax, options.TimeProvider, _core.Continuations);
        ExpiredValues expired = new();
        _vacant = new VacantRanges(expired);
        CommitHints hints = new(_core, _locks);
        EngineStall stall = new(_core);

        _surveyor = new VacancySurveyor(_core, _vacant);
        _pointReads = new PointReads(_core, _locks, hints);
        _scanReads = new ScanReads(_core, _locks, hints, _vacant, _surveyor);
        _validator = new ReadValidator(_core, _locks, hints, _vacant, _changes);
        _closedReads = new ClosedReads(_core, _pointReads, _scanReads);
        _feed = new ShardFeed(_core, _locks, _changes);

        _proposals = new Proposals(_core, _changes);
        _leadership = new Leadership(_core, _proposals, _changes);
        _lockEnds = new LockEnds(_core, _locks, hints, _proposals);
        WriteConflicts conflicts = new(_core, _locks, hints);
        CommitSteps steps = new(_core, _locks, _ended, conflicts);
        WriteEvaluation evaluation = new(_core, _locks, _ended, conflicts, steps, _validator);
        _writes = new ShardWrites(_core, _locks, evaluation, _lockEnds, _proposals, stall);
        Joint = new JointParts(_core, _writes, evaluation, conflicts, _proposals);
        _pessimisticLocks = new PessimisticLocks(_core, _pointReads);
        _rowLocks = new RowLockService(_core, _pointReads);
        _lockDrain = new LockDrain(_core);
        _lockWaits = new LockWaits(_core, _locks, hints, _lockEnds, _pessimisticLocks, ExecuteOnceAsync);
        _history = new HistoryLimitRaise(_core, _locks, _proposals);
        _questions = new TransactionQuestions(_core, _locks, hints, _closedReads, _history);

        _splits = new ReplicaSplits(this, _core, _proposals, _changes, stall);
        _expired = new ExpiredDeletes(_core, expired, ExecuteAsync);
        _apply = new ApplyLoop(_core, _locks, hints, _ended, _changes, _surveyor, _expired, _splits, stall, _proposals, _leadership);
        _splitRemains = new SplitRemains(_core);
        _snapshots = new ReplicaSnapshots(_core, _locks, _ended, _changes, _vacant, _expired, _splitRemains, _splits, _proposals);
        _versions = new VersionCollector(_core);
        _operations = new OperationSweep(_core, _proposals);
        _splitPoint = new SplitPointSearch(_core);
    }

    public ShardId Shard => Options.Shard;

    public ReplicaId Replica => Options.Replica;

    public RaftStatus Status => _core.Status;

    public bool IsServing => _core.IsServing;

    /// <summary>Its steps of commits that are made in several shards at once.</summary>
    public JointParts Joint { get; }

    /// <summary>Writes that wait for their turn or for consensus, while the replica leads.</summary>
    public int WritesUnderWay => _core.Leader?.RegisteredCount ?? 0;

    /// <summary>Why the replica stopped serving; null while it is well.</summary>
    public Exception? Fault => _core.Fault;

    public Timestamp HistoryLimit => _core.Applied.HistoryLimit;

    public Timestamp ClosedTimestamp => _core.Applied.Closed;

    public LogIndex RecoveredIndex => _core.Applied.Index;

    /// <summary>Highest index whose entry is in the engine.</summary>
    public LogIndex AppliedIndex => _core.Applied.Index;

    /// <summary>Range and epoch as of the applied index.</summary>
    public ShardShape AppliedShape => _core.AppliedShape;

    internal ShardReplicaOptions Options => _core.Options;

    /// <summary>The present generation's engine.</summary>
    internal IStorageEngine Engine => _core.Engine.Present;

    /// <summary>Opens the generation that counts, removes the others, and reads how far it was applied.</summary>
    /// <exception cref="InvalidDataException">The engine's content is not what a replica writes.</exception>
    public static async ValueTask<ShardReplica> OpenAsync(ShardReplicaOptions options, CancellationToken cancellationToken = default)
    {
        EngineHandle engine = await OpenEngineAsync(options, options.Generation, cancellationToken).ConfigureAwait(false);
        return await OpenAsync(options, engine).ConfigureAwait(false);
    }

    /// <summary>The same over an engine that is open already. Taken over: closed with the replica, also if this fails.</summary>
    public static async ValueTask<ShardReplica> OpenAsync(ShardReplicaOptions options, EngineHandle engine)
    {
        ShardReplica replica = new(options, engine);
        try
        {
            replica._snapshots.Load(engine.Engine);

            // R33: the log says which one counts; whatever else lies there is an unfinished snapshot or the state before one.
            replica._core.Engine.Remove(generation => generation != options.Generation);
            return replica;
        }
        catch
        {
            await replica._core.Engine.CloseAsync().ConfigureAwait(false);
            throw;
        }
    }

    /// <summary>
    /// Opens the engine of a generation; <see cref="OpenAsync(ShardReplicaOptions, EngineHandle)"/> makes a replica of it.
    /// </summary>
    public static ValueTask<EngineHandle> OpenEngineAsync(
        ShardReplicaOptions options, long generation, CancellationToken cancellationToken) =>
        EngineGenerations.OpenAsync(options, generation, cancellationToken);

    /// <summary>Gives it the group that it proposes to; call it before the group starts to feed.</summary>
    public void Attach(IRaftGroup group)
    {
        _core.Attach(group);
        OnStatusChanged(group.Status);
    }

    /// <summary>Ends the replica: whoever waits gets an answer, the engine is closed. Dispose the group first.</summary>
    public async ValueTask DisposeAsync()
    {
        if (_disposed)
            return;
        _disposed = true;
        await _stopping.CancelAsync().ConfigureAwait(false);
        _proposals.Stop(new ObjectDisposedException($"Shard {Shard} on {Options.NodeId}"));
        await _lockEnds.DisposeAsync().ConfigureAwait(false);
        await _leadership.EndTakeOversAsync().ConfigureAwait(false);
        await _core.Engine.CloseAsync().ConfigureAwait(false);
        _stopping.Dispose();
    }

    // ---- requests

    public ValueTask<ShardResponse> ExecuteAsync(ShardCall call, CancellationToken cancellationToken)
    {
        if (call.Request is WriteRequest write && _rowLocks.IsUnknownFor(write))
            return ExecuteAfterRecoveryAsync(call, cancellationToken);

        // Looked at before the request begins: without a lock there is nothing to wait for. One that comes meanwhile is answered to the
        // sender.
        bool mayMeetLock = LockWaits.Concerns(call.Request)
            && (!_locks.IsEmpty || (call.Request is WriteRequest && _core.Leader is { PessimisticLocks.IsEmpty: false }));
        ValueTask<ShardResponse> first = ExecuteOnceAsync(call, cancellationToken);
        return mayMeetLock ? _lockWaits.WaitAsync(first, call, cancellationToken) : first;
    }

    private async ValueTask<ShardResponse> ExecuteAfterRecoveryAsync(ShardCall call, CancellationToken cancellationToken) =>
        await _rowLocks.PrepareWriteAsync(cancellationToken).ConfigureAwait(false)
        ?? await ExecuteAsync(call, cancellationToken).ConfigureAwait(false);

    /// <summary>Whether a write can be checked against the row locks without a wait.</summary>
    public bool KnowsRowLocksFor(WriteRequest write) => !_rowLocks.IsUnknownFor(write);

    /// <summary>A plain get, where nothing has to be waited for: see <see cref="PointReads"/>.</summary>
    public bool TryGetNow(ReadOnlySpan<byte> key, Epoch epoch, out byte[]? value) => TryGetNow(key, epoch, Timestamp.Max, out value);

    /// <summary>The same as of a timestamp.</summary>
    public bool TryGetNow(ReadOnlySpan<byte> key, Epoch epoch, Timestamp readAt, out byte[]? value) =>
        _pointReads.TryGetNow(key, epoch, readAt, out value);

    /// <summary>The same of a key that is seldom written.</summary>
    public bool TryGetNow(KnownVersion known, Epoch epoch, Timestamp readAt, out byte[]? value) =>
        _pointReads.TryGetNow(known, epoch, readAt, out value);

    /// <summary>See <see cref="PointReads.ReadNow"/>.</summary>
    public void ReadNow(ReadBatch batch, Span<int> places, Epoch epoch, Timestamp readAt) =>
        _pointReads.ReadNow(batch, places, epoch, readAt);

    /// <summary>See <see cref="PessimisticLocks.TryLockNow"/>.</summary>
    public ShardResponse? TryLockNow(PessimisticLockRequest request, Epoch epoch) => _pessimisticLocks.TryLockNow(request, epoch);

    /// <summary>A scan, where nothing has to be waited for: see <see cref="ScanReads.TryOpen"/>.</summary>
    public bool TryOpenRange(in PlacedRange range, Epoch epoch, Timestamp readAt, bool reverse, out RangeReader? reader) =>
        _scanReads.TryOpen(range, epoch, readAt, reverse, out reader);

    /// <summary>See <see cref="ShardReplicaOptions.HurryDecision"/>.</summary>
    public void HurryDecision(byte[] primary)
    {
        // A decision that has not come yet finds its lock awaited.
        if (_locks.TryGet(primary, out HeldLock? held) && !held.Changed.IsCompleted)
            _lockEnds.Hurry();
    }

    public ShardResponse? ReadClosed(ShardCall read) => _closedReads.Read(read);

    public void NoteClosed(ShardResponse promise) => _closedReads.Note(promise);

    private ValueTask<ShardResponse> ExecuteOnceAsync(ShardCall call, CancellationToken cancellationToken) => call.Request switch
    {
        GetRequest get => _pointReads.GetAsync(get, call.Epoch, cancellationToken),
        ScanRequest scan => _scanReads.ScanAsync(scan, call.Epoch, cancellationToken),
        GetManyRequest many => _pointReads.GetManyAsync(many, call.Epoch, cancellationToken),
        WriteRequest write => _writes.WriteAsync(write, call.Epoch, cancellationToken),
        ValidateRequest validate => _validator.ValidateAsync(validate, call.Epoch, cancellationToken),
        TransactionRequest transaction => _questions.AnswerAsync(transaction, call.Epoch, cancellationToken),
        PessimisticLockRequest wanted => _pessimisticLocks.LockAsync(wanted, call.Epoch, cancellationToken),
        RowLockRequest rows => _rowLocks.AnswerAsync(rows, call.Epoch, cancellationToken),
        WaitRequest wait => new(_pessimisticLocks.AnswerWait(wait)),
        AdmissionRequest admission => _pessimisticLocks.AdmitAsync(admission, cancellationToken),
        PingRequest => _leadership.PingAsync(cancellationToken),
        ChangesRequest changes => _feed.ChangesAsync(changes, call.Epoch, cancellationToken),
        WatchRequest watch => _feed.WatchAsync(watch, call.Epoch, cancellationToken),
        _ => throw new ArgumentException($"A request of type {call.Request.GetType().Name} is none that a shard knows.", nameof(call)),
    };

    // ---- the log

    public void OnStatusChanged(RaftStatus status) => _leadership.OnStatusChanged(status);

    public ValueTask ApplyAsync(ReadOnlyMemory<CommittedEntry> entries, CancellationToken cancellationToken) =>
        _apply.ApplyAsync(entries, cancellationToken);

    public ValueTask<bool> PrepareHandOverAsync(bool canWait, CancellationToken cancellationToken) =>
        _lockDrain.RunAsync(canWait, cancellationToken);

    public ValueTask<LogIndex> WriteSnapshotAsync(string directory, CancellationToken cancellationToken) =>
        _snapshots.WriteAsync(directory, cancellationToken);

    public string GetGenerationDirectory(long generation) => _core.Engine.GetDirectory(generation)
        ?? throw new InvalidOperationException($"Shard {Shard} on {Options.NodeId} lives in memory: it has no directory for a snapshot.");

    public ValueTask InstallSnapshotAsync(long generation, LogIndex index, CancellationToken cancellationToken) =>
        _snapshots.InstallAsync(generation, index, cancellationToken);

    /// <summary>Copies the state into another engine, for one that has no place for files. Nothing is applied meanwhile.</summary>
    public ValueTask CopyToAsync(IStorageEngine target, CancellationToken cancellationToken) =>
        _snapshots.CopyToAsync(target, cancellationToken);

    /// <summary>Makes what is applied durable.</summary>
    public ValueTask FlushAsync(CancellationToken cancellationToken) => _core.Engine.FlushAsync(cancellationToken);

    /// <summary>Makes the applied state durable and lets go of the log before it (R32).</summary>
    public async ValueTask ReleaseLogAsync(CancellationToken cancellationToken)
    {
        // Taken before the flush began: what is applied meanwhile may miss it.
        LogIndex covered = AppliedIndex;
        await FlushAsync(cancellationToken).ConfigureAwait(false);
        _core.Group?.ReleaseLog(covered);
    }

    /// <summary>The same for the log up to an index. Where the engine has that on disk already, no table is written for it.</summary>
    public async ValueTask ReleaseLogAsync(LogIndex upTo, CancellationToken cancellationToken)
    {
        LogIndex flushed = upTo > AppliedIndex ? default
            : await _core.Engine.ReadFlushedIndexAsync(cancellationToken).ConfigureAwait(false);
        if (flushed < upTo)
            await ReleaseLogAsync(cancellationToken).ConfigureAwait(false);
        else
            _core.Group?.ReleaseLog(flushed);
    }

    // ---- splits

    /// <summary>Splits the shard, if this replica leads; may be asked again, here and elsewhere.</summary>
    /// <returns>True: the split is applied here. False: it is not, or that is not known.</returns>
    public ValueTask<bool> SplitAsync(SplitSpec split, CancellationToken cancellationToken) => _splits.SplitAsync(split, cancellationToken);

    /// <summary>The shard's range or epoch has changed: see <see cref="ReplicaSplits.Reshape"/>.</summary>
    public void Reshape(Epoch epoch, SlotRange slots) => _splits.Reshape(epoch, slots);

    /// <summary>The first slot of the upper half; null: no cut makes two halves.</summary>
    public ValueTask<Slot?> FindSplitPointAsync(CancellationToken cancellationToken) => _splitPoint.RunAsync(cancellationToken);

    /// <summary>Keys of other shards may still take room.</summary>
    public bool NeedsCleaning => _splitRemains.NeedsCleaning;

    /// <summary>Drops keys of other shards. May be stopped anywhere, and begins anew then.</summary>
    public ValueTask CleanAsync(CancellationToken cancellationToken) => _splitRemains.CleanAsync(cancellationToken);

    /// <summary>About how many bytes the shard's own keys have, once nothing else is there.</summary>
    public long SizeEstimate => _splitRemains.SizeEstimate;

    // ---- upkeep

    /// <summary>Of its engine; null: it is closed.</summary>
    public StorageStatistics? EngineStatistics => _core.Engine.GetStatistics();

    /// <summary>Whether the engine's compactions drop old versions by themselves.</summary>
    public bool CollectsInCompactions => _core.Engine.CollectsInCompactions;

    /// <summary>Has the engine merge all it has, where its compactions drop old versions: see <see cref="VersionCollector.CompactAsync"/>.</summary>
    public ValueTask<bool> CompactAsync(Timestamp reached, CancellationToken cancellationToken) =>
        _versions.CompactAsync(reached, cancellationToken);

    /// <summary>Drops a part of the old versions, where compactions do not: see <see cref="VersionCollector.CollectAsync"/>.</summary>
    public ValueTask CollectVersionsAsync(int entriesMax, CancellationToken cancellationToken) =>
        _versions.CollectAsync(entriesMax, cancellationToken);

    /// <summary>Has the engine merge ranges in which everything was deleted.</summary>
    public ValueTask CollectVacantAsync(CancellationToken cancellationToken) => _surveyor.CollectAsync(cancellationToken);

    /// <summary>Looks for expired values in a part of the shard, if this replica leads it, and deletes them.</summary>
    public ValueTask DeleteExpiredAsync(Func<OperationId> nextId, CancellationToken cancellationToken) =>
        _expired.RunAsync(nextId, cancellationToken);

    /// <summary>Raises the limit of history (R28), if this replica leads: see <see cref="HistoryLimitRaise.RunAsync"/>.</summary>
    public ValueTask<bool> RaiseHistoryLimitAsync(Timestamp wanted, CancellationToken cancellationToken) =>
        _history.RunAsync(wanted, held: default, cancellationToken);

    /// <summary>Marks and decisions that the shard keeps.</summary>
    public long RecordCount => _ended.RecordCount;

    /// <summary>Looks for marks and decisions whose horizon has passed: see <see cref="OperationSweep.FindExpired"/>.</summary>
    public byte[]? FindExpiredOperations(Timestamp before, byte[]? after, int entriesMax, List<ExpiredOperation> expired) =>
        _operations.FindExpired(before, after, entriesMax, expired);

    /// <summary>Removes such records, if this replica leads.</summary>
    public ValueTask RemoveOperationsAsync(IReadOnlyList<byte[]> engineKeys, CancellationToken cancellationToken) =>
        _operations.RemoveAsync(engineKeys, cancellationToken);

    /// <summary>The locks that were here before a moment of the node's clock: their owners may be gone.</summary>
    public IReadOnlyList<HeldLock> LocksSeenBefore(long moment) => _locks.SeenBefore(moment);

    /// <summary>Lets go of what is kept for feeds that ended without a word.</summary>
    public void EndSilentWatchers() => _feed.EndSilent();

    // ---- what tests look at

    /// <summary>Pessimistic locks that are held or waited for here.</summary>
    internal int PessimisticLockCount => _core.Leader?.PessimisticLocks.Count ?? 0;

    /// <summary>Ends of committed transactions' locks that wait for an entry to share.</summary>
    internal int LingeringCount => _lockEnds.Count;

    /// <summary>Ranges that scans step over at once.</summary>
    internal int VacantRangeCount => _vacant.Ranges.Length;

    /// <summary>Whether applied changes are kept for somebody.</summary>
    internal bool IsWatched => _changes.IsActive;

    /// <summary>Memory held for feeds, in bytes, and catch-ups under way.</summary>
    internal (long Bytes, int CatchUps) HeldForFeeds => _feed.Held;

    /// <summary>How often a feed had to read the engine.</summary>
    internal long CatchUpsBegun => _feed.CatchUpsBegun;
}
