using System.Diagnostics.CodeAnalysis;
using Microsoft.Extensions.Logging;
using ShardForge.Common;

namespace ShardForge.Consensus.NodeLog;

/// <summary>The write-ahead log that all Raft groups of a node share: one sequence of records, written with group commit.</summary>
/// <remarks>
/// A record passes through <see cref="ReplicaLog"/> (state in memory), <see cref="GroupCommit"/> (the queue), <see cref="LogWriter"/> (the
/// log thread) and <see cref="LogBatch"/> (layout) to the disk. <see cref="LogSegmentReader"/> reads entries back. At open,
/// <see cref="LogRecovery"/>, <see cref="RecoveredReplica"/> and <see cref="LogRepair"/> recover the log. <see cref="LogSegmentStore"/> and
/// <see cref="LogSegmentSupply"/> manage the files, and LogTrimmer.cs decides when to free them. The formats are in
/// <see cref="LogFormat"/>, <see cref="LogBody"/> and <see cref="LogEndFile"/>.
/// <para>A waiter succeeds only after the fsync of the batch that holds its record.</para>
/// <para>Any thread may call the log. The log owns the log thread and a thread that prepares and frees segments. The lock order is the
/// replica table, a replica, then the queue. No I/O and no waiter's continuation runs under these locks.</para>
/// </remarks>
[SuppressMessage("Design", "MA0049", Justification = "The entry type of a folder has the folder's name.")]
internal sealed class NodeLog : IAsyncDisposable
{
    /// <summary>The maximum size of a replica's descriptor.</summary>
    public const int DescriptorBytesMax = 64 * 1024;

    private readonly Lock _gate = new();
    private readonly Dictionary<ReplicaId, ReplicaLog> _replicas = [];      // removed ones too, until that is durable
    private readonly HashSet<ReplicaId> _removedBefore = [];
    private readonly GroupCommit _queue = new();
    private readonly LogWriter _writer;
    private readonly string _directory;
    private readonly ILogger _logger;
    private long _cachedBytes;

    private NodeLog(LogSegmentStore store, NodeLogOptions options, LogRecovery recovered)
    {
        _directory = store.Directory;
        _logger = options.Logger;
        System = new ReplicaLog(this, default, default, default);
        foreach (RecoveredReplica replica in recovered.Replicas)
            _replicas.Add(replica.Replica, new ReplicaLog(this, replica));
        foreach ((ReplicaId id, LogSegment segment) in recovered.RemovedIds)
        {
            _removedBefore.Add(id);
            segment.LiveStateCount++;
        }

        _writer = new LogWriter(this, _queue, store, options, recovered);
    }

    /// <summary>
    /// Raised when a replica's old entries keep the log over its budget. The replica should flush its state and call
    /// <see cref="IReplicaLog.Compact"/>. Handlers run on the log thread and must not block.
    /// </summary>
    public event Action<WantedCompaction>? CompactionWanted;

    /// <summary>Raised once, when an error stops the log (R35).</summary>
    public event Action<Exception>? Failed;

    /// <summary>
    /// Raised with the new segment's number when the log rolls; the previous segment is durable. Handlers run on the log thread and must be
    /// quick.
    /// </summary>
    public event Action<long>? SegmentBegan;

    /// <summary>The logs of the replicas that were created and not removed.</summary>
    public IReadOnlyCollection<IReplicaLog> Replicas
    {
        get
        {
            lock (_gate)
                return [.. _replicas.Values.Where(static replica => replica is { IsCreated: true, IsRemoved: false })];
        }
    }

    /// <summary>
    /// The byte position after the last durable batch, counted over the log's whole life. The position never decreases (R38).
    /// </summary>
    public long DurablePosition => _writer.DurablePosition;

    /// <summary>The disk space that the log's segments use, in bytes.</summary>
    public long RetainedBytes => _writer.RetainedBytes;

    /// <summary>The number of fsyncs since the log was opened.</summary>
    public long FlushCount => _writer.FlushCount;

    /// <summary>
    /// Whether commands are admitted (R34). This is false when the disk is full and little more than the reserve is left, which is for
    /// votes, configurations and compaction marks. Appending a command then throws <see cref="OverloadedException"/>.
    /// </summary>
    public bool HasRoom => _writer.RoomBytes > 2 * _writer.CommandReserveBytes;   // turns false before appends are refused

    /// <summary>Whether the application's deletes leave some of the room for commands to drops and timestamps (R34).</summary>
    public bool HasRoomForDeletes => _writer.RoomBytes > _writer.CommandReserveBytes / 4 * 5;

    /// <inheritdoc cref="LogWriter.IsBehind"/>
    public bool IsBehind => _writer.IsBehind;

    /// <summary>The free space that the log needs for what it has accepted, and for a drop after that (R34).</summary>
    public long NeededBytes => _writer.NeededFor(bytes: 0);

    /// <inheritdoc cref="IReplicaLog.HasRoomForElections"/>
    public bool HasRoomForElections => _writer.RoomBytes > _writer.CommandReserveBytes / 2;

    /// <summary>The size limit of records that must share one batch (R57). The limit grows with the segment size.</summary>
    public int AtomicBytesMax => _writer.AtomicBytesMax;

    public Exception? Failure => _queue.Failure;

    public long CachedBytes => Interlocked.Read(ref _cachedBytes);

    /// <summary>A pseudo-replica that owns the records that belong to the node rather than to a replica.</summary>
    public ReplicaLog System { get; }

    /// <summary>Recovers the log in a directory, or creates a new one. Does blocking file I/O.</summary>
    /// <param name="files">The file system, which is in memory for a node without a data directory.</param>
    /// <param name="directory">The log's directory, which is created if necessary.</param>
    /// <param name="options">The options, or null for the defaults.</param>
    /// <exception cref="CorruptionException">Durable data is missing or corrupt. Nothing on disk was changed.</exception>
    /// <exception cref="ConfigurationException">The log has a newer format. Nothing on disk was changed.</exception>
    public static NodeLog Open(IFileSystem files, string directory, NodeLogOptions? options = null)
    {
        options = (options ?? new()).Validated();
        LogSegmentStore store = new(files, directory);
        LogRecovery? recovered = LogRecovery.Read(store, options.CommandFound);
        if (recovered is null && options.MustExist)
            throw new CorruptionException(directory, 0, "the node log is gone.");
        if (recovered is not null && options.MustBeFresh && (recovered.Replicas.Any() || recovered.RemovedIds.Count > 0))
        {
            recovered.Dispose();
            throw new CorruptionException(directory, 0, "the log has replicas, but the node's identity file is gone.");
        }

        if (recovered is null)
        {
            Begin(store, options);
            recovered = LogRecovery.Read(store)!;
        }

        try
        {
            LogRepair.Apply(recovered, store, options.Logger);
            NodeLog log = new(store, options, recovered);
            NodeLogMessages.Recovered(
                options.Logger, directory, log._replicas.Count, recovered.Segments.Count, recovered.End.Offset, recovered.End.Segment);
            log._writer.Start();
            return log;
        }
        catch
        {
            recovered.Dispose();
            throw;
        }
    }

    /// <summary>Whether a replica with this id was ever created here, even if it was removed later (R40).</summary>
    public bool WasCreated(ReplicaId replica)
    {
        lock (_gate)
            return _replicas.ContainsKey(replica) || _removedBefore.Contains(replica);
    }

    /// <summary>
    /// Creates a replica's log with term 1, no vote, generation 1, and the given configuration at index 0. The log is durable when the task
    /// completes. Reusing an id, even a removed one, throws <see cref="InvalidOperationException"/>.
    /// </summary>
    /// <param name="replica">An id that was never used.</param>
    /// <param name="descriptor">Up to 64 KiB that the layer above reads back at the next open, such as the shard id.</param>
    /// <param name="configuration">The encoded members.</param>
    /// <param name="cancellationToken">Stops the wait.</param>
    public ValueTask<IReplicaLog> CreateReplicaAsync(ReplicaId replica, ReadOnlyMemory<byte> descriptor, ReadOnlyMemory<byte> configuration,
        CancellationToken cancellationToken = default) => CreateReplicaAsync(
            replica, descriptor, configuration, default, default, cancellationToken);

    /// <summary>
    /// Like the other overload, but for a replica that starts with data (R40): generation 1 durably holds everything up to
    /// <paramref name="index"/>, and the term is <paramref name="term"/>, without a vote. All of this is one record, so a crash cannot
    /// leave a part of it.
    /// </summary>
    public async ValueTask<IReplicaLog> CreateReplicaAsync(
        ReplicaId replica, ReadOnlyMemory<byte> descriptor, ReadOnlyMemory<byte> configuration, LogIndex index, Term term,
            CancellationToken cancellationToken = default)
    {
        ArgumentOutOfRangeException.ThrowIfGreaterThan(descriptor.Length, DescriptorBytesMax, nameof(descriptor));
        ArgumentOutOfRangeException.ThrowIfZero(replica.Value, nameof(replica));
        ReplicaLog created = new(this, replica, descriptor.ToArray(), configuration.ToArray());
        if (index != default)
            created.BeginWith(index, term);
        ValueTask durable;
        lock (_gate)
        {
            if (_replicas.ContainsKey(replica) || _removedBefore.Contains(replica))
                throw new InvalidOperationException($"Replica {replica} was created here before; an id is never used again.");
            durable = created.CreateAsync(cancellationToken);
            _replicas.Add(replica, created);
        }

        await durable.ConfigureAwait(false);
        return created;
    }

    /// <summary>Returns the descriptor with which the replica was created.</summary>
    public ReadOnlyMemory<byte> GetDescriptor(ReplicaId replica) => Find(replica).Descriptor;

    /// <summary>Removes a replica's log, but remembers its id. The removal is durable when the task completes.</summary>
    public async ValueTask RemoveReplicaAsync(ReplicaId replica, CancellationToken cancellationToken = default)
    {
        await Find(replica).RemoveAsync(cancellationToken).ConfigureAwait(false);
        lock (_gate)
        {
            _replicas.Remove(replica);
            _removedBefore.Add(replica);
        }
    }

    /// <inheritdoc cref="LogWriter.WantShrink"/>
    public void WantShrink() => _writer.WantShrink();

    /// <inheritdoc cref="LogWriter.BeginRenewal"/>
    public long BeginRenewal() => _writer.BeginRenewal();

    /// <summary>Whether no file is left of the segments before a renewal's first. Does blocking file I/O.</summary>
    public bool IsRenewed(IFileSystem files, long first)
    {
        // A segment that had a reader, or whose entries found no room, is looked at again only when the log thread runs.
        _queue.Wake();

        // A listing can miss a file that is renamed meanwhile, but each is renamed only once.
        return !files.ListFiles(_directory).Concat(files.ListFiles(_directory)).Any(path => LogSegmentStore.IsBefore(path, first));
    }

    /// <summary>Closes the log cleanly: writes the queued records and the end file, and waits for the log thread.</summary>
    public async ValueTask DisposeAsync()
    {
        _queue.End(GroupCommitState.Closing);
        await _writer.Ended.ConfigureAwait(false);
        FailWaiters(new ObjectDisposedException(nameof(NodeLog)));
    }

    /// <summary>
    /// Stops the log as if the process were killed. Queued records are not written, and their waiters learn that the outcome is unknown.
    /// </summary>
    public async ValueTask KillAsync()
    {
        _queue.End(GroupCommitState.Killed);
        await _writer.Ended.ConfigureAwait(false);
        IOException killed = new(
            $"The node log in {_directory} was stopped. Writes that were not durable yet may or may not have been stored.");
        _queue.Fail(killed);
        FailWaiters(killed);
    }

    /// <summary>Stops the log after an I/O error, and fails all waiters (R35).</summary>
    public void Fail(Exception error)
    {
        IOException failure = new(
            $"The node log in {_directory} stopped: {error.Message} Writes that were not durable yet may or may not have been stored.",
            error);
        _queue.Fail(failure);
        NodeLogMessages.Stopped(_logger, _directory, error);
        FailWaiters(failure);
        Tell(Failed, failure);
    }

    public void Send(ReadOnlySpan<PendingRecord> records, bool isOwn = false) => _queue.Add(records, isOwn);

    /// <summary>
    /// Throws if a write would use the reserve of a full disk (R34). Commands may use none of the reserve. Votes and similar records may
    /// use all but the last quarter, which is for compaction marks.
    /// </summary>
    public void CheckRoom(bool isForCommands, long bytes)
    {
        long room = _writer.RoomBytes;
        if (room == long.MaxValue)
        {
            if (isForCommands)
                _writer.RequireSpaceFor(bytes);
            return;
        }

        long reserved = _writer.CommandReserveBytes;
        long needed = bytes + LogFormat.BlockBytes + (isForCommands ? reserved : reserved / LogWriter.MarksPart);
        if (room < needed)
            throw new OverloadedException($"The disk of the node log in {_directory} is full: {room:N0} bytes are left, {needed:N0} are "
                + $"needed with the reserve. Nothing was written.")
            { Reason = OverloadReason.DiskFull };
    }

    public void AddCachedBytes(long bytes) => Interlocked.Add(ref _cachedBytes, bytes);

    public void TellSegmentBegan(long number) => Tell(SegmentBegan, number);

    public void WantCompaction(WantedCompaction wanted) => Tell(CompactionWanted, wanted);

    public int ReplicaCount
    {
        get
        {
            lock (_gate)
                return _replicas.Count;
        }
    }

    public ReplicaLog[] AllReplicas()
    {
        lock (_gate)
            return [.. _replicas.Values];
    }

    private static void Begin(LogSegmentStore store, NodeLogOptions options)
    {
        DurableDirectory.Create(store.Files, store.Directory);
        store.Create(new LogSegmentHeader(options.NewLogId ?? Guid.NewGuid(), Number: 1, options.FirstSegmentBytes, StartPosition: 0,
            options.BatchBytesMax)).Dispose();
    }

    // Raises an event. A handler's exception is logged and does not affect the log.
    private void Tell<T>(Action<T>? listeners, T what)
    {
        try
        {
            listeners?.Invoke(what);
        }
        catch (Exception error)
        {
            NodeLogMessages.ListenerFailed(_logger, _directory, error);
        }
    }

    private ReplicaLog Find(ReplicaId replica)
    {
        lock (_gate)
            return _replicas.TryGetValue(replica, out ReplicaLog? found) && !found.IsRemoved
                ? found
                : throw new InvalidOperationException($"There is no replica {replica}.");
    }

    private void FailWaiters(Exception failure)
    {
        List<TaskCompletionSource> waiters = [];
        foreach (ReplicaLog replica in AllReplicas())
            replica.TakeWaiters(waiters);
        foreach (TaskCompletionSource waiter in waiters)
        {
            FullHeap.Fail(waiter, failure);
            _ = waiter.Task.Exception;                                      // observe it, in case the caller was cancelled
        }
    }
}
