using System.Diagnostics;
using System.Diagnostics.CodeAnalysis;
using ShardForge.Common;
using ShardForge.Consensus;
using ShardForge.Metadata.Group;
using ShardForge.Metadata.History;
using ShardForge.Metadata.Timestamps;

namespace ShardForge.Metadata.Messages;

/// <summary>This node's way to the metadata group's leader, for commands and timestamps: its own replica where that leads, else a request
/// to another node.</summary>
/// <remarks>
/// <code>
/// whom to ask:  a relay, for 3 s → the leader as the own replica knows it → the leader as the last answer named it → the members in turn
///               a node that did not answer is left out once
/// </code>
/// A relay is a member that answered for a leader which this node does not reach: a link can be broken in one direction only.
/// <para>Threads: safe for concurrent use. Nothing is completed or awaited under the lock.</para></remarks>
[SuppressMessage(
    "Design", "CA1001", Justification = "The source has no timer and no wait handle; late callers may still look at its token.")]
internal sealed class MetadataClient(MetadataOptions options, KnownClusterState known, ForwardedSnapshots forwarded) : ITimestampSender
{
    /// <summary>Bound of one attempt: then the next node is asked.</summary>
    public static readonly TimeSpan AttemptTimeout = TimeSpan.FromMilliseconds(750);

    /// <summary>Between attempts to reach the leader.</summary>
    public static readonly Backoff Backoff = new(TimeSpan.FromMilliseconds(10), TimeSpan.FromMilliseconds(250));

    private static readonly TimeSpan s_relayTime = TimeSpan.FromSeconds(3);

    private readonly Lock _gate = new();
    private MetadataReplica? _replica;          // read without the lock

    /// <summary>Completed when the own replica begins or stops to serve, or learns of another leader; then there is a new one.</summary>
    private TaskCompletionSource _leaderNews = new(TaskCreationOptions.RunContinuationsAsynchronously);

    /// <summary>Cancelled when the own replica learns of another leader than the last; then there is a new one.</summary>
    private CancellationTokenSource _leadership = new();
    private string? _lastLeader;

    private string? _leaderHint, _avoided, _relay;
    private long _relaySince;
    private int _rotation;

    /// <summary>This node's replica of the metadata group; null: it has none.</summary>
    public MetadataReplica? Replica
    {
        get => Volatile.Read(ref _replica);
        set => Volatile.Write(ref _replica, value);
    }

    /// <summary>Has a command applied by the metadata group, and asks again until the token ends. Commands can be repeated without
    /// harm.</summary>
    public async ValueTask<MetadataOutcome> ProposeAsync(MetadataCommand command, CancellationToken cancellationToken)
    {
        for (int failures = 1; ; failures++)
        {
            cancellationToken.ThrowIfCancellationRequested();
            if (await TryProposeAsync(command, cancellationToken).ConfigureAwait(false) is { } outcome)
                return outcome;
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

    public bool TryNext(out Timestamp timestamp)
    {
        if (Replica is { } replica)
            return replica.Oracle.TryNext(1, out timestamp);
        timestamp = default;
        return false;
    }

    public async ValueTask<Timestamp?> RequestAsync(int count, Timestamp oldestOpenSnapshot, CancellationToken cancellationToken)
    {
        oldestOpenSnapshot = forwarded.With(oldestOpenSnapshot);
        if (Replica is { } replica && replica.TryGetServingTerm(out Term _))
            return await AskOracleHereAsync(replica, options.NodeId, count, oldestOpenSnapshot, isForwarded: false,
                cancellationToken).ConfigureAwait(false);
        return await AskLeaderAsync(new TimestampsRequest(count, oldestOpenSnapshot, IsForwarded: false),
            cancellationToken).ConfigureAwait(false) is TimestampsAnswer answer
            ? answer.First
            : null;
    }

    /// <summary>Asks the oracle of this node's replica for a row of timestamps, once.</summary>
    /// <returns>The first of them; null: this replica does not lead, or no majority answers it.</returns>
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

    /// <summary>Proposes a command to this node's replica, once.</summary>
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

    /// <summary>Asks one node, once.</summary>
    /// <returns>Null: no answer, or none that this build understands.</returns>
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

    /// <summary>This node's replica began or stopped to serve, or learned of another leader: whoever waits for that tries again.</summary>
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

        // Not on this thread, which brings the group's news: the continuations of cancelled requests would run on it.
        _ = over?.CancelAsync();
        news.SetResult();
    }

    /// <summary>Whether a node is this one, or linked to it.</summary>
    public bool IsReachable(string nodeId) => IsThisNode(nodeId) || options.Link?.IsConnected(nodeId) == true;

    /// <summary>Whether the data directory that a command would replace is in use: then two nodes have one id.</summary>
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

    /// <summary>Asks the leader, once. Given up as soon as the own replica learns that another node leads: a leader that was cut off need
    /// not be waited for.</summary>
    /// <returns>Null: no answer; the next attempt goes to another node.</returns>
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
                    _leaderHint = leader;
                    break;
                default:
                    _leaderHint = null;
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
            if (_leaderHint is { } hint && MayAsk(hint, avoided))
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
