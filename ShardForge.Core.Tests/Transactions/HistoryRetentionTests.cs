using Microsoft.Extensions.Time.Testing;
using ShardForge.Metadata.History;
using ShardForge.Replication.Protocol;
using ShardForge.Transactions.History;
using static ShardForge.Tests.Transactions.StubShards;

namespace ShardForge.Tests.Transactions;

/// <summary>Tests how snapshots, feeds and holds tell which history is still needed.</summary>
internal sealed class HistoryRetentionTests
{
    [Test]
    public void A_snapshot_keeps_its_place_by_timestamp_and_expires_by_its_first_moment_and_its_extension()
    {
        FakeTimeProvider time = new();
        OpenSnapshots snapshots = new(time);
        using OpenSnapshots.Registration extended = snapshots.Open(new(20)), moved = snapshots.Open(new(20), at: new Timestamp(10));
        extended.Extension = TimeSpan.FromHours(1);
        Assert.That(snapshots.Oldest()?.Value, Is.EqualTo(10));
        time.Advance(TransactionOptions.TimeoutMax);
        moved.MoveTo(new(30), time.GetTimestamp());
        Assert.That(snapshots.Review().OldestAge, Is.EqualTo(TransactionOptions.TimeoutMax));
        Assert.That((snapshots.Oldest()?.Value, moved.IsGivenUp), Is.EqualTo(((ulong?)20, false)));
        time.Advance(TimeSpan.FromMinutes(2));
        snapshots.Review();
        Assert.That((moved.IsGivenUp, extended.IsGivenUp), Is.EqualTo((true, false)));
        moved.MoveTo(new(40), time.GetTimestamp());
        time.Advance(TimeSpan.FromHours(1));
        snapshots.Review();
        Assert.That(snapshots.Oldest(), Is.Null);
    }

    [Test]
    public void A_review_counts_the_idle_scans_with_the_oldest_snapshot_and_the_longest_pause()
    {
        FakeTimeProvider time = new();
        OpenSnapshots snapshots = new(time);
        using OpenScan first = snapshots.OpenScan(new(30), at: null), active = snapshots.OpenScan(new(10), at: null);
        time.Advance(TimeSpan.FromMinutes(1));
        using OpenScan oldest = snapshots.OpenScan(new(20), at: null), newest = snapshots.OpenScan(new(40), at: null);
        time.Advance(TimeSpan.FromMinutes(6));
        active.Move();
        Assert.That(snapshots.Review(), Is.EqualTo(new SnapshotReview(TimeSpan.FromMinutes(7), 3, TimeSpan.FromMinutes(7), new(20))));
        time.Advance(TimeSpan.FromMinutes(6));
        Assert.That(snapshots.Review().StillCount, Is.EqualTo(4));
    }

    [Test]
    public async Task R54_A_hold_is_confirmed_by_the_new_half_of_a_split_and_dropped_if_that_has_given_up_its_history([Values] bool isGone)
    {
        await using StubShards world = new();
        HeldStep confirming = world.Hold(static call => call.Shard.Value == 2);
        world.Answer = call => Status(ShardStatus.Ok, isGone && call.Shard.Value == 3 ? 51UL : 50UL);
        Task taking = new HistoryHolds(world.Client).TakeAsync("backup", new Timestamp(50), "test", TimeSpan.FromHours(1), default);
        await confirming.Reached;
        world.Split();
        confirming.Open();
        await Assert.ThatAsync(() => taking, isGone ? Throws.InstanceOf<HistoryGoneException>() : Throws.Nothing);
        Assert.That(world.State.Holds, Has.Count.EqualTo(isGone ? 0 : 1));
    }

    [Test]
    public async Task R54_A_hold_on_the_present_is_taken_again_if_the_limit_has_passed_it_and_a_renewal_waits_for_the_shards()
    {
        await using StubShards world = new();
        world.Answer = static _ => Status(ShardStatus.Ok, 103);
        HistoryHolds holds = new(world.Client);
        HistoryHold hold = await holds.TakeAsync("backup", at: null, "test", TimeSpan.FromHours(1), default);
        Assert.That(hold.At.Value, Is.EqualTo(103));
        Assert.That(LimitsAt(world.LastKnown), Is.EqualTo((103UL, 103UL)));
        HeldStep confirming = world.Hold(static call => call.Shard.Value == 2);
        Task<HistoryHold?> renewal = holds.RenewAsync(hold, TimeSpan.FromHours(2), default, asDeletes: "deletes");
        await AssertWaitsAsync(renewal);
        confirming.Open();
        Timestamp expires = (await renewal)!.Expires;
        Assert.That(LimitsAt(expires.Previous), Is.EqualTo((500UL, 103UL)));
        Assert.That(LimitsAt(expires), Is.EqualTo((500UL, 500UL)));
        await holds.PostNoticeAsync("notice", "text", default);
        Assert.That(LimitsAt(world.LastKnown), Is.EqualTo((500UL, 500UL)));

        (ulong History, ulong Tombstones) LimitsAt(Timestamp now)
        {
            Timestamp limit = new(500), tombstones = world.Context.Holds!.Limit(now, ref limit).TombstoneLimit;
            return (limit.Value, tombstones.Value);
        }
    }

    [TestCase(50, false, true)]
    [TestCase(49, false, false)]
    [TestCase(50, true, false)]
    public async Task R49_A_prefix_counts_as_erased_only_if_the_last_shard_has_passed_the_drop_unsplit(int limit, bool splits, bool erased)
    {
        await using StubShards world = new();
        world.Answer = call => call.Shard.Value == 1 ? null : splits ? world.Split() : Status(ShardStatus.Ok, (ulong)limit);
        Assert.That(await HistoryLimits.TryEraseAsync(world.Context, Row(1), new(50)), Is.EqualTo(erased));
    }
}
