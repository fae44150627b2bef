using ShardForge.Common;
using ShardForge.Replication.Feed;
using ShardForge.Replication.Protocol;
using ShardForge.Routing;
using ShardForge.Tests.Replication;
using ShardForge.Tests.Transactions;
using static ShardForge.Tests.Transactions.StubShards;

namespace ShardForge.Tests.Routing;

/// <summary>Tests how lookups, scans and feeds cut and merge the pages of several shards.</summary>
internal sealed class ShardPageTests
{
    // The entries are 1 to 6. The filter rejects the even ones, and each row has ten bytes. A row that was not sent shows as a minus.
    [TestCase(2, 100, true, "1 3 | 3")]
    [TestCase(4, 100, true, "1 3 5 | ")]
    [TestCase(3, 15, true, "1 -3 -4 | 4")]
    [TestCase(2, 100, false, "-1 -2 | 2")]
    public async Task A_lookup_ends_its_page_at_the_wanted_count_and_leaves_rows_that_it_cannot_send_to_the_asker(
        int wanted, int bytesMax, bool readsRows, string expected)
    {
        KeyRange first = KeyRange.Between(new byte[] { 0 }, new byte[] { 9 }), refused = KeyRange.From(new byte[] { 9 });
        LookupProgram program = LookupProgram.TryDecode(new LookupProgram([first, refused, first], wanted, null).Encode())!;
        ScanRequest scan = Requests.Scan(5) with { BytesMax = bytesMax };
        ShardResponse response = await program.RunAsync(scan, new OddRows(), read => new(Answer(read)));
        LookupPage page = LookupProgram.DecodeAnswer(response.Entries.Single().Value).Single();
        string entries = string.Join(' ', page.Entries.Select(static each => $"{(each.Row is null ? "-" : "")}{each.Key[0]}"));
        Assert.That($"{entries} | {page.Last?[0]}", Is.EqualTo(expected));
        Assert.That(await program.RunAsync(scan, new OddRows(), static _ => new(Refusal)), Is.SameAs(Refusal));

        ShardResponse Answer(ReadRequest read)
        {
            if (read is not GetManyRequest get)
                return ((ScanRequest)read).Range.HasEnd ? PageOf(false, 1, 2, 3, 4, 5, 6) : Refusal;
            ValuePage rows = new(1_000);
            foreach (ReadOnlyMemory<byte> _ in get.Keys)
                rows.TryAdd(new byte[10]);
            return readsRows ? Status(ShardStatus.Ok) with { Value = rows.ToArray() } : Refusal;
        }
    }

    [Test]
    public async Task A_lookup_over_two_shards_ends_where_the_first_of_them_has_stopped_and_gives_up_after_a_split([Values] bool reverse)
    {
        await using StubShards world = new();
        world.Answer = call => PageOf(true, call.Shard.Value == 1 ? (reverse ? [7, 3] : [1, 5]) : (reverse ? [6, 2] : [2, 6]));
        using Deadline deadline = world.Context.StartBackground();
        RangeLookups lookups = new([KeyRange.All, KeyRange.All], reverse, Wanted: 2);
        LookupPage[] pages = (await lookups.RunAsync(world.Context.Router, new(5), 1_000, deadline))!;
        Assert.That(
            pages.Select(static page => $"{string.Join(' ', page.Entries.Select(static each => each.Key[0]))} | {page.Last![0]}"),
            Is.EqualTo(Enumerable.Repeat(reverse ? "7 6 3 | 3" : "1 2 5 | 5", 2)));
        world.Answer = call => call.Shard.Value == 1 ? Status(ShardStatus.Ok) : world.Split();
        Assert.That(await lookups.RunAsync(world.Context.Router, new(5), 1_000, deadline), Is.Null);
    }

    [Test]
    public async Task A_scan_that_reads_ahead_asks_for_each_page_once_and_ends_its_prefetch_when_it_is_left([Values] bool isLeft)
    {
        await using StubShards world = new();
        HeldStep second = world.Hold(static call => call.Request is ScanRequest { Range.Start.Length: > 0 });
        world.Answer = static call => call.Shard.Value == 2 ? PageOf(false, 2)
            : call.Request is ScanRequest { Range.Start.Length: 0 } ? PageOf(true, 1) : PageOf(false, 3);
        List<byte> keys = [];
        await foreach ((byte[] key, _) in new MergedScan(world.Context.Router, new(world.Context.StartDeadline, 1_000, ReadsAhead: true))
            .RunAsync(KeyRange.All, static _ => new(new Timestamp(5)), reverse: false, 10, default))
        {
            keys.Add(key[0]);
            await second.Reached;
            if (isLeft)
                break;
            if (keys.Count == 1)
                second.Open();
        }

        Assert.That(keys, Is.EqualTo(isLeft ? new[] { 1 } : [1, 2, 3]));
        Assert.That(world.Calls, Has.Count.EqualTo(3));
        Assert.That(world.Context.Stopping.IsCancellationRequested, Is.False);
    }

    [Test]
    public async Task A_feed_merges_pages_through_a_split_reports_what_was_consumed_and_tells_every_shard_of_its_end()
    {
        await using StubShards world = new();
        world.Answer = call => call.Request is not ChangesRequest changes ? null : (call.Shard.Value, changes.After.Value) switch
        {
            (1, 10) => Changes(20, 20),
            (1, _) => Changes(changes.UpTo.Value, 50),
            (2, 10) => Changes(40, 30, 40),
            (2, _) when world.Current.Version == 1 => world.Split(),
            (3, _) => Changes(changes.UpTo.Value, 60, 70),
            _ => Changes(changes.UpTo.Value),
        };
        List<ulong> seen = [];
        await foreach (ChangeSet set in world.Client.WatchAsync(KeyRange.All, new FeedPosition(new Timestamp(10)), options: null, default))
        {
            Assert.That(world.Context.Feeds.Slowest()?.Value, Is.EqualTo(seen.Count == 0 ? null : seen[^1]));
            seen.Add(set.Position.Timestamp.Value);
            if (seen[^1] >= 70)
                break;
        }

        await world.DrainAsync();
        Assert.That(seen, Is.EqualTo([20, 30, 40, 50, 60, 70]));
        Assert.That(world.ShardsOf(static each => each is WatchRequest { Step: WatchStep.End }), Is.EqualTo([1, 2, 3]));
        Assert.That(world.Context.Feeds.Slowest(), Is.Null);

        static ShardResponse Changes(ulong resolved, params byte[] commits)
        {
            ChangePage page = new(1_000);
            foreach (byte commit in commits)
                page.TryAdd(new ChangeEvent(new(commit), [commit], [1]));
            return Status(ShardStatus.Ok, resolved) with { Value = page.ToArray() };
        }
    }

    private static ShardResponse PageOf(bool hasMore, params byte[] keys) => Status(ShardStatus.Ok) with
    {
        Entries = [.. keys.Select(static key => new KeyValuePair<byte[], byte[]>([key], []))],
        HasMore = hasMore,
    };

    private sealed class OddRows : IRowLookup
    {
        public bool FetchesRows => true;

        public byte[] RowKeyOf(ReadOnlySpan<byte> entryKey) => entryKey.ToArray();

        public bool Rejects(ReadOnlySpan<byte> key, ReadOnlySpan<byte> value) => key[0] % 2 == 0;
    }
}
