using System.Diagnostics;
using ShardForge.Consensus;
using ShardForge.Consensus.NodeLog;
using ShardForge.Testing;

namespace ShardForge.Tests.Consensus.NodeLog;

/// <summary>Queues many changes of each replica behind one fsync, and compares the log with a model before and after crashes.</summary>
internal sealed class QueuedLogCallTests
{
    private const int ReplicaCount = 3;

    [Category("Slow")]
    [Test]
    public async Task Changes_that_are_queued_together_are_recovered_in_order_whatever_the_settings_of_each_run([Range(1, 8)] int seed)
    {
        await using History history = await History.CreateAsync(seed);
        for (int round = 0; round < 24; round++)
        {
            await history.QueueAsync(cutsPower: round % 4 == 1, renews: false);
            if (round % 8 == 7)
                await history.CloseAndReopenAsync();
        }
    }

    [Category("Slow")]
    [Test]
    public async Task R263_A_power_cut_during_a_renewal_loses_nothing([Range(11, 16)] int seed)
    {
        await using History history = await History.CreateAsync(seed);
        for (int round = 0; round < 16; round++)
            await history.QueueAsync(cutsPower: round % 2 == 1, renews: true);
    }

    [Category("Slow")]
    [Test]
    public async Task R30_Entries_that_were_replaced_rewritten_or_dropped_hold_no_segment_and_no_memory([Range(21, 24)] int seed)
    {
        await using History history = await History.CreateAsync(seed);
        for (int round = 0; round < 16; round++)
            await history.QueueAsync(cutsPower: round == 4, renews: round % 5 == 0);
        LogFixture fixture = history.Fixture;
        foreach (IReplicaLog log in fixture.Log.Replicas)
            await log.ResetToSnapshotAsync(log.LastIndex.Next, log.Term, new byte[1], log.Generation + 1);

        await RenewAsync(fixture, fixture.Log.BeginRenewal());
        Assert.That(fixture.Log.CachedBytes, Is.Zero);
    }

    [Test]
    public async Task R40_A_replica_that_is_removed_at_any_batch_of_a_renewal_stays_removed_and_known([Range(1, 12)] int flushes)
    {
        await using LogFixture fixture = new(new() { SegmentBytes = 64 * 1024, FragmentBytes = 2_048, LargeBytesPerBatch = 4_096 });
        foreach (ulong id in new ulong[] { 1, 2 })
        {
            IReplicaLog log = await fixture.CreateAsync(id);
            log.TryAppend(new(1), RaftEntryKind.Command, LogFixture.Payload(1, 6_000), out LogIndex index);
            await log.WaitDurableAsync(index);
        }

        TaskCompletionSource<Task> removal = new(TaskCreationOptions.RunContinuationsAsynchronously);
        fixture.Files.BeforeOperation = operation =>
        {
            if (operation.Kind == FileOperationKind.Flush && --flushes == 0)
                removal.SetResult(fixture.Log.RemoveReplicaAsync(new(1)).AsTask());
        };
        await RenewAsync(fixture, fixture.Log.BeginRenewal());
        await RenewAsync(fixture, fixture.Log.BeginRenewal());
        await await removal.Task.WaitAsync(QuietGroup.Patience);
        await RenewAsync(fixture, fixture.Log.BeginRenewal());
        await fixture.CutPowerAndReopenAsync(1);

        Assert.That((fixture.Log.Replicas.Count, fixture.Log.WasCreated(new(1))), Is.EqualTo((1, true)));
        LogFixture.AssertPayload(fixture.Replica(2), 1, LogFixture.Payload(1, 6_000));
    }

    [Test]
    public void The_entries_keep_their_order_while_their_buffer_wraps_grows_and_shrinks()
    {
        Random random = new(1);
        LogEntryQueue queue = new();
        List<LogEntry> model = [];
        for (int round = 0; round < 60; round++)
        {
            int added = random.Next(round % 10 == 5 ? 3_000 : 40);
            queue.Reserve(random.Next(2) * added);
            for (int i = 0; i < added; i++)
            {
                model.Add(new(null!));
                queue.Add(model[^1]);
            }

            for (int i = random.Next(model.Count / 4); i > 0; i--, model.RemoveAt(model.Count - 1))
                Assert.That(queue.RemoveLast(), Is.SameAs(model[^1]));
            int dropped = random.Next(model.Count + 1);
            Assert.That(Enumerable.Range(0, dropped).Select(_ => queue.RemoveFirst()).SequenceEqual(model.Take(dropped)));
            model.RemoveRange(0, dropped);
            Assert.That(Enumerable.Range(0, queue.Count).Select(at => queue[at]).SequenceEqual(model));
        }
    }

    private static async Task RenewAsync(LogFixture fixture, long first)
    {
        for (long begun = Stopwatch.GetTimestamp(); !fixture.Log.IsRenewed(fixture.Files, first); await Task.Delay(1))
            Assert.That(Stopwatch.GetElapsedTime(begun), Is.LessThan(QuietGroup.Patience), "the old segments are deleted");
    }

    private sealed class History(Random random) : IAsyncDisposable
    {
        // A crash may leave any of a replica's states, of which the first is the last acknowledged one.
        private readonly List<ReplicaModel>[] _states = new List<ReplicaModel>[ReplicaCount];
        private readonly List<(int Replica, ReplicaModel State, Task Durable)> _calls = [];
        private int _number;

        public LogFixture Fixture { get; private set; } = new(Settings(random));

        public static async Task<History> CreateAsync(int seed)
        {
            History history = new(new(seed));
            for (int replica = 0; replica < ReplicaCount; replica++)
            {
                long term = Math.Max(1, replica);
                ReplicaModel model = new((ulong)replica + 1) { Compacted = 50 * replica, CompactedTerm = replica, Term = term };
                history._states[replica] = [model];
                await history.Fixture.Log.CreateReplicaAsync(
                    new(model.Id), default, new byte[] { 1 }, new(model.Compacted), new(model.CompactedTerm));
            }

            return history;
        }

        public async Task QueueAsync(bool cutsPower, bool renews)
        {
            using (new HeldFileOperation(Fixture.Files, FileOperationKind.Flush))
            {
                // The last replica is mostly idle, so that its entries and its state have to be rewritten.
                for (int i = 0; i < 16; i++)
                    Call(random.Next(20) == 0 ? 2 : random.Next(2));
                if (renews)
                    Fixture.Log.BeginRenewal();
                if (cutsPower)
                    Fixture.Files.FailAt(random.Next(1, 30), FileFault.PowerOff);
            }

            await Task.WhenAll(_calls.Select(static call => call.Durable))
                .ConfigureAwait(cutsPower ? ConfigureAwaitOptions.SuppressThrowing : ConfigureAwaitOptions.None);
            foreach ((int replica, ReplicaModel state, _) in _calls.Where(static call => call.Durable.IsCompletedSuccessfully))
                _states[replica].RemoveRange(0, _states[replica].IndexOf(state));
            _calls.Clear();
            if (cutsPower)
                await CutPowerAsync();
            Check(mayHaveLost: cutsPower);
        }

        public async Task CloseAndReopenAsync()
        {
            await Fixture.DisposeAsync();
            Fixture = new(Settings(random), Fixture.Files);
            Check(mayHaveLost: false);
        }

        public ValueTask DisposeAsync() => Fixture.DisposeAsync();

        private static NodeLogOptions Settings(Random random) => new()
        {
            SegmentBytes = (64 * 1024) << random.Next(2),
            BatchBytesMax = 4_096 << random.Next(6),
            FragmentBytes = 1_024 << random.Next(5),
            LargeBytesPerBatch = 4_096 << random.Next(3),
            CacheBytesMax = 20_000 * random.Next(2),
            RetainedBytesMax = 128 * 1024,
        };

        private static void AssertIndexes(IReplicaLog log, ReplicaModel model)
        {
            Assert.That((log.CompactedIndex.Value, log.LastIndex.Value), Is.EqualTo((model.Compacted, model.Last)));
            Assert.That(log.DurableIndex.Value, Is.InRange(model.Compacted, model.Last));
            Assert.That(log.EntryBytes, Is.EqualTo(model.Entries.Sum(static entry => entry.Bytes + (entry.IsConfiguration ? 1 : 0))));
            Assert.That(log.TermAt(new(model.Last + 1)) ?? log.TermAt(new(model.Compacted - 1)), Is.Null);
            for (long index = model.Compacted; index <= model.Last; index++)
            {
                ReplicaModel upTo = model.Compact(index);
                Assert.That((log.TermAt(new(index))!.Value.Value, log.ConfigurationAt(new(index)).Span[0]),
                    Is.EqualTo((upTo.CompactedTerm, upTo.Configuration)));
            }
        }

        private async Task CutPowerAsync()
        {
            await CutAsync();
            Fixture.Files.FailAt(random.Next(1, 12), FileFault.PowerOff);
            try
            {
                Fixture = new(Settings(random), Fixture.Files);
            }
            catch (IOException)
            {
                // The second power cut has interrupted the repair.
            }

            await CutAsync();
            Fixture = new(Settings(random), Fixture.Files);

            async Task CutAsync()
            {
                Fixture.Files.PowerOff();
                await Fixture.Log.KillAsync();
                Fixture.Files.FailNothing();
                Fixture.Files.PowerOn(random.Next());
            }
        }

        private void Check(bool mayHaveLost)
        {
            foreach (List<ReplicaModel> states in _states)
            {
                IReplicaLog log = Fixture.Replica(states[0].Id);
                string found = ReplicaModel.Describe(log);
                if (mayHaveLost && states.Find(state => state.Last == log.LastIndex.Value && state.Describe() == found) is { } recovered)
                {
                    states.Clear();
                    states.Add(recovered);
                }

                Assert.That(found, Is.EqualTo(states[^1].Describe()));
                Assert.That(log.DurableIndex, Is.EqualTo(log.LastIndex));
                AssertIndexes(log, states[^1]);
            }
        }

        private void Call(int replica)
        {
            List<ReplicaModel> states = _states[replica];
            ReplicaModel now = states[^1];
            IReplicaLog log = Fixture.Replica(now.Id);
            int choice = random.Next(10), kept = random.Next(now.Entries.Count + 1);
            ModelEntry entry = random.Next(5) == 0 ? new(now.Term, ++_number, 3, IsConfiguration: true)
                : new(now.Term, ++_number, random.Next(random.Next(6) == 0 ? 30_000 : 900), IsConfiguration: false);
            if (choice < 2)
            {
                // A new leader resends the entries that match, and replaces the rest.
                now = now with { Term = now.Term + 1, Vote = (ulong)random.Next(3) };
                Note(now, log.SetHardStateAsync(new(now.Term), new(now.Vote)));
                states.Add(now = now with { Entries = [.. now.Entries.Take(kept)] });
                now = now.Append(entry with { Term = now.Term });
                Note(now, log.AppendAsync(new(now.Compacted + 1), now.Entries.Select(static each => each.ToEntry()).ToArray(), default));
            }
            else if (choice == 2)
            {
                long index = now.Compacted + kept + 1, term = index <= now.Last && random.Next(2) == 0 ? now.Entries[kept].Term : now.Term;
                now = now.Reset(index, term, (byte)_number, now.Generation + 1);
                Note(now, log.ResetToSnapshotAsync(new(index), new(term), new[] { (byte)_number }, now.Generation));
            }
            else if (choice == 3)
            {
                long index = Math.Min(now.Compacted + kept, log.DurableIndex.Value);
                log.Compact(new(index));
                states.Add(now.Compact(index));
            }
            else
            {
                ReplicaLogEntry[] resent = [.. now.Entries.TakeLast(choice % 2).Append(entry).Select(static each => each.ToEntry())];
                LogIndex previous = new(now.Last + 1 - resent.Length);
                Assert.That(choice < 7 ? log.TryAppendNext(new(now.Term), previous, log.TermAt(previous)!.Value, resent)
                    : log.TryAppend(new(now.Term), resent[^1].Kind, resent[^1].Payload, out _));
                Note(now.Append(entry), log.WaitDurableAsync(new(now.Last + 1)));
            }

            AssertIndexes(log, states[^1]);

            void Note(ReplicaModel state, ValueTask durable)
            {
                states.Add(state);
                _calls.Add((replica, state, durable.AsTask()));
            }
        }
    }
}
