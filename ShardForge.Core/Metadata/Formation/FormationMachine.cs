using ShardForge.Metadata.Rebalancing;

namespace ShardForge.Metadata.Formation;

/// <summary>
/// The state machine that turns an empty node into a member: it either forms the cluster or adopts the record of a formed one (R37). The
/// class has no clock, disk, network or randomness.
/// </summary>
/// <remarks>
/// <para>Every unformed node repeatedly polls the other initial members, and answers their polls. The member with the smallest id, the
/// <em>founder</em>, creates the formation record once every other member has answered "empty" to a request of its current run. The record
/// lists each member with the data directory (instance) that answered. The founder makes the record durable before revealing it, and a node
/// that adopts it makes it durable before reporting itself as formed.</para>
/// <para>Two clusters cannot form (no split brain). A founder stores its record, so a second record implies that the first founder's
/// directory was lost. Serving anything under the first record needs a majority, so another member must have adopted it. If that happened
/// before the second founder polled that member, it answers "formed", and no second record is created. Otherwise the first such late
/// adopter got the record from the first founder, whose instance it already knew to be superseded, and a superseded instance is ignored. If
/// only the first founder had the record, nothing was ever served under it.</para>
/// <para>A crash before the record is durable leaves an empty node, which starts over. A crash after that leaves a member.</para>
/// <para>The class is not thread-safe; its owner holds a lock.</para>
/// </remarks>
internal sealed class FormationMachine
{
    private readonly FormationSettings _settings;
    private readonly string[] _members;
    private readonly Dictionary<string, FormationView> _empty = new(StringComparer.Ordinal);
    private readonly Dictionary<string, Guid> _instances = new(StringComparer.Ordinal);
    private readonly HashSet<Guid> _superseded = [];

    /// <param name="settings">The node's configuration.</param>
    /// <param name="record">The formation record found on disk, or null.</param>
    public FormationMachine(FormationSettings settings, ClusterState? record)
    {
        _settings = settings;
        _members = [.. settings.Members.Keys.Order(StringComparer.Ordinal)];
        Invariant.Require(_members.Contains(settings.OwnName, StringComparer.Ordinal));
        Record = record;
        Current = record;
        Phase = record is null ? FormationPhase.Asking : FormationPhase.Formed;
    }

    public FormationPhase Phase { get; private set; }

    /// <summary>
    /// The formation record, once it is decided. The record is durable when <see cref="Phase"/> is <see cref="FormationPhase.Formed"/>.
    /// </summary>
    public ClusterState? Record { get; private set; }

    /// <summary>The latest known cluster state, against which requesting nodes are checked.</summary>
    public ClusterState? Current { get; set; }

    /// <summary>Whether this node has the smallest id, and so forms the cluster.</summary>
    private bool IsFounder => string.Equals(_members[0], _settings.OwnName, StringComparison.Ordinal);

    private bool IsListed => _settings.ListedAs is not null;

    /// <summary>Starts formation: an unformed node polls all others, and a single node forms at once.</summary>
    public void Start(List<FormationEffect> effects)
    {
        if (Phase != FormationPhase.Asking)
            return;
        AskOthers(effects);
        FormIfComplete(effects);
    }

    /// <summary>Handles another node's poll. The owner carries out the effects, and then responds with <see cref="AnswerTo"/>.</summary>
    public void OnQuestion(FormationView view, List<FormationEffect> effects)
    {
        if (Phase != FormationPhase.Asking || !IsOfThisCluster(view) || !(IsListed || IsMember(view.NodeId)) || !Observe(view))
            return;
        if (!IsMember(view.NodeId) || view.NodeId == _settings.OwnName)
            return;
        // A poll may be stale and proves nothing, but it is a reason to poll back: a formed member has the record, and an empty one may be
        // the last one missing.
        if (view.Standing == FormationStatus.Formed || (IsFounder && !_empty.ContainsKey(view.NodeId)))
            effects.Add(new AskEffect(view.NodeId));
    }

    /// <summary>Handles the response to a poll of this run.</summary>
    /// <param name="asked">The member whose address was polled.</param>
    /// <param name="view">The response.</param>
    /// <param name="effects">Receives the actions for the owner to carry out.</param>
    public void OnAnswer(string asked, FormationView view, List<FormationEffect> effects)
    {
        if (Phase != FormationPhase.Asking)
            return;
        if (!IsOfThisCluster(view))
        {
            Refuse(FormationRefusal.OtherCluster,
                $"the node at the address of {asked} ({_settings.Members[asked]}) is in cluster '{view.ClusterName}', not in "
                + $"'{_settings.ClusterName}'", effects);
            return;
        }

        if (IsListed ? IsTaken(asked, view) : !string.Equals(asked, view.NodeId, StringComparison.Ordinal))
        {
            Refuse(FormationRefusal.WrongNode, $"the node at the address of {asked} ({_settings.Members[asked]}) is {view.NodeId}",
                effects);
            return;
        }

        if (!Observe(view))
            return;
        if (view.Refusal != FormationRefusal.None)
        {
            Refuse(view.Refusal, $"{view.NodeId} refused {_settings.NodeId} with the data directory {_settings.InstanceId}", effects);
            return;
        }

        // Forget any earlier "empty" response, because only the latest one counts.
        _empty.Remove(asked);
        switch (view.Standing)
        {
            case FormationStatus.Formed when view.Record is not null:
                Take(view.Record, effects);
                break;
            case FormationStatus.Empty or FormationStatus.Refused
                when IsListed && !view.Members.SequenceEqual(_members, StringComparer.Ordinal):
                // Old and new lists coexist during a deployment.
                break;
            case FormationStatus.Empty or FormationStatus.Refused when !view.Members.SequenceEqual(_members, StringComparer.Ordinal):
                Refuse(FormationRefusal.OtherMembers,
                    $"{view.NodeId} lists {string.Join(", ", view.Members)}, this node {string.Join(", ", _members)}", effects);
                break;
            case FormationStatus.Empty:
                _empty.Add(asked, view);
                FormIfComplete(effects);
                break;
            default:
                break;
        }
    }

    /// <summary>Handles a handshake that failed because the member's address belongs to another cluster.</summary>
    public void OnWrongCluster(string asked, string reason, List<FormationEffect> effects)
    {
        if (Phase == FormationPhase.Asking)
            Refuse(FormationRefusal.OtherCluster, $"at the address of {asked} ({_settings.Members[asked]}): {reason}", effects);
    }

    /// <summary>Called when the record of a <see cref="RecordEffect"/> is durable.</summary>
    public void OnRecorded(List<FormationEffect> effects)
    {
        Invariant.Require(Phase == FormationPhase.Recording);
        Phase = FormationPhase.Formed;
        Current ??= Record;
        // The others poll anyway, but a poll from a formed member makes them do so at once.
        if (IsFounder)
            AskOthers(effects);
    }

    /// <summary>Builds this node's poll.</summary>
    public FormationView Question() => new()
    {
        ClusterName = _settings.ClusterName,
        NodeId = _settings.NodeId,
        InstanceId = _settings.InstanceId,
        OpenCounter = _settings.OpenCounter,
        SupportedFeatureLevel = _settings.SupportedFeatureLevel,
        Members = _members,
        Standing = Phase switch
        {
            FormationPhase.Formed => FormationStatus.Formed,
            FormationPhase.Recording => FormationStatus.Recording,
            FormationPhase.Refused => FormationStatus.Refused,
            _ => _settings.LostCluster == Guid.Empty ? FormationStatus.Empty : FormationStatus.RecordLost,
        },
    };

    /// <summary>Builds this node's response to a poll.</summary>
    public FormationView AnswerTo(FormationView asker)
    {
        FormationView answer = Question();
        if (!IsOfThisCluster(asker))
            return answer with { Refusal = FormationRefusal.OtherCluster };
        if (_superseded.Contains(asker.InstanceId))
            return answer with { Refusal = FormationRefusal.OtherInstance };
        if (Phase != FormationPhase.Formed || asker.Standing == FormationStatus.Formed)
            return answer;
        if (asker.Standing == FormationStatus.Inquiring)
            return answer with { Record = Current };
        return answer with { Refusal = Judge(asker), Record = RecordFor(asker) };
    }

    private FormationRefusal Judge(FormationView asker) => Current!.FindNode(asker.NodeId) switch
    {
        null => FormationRefusal.UnknownNode,
        { IsRemoved: true } => FormationRefusal.NodeRemoved,
        NodeInfo node when node.InstanceId != Guid.Empty && node.InstanceId != asker.InstanceId => FormationRefusal.OtherInstance,
        NodeInfo node when node.OpenCounter > asker.OpenCounter => FormationRefusal.RestoredCopy,
        NodeInfo node when asker.Standing == FormationStatus.Empty && HasOnlyBeenAdmitted(node) => FormationRefusal.OtherInstance,
        _ => FormationRefusal.None,
    };

    /// <summary>
    /// Returns the formation record if it lists the requester. A node that joined later holds only a later state, from which nobody can
    /// start.
    /// </summary>
    private ClusterState? RecordFor(FormationView asker) =>
        Judge(asker) == FormationRefusal.None && Record!.Version == ClusterState.FormationVersion
            && Record.FindNode(asker.NodeId) is not null ? Record : null;

    /// <summary>Whether a node crashed between its admission and storing that. No record is for it, so it has to join again.</summary>
    private bool HasOnlyBeenAdmitted(NodeInfo node) =>
        (Record!.Version != ClusterState.FormationVersion || Record.FindNode(node.NodeId)?.InstanceId != node.InstanceId)
        && Current!.ReplicasOn(node.NodeId).All(hosted => hosted.Replica.Value < node.FirstReplica.Value);

    private void Take(ClusterState record, List<FormationEffect> effects)
    {
        NodeInfo? self = record.FindNode(_settings.NodeId);
        if (record.Version != ClusterState.FormationVersion
            || !string.Equals(record.ClusterName, _settings.ClusterName, StringComparison.Ordinal)
            || self is null
            || (self.InstanceId != Guid.Empty && self.InstanceId != _settings.InstanceId)
            || (_settings.LostCluster != Guid.Empty && _settings.LostCluster != record.ClusterId))
        {
            return;
        }

        Decide(record, effects);
    }

    private void FormIfComplete(List<FormationEffect> effects)
    {
        if (!IsFounder || _settings.LostCluster != Guid.Empty || _empty.Count != _members.Length - 1)
            return;
        NodeInfo[] nodes = new NodeInfo[_members.Length];
        for (int i = 0; i < nodes.Length; i++)
        {
            FormationView view = string.Equals(_members[i], _settings.OwnName, StringComparison.Ordinal) ? Question() : _empty[_members[i]];
            nodes[i] = new()
            {
                NodeId = view.NodeId,
                Address = _settings.Members[_members[i]],
                InstanceId = view.InstanceId,
                OpenCounter = view.OpenCounter,
                SupportedFeatureLevel = view.SupportedFeatureLevel,
            };
        }

        int level = Math.Min(_settings.InitialFeatureLevel, nodes.Min(static node => node.SupportedFeatureLevel));
        nodes = [.. nodes.OrderBy(static node => node.NodeId, StringComparer.Ordinal)];
        bool isDurable = nodes.Any(static node => node.HasDisk);
        string[] hosts = [.. nodes.Where(node => !isDurable || !node.IsInMemory).Select(static node => node.NodeId)];
        int factor = Math.Min(_settings.Cluster.ReplicationFactor, hosts.Length);
        PlacementPlan plan = Placement.Place(hosts, _settings.Cluster.ShardCount, slots => Placement.FactorOf(slots, factor, hosts.Length));
        Decide(
            new()
            {
                ClusterId = _settings.NewClusterId,
                ClusterName = _settings.ClusterName,
                Version = ClusterState.FormationVersion,
                FeatureLevel = level,
                Settings = _settings.Cluster,
                Nodes = nodes,
                MetadataGroup = plan.MetadataGroup,
                Shards = plan.Shards,
                NextReplicaId = plan.NextReplicaId,
            },
            effects);
    }

    private void Decide(ClusterState record, List<FormationEffect> effects)
    {
        Phase = FormationPhase.Recording;
        Record = record;
        effects.Add(new RecordEffect(record));
    }

    private void Refuse(FormationRefusal refusal, string reason, List<FormationEffect> effects)
    {
        Phase = FormationPhase.Refused;
        effects.Add(new RefuseEffect(refusal, reason));
    }

    private void AskOthers(List<FormationEffect> effects)
    {
        foreach (string member in _members)
        {
            if (!string.Equals(member, _settings.OwnName, StringComparison.Ordinal))
                effects.Add(new AskEffect(member));
        }
    }

    /// <summary>
    /// Records which data directory a node runs on. Returns false if that directory was replaced since, so that the message is stale.
    /// </summary>
    private bool Observe(FormationView view)
    {
        if (_superseded.Contains(view.InstanceId))
            return false;
        if (_instances.TryGetValue(view.NodeId, out Guid known) && known != view.InstanceId)
        {
            _superseded.Add(known);
            foreach (string member in _members.Where(member => _empty.GetValueOrDefault(member)?.InstanceId == known))
                _empty.Remove(member);
        }

        _instances[view.NodeId] = view.InstanceId;
        return true;
    }

    /// <summary>Whether a listed node answers with the id of another entry's node.</summary>
    private bool IsTaken(string asked, FormationView view) =>
        view.NodeId == _settings.NodeId || _empty.Any(other => other.Key != asked && other.Value.NodeId == view.NodeId);

    private bool IsOfThisCluster(FormationView view) => string.Equals(view.ClusterName, _settings.ClusterName, StringComparison.Ordinal);

    private bool IsMember(string nodeId) => _settings.Members.ContainsKey(nodeId);
}

/// <summary>The progress of a node through formation.</summary>
internal enum FormationPhase
{
    /// <summary>The node is unformed, and polls and answers the others.</summary>
    Asking,

    /// <summary>The record is decided and is being written to disk.</summary>
    Recording,

    /// <summary>The record is durable, and the node is a member.</summary>
    Formed,

    /// <summary>The node cannot become a member with its configuration.</summary>
    Refused,
}

/// <summary>An action that the state machine asks its owner to carry out.</summary>
internal abstract record FormationEffect;

/// <summary>Poll this member now.</summary>
internal sealed record AskEffect(string NodeId) : FormationEffect;

/// <summary>Make the record durable, then call <see cref="FormationMachine.OnRecorded"/>. Answer no poll until then.</summary>
internal sealed record RecordEffect(ClusterState Record) : FormationEffect;

/// <summary>The node cannot become a member.</summary>
internal sealed record RefuseEffect(FormationRefusal Refusal, string Reason) : FormationEffect;
