using System.Diagnostics;
using System.Diagnostics.CodeAnalysis;
using ShardForge.Common;
using ShardForge.Consensus;
using ShardForge.Metadata.Group;
using ShardForge.Metadata.History;
using ShardForge.Metadata.Timestamps;
using ShardForge.Replication.Locks;

namespace ShardForge.Metadata.Messages;

/// <summary>
/// Routes commands and timestamp requests to the metadata group's leader: the local replica if it leads, or another node.
/// </summary>
/// <remarks>
/// Targets are tried in this order: the relay, for 3 seconds; the leader known to the local replica; the leader named by the last response;
/// then each member in turn. A node that did not answer is skipped once. A <em>relay</em> is a member that forwarded a request to a leader
/// that this node cannot reach, as happens in an asymmetric network partition.
/// <para>The class is thread-safe. Nothing is completed or awaited under the lock.</para>
/// </remarks>
[SuppressMessage(
    "Design", "CA1001", Justification = "The source has no timer and no wait handle; late callers may still look at its token.")]
internal sealed class MetadataClient(MetadataOptions options, KnownClusterState known, ForwardedSnapshots forwarded) : ITimestampSender
{
    /// <summary>The timeout of one attempt, after which the next node is tried.</summary>
    public static readonly TimeSpan AttemptTimeout = TimeSpan.FromMilliseconds(750);

    /// <summary>The delays between attempts to reach the leader.</summary>
    public static readonly Backoff Backoff = new(TimeSpan.FromMilliseconds(10), TimeSpan.FromMilliseconds(250));

    private static readonly TimeSpan s_relayTime = TimeSpan.FromSeconds(3);

    private readonly Lock _gate = new();
    private MetadataReplica? _replica;          // read without the lock

    /// <summary>Completed and replaced when the local replica starts or stops serving, or learns of a new leader.</summary>
    private TaskCompletionSource _leaderNews = new(TaskCreationOptions.RunContinuationsAsynchronously);

    /// <summary>Cancelled and replaced when the local replica learns of a new leader.</summary>
    private CancellationTokenSource _leadership = new();
    private string? _lastLeader;

    private string? _leaderHint, _avoided, _relay, _reportedLeader;
    private long _relaySince;
    private int _rotation;
    private volatile bool _givesTimestamps;
    private LockLeases _leases = LockLeases.None;

    public LockLeases Leases => Volatile.Read(ref _leases);

    public TimeSpan Rest { get; private set; }

    /// <summary>The node that leads the metadata group as far as this node knows, or null.</summary>
    public string? LeaderNode => Replica is { } replica ? replica.LeaderNode : Volatile.Read(ref _leaderHint);

    /// <summary>This node's replica of the metadata group, or null if it has none.</summary>
    public MetadataReplica? Replica
    {
        get => Volatile.Read(ref _replica);
        set => Volatile.Write(ref _replica, value);
    }

    /// <summary>Has the metadata group apply a command, retrying until the token is cancelled. Commands are idempotent.</summary>
    public async ValueTask<MetadataOutcome> ProposeAsync(MetadataCommand command, CancellationToken cancellationToken) =>
        (await ProposeCountingAsync(command, cancellationToken).ConfigureAwait(false)).Outcome;

    /// <summary>Like <see cref="ProposeAsync"/>, but counts the attempts. Each one before the last may have been applied too.</summary>
    public async ValueTask<(MetadataOutcome Outcome, int Attempts)> ProposeCountingAsync(
        MetadataCommand command, CancellationToken cancellationToken)
    {
        for (int failures = 1; ; failures++)
        {
            cancellationToken.ThrowIfCancellationRequested();
            if (await TryProposeAsync(command, cancellationToken).ConfigureAwait(false) is { } outcome)
                return (outcome, failures);
            await PauseAsync(Backoff.After(failures), cancellationToken).ConfigureAwait(false);
        }
    }

    public async Task PauseAsync(TimeSpan pause, CancellationToken cancellationToken)
    {
        Task news = LeaderNews();
        using CancellationTokenSource end = CancellationTokenSource.CreateLinkedTokenSource(cancellationToken);
        Task delay = Task.Delay(pause, end.Token);
        await Task.WhenAny(delay, news).ConfigureAwait(false);
        await end.CancelAsync().ConfigureAwait(false);
        cancellationToken.ThrowIfCancellationRequested();
    }

    /// <summary>Ends the time in which the node waits for its feature level, and so begins no transaction (R195).</summary>
    public void AllowTimestamps() => _givesTimestamps = true;

    public bool TryNext(out Timestamp timestamp)
    {
        timestamp = default;
        if (!_givesTimestamps || Replica is not { } replica || !replica.Oracle.TryNext(1, out timestamp))
            return false;
        Adopt(replica.Leases);
        return true;
    }

    private void Adopt(LockLeases? leases)
    {
        LockLeases seen = Leases;
        while (leases?.Version > seen.Version && !ReferenceEquals(Interlocked.CompareExchange(ref _leases, leases, seen), seen))
            seen = Leases;
    }

    public async ValueTask<Timestamp?> RequestAsync(int count, Timestamp oldestOpenSnapshot, CancellationToken cancellationToken)
    {
        if (!_givesTimestamps)
            return null;
        (oldestOpenSnapshot, Rest) = (forwarded.With(oldestOpenSnapshot), default);
        if (Replica is { } replica && replica.TryGetServingTerm(out Term _))
        {
            Timestamp? first = await AskOracleHereAsync(
                replica, options.NodeId, count, oldestOpenSnapshot, isForwarded: false, cancellationToken).ConfigureAwait(false);
            Adopt(replica.Leases);
            return first;
        }

        TimestampsRequest request = new(count, oldestOpenSnapshot, IsForwarded: false) { KnownLeases = Leases.Version };
        if (await AskLeaderAsync(request, cancellationToken).ConfigureAwait(false) is not TimestampsAnswer answer)
            return null;
        Adopt(answer.Leases);
        Rest = TimeSpan.FromMilliseconds(answer.PauseMilliseconds);
        return answer.First;
    }

    /// <summary>Makes one attempt to get consecutive timestamps from the local replica's oracle.</summary>
    /// <returns>The first timestamp, or null if this replica is not the leader or cannot reach a majority.</returns>
    public static async ValueTask<Timestamp?> AskOracleHereAsync(
        MetadataReplica replica, string nodeId, int count, Timestamp oldestOpenSnapshot, bool isForwarded,
        CancellationToken cancellationToken)
    {
        replica.Oracle.Report(nodeId, oldestOpenSnapshot, isForwarded);
        if (replica.Oracle.TryNext(count, out Timestamp first))
            return first;
        using CancellationTokenSource bound = CancellationTokenSource.CreateLinkedTokenSource(cancellationToken);
        bound.CancelAfter(AttemptTimeout);
        try
        {
            return await replica.Oracle.NextAsync(count, bound.Token).ConfigureAwait(false);
        }
        catch (OperationCanceledException) when (!cancellationToken.IsCancellationRequested)
        {
            return null;
        }
    }

    /// <summary>Makes one attempt to propose a command on the local replica.</summary>
    public static async ValueTask<ProposalResult> ProposeHereAsync(MetadataReplica replica, MetadataCommand command,
        CancellationToken cancellationToken)
    {
        using CancellationTokenSource bound = CancellationTokenSource.CreateLinkedTokenSource(cancellationToken);
        bound.CancelAfter(AttemptTimeout);
        try
        {
            return await replica.ProposeAsync(command, bound.Token).ConfigureAwait(false);
        }
        catch (OperationCanceledException) when (!cancellationToken.IsCancellationRequested)
        {
            return ProposalResult.Unknown;
        }
    }

    /// <summary>Sends one request to one node.</summary>
    /// <returns>The response, or null if none arrived or this build cannot parse it.</returns>
    public async ValueTask<MetadataMessage?> AskAsync(string target, MetadataMessage request, TimeSpan timeout,
        CancellationToken cancellationToken)
    {
        try
        {
            return MetadataMessage.DecodeAnswer(
                await options.Link!.AskAsync(target, request.Encode(), timeout, cancellationToken).ConfigureAwait(false));
        }
        catch (ShardForgeException error) when (error is Network.PeerUnavailableException or OverloadedException)
        {
            return null;
        }
        catch (InvalidDataException error)
        {
            MetadataLog.AnswerNotUnderstood(options.Logger, options.NodeId, target, error);
            return null;
        }
    }

    /// <summary>Wakes the waiting requests after the local replica started or stopped serving, or learned of a new leader.</summary>
    public void OnLeadershipChanged()
    {
        TaskCompletionSource news;
        CancellationTokenSource? over = null;
        lock (_gate)
        {
            news = _leaderNews;
            _leaderNews = new(TaskCreationOptions.RunContinuationsAsynchronously);
            if (Replica?.LeaderNode is { } leader && !string.Equals(leader, _lastLeader, StringComparison.Ordinal))
            {
                _lastLeader = leader;
                (over, _leadership) = (_leadership, new());
            }
        }

        // Cancel asynchronously, so that the requests' continuations do not run on the thread that delivers Raft status changes.
        _ = over?.CancelAsync();
        news.SetResult();
    }

    /// <summary>Records which node says that it leads. Without a replica, this node could not tell it from one that forwards.</summary>
    public void NoteLeader(string nodeId)
    {
        lock (_gate)
            _reportedLeader = _replica is null ? nodeId : null;
    }

    /// <summary>Whether a node is this node or is connected to it.</summary>
    public bool IsReachable(string nodeId) => IsThisNode(nodeId) || options.Link?.IsConnected(nodeId) == true;

    /// <summary>Whether the data directory that a command would replace is still in use, which means that two nodes share an id.</summary>
    public bool IsInUse(ReplaceNodeCommand replace) =>
        IsThisNode(replace.NodeId) || options.Link?.IsConnected(replace.NodeId, replace.OldInstance) == true;

    private async ValueTask<MetadataOutcome?> TryProposeAsync(MetadataCommand command, CancellationToken cancellationToken)
    {
        if (Replica is { } replica && replica.TryGetServingTerm(out Term _))
        {
            ProposalResult result = await ProposeHereAsync(replica, command, cancellationToken).ConfigureAwait(false);
            return result.Status == ProposalStatus.Applied ? result.Outcome : null;
        }

        return await AskLeaderAsync(new ProposeRequest(command), cancellationToken).ConfigureAwait(false) is AppliedAnswer answer
            ? answer.Outcome : null;
    }

    /// <summary>
    /// Makes one attempt to ask the leader. The attempt is abandoned as soon as the local replica learns of a new leader, so a partitioned
    /// leader is not waited for.
    /// </summary>
    /// <returns>The response, or null if there was none, in which case the next attempt goes to another node.</returns>
    private async ValueTask<MetadataMessage?> AskLeaderAsync(MetadataMessage request, CancellationToken cancellationToken)
    {
        CancellationToken isOver;
        lock (_gate)
            isOver = _leadership.Token;
        if (PickTarget() is not { } target)
            return null;
        using CancellationTokenSource end = CancellationTokenSource.CreateLinkedTokenSource(cancellationToken, isOver);
        MetadataMessage? answer;
        try
        {
            answer = await AskAsync(target, request, AttemptTimeout, end.Token).ConfigureAwait(false);
        }
        catch (OperationCanceledException) when (!cancellationToken.IsCancellationRequested)
        {
            return null;
        }

        LearnFrom(answer, target);
        return answer;
    }

    private void LearnFrom(MetadataMessage? answer, string target)
    {
        lock (_gate)
        {
            switch (answer)
            {
                case TimestampsAnswer or AppliedAnswer:
                    _leaderHint = target;
                    if (_relay is null && _replica?.LeaderNode is { } told && !string.Equals(told, target, StringComparison.Ordinal))
                        (_relay, _relaySince) = (target, Stopwatch.GetTimestamp());
                    break;
                case NotLeaderAnswer { LeaderNode: { } leader } when !string.Equals(leader, target, StringComparison.Ordinal):
                    (_leaderHint, _reportedLeader) = (leader, null);
                    break;
                default:
                    _leaderHint = _reportedLeader = null;
                    _relay = null;
                    _avoided = target;
                    break;
            }
        }
    }

    private string? PickTarget()
    {
        if (known.Current is not { } state || options.Link is null)
            return null;
        IReadOnlyList<RaftMember> members = state.MetadataGroup.Replicas;
        lock (_gate)
        {
            string? avoided = _avoided;
            _avoided = null;
            if (_relay is { } relay && Stopwatch.GetElapsedTime(_relaySince) < s_relayTime)
                return relay;
            _relay = null;
            if (_replica?.LeaderNode is { } leader && MayAsk(leader, avoided))
                return leader;
            if ((_reportedLeader ?? _leaderHint) is { } hint && MayAsk(hint, avoided))
                return hint;
            for (int i = 0; i < members.Count; i++)
            {
                _rotation = (_rotation + 1) % members.Count;
                if (MayAsk(members[_rotation].NodeId, avoided))
                    return members[_rotation].NodeId;
            }

            return avoided;
        }
    }

    private Task LeaderNews()
    {
        lock (_gate)
            return _leaderNews.Task;
    }

    private bool MayAsk(string nodeId, string? avoided) => !IsThisNode(nodeId) && !string.Equals(nodeId, avoided, StringComparison.Ordinal);

    private bool IsThisNode(string nodeId) => string.Equals(nodeId, options.NodeId, StringComparison.Ordinal);
}
