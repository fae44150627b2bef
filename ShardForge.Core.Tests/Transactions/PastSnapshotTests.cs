using ShardForge.Consensus;
using ShardForge.Metadata.History;
using ShardForge.Replication.Protocol;
using ShardForge.Routing;
using ShardForge.Tests.Cluster;
using ShardForge.Tests.Metadata;
using ShardForge.Transactions;
using ShardForge.Transactions.History;
using ShardForge.Transactions.Reads;
using static ShardForge.Tests.Transactions.StubShards;

namespace ShardForge.Tests.Transactions;

/// <summary>Tests which past timestamps a node reads at, and which it keeps readable.</summary>
internal sealed class PastSnapshotTests
{
    [Test]
    public void R54_R55_The_limits_are_the_oldest_unexpired_holds_of_their_kinds_in_any_order()
    {
        Random random = new(6);
        for (int round = 0; round < 200; round++)
        {
            HistoryHold[] holds = [.. Enumerable.Range(0, 4).Select(i => new HistoryHold($"h{i}", (HoldKind)random.Next(1, 4),
                new((ulong)random.Next(1, 90)), "n1", "", new(1), new((ulong)random.Next(99, 103))))];
            HoldList list = new("n1", () => States.Formation() with { Holds = [.. holds], HoldsNumber = 7 }, null!, null!);
            Timestamp limit = new(60);
            Timestamp tombstones = list.Limit(new(100), ref limit).TombstoneLimit;
            Assert.That((limit.Value, tombstones.Value),
                Is.EqualTo((Oldest(HoldKind.History), Oldest(HoldKind.History, HoldKind.Deletes))));

            ulong Oldest(params HoldKind[] kinds) => holds.Where(hold => kinds.Contains(hold.Kind) && hold.Expires.Value > 100)
                .Select(static hold => hold.At.Value).Append(60UL).Min();
        }
    }

    [Test]
    public async Task R13_A_nearest_read_takes_the_lowest_closed_timestamp_and_dates_it_by_no_later_request()
    {
        await using StubShards world = new();
        Follower[] followers = [new() { ClosedTimestamp = new(100) }, new() { ClosedTimestamp = new(100) }];
        TransactionContext context = world.Context;
        BoundedStalenessReads reads = new(context.Router, new NearestReadSettings
        {
            Replicas = new Followers(followers),
            Timestamps = world,
            StartBackground = context.StartBackground,
            Track = context.Background.Track,
        });
        Assert.That(await ChooseAsync(BoundedStalenessReads.StalenessMax), Is.Null, "nothing tells the age of the closed timestamps");
        await Task.Delay(60);
        foreach (int lagging in new[] { 0, 1 })
        {
            (followers[lagging].ClosedTimestamp, followers[1 - lagging].ClosedTimestamp) = (new(102), new(900));
            Assert.That(await ChooseAsync(BoundedStalenessReads.StalenessMax), Is.EqualTo(new Timestamp(102)));
            Assert.That(await ChooseAsync(TimeSpan.FromMilliseconds(20)), Is.Null);
            Assert.That(await ChooseAsync(TimeSpan.FromMilliseconds(20)), Is.Null);
            followers[1 - lagging].HistoryLimit = new(103);
            Assert.That(await ChooseAsync(BoundedStalenessReads.StalenessMax), Is.Null, "the other shard has given up that history");
            followers[1 - lagging].HistoryLimit = default;
        }

        async Task<Timestamp?> ChooseAsync(TimeSpan bound)
        {
            Timestamp? chosen = reads.TryChoose(world.Current.Shards, bound);
            await world.DrainAsync();
            return chosen;
        }
    }

    [Test]
    [Category("Slow")]
    public async Task R96_Leased_tables_are_read_at_their_latest_snapshot_and_a_refused_or_revoked_grant_is_not_used()
    {
        await using StubShards world = new();
        world.Context.Router.Barriers = new ReadBarriers(world.Context.Router, null!, static _ => null, null!);
        KeyRange[] tables = [.. Enumerable.Range(100, 4).Select(static id => NamespaceKey.Prefix(KeyNamespace.Tables, [0x81, (byte)id]))];
        (KeyRange always, KeyRange sometimes, KeyRange refused, KeyRange revoked) = (tables[0], tables[1], tables[2], tables[3]);
        TableLeases leases = null!;
        int round = 0;
        leases = new TableLeases(world.Context, (_, wanted) =>
        {
            leases.Revoke(revoked);
            round++;
            return Task.FromResult(wanted.Index()
                .Where(each => each.Item.Keys != refused && (each.Item.Keys != sometimes || round % 2 == 0))
                .Aggregate(0UL, static (bits, each) => bits | (1UL << each.Index)));
        });
        leases.Enable(true);
        await TestData.UntilAsync(() =>
        {
            for (int i = 0; i < 8; i++)
                Assert.That(leases.FindSnapshot([refused, always]).IsZero && leases.FindSnapshot([sometimes, revoked]).IsZero, Is.True);
            (Timestamp later, Timestamp earlier) = (leases.FindSnapshot([always]), leases.FindSnapshot([sometimes]));
            Timestamp[] both = [leases.FindSnapshot([always, sometimes]), leases.FindSnapshot([sometimes, always])];
            Assert.That(Array.TrueForAll(both, each => each.IsZero || each >= later), Is.True);
            return earlier < later && !Array.Exists(both, static each => each.IsZero) && !earlier.IsZero;
        }, Limit, "two tables are leased at different snapshots");
    }

    private sealed class Followers(Follower[] all) : ILocalReplicas
    {
        public IShardReplica? Find(ShardId shard) => all[shard.Value - 1];
    }

    private sealed class Follower : IShardReplica
    {
        public ShardId Shard => default;

        public RaftStatus Status => throw new NotSupportedException();

        public bool IsServing => false;

        public Timestamp ClosedTimestamp { get; set; }

        public Timestamp HistoryLimit { get; set; }

        public void NoteClosed(ShardResponse promise)
        {
        }

        public ShardResponse? ReadClosed(ShardCall read) => null;

        public ValueTask<ShardResponse> ExecuteAsync(ShardCall call, CancellationToken cancellationToken) => new(Refusal);
    }
}
