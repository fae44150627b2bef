using ShardForge.Common;
using ShardForge.Consensus;
using ShardForge.Metadata.Formats;

namespace ShardForge.Metadata.Group;

/// <summary>Whether a proposal was applied.</summary>
internal enum ProposalStatus
{
    /// <summary>The command was applied, and the outcome holds its result.</summary>
    Applied,

    /// <summary>The command will never be applied: this replica is not the leader, or another entry replaced it.</summary>
    NotApplied,

    /// <summary>The command may still be applied. Metadata commands are safe to retry.</summary>
    Unknown,
}

/// <summary>The status of a proposal and, if it was applied, the command's outcome.</summary>
internal readonly record struct ProposalResult(ProposalStatus Status, MetadataOutcome Outcome)
{
    public static ProposalResult NotApplied => new(ProposalStatus.NotApplied, MetadataOutcome.None);

    public static ProposalResult Unknown => new(ProposalStatus.Unknown, MetadataOutcome.None);
}

/// <summary>This replica's proposals and their waiters.</summary>
/// <remarks>
/// Each entry carries the replica id and a sequence number. A replica leads a term in only one run, so (replica, term, sequence) is unique.
/// A waiter is registered before its entry can be applied, and ends in one of three ways: the entry is applied; another entry is applied at
/// its index, so it is lost; or this replica stops leading, so the outcome is unknown.
/// </remarks>
internal sealed partial class MetadataReplica
{
    private readonly Dictionary<ulong, Proposal> _proposals = [];
    private ulong _sequence;
    private bool _closed;

    /// <summary>Proposes a command if this replica is the serving leader, and waits for the result.</summary>
    public async ValueTask<ProposalResult> ProposeAsync(MetadataCommand command, CancellationToken cancellationToken) =>
        TryGetServingTerm(out Term term) ? await ProposeAsync(term, command).WaitAsync(cancellationToken).ConfigureAwait(false)
            : ProposalResult.NotApplied;

    public async Task<bool> PersistWindowAsync(Term term, Timestamp end)
    {
        ProposalResult result = await ProposeAsync(term, new OracleWindowCommand(end)).ConfigureAwait(false);
        return result is { Status: ProposalStatus.Applied, Outcome: MetadataOutcome.Ok };
    }

    public Task EndLeasesAsync(Term term) =>
        Task.WhenAll(Leases.Live.Select(lease => ProposeAsync(term, new EndLockLeaseCommand(lease.Number))));

    private Task<ProposalResult> ProposeAsync(Term term, MetadataCommand command)
    {
        lock (_gate)
        {
            if (_closed || _group is null || _servingTerm != term.Value)
                return Task.FromResult(ProposalResult.NotApplied);
            Proposal proposal = new(term);
            ulong sequence = ++_sequence;
            MetadataWriter writer = new();
            writer.Number(Replica.Value).Number(sequence);
            command.Write(writer);
            _proposals.Add(sequence, proposal);
            if (!_group.TryPropose(term, writer.ToArray(), out LogIndex index))
            {
                _proposals.Remove(sequence);
                return Task.FromResult(ProposalResult.NotApplied);
            }

            proposal.Index = index;
            // The index was already applied, inside the call, and held a different entry.
            if (_image.AppliedIndex >= index && _proposals.Remove(sequence))
                return Task.FromResult(ProposalResult.NotApplied);
            return proposal.Ended.Task;
        }
    }

    /// <summary>Fails the proposals whose index was applied with a different entry.</summary>
    private void LoseProposalsLocked(LogIndex applied, ref List<(Proposal Proposal, ProposalResult Result)>? ended)
    {
        if (_proposals.Count == 0)
            return;
        foreach ((ulong sequence, Proposal proposal) in _proposals)
        {
            if (proposal.Index != default && proposal.Index <= applied)
            {
                _proposals.Remove(sequence);
                (ended ??= []).Add((proposal, ProposalResult.NotApplied));
            }
        }
    }

    private void GiveUpProposalsLocked(RaftStatus status, ref List<(Proposal Proposal, ProposalResult Result)>? ended)
    {
        foreach ((ulong sequence, Proposal proposal) in _proposals)
        {
            if (!status.IsLeader || status.Term != proposal.Term)
            {
                _proposals.Remove(sequence);
                (ended ??= []).Add((proposal, ProposalResult.Unknown));
            }
        }
    }

    private static void EndProposals(List<(Proposal Proposal, ProposalResult Result)>? ended)
    {
        if (ended is null)
            return;
        foreach ((Proposal proposal, ProposalResult result) in ended)
            proposal.Ended.Complete(result);
    }

    private sealed class Proposal(Term term)
    {
        public Term Term { get; } = term;

        /// <summary>The entry's log index, or 0 until the group has assigned it.</summary>
        public LogIndex Index { get; set; }

        public LoopCompletion<ProposalResult> Ended { get; } = new();
    }
}
