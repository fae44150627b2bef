using System.Diagnostics.CodeAnalysis;
using ShardForge.Consensus.Messages;

namespace ShardForge.Consensus.Elections;

/// <summary>Counts the responses of one vote or pre-vote round, and cancels the outstanding requests once the result is certain.</summary>
/// <remarks>
/// DotNext waits for every member, and treats the round as lost if a response is still missing at the candidate's timeout. One hung node
/// could therefore delay or prevent every election.
/// </remarks>
[SuppressMessage(
    "Design", "CA1001", Justification = "The source has no timer and no wait handle; late callers may still look at its token.")]
internal sealed class ElectionRound(RaftMessageKind kind, Term term, int memberCount)
{
    private readonly CancellationTokenSource _decided = new();
    private readonly HashSet<ReplicaId> _asked = [];
    private int _granted, _refused;

    public CancellationToken Decided => _decided.Token;

    /// <summary>Whether so many members have refused that the round cannot be won.</summary>
    public bool IsLost => Volatile.Read(ref _refused) * 2 >= memberCount;

    /// <summary>
    /// Adds a vote request to this round. Returns false if it belongs to another round; each member is asked once in a round.
    /// </summary>
    public bool TryJoin(RaftMessageKind askedKind, Term askedTerm, ReplicaId member)
    {
        if (askedKind != kind || askedTerm != term)
            return false;
        lock (_asked)
            return _asked.Add(member);
    }

    public void Report(bool isGranted)
    {
        int granted = isGranted ? Interlocked.Increment(ref _granted) : Volatile.Read(ref _granted);
        int refused = isGranted ? Volatile.Read(ref _refused) : Interlocked.Increment(ref _refused);
        if (granted * 2 > memberCount || refused * 2 >= memberCount)
            _decided.Cancel();
    }
}
