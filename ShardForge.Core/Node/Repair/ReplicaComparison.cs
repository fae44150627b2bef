using ShardForge.Common;
using ShardForge.Consensus;
using ShardForge.Metadata.Formats;

namespace ShardForge.Node.Repair;

/// <summary>Compares the replicas of a shard by a hash of their state at one log index, and tells each whether it differs (R66).</summary>
/// <remarks><code>
/// 1. BeginHash   every replica is given an index a little beyond the commit index
/// 2. Reach       the leader fills the log up to that index, and each apply loop holds the state there
///                if a busy replica had already passed the index, everything starts again with a later one
/// 3. Next        each replica hashes the held state, a part at a time, while it goes on applying entries
/// 4. Judge       a replica differs unless a majority of those that answered has its hash
///    Outvote     if a majority of all members has another hash, the replica also stops, and is rebuilt
/// </code>
/// Replicas that are down, far behind, corrupt or of an older build are left out.
/// </remarks>
internal sealed class ReplicaComparison(NodeCore core, OpenReplicas replicas, ReplicaReadService service)
{
    /// <summary>Compares the replicas of a shard of which this node has one.</summary>
    /// <param name="shard">The shard.</param>
    /// <param name="bytesPerSecond">The rate at which each replica reads in a background comparison, which leaves out the replicas with
    /// cold SSTables. Null compares all replicas at full speed.</param>
    /// <param name="cancellationToken">Cancels the comparison.</param>
    /// <returns>A sentence for each replica that differs, by node, or null if fewer than two replicas could be compared.</returns>
    public async Task<Dictionary<string, string>?> RunAsync(ShardId shard, long? bytesPerSecond, CancellationToken cancellationToken)
    {
        CopyRequestKind begin = bytesPerSecond is null ? CopyRequestKind.BeginHash : CopyRequestKind.BeginLocalHash;
        for (int lead = 16; lead <= ReplicaReadService.LeadMax; lead *= 8)
        {
            if (replicas.FindGroup(shard) is not { Status: { Members.Count: > 1 } status } group)
                return null;
            LogIndex index = new(group.CommitIndex.Value + lead);
            CopyRequest request = new(begin, shard.Value, index);
            Participant?[] asked = await Task.WhenAll(status.Members.Select(member => BeginAsync(member, request, cancellationToken)))
                .ConfigureAwait(false);
            Participant[] all = [.. asked.OfType<Participant>()];
            try
            {
                // Without the leader, nobody would fill the log.
                if (all.Length < 2 || !Array.Exists(all, each => each.Replica == status.Leader))
                    return null;
                byte[]?[] reached = await Task.WhenAll(all.Select(each => AskAsync(each, CopyRequestKind.Reach, cancellationToken)))
                    .ConfigureAwait(false);
                if (Array.Exists(reached, static answer => answer is [0]))
                    continue;

                // A replica that has missed the request would answer the next one with a part of a copy.
                await Task.WhenAll(all.Where((_, at) => reached[at] is not null)
                    .Select(each => HashAsync(each, bytesPerSecond, cancellationToken))).ConfigureAwait(false);
                Participant[] hashed = [.. all.Where(static each => each.Hash is not null)];
                return await JudgeAsync(hashed, status.Members.Count, shard, index, cancellationToken).ConfigureAwait(false);
            }
            finally
            {
                await Task.WhenAll(all.Select(each => service.EndAsync(each.NodeId, each.Session))).ConfigureAwait(false);
            }
        }

        return null;
    }

    private async Task<Participant?> BeginAsync(RaftMember member, CopyRequest request, CancellationToken cancellationToken) =>
        core.IsReachable(member.NodeId)
        && await service.AskAsync(member.NodeId, request, cancellationToken).ConfigureAwait(false) is { } answer
            ? new Participant(member, new MetadataReader(answer).Int64()) : null;

    private Task<byte[]?> AskAsync(Participant replica, CopyRequestKind kind, CancellationToken cancellationToken) =>
        service.AskAsync(replica.NodeId, new CopyRequest(kind, replica.Session), cancellationToken);

    private async Task HashAsync(Participant replica, long? bytesPerSecond, CancellationToken cancellationToken)
    {
        RateLimiter rate = RateLimiter.WithoutFirstBurst(bytesPerSecond);
        while (await AskAsync(replica, CopyRequestKind.Next, cancellationToken).ConfigureAwait(false) is { } answer)
        {
            MetadataReader reader = new(answer);
            long bytes = reader.Int64();
            if (bytes == 0)
            {
                replica.Hash = Convert.ToHexString(reader.Bytes());
                return;
            }

            // The pause is limited, because an idle session expires.
            await rate.WaitAsync(bytes, TimeSpan.FromSeconds(30), cancellationToken).ConfigureAwait(false);
        }
    }

    private async Task<Dictionary<string, string>?> JudgeAsync(
        Participant[] all, int members, ShardId shard, LogIndex index, CancellationToken cancellationToken)
    {
        if (all.Length < 2)
            return null;
        Dictionary<string, string> verdicts = new(StringComparer.Ordinal);
        string? agreed = Array.Find(all, one => 2 * all.Count(other => other.Hash == one.Hash) > members)?.Hash;
        foreach (Participant replica in all)
        {
            string[] others = [.. all.Where(other => other.Hash != replica.Hash).Select(static other => other.NodeId)];
            if (2 * others.Length >= all.Length)
            {
                verdicts[replica.NodeId] = $"The replica of shard {shard.Value} on node {replica.NodeId} differs from "
                    + $"{(others.Length == 1 ? "that" : "those")} on {string.Join(" and ", others)} at log index {index.Value}.";
            }

            CopyRequestKind kind = agreed is null || agreed == replica.Hash ? CopyRequestKind.Judge : CopyRequestKind.Outvote;
            CopyRequest verdict = new(kind, replica.Session, index, verdicts.GetValueOrDefault(replica.NodeId));
            await service.AskAsync(replica.NodeId, verdict, cancellationToken).ConfigureAwait(false);
        }

        return verdicts;
    }

    private sealed class Participant(RaftMember member, long session)
    {
        public string NodeId => member.NodeId;

        public ReplicaId Replica => member.Replica;

        public long Session => session;

        public string? Hash { get; set; }
    }
}
