using System.Collections.Concurrent;
using System.Net;
using ShardForge.Consensus;
using ShardForge.Metadata.Formation;
using ShardForge.Metadata.Formats;
using ShardForge.Metadata.Group;
using ShardForge.Metadata.History;
using ShardForge.Metadata.Members;
using ShardForge.Metadata.Messages;
using ShardForge.Metadata.Rebalancing;
using ShardForge.Metadata.Settings;
using ShardForge.Metadata.Timestamps;
using ShardForge.Network;
using ShardForge.Replication;
using ShardForge.Replication.Locks;

namespace ShardForge.Metadata;

/// <summary>
/// The entry point of a node's metadata layer. It forms or joins the cluster, tracks the latest cluster state, hosts a metadata replica if
/// the node has one, and provides timestamps.
/// </summary>
/// <remarks>
/// This type wires the components, each of which owns its state, and it manages joining and the replica's lifetime.
/// <code>
/// Formation/ClusterFormation, ClusterJoin   form a cluster with the other initial members, or join one that JoinSearch has found
/// MetadataReplica → TimestampOracle         this node's replica of the metadata group ("group 0"), driven by an IRaftGroup
/// KnownClusterState ← StateFollower         the latest known state; a node without a replica polls others for it
/// MetadataClient ← TimestampClient          route commands and timestamp requests to the metadata group's leader
/// MetadataRequestHandler, JoinHandler       answer other nodes; ForwardedSnapshots tracks those whose requests are forwarded
/// LocalMembership ← ServingRules            holds and decides whether this node may serve (R38)
/// NodeRegistration, NodeAddresses           keep this node's record current, and track the nodes' addresses
/// PlacementLoop, GroupStepRunner            plan and carry out moves, splits and leadership transfers
/// ClockOffsetWatch, MetadataFiles           monitor clock skew; store the formation record and the state cache
/// </code>
/// A node is wired as follows:
/// <code>
/// network = PeerNetwork.Open(hello: () =&gt; service?.Hello(log.DurablePosition) ?? ...,
///                            policy: new MembershipPolicy(..., () =&gt; service?.Current))
/// link = new PeerMetadataLink(network)
/// network.PeerRefused += service.OnPeerRefused; network.PeerStateChanged += service.OnPeerStateChanged
/// service = await MetadataService.StartAsync(options with link)    // an existing member or a single node is formed on return
/// link.Serve(service); network.Start()                    // answers others from now on
/// record = await service.Formed                           // the identity file gets record.ClusterId
/// foreach (HostedReplica hosted in record.ReplicasOn(node))
///     if (!log.WasCreated(hosted.Replica))                // use the record, never a later state: it has the members at index 0
///         await log.CreateReplicaAsync(hosted.Replica, hosted.EncodeDescriptor(), hosted.EncodeConfiguration());
/// replica = service.OpenReplica(...)                      // the metadata replica, if the node log has one
/// group = await raftNode.OpenGroupAsync(ShardId.Metadata, its log, replica, ...); service.Attach(group)
/// ...
/// await service.StopAsync(); dispose the groups; await service.DisposeAsync()       // a kill skips StopAsync
/// </code>
/// <para>Each component has its own lock, for work in memory only, and never takes another's under it, so there is no lock order.</para>
/// <para>The class is thread-safe. Events are raised outside locks on whichever thread caused them, and handlers must be quick.</para>
/// </remarks>
internal sealed class MetadataService : IAsyncDisposable
{
    private readonly MetadataOptions _options;
    private readonly CancellationTokenSource _stop = new();
    private readonly KnownClusterState _known;
    private readonly LocalMembership _membership;
    private readonly NodeAddresses _addresses;
    private readonly MetadataFiles _files;
    private readonly ForwardedSnapshots _forwarded;
    private readonly MetadataClient _client;
    private readonly TimestampClient _timestamps;
    private readonly NodeRegistration _registration;
    private readonly ClockOffsetWatch _clock;
    private readonly MetadataRequestHandler _requests;
    private readonly JoinHandler _joins;

    private readonly ConcurrentDictionary<EndPoint, string> _joinWaits = new();     // why each address has not admitted this node
    private ClusterFormation _formation;
    private ClusterState? _record, _stored;
    private bool _hasAskedPeers;        // used by the loop of the cache only
    private volatile JoinSearch? _search;
    private volatile bool _wasAskedToAdmit;
    private volatile ClientNodeList _clientNodes = new(state: null, LockLeases.None);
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
        _clock = new(options, _timestamps, () => _known.Current is { HasSeveralNodes: false } ? _client.Replica?.Oracle : null, stop);
        _requests = new(options, _known, _client, _forwarded, _timestamps);
        _joins = new(options, _known, _client, stop);
        _formation = NewFormation(record);
    }

    /// <summary>Raised for each newer cluster state. Events may arrive out of order, so handlers should compare versions.</summary>
    public event Action<ClusterState>? StateChanged;

    /// <inheritdoc cref="LocalMembership.Rejected"/>
    public event Action<ConfigurationException> Rejected
    {
        add => _membership.Rejected += value;
        remove => _membership.Rejected -= value;
    }

    public string NodeId => _options.NodeId;

    /// <summary>Whether this node may serve.</summary>
    public LocalMembership Membership => _membership;

    /// <inheritdoc cref="LocalMembership.Formed"/>
    public Task<ClusterState> Formed => _membership.Formed;

    /// <inheritdoc cref="KnownClusterState.Current"/>
    public ClusterState? Current => _known.Current;

    /// <inheritdoc cref="KnownClusterState.State"/>
    public ClusterState State => _known.State;

    /// <summary>The client nodes, as of this node's last timestamp from the oracle.</summary>
    public ClientNodeList ClientNodes => _clientNodes = _clientNodes.For(Current, _timestamps.Leases, _options.TimeProvider, HasClientLeft);

    /// <summary>Tells whether a client node has said that it has stopped.</summary>
    public Func<string, bool> HasClientLeft { get; set; } = static _ => false;

    /// <summary><see cref="Current"/>, or the directory's stored state while the node is in doubt. It is null for an empty node.</summary>
    public ClusterState? LastKnown => Current ?? _stored;

    /// <summary>Whether an empty node has asked this one to admit it.</summary>
    public bool WasAskedToAdmit => _wasAskedToAdmit;

    /// <summary>The source of timestamps for this node.</summary>
    public ITimestampSource Timestamps => _timestamps;

    /// <inheritdoc cref="MetadataClient.LeaderNode"/>
    public string? OracleNode => _client.LeaderNode;

    /// <summary>This node's replica of the metadata group, or null if it has none.</summary>
    public MetadataReplica? Replica => _client.Replica;

    /// <inheritdoc cref="LocalMembership.Rejection"/>
    public ConfigurationException? Rejection => _membership.Rejection;

    /// <inheritdoc cref="LocalMembership.LogEndAtStart"/>
    public ulong LogEndAtStart => _membership.LogEndAtStart;

    /// <inheritdoc cref="ClockOffsetWatch.Offset"/>
    public TimeSpan ClockOffset => _clock.Offset;

    /// <summary>Estimates the cluster's time without a message. A timestamp's age is measured by this.</summary>
    public DateTimeOffset ClusterTime => _options.TimeProvider.GetUtcNow() + ClockOffset;

    /// <inheritdoc cref="NodeRegistration.KnownFeatureLevel"/>
    public int KnownFeatureLevel => _registration.KnownFeatureLevel;

    /// <summary>
    /// One sentence for each node that this node is waiting for to become a member, with its address and the last result. The list is empty
    /// for a member.
    /// </summary>
    public IReadOnlyList<string> MembershipWaits
    {
        get
        {
            if (Current is not null || Rejection is not null)
                return [];
            if (_search?.Wait is { } replacing)
                return [replacing];
            string[] joining = [.. _joinWaits.Select(static wait => $"It asks to join at {wait.Key}: {wait.Value}")];
            if (joining.Length > 0 && _options.FormerPeers is not null)
                return [.. joining, "Those nodes know it as a member. To form a new cluster instead, stop them and restart this node."];
            return joining.Length > 0 || _options.EnterAsClient is not null ? joining : Volatile.Read(ref _formation).Waits;
        }
    }

    /// <summary>The result of <see cref="Formed"/>, once it has one.</summary>
    public ClusterState Record =>
        _record ?? throw new InvalidOperationException($"Node {NodeId} has no formation record yet: await Formed first.");

    /// <summary>Loads the stored cluster state, and starts forming or joining the cluster if the node is not a member yet.</summary>
    /// <exception cref="ConfigurationException">A setting is invalid, or the directory belongs to another cluster. Nothing was
    /// changed.</exception>
    /// <exception cref="CorruptionException">A file is corrupt.</exception>
    public static async Task<MetadataService> StartAsync(MetadataOptions options, CancellationToken cancellationToken = default)
    {
        ClusterState? record = MetadataFiles.LoadRecord(options);
        options.Check(record);
        MetadataService service = new(options, record);
        if (options.EnterAsClient is not null)
        {
            service._entering = service.EnterAsClientAsync();
            return service;
        }

        if (record is not null)
        {
            ClusterState latest = service._files.LoadTopology(record) ?? record;
            await service._addresses.FindOwnAsync(latest, cancellationToken).ConfigureAwait(false);
            (service._record, service._stored) = (record, latest);
            service._membership.Note(ServingFinding.StoredMember);
            service._formation.SetCurrent(latest);
            if (options.EarlierRefusal is not null || options.IsInDoubt?.Invoke(latest, record) != true)
                service.Resume();
            return service;
        }

        service._entering = options.Join.Count > 0 ? service.JoinAsync(options.Join)
            : options.FormerMembers.Count > 0 ? service.JoinAsync(service.OtherFounders) : service.FormAsync();

        // A single node only has to write a file, so return with the cluster formed.
        if (options is { FounderCount: 1, Join.Count: 0, FormerPeers: null, FormerMembers.Count: 0 })
            await service.Formed.WaitAsync(cancellationToken).ConfigureAwait(false);
        return service;
    }

    /// <summary>Makes the node a member of its stored cluster. Until then it only answers inquiries, and dials no peer.</summary>
    public void Resume() => BecomeMember(Record, _stored!, ServingFinding.Confirmed);

    /// <summary>Adopts the newest state of this node's cluster among some answers. Returns false if there is none.</summary>
    public bool Adopt(ClusterSurvey survey)
    {
        if (survey.Find(State.ClusterId)?.State is not { } state)
            return false;
        Publish(state);
        return true;
    }

    /// <inheritdoc cref="NodeRegistration.WaitForPeersAsync"/>
    public Task WaitForPeersAsync(CancellationToken cancellationToken) => _registration.WaitForPeersAsync(cancellationToken);

    /// <summary>Opens this node's metadata replica with a known id.</summary>
    public MetadataReplica OpenReplica(ReplicaId replicaId, long generation, LogIndex compacted)
    {
        MetadataReplica replica = MetadataReplica.Open(new()
        {
            Replica = replicaId,
            Formation = Record,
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

    /// <summary>Sets the Raft group of the replica that <see cref="OpenReplica"/> returned.</summary>
    public void Attach(IRaftGroup group) => Replica!.Attach(group);

    /// <summary>Closes this node's replica after it has left the metadata group. Dispose its Raft group first.</summary>
    public async ValueTask CloseReplicaAsync()
    {
        if (Replica is not { } replica)
            return;
        _client.Replica = null;
        replica.StateChanged -= Publish;
        replica.LeadershipChanged -= OnLeadershipChanged;
        await replica.DisposeAsync().ConfigureAwait(false);
    }

    /// <summary>Starts the loops that plan and carry out placement.</summary>
    /// <param name="findGroup">Finds a shard's open Raft group on this node.</param>
    /// <param name="split">Splits a shard that this node leads, and returns true if the split is committed.</param>
    /// <param name="mayLead">Tells whether a node's disk and files let it lead a shard. If null, every node may lead.</param>
    /// <param name="load">Returns the homes and their load, or null while they are unknown.</param>
    public void StartPlacement(
        Func<ShardId, IRaftGroup?> findGroup, Func<ShardSplit, ShardInfo, CancellationToken, Task<bool>> split,
        Func<string, ShardId, bool>? mayLead = null, Func<ClusterLoad?>? load = null) =>
        _placement = Task.WhenAll(
            RunAsync("placement planning", new PlacementLoop(_options, _known, _client, load, _stop.Token).RunAsync),
            RunAsync("placement steps", new GroupStepRunner(_options, _known, _client, findGroup, split, mayLead, _stop.Token).RunAsync));

    /// <inheritdoc cref="MetadataClient.ProposeAsync"/>
    public ValueTask<MetadataOutcome> ProposeAsync(MetadataCommand command, CancellationToken cancellationToken) =>
        _client.ProposeAsync(command, cancellationToken);

    /// <inheritdoc cref="MetadataClient.ProposeCountingAsync"/>
    public ValueTask<(MetadataOutcome Outcome, int Attempts)> ProposeCountingAsync(
        MetadataCommand command, CancellationToken cancellationToken) => _client.ProposeCountingAsync(command, cancellationToken);

    /// <inheritdoc cref="NodeRegistration.RaiseFeatureLevelAsync"/>
    public ValueTask<bool> RaiseFeatureLevelAsync(int level, CancellationToken cancellationToken) =>
        _registration.RaiseFeatureLevelAsync(level, cancellationToken);

    /// <summary>Waits until the latest state satisfies a condition. The condition is also checked when this node is rejected.</summary>
    public ValueTask<ClusterState> WaitForAsync(Func<ClusterState, bool> condition, CancellationToken cancellationToken) =>
        _known.WaitForAsync(condition, cancellationToken);

    /// <inheritdoc cref="KnownClusterState.WaitForNewerStateAsync"/>
    public Task WaitForNewerStateAsync(ulong version, TimeSpan waitMax) => _known.WaitForNewerStateAsync(version, waitMax);

    /// <inheritdoc cref="KnownClusterState.NextRoundAsync"/>
    public Task NextRoundAsync(ulong version, TimeSpan period) => _known.NextRoundAsync(version, period);

    /// <inheritdoc cref="TimestampClient.Learn"/>
    public void Learn(Timestamp timestamp) => _timestamps.Learn(timestamp);

    /// <inheritdoc cref="MetadataClient.NoteLeader"/>
    public void NoteLeader(string nodeId) => _client.NoteLeader(nodeId);

    /// <summary>
    /// Returns <see cref="TimestampOracle.HistoryNeededFrom"/> on the metadata group's leader, and zero on other nodes (R28).
    /// </summary>
    public Timestamp HistoryNeededFrom()
    {
        if (Replica is not { } replica)
            return Timestamp.Zero;
        replica.Oracle.Report(NodeId, _forwarded.With(_timestamps.OldestOpenSnapshot()));
        return replica.Oracle.HistoryNeededFrom(SnapshotHolders, State.HistoryWindow);
    }

    /// <summary>Like <see cref="HistoryNeededFrom"/>, but for the open snapshots alone.</summary>
    public Timestamp OldestSnapshotInCluster()
    {
        if (Replica is not { } replica)
            return Timestamp.Zero;
        replica.Oracle.Report(NodeId, _forwarded.With(_timestamps.OldestOpenSnapshot()));
        return replica.Oracle.OldestSnapshot(SnapshotHolders);
    }

    private NodeInfo[] SnapshotHolders => [.. State.Nodes, .. ClientNodes.WithSnapshots(_options.TimeProvider)];

    /// <summary>Builds this node's handshake message.</summary>
    /// <param name="logEnd">The node log's durable position.</param>
    public HandshakeHello Hello(ulong logEnd) => new()
    {
        ClusterId = LastKnown?.ClusterId ?? Guid.Empty,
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

    /// <summary>Adopts the state of a member or a seed, without needing a link. Returns false if none has answered.</summary>
    public async Task<bool> InquireAsync(bool waitsForAll, CancellationToken cancellationToken)
    {
        ClusterState own = State;
        ClusterSurvey survey = await new ClusterInquiry(_options).SurveyAsync(
            [.. _options.Seeds, .. own.AddressesExcept(NodeId)], cancellationToken,
            isEnough: answers => !waitsForAll && answers.Find(own.ClusterId)?.IsServing == true).ConfigureAwait(false);
        return Adopt(survey);
    }

    /// <inheritdoc cref="ClusterInquiry.SurveyAsync"/>
    public Task<ClusterSurvey> SurveyAsync(IEnumerable<EndPoint> addresses, CancellationToken cancellationToken) =>
        new ClusterInquiry(_options).SurveyAsync(addresses, cancellationToken);

    /// <summary>Rejects the node for the rest of the run, and logs that. Only the first reason is kept.</summary>
    public void Reject(ServingFinding finding, ConfigurationException rejection)
    {
        if (Rejection is null)
            MetadataLog.Refused(_options.Logger, NodeId, rejection.Message);
        _membership.Note(finding, rejection);
    }

    /// <summary>Handles <c>PeerNetwork.PeerRefused</c>: a handshake with a peer was refused.</summary>
    public void OnPeerRefused(PeerRefusal refusal) => _membership.OnPeerRefused(refusal);

    /// <summary>Handles <c>PeerNetwork.PeerStateChanged</c>: a link to a peer was opened or lost.</summary>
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
            FormationView question => await AnswerAsync(question, cancellationToken).ConfigureAwait(false),
            JoinRequest join => await AnswerAsync(join, cancellationToken).ConfigureAwait(false),
            FormationMessage other => throw new InvalidDataException($"{other.GetType().Name} from {from} is not a request."),
        };
        return answer.Encode();
    }

    /// <summary>Stops the background loops and checkpoints this node's replica. Call this before disposing the Raft groups.</summary>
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

    // ---- forming and joining

    private ClusterFormation NewFormation(ClusterState? record) =>
        new(FormationSettings.Of(_options, _addresses.OwnText, hasRecord: record is not null), record, _options.Link,
            _files.SaveRecordAsync, _options.Logger);

    private IReadOnlyList<EndPoint> OtherFounders =>
        [.. _options.Role.Others, .. _options.Members.Where(member => member.Key != NodeId).Select(static member => member.Value)];

    private async ValueTask<FormationView> AnswerAsync(FormationView question, CancellationToken cancellationToken)
    {
        FormationView answer = await Volatile.Read(ref _formation).AnswerAsync(question, cancellationToken).ConfigureAwait(false);
        if (question.Standing != FormationStatus.Inquiring || answer.Standing != FormationStatus.Formed)
            return answer;
        bool isServing = Current is { } state && PlacementPlanner.HasMajority(state, state.MetadataGroup.Replicas, _client.IsReachable);
        return answer with
        {
            Standing = Rejection is not null ? FormationStatus.Refused : isServing ? FormationStatus.Formed : FormationStatus.Waiting,
        };
    }

    private ValueTask<JoinAnswer> AnswerAsync(JoinRequest join, CancellationToken cancellationToken)
    {
        _wasAskedToAdmit = true;
        return _joins.AnswerAsync(join, isMember: Formed.IsCompletedSuccessfully && Rejection is null, cancellationToken);
    }

    private async Task FormAsync()
    {
        try
        {
            if (_options.FormerPeers is { } calling && await calling.WaitAsync(_stop.Token).ConfigureAwait(false) is [_, ..] peers)
            {
                await JoinAsync(peers).ConfigureAwait(false);
                if (Formed.IsCompleted)
                    return;
            }

            _formation.Start();
            ClusterState record = await _formation.Completed.ConfigureAwait(false);
            BecomeMember(record, record);
        }
        catch (ReplacementException replaced)
        {
            // An initial member that lost its data directory rejoins as a replacement, through the other configured members.
            if (_options.Role.Own is null)
                MetadataLog.Replaces(_options.Logger, NodeId, replaced.Message);
            await JoinAsync(OtherFounders).ConfigureAwait(false);
        }
        catch (ConfigurationException otherName) when (otherName.Setting == nameof(_options.ClusterName))
        {
            await JoinPastStrayAsync(otherName).ConfigureAwait(false);
        }
        catch (Exception error)
        {
            FailEntering(error);
        }
    }

    /// <summary>One named node has another cluster name. That keeps this node out only if no other is a member of its cluster.</summary>
    private async Task JoinPastStrayAsync(ConfigurationException otherName)
    {
        Task<ClusterSurvey> asking = SurveyAsync(OtherFounders, _stop.Token);
        await ((Task)asking).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
        if (asking.IsCompletedSuccessfully && (await asking.ConfigureAwait(false)).Clusters.Any(static each => each.State is not null))
            await JoinAsync(OtherFounders).ConfigureAwait(false);
        else
            FailEntering(otherName);
    }

    private async Task JoinAsync(IReadOnlyList<EndPoint> addresses)
    {
        try
        {
            while (!await _addresses.TryFindOwnToJoinAsync([.. addresses, .. _options.FormerMembers], NoteJoinWait).ConfigureAwait(false))
                await Task.Delay(MetadataClient.Backoff.Longest, _stop.Token).ConfigureAwait(false);
            ClusterState? state = await ClusterJoin.RunAsync(
                new() { ClusterName = _options.ClusterName, Node = _registration.Describe() }, _search = new(_options, addresses),
                _options.Link!, NoteJoinWait, _options.Logger, _stop.Token).ConfigureAwait(false);
            if (state is null)
                return;

            // The member that has admitted the node may have come up after the search had checked this.
            EncryptedNodes.CheckJoin(state, _options.NodeId, _options.IsEncrypted);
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

    private async Task EnterAsClientAsync()
    {
        try
        {
            ClusterState state = await _options.EnterAsClient!(NoteJoinWait, _stop.Token).ConfigureAwait(false);
            BecomeMember(state, state);
        }
        catch (Exception error)
        {
            FailEntering(error);
        }
    }

    private void NoteJoinWait(EndPoint address, string why) => _joinWaits[address] = why;

    private void BecomeMember(ClusterState record, ClusterState latest, ServingFinding finding = ServingFinding.Admitted)
    {
        _files.BeginAt(latest.Version);
        Volatile.Write(ref _record, record);
        Publish(latest);
        _membership.BecomeMember(finding, record);
        StateFollower follower = new(_options, _known, _client, Publish, _stop.Token);
        _upkeep = Task.WhenAll(
            _options.EnterAsClient is null ? RunAsync("node registration", _registration.RunAsync) : Task.CompletedTask,
            RunAsync("metadata updates", follower.RunAsync),
            RunAsync("metadata cache", () => _files.RunAsync(MaySaveAsync)), RunAsync("clock check", _clock.RunAsync),
            RunAsync("peer search", _addresses.LookForMovedAsync));
    }

    // An old copy keeps the state of its own moment, because all nodes may yet go back to that.
    private async Task<bool> MaySaveAsync(ClusterState state)
    {
        if (_stored is not null && !_hasAskedPeers && state.HasSeveralNodes)
        {
            await WaitForPeersAsync(_stop.Token).ConfigureAwait(false);
            _hasAskedPeers = true;
        }

        _membership.Check(state);
        return _membership.State != ServingState.OldCopy;
    }

    private void FailEntering(Exception error)
    {
        if (error is ConfigurationException rejection)
            Reject(ServingFinding.NotMember, rejection);
        else if (error is OperationCanceledException)
            FailEntering(new ObjectDisposedException(nameof(ShardForge), $"Node {NodeId} was stopped before it was a member."));
        else
            _membership.Note(ServingFinding.StartFailed, error);
    }

    // ---- state changes

    /// <summary>
    /// Adopts a state if it is newer than the known one. The links are updated before waiters wake, so that they can reach the new state's
    /// nodes.
    /// </summary>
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
        if (state.FeatureLevel >= FeatureLevels.MinSupported)
            _client.AllowTimestamps();
        _membership.Check(state);
    }

    private void OnLeadershipChanged()
    {
        _client.OnLeadershipChanged();
        if (Replica?.TryGetServingTerm(out Term _) == true)
            MetadataLog.Serving(_options.Logger, NodeId);
    }

    private Task RunAsync(string name, Func<Task> loop) =>
        _options.Tasks.RunToEndAsync(name, loop, _stop.Token, error => MetadataLog.UpkeepFailed(_options.Logger, NodeId, error));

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
