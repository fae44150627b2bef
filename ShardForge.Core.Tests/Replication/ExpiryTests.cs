using NUnit.Framework;
using ShardForge.Mvcc;
using ShardForge.Replication;
using ShardForge.Replication.Locks;
using ShardForge.Replication.Protocol;
using ShardForge.Replication.RowLocks;
using static ShardForge.Tests.Cluster.TestData;
using static ShardForge.Tests.Replication.Requests;

namespace ShardForge.Tests.Replication;

/// <summary>Tests expiry (TTL, R27) with a scripted oracle.</summary>
internal sealed class ExpiryTests
{
    private ScriptedShard _shard = null!;

    [SetUp]
    public async Task OpenShard() => _shard = await ScriptedShard.OpenAsync();

    [TearDown]
    public async Task CloseShard() => await _shard.DisposeAsync();

    private static Timestamp After(Timestamp commit, long milliseconds) => VersionHeader.ExpiryAfter(commit, milliseconds);

    private static WriteRequest PutFor(string key, string value, long milliseconds) =>
        Put(key, value) with { Writes = [new KeyWrite(Requests.Bytes(key), Requests.Bytes(value)) { LifeMilliseconds = milliseconds }] };

    [Test]
    public async Task R27_A_value_is_visible_until_it_expires_and_stays_visible_to_historical_reads()
    {
        Timestamp commit = (await Execute(PutFor("a", "1", 5), ShardStatus.Ok)).Timestamp, expiry = After(commit, 5);
        Assert.That(await GetAsync("a"), Is.EqualTo("1"));
        Assert.That(_shard.Leader.TryGetNow(Requests.Bytes("a"), default, out _), Is.False, "only a timestamp can tell");
        _shard.Oracle.AdvanceTo(expiry.Previous);
        Assert.That(await GetAsync("a"), Is.EqualTo("1"));
        Assert.That(await GetAsync("a"), Is.Null, "the oracle's next answer is the expiry");
        Assert.That(Page(await Execute(Scan(expiry.Value), ShardStatus.Ok)), Is.Empty);
        Assert.That(Page(await Execute(Scan(expiry.Previous.Value), ShardStatus.Ok)), Is.EqualTo("a=1"));
        Assert.That(Requests.Text((await Execute(Get("a", expiry.Previous.Value), ShardStatus.Ok)).Value), Is.EqualTo("1"));
        Assert.That((await Execute(Get("a", expiry.Value), ShardStatus.Ok)).Value, Is.Null);
    }

    [Test]
    public async Task R27_A_compare_and_set_treats_an_expired_value_as_absent()
    {
        Timestamp commit = (await Execute(PutFor("lease", "me", 5), ShardStatus.Ok)).Timestamp;
        await Execute(CompareAndSet("lease", null, "you"), ShardStatus.ConditionFailed);
        _shard.Oracle.AdvanceTo(After(commit, 5));
        await Execute(CompareAndSet("lease", "me", "me again"), ShardStatus.ConditionFailed);
        await Execute(CompareAndSet("lease", null, "you"), ShardStatus.Ok);
        Assert.That(await GetAsync("lease"), Is.EqualTo("you"));
    }

    [Test]
    public async Task R27_A_value_that_expires_between_evaluation_and_commit_counts_as_absent()
    {
        Timestamp expiry = After((await Execute(PutFor("lease", "me", 5), ShardStatus.Ok)).Timestamp, 5);
        _shard.Oracle.Holds = _shard.Oracle.ChoosesWhenAsked = true;
        Task<ShardResponse> writing = _shard.Leader.ExecuteAsync(CompareAndSet("lease", "me", "me again"), CancellationToken.None).AsTask();
        _shard.Oracle.Holds = false;

        // The write's timestamp is below the expiry but arrives late. A read above the expiry comes first, so the write commits above that
        // read.
        _shard.Oracle.AdvanceTo(expiry.Next);
        await Execute(Scan(expiry.Next.Value, KeyRange.Prefix(Requests.Bytes("other"))), ShardStatus.Ok);
        _shard.Oracle.Answer();
        Assert.That((await writing).Status, Is.EqualTo(ShardStatus.ConditionFailed));
    }

    [Test]
    public async Task An_increment_keeps_the_expiry_time_and_restarts_from_zero_after_it()
    {
        static WriteRequest Add(long amount) =>
            Put("n", null) with { Change = ValueChange.Add, Writes = [new KeyWrite(Requests.Bytes("n"), BitConverter.GetBytes(amount))] };
        WriteRequest first = Add(5) with
        {
            Change = ValueChange.None,
            Writes = [new KeyWrite(Requests.Bytes("n"), BitConverter.GetBytes(5L)) { LifeMilliseconds = 5 }]
        };
        Timestamp expiry = After((await Execute(first, ShardStatus.Ok)).Timestamp, 5);
        Assert.That(BitConverter.ToInt64((await Execute(Add(2), ShardStatus.Ok)).Value), Is.EqualTo(7));
        _shard.Oracle.AdvanceTo(expiry);
        Assert.That((await Execute(Get("n"), ShardStatus.Ok)).Value, Is.Null);
        Assert.That(BitConverter.ToInt64((await Execute(Add(2), ShardStatus.Ok)).Value), Is.EqualTo(2));
        _shard.Oracle.AdvanceTo(After(expiry, 1000));
        Assert.That((await Execute(Get("n"), ShardStatus.Ok)).Value, Is.Not.Null);
    }

    [Test]
    public async Task R27_A_validation_fails_if_a_value_that_was_read_has_expired()
    {
        Timestamp start = (await Execute(PutFor("a", "1", 5), ShardStatus.Ok)).Timestamp, expiry = After(start, 5);
        WriteRequest byKey = Put("b", "2") with { Start = start, ReadKeys = [Requests.Bytes("a")] },
            byRange = Put("c", "2") with { Start = start, ReadRanges = [KeyRange.Prefix(Requests.Bytes("a"))] };
        await Execute(byKey, ShardStatus.Ok);
        await Execute(byRange, ShardStatus.Ok);
        _shard.Oracle.AdvanceTo(expiry);
        await Execute(byKey with { Id = NewId(), Writes = [new KeyWrite(Requests.Bytes("d"), Requests.Bytes("3"))] }, ShardStatus.Conflict);
        await Execute(
            byRange with { Id = NewId(), Writes = [new KeyWrite(Requests.Bytes("e"), Requests.Bytes("3"))] }, ShardStatus.Conflict);

        // A transaction that read the key as absent is still valid.
        await Execute(
            byKey with { Id = NewId(), Start = expiry, Writes = [new KeyWrite(Requests.Bytes("d"), Requests.Bytes("3"))] }, ShardStatus.Ok);
        await Execute(
            byRange with { Id = NewId(), Start = expiry, Writes = [new KeyWrite(Requests.Bytes("e"), Requests.Bytes("3"))] },
            ShardStatus.Ok);
    }

    [Test]
    public async Task The_TTL_of_a_prewritten_value_starts_at_the_commit()
    {
        WriteRequest prewrite = PutFor("a", "1", 5) with
        {
            Step = WriteStep.Prewrite,
            Age = new(1),
            Prewrite = new PrewriteSpec { Primary = Requests.Bytes("a"), SecondaryKeys = [] }
        };
        await Execute(prewrite, ShardStatus.Ok);
        _shard.Oracle.AdvanceTo(new(1000));
        Timestamp commit = _shard.Oracle.Take(), expiry = After(commit, 5);
        _shard.Oracle.AdvanceTo(expiry.Next);
        await Execute(Get("other"), ShardStatus.Ok);
        DecidedTransaction decided = new(prewrite.Id, commit);
        Assert.That(Page(await Execute(Scan(expiry.Previous.Value) with { Decided = [decided] }, ShardStatus.Ok)), Is.EqualTo("a=1"));
        Assert.That(Page(await Execute(Scan(expiry.Value) with { Decided = [decided] }, ShardStatus.Ok)), Is.Empty);
        Assert.That((await Execute(Get("a", expiry.Value) with { Decided = [decided] }, ShardStatus.Ok)).Value, Is.Null);
        await Execute(Put("a", null) with { Id = prewrite.Id, Step = WriteStep.Decide, CommitAt = commit }, ShardStatus.Decided);
        Assert.That(Page(await Execute(Scan(expiry.Previous.Value), ShardStatus.Ok)), Is.EqualTo("a=1"));
        Assert.That(Page(await Execute(Scan(expiry.Value), ShardStatus.Ok)), Is.Empty);
    }

    [Test]
    public async Task R27_An_expired_value_gets_a_tombstone_unless_it_was_written_again()
    {
        Timestamp commit = default;
        for (int key = 0; key < 20; key++)
            commit = (await Execute(PutFor($"k{key:00}", "1", key < 10 ? 5 : 50), ShardStatus.Ok)).Timestamp;
        _shard.Oracle.AdvanceTo(After(commit, 5));
        await Execute(Put("k03", "stays"), ShardStatus.Ok);
        foreach (ShardReplica replica in _shard.Replicas)
            await replica.DeleteExpiredAsync(NewId, CancellationToken.None);
        foreach (ShardReplica replica in _shard.Replicas)
        {
            for (int key = 0; key < 20; key++)
                Assert.That(
                    MvccReader.ReadHeader(replica.Engine, Requests.Bytes($"k{key:00}"), Timestamp.Max).Header.IsDeleted,
                    Is.EqualTo(key < 10 && key != 3), $"k{key:00}");
        }

        // The remaining keys are cleaned up when they expire, even by a new leader.
        _shard.Group.Elect(ScriptedShard.ReplicaOf(new(1), 2));
        _shard.Oracle.AdvanceTo(After(commit, 50));
        await Execute(Get("k03"), ShardStatus.Ok);
        await Execute(Put("x", "1"), ShardStatus.Ok);
        await _shard.Leader.DeleteExpiredAsync(NewId, CancellationToken.None);
        Assert.That(MvccReader.ReadHeader(_shard.Leader.Engine, Requests.Bytes("k15"), Timestamp.Max).Header.IsDeleted, Is.True);
        Assert.That(await GetAsync("k03"), Is.EqualTo("stays"));
    }

    [Test]
    public async Task R27_More_expiring_rows_of_a_system_table_than_are_kept_in_memory_all_get_tombstones()
    {
        byte[][] keys = [.. Enumerable.Range(0, 1_500).Select(static number =>
            RowTrace.KeyOf(NamespaceKey.Create(KeyNamespace.Tables, Requests.Bytes($"k{number:0000}"), new Slot(0))))];
        WriteRequest traces = Put("a", "1") with
        {
            Writes = [.. keys.Select(static key => new KeyWrite(key, Requests.Bytes("1")) { LifeMilliseconds = 5 })],
        };
        _shard.Oracle.AdvanceTo(After((await Execute(traces, ShardStatus.Ok)).Timestamp, 5));
        await Execute(Put("x", "1"), ShardStatus.Ok);
        await _shard.Leader.DeleteExpiredAsync(NewId, CancellationToken.None);
        Assert.That(keys.Count(key => !MvccReader.ReadHeader(_shard.Leader.Engine, key, Timestamp.Max).Header.IsDeleted), Is.Zero);
    }

    private readonly record struct Version(Timestamp Commit, string? Value, Timestamp Expiry);

    [Test]
    public async Task Random_puts_deletes_and_clock_steps_match_a_model_of_key_histories([Range(1, 12)] int seed)
    {
        TestContext.Out.WriteLine($"seed {seed}");
        System.Random random = new(seed);
        SortedDictionary<string, List<Version>> model = new(StringComparer.Ordinal);
        string? ValueAt(string key, Timestamp at) =>
            model.TryGetValue(key, out List<Version>? versions)
                && versions.LastOrDefault(version => version.Commit <= at) is { Value: not null } seen
                && (seen.Expiry.IsZero || at < seen.Expiry) ? seen.Value : null;
        void Note(WriteRequest request, Timestamp commit, Timestamp kept = default)
        {
            foreach (KeyWrite write in request.Writes)
            {
                string key = Requests.Text(write.Key.ToArray())!;
                if (!model.TryGetValue(key, out List<Version>? versions))
                    model.Add(key, versions = []);
                versions.Add(new Version(commit, write.Value is { } value ? Requests.Text(value.ToArray()) : null,
                    kept.IsZero ? VersionHeader.ExpiryAfter(commit, write.LifeMilliseconds) : kept));
            }
        }

        for (int step = 0; step < 300; step++)
        {
            string key = $"k{random.Next(200):000}";
            switch (random.Next(12))
            {
                case < 4:
                    WriteRequest put = PutFor(key, $"{step}", random.Next(2) * random.Next(1, 20));
                    Note(put, (await Execute(put, ShardStatus.Ok)).Timestamp);
                    break;
                case 4:
                    WriteRequest delete = Put(key, null);
                    Note(delete, (await Execute(delete, ShardStatus.Ok)).Timestamp);
                    break;
                case 5:
                    int from = random.Next(200);
                    WriteRequest range = Batch([.. Enumerable.Range(from, random.Next(1, 200 - from + 1))
                        .Select(static number => ($"k{number:000}", (string?)null))]);
                    Note(range, (await Execute(range, ShardStatus.Ok)).Timestamp);
                    break;
                case 6:
                    string? expected = random.Next(2) == 0 ? null : ValueAt(key, _shard.Oracle.Last.Next);
                    WriteRequest swap = CompareAndSet(key, expected, $"{step}");
                    ShardResponse swapped = await _shard.Leader.ExecuteAsync(swap, CancellationToken.None);
                    Assert.That(swapped.Status == ShardStatus.Ok, Is.EqualTo(ValueAt(key, _shard.Oracle.Last) == expected), $"step {step}");
                    if (swapped.Status == ShardStatus.Ok)
                        Note(swap, swapped.Timestamp);
                    break;
                case 7:
                    _shard.Oracle.AdvanceTo(After(_shard.Oracle.Last, random.Next(1, 10)));
                    break;
                case 8:
                    await _shard.Leader.DeleteExpiredAsync(NewId, CancellationToken.None);
                    break;
                case 9:
                    _shard.Group.Elect(ScriptedShard.ReplicaOf(new(1), random.Next(1, 4)));
                    break;
                default:
                    string? got = await GetAsync(key);
                    Assert.That(got, Is.EqualTo(ValueAt(key, _shard.Oracle.Last)), $"step {step}, {key}");
                    break;
            }

            if (step % 10 != 0)
                continue;
            Timestamp now = _shard.Oracle.Take(), at = random.Next(2) == 0
                ? now
                : new(now.Value - (ulong)random.NextInt64((long)Math.Min(now.Value, 20UL << Timestamp.CounterBits)));
            bool reverse = random.Next(2) == 0;
            IEnumerable<string> seen = model.Keys.Where(name => ValueAt(name, at) is not null).Select(
                name => $"{name}={ValueAt(name, at)}");
            Assert.That(
                Page(await Execute(Scan(at.Value, reverse: reverse), ShardStatus.Ok)),
                Is.EqualTo(string.Join(' ', reverse ? seen.Reverse() : seen)), $"step {step}, at {at}");
        }
    }

    [Test]
    public async Task Every_replica_learns_fully_deleted_ranges_and_still_sees_a_new_value_in_them()
    {
        for (int part = 0; part < 10; part++)
        {
            (string Key, string? Value)[] writes = [.. Enumerable.Range(part * 500, 500).Select(
                static number => ($"q{number:0000}", (string?)"1"))];
            await Execute(Batch(writes), ShardStatus.Ok);
            await Execute(Batch([.. writes.Select(static write => (write.Key, (string?)null))]), ShardStatus.Ok);
        }

        await UntilAsync(() => _shard.Replicas.All(static replica => replica.VacantRangeCount > 0), "every replica has looked");
        await Execute(Put("q2500", "new"), ShardStatus.Ok);
        foreach (int node in (int[])[1, 2, 3])
        {
            _shard.Group.Elect(ScriptedShard.ReplicaOf(new(1), node));
            Assert.That(Page(await Execute(Scan(_shard.Oracle.Take().Value), ShardStatus.Ok)), Is.EqualTo("q2500=new"));
        }
    }

    private async Task<string?> GetAsync(string key) => Requests.Text((await Execute(Get(key), ShardStatus.Ok)).Value);

    private async Task<ShardResponse> Execute(ShardRequest request, ShardStatus expected)
    {
        ShardResponse response = await _shard.Leader.ExecuteAsync(request, CancellationToken.None);
        Assert.That(response.Status, Is.EqualTo(expected), response.Message);
        return response;
    }
}
