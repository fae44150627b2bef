namespace ShardForge.Consensus.Members;

/// <summary>An immutable view of a group's current configuration, from the local replica's perspective.</summary>
/// <remarks>
/// The local replica need not be a member: it may be a learner, or already removed. A non-member follows the leader, but never starts an
/// election.
/// </remarks>
internal sealed class RaftMembers
{
    private readonly RaftMember[] _members;     // an array, because it is searched for every message

    public RaftMembers(ReadOnlyMemory<byte> configuration, IReadOnlyList<RaftMember> members, RaftPeer[] remote, bool hasLocal)
    {
        Configuration = configuration;
        _members = [.. members];
        Remote = remote;
        HasLocal = hasLocal;
    }

    public ReadOnlyMemory<byte> Configuration { get; }

    public IReadOnlyList<RaftMember> Members => _members;

    /// <summary>The members on other nodes.</summary>
    public RaftPeer[] Remote { get; }

    /// <summary>Whether the local replica is a member.</summary>
    public bool HasLocal { get; }

    public bool IsAlone => HasLocal && Remote.Length == 0;

    /// <summary>
    /// Whether this view is of the given configuration. The comparison is by content, because compaction changes a configuration's index.
    /// </summary>
    public bool Is(ReadOnlyMemory<byte> configuration) =>
        configuration.Equals(Configuration) || configuration.Span.SequenceEqual(Configuration.Span);

    public RaftMember? Find(ReplicaId replica) => RaftMember.Find(_members, replica, static (member, id) => member.Replica == id);

    public RaftPeer? FindRemote(ReplicaId replica)
    {
        foreach (RaftPeer peer in Remote)
        {
            if (peer.Member.Replica == replica)
                return peer;
        }

        return null;
    }
}

/// <summary>A single-server membership change (R39).</summary>
internal enum MemberChange
{
    Add,
    Remove,
}
