using System.Globalization;
using ShardForge.Consensus;
using ShardForge.Testing;
using static ShardForge.Tests.Cluster.TestData;

namespace ShardForge.Tests.Cluster;

/// <summary>Pessimistic locks live in the leader's memory, but their holders must not notice a planned leadership transfer.</summary>
[Parallelizable(ParallelScope.All)]
public sealed class LeadershipTransferLockTests
{
    private static readonly byte[] s_key = Bytes("counter");

    [Test]
    public async Task R20_Transactions_that_lock_their_writes_have_no_conflict_during_leadership_transfers()
    {
        await using ShardForgeTestCluster cluster = await ShardForgeTestCluster.StartAsync();
        ShardId shard = cluster[0].Node.Router.Maps.Current!.Find(s_key).Shard;
        using CancellationTokenSource stop = new();
        Task<int>[] counting = [.. Enumerable.Range(0, 6).Select(worker => CountAsync(cluster[worker % 3], stop.Token))];

        for (int moves = 0; moves < 6;)
        {
            IRaftGroup? leader = Enumerable.Range(0, 3).Select(node => cluster[node].Node.FindGroup(shard))
                .FirstOrDefault(static group => group?.Status.IsLeader == true);
            ReplicaId? next = leader?.Status.Members.First(member => member.Replica != leader.LocalReplica).Replica;
            if (leader is not null && await leader.TransferLeadershipAsync(next, CancellationToken.None))
                moves++;
            await Task.WhenAny(Task.Delay(TimeSpan.FromMilliseconds(50)), Task.WhenAll(counting));
            if (Array.Exists(counting, static worker => worker.IsFaulted))
                break;
        }

        await stop.CancelAsync();
        int[] counts = await Task.WhenAll(counting);
        Assert.That(int.Parse(Text(await cluster[0].GetAsync(s_key))!, CultureInfo.InvariantCulture), Is.EqualTo(counts.Sum()));
    }

    // An unknown outcome would make the total uncertain. None occurs here, because no node dies.
    private static async Task<int> CountAsync(ShardForgeCluster node, CancellationToken stop)
    {
        int count = 0;
        while (!stop.IsCancellationRequested)
        {
            await using ShardForgeTransaction transaction = await node.BeginTransactionAsync(cancellationToken: CancellationToken.None);
            string? before = Text(await transaction.GetForUpdateAsync(s_key, CancellationToken.None));
            await Task.Delay(TimeSpan.FromMilliseconds(2), CancellationToken.None);
            int next = before is null ? 1 : int.Parse(before, CultureInfo.InvariantCulture) + 1;
            await transaction.PutAsync(s_key, Bytes($"{next}"), CancellationToken.None);
            await transaction.CommitAsync(CancellationToken.None);
            count++;
        }

        return count;
    }
}
