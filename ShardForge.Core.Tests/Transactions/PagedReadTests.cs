using ShardForge.Replication.Protocol;
using ShardForge.Replication.Reads;
using ShardForge.Routing;
using ShardForge.Tests.Cluster;
using ShardForge.Transactions;
using ShardForge.Transactions.Reads;
using static ShardForge.Tests.Transactions.StubShards;
using static ShardForge.Tests.Transactions.StubTable;

namespace ShardForge.Tests.Transactions;

/// <summary>Compares reads that take many pages with a sorted list of the rows, wherever a split interrupts them.</summary>
internal sealed class PagedReadTests
{
    [Test]
    public async Task R40_A_scan_returns_its_slots_and_its_own_writes_wherever_a_split_interrupts_it([Values] bool isOfSnapshot)
    {
        Random random = new(1);
        for (int round = 0; round < 120; round++)
        {
            await using StubTable table = new(splitsAt: round % 5);
            ClientTransaction transaction = table.World.Begin();
            SortedDictionary<byte[], byte[]> seen = table.CopyRows();
            for (int i = 0; i < round % 3 * 8; i++)
                Write(transaction, seen, random.Next(48), random.Next(-9, 9));
            PlacedRange range = new(KeyRange.Between(Key(random.Next(8)), Key(random.Next(38, 50))),
                random.Next(2) == 0 ? null : new SlotRange((ushort)random.Next(0xA000), (ushort)random.Next(0xA000, 0xFFFF)));
            ScanOptions options = new() { Reverse = round % 2 == 0, Limit = random.Next(2) == 0 ? null : random.Next(1, 16) };
            IAsyncEnumerable<KeyValuePair<byte[], byte[]>> scan = isOfSnapshot
                ? table.World.Context.Reads.ScanAsync(range, transaction.Start, transaction.Writes.View, options, default)
                : transaction.ScanAsync(range, options, default);
            Assert.That(Show(await scan.ToListAsync()), Is.EqualTo(Expect(seen, range, options)), $"round {round}");
            Assert.That(table.World.Sent<ScanRequest>().Select(static each => each.ReadAt), Is.All.EqualTo(transaction.Start));
        }
    }

    [Test]
    public async Task Each_entry_of_a_scan_has_its_own_expiry_across_pages_and_a_split([Values] bool reverse)
    {
        await using StubTable table = new(splitsAt: 1);
        table.Answer = call => table.Read(call, table.Rows) is { } page
            ? page with { Value = [.. page.Entries.SelectMany(static row => BitConverter.GetBytes(row.Value[0] + 1L))] } : null;
        TransactionContext context = table.World.Context;
        MergedScan scan = new(context.Router, new ScanSettings(context.StartDeadline, 1_000, Content: ScanContent.ValuesAndExpiries));
        PlacedRange range = new(All, new SlotRange(0x3000, 0xE000));
        List<string> found = [];
        await foreach ((byte[] key, _) in scan.RunAsync(range, static _ => new(new Timestamp(100)), reverse, 10, default))
            found.Add(Show(key, [(byte)(scan.Expiry.Value - 1)]));
        Assert.That(found, Is.EqualTo(Expect(table.Rows, range, new() { Reverse = reverse })));
    }

    [Test]
    public async Task R40_A_pushdown_sees_each_row_once_and_no_result_is_below_an_announced_bound([Values] bool runsAtShard)
    {
        Random random = new(2);
        for (int round = 0; round < 24; round++)
        {
            await using StubTable table = new(splitsAt: round % 8);
            table.Answer = call =>
            {
                ShardResponse page = table.Read(call, table.Rows)!;
                return !runsAtShard ? page : page with
                {
                    Entries = [],
                    Computed = new Pairs { Rows = [.. page.Entries] },
                    Value = page.HasMore ? [.. page.Entries[^1].Key, 0] : null,
                };
            };
            ClientTransaction transaction = table.World.Begin();
            SortedDictionary<byte[], byte[]> seen = table.CopyRows();
            for (int i = 0; i < round / 8 * 4; i++)
                Write(transaction, seen, random.Next(48), random.Next(-9, 9));
            KeyRange range = KeyRange.Between(Key(2), Key(44));
            List<Pairs> pages = await table.World.Context.Reads
                .TryCompute(range, transaction.Start, transaction.Writes.Current, new Pairs(), default)!.Cast<Pairs>().ToListAsync();
            Assert.That(Show(pages.SelectMany(static page => page.Rows)), Is.EquivalentTo(Expect(seen, range, new())), $"round {round}");
            byte[] bound = [], highest = [];
            foreach (Pairs page in pages)
            {
                Assert.That(page.Rows.TrueForAll(row => row.Key.AsSpan().SequenceCompareTo(bound) >= 0), Is.True, $"round {round}");
                highest = page.Rows.Select(static row => row.Key).Append(highest).Max(ByteOrder.Instance)!;
                bound = page.Rest ?? highest;
            }
        }
    }

    [Test]
    public async Task R40_Many_keys_keep_their_places_among_own_writes_short_pages_and_a_split([Range(0, 4)] int splitsAt)
    {
        await using StubTable table = new(splitsAt);
        Random random = new(splitsAt);
        ClientTransaction transaction = table.World.Begin();
        SortedDictionary<byte[], byte[]> seen = table.CopyRows();
        for (int i = 0; i < 10; i++)
            Write(transaction, seen, random.Next(48), random.Next(-9, 9));
        ReadOnlyMemory<byte>[] keys = [.. Enumerable.Range(0, 600).Select(_ => (ReadOnlyMemory<byte>)Key(random.Next(48)))];
        Assert.That(await transaction.GetManyAsync(keys, default), Is.EqualTo(keys.Select(key => seen.GetValueOrDefault(key.ToArray()))));
        List<int> places = [.. Enumerable.Range(0, keys.Length).Where(static i => i % 7 != 0)];
        Assert.That(await table.World.Context.Reads.FillAsync(keys, places, new byte[]?[keys.Length], new(100), true, default),
            Is.EqualTo(keys.Select((key, i) => i % 7 == 0 ? null : table.Rows.GetValueOrDefault(key.ToArray()))));
    }

    [Test]
    public async Task A_lookup_of_many_ranges_lacks_no_row_up_to_the_end_of_each_page([Values] bool reverse, [Values] bool runsAtShard)
    {
        await using StubTable table = new();
        table.World.Split();
        table.Answer = call => runsAtShard ? RunTwoRanges(call).GetAwaiter().GetResult() : table.Read(call, table.Rows);
        Random random = new(3);
        for (int wanted = 1; wanted < 20; wanted++)
        {
            PlacedRange[] ranges = [.. Enumerable.Range(0, 7).Select(i => new PlacedRange(
                KeyRange.Between(Key(random.Next(20)), Key(random.Next(20, 50))), i % 2 == 0 ? null : new SlotRange(0x9000, 0xE000)))];
            LookupPage[] pages = (await table.World.Context.Reads.LookUpAsync(new(ranges, reverse, 1 + (wanted % 4)), new(100), default))!;
            foreach ((PlacedRange range, LookupPage page) in ranges.Zip(pages))
            {
                ScanOptions options = new() { Reverse = reverse };
                List<string> rest = page.Last is null ? []
                    : Expect(table.Rows, range with { Keys = MergedScan.RangeAfter(range.Keys, page.Last, reverse) }, options);
                Assert.That(page.Entries.Select(static entry => Show(entry.Key, entry.Value)).Concat(rest),
                    Is.EqualTo(Expect(table.Rows, range, options)));
            }
        }

        Task<ShardResponse> RunTwoRanges(ShardCall call)
        {
            (ScanRequest scan, int count) = ((ScanRequest)call.Request, 0);
            return LookupProgram.TryDecode(scan.EncodedProgram!)!.RunAsync(scan, lookup: null,
                read => new(count++ < 2 ? table.Read(call with { Request = read }, table.Rows)! : Refusal)).AsTask();
        }
    }

    [Test]
    public async Task R146_Repeated_scans_agree_with_the_rows_through_deletes_rollbacks_and_other_commits([Range(0, 5)] int seed)
    {
        await using StubTable table = new();
        Random random = new(seed);
        SortedDictionary<byte[], byte[]> first = table.CopyRows(), second = table.CopyRows(), own = new(ByteOrder.Instance);
        int changed = 21 + (seed % 2 * 4);
        second[Key(changed)] = [99];
        table.Answer = call => call.Request is ValidateRequest check
            ? check.Start.Value < 101 && check.Commit.Value >= 101 && check.ReadRanges.Any(range => range.Contains(Key(changed)))
                ? Status(ShardStatus.Conflict) : null
            : table.Read(call, ((ScanRequest)call.Request).ReadAt.Value < 101 ? first : second);
        ClientTransaction transaction = table.World.Begin();
        for (int i = 0; i < ScanHeads.DeletesMin; i++)
            transaction.PutOwned(Key(60), null);
        TransactionWrites.Savepoint savepoint = transaction.SetSavepoint();
        for (int round = 0; round < 12; round++)
        {
            bool reverse = round % 2 == 0;
            int edge = reverse ? 47 : 1;
            transaction.TryRollbackTo(savepoint);
            own.Clear();
            await CheckAsync(All, 100, new() { Reverse = reverse, Limit = 6 + round });
            for (int i = 0; i < 2 * ScanHeads.DeletesMin; i++)
                Put(edge, i % 2 == 0 ? [1] : []);
            for (int step = 0; step < 12; step++)
            {
                PlacedRange range = random.Next(8) switch
                {
                    0 => new PlacedRange(All, new SlotRange(0, 0x9000)),
                    1 => reverse ? KeyRange.Between(Key(random.Next(46)), All.End) : KeyRange.Between(All.Start, Key(random.Next(2, 48))),
                    _ => All,
                };
                await CheckAsync(
                    range, 100 + (ulong)random.Next(3), new() { Reverse = reverse != (step == 5), Limit = random.Next(1, 20) });
                Put(random.Next(48), random.Next(2) == 0 ? [] : [(byte)step]);
            }
        }

        Assert.That(table.World.Sent<ValidateRequest>(), Is.Not.Empty);

        void Put(int n, byte[] value) => transaction.PutOwned(Key(n), (own[Key(n)] = value).Length == 0 ? null : value);

        async Task CheckAsync(PlacedRange range, ulong at, ScanOptions options)
        {
            SortedDictionary<byte[], byte[]> seen = new(ByteOrder.Instance);
            foreach ((byte[] key, byte[] value) in (at < 101 ? first : second).Where(row => !own.ContainsKey(row.Key))
                .Concat(own.Where(static row => row.Value.Length > 0)))
                seen[key] = value;
            List<KeyValuePair<byte[], byte[]>> found = [];
            await foreach (KeyValuePair<byte[], byte[]> row in
                transaction.Writes.Heads!.ScanAsync(table.World.Context, transaction, range, new(at), options, default))
            {
                found.Add(row);
                if (random.Next(20) == 0)
                    Put(random.Next(48), random.Next(2) == 0 ? [] : [77]);
            }

            Assert.That(Show(found), Is.EqualTo(Expect(seen, range, options)));
        }
    }

    [Test]
    public async Task Local_scans_order_keys_with_long_common_parts_and_read_overlapping_ranges()
    {
        await using ShardForgeCluster node = await ShardForgeCluster.OpenAsync(new ShardForgeConfig { Durable = false, ShardCount = 5 });
        SortedDictionary<byte[], byte[]> rows = new(ByteOrder.Instance);
        for (int n = 0; n < 100; n += 2)
            rows[Long(n)] = [(byte)n];
        await node.Node.Client.RunInTransactionAsync((transaction, _) =>
        {
            foreach ((byte[] key, byte[] value) in rows)
                transaction.PutOwned(key, value);
            return Task.FromResult(true);
        }, options: null, default);
        ClientTransaction reading = await node.Node.Client.BeginTransactionAsync(options: null, default);
        SnapshotReads reads = node.Node.Client.Context.Reads;
        Random random = new(4);
        for (int round = 0; round < 20; round++)
        {
            PlacedRange[] ranges = [.. Enumerable.Range(0, 8).Select(_ => random.Next(95)).Order().Select(start => new PlacedRange(
                KeyRange.Between(Long(start), Long(start + random.Next(1, 60))), start % 3 == 0 ? new SlotRange(0x4000, 0xB000) : null))];
            ScanOptions options = new() { Reverse = round % 2 == 0, Limit = round % 3 == 0 ? 35 : null };
            foreach (PlacedRange range in ranges.Append(All))
            {
                Assert.That(Show(await reads.ScanAsync(range, reading.Start, reading.Writes.View, options, default).ToListAsync()),
                    Is.EqualTo(Expect(rows, range, options)));
            }

            Lists lists = [];
            await TestData.UntilAsync(() => reads.TryScan(ranges, reading.Start, lists = []), "the ranges are read locally");
            Assert.That(lists, Is.EquivalentTo(ranges.SelectMany((range, i) => Expect(rows, range, new()).Select(row => $"{i}:{row}"))));
        }

        reading.Rollback();

        static byte[] Long(int n) => NamespaceKey.Create(
            KeyNamespace.Tables, [0x81, 100, 0x81, 1, (byte)(n / 30), .. new byte[12], (byte)n], NamespaceKey.SlotOf(Key(n)));
    }

    private sealed class Lists : List<string>, IRangesResult
    {
        public bool Wants(int range) => true;

        public void Add(int range, ReadOnlySpan<byte> key, ReadOnlySpan<byte> value) =>
            Add($"{range}:{Show(key.ToArray(), value.ToArray())}");
    }

    private sealed class Pairs : IScanPushdown, IScanResult
    {
        public List<KeyValuePair<byte[], byte[]>> Rows { get; init; } = [];

        public byte[]? Rest { get; private set; }

        public bool IsFull => Rows.Count >= 2;

        public IScanResult Begin() => new Pairs();

        public void Add(ReadOnlySpan<byte> key, ReadOnlySpan<byte> value) => Rows.Add(new(key.ToArray(), value.ToArray()));

        public void NoteRest(ReadOnlyMemory<byte>? lowestKey) => Rest = lowestKey?.ToArray();
    }
}
