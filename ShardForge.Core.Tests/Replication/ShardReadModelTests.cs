using ShardForge.Mvcc;
using ShardForge.Replication.Protocol;
using ShardForge.Replication.Reads;
using ShardForge.Replication.RowLocks;
using static ShardForge.Tests.Replication.Requests;

namespace ShardForge.Tests.Replication;

/// <summary>Every way of reading a shard agrees with a model, at every step of a history that mixes all kinds of writes.</summary>
[TestFixture(1)]
[TestFixture(2)]
[TestFixture(3)]
[TestFixture(4)]
internal sealed class ShardReadModelTests(int seed)
{
    private const string Blocked = "blocked";

    [Test]
    public Task R14_A_get_returns_the_committed_value_or_meets_an_undecided_write() => ModelledShard.RunAsync(seed, static async model =>
    {
        foreach (byte[] key in model.Keys)
        {
            Timestamp? at = model.Dice.Next(3) == 0 ? null : model.PickMoment();
            ShardResponse response = await model.SendAsync(new GetRequest { Key = key, ReadAt = at, Decided = model.Decided });
            Assert.That(IsLocked(response) ? Blocked : Text(response.Value), Is.EqualTo(Expected(model, key, at ?? model.Now)));
        }
    });

    [Test]
    public Task R07_A_multi_get_returns_a_prefix_of_its_keys_up_to_the_first_undecided_one() =>
        ModelledShard.RunAsync(seed + 10, static async model =>
        {
            (byte[][] keys, Timestamp at, List<string?> found) = (model.Keys, model.PickMoment(), []);
            model.Dice.Shuffle(keys);
            while (found.Count < keys.Length)
            {
                ReadOnlyMemory<byte>[] rest = [.. keys.Skip(found.Count)];
                ShardResponse page = await model.SendAsync(
                    new GetManyRequest { Keys = rest, ReadAt = at, BytesMax = model.Dice.Next(1, 60), Decided = model.Decided });
                byte[]?[] values = new byte[rest.Length][];
                found.AddRange(IsLocked(page) ? [Blocked] : values.Take(ValuePage.Read(page.Value, values)).Select(Text));
            }

            Assert.That(found, Is.EqualTo(keys.Select(key => Expected(model, key, at))));
        });

    [Test]
    public Task R07_The_pages_of_a_scan_merge_versions_and_locks_and_staged_writes([Values] bool isOnFollower) =>
        ModelledShard.RunAsync(seed + (isOnFollower ? 20 : 30), async model =>
        {
            model.Follower.NoteClosed(await model.SendAsync(
                LeaderRequests.Question(TransactionRequestKind.Close, default) with { Timestamp = model.Now }));
            await model.UntilAppliedAsync(model.Follower);
            for (int i = 0; i < 4; i++)
            {
                ScanRequest scan = PickScan(model);
                Assert.That(await ScanAsync(model, scan, static value => Text(value), isOnFollower),
                    Is.EqualTo(ExpectedScan(model, scan, key => model.ValueAt(key, scan.ReadAt))));
            }
        });

    [Test]
    public Task R250_A_scan_of_versions_returns_the_last_change_of_each_key_with_its_timestamps([Values] bool isIncremental) =>
        ModelledShard.RunAsync(seed + (isIncremental ? 40 : 50), async model =>
        {
            for (int i = 0; i < 4; i++)
            {
                ScanRequest scan = PickScan(model) with { Content = ScanContent.Versions };
                scan = scan with { After = isIncremental ? Timestamp.Earlier(scan.ReadAt, model.PickMoment()) : null };
                List<string> found = await ScanAsync(model, scan, static encoded =>
                {
                    StoredVersion version = StoredVersion.Decode(encoded, out ReadOnlyMemory<byte> value);
                    return new ModelVersion(version.Commit, version.IsDeleted ? null : Text(value.ToArray()), version.Expiry).ToString();
                });
                Assert.That(found, Is.EqualTo(ExpectedScan(model, scan, key => model.VersionAt(key, scan.ReadAt) is var version
                    && (isIncremental ? version.Commit > scan.After : model.ValueAt(key, scan.ReadAt) is not null) ? $"{version}" : null)));
            }
        });

    [Test]
    public Task R07_The_fast_paths_of_a_leader_and_a_follower_are_right_whenever_they_answer() =>
        ModelledShard.RunAsync(seed + 60, static model =>
        {
            (byte[][] keys, Timestamp at, KeyRange range) = (model.Keys, model.PickMoment(), model.PickRange());
            foreach (ShardForge.Replication.ShardReplica replica in new[] { model.Leader, model.Follower })
            {
                using ReadBatch batch = ReadBatch.Rent();
                Array.ForEach(keys, key => key.CopyTo(batch.AddBlank(key.Length)));
                replica.ReadNow(batch, [.. Enumerable.Range(0, keys.Length)], model.Epoch, at);
                for (int i = 0; i < keys.Length; i++)
                {
                    string? expected = Expected(model, keys[i], at);
                    if (batch.IsKnown(i))
                        Assert.That(batch.TryGetValue(i, out ReadOnlySpan<byte> read) ? Text(read.ToArray()) : null, Is.EqualTo(expected));
                    if (replica.TryGetNow(keys[i], model.Epoch, at, out byte[]? value))
                        Assert.That(Text(value), Is.EqualTo(expected));
                    if (replica.TryGetBeside(keys[i], model.Epoch, NewId(), out value))
                        Assert.That(Text(value), Is.EqualTo(Expected(model, keys[i], model.Now)));
                }

                if (!replica.TryOpenRange(new(range, null), model.Epoch, at, reverse: false, out RangeReader? reader))
                    continue;
                List<string?> found = [];
                using (reader)
                {
                    for (bool any = reader is not null; any; any = reader.MoveNext())
                        found.Add(Text(reader!.Value.ToArray()));
                }

                Assert.That(found, Is.EqualTo(model.KeysIn(range).Select(key => Expected(model, key, at)).OfType<string>()));
            }

            return Task.CompletedTask;
        });

    [Test]
    public Task R07_A_search_reads_its_ranges_and_keys_in_any_order_as_a_scan_would() =>
        ModelledShard.RunAsync(seed + 70, static async model =>
        {
            KeyRange[] ranges = [.. Enumerable.Range(0, 4).Select(_ => model.PickRange())
                .Where(static range => ModelledShard.IsRow(range.Start.ToArray()))];
            (byte[] key, Timestamp at) = (model.Pick(Array.FindAll(model.Keys, ModelledShard.IsRow)), model.PickMoment());
            Search search = new(ranges, key);
            ShardResponse response = await model.SendAsync(Scan(at.Value, search.Reach) with { Program = search, Decided = model.Decided });
            string[] expected = [.. ranges.SelectMany(model.KeysIn).Append(key).Select(each => Expected(model, each, at)).OfType<string>()];
            Assert.That(IsLocked(response) ? [Blocked] : search.Found, Is.EqualTo(expected.Contains(Blocked) ? [Blocked] : expected));
        });

    [Test]
    public Task R16_A_validation_passes_exactly_if_nothing_that_was_read_has_changed_or_may_change() =>
        ModelledShard.RunAsync(seed + 80, static async model =>
        {
            for (int i = 0; i < 8; i++)
            {
                (Timestamp one, Timestamp other) = (model.PickMoment(), model.PickMoment());
                (Timestamp start, Timestamp commit) = (Timestamp.Earlier(one, other), Timestamp.Later(one, other));
                byte[][] keys = model.Dice.GetItems(model.Keys, model.Dice.Next(3));
                KeyRange[] ranges = [.. Enumerable.Range(0, model.Dice.Next(3)).Select(_ => model.PickRange())];
                byte[][] read = [.. keys, .. ranges.SelectMany(model.KeysIn)];
                ShardResponse response = await model.SendAsync(new ValidateRequest
                {
                    Transaction = NewId(),
                    Age = start,
                    Start = start,
                    Commit = commit,
                    ReadKeys = [.. keys],
                    ReadRanges = ranges,
                    Decided = model.Decided,
                });
                bool isChanged = read.Any(key => model.VersionAt(key, commit).Commit > start
                    || model.ValueAt(key, start) != model.ValueAt(key, commit));
                bool isBlocked = read.Any(key => model.IsBlocked(key, commit));
                ShardStatus expected = isChanged ? ShardStatus.Conflict : isBlocked ? ShardStatus.Locked : ShardStatus.Ok;

                // Expiry is compared only for keys whose committed writes have all become versions.
                if (!read.Any(key => !ModelledShard.IsRow(key) && model.Open.Exists(each => each.Outcome is not null && each.Has(key))))
                    Assert.That(response.Status, Is.AnyOf(expected, isBlocked ? ShardStatus.Locked : expected));
            }
        });

    [Test]
    public Task R86_A_transaction_reads_its_own_staged_writes_as_of_any_sequence_number() =>
        ModelledShard.RunAsync(seed + 90, static async model =>
        {
            foreach (ModelTransaction own in model.Open.Where(static each => each.IsStaging))
            {
                ulong upTo = (ulong)model.Dice.Next(1, (int)own.Sequence + 2);
                ScanRequest scan = PickScan(model) with { Staged = new(own.Id, upTo) };
                ShardResponse page = await model.SendAsync(
                    new GetManyRequest { Keys = [.. model.Keys], ReadAt = default, BytesMax = 9_999, Staged = scan.Staged });
                byte[]?[] values = new byte[model.Keys.Length][];
                Assert.That(values.Take(ValuePage.Read(page.Value, values)).Select(Show), Is.EqualTo(model.Keys.Select(Last)));
                Assert.That(await ScanAsync(model, scan, Show), Is.EqualTo(ExpectedScan(model, scan, Last)));

                string? Last(byte[] key) =>
                    own.Writes.FindLast(each => each.Key == key && each.Sequence <= upTo) is { } write ? write.Value ?? "deleted" : null;
            }

            static string? Show(byte[]? sent) =>
                sent is null or [] ? null : StagedWrite.Decode(sent) is { IsDelete: false } write ? Text(write.Value.ToArray()) : "deleted";
        });

    [Test]
    public Task R85_A_row_lock_reads_the_newest_row_unless_a_staged_write_that_still_counts_holds_it() =>
        ModelledShard.RunAsync(seed + 100, static async model =>
        {
            byte[][] keys = Array.FindAll(
                model.Keys, key => ModelledShard.IsRow(key) && !model.Open.Exists(each => each.Record is null && each.Has(key)));
            RowLockRequest request = LeaderRequests.RowLocksOf(NewId(), RowLockStep.Try, keys);
            request = request with { Items = [.. request.Items.Select(static item => item with { Keep = RowLockKeep.Always })] };

            RowLockResult[] results = RowLockAnswer.Of(await model.SendAsync(request)).Results;
            await model.SendAsync(request with { Step = RowLockStep.End, Items = [] });

            Assert.That(results.Select(static each => each.IsBlocked ? Blocked : Text(each.Value)),
                Is.EqualTo(keys.Select(key => model.Open.Exists(each => each.Has(key)) ? Blocked : model.ValueAt(key, model.Now))));
        });

    private static string? Expected(ModelledShard model, byte[] key, Timestamp at) =>
        model.IsBlocked(key, at) ? Blocked : model.ValueAt(key, at);

    private static bool IsLocked(ShardResponse response)
    {
        Assert.That(response.Status, Is.AnyOf(ShardStatus.Ok, ShardStatus.Locked), response.Message);
        return response.Status == ShardStatus.Locked;
    }

    private static ScanRequest PickScan(ModelledShard model) =>
        Scan(model.PickMoment().Value, model.PickRange(), model.Dice.Next(2) == 0, model.Dice.Next(1, 5)) with { Decided = model.Decided };

    private static List<string> ExpectedScan(ModelledShard model, ScanRequest scan, Func<byte[], string?> show)
    {
        List<string> entries = [];
        foreach (byte[] key in scan.Reverse ? Enumerable.Reverse(model.KeysIn(scan.Range)) : model.KeysIn(scan.Range))
        {
            if (scan.Staged is null && model.IsBlocked(key, scan.ReadAt))
                return [.. entries, Blocked];
            if (show(key) is { } value)
                entries.Add($"{Convert.ToHexString(key)}={value}");
        }

        return entries;
    }

    private static async Task<List<string>> ScanAsync(
        ModelledShard model, ScanRequest scan, Func<byte[], string?> show, bool isOnFollower = false)
    {
        List<string> entries = [];
        while (true)
        {
            ShardResponse? page = isOnFollower
                ? model.Follower.ReadClosed(new(model.Leader.Shard, model.Epoch, scan))
                : await model.SendAsync(scan);
            if (page is null || IsLocked(page))
                return [.. entries, Blocked];
            entries.AddRange(page.Entries.Where(each => show(each.Value) is not null)
                .Select(each => $"{Convert.ToHexString(each.Key)}={show(each.Value)}"));
            if (!page.HasMore)
                return entries;
            (KeyRange rest, byte[] last) = (scan.Range, page.Entries[^1].Key);
            scan = scan with { Range = scan.Reverse ? KeyRange.Between(rest.Start, last) : rest.BeginningAt((byte[])[.. last, 0]) };
        }
    }

    private sealed class Search(KeyRange[] ranges, byte[] key) : ISearchPushdown, IShardSearch, IScanResult
    {
        public List<string> Found { get; } = [];

        public KeyRange Reach => NamespaceKey.Prefix(KeyNamespace.Tables, [0x81]);

        public IScanResult Result => this;

        public bool HasResult => false;

        public ReadOnlySpan<byte> Position => [];

        public IScanResult Begin() => this;

        public IShardSearch BeginAt(object shard, ReadOnlySpan<byte> start) => this;

        public void Add(ReadOnlySpan<byte> key, ReadOnlySpan<byte> value) => Found.Add(Text(value.ToArray())!);

        public SearchProgress Step(SearchReader shard)
        {
            if (!ranges.All(range => shard.TryScan(range, this)) || !shard.TryGet(key, out byte[]? value))
                return SearchProgress.Blocked;
            if (value is not null)
                Add(key, value);
            return SearchProgress.Done;
        }
    }
}
