using System.Collections.Concurrent;
using System.Net;
using ShardForge.Consensus;
using ShardForge.Consensus.NodeLog;
using ShardForge.Metadata.Formation;
using ShardForge.Metadata.Formats;
using ShardForge.Metadata.Group;
using ShardForge.Metadata.History;
using ShardForge.Metadata.Members;
using ShardForge.Metadata.Messages;
using ShardForge.Metadata.Rebalancing;
using ShardForge.Metadata.Timestamps;
using ShardForge.Network;
using ShardForge.Replication;

namespace ShardForge.Metadata;

/// <summary>A node's part in the metadata of its cluster: it becomes a member, knows the latest state, hosts a replica of the metadata
/// group where it has one, and gets timestamps.</summary>
/// <remarks>
/// Each part has its own state; this type wires them, and owns the way into the cluster and the replica's life.
/// <code>
/// Formation/ClusterFormation, ClusterJoin   a new node forms the cluster with the other initial members, or joins it
/// MetadataReplica → TimestampOracle         this node's replica of the metadata group ("group 0"), fed by an IRaftGroup
/// KnownClusterState ← StateFollower         the latest state known here; without a replica, asked of others
/// MetadataClient ← TimestampClient          the way to the metadata group's leader, for commands and timestamps
/// MetadataRequestHandler, JoinHandler       what this node answers to others;  ForwardedSnapshots: for whom it asks the leader
/// OwnMembership                             whether this node may take part (R38)
/// NodeRegistration, NodeAddresses           what the cluster knows of this node, and where the nodes are
/// PlacementLoop, GroupStepRunner            plan and carry out moves, splits and hand-overs
/// ClockOffsetWatch, MetadataFiles           the clock against the cluster's; the two files of the data directory
/// </code>
/// How a node is wired:
/// <code>
/// network = PeerNetwork.Open(hello: () =&gt; service?.Hello(log.DurablePosition) ?? ...,
///                            policy: new MembershipPolicy(..., () =&gt; service?.Current))
/// link = new PeerMetadataLink(network)
/// network.PeerRefused += service.OnPeerRefused; network.PeerStateChanged += service.OnPeerStateChanged
/// service = await MetadataService.StartAsync(options with link)    // formed when it returns, if it was a member before or is alone
/// link.Serve(service); network.Start()                    // answers others from now on
/// record = await service.Formed                           // the identity file gets record.ClusterId
/// foreach (HostedReplica hosted in record.ReplicasOn(node))
///     if (!log.WasCreated(hosted.Replica))                // the record, never a later state: its members are those of index 0
///         await log.CreateReplicaAsync(hosted.Replica, hosted.EncodeDescriptor(), hosted.EncodeConfiguration());
/// replica = service.OpenReplica(log)                      // of the metadata group, where this node has one: a replica log in the node log
/// group = await raftNode.OpenGroupAsync(ShardId.Metadata, its log, replica, ...); service.Attach(group)
/// ...
/// await service.StopAsync(); dispose the groups; await service.DisposeAsync()       // a kill leaves StopAsync out
/// </code>
/// <para>Locks: each part has its own, for memory work only, and takes no other part's under it. So there is no order to keep.</para>
/// <para>Threads: safe for concurrent use. Events come on whatever thread brought the news, outside of locks; they must be
/// quick.</para></remarks>
internal sealed class MetadataService : IAsyncDisposable
{
    private readonly MetadataOptions _options;
    private readonly CancellationTokenSource _stop = new();
    private readonly KnownClusterState _known;
    private readonly OwnMembership _membership;
    private readonly NodeAddresses _addresses;
    private readonly MetadataFiles _files;
    private readonly ForwardedSnapshots _forwarded;
    private readonly MetadataClient _client;
    private readonly TimestampClient _timestamps;
    private readonly NodeRegistration _registration;
    private readonly ClockOffsetWatch _clock;
    private readonly MetadataRequestHandler _requests;
    private readonly JoinHandler _joins;

    private readonly TaskCompletionSource<ClusterState> _formed = new(TaskCreationOptions.RunContinuationsAsynchronously);
    private readonly ConcurrentDictionary<EndPoint, string> _joinWaits = new();     // why no address let this node in yet
    private ClusterFormation _formation;
    private ClusterState? _record;
    private Task _entering = Task.CompletedTask, _upkeep = Task.CompletedTask, _placement = Task.CompletedTask;

    private MetadataService(MetadataOptions options, ClusterState? record)
    {
        CancellationToken stop = _stop.Token;
        _options = options;
        _known = new(options.NodeId, stop);
        _membership = new(options, _known);
        _addresses = new(options, _known, stop);
        _files = new(options, _known, stop);
        _forwarded = new(options.TimeProvider);
        _client = new(options, _known, _forwarded);
        _timestamps = new(_client, options.OldestOpenSnapshot);
        _registration = new(options, _known, _client, _addresses, _membership, stop);
        _clock = new(options, _timestamps, stop);
        _requests = new(options, _known, _client, _forwarded, _timestamps, stop);
        _joins = new(options, _known, _client, stop);
        _formation = NewFormation(record);
    }

    /// <summary>There is a newer state. May come out of order; the argument's version tells.</summary>
    public event Action<ClusterState>? StateChanged;

    /// <inheritdoc cref="OwnMembership.Rejected"/>
    public event Action<ConfigurationException> Rejected
    {
        add => _membership.Rejected += value;
        remove => _membership.Rejected -= value;
    }

    public string NodeId => _options.NodeId;

    /// <summary>The formation record, or, for a node that joined later, the state with which it did. Fails with
    /// <see cref="ConfigurationException"/> where the node cannot become a member.</summary>
    public Task<ClusterState> Formed => _formed.Task;

    /// <inheritdoc cref="KnownClusterState.Current"/>
    public ClusterState? Current => _known.Current;

    /// <inheritdoc cref="KnownClusterState.State"/>
    public ClusterState State => _known.State;

    /// <summary>Timestamps for this node.</summary>
    public ITimestampSource Timestamps => _timestamps;

    /// <summary>This node's replica of the metadata group, where it has one.</summary>
    public MetadataReplica? Replica => _client.Replica;

    /// <inheritdoc cref="OwnMembership.Rejection"/>
    public ConfigurationException? Rejection => _membership.Rejection;

    /// <inheritdoc cref="ClockOffsetWatch.Offset"/>
    public TimeSpan ClockOffset => _clock.Offset;

    /// <inheritdoc cref="NodeRegistration.KnownFeatureLevel"/>
    public int KnownFeatureLevel => _registration.KnownFeatureLevel;

    /// <summary>For which nodes this one waits before it is a member, at which address, and what was last tried, a sentence each; empty for
    /// a member.</summary>
    public IReadOnlyList<string> MembershipWaits
    {
        get
        {
            if (Current is not null || Rejection is not null)
                return [];
            string[] joining = [.. _joinWaits.Select(static wait => $"It asks to join at {wait.Key}: {wait.Value}")];
            return joining.Length > 0 ? joining : Volatile.Read(ref _formation).Waits;
        }
    }

    private ClusterState Record =>
        _record ?? throw new InvalidOperationException($"Node {NodeId} has no formation record yet: await Formed first.");

    /// <summary>Reads what the data directory holds and begins to become a member where the node is none.</summary>
    /// <exception cref="ConfigurationException">A setting cannot be used, or the directory is of another cluster. Nothing was
    /// changed.</exception>
    /// <exception cref="CorruptionException">A file is damaged.</exception>
    public static async Task<MetadataService> StartAsync(MetadataOptions options, CancellationToken cancellationToken = default)
    {
        ClusterState? record = MetadataFiles.LoadRecord(options);
        options.Check(record);
        MetadataService service = new(options, record);
        if (record is not null)
        {
            ClusterState latest = service._files.LoadTopology(record) ?? record;
            await service._addresses.FindOwnAsync(latest, cancellationToken).ConfigureAwait(false);
            service.BecomeMember(record, latest);
        }
        else
        {
            service._entering = options.Join.Count > 0 ? service.JoinAsync() : service.FormAsync();
        }

        // Alone there is only a file to write: whoever starts the service finds it formed.
        if (options.Members.Count <= 1 && options.Join.Count == 0)
            await service.Formed.WaitAsync(cancellationToken).ConfigureAwait(false);
        return service;
    }

    /// <summary>Opens this node's replica of the metadata group over its log; null where the node has none. After <see cref="Formed"/>,
    /// once.</summary>
    public MetadataReplica? OpenReplica(INodeLog nodeLog)
    {
        ClusterState record = Record;
        foreach (IReplicaLog log in nodeLog.Replicas)
        {
            if (ReplicaDescriptor.Decode(nodeLog.GetDescriptor(log.Replica).Span).Shard == ShardId.Metadata)
                return OpenReplica(record, log.Replica, log.Generation, log.CompactedIndex);
        }

        return null;
    }

    /// <summary>The same, of a replica known by its id.</summary>
    public MetadataReplica OpenReplica(ReplicaId replica, long generation, LogIndex compacted) =>
        OpenReplica(Record, replica, generation, compacted);

    /// <summary>Sets the group that feeds the replica of <see cref="OpenReplica(INodeLog)"/>.</summary>
    public void Attach(IRaftGroup group) => Replica!.Attach(group);

    /// <summary>This node's replica has left the metadata group. The group that fed it is disposed before.</summary>
    public async ValueTask CloseReplicaAsync()
    {
        if (Replica is not { } replica)
            return;
        _client.Replica = null;
        replica.StateChanged -= Publish;
        replica.LeadershipChanged -= OnLeadershipChanged;
        await replica.DisposeAsync().ConfigureAwait(false);
    }

    /// <summary>Begins to plan placement and to carry it out.</summary>
    /// <param name="findGroup">The open group of a shard on this node.</param>
    /// <param name="split">Splits a shard that this node leads; true: the split is committed.</param>
    public void StartPlacement(Func<ShardId, IRaftGroup?> findGroup, Func<ShardSplit, ShardInfo, CancellationToken, Task<bool>> split) =>
        _placement = Task.WhenAll(
            RunAsync(new PlacementLoop(_options, _known, _client, _stop.Token).RunAsync),
            RunAsync(new GroupStepRunner(_options, _known, _client, findGroup, split, _stop.Token).RunAsync));

    /// <inheritdoc cref="MetadataClient.ProposeAsync"/>
    public ValueTask<MetadataOutcome> ProposeAsync(MetadataCommand command, CancellationToken cancellationToken) =>
        _client.ProposeAsync(command, cancellationToken);

    /// <inheritdoc cref="NodeRegistration.RaiseFeatureLevelAsync"/>
    public ValueTask<bool> RaiseFeatureLevelAsync(int level, CancellationToken cancellationToken) =>
        _registration.RaiseFeatureLevelAsync(level, cancellationToken);

    /// <summary>Waits until the latest state fulfils a condition. The condition is looked at again when this node is rejected,
    /// too.</summary>
    public ValueTask<ClusterState> WaitForAsync(Func<ClusterState, bool> condition, CancellationToken cancellationToken) =>
        _known.WaitForAsync(condition, cancellationToken);

    /// <inheritdoc cref="KnownClusterState.WaitForNewsAsync"/>
    public Task WaitForNewsAsync(ulong version, TimeSpan waitMax) => _known.WaitForNewsAsync(version, waitMax);

    /// <inheritdoc cref="TimestampClient.Learn"/>
    public void Learn(Timestamp timestamp) => _timestamps.Learn(timestamp);

    /// <summary>On the metadata group's leader: as <see cref="TimestampOracle.HistoryNeededFrom"/>; zero on the others (R28).</summary>
    public Timestamp HistoryNeededFrom()
    {
        if (Replica is not { } replica)
            return Timestamp.Zero;
        replica.Oracle.Report(NodeId, _forwarded.With(_timestamps.OldestOpenSnapshot()));
        ClusterState state = State;
        return replica.Oracle.HistoryNeededFrom(state.Nodes, state.HistoryWindow);
    }

    /// <summary>What this node says of itself in a handshake, once it is started.</summary>
    /// <param name="logEnd">The node log's durable position.</param>
    public HandshakeHello Hello(ulong logEnd) => new()
    {
        ClusterId = Current?.ClusterId ?? Guid.Empty,
        ClusterName = _options.ClusterName,
        NodeId = NodeId,
        InstanceId = _options.InstanceId,
        OpenCounter = _options.OpenCounter,
        Run = _options.Run,
        LogEnd = logEnd,
        LogEndAtStart = _membership.LogEndAtStart,
        FeatureLevel = (uint)_options.SupportedFeatureLevel,
        AdvertisedEndPoint = _addresses.Own,
    };

    /// <summary>A peer refused this node. For <c>IPeerNetwork.PeerRefused</c>.</summary>
    public void OnPeerRefused(PeerRefusal refusal) => _membership.OnPeerRefused(refusal);

    /// <summary>A link of this node to a peer was opened or lost. For <c>IPeerNetwork.PeerStateChanged</c>.</summary>
    public void OnPeerStateChanged(string peer, bool isConnected)
    {
        if (isConnected)
            _membership.OnPeerConnected(peer);
    }

    /// <inheritdoc cref="NodeRegistration.OnSegmentBegan"/>
    public void OnSegmentBegan() => _registration.OnSegmentBegan();

    /// <inheritdoc cref="MetadataRequestHandler.HandleAsync"/>
    public ValueTask<byte[]> HandleAsync(string from, ReadOnlyMemory<byte> request, CancellationToken cancellationToken) =>
        _requests.HandleAsync(from, request, cancellationToken);

    /// <summary>Answers a request of <see cref="PeerService.Formation"/>.</summary>
    public async ValueTask<byte[]> HandleFormationAsync(string from, ReadOnlyMemory<byte> request, CancellationToken cancellationToken)
    {
        FormationMessage answer = FormationMessage.Decode(request.Span) switch
        {
            FormationView question => await Volatile.Read(ref _formation).AnswerAsync(question, cancellationToken).ConfigureAwait(false),
            JoinRequest join =>
                await _joins.AnswerAsync(join, _formed.Task.IsCompletedSuccessfully, cancellationToken).ConfigureAwait(false),
            FormationMessage other => throw new InvalidDataException($"{other.GetType().Name} from {from} is no question."),
        };
        return answer.Encode();
    }

    /// <summary>Ends what runs, and writes the image of this node's replica. The groups are still there; they are disposed next.</summary>
    public async Task StopAsync()
    {
        await EndLoopsAsync().ConfigureAwait(false);
        if (Replica is { } replica)
        {
            try
            {
                await replica.FlushAsync().ConfigureAwait(false);
            }
            catch (IOException error)
            {
                MetadataLog.ImageNotWritten(_options.Logger, NodeId, replica.Image.AppliedIndex.Value, error);
            }
        }
    }

    public async ValueTask DisposeAsync()
    {
        await EndLoopsAsync().ConfigureAwait(false);
        if (Replica is { } replica)
            await replica.DisposeAsync().ConfigureAwait(false);
    }

    // ---- the way into the cluster

    private ClusterFormation NewFormation(ClusterState? record) =>
        new(FormationSettings.Of(_options, _addresses.OwnText, hasRecord: record is not null), record, _options.Link,
            _files.SaveRecordAsync, _options.Logger);

    private async Task FormAsync()
    {
        try
        {
            _formation.Start();
            ClusterState record = await _formation.Completed.ConfigureAwait(false);
            BecomeMember(record, record);
        }
        catch (ReplacementException replaced)
        {
            MetadataLog.Replaces(_options.Logger, NodeId, replaced.Message);
            await JoinAsync().ConfigureAwait(false);
        }
        catch (Exception error)
        {
            FailEntering(error);
        }
    }

    private async Task JoinAsync()
    {
        try
        {
            // An initial member with an empty directory, which the cluster knows with another one, joins in that one's place. It knows the
            // others by its settings.
            IReadOnlyList<EndPoint> addresses = _options.Join.Count > 0
                ? _options.Join
                : [.. _options.Members.Where(member => !string.Equals(member.Key, NodeId, StringComparison.Ordinal))
                    .Select(static member => member.Value)];
            while (!await _addresses.TryFindOwnToJoinAsync(addresses, NoteJoinWait).ConfigureAwait(false))
                await Task.Delay(MetadataClient.Backoff.Longest, _stop.Token).ConfigureAwait(false);
            ClusterState state = await ClusterJoin.RunAsync(
                new() { ClusterName = _options.ClusterName, Node = _registration.Describe() }, addresses, _options.Link!, NoteJoinWait,
                _options.Logger, _stop.Token).ConfigureAwait(false);
            await _files.SaveRecordAsync(state).ConfigureAwait(false);
            ClusterFormation unformed = _formation;
            Volatile.Write(ref _formation, NewFormation(state));
            await unformed.DisposeAsync().ConfigureAwait(false);
            BecomeMember(state, state);
        }
        catch (Exception error)
        {
            FailEntering(error);
        }
    }

    private void NoteJoinWait(EndPoint address, string why) => _joinWaits[address] = why;

    private void BecomeMember(ClusterState record, ClusterState latest)
    {
        _files.BeginAt(latest.Version);
        Volatile.Write(ref _record, record);
        Publish(latest);
        StateFollower follower = new(_options, _known, _client, Publish, _stop.Token);
        _upkeep = Task.WhenAll(
            RunAsync(_registration.RunAsync), RunAsync(follower.RunAsync), RunAsync(_files.RunAsync), RunAsync(_clock.RunAsync),
            RunAsync(_addresses.LookForMovedAsync));
        _formed.TrySetResult(record);
    }

    private void FailEntering(Exception error)
    {
        if (error is ConfigurationException rejection)
        {
            MetadataLog.Refused(_options.Logger, NodeId, rejection.Message);
            _membership.Reject(rejection);
        }

        _formed.TrySetException(error is OperationCanceledException
            ? new ObjectDisposedException(nameof(ShardForge), $"Node {NodeId} was stopped before it was a member.")
            : error);
        _ = _formed.Task.Exception;         // nobody may be waiting for it
    }

    // ---- news

    private MetadataReplica OpenReplica(ClusterState record, ReplicaId replicaId, long generation, LogIndex compacted)
    {
        MetadataReplica replica = MetadataReplica.Open(new()
        {
            Replica = replicaId,
            Formation = record,
            FileSystem = _options.FileSystem,
            Directory = Path.Combine(_options.Directory, "shards", replicaId.ToString()),
            Generation = generation,
            CompactedIndex = compacted,
            NodeId = NodeId,
            TimeProvider = _options.TimeProvider,
            Logger = _options.Logger,
        });
        replica.StateChanged += Publish;
        replica.LeadershipChanged += OnLeadershipChanged;
        _client.Replica = replica;
        Publish(replica.State);
        return replica;
    }

    /// <summary>Takes in a state if it is newer than what is known. The links follow first, so that a waiter finds the nodes of the new
    /// state.</summary>
    private void Publish(ClusterState state)
    {
        if (_known.TryReplace(state) is not { } waiters)
            return;
        Volatile.Read(ref _formation).SetCurrent(state);
        _addresses.UpdateLinks(state);
        MetadataLog.StateChanged(_options.Logger, NodeId, state.Version, state.FeatureLevel);
        waiters.SetResult();
        _files.Wake();
        StateChanged?.Invoke(state);
        _membership.Check(state);
    }

    private void OnLeadershipChanged()
    {
        _client.OnLeadershipChanged();
        if (Replica?.TryGetServingTerm(out Term _) == true)
            MetadataLog.Serving(_options.Logger, NodeId);
    }

    private Task RunAsync(Func<Task> loop) => MetadataLoop.RunAsync(_options, loop, _stop.Token);

    private async Task EndLoopsAsync()
    {
        await _stop.CancelAsync().ConfigureAwait(false);
        await _timestamps.DisposeAsync().ConfigureAwait(false);
        await Volatile.Read(ref _formation).DisposeAsync().ConfigureAwait(false);
        await _entering.ConfigureAwait(false);
        await _upkeep.ConfigureAwait(false);
        await _placement.ConfigureAwait(false);
    }
}
