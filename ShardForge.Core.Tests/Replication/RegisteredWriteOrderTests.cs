using ShardForge.Replication;
using ShardForge.Replication.Leaders;
using ShardForge.Replication.Locks;
using ShardForge.Replication.Protocol;
using static ShardForge.Tests.Replication.LeaderRequests;

namespace ShardForge.Tests.Replication;

/// <summary>Compares a leader's latches, waiting reads and version bounds with a model.</summary>
internal sealed class RegisteredWriteOrderTests
{
    [Test]
    public async Task R09_Latches_and_reads_wait_for_exactly_the_writes_that_a_model_names([Range(1, 6)] int seed)
    {
        const TaskCreationOptions Inline = TaskCreationOptions.None;
        System.Random random = new(seed);
        TimeProvider time = TimeProvider.System;
        LeaderState leader =
            new(new(1), new(time, default, 1, Inline), new WaitGraph(time, 1), new(time, 1, Inline), Inline) { HeardLife = 1 };
        byte[][] keys = [Row(1), Row(2), Row(1, table: 101), Row(2, table: 101)];
        List<RegisteredWrite> live = [];
        List<(ReadWaiter Waiter, RegisteredWrite[] Awaited)> reads = [];
        ulong now = 0;
        for (int step = 0; step < 400; step++)
        {
            ReleasedWaiters released = new();
            RegisteredWrite? some = live.Count > 0 ? live[random.Next(live.Count)] : null;
            if (some is null || (live.Count < 7 && random.Next(3) == 0))
            {
                // A run has many keys of its own around those that others write too.
                bool isRun = seed > 3 && random.Next(3) == 0;
                byte[][] written = [.. random.GetItems(keys, 2).Distinct()];
                if (isRun)
                    written = [.. written.Concat(Enumerable.Range(0, 80).Select(n => OwnKey(step, n))).Order(ByteOrder.Instance)];
                WriteRequest request = Write("v", written) with { IsRetry = random.Next(3) == 0 || (isRun && random.Next(4) > 0) };
                live.Add(new(request, new AwaitedCommandOutcome(Inline)) { ChargedBytes = 0, Leader = leader, IsSorted = isRun });
                Assert.That(leader.RegisterLocked(live[^1]), Is.EqualTo(HasLatches(live[^1])));
            }
            else if (HasLatches(some) && some.CommitTimestamp.IsZero && random.Next(5) > 0)
            {
                leader.FixLocked(some, new(++now));
                leader.ShareLatchesLocked(some, released);
                Assert.That(some.KeyHashes.Select(hash => leader.Recent.Bound(hash).Value), Is.All.EqualTo(now));
                Assert.That(some.LatchedHashes.ToArray().Select(hash => leader.HighestFixedLocked(hash).Value), Is.All.EqualTo(now));
                Assert.That(leader.Recent.BoundOfIndexes(some).Value, Is.EqualTo(now));
            }
            else if (random.Next(2) == 0)
            {
                leader.RemoveLocked(some, released);
                leader.RemoveLocked(some, released);
                live.Remove(some);
            }

            released.Wake();
            (byte[] key, Timestamp at) = (keys[random.Next(2, 4)], new(now - Math.Min(now, (ulong)random.Next(3))));
            RegisteredWrite[] below = [.. live.Where(write => !write.CommitTimestamp.IsZero && write.CommitTimestamp <= at)];
            Expect(leader.WaitForKeyLocked(key), live.Where(write => write.Writes(key)));
            Expect(leader.WaitForKeyLocked(key, at), below.Where(write => write.Writes(key)));
            Expect(leader.WaitForAllLocked(at), below);
            Expect(
                leader.WaitForReadsLocked([key], [RowsOf()], at),
                below.Where(write => write.Writes(key) || write.Writes(keys[0]) || write.Writes(keys[1])));

            Timestamp lowest = live.Select(static write => write.CommitTimestamp).Where(static commit => !commit.IsZero)
                .Aggregate(Timestamp.Max, Timestamp.Earlier);
            bool isWritten = live.Exists(write => write.Writes(key));
            Assert.That((leader.LowestFixedLocked(), leader.RegisteredCount), Is.EqualTo((lowest, live.Count)), $"step {step}");
            Assert.That(leader.IsRegisteredLocked(key), Is.EqualTo(isWritten));
            Assert.That(leader.MayBeRegistered(KeyComparer.Hash(key)) || !isWritten);
            Assert.That(live.TrueForAll(write => write.BlockedKeyCount == 0 == HasLatches(write)), $"step {step}");
            Assert.That(reads.TrueForAll(read => read.Waiter.Remaining == 0 == !read.Awaited.Any(live.Contains)), $"step {step}");
            foreach ((ReadWaiter waiter, _) in reads.Where(static read => read.Waiter.Remaining == 0))
                Assert.That(await waiter.Task.WaitAsync(TimeSpan.FromMinutes(2)), Is.True);
            reads.RemoveAll(static read => read.Waiter.Remaining == 0);
        }

        static byte[] OwnKey(int step, int n) => NamespaceKey.Create(
            KeyNamespace.Tables, [0x81, (byte)(99 + (n / 40 * 3)), 0x81, 1, (byte)n, .. BitConverter.GetBytes(step)], default);

        void Expect(ReadWaiter? waiter, IEnumerable<RegisteredWrite> awaited)
        {
            Assert.That(waiter is not null, Is.EqualTo(awaited.Any()));
            if (waiter is not null)
                reads.Add((waiter, [.. awaited]));
        }

        bool HasLatches(RegisteredWrite write) => live.TakeWhile(ahead => ahead != write).All(ahead =>
            !ahead.KeyHashes.Intersect(write.KeyHashes).Any() || (write.IsShared && ahead.IsShared && !ahead.CommitTimestamp.IsZero));
    }

    [Test]
    public void R89_A_published_run_takes_turns_with_exactly_the_writes_of_its_keys()
    {
        const TaskCreationOptions Inline = TaskCreationOptions.None;
        TimeProvider time = TimeProvider.System;
        LeaderState leader =
            new(new(1), new(time, default, 1, Inline), new WaitGraph(time, 1), new(time, 1, Inline), Inline) { HeardLife = 1 };
        RegisteredWrite[] writes = Array.ConvertAll(
        [
            Write("v", Row(1), Row(2)), Write("v", Row(3)), Write("v", Row(0), Row(2), Row(4), Row(6)) with { Step = WriteStep.Publish },
            Write("v", Row(5), Row(7)), Write("v", Row(4)), Write("v", Row(6), Row(8)),
        ], request => new RegisteredWrite(request, new AwaitedCommandOutcome(Inline))
        {
            ChargedBytes = 0,
            Leader = leader,
            IsSorted = request.Writes.Length > 1,
        });
        Array.ForEach(writes, write => leader.RegisterLocked(write));
        Assert.That(Blocked(), Is.EqualTo("2 4 5"));
        leader.RemoveLocked(writes[0], new());
        leader.RemoveLocked(writes[4], new());
        Assert.That(Blocked(), Is.EqualTo("5"));
        leader.RemoveLocked(writes[2], new());
        Assert.That(Blocked(), Is.Empty);

        string Blocked() =>
            string.Join(' ', Enumerable.Range(0, writes.Length).Where(i => writes[i] is { IsRemoved: false, BlockedKeyCount: > 0 }));
    }

    [Test]
    public async Task R57_A_one_phase_commit_ends_with_its_last_part_and_is_applied_only_if_all_are([Range(0, 3)] int failed)
    {
        AwaitedCommandOutcome awaited = new(TaskCreationOptions.None, commandCount: 3);
        Task<CommandOutcome> fate = awaited.WaitAsync(CancellationToken.None).AsTask();
        for (int part = 0; part < 3; part++)
        {
            await AssertWaitsAsync(fate);
            awaited.Add(part == failed ? CommandOutcome.Stopped : CommandOutcome.Applied);
        }

        Assert.That(await fate, Is.EqualTo(failed < 3 ? CommandOutcome.Stopped : CommandOutcome.Applied));
    }

    [Test]
    public void Only_a_range_within_one_index_has_the_bucket_of_that_index()
    {
        byte[] rows = [0x81, 100, 0x81, 1], index = [0x81, 100, 0x81, 2], wide = [0x7E, 0xFD, 0x82, 0x80, 0x01];
        WriteRun writes = Write("v", [[1], .. new[] { rows, index, wide }.Select(Key)]).Writes;
        int[] buckets = [.. new[] { rows, index, wide }.Select(static head => IndexBuckets.Of(Of(head, [.. head, 9]))!.Value)];
        Assert.That(IndexBuckets.Of(writes), Is.EqualTo(buckets.Aggregate(0UL, static (mask, bucket) => mask | (1UL << bucket))));
        Assert.That(buckets[0], Is.Not.EqualTo(buckets[1]).And.EqualTo(IndexBuckets.Of(Of(rows, index))));
        Assert.That(new[] { Of(rows, [.. index, 0]), Of(rows[..3], index), KeyRange.All }.Select(IndexBuckets.Of), Is.All.Null);

        static byte[] Key(byte[] head) => NamespaceKey.Create(KeyNamespace.Tables, [.. head, 5], default);

        static KeyRange Of(byte[] start, byte[] end) => NamespaceKey.Between(KeyNamespace.Tables, start, end);
    }
}
