using ShardForge.Consensus;
using ShardForge.Consensus.Elections;
using ShardForge.Consensus.Entries;
using ShardForge.Consensus.NodeLog;
using ShardForge.Testing;
using ShardForge.Tests.Consensus.NodeLog;

namespace ShardForge.Tests.Consensus;

/// <summary>Tests the positions from which a leader sends entries, and up to which it commits them.</summary>
internal sealed class ReplicationPositionTests
{
    [Test]
    public void Commit_index_lease_and_disk_space_follow_a_majority_of_any_number_of_voters([Range(0, 10)] int voterCount)
    {
        Random random = new(voterCount);
        for (int round = 0; round < 20; round++)
        {
            RaftLeadership leadership = new(new(2), new(1), remoteCount: 2, CancellationToken.None);
            int[] ordinals = [.. Enumerable.Range(0, 12)];
            random.Shuffle(ordinals);
            leadership.SetVoters(ordinals.AsSpan(0, voterCount));
            foreach (Follower follower in ordinals.Select(leadership.Of))
            {
                follower.OnAcknowledged(new(random.Next(10)), now: 1);
                follower.OnAnswered(random.Next(10));
                follower.SetRoom(random.Next(2) == 0);
            }

            Follower[] voters = [.. ordinals[..voterCount].Select(leadership.Of)];
            for (long at = 1; at <= 10; at++)
            {
                Assert.That(leadership.MatchedByMajority(new(8)).Value >= at, Is.EqualTo(at <= 8 && Most(v => v.Matched.Value >= at)));
                Assert.That(leadership.MatchedByAll(new(8)).Value >= at, Is.EqualTo(at <= 8 && voters.All(v => v.Matched.Value >= at)));
                Assert.That(leadership.WasAnsweredSince(at), Is.EqualTo(Most(v => v.AnsweredSend >= at)));
            }

            Assert.That(leadership.MajorityHasRoom, Is.EqualTo(Most(static voter => !voter.HasNoRoom)));

            bool Most(Func<Follower, bool> holds) => 2 * (voters.Count(holds) + 1) > voterCount + 1;
        }
    }

    [Test]
    public void Entries_are_not_sent_if_the_follower_has_changed_since_they_were_chosen([Range(0, 3)] int change)
    {
        Follower follower = new();
        follower.OnAcknowledged(new(4), now: 1);
        follower.TryReplicate(now: 1);
        follower.TrySend(new(5), new(6), 10, isLarge: false, new(4), now: 1);
        Assert.That(follower.TryNext(new(9), new(4), out LogIndex next));

        if (change == 0)
            follower.OnAcknowledged(new(7), now: 2);
        else if (change == 1)
            follower.BeginCatchUp();
        else
            follower.Probe();
        if (change == 3)
            follower.TryReplicate(now: 2);

        Assert.That(follower.TrySend(next, new(9), 10, isLarge: false, new(4), now: 3), Is.False);
        follower.EndCatchUp();
        follower.TryReplicate(now: 4);
        Assert.That((follower.TryNext(new(9), new(4), out next), next.Value), Is.EqualTo((true, change == 0 ? 8L : 5L)));
    }

    [Test]
    public async Task A_batch_names_the_term_before_it_and_ends_at_its_limits_or_is_missing_outside_the_log()
    {
        await using LogFixture fixture = new();
        IReplicaLog log = await fixture.CreateAsync(1);
        await log.SetHardStateAsync(new(6), default);
        await log.AppendAsync(new(1), LogFixture.Entries((1, 1), (2, 2), (3, 3), (4, 4), (5, 5), (6, 6)), default);
        log.Compact(new(2));
        for (long previous = 0; previous <= 7; previous++)
        {
            EntryBatch? batch = EntryBatch.Read(log, new(previous), new(5), bytesMax: 2);
            Assert.That(batch is null, Is.EqualTo(previous is < 2 or > 6));
            if (batch is null)
                continue;
            Assert.That((batch.Previous.Value, batch.PreviousTerm.Value), Is.EqualTo((previous, previous)));
            Assert.That(
                batch.Entries.ToArray().Select(static entry => entry.Term.Value),
                Is.EqualTo(new[] { previous + 1, previous + 2 }.Where(static index => index <= 5)));
            Assert.That(EntryRange.Of(log, new(previous + 1), new(5), bytesMax: 2).IsCapped, Is.EqualTo(previous == 2));
        }
    }

    [Test]
    public async Task R240_The_entries_of_a_lost_file_are_never_served_from_its_neighbours()
    {
        await using LogFixture fixture = new();
        IReplicaLog log = await fixture.Log.CreateReplicaAsync(new(1), default, new byte[] { 1 }, new(6), new(1));
        FaultyFileSystem files = new();
        files.CreateDirectory("/r1");
        RetainedLog retained = new(files, "/r1");
        for (int after = 0; after < 6; after += 2)
            retained.Append(new(after), new(1), LogFixture.Entries((1, 1), (1, 2)), fileBytes: 1);
        files.Delete(RetainedLog.List(files, "/r1").ElementAt(1).Path);

        RetainedLog reopened = new(files, "/r1");
        reopened.Open(log);

        foreach (long previous in (long[])[2, 3])
            Assert.That(() => reopened.ReadAfter(new(previous)), Throws.InstanceOf<InvalidDataException>());
    }
}
