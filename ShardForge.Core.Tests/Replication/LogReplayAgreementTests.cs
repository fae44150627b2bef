using ShardForge.Replication.Apply;
using ShardForge.Replication.Leaders;
using ShardForge.Replication.Protocol;
using ShardForge.Replication.Splits;
using ShardForge.Replication.Upkeep;
using ShardForge.Tests.Cluster;
using static ShardForge.Tests.Replication.LeaderRequests;
using static ShardForge.Tests.Replication.Requests;

namespace ShardForge.Tests.Replication;

/// <summary>Replicas agree on the effect of entries that are outdated, repeated or replaced, however they group them.</summary>
internal sealed class LogReplayAgreementTests
{
    [Test]
    public async Task R54_Limits_that_are_applied_together_have_the_effect_that_they_have_one_by_one([Range(1, 3)] int seed)
    {
        await using ScriptedShard shard = await OpenServingAsync();
        System.Random random = new(seed);
        await ReplicaContents.PassTimeAsync(shard);
        (ulong list, ulong limit, ulong tombstones) = (0, 0, 0);
        for (int round = 0; round < 12; round++)
        {
            shard.Group[shard[2].Replica].HoldsApplies = true;
            for (int step = 0; step < 4; step++)
            {
                ulong told = (ulong)Math.Max(0, (round / 2) + random.Next(-1, 2));
                (ulong wanted, ulong kept) = ((ulong)((10 * round) + random.Next(1, 40)), (ulong)((10 * round) + random.Next(1, 40)));
                await ExpectAsync(shard, Question(TransactionRequestKind.HeldLimit, new(told, kept)) with { Timestamp = new(wanted) });
                if (told < list) continue;

                (list, limit) = (told, Math.Max(limit, wanted));
                tombstones = told == 0 ? limit : Math.Max(tombstones, Math.Min(kept, limit));
            }

            shard.Group[shard[2].Replica].HoldsApplies = false;
            await UntilAppliedAsync(shard);
            Assert.That(shard.Replicas.Select(static each =>
                (AppliedState.ReadHeld(each.Engine).Number, AppliedState.ReadRecord(each.Engine).HistoryLimit.Value,
                    AppliedState.ReadHeld(each.Engine).TombstoneLimitAt(each.HistoryLimit).Value)),
                Is.All.EqualTo((list, limit, tombstones)), $"round {round}");
        }
    }

    [Test]
    public async Task R40_A_split_that_is_in_the_log_twice_counts_once_and_also_on_a_node_without_the_child()
    {
        await using ScriptedChildren children = new();
        await using ScriptedShard shard = await OpenServingAsync(options => options with { Epoch = new(1), Children = children });
        SplitSpec split = ModelledShard.HalfSplit() with { Replicas = [.. ModelledShard.HalfSplit().Replicas.Take(2)] };
        byte[] low = ReplicaContents.TableKey("low"), up = ReplicaContents.TableKey("up", 40_000);
        shard.Group[shard[2].Replica].HoldsApplies = true;
        Timestamp limit = (await ExpectAsync(shard, Write("before", low, up))).Timestamp;
        await ExpectAsync(shard, StepOf(Write(null, up), WriteStep.Mark, 0), ShardStatus.Missing);
        await shard[1].RaiseHistoryLimitAsync(limit, default);
        Assert.That(await shard[1].SplitAsync(split, default));
        await ReplicaContents.SendAsync(shard, Write("after", low));

        SplitCommand again = new(TaskCreationOptions.None) { Split = split, ChargedBytes = 0, Leader = null! };
        Assert.That(shard.Group[shard[1].Replica].TryPropose(shard.Group.Term, EntryEncoder.Encode([again], default, split.Epoch), out _));
        shard.Group[shard[2].Replica].HoldsApplies = false;
        await UntilAppliedAsync(shard);

        Assert.That(shard.Replicas.Select(static each => (each.AppliedShape.Slots, AppliedState.ReadRecord(each.Engine).HistoryLimit)),
            Is.All.EqualTo((new SlotRange(0, 32_767), limit)));
        Assert.That((children.Count, ReplicaContents.ListVersions(children[2])), Is.EqualTo((2, "low=before up=before")));
        List<ExpiredOperation> marks = [];
        shard[1].FindExpiredOperations(Timestamp.Max, after: null, entriesMax: 9, marks);
        Assert.That(marks, Is.Empty, "the mark has moved to the child");
    }

    [Test]
    public async Task R22_A_leader_that_is_elected_again_tells_which_of_its_earlier_entries_were_kept([Range(0, 3)] int keptCount)
    {
        await using ScriptedShard shard = await OpenServingAsync();
        Task<ShardResponse>[] earlier = new Task<ShardResponse>[3];
        for (int i = 0; i < earlier.Length; i++)
            earlier[i] = await HoldInLogAsync(shard, Put($"k{i}", "earlier"));

        shard.Group.Elect(shard[1].Replica, keptCount);
        ResumeCommits(shard);
        await ExpectAsync(shard, Put("k0", "next"));
        await ExpectAsync(shard, Put("k0", "last"));

        Assert.That((await Task.WhenAll(earlier)).Select(static response => response.Status),
            Is.EqualTo(Enumerable.Range(0, 3).Select(i => i < keptCount ? ShardStatus.Ok : ShardStatus.NotLeader)));
        Assert.That(shard[1].ProposalBytes, Is.Zero);
    }

    private static Task UntilAppliedAsync(ScriptedShard shard) =>
        TestData.UntilAsync(() => shard.Replicas.All(each => each.AppliedIndex == shard.Group.CommitIndex), "all have applied the log");
}
