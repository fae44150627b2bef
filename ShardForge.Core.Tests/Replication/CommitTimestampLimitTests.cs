using ShardForge.Replication;
using ShardForge.Replication.Locks;
using ShardForge.Replication.Protocol;
using ShardForge.Replication.Writes;
using static ShardForge.Tests.Replication.LeaderRequests;
using static ShardForge.Tests.Replication.Requests;

namespace ShardForge.Tests.Replication;

/// <summary>The timestamps at which a leader may not commit a write, in an entry of its own or as a part of a one-phase commit.</summary>
internal sealed class CommitTimestampLimitTests
{
    private static readonly LockLeases s_live = LockLeases.None.Begin("n2", run: 1), s_ended = s_live.End(1);

    [Test]
    public async Task R101_A_leader_asks_again_about_a_lock_lease_before_it_commits_beyond_what_it_knows(
        [Values] bool isPrewrite, [Values] bool hasEnded)
    {
        await using ScriptedShard shard = await OpenAsync();
        Source source = (Source)shard[1].Options.Timestamps;
        (source.Leases, source.LeasesKnownUpTo) = (s_live, shard.Oracle.Last);
        int askedCount = 0;
        source.Asked = () =>
        {
            if (++askedCount == 2)
                (source.Leases, source.LeasesKnownUpTo) = (hasEnded ? s_ended : s_live, Timestamp.Max);
        };
        WriteRequest write = isPrewrite ? Prewrite("v", Row(1)) : Write("v", Row(1));

        ShardResponse response = await SendAsync(shard, write with { Start = shard.Oracle.Last, LockLease = 1 });

        Assert.That(response.Status == ShardStatus.Ok, Is.EqualTo(!hasEnded));
        ShardResponse read = await SendAsync(shard, new GetRequest { Key = Row(1) });
        Assert.That(read is { Status: ShardStatus.Ok, Value: null }, Is.EqualTo(hasEnded));
    }

    [Test]
    public async Task R57_A_part_takes_no_timestamp_that_an_ordinary_commit_could_not_have(
        [Values("none", "ended lease", "unknown lease", "horizon", "history limit", "read in flight", "met lock")] string obstacle)
    {
        await using ScriptedShard shard = await OpenAsync();
        Source source = (Source)shard[1].Options.Timestamps;
        WriteRequest owner = Prewrite("owner", Row(2));
        await ExpectAsync(shard, owner);
        shard.Oracle.AdvanceTo(new(100));
        Timestamp resolved = obstacle is "met lock" ? new(200) : shard.Oracle.Take();
        shard[1].LocksSeenBefore(long.MaxValue)[0].ResolvedAt = resolved;
        WriteRequest write = Write("v", Row(1), Row(2)) with { LockLease = 1, ReadKeys = [Row(3), Row(4)] };
        write = write with { Start = obstacle is "history limit" ? new(0) : resolved, LockedAt = [default, resolved] };
        if (obstacle is "history limit")
            await shard[1].RaiseHistoryLimitAsync(Timestamp.Max, default);
        Task other = obstacle is "read in flight" ? await HoldInLogAsync(shard, Write("w", Row(4))) : Task.CompletedTask;
        source.Leases = obstacle is "ended lease" ? s_ended : s_live;
        source.LeasesKnownUpTo = new(obstacle is "unknown lease" ? 199 : ulong.MaxValue);

        OnePhasePart part = new(shard[1].Joint, write, default);
        Assert.That(part.Shard.TryHold(part, part.Shard.CreateFate(1)));
        ShardResponse? refusal = part.Shard.Look(part);
        bool isFixed = part.Shard.TryFixAt(part, new(obstacle is "horizon" ? 3_600_000UL << Timestamp.CounterBits : 200));
        part.Shard.EndAppend(part, index: null);
        ResumeCommits(shard);
        await other;

        Assert.That((refusal?.Message, isFixed), Is.EqualTo(((string?)null, obstacle is "none")));
    }

    [Test]
    public async Task R57_A_commit_that_its_last_part_refuses_leaves_no_latch_and_holds_back_no_timestamp(
        [Values("written", "read", "read only", "locked", "latched")] string obstacle)
    {
        await using ScriptedShard first = await OpenAsync();
        await using ScriptedShard last = await ScriptedShard.OpenAsync(shard: 2, first.Oracle);
        await ExpectAsync(last, new PingRequest());
        WriteRequest write = Write("v", Row(1), Row(2)) with { Start = first.Oracle.Take() };
        Task other = obstacle is "latched" ? await HoldInLogAsync(last, Write("w", Row(2)))
            : Task.FromResult(await ExpectAsync(
                last, obstacle is "locked" ? Prewrite("w", Row(2)) : Write("w", Row(obstacle is "written" ? (byte)2 : (byte)4))));
        WriteRequest reading = write with { Writes = obstacle is "read only" ? [] : write.Writes, ReadKeys = [Row(3), Row(4)] };
        OnePhasePart[] parts = [new(first[1].Joint, write, default), new(last[1].Joint, reading, default)];

        Timestamp commit =
            OnePhaseWrite.TryPropose(parts, first[1].Options.Timestamps, out (ShardResponse Answer, OnePhasePart Part)? refusal);
        ResumeCommits(last);
        await other;

        Assert.That((commit.IsZero, refusal?.Part), Is.EqualTo((true, obstacle is "latched" ? null : parts[1])));
        foreach (ScriptedShard shard in new[] { first, last })
        {
            Assert.That((shard[1].WritesUnderWay, shard[1].ProposalBytes), Is.EqualTo((0, 0L)));
            Timestamp now = await ReplicaContents.PassTimeAsync(shard);
            await ExpectAsync(shard, Put("next", "v"));
            Assert.That(shard[1].ClosedTimestamp, Is.GreaterThanOrEqualTo(now));
            Assert.That(await ReadAsync(shard, Row(1)), Is.Null);
        }
    }

    private static Task<ScriptedShard> OpenAsync() =>
        OpenServingAsync(static options => options with { Timestamps = new Source(options.Timestamps), Linger = TimeSpan.FromHours(1) });

    private sealed class Source(ITimestampSource inner) : ITimestampSource
    {
        public Action? Asked { get; set; }

        public LockLeases Leases { get; set; } = LockLeases.None;

        public Timestamp LeasesKnownUpTo { get; set; } = Timestamp.Max;

        public Timestamp LastKnown => inner.LastKnown;

        public ValueTask<Timestamp> NextAsync(CancellationToken cancellationToken)
        {
            Asked?.Invoke();
            return inner.NextAsync(cancellationToken);
        }

        public Timestamp NextAtOnce() => NextAsync(default).AsTask().GetAwaiter().GetResult();
    }
}
