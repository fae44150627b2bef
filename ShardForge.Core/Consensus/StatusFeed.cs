using System.Diagnostics.CodeAnalysis;
using ShardForge.Consensus.NodeLog;

namespace ShardForge.Consensus;

/// <summary>Publishes changes of a replica's status (role, term, leader, members) to its state machine, in order.</summary>
/// <remarks>
/// Code that changes any of these calls <see cref="Publish"/>, under any lock except this class's own. The state machine gets each status
/// once, and one at a time.
/// </remarks>
internal sealed class StatusFeed
{
    private readonly RaftGroup _group;
    private readonly IReplicaLog _log;
    private readonly Lock _gate = new();
    private readonly Queue<RaftStatus> _queue = new();      // undelivered; the lock guards this and the following fields
    private RaftStatus _status;
    private bool _isPublishing;
    private TaskCompletionSource _changed = new(TaskCreationOptions.RunContinuationsAsynchronously);
    private ReplicaId _leader;          // the sender of the last accepted message; its term follows
    private Term _leaderTerm;
    private Term _candidateTerm;

    public StatusFeed(RaftGroup group)
    {
        _group = group;
        _log = group.Log.Stored;
        _status = new RaftStatus { Role = RaftRole.Follower, Term = _log.Term, Members = group.Members.View.Members };
    }

    public RaftStatus Status => Volatile.Read(ref _status);

    /// <summary>Whether <paramref name="replica"/> is the remote leader that this replica follows in <paramref name="term"/>.</summary>
    public bool IsLeader(ReplicaId replica, Term term)
    {
        lock (_gate)
            return _leader == replica && _leaderTerm == term;
    }

    /// <summary>
    /// Recomputes the status, and notifies the state machine if it changed. If another thread is already delivering notifications, that
    /// thread delivers this one too.
    /// </summary>
    public void Publish()
    {
        TaskCompletionSource changed;
        bool isPublishing;
        lock (_gate)
        {
            RaftStatus next = ComputeLocked();
            if (next == _status)
                return;
            Volatile.Write(ref _status, next);
            changed = _changed;
            Volatile.Write(ref _changed, new(TaskCreationOptions.RunContinuationsAsynchronously));
            _queue.Enqueue(next);
            isPublishing = _isPublishing;
            _isPublishing = true;
        }

        changed.SetResult();
        if (isPublishing)
            return;
        while (TryTake(out RaftStatus? status))
        {
            RaftLogMessages.StatusChanged(
                _group.Options.Logger, _group.Shard, _group.LocalReplica, status.Role, status.Term, status.Leader);
            try
            {
                _group.StateMachine.OnStatusChanged(status);
            }
            catch (Exception error)
            {
                _group.Stop(error);
            }
        }
    }

    /// <summary>Records the leader from which a message was accepted.</summary>
    public void OnLeaderHeard(ReplicaId leader, Term term)
    {
        lock (_gate)
        {
            if (_leader == leader && _leaderTerm == term)
                return;
            _leader = leader;
            _leaderTerm = term;
        }

        Publish();
    }

    /// <summary>Records that no leader is known.</summary>
    public void OnLeaderLost()
    {
        lock (_gate)
            _leader = default;
        Publish();
    }

    /// <summary>
    /// Records that this replica is about to be a candidate in <paramref name="term"/>. The status shows it once the log has that term.
    /// </summary>
    public void OnBecomingCandidate(Term term)
    {
        lock (_gate)
            _candidateTerm = term;
    }

    /// <summary>Waits until this replica knows <paramref name="leader"/> as the leader.</summary>
    public async Task<bool> WaitForLeaderAsync(ReplicaId leader, CancellationToken cancellationToken)
    {
        while (true)
        {
            // Read the task before the status, so that no change is missed.
            Task changed = Volatile.Read(ref _changed).Task;
            if (Status.Leader == leader)
                return true;
            await changed.WaitAsync(cancellationToken).ConfigureAwait(false);
        }
    }

    private bool TryTake([NotNullWhen(true)] out RaftStatus? status)
    {
        lock (_gate)
        {
            if (_queue.TryDequeue(out status))
                return true;
            _isPublishing = false;
            return false;
        }
    }

    private RaftStatus ComputeLocked()
    {
        Term term = _log.Term;
        IReadOnlyList<RaftMember> members = _group.Members.View.Members;
        if (_group.IsStopped)
            return new RaftStatus { Role = RaftRole.Stopped, Term = term, Members = members, Fault = _group.Fault };
        if (_group.Leader.Current is { } leadership)
            return new RaftStatus { Role = RaftRole.Leader, Term = leadership.Term, Leader = _group.LocalReplica, Members = members };
        ReplicaId? leader = _leaderTerm == term && !_leader.IsNone ? _leader : null;
        return new RaftStatus
        {
            Role = leader is null && _candidateTerm == term ? RaftRole.Candidate : RaftRole.Follower,
            Term = term,
            Leader = leader,
            Members = members,
        };
    }
}
