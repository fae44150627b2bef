using ShardForge.Consensus;
using ShardForge.Consensus.Snapshots;
using ShardForge.Mvcc;
using ShardForge.Replication.Apply;
using ShardForge.Replication.Copies;
using ShardForge.Replication.Feed;
using ShardForge.Replication.Leaders;
using ShardForge.Replication.Locks;
using ShardForge.Replication.Protocol;
using ShardForge.Replication.Reads;
using ShardForge.Replication.RowLocks;
using ShardForge.Replication.Splits;
using ShardForge.Replication.Staging;
using ShardForge.Replication.Upkeep;
using ShardForge.Replication.Writes;
using ShardForge.Storage;
using ShardForge.Storage.Lsm.Cold;

namespace ShardForge.Replication;

/// <summary>
/// This node's replica of a shard. As the leader, it serves reads from its engine, and evaluates writes and proposes the results to the
/// Raft log. Leader or not, it applies the committed entries.
/// </summary>
/// <remarks>
/// This class only wires up the components and forwards each call to one of them. They are listed in the order of a write:
/// <code>
/// ReplicaCore      shared state and the gate (the replica's lock)      ReplicaPart   the checks that every request passes
/// Leadership       when this replica may serve                         LeaderState   what it keeps in memory while it leads
/// ShardWrites      registration, latches, timestamp and response       LockWaits     retries a request that met a lock
/// WriteEvaluation  checks a write and computes its result              WriteConflicts, CommitSteps (cross-shard commits)
/// Proposals        batches writes into entries for IRaftGroup          DeferredResolutions      defers lock resolutions to share an entry
/// OnePhaseParticipant       this shard's part of a one-phase commit
/// ApplyLoop        applies committed entries and wakes the waiters     EngineStall   waits out a full disk
/// ReplicaSplits, ReplicaSnapshots                                      split or copy the whole state
///
/// reads            PointReads, ScanReads, ReadValidator (serializable transactions), FollowerReads (follower reads)
///                  ReplicaBarrier (read barriers), KeyLeaseGrants (leases on the catalog version)
/// staged writes    StagingSteps, StagedRowLocks, StagedReads, StagedPublisher
/// change feed      ShardFeed
/// upkeep           background removal of old versions, expired values, and the leftovers of splits and transactions
/// </code>
/// <para>Lock order: key latches first, then the gate. A write joins the queues of all its keys at once, so latches cannot deadlock. No
/// other lock is taken under the gate, although the Raft group may hold its own while it reports a leadership change. The tables that have
/// their own lock (pessimistic locks, feeds, vacant ranges) take no other lock under it.</para>
/// <para>Threads: requests come from any thread, and read the engine on that thread. The Raft group applies one call at a time.</para>
/// </remarks>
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
    private readonly DeferredResolutions _lockEnds;
    private readonly LockWaits _lockWaits;
    private readonly PessimisticLocks _pessimisticLocks;
    private readonly RowLockService _rowLocks;
    private readonly StagedReads _stagedReads;
    private readonly LockDrain _lockDrain;
    private readonly TransactionRequestHandler _questions;
    private readonly Proposals _proposals;
    private readonly ApplyLoop _apply;
    private readonly ReplicaSplits _splits;
    private readonly ReplicaSnapshots _snapshots;

    private readonly PointReads _pointReads;
    private readonly ScanReads _scanReads;
    private readonly ReadValidator _validator;
    private readonly FollowerReads _closedReads;
    private readonly KeyLeaseGrants _keyLeases;
    private readonly ShardFeed _feed;

    private readonly HistoryLimitRaise _history;
    private readonly VersionCollector _versions;
    private readonly VacancySurveyor _surveyor;
    private readonly ExpiredDeletes _expired;
    private readonly OperationSweep _operations;
    private readonly RangeErasure _erasure;
    private readonly SplitCleanup _splitRemains;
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
        EngineStall stall = Stall = new(_core);

        _surveyor = new VacancySurveyor(_core, _vacant);
        _pointReads = new PointReads(_core, _locks, hints);
        _scanReads = new ScanReads(_core, _locks, hints, _vacant, _surveyor);
        _validator = new ReadValidator(_core, _locks, hints, _vacant, _changes);
        _closedReads = new FollowerReads(_core, _pointReads, _scanReads);
        _keyLeases = new KeyLeaseGrants(_core, _pointReads);
        TableLeases = new TableLeaseGrants(_core, _locks);
        Barrier = new ReplicaBarrier(_core, hints);
        _feed = new ShardFeed(_core, _locks, _changes);

        _proposals = new Proposals(_core, _changes);
        _leadership = new Leadership(_core, _proposals, _changes);
        _lockEnds = new DeferredResolutions(_core, _locks, hints, _proposals);
        WriteConflicts conflicts = new(_core, _locks, hints);
        CommitSteps steps = new(_core, _locks, _ended, conflicts);
        WriteEvaluation evaluation = new(_core, _locks, _ended, conflicts, steps, _validator);
        WriteRoom room = new(_core, stall, _locks.Staged);
        _writes = new ShardWrites(_core, _locks, evaluation, _lockEnds, _proposals, room, _keyLeases, TableLeases);
        Joint = new OnePhaseParticipant(_core, _writes, evaluation, conflicts, _proposals);
        _pessimisticLocks = new PessimisticLocks(_core, _pointReads);
        _rowLocks = new RowLockService(_core, _pointReads, new StagedRowLocks(_core, _locks.Staged));
        _stagedReads = new StagedReads(_core);
        Publisher = new StagedPublisher(_core, _locks.Staged, ExecuteAsync);
        _locks.Staged.Changed = record =>
        {
            StagedRowLocks.Follow(_core.Leader?.RowLocks, record);
            Publisher.Start();
        };
        _lockDrain = new LockDrain(_core);
        _lockWaits = new LockWaits(_core, _locks, hints, _lockEnds, _pessimisticLocks, ExecuteOnceAsync);
        _history = new HistoryLimitRaise(_core, _locks, _proposals);
        Deleted = new DeletedData(_core);
        _questions = new TransactionRequestHandler(_core, _locks, hints, _closedReads, _history, Deleted);

        _splits = new ReplicaSplits(this, _core, _proposals, _changes, stall);
        _expired = new ExpiredDeletes(_core, expired, ExecuteAsync);
        _apply = new ApplyLoop(_core, _locks, hints, _ended, _changes, _surveyor, _expired, _splits, stall, _proposals, _leadership);
        _splitRemains = new SplitCleanup(_core);
        _snapshots = new ReplicaSnapshots(_core, _locks, _ended, _changes, _vacant, _expired, _splitRemains, _splits, _proposals);
        _versions = new VersionCollector(_core, _vacant.Versions);
        _operations = new OperationSweep(_core, _proposals, _ended);
        _erasure = new RangeErasure(_core, _proposals, _locks.Staged, ExecuteAsync);
        Garbage = new GarbageCompaction(_core, _vacant.Versions, _splitRemains);
        _splitPoint = new SplitPointSearch(_core, Garbage);
    }

    public ShardId Shard => Options.Shard;

    public ReplicaId Replica => Options.Replica;

    public RaftStatus Status => _core.Status;

    public bool IsServing => _core.IsServing;

    /// <summary>This shard's steps of one-phase commits.</summary>
    public OnePhaseParticipant Joint { get; }

    /// <summary>Turns the staged writes of committed transactions into versions.</summary>
    public StagedPublisher Publisher { get; }

    /// <summary>This shard's part of read barriers.</summary>
    public ReplicaBarrier Barrier { get; }

    /// <summary>This shard's part of the leases on tables.</summary>
    public TableLeaseGrants TableLeases { get; }

    /// <summary>Whether the engine is refusing to apply an entry, and why.</summary>
    public EngineStall Stall { get; }

    /// <summary>The number of writes that wait for latches or replication at this leader.</summary>
    public int WritesUnderWay => _core.Leader?.RegisteredCount ?? 0;

    /// <summary>The bytes of the writes that are proposed and not yet applied.</summary>
    public long ProposalBytes => _proposals.ChargedBytes;

    /// <summary>The error that stopped the replica, or null while it is healthy.</summary>
    public Exception? Fault => _core.Fault;

    public Timestamp HistoryLimit => _core.Applied.HistoryLimit;

    public Timestamp ClosedTimestamp => _core.Applied.Closed;

    public LogIndex RecoveredIndex => _core.Applied.Index;

    /// <inheritdoc/>
    public bool MayLag => !_changes.IsActive && !_core.Applied.HasReaders;

    /// <summary>The highest log index whose entry is in the engine.</summary>
    public LogIndex AppliedIndex => _core.Applied.Index;

    /// <summary>Range and epoch as of the applied index.</summary>
    public ShardShape AppliedShape => _core.AppliedShape;

    internal ShardReplicaOptions Options => _core.Options;

    /// <summary>The current generation's engine.</summary>
    internal IStorageEngine Engine => _core.Engine.Current;

    /// <summary>The current generation, with what is known to be wrong with its files.</summary>
    internal EngineHandle Handle => _core.Engine.Handle;

    /// <summary>Opens the current generation, deletes the others, and loads the applied state.</summary>
    /// <exception cref="InvalidDataException">The engine's content is not valid replica data.</exception>
    public static async ValueTask<ShardReplica> OpenAsync(ShardReplicaOptions options, CancellationToken cancellationToken = default)
    {
        EngineHandle engine = await OpenEngineAsync(options, options.Generation, cancellationToken).ConfigureAwait(false);
        return await OpenAsync(options, engine).ConfigureAwait(false);
    }

    /// <summary>
    /// Opens a replica on an engine that is already open. The replica takes ownership of the engine, and closes it if this call fails.
    /// </summary>
    public static async ValueTask<ShardReplica> OpenAsync(ShardReplicaOptions options, EngineHandle engine)
    {
        ShardReplica replica = new(options, engine);
        try
        {
            replica._snapshots.Load(engine.Engine);

            // The log names the current generation. Any other directory is an unfinished snapshot or the state before one (R33).
            replica._core.Engine.Remove(generation => generation != options.Generation);
            return replica;
        }
        catch
        {
            await replica._core.Engine.CloseAsync().ConfigureAwait(false);
            throw;
        }
    }

    /// <summary>Opens a generation's engine, to pass to <see cref="OpenAsync(ShardReplicaOptions, EngineHandle)"/>.</summary>
    public static ValueTask<EngineHandle> OpenEngineAsync(
        ShardReplicaOptions options, long generation, CancellationToken cancellationToken) =>
        EngineGenerations.OpenAsync(options, generation, cancellationToken);

    /// <summary>Attaches the Raft group to propose to. Call this before the group starts to deliver entries.</summary>
    public void Attach(IRaftGroup group)
    {
        _core.Attach(group);
        OnStatusChanged(group.Status);
    }

    /// <summary>Stops the replica, answers all waiting requests and closes the engine. Dispose the Raft group first.</summary>
    public async ValueTask DisposeAsync()
    {
        if (_disposed)
            return;
        _disposed = true;
        await _stopping.CancelAsync().ConfigureAwait(false);
        _proposals.Stop(new ObjectDisposedException($"Shard {Shard} on {Options.NodeId}"));
        await _lockEnds.DisposeAsync().ConfigureAwait(false);
        await _leadership.EndTakeOversAsync().ConfigureAwait(false);
        await Publisher.Running.ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
        await _core.Engine.CloseAsync().ConfigureAwait(false);
        _feed.Close();
        _stopping.Dispose();
    }

    /// <summary>Stops the replica with a fault. From then on it refuses all requests.</summary>
    public void Stop(Exception fault) => _proposals.Stop(fault);

    // ---- requests

    public ValueTask<ShardResponse> ExecuteAsync(ShardCall call, CancellationToken cancellationToken)
    {
        if (call.Request is WriteRequest write && _rowLocks.IsUnknownFor(write))
            return ExecuteAfterRecoveryAsync(call, cancellationToken);

        // If the shard has no lock now, skip the wait wrapper. A lock that appears meanwhile is simply reported to the sender.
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

    /// <summary>Reads a key's newest value if that needs no wait; see <see cref="PointReads"/>.</summary>
    public bool TryGetNow(ReadOnlySpan<byte> key, Epoch epoch, out byte[]? value) => TryGetNow(key, epoch, Timestamp.Max, out value);

    /// <summary>Reads a key at a timestamp if that needs no wait.</summary>
    public bool TryGetNow(ReadOnlySpan<byte> key, Epoch epoch, Timestamp readAt, out byte[]? value) =>
        _pointReads.TryGetNow(key, epoch, readAt, out value);

    /// <summary>Reads a rarely written key through its cached version if that needs no wait.</summary>
    public bool TryGetNow(KnownVersion known, Epoch epoch, Timestamp readAt, out byte[]? value) =>
        _pointReads.TryGetNow(known, epoch, readAt, out value);

    /// <inheritdoc cref="PointReads.TryGetBeside"/>
    public bool TryGetBeside(ReadOnlySpan<byte> key, Epoch epoch, OperationId own, out byte[]? value) =>
        _pointReads.TryGetBeside(key, epoch, own, out value);

    /// <summary>Reads the newest version that this replica has applied. On a follower it may be out of date.</summary>
    /// <remarks>A commit validates only the version's timestamp, so a replica that may have wrong data gives none (R66).</remarks>
    public bool TryPeek(ReadOnlySpan<byte> key, Epoch epoch, out VersionRead version) =>
        _pointReads.TryReadApplied(key, epoch, Timestamp.Max, out version) && Handle.IsSound;

    /// <summary>See <see cref="PointReads.ReadNow"/>.</summary>
    public void ReadNow(ReadBatch batch, Span<int> places, Epoch epoch, Timestamp readAt) =>
        _pointReads.ReadNow(batch, places, epoch, readAt);

    /// <summary>See <see cref="PessimisticLocks.TryLockNow"/>.</summary>
    public ShardResponse? TryLockNow(PessimisticLockRequest request, Epoch epoch) => _pessimisticLocks.TryLockNow(request, epoch);

    /// <summary>Opens a range for a scan if that needs no wait; see <see cref="ScanReads.TryOpen"/>.</summary>
    public bool TryOpenRange(
        in PlacedRange range, Epoch epoch, Timestamp readAt, bool reverse, out RangeReader? reader, bool passesCacheBy = false) =>
        _scanReads.TryOpen(range, epoch, readAt, reverse, passesCacheBy, out reader);

    /// <inheritdoc cref="ScanReads.FindWritesIn"/>
    public Task FindWritesIn(KeyRange range, Timestamp readAt) => _scanReads.FindWritesIn(range, readAt);

    /// <summary>See <see cref="ShardReplicaOptions.HurryDecision"/>.</summary>
    public void HurryDecision(byte[] primary)
    {
        // Reading Changed marks the lock as awaited, so that a decision that arrives later is not deferred either.
        if (_locks.TryGet(primary, out HeldLock? held) && !held.Changed.IsCompleted)
            _lockEnds.Hurry();
    }

    public ShardResponse? ReadClosed(ShardCall read) => _closedReads.Read(read);

    /// <inheritdoc/>
    public ValueTask<ShardResponse?> ReadClosedAsync(ShardCall read, CancellationToken cancellationToken) =>
        !HasColdStorage ? _closedReads.ReadAsync(read, cancellationToken)
            : ColdWaits.RunAsync((Reads: _closedReads, Call: read, Token: cancellationToken),
                static it => it.Reads.ReadAsync(it.Call, it.Token), static response => response is null, cancellationToken);

    public void NoteClosed(ShardResponse promise) => _closedReads.Note(promise);

    private bool HasColdStorage => Options.Resources?.Cold is not null;

    private ValueTask<ShardResponse> ExecuteOnceAsync(ShardCall call, CancellationToken cancellationToken)
    {
        if (!HasColdStorage)
            return DispatchAsync(call, cancellationToken);

        // A feed's catch-up scan starts over after any error, so it gets no first run that may fail.
        Func<(ShardReplica Replica, ShardCall Call, CancellationToken Token), ValueTask<ShardResponse>> run =
            static it => it.Replica.DispatchAsync(it.Call, it.Token);
        return call.Request is ChangesRequest ? ColdWaits.RunOnPoolAsync((this, call, cancellationToken), run, cancellationToken)
            : ColdWaits.RunAsync(
                (this, call, cancellationToken), run, static response => response.Status == ShardStatus.Faulted, cancellationToken);
    }

    private ValueTask<ShardResponse> DispatchAsync(ShardCall call, CancellationToken cancellationToken) => call.Request switch
    {
        GetRequest get => _pointReads.GetAsync(get, call.Epoch, cancellationToken),
        ReadRequest { Staged: not null } own => _stagedReads.AnswerAsync(own, call.Epoch, cancellationToken),
        ScanRequest scan => _scanReads.ScanAsync(scan, call.Epoch, cancellationToken),
        GetManyRequest many => _pointReads.GetManyAsync(many, call.Epoch, cancellationToken),
        WriteRequest write => _writes.WriteAsync(write, call.Epoch, cancellationToken),
        ResumedWrite resumed => _writes.WriteAsync(resumed, call.Epoch, cancellationToken),
        ValidateRequest validate => _validator.ValidateAsync(validate, call.Epoch, cancellationToken),
        TransactionRequest { Question: TransactionRequestKind.Erase } erase => _erasure.AnswerAsync(erase, call.Epoch, cancellationToken),
        TransactionRequest transaction => _questions.AnswerAsync(transaction, call.Epoch, cancellationToken),
        PessimisticLockRequest wanted => _pessimisticLocks.LockAsync(wanted, call.Epoch, cancellationToken),
        RowLockRequest rows => _rowLocks.AnswerAsync(rows, call.Epoch, cancellationToken),
        KeyLeaseRequest lease => _keyLeases.GrantAsync(lease, call.Epoch, cancellationToken),
        WaitRequest wait => new(_pessimisticLocks.AnswerWait(wait)),
        AdmissionRequest admission => _pessimisticLocks.AdmitAsync(admission, cancellationToken),
        PingRequest => _leadership.PingAsync(cancellationToken),
        ChangesRequest changes => _feed.ChangesAsync(changes, call.Epoch, cancellationToken),
        WatchRequest watch => _feed.WatchAsync(watch, call.Epoch, cancellationToken),
    };

    // ---- the log

    public void OnStatusChanged(RaftStatus status) => _leadership.OnStatusChanged(status);

    public ValueTask ApplyAsync(ReadOnlyMemory<CommittedEntry> entries, CancellationToken cancellationToken) =>
        _apply.ApplyAsync(entries, cancellationToken);

    public ValueTask<bool> PrepareLeadershipTransferAsync(bool canWait, CancellationToken cancellationToken) =>
        _lockDrain.RunAsync(canWait, cancellationToken);

    public ValueTask<LogIndex> WriteSnapshotAsync(string directory, CancellationToken cancellationToken) =>
        _snapshots.WriteAsync(directory, cancellationToken);

    public ISnapshotConverter SnapshotConverter => new SnapshotConverter(_core);

    public string GetGenerationDirectory(long generation) => _core.Engine.GetDirectory(generation)
        ?? throw new InvalidOperationException($"Shard {Shard} on {Options.NodeId} lives in memory: it has no directory for a snapshot.");

    public ValueTask InstallSnapshotAsync(long generation, LogIndex index, CancellationToken cancellationToken) =>
        _snapshots.InstallAsync(generation, index, cancellationToken);

    /// <summary>Copies the state into another engine, for replicas without a directory. No entries are applied meanwhile.</summary>
    public ValueTask CopyToAsync(IStorageEngine target, CancellationToken cancellationToken) =>
        _snapshots.CopyToAsync(target, cancellationToken);

    /// <inheritdoc cref="ApplyLoop.ReadAt"/>
    public ReplicaStateReader ReadAt(LogIndex index) => _apply.ReadAt(index);

    /// <summary>Makes all applied entries durable in the engine.</summary>
    public ValueTask FlushAsync(CancellationToken cancellationToken) => _core.Engine.FlushAsync(cancellationToken);

    /// <summary>Makes the applied state durable, and lets the Raft log be truncated up to it (R32).</summary>
    public async ValueTask ReleaseLogAsync(CancellationToken cancellationToken)
    {
        // Read the index before the flush, because entries applied during the flush may not be covered.
        LogIndex covered = AppliedIndex;
        await FlushAsync(cancellationToken).ConfigureAwait(false);
        _core.Group?.ReleaseLog(covered);
    }

    /// <summary>Lets the log be truncated up to an index. The engine is flushed only if its SSTables do not cover that index yet.</summary>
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

    /// <summary>Splits the shard if this replica is the leader. The call is idempotent, also across replicas.</summary>
    /// <returns>True if the split is applied here, and false if it is not or its outcome is unknown.</returns>
    public ValueTask<bool> SplitAsync(SplitSpec split, CancellationToken cancellationToken) => _splits.SplitAsync(split, cancellationToken);

    /// <summary>Adopts a new range and epoch; see <see cref="ReplicaSplits.Reshape"/>.</summary>
    public void Reshape(Epoch epoch, SlotRange slots) => _splits.Reshape(epoch, slots);

    /// <summary>Finds where a split would divide the data, and how much of it is the shard's own.</summary>
    public ValueTask<SplitSurvey> SurveyForSplitAsync(CancellationToken cancellationToken) => _splitPoint.RunAsync(cancellationToken);

    /// <summary>Whether the size includes staged writes. Both halves of a split would keep all of them, and so be no smaller.</summary>
    public bool HasStagedWrites => !_locks.Staged.IsEmpty;

    /// <summary>Whether keys that a split has moved away may still take up space.</summary>
    public bool NeedsCleaning => _splitRemains.NeedsCleaning;

    /// <summary>Removes the keys that a split has moved away. If interrupted, the next call starts over.</summary>
    public ValueTask CleanAsync(CancellationToken cancellationToken) => _splitRemains.CleanAsync(cancellationToken);

    /// <summary>The approximate size in bytes of the shard's own data, once the leftovers of splits are removed.</summary>
    public long SizeEstimate => EstimateSize(EngineStatistics);

    /// <summary>Returns <see cref="SizeEstimate"/> from statistics that the caller has already read.</summary>
    public long EstimateSize(StorageStatistics? statistics) => _splitRemains.EstimateSize(statistics);

    // ---- upkeep

    /// <summary>The engine's statistics, or null if it is closed.</summary>
    public StorageStatistics? EngineStatistics => _core.Engine.GetStatistics();

    /// <summary>The disk space that the replica needs until its log can be freed (R34).</summary>
    /// <remarks>The commit of a prewrite cannot be refused, and writes its values once more, to the log and to the engine.</remarks>
    public long UnflushedBytes => (EngineStatistics?.MemtableBytes ?? 0) + (2 * _locks.Bytes);

    /// <summary>Calls a function that reads the engine, which stays open meanwhile. Returns false if the engine is closed.</summary>
    public bool TryReadEngine(Action<IStorageEngine, ShardShape> read)
    {
        if (!_core.Engine.TryEnter(out EngineHandle? engine))
            return false;
        try
        {
            read(engine.Engine, AppliedShape);
            return true;
        }
        finally
        {
            engine.Exit();
        }
    }

    /// <summary>Whether the engine's compactions drop old versions by themselves.</summary>
    public bool CollectsInCompactions => _core.Engine.CollectsInCompactions;

    /// <summary>Collects old versions, also for a purge.</summary>
    public VersionCollector Versions => _versions;

    /// <summary>Runs a full compaction to drop old versions; see <see cref="VersionCollector.CompactAsync"/>.</summary>
    public ValueTask<bool> CompactAsync(Timestamp reached, CancellationToken cancellationToken) =>
        _versions.CompactAsync(reached, cancellationToken);

    /// <inheritdoc cref="VersionCollector.IsDue"/>
    public bool IsCollectionDue() => _versions.IsDue();

    /// <summary>Deletes some old versions, for engines whose compactions do not; see <see cref="VersionCollector.CollectAsync"/>.</summary>
    public ValueTask<bool> CollectVersionsAsync(int entriesMax, CancellationToken cancellationToken) =>
        _versions.CollectAsync(entriesMax, cancellationToken);

    /// <summary>Compacts the ranges in which every key is deleted.</summary>
    public ValueTask CollectVacantAsync(CancellationToken cancellationToken) => _surveyor.CollectAsync(cancellationToken);

    public GarbageCompaction Garbage { get; }

    public DeletedData Deleted { get; }

    /// <inheritdoc cref="RangeErasure.PurgeAsync"/>
    public ValueTask<bool> PurgeErasedAsync(bool needsSpace, CancellationToken cancellationToken) =>
        _erasure.PurgeAsync(needsSpace, cancellationToken);

    /// <summary>If this replica leads, searches a part of the shard for expired values and deletes them.</summary>
    public ValueTask DeleteExpiredAsync(Func<OperationId> nextId, CancellationToken cancellationToken) =>
        _expired.RunAsync(nextId, cancellationToken);

    /// <summary>Raises the history limit (R28) if this replica leads; see <see cref="HistoryLimitRaise.RunAsync"/>.</summary>
    public ValueTask<bool> RaiseHistoryLimitAsync(Timestamp wanted, CancellationToken cancellationToken) =>
        _history.RunAsync(wanted, held: default, cancellationToken);

    /// <summary>The approximate number of rollback marks and transaction decisions that the shard stores.</summary>
    public long RecordCount => _ended.RecordCount;

    /// <summary>Finds rollback marks and decisions older than the horizon; see <see cref="OperationSweep.FindExpired"/>.</summary>
    public byte[]? FindExpiredOperations(
        Timestamp before, byte[]? after, int entriesMax, List<ExpiredOperation> expired, Timestamp commitsUpTo = default) =>
        _operations.FindExpired(before, after, entriesMax, expired, commitsUpTo);

    /// <summary>Removes rollback marks and decisions, if this replica leads.</summary>
    public ValueTask RemoveOperationsAsync(IReadOnlyList<byte[]> engineKeys, CancellationToken cancellationToken) =>
        _operations.RemoveAsync(engineKeys, cancellationToken);

    /// <summary>Returns the locks that this replica got before a time on the node's monotonic clock, whose owners may be gone.</summary>
    public IReadOnlyList<HeldLock> LocksSeenBefore(long moment) => _locks.SeenBefore(moment);

    /// <summary>If this replica leads, resumes publishing and returns the undecided transactions that have staged writes here.</summary>
    public StagedTransaction[] ReviewStaged()
    {
        if (_locks.Staged.IsEmpty || !IsServing)
            return [];

        Publisher.Start();
        StagedTransaction[] undecided = [.. _locks.Staged.All.ToArray().Where(static each => each.Phase < StagedPhase.Committed)];

        // The locks that stand for staged writes last as long as their record does.
        Array.ForEach(undecided, each => _core.Leader?.RowLocks?.Hear(each.Id));
        return undecided;
    }

    /// <summary>Frees the state of change feeds that have timed out.</summary>
    public void EndSilentWatchers() => _feed.EndSilent();

    // ---- for tests

    /// <summary>The number of pessimistic locks that are held or awaited here.</summary>
    internal int PessimisticLockCount => _core.Leader?.PessimisticLocks.Count ?? 0;

    /// <summary>The number of deferred decisions and lock resolutions that wait to share a log entry.</summary>
    internal int LingeringCount => _lockEnds.Count;

    /// <summary>The records of the transactions that have staged writes here.</summary>
    internal StagedTransaction[] Staged => _locks.Staged.All.ToArray();

    /// <inheritdoc cref="VersionCollector.Passes"/>
    internal long CollectionPasses => _versions.Passes;

    /// <summary>The number of deleted ranges that scans can skip.</summary>
    internal int VacantRangeCount => _vacant.Ranges.Length;

    /// <summary>Whether applied changes are being buffered for a change feed.</summary>
    internal bool IsWatched => _changes.IsActive;

    /// <summary>The memory held for change feeds, in bytes, and the number of catch-up scans.</summary>
    internal (long Bytes, int CatchUps) HeldForFeeds => _feed.Held;

    /// <summary>How often a change feed had to catch up from the engine.</summary>
    internal long CatchUpsBegun => _feed.CatchUpsBegun;
}
