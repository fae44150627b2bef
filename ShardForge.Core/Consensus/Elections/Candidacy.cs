using System.Buffers.Binary;
using System.Diagnostics;
using ShardForge.Consensus.Messages;
using ShardForge.Consensus.OnDotNext;
using ShardForge.Network;

namespace ShardForge.Consensus.Elections;

/// <summary>Controls when this replica starts an election, and when it must not vote because a leader's lease depends on it.</summary>
/// <remarks>
/// <para>The lease promise. A leader counts its lease (R04) from each follower response, so the follower must not help elect anyone else
/// for that long. DotNext's leader stickiness is not enough, for two reasons. First, DotNext checks for a recent leader <em>before</em> it
/// waits for its lock, and an append may be ahead in the lock's queue, so it could answer a leader and then vote within that lease. Second,
/// its protection time is the election timeout, which is very short during a campaign.</para>
/// <para>So the promise is kept here, and both sides check again after the lock. An accepted append records the promise, then checks for a
/// newer term. A granted vote, also one for the replica itself, raises the term, then checks for a promise. At least one sees the
/// other.</para>
/// <para>The election timer belongs to DotNext, but its timeout is set here and is normally random. A <em>campaign</em> is a period with a
/// short timeout, for the target of a leadership transfer and for the preferred first leader of a new group. After the timer has
/// expired, <see cref="ElectionAdmission"/> may delay the election further.</para>
/// </remarks>
internal sealed class Candidacy(RaftGroup group)
{
    /// <summary>
    /// The interval between the first attempts of a campaign. Later attempts wait a quarter of the campaign's age. Otherwise the vote
    /// requests of many groups could keep a busy machine from opening the replicas that must answer them.
    /// </summary>
    private const int CampaignMilliseconds = 10;

    private readonly long _openedAt = Stopwatch.GetTimestamp();
    private readonly long _leaseTicks = Ticks.Of(group.Options.LeaseDuration);
    private readonly Lock _gate = new();

    /// <summary>The term of the leader that was last answered, and the stopwatch time of the answer. Guarded by the lock.</summary>
    private (Term Term, long At) _promise;

    private long _letGoIn;                      // the last term whose leader announced a leadership transfer
    private int _settledElectionTimeout;        // the timeout to restore after a temporary one, or 0
    private bool _isTimerStale, _hasElectionTimer;
    private ElectionReason _campaignReason;
    private long _campaignSince, _campaignUntil;
    private TimeSpan? _slack;                   // the link slack included in the current election timeout

    /// <summary>Completes when all requested restarts of DotNext's election timer are done.</summary>
    public Task TimerRestarted { get; private set; } = Task.CompletedTask;

    /// <summary>Starts the election timer.</summary>
    /// <param name="isElected">Whether this replica is already the leader.</param>
    public void Start(bool isElected)
    {
        lock (_gate)
        {
            if (group.OpenedAs is { IsNew: true, IsPreferredFirstLeader: true } && !isElected)
                BeginCampaignLocked(ElectionReason.FirstLeader);
            group.Election.Follow();
            _hasElectionTimer = true;
        }
    }

    /// <summary>Picks a new random election timeout on the first call, and whenever the slack for slow links has changed.</summary>
    public void ApplySlack()
    {
        lock (_gate)
        {
            TimeSpan slack = group.Node.LinkSlack;
            if (_slack == slack)
                return;
            bool isLess = _slack > slack;
            _slack = slack;
            (TimeSpan lower, TimeSpan upper) = group.Node.ElectionTimerRange;
            group.Election.SetElectionTimeouts(lower, upper);
            int drawn = group.Node.DrawElectionTimeout(group.LocalReplica);
            if (_settledElectionTimeout == 0)
                group.Election.ElectionTimeoutMilliseconds = drawn;
            else
                _settledElectionTimeout = drawn;
            if (isLess && group.Election.IsFollowing)
                RestartTimerLocked();
            else
                _isTimerStale |= isLess;
        }
    }

    /// <summary>
    /// Whether this replica may vote. After a restart it waits for one lease duration, because its earlier promises are lost (R05).
    /// </summary>
    public bool MayVote() => group.OpenedAs.IsNew || group.Members.View.IsAlone || Stopwatch.GetTimestamp() - _openedAt >= _leaseTicks;

    /// <summary>
    /// Records the lease promise before a leader is answered. The caller must then check that the leader's term is still current.
    /// </summary>
    public void Promise(Term term)
    {
        lock (_gate)
        {
            if (term < _promise.Term || WasTransferred(term))
                return;
            _promise = (term, Stopwatch.GetTimestamp());
            EndCampaignLocked();        // an earlier leader's transfer message may have raced with the append
            if (_isTimerStale)
                RestartTimerLocked();
        }

        group.Admission.End();
    }

    /// <summary>Whether a leader was answered at or after the stopwatch time <paramref name="since"/>.</summary>
    public bool HasHeardLeader(long since)
    {
        lock (_gate)
            return _promise.At >= since;
    }

    /// <summary>
    /// Whether a leader's lease may depend on this replica (R04), or a leader was answered at or after <paramref name="since"/>. If so, the
    /// replica must not vote, even for itself.
    /// </summary>
    public bool HasPromised(long since)
    {
        lock (_gate)
        {
            return _promise.Term.Value > Volatile.Read(ref _letGoIn)
                && (_promise.At >= since || Stopwatch.GetTimestamp() - _promise.At < _leaseTicks);
        }
    }

    /// <summary>Called just before this replica increments its term and votes for itself.</summary>
    public void OnBecomingCandidate()
    {
        lock (_gate)
        {
            // DotNext uses the same field as the time limit of the vote. The first vote request restores it.
            EndCampaignLocked();
            _isTimerStale = false;
            if (group.Node.BusySlack is not { Ticks: > 0 } slack)
                return;
            _settledElectionTimeout = group.Election.ElectionTimeoutMilliseconds;
            group.Election.ElectionTimeoutMilliseconds = _settledElectionTimeout + (int)slack.TotalMilliseconds;
        }
    }

    /// <summary>
    /// Handles a leadership transfer message, in which the leader steps down and names its successor. See <see cref="LeadershipTransfer"/>.
    /// </summary>
    public PeerBuffer OnLeadershipTransfer(RaftHeader header, ReadOnlyMemory<byte> body)
    {
        if (body.Length < 8)
            throw new InvalidDataException($"Invalid leadership transfer message: {body.Length} bytes instead of 8.");
        ReplicaId heir = new(BinaryPrimitives.ReadUInt64LittleEndian(body.Span));
        Term term = group.Log.Stored.Term;
        // Ignore a message from another term or from a non-leader: it would end a lease that is not the sender's (R04).
        if (header.Term == term && group.Feed.IsLeader(header.Sender, term) && MayVote())
        {
            Volatile.Write(ref _letGoIn, term.Value);
            ForgetLeader(term);
            if (heir == group.LocalReplica)
                TakeOver(term);
        }

        return RaftMessage.Answer(RaftMessageKind.TransferLeadership, RaftAnswerCode.Ok, term);
    }

    /// <summary>
    /// Whether the leader of <paramref name="term"/> has transferred its leadership, so that its messages must be ignored.
    /// </summary>
    public bool WasTransferred(Term term) => Volatile.Read(ref _letGoIn) == term.Value;

    /// <summary>
    /// Clears DotNext's record of contact with the leader of <paramref name="term"/>, so that this replica may vote at once.
    /// </summary>
    public void ForgetLeader(Term term)
    {
        if (group.Log.Stored.Term == term)
            group.Election.ForgetLeaderContact();
    }

    /// <summary>Called at the start of each election attempt. During a campaign, lengthens the wait before the next attempt.</summary>
    public ElectionReason OnAsksForVotes()
    {
        lock (_gate)
        {
            if (_campaignUntil == 0)
                return ElectionReason.Timeout;
            if (Stopwatch.GetTimestamp() > _campaignUntil)
            {
                EndCampaignLocked();
                return _campaignReason;
            }

            int tried = (int)Stopwatch.GetElapsedTime(_campaignSince).TotalMilliseconds;
            group.Election.ElectionTimeoutMilliseconds = Math.Clamp(
                tried / 4, CampaignMilliseconds, Math.Max(CampaignMilliseconds, _settledElectionTimeout));
            return _campaignReason;
        }
    }

    /// <summary>
    /// Restores the normal election timeout. Call this before answering a leader, because the timeout is also how long DotNext refuses
    /// votes after hearing a leader.
    /// </summary>
    public void EndCampaign()
    {
        if (Volatile.Read(ref _settledElectionTimeout) == 0)
            return;
        lock (_gate)
            EndCampaignLocked();
    }

    /// <summary>Runs a restart of DotNext's timer on the thread pool, after those that were requested before.</summary>
    public void ChangeTimer(Func<Task> change)
    {
        lock (_gate)
            TimerRestarted = ChangeAsync(TimerRestarted);

        async Task ChangeAsync(Task before)
        {
            await before.ConfigureAwait(false);
            await Task.CompletedTask.ConfigureAwait(ConfigureAwaitOptions.ForceYielding);
            try
            {
                await change().ConfigureAwait(false);
            }
            catch (Exception error) when (error is OperationCanceledException or ObjectDisposedException)
            {
                // The replica is closing.
            }
        }
    }

    /// <summary>Whether DotNext's timer has been started. A restart before that would leave a second timer running forever.</summary>
    public bool HasTimer => Volatile.Read(ref _hasElectionTimer);

    /// <summary>Starts an election now, to succeed the leader of <paramref name="term"/>.</summary>
    private void TakeOver(Term term)
    {
        lock (_gate)
        {
            // A newer leader may have been elected since the transfer message was checked.
            if (_promise.Term > term)
                return;
            BeginCampaignLocked(ElectionReason.LeadershipTransfer);
            ChangeTimer(RestartTimerAsync);
        }
    }

    /// <summary>
    /// Restarts the election timer with the current timeout. DotNext's timer keeps the timeout with which the replica became a follower, so
    /// a temporarily long timeout would otherwise delay failover for as long as it follows.
    /// </summary>
    private void RestartTimerLocked()
    {
        _isTimerStale = false;

        // A leader or candidate has no such timer, and a restart would make it step down.
        ChangeTimer(() => group.Election.IsFollowing ? RestartTimerAsync() : Task.CompletedTask);
    }

    private Task RestartTimerAsync()
    {
        group.Watch.End();
        return HasTimer ? group.Election.RestartTimerAsync(timeout: null, group.Stopping) : Task.CompletedTask;
    }

    /// <summary>Starts a campaign: elections are retried quickly until there is a leader, or for a limited time.</summary>
    private void BeginCampaignLocked(ElectionReason reason)
    {
        if (_settledElectionTimeout == 0)
            _settledElectionTimeout = group.Election.ElectionTimeoutMilliseconds;
        group.Election.ElectionTimeoutMilliseconds = CampaignMilliseconds;
        _campaignReason = reason;
        _campaignSince = Stopwatch.GetTimestamp();
        _campaignUntil = _campaignSince + Ticks.Of(group.Node.ElectionTimeoutMax * 4);
    }

    private void EndCampaignLocked()
    {
        if (_settledElectionTimeout == 0)
            return;
        group.Election.ElectionTimeoutMilliseconds = _settledElectionTimeout;
        _settledElectionTimeout = 0;
        _campaignUntil = 0;
    }
}
