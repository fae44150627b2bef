using ShardForge.Common;
using ShardForge.Consensus;
using ShardForge.Replication;
using ShardForge.Replication.Protocol;
using ShardForge.Replication.Splits;
using ShardForge.Routing;
using ShardForge.Tests.Cluster;
using ShardForge.Tests.Replication;
using ShardForge.Transactions;

namespace ShardForge.Tests.Transactions;

/// <summary>
/// A shard on a scripted Raft group that a test splits while requests are in flight. The router, coordinator and leaders are real.
/// </summary>
internal sealed class SplitShard : IShardMapSource, ILocalReplicas, IShardLink, IAsyncDisposable
{
    private const int Middle = 0x8000;
    private static readonly ShardId s_child = new(2);

    private readonly ScriptedChildren _children = new();
    private ScriptedShard _parent = null!;

    public ScriptedOracle Oracle => _parent.Oracle;

    public ShardMap Current { get; private set; } = new(
        1, PartitionRule.WholeKey, [new ShardRoute(new(1), SlotRange.All, new Epoch(1), ["n1"])]);

    public TransactionContext Context { get; private set; } = null!;

    /// <summary>Called before a request reaches its shard; may wait, or throw a <see cref="ShardLinkException"/>.</summary>
    public Func<ShardCall, Task>? OnRequest { get; set; }

    public static async Task<SplitShard> OpenAsync(Func<ShardReplicaOptions, ShardReplicaOptions>? configure = null)
    {
        SplitShard world = new();
        world._parent = await ScriptedShard.OpenAsync(configure: options => (configure?.Invoke(options) ?? options) with
        {
            Children = world._children,
            Epoch = new Epoch(1),
            RunContinuationsInline = false,
        });
        world.Oracle.AdvanceTo(new(100));
        world.Context = ScriptedClient.Create(world, world.Oracle);
        return world;
    }

    /// <summary>Returns the n-th key of the half that stays in the parent, or of the half that moves to the child.</summary>
    public static byte[] Key(bool moves, int n = 0)
    {
        for (int i = 0, found = 0; ; i++)
        {
            byte[] key = Requests.Bytes($"k{i}");
            if (PartitionRule.WholeKey.SlotOf(key).Value >= Middle == moves && found++ == n)
                return key;
        }
    }

    public ShardReplica Leader(ShardId shard) =>
        shard == s_child ? _children.Replicas.First(replica => replica.Replica == _children.Group.Leader) : _parent.Leader;

    /// <summary>Splits the shard and gives the client the new shard map.</summary>
    public async Task SplitAsync()
    {
        SplitSpec split = new(
            s_child, new Epoch(2), new Slot(Middle), new ReplicaId(71),
            [.. Enumerable.Range(1, 3).Select(static node => new RaftMember(new ReplicaId((ulong)(70 + node)), $"n{node}"))]);
        Assert.That(await _parent.Leader.SplitAsync(split, CancellationToken.None), Is.True);
        await TestData.UntilAsync(() => _children.Count == ScriptedShard.ReplicaCount, "the child's replicas are made");
        await _children.OpenAsync();
        Current = new ShardMap(2, PartitionRule.WholeKey,
        [
            new ShardRoute(new(1), new SlotRange(0, Middle - 1), new Epoch(2), ["n1"]),
            new ShardRoute(s_child, new SlotRange(Middle, ushort.MaxValue), new Epoch(2), ["n1"]),
        ]);
    }

    /// <summary>Makes another replica the leader of the shard.</summary>
    public void ChangeLeader(ShardId shard)
    {
        if (shard == s_child)
            _children.Group.Elect(_children.Group.Members[1].Replica);
        else
            _parent.Group.Elect(ScriptedShard.ReplicaOf(shard, 2));
    }

    /// <summary>Raises the history limit above all writes so far, and garbage collects the old versions.</summary>
    public async Task CollectAsync(ShardId shard)
    {
        Timestamp limit = await Leader(shard).Options.Timestamps.NextAsync(CancellationToken.None);
        Assert.That(await Leader(shard).RaiseHistoryLimitAsync(limit, CancellationToken.None), Is.True);
        await Leader(shard).CollectVersionsAsync(1_000, CancellationToken.None);
    }

    public async Task<string?> GetAsync(byte[] key)
    {
        using Deadline deadline = Context.StartBackground();
        ShardResponse response = await Context.Router.ReadAsync(
            new GetRequest { Key = key }, static (request, map) => map.Find(request.Key.Span), deadline);
        return Requests.Text(response.Value);
    }

    public async ValueTask<ShardResponse> SendAsync(
        string nodeId, ShardCall call, bool mayRelay, TimeSpan timeout, CancellationToken cancellationToken)
    {
        if (OnRequest is { } handler)
            await handler(call);
        return await Leader(call.Shard).ExecuteAsync(call, cancellationToken);
    }

    IShardReplica? ILocalReplicas.Find(ShardId shard) => null;

    public async ValueTask<ShardMap> WaitForNewerAsync(ulong version, CancellationToken cancellationToken)
    {
        if (version >= Current.Version)
            await Task.Delay(Timeout.Infinite, cancellationToken);
        return Current;
    }

    public async ValueTask DisposeAsync()
    {
        await Context.Background.DrainAsync(CancellationToken.None);
        await _children.DisposeAsync();
        await _parent.DisposeAsync();
    }
}
