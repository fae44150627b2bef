using Microsoft.Extensions.Time.Testing;
using ShardForge.Common;
using ShardForge.Replication;
using ShardForge.Replication.Locks;
using ShardForge.Replication.Protocol;
using ShardForge.Routing;
using ShardForge.Tests.Replication;
using ShardForge.Transactions;
using ShardForge.Transactions.Commits;

namespace ShardForge.Tests.Transactions;

/// <summary>
/// A fixture for transactions across two shards, with scripted Raft groups and a frozen clock. The coordinator, router, lock resolver and
/// leaders are real.
/// </summary>
internal sealed class TwoShards : IShardMapSource, ILocalReplicas, IShardLink, IAsyncDisposable
{
    private TwoShards(ScriptedShard[] shards, FakeTimeProvider time)
    {
        Shards = shards;
        Time = time;
    }

    /// <summary>The limit of a call that is meant to run out of time. A busy machine must still send its first requests.</summary>
    public static TimeSpan ShortLimit => TimeSpan.FromSeconds(1);

    public ScriptedShard[] Shards { get; }

    public FakeTimeProvider Time { get; }

    public ScriptedOracle Oracle => Shards[0].Oracle;

    public ShardMap Current { get; set; } = new(1, PartitionRule.WholeKey,
    [
        new ShardRoute(new(1), new SlotRange(0, 0x7FFF), default, ["n1"]),
        new ShardRoute(new(2), new SlotRange(0x8000, ushort.MaxValue), default, ["n1"]),
    ]);

    public TransactionContext Context { get; private set; } = null!;

    /// <summary>Called before a request reaches its shard; may wait, or throw a <see cref="ShardLinkException"/>.</summary>
    public Func<ShardCall, Task>? OnRequest { get; set; }

    /// <param name="configure">Adjusts the options of the replicas.</param>
    /// <param name="spareCount">The number of extra shards. They own no keys until a test sets a new <see cref="Current"/>.</param>
    public static async Task<TwoShards> OpenAsync(Func<ShardReplicaOptions, ShardReplicaOptions>? configure = null, int spareCount = 0)
    {
        FakeTimeProvider time = new();
        ScriptedOracle oracle = new();
        oracle.AdvanceTo(new(100));
        ScriptedShard[] shards = new ScriptedShard[2 + spareCount];
        for (int i = 0; i < shards.Length; i++)
            shards[i] = await ScriptedShard.OpenAsync(
                i + 1, oracle, time, options => (configure?.Invoke(options) ?? options) with { RunContinuationsInline = false });
        TwoShards world = new(shards, time);
        world.Context = world.CreateContext();
        return world;
    }

    /// <summary>Creates the context of another client node, which knows nothing about the transactions of this one.</summary>
    public TransactionContext CreateContext(TimeProvider? time = null) => ScriptedClient.Create(this, Oracle, time);

    /// <summary>The n-th key of a shard.</summary>
    public byte[] Key(int shard, int n = 0)
    {
        for (int i = 0, found = 0; ; i++)
        {
            byte[] key = Requests.Bytes($"k{i}");
            if (Current.Find(key).Shard.Value == shard && found++ == n)
                return key;
        }
    }

    public ShardCommit Commit(Timestamp start, params (byte[] Key, string Value)[] writes) => new(Context, Spec(start, writes));

    public CommitSpec Spec(Timestamp start, params (byte[] Key, string Value)[] writes) => new()
    {
        Id = Context.NextId(),
        Age = start,
        Start = start,
        Known = start,
        Writes = [.. writes.Select(static write => new KeyWrite(write.Key, Requests.Bytes(write.Value)))],
    };

    public async Task<string?> GetAsync(TransactionContext context, byte[] key, Timestamp? readAt = null)
    {
        using Deadline deadline = context.StartBackground();
        ShardResponse response = await context.Router.ReadAsync(
            new GetRequest { Key = key, ReadAt = readAt }, static (request, map) => map.Find(request.Key.Span), deadline);
        return Requests.Text(response.Value);
    }

    public IReadOnlyList<HeldLock> Locks(int shard) => Shards[shard - 1].Leader.LocksSeenBefore(long.MaxValue);

    public async ValueTask<ShardResponse> SendAsync(
        string nodeId, ShardCall call, bool mayRelay, TimeSpan timeout, CancellationToken cancellationToken)
    {
        if (OnRequest is { } handler)
            await handler(call);
        return await Shards[call.Shard.Value - 1].Leader.ExecuteAsync(call, cancellationToken);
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
        foreach (ScriptedShard shard in Shards)
            await shard.DisposeAsync();
    }
}
