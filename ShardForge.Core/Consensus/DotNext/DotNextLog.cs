using System.Buffers;
using System.Diagnostics.CodeAnalysis;
using System.Runtime.CompilerServices;
using DotNext.IO.Log;
using DotNext.Net.Cluster;
using DotNext.Net.Cluster.Consensus.Raft;
using DotNext.Net.Cluster.Consensus.Raft.StateMachine;
using ShardForge.Common;
using ShardForge.Consensus.Elections;
using ShardForge.Consensus.Entries;
using ShardForge.Consensus.NodeLog;
using ShardForge.Consensus.Snapshots;

namespace ShardForge.Consensus.OnDotNext;

/// <summary>Presents a replica's part of the node log to DotNext as its persistent state.</summary>
/// <remarks>
/// A custom log must derive from DotNext's file-based log, because one property setter of <see cref="IPersistentState"/> is internal. The
/// base constructor would create folders, threads and tasks for each group, so instances are created without running a constructor, and
/// every interface member is implemented again. Never use a member of the base class: all its fields are null. A test walks the interface
/// map and fails if one is reachable.
/// <para>The commit index and the waiters come from <c>RaftLog</c>. The commit index is not stored, because the applied index covers
/// it.</para>
/// <para>A full disk (R34) temporarily refuses the writes of an election. DotNext would treat that error as fatal, or leave a new leader
/// without its first entry forever, so writes that nobody else would retry wait here until there is space.</para>
/// <para><see cref="IReplicaLog"/> enforces two rules: a leader's entry is refused unless its term is current, and a follower truncates
/// only where terms conflict. The hard state (term and vote) is durable before any response.</para>
/// <para>Properties may be read on any thread. Changes come under DotNext's transition lock or from its single replication loop.</para>
/// </remarks>
internal sealed class DotNextLog : WriteAheadLog, IPersistentState
{
    private static readonly TimeSpan s_fullDiskRetryDelay = TimeSpan.FromMilliseconds(100);

    // These fields have no initializers, because no constructor runs.
    private RaftLog _raft;
    private IReplicaLog _log;           // the underlying storage
    private IDotNextLogOwner _owner;
    private long _readBytesMax;

    [SuppressMessage("Style", "CS8618", Justification = "Never runs: see the remarks of the class.")]
    private DotNextLog() : base(null!, null!) => throw new NotSupportedException();

    [SuppressMessage("Usage", "CA1816", Justification = "The base's finalizer would dispose fields that were never set.")]
    public static DotNextLog Create(RaftLog log, IDotNextLogOwner owner, long readBytesMax)
    {
        DotNextLog adapter = (DotNextLog)RuntimeHelpers.GetUninitializedObject(typeof(DotNextLog));
        GC.SuppressFinalize(adapter);
        adapter._raft = log;
        adapter._log = log.Stored;
        adapter._owner = owner;
        adapter._readBytesMax = readBytesMax;
        return adapter;
    }

    long IPersistentState.Term => _log.Term.Value;

    int IPersistentState.Version => 0;

    long IAuditTrail.LastEntryIndex => _log.LastIndex.Value;

    long IAuditTrail.LastCommittedEntryIndex => _raft.Committed.Value;

    bool IAuditTrail.IsLogEntryLengthAlwaysPresented => true;

    Task IAuditTrail.InitializeAsync(CancellationToken token) => Task.CompletedTask;     // the node log was recovered before

    bool IPersistentState.IsVotedFor(in ClusterMemberId id)
    {
        ReplicaId votedFor = _log.VotedFor;
        return votedFor.IsNone || votedFor == DotNextMemberId.ToReplica(id);
    }

    async ValueTask<long> IPersistentState.IncrementTermAsync(ClusterMemberId member, CancellationToken token)
    {
        _owner.OnStandsForElection();
        Term term = new(_log.Term.Value + 1);
        await SaveTermAsync(term, DotNextMemberId.ToReplica(member), token).ConfigureAwait(false);
        _owner.OnTermChanged();
        return term.Value;
    }

    async ValueTask IPersistentState.UpdateTermAsync(long term, bool resetLastVote, CancellationToken token)
    {
        await SaveTermAsync(new Term(term), resetLastVote ? default : _log.VotedFor, token).ConfigureAwait(false);
        _owner.OnTermChanged();
    }

    ValueTask IPersistentState.UpdateVotedForAsync(ClusterMemberId member, CancellationToken token) =>
        SaveHardStateAsync(_log.Term, DotNextMemberId.ToReplica(member));

    async ValueTask<long> IAuditTrail<IRaftLogEntry>.AppendAsync<TEntry>(TEntry entry, CancellationToken token)
    {
        // Only a new leader's no-op entry arrives here. The group appends commands and configurations itself.
        Term term = new(entry.Term);
        while (true)
        {
            try
            {
                Invariant.Require(!entry.IsConfiguration && !entry.IsSnapshot);
                if (!_log.TryAppend(term, RaftEntryKind.NoOp, default, out LogIndex index))
                    throw new OperationCanceledException(
                        $"Replica {_log.Replica} is in term {_log.Term} and appends nothing of term {term}.");
                _owner.OnNoOpAppended(term, index);
                return index.Value;
            }
            catch (OverloadedException)
            {
                // The disk is full. This replica won the term, so keep trying; a newer term ends the wait.
                await Task.Delay(s_fullDiskRetryDelay, token).ConfigureAwait(false);
            }
            catch (Exception error) when (IsFatal(error))
            {
                _owner.OnLogFailed(error);
                throw;
            }
        }
    }

    async ValueTask IAuditTrail<IRaftLogEntry>.AppendAsync<TEntry>(
        ILogEntryProducer<TEntry> entries, long startIndex, bool skipCommitted, CancellationToken token)
    {
        int count = checked((int)entries.RemainingCount);
        if (count == 0)
            return;

        ReplicaLogEntry[] batch = ArrayPool<ReplicaLogEntry>.Shared.Rent(count);
        try
        {
            // Enumerate every entry, even those that the log will skip: DotNext uses their terms to decide whether the response counts.
            int at = 0;
            while (await entries.MoveNextAsync().ConfigureAwait(false))
                batch[at++] = entries.Current is DotNextEntry own
                    ? own.Entry
                    : throw new NotSupportedException($"Unexpected log entry type {typeof(TEntry)}.");
            Invariant.Require(at == count);
            await _log.AppendAsync(
                new LogIndex(startIndex), batch.AsMemory(0, count), skipCommitted ? _raft.Committed : default, token).ConfigureAwait(false);
        }
        catch (Exception error) when (IsFatal(error))
        {
            _owner.OnLogFailed(error);
            throw;
        }
        finally
        {
            ArrayPool<ReplicaLogEntry>.Shared.Return(batch, clearArray: true);
        }
    }

    async ValueTask IAuditTrail<IRaftLogEntry>.AppendAsync<TEntry>(TEntry entry, long startIndex, CancellationToken token)
    {
        if (entry is not DotNextSnapshot { Snapshot: { } snapshot })
            throw new NotSupportedException($"Only a snapshot can be appended at a given index, not {typeof(TEntry)}.");
        try
        {
            // This cannot be cancelled: once it has begun, memory and disk must agree on the current generation. The commit index is passed
            // as a callback because pipelined appends may have advanced it since DotNext checked it.
            await _log.ResetToSnapshotAsync(snapshot.Index, snapshot.Term, snapshot.Configuration, snapshot.Generation,
                () => _raft.Committed, CancellationToken.None).ConfigureAwait(false);
        }
        catch (Exception error) when (IsFatal(error))
        {
            _owner.OnLogFailed(error);
            throw;
        }

        _owner.OnSnapshotRecorded(snapshot);
        _raft.Commit(snapshot.Index);
    }

    ValueTask<TResult> IAuditTrail<IRaftLogEntry>.ReadAsync<TResult>(
        ILogEntryConsumer<IRaftLogEntry, TResult> reader, long startIndex, long endIndex, CancellationToken token)
    {
        // An election begins with this call. It runs in tasks that nobody observes, and the finalizer of a failed one needs memory.
        HeapWatch.Look();
        LogIndex start = new(startIndex);
        if (reader.LogEntryMetadataOnly)
            return reader.ReadAsync<DotNextEntry, DotNextTermOnly>(new DotNextTermOnly(_log.TermAt(start) ?? new Term(-1)), null, token);
        if (startIndex > endIndex)
            return reader.ReadAsync<DotNextEntry, DotNextEntryList>(DotNextEntryList.Empty, null, token);

        // DotNext is never given a snapshot, because it would send it inside a round (R241).
        return start <= _log.CompactedIndex
            ? reader.ReadAsync<DotNextEntry, DotNextEntryList>(new(EntryRange.Gone(start, new LogIndex(endIndex))), null, token)
            : ReadEntriesAsync(reader, start, new LogIndex(endIndex), token);
    }

    ValueTask<TResult> IAuditTrail.ReadAsync<TResult>(
        ILogEntryConsumer<ILogEntry, TResult> reader, long startIndex, long endIndex, CancellationToken token) =>
        ((IAuditTrail<IRaftLogEntry>)this).ReadAsync<TResult>(reader, startIndex, endIndex, token);

    /// <summary>
    /// Called at the end of a replication round. This commits nothing, because only <see cref="RaftLeadership"/> advances the commit index.
    /// DotNext takes the median of the first responses, which is correct only if each covers the whole round; otherwise two of five
    /// replicas could commit an entry. The call does wait for the local fsync, so that a leader whose disk hangs does not look alive.
    /// </summary>
    async ValueTask<long> IAuditTrail.CommitAsync(long endIndex, CancellationToken token)
    {
        try
        {
            if (endIndex > _raft.Committed.Value)
                await _log.WaitDurableAsync(new LogIndex(endIndex), token).ConfigureAwait(false);
            return 0;
        }
        catch (Exception error) when (IsFatal(error))
        {
            _owner.OnLogFailed(error);
            throw;
        }
    }

    ValueTask IAuditTrail.WaitForApplyAsync(CancellationToken token) => _raft.Waiters.WaitForNextAsync(token);

    ValueTask IAuditTrail.WaitForApplyAsync(long index, CancellationToken token) =>
        _raft.Waiters.WaitAsync(new LogIndex(index), _log.TermAt(new LogIndex(index)), token);

    private ValueTask<TResult> ReadEntriesAsync<TResult>(
        ILogEntryConsumer<IRaftLogEntry, TResult> reader, LogIndex start, LogIndex end, CancellationToken token) =>
        reader.ReadAsync<DotNextEntry, DotNextEntryList>(new DotNextEntryList(EntryRange.Of(_log, start, end, _readBytesMax)), null, token);

    /// <summary>
    /// Saves term and vote, waiting while the disk is full. This runs under DotNext's lock, but few callers queue for it: requests with a
    /// new term are refused earlier (see <see cref="IReplicaLog.HasRoomForElections"/>).
    /// </summary>
    private async ValueTask SaveTermAsync(Term term, ReplicaId votedFor, CancellationToken token)
    {
        while (true)
        {
            try
            {
                await SaveHardStateAsync(term, votedFor).ConfigureAwait(false);
                return;
            }
            catch (OverloadedException)
            {
                await Task.Delay(s_fullDiskRetryDelay, token).ConfigureAwait(false);
            }
        }
    }

    private async ValueTask SaveHardStateAsync(Term term, ReplicaId votedFor)
    {
        try
        {
            // This cannot be cancelled: the caller's next step depends on what is on disk, and the wait is only one fsync.
            await _log.SetHardStateAsync(term, votedFor, CancellationToken.None).ConfigureAwait(false);
        }
        catch (Exception error) when (IsFatal(error))
        {
            _owner.OnLogFailed(error);
            throw;
        }
    }

    /// <summary>
    /// Whether an error stops the replica. A full disk does not: nothing was written, and the condition is transient (R34).
    /// </summary>
    private static bool IsFatal(Exception error) => error is not (OperationCanceledException or OverloadedException);
}

/// <summary>Callbacks from the log adapter to its group. They run under DotNext's locks and must not block.</summary>
internal interface IDotNextLogOwner
{
    /// <summary>The replica is about to raise its term and vote for itself.</summary>
    void OnStandsForElection();

    void OnTermChanged();

    void OnNoOpAppended(Term term, LogIndex index);

    void OnSnapshotRecorded(RaftSnapshot snapshot);

    void OnLogFailed(Exception error);
}
