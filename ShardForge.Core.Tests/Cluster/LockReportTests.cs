using System.Buffers;
using System.Runtime.CompilerServices;
using ShardForge.Network;
using ShardForge.Node;
using ShardForge.Replication.Locks;
using ShardForge.Replication.Protocol;
using ShardForge.Routing;
using ShardForge.Sql;
using ShardForge.Sql.Rows;
using ShardForge.Testing;
using ShardForge.Tests.Sql.SchemaChanges;
using static ShardForge.Tests.Cluster.HealthWaits;
using static ShardForge.Tests.Cluster.TestData;

namespace ShardForge.Tests.Cluster;

/// <summary>How a node puts together the answers of all nodes about their locks, and those of all shards about a table lease.</summary>
[Category("Slow")]
public sealed class LockReportTests
{
    [Test]
    public async Task R60_A_leader_learns_the_locks_and_open_transactions_of_every_node_including_its_own()
    {
        await using ShardForgeTestCluster cluster = await ShardForgeTestCluster.StartAsync(Calm with { ShardCount = 1 });
        await cluster[0].RunAsync("create table t (id int primary key); insert into t values (0), (1), (2)");
        await using ShardForgeConnection a = await LockRowAsync(0), b = await LockRowAsync(1), c = await LockRowAsync(2);
        await using ShardForgeTransaction x = await LockKeysAsync(0), y = await LockKeysAsync(1), z = await LockKeysAsync(2);
        RowLockRecovery recovery = (RowLockRecovery)cluster[0].Node.Replicas.Single().Options.LockHolders!;

        long[] counted = Recoveries();
        OperationId[] rows = [.. (await recovery.RecoverAsync(SlotRange.All))!.Select(static held => held.Transaction).Distinct()];
        Assert.That(rows, Has.Length.EqualTo(3));
        Assert.That(Recoveries().Zip(counted, static (now, then) => now > then), Is.All.True, "a grant in flight is asked for again");

        counted = Recoveries();
        IReadOnlyList<ReportedKeyLock> keys = (await recovery.FindKeyLocksAsync(SlotRange.All))!;
        Assert.That(keys.Select(static held => Text(held.Key)), Is.EquivalentTo(["a0", "b0", "a1", "b1", "a2", "b2"]));
        Assert.That(Recoveries().Zip(counted, static (now, then) => now > then), Is.All.True);

        OperationId[] all = [.. rows, .. keys.Select(static held => held.Transaction).Distinct()];
        Assert.That(await recovery.FindOpenAsync(all), Is.EquivalentTo(all));
        await y.RollbackAsync();
        OperationId ended = keys.First(static held => Text(held.Key) == "a1").Transaction;
        await EventuallyAsync(async () => (await recovery.FindOpenAsync(all))!.SetEquals(all.Except([ended])), "one transaction has ended");

        long[] Recoveries() => [.. Enumerable.Range(0, 3).Select(node => cluster[node].Node.Transactions.RowLocks.Recoveries)];

        Task<ShardForgeConnection> LockRowAsync(int node) => cluster[node].OpenAsync($"begin; select from t where id = {node} for update");

        async Task<ShardForgeTransaction> LockKeysAsync(int node)
        {
            ShardForgeTransaction transaction = await cluster[node].BeginTransactionAsync();
            await transaction.GetForUpdateAsync(Bytes($"a{node}"));
            await transaction.GetForUpdateAsync(Bytes($"b{node}"));
            return transaction;
        }
    }

    [Test]
    public async Task R96_A_table_is_leased_only_after_a_notice_and_if_each_of_its_shards_grants_it_in_the_epoch_of_the_map()
    {
        await using ShardForgeTestCluster cluster = await ShardForgeTestCluster.StartAsync(Calm with { Nodes = 1, ShardCount = 2 });
        ShardForgeCluster client = cluster[await cluster.AddClientNodeAsync()];
        await ScanAsync(client, KeyRange.All);
        PeerBroadcast peers = new(client.Node.Network, client.NodeId, () => client.Node.ClusterState, CancellationToken.None);
        TableLeaseService service = new(client.Node.Transactions, peers, static _ => null);
        IReadOnlyList<ShardRoute> routes = client.Node.Router.Maps.Current!.Shards;
        PlacedRange[] tables = [Table("a", null), Table("b", null), Table("c", routes[0].Slots), Table("d", routes[1].Slots)];

        await CheckAsync(0b1111, true, (1, 1, 0b1111), (2, 1, 0b1111));
        await CheckAsync(0b0101, true, (1, 1, 0b1111), (2, 1, 0b0001));
        await CheckAsync(0b1010, true, (1, 1, 0b0010), (2, 1, 0b1111));
        await CheckAsync(0b0100, true, (1, 1, 0b1111));
        await CheckAsync(0b0100, true, (1, 1, 0b1111), (2, 2, 0b1111));
        await CheckAsync(0b0000, false, (1, 1, 0b1111), (2, 1, 0b1111));

        static PlacedRange Table(string prefix, SlotRange? slots) => new(KeyRange.Prefix(Bytes(prefix)), slots);

        async Task CheckAsync(ulong expected, bool takesNotice, params (int Shard, ulong Epoch, ulong Tables)[] grants)
        {
            ArrayBufferWriter<byte> answer = new();
            foreach ((int shard, ulong epoch, ulong granted) in grants)
            {
                new ShardWriter(answer).Int32(shard);
                new ShardWriter(answer).UInt64(epoch);
                new ShardWriter(answer).UInt64(granted);
            }

            cluster[0].Node.Network.Register(PeerService.TableLeases, new Grantor(takesNotice, answer.WrittenSpan.ToArray()));

            // A request that times out leases nothing.
            ulong leased = 0;
            await EventuallyAsync(async () => (leased = await RequestAsync(service, new(1), tables)) != 0 || expected == 0, "an answer");
            Assert.That(leased, Is.EqualTo(expected));
        }
    }

    [UnsafeAccessor(UnsafeAccessorKind.Method)]
    private static extern Task<ulong> RequestAsync(TableLeaseService service, Timestamp snapshot, PlacedRange[] tables);

    private sealed class Grantor(bool takesNotice, byte[] grants) : IPeerRequestHandler
    {
        private const byte Notice = 2;

        public ValueTask<PeerReply> HandleAsync(PeerRequest request, CancellationToken cancellationToken) =>
            new(request.Payload.Span is not [Notice] ? PeerReply.Copy(grants) : takesNotice ? PeerReply.Copy([Notice]) : PeerReply.Empty);
    }
}
