using NUnit.Framework;
using ShardForge.Consensus;
using ShardForge.Consensus.NodeLog;

namespace ShardForge.Tests.Consensus.NodeLog;

/// <summary>
/// Whatever keeps a replica from compacting, the log stays within its budget, or within twice what the replicas need if that is more (R30).
/// </summary>
public sealed class LogBudgetTests
{
    private const int SegmentBytes = 64 * 1024, BudgetBytes = 8 * SegmentBytes, EntryBytes = 3000;

    /// <summary>
    /// The log treats three cases alike: an idle shard with an absent follower, a stopped replica, and a replica that was never opened.
    /// </summary>
    [Test]
    public async Task R30_an_idle_replica_that_fills_whole_segments_does_not_pin_later_segments([Values(1, 3)] int resting)
    {
        await using LogFixture fixture = Create();
        for (int i = 1; i <= resting; i++)
            await WriteAsync(await fixture.CreateAsync((ulong)i), 48 / resting);
        IReplicaLog busy = await fixture.CreateAsync(9);
        long most = 0;
        for (int i = 0; i < 40; i++)
        {
            busy.Compact(await WriteAsync(busy, 20));
            most = Math.Max(most, fixture.Log.RetainedBytes);
        }

        Assert.That(most, Is.LessThanOrEqualTo(BudgetBytes + (3 * SegmentBytes)));
        await fixture.CutPowerAndReopenAsync(seed: resting);
        for (int i = 1; i <= resting; i++)
        {
            Assert.That(fixture.Replica((ulong)i).LastIndex.Value, Is.EqualTo(48 / resting));
            LogFixture.AssertPayloads(fixture.Replica((ulong)i), EntryBytes);
        }
    }

    [Test]
    public async Task A_clean_close_rewrites_the_few_live_entries_and_the_next_open_reads_only_those()
    {
        const int LargeSegmentBytes = 1024 * 1024;
        await using LogFixture fixture = new(new() { SegmentBytes = LargeSegmentBytes });
        IReplicaLog resting = await fixture.CreateAsync(1), busy = await fixture.CreateAsync(2);
        await WriteAsync(resting, 5);
        busy.Compact(await WriteAsync(busy, 4 * LargeSegmentBytes / EntryBytes));
        Assert.That(fixture.Log.RetainedBytes, Is.GreaterThan(4 * LargeSegmentBytes), "the replica at rest holds all of it");
        await fixture.ReopenAsync();
        Assert.That(fixture.Log.RetainedBytes, Is.LessThanOrEqualTo(LargeSegmentBytes));
        await fixture.CutPowerAndReopenAsync(seed: 1);
        Assert.That(fixture.Replica(1).LastIndex.Value, Is.EqualTo(5));
        LogFixture.AssertPayloads(fixture.Replica(1), EntryBytes);
        Assert.That(fixture.Replica(2).CompactedIndex, Is.EqualTo(fixture.Replica(2).LastIndex));
    }

    [Test]
    public async Task R30_entries_retained_for_lagging_members_are_dropped_oldest_first_when_over_budget()
    {
        await using LogFixture fixture = Create();
        IReplicaLog[] groups = await Task.WhenAll(Enumerable.Range(1, 6).Select(id => fixture.CreateAsync((ulong)id)));
        long most = 0;
        // Each replica retains as much as it can for a follower, as a group does. They are written one after another and then go idle.
        for (int round = 0; round < 3; round++)
        {
            foreach (IReplicaLog group in groups)
            {
                for (int i = 0; i < 4; i++)
                {
                    await WriteAsync(group, 20);
                    foreach (IReplicaLog other in groups)
                        other.Compact(other.GivenUpIndex);
                    most = Math.Max(most, fixture.Log.RetainedBytes);
                }
            }
        }

        Assert.That(most, Is.LessThanOrEqualTo(BudgetBytes + (4 * SegmentBytes)));
        Assert.That(groups[^1].LastIndex.Value - groups[^1].CompactedIndex.Value, Is.GreaterThan(20), "what is new stays");
        await fixture.KillAndReopenAsync();
        foreach (IReplicaLog group in fixture.Log.Replicas)
            LogFixture.AssertPayloads(group, EntryBytes);
    }

    [Test]
    public async Task R30_a_slow_engine_flush_retains_only_its_unflushed_entries()
    {
        await using LogFixture fixture = Create();
        IReplicaLog slow = await fixture.CreateAsync(1), busy = await fixture.CreateAsync(2);
        long most = 0, needed = 0;
        LogIndex flushing = default;
        for (int i = 0; i < 120; i++)
        {
            LogIndex last = await WriteAsync(slow, 5);
            busy.Compact(await WriteAsync(busy, 15));
            if (i % 30 == 29)
            {
                slow.Compact(flushing);                                     // what was there when the flush began
                flushing = last;
            }

            needed = Math.Max(needed, slow.EntryBytes);
            most = Math.Max(most, fixture.Log.RetainedBytes);
        }

        // An entry that is written alone takes a whole block.
        Assert.That(most, Is.LessThanOrEqualTo(Math.Max(BudgetBytes, 2 * needed * 4096 / EntryBytes) + (4 * SegmentBytes)));
        await fixture.KillAndReopenAsync();
        LogFixture.AssertPayloads(fixture.Replica(1), EntryBytes);
    }

    private static LogFixture Create() =>
        new(new() { SegmentBytes = SegmentBytes, RetainedBytesMax = BudgetBytes, CacheBytesMax = 10_000 });

    private static async Task<LogIndex> WriteAsync(IReplicaLog log, int entries)
    {
        LogIndex last = default;
        for (int i = 0; i < entries; i++)
        {
            Assert.That(
                log.TryAppend(log.Term, RaftEntryKind.Command, LogFixture.Payload((int)log.LastIndex.Value + 1, EntryBytes), out last));
            await log.WaitDurableAsync(last);
        }

        return last;
    }
}
