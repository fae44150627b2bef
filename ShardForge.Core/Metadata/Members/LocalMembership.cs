using System.Diagnostics;
using ShardForge.Metadata.Formation;
using ShardForge.Network;

namespace ShardForge.Metadata.Members;

/// <summary>Holds the one state that says whether this node may serve, which <see cref="ServingRules"/> decides.</summary>
/// <remarks>
/// <see cref="Formed"/>, <see cref="BroughtUp"/> and <see cref="Rejected"/> only announce its changes. Once the node is refused, its
/// replicas neither vote nor serve for the rest of the run.
/// <para>The class is thread-safe. Subscribers are called outside the lock.</para>
/// </remarks>
internal sealed class LocalMembership(MetadataOptions options, KnownClusterState known)
{
    private readonly Lock _gate = new();
    private readonly PeerRefusals _refusals = new();            // under the lock
    private readonly ulong _logEndAtStart = options.LogEnd();
    private readonly TaskCompletionSource<ClusterState> _formed = new(TaskCreationOptions.RunContinuationsAsynchronously);
    private readonly TaskCompletionSource _broughtUp = new(TaskCreationOptions.RunContinuationsAsynchronously);
    private volatile Standing _standing = new(ServingState.Entering, Cause: null);      // written under the lock
    private Action<ConfigurationException>? _rejected;
    private ulong _reportedLogEnd;

    /// <summary>Raised once when the node is rejected. A subscriber that is added later is called at once.</summary>
    public event Action<ConfigurationException> Rejected
    {
        add
        {
            ConfigurationException? rejection;
            lock (_gate)
            {
                _rejected += value;
                rejection = Rejection;
            }

            if (rejection is not null)
                value(rejection);
        }
        remove
        {
            lock (_gate)
                _rejected -= value;
        }
    }

    public ServingState State => _standing.State;

    /// <summary>The refusal or the error with which the node has given up for this run, or null.</summary>
    public Exception? Failure => _standing.Cause;

    /// <summary>The reason why the node was rejected, or null.</summary>
    public ConfigurationException? Rejection => _standing.Rejection;

    /// <summary>
    /// Completes with the formation record, or with the state at which this node joined. Fails with <see cref="ConfigurationException"/> if
    /// the node cannot become a member.
    /// </summary>
    public Task<ClusterState> Formed => _formed.Task;

    /// <summary>Completes when the node begins to serve, and fails if it gives up before that.</summary>
    public Task BroughtUp => _broughtUp.Task;

    /// <summary>The end of the node log when the node was opened.</summary>
    public ulong LogEndAtStart => _logEndAtStart;

    /// <summary>The last log end that this run has reported to the metadata group, or 0.</summary>
    public ulong ReportedLogEnd
    {
        get => Volatile.Read(ref _reportedLogEnd);
        set => Volatile.Write(ref _reportedLogEnd, value);
    }

    /// <summary>Moves to the state that follows from a finding.</summary>
    /// <param name="finding">What the node has learned.</param>
    /// <param name="cause">What the user is told, if the finding can end the run. A refusal has a ConfigurationException.</param>
    public void Note(ServingFinding finding, Exception? cause = null)
    {
        // The refusal is on the disk before anybody can see it and restart the node.
        if (State != ServingState.OldCopy && ServingRules.Next(State, finding) == ServingState.OldCopy)
            options.RememberRefusal?.Invoke(cause!.Message);

        Standing before, after;
        Action<ConfigurationException>? rejected;
        lock (_gate)
        {
            before = _standing;
            ServingState next = ServingRules.Next(before.State, finding);
            if (next == before.State)
                return;
            _standing = after = new(next, cause ?? before.Cause);
            rejected = _rejected;
        }

        if (after.State == ServingState.Serving)
            _broughtUp.SetResult();
        if (cause is null)
            return;
        _formed.TrySetException(cause);
        _broughtUp.TrySetException(cause);
        _ = (Formed.Exception, BroughtUp.Exception);        // observes them, because nobody may be awaiting the tasks

        // Waiters on the cluster's state also check for a rejection.
        known.WakeWaiters();
        if (before.Rejection is null && after.Rejection is { } rejection)
            rejected?.Invoke(rejection);
    }

    /// <summary>Makes the node a member of the cluster whose state is known, and checks its directory for the first time.</summary>
    public void BecomeMember(ServingFinding finding, ClusterState record)
    {
        Note(finding);
        if (Failure is null)
            _formed.TrySetResult(record);
        if (options.EarlierRefusal is { } earlier)
            Note(ServingFinding.OlderCopy, earlier);
        Check(known.State);
    }

    /// <summary>Rejects a member if the cluster state shows that it must not take part.</summary>
    public void Check(ClusterState state)
    {
        if (State is ServingState.Entering or ServingState.InDoubt)
            return;
        DirectoryRun own = new(options.InstanceId, options.OpenCounter, options.Run, Math.Max(_logEndAtStart, ReportedLogEnd));
        FormationRefusal refusal = ServingRules.JudgeRegistration(state.FindNode(options.NodeId), own);
        Reject(refusal, $"as of version {state.Version} of the cluster's state");
    }

    /// <summary>Handles a peer's refusal of a link from this node.</summary>
    public void OnPeerRefused(PeerRefusal refusal)
    {
        // Peers refuse a replacement until it is admitted, however long that takes. Only the answer to its join request counts.
        if (known.Current is not { } state)
            return;
        (FormationRefusal reason, bool mayPass) = ServingRules.JudgeRefusal(state, refusal, hasReportedLogEnd: ReportedLogEnd > 0);
        if (!mayPass || IsRefusedForGood(state, refusal.NodeId!))
            Reject(reason, $"{refusal.NodeId} says: {refusal.Error.Text}");
    }

    /// <summary>Forgets a peer's earlier refusals, now that it has accepted this node.</summary>
    public void OnPeerConnected(string peer)
    {
        lock (_gate)
            _refusals.Remove(peer);
    }

    /// <summary>Rejects the node, unless the refusal is <see cref="FormationRefusal.None"/>.</summary>
    public void Reject(FormationRefusal refusal, string reason)
    {
        if (refusal != FormationRefusal.None)
            Note(ServingRules.FindingOf(refusal), FormationErrors.Refused(refusal, options.NodeId, reason));
    }

    private bool IsRefusedForGood(ClusterState state, string refusedBy)
    {
        int otherCount = Math.Max(1, state.NodesExcept(options.NodeId).Count());
        lock (_gate)
            return _refusals.Add(refusedBy, Stopwatch.GetTimestamp(), otherCount);
    }

    private sealed record Standing(ServingState State, Exception? Cause)
    {
        public ConfigurationException? Rejection { get; } = ServingRules.IsRefused(State) ? Cause as ConfigurationException : null;
    }
}
