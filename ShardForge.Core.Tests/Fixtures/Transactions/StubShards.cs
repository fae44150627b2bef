using System.Collections.Concurrent;
using Microsoft.Extensions.Time.Testing;
using ShardForge.Common;
using ShardForge.Metadata;
using ShardForge.Metadata.Group;
using ShardForge.Mvcc;
using ShardForge.Replication;
using ShardForge.Replication.Locks;
using ShardForge.Replication.Protocol;
using ShardForge.Replication.RowLocks;
using ShardForge.Routing;
using ShardForge.Tests.Metadata;
using ShardForge.Transactions;
using ShardForge.Transactions.History;
using ShardForge.Transactions.Locks;

namespace ShardForge.Tests.Transactions;

/// <summary>
/// A client node with a frozen clock, whose shards store nothing. They record every request, and grant it unless the test answers it.
/// </summary>
internal sealed class StubShards : IShardMapSource, ILocalReplicas, IShardLink, ITimestampSource, IAsyncDisposable
{
    public static readonly TimeSpan Limit = TimeSpan.FromSeconds(60);
    private static readonly AdmissionGate s_admission = new();

    private readonly CancellationTokenSource _stopping = new(2 * Limit);
    private readonly ConcurrentQueue<(Func<ShardCall, bool> Matches, HeldStep Step)> _held = new();
    private ulong _now = 100, _lastId;

    public StubShards(long memoryBytes = long.MaxValue)
    {
        Context = new TransactionContext
        {
            Router = new Router(new RouterOptions
            {
                NodeId = "client",
                Maps = this,
                Replicas = this,
                Link = this,
                TimeProvider = TimeProvider.System,
                NextRandom = static () => 0.5,
            }),
            Limits = Limits.Default,
            Memory = new MemoryAccount(memoryBytes),
            TimeProvider = Time,
            Timestamps = this,
            Gate = s_admission,
            StartCall = (limit, token) => new Deadline(limit < Limit ? limit : Limit, Time, token, _stopping.Token),
            StartBackground = () => new Deadline(Limit, Time, CancellationToken.None, _stopping.Token),
            Stopping = _stopping.Token,
            IsLocal = static _ => false,
            NextId = () => new OperationId(7, Interlocked.Increment(ref _lastId)),
            NextRandom = static () => 0,
            Snapshots = new OpenSnapshots(Time),
            Holds = new HoldList("client", () => State, ProposeAsync, (_, _) => new(State)),
            ThrowIfDisposed = static () => { },
        };
        Context.Router.Locks = Context.Resolver;
        Context.LockLease = new NodeLockLease(Context, "client", ProposeAsync);
        Client = new StoreClient(Context, local: null!, nearest: null!, "client");
    }

    /// <summary>An answer that fails any request at once and for certain.</summary>
    public static ShardResponse Refusal { get; } = Status(ShardStatus.HistoryGone);

    public FakeTimeProvider Time { get; } = new();

    public TransactionContext Context { get; }

    public StoreClient Client { get; }

    public ShardMap Current { get; set; } = new(1, PartitionRule.WholeKey,
        [new(new(1), new(0, 0x7FFF), default, ["n1"]), new(new(2), new(0x8000, 0xFFFF), default, ["n1"])]);

    public ClusterState State { get; private set; } = States.Formation();

    /// <summary>The metadata group's lock leases, which the node learns with its next timestamp.</summary>
    public LockLeases AgreedLeases { get; set; } = LockLeases.None;

    public LockLeases Leases { get; private set; } = LockLeases.None;

    public Timestamp LastKnown => new(Interlocked.Read(ref _now));

    public string? Disconnected { get; set; }

    public IShardReplica? Replica { get; set; }

    public ConcurrentQueue<(string Node, ShardCall Call, bool MayRelay)> Calls { get; } = new();

    /// <summary>Returns the answer to a request, or null to grant it.</summary>
    public Func<ShardCall, ShardResponse?> Answer { get; set; } = static _ => null;

    public static ShardResponse Status(ShardStatus status, ulong timestamp = 0) => new() { Status = status, Timestamp = new(timestamp) };

    public static byte[] Row(int slot, byte n = 0) => NamespaceKey.Create(KeyNamespace.Tables, [0x81, 100, 0x81, 1, n], new((ushort)slot));

    public static LockRecord LockOn(byte[] primary) =>
        new() { Transaction = new OperationId(9, 9), Start = new(10), MinimumCommit = new(20), Primary = primary };

    public static async Task AssertWaitsAsync(Task task)
    {
        await Task.Delay(30);
        Assert.That(task.IsCompleted, Is.False);
    }

    public byte[] Key(int shard, int n = 0) => Enumerable.Range(0, int.MaxValue).Select(static i => BitConverter.GetBytes(i))
        .Where(key => Current.Find(key).Shard.Value == shard).ElementAt(n);

    public List<T> Sent<T>() => [.. Calls.Select(static each => each.Call.Request).OfType<T>()];

    public List<WriteRequest> Sent(WriteStep step) => Sent<WriteRequest>().FindAll(write => write.Step == step);

    /// <summary>Returns the shard of each matching request so far, in ascending order.</summary>
    public int[] ShardsOf(Func<ShardRequest, bool> matches) =>
        [.. Calls.Where(each => matches(each.Call.Request)).Select(static each => each.Call.Shard.Value).Order()];

    public HeldStep Hold(Func<ShardCall, bool> matches)
    {
        HeldStep step = new();
        _held.Enqueue((matches, step));
        return step;
    }

    /// <summary>Moves the upper half of shard 2 to shard 3, and returns what shard 2 then says to a request for the old epoch.</summary>
    public ShardResponse Split()
    {
        Current = new ShardMap(2, PartitionRule.WholeKey,
            [Current.Shards[0], new(new(2), new(0x8000, 0xBFFF), new(1), ["n1"]), new(new(3), new(0xC000, 0xFFFF), new(1), ["n1"])]);
        return Status(ShardStatus.WrongShard);
    }

    public ClientTransaction Begin(TransactionOptions? options = null) =>
        Client.BeginAtLastKnown(options ?? TransactionOptions.Default, Time.GetTimestamp());

    public Task DrainAsync() => Context.Background.DrainAsync(_stopping.Token);

    public ValueTask<Timestamp> NextAsync(CancellationToken cancellationToken)
    {
        Leases = AgreedLeases;
        return new(new Timestamp(Interlocked.Increment(ref _now)));
    }

    public async ValueTask<ShardResponse> SendAsync(
        string nodeId, ShardCall call, bool mayRelay, TimeSpan timeout, CancellationToken cancellationToken)
    {
        Calls.Enqueue((nodeId, call, mayRelay));
        if (nodeId == Disconnected)
            throw new ShardLinkException("down", mayHaveLeft: false);
        foreach ((_, HeldStep step) in _held.Where(each => each.Matches(call)))
            await step.PassAsync(cancellationToken);
        return Answer(call) ?? call.Request switch
        {
            WriteRequest { Step: WriteStep.Mark } => Status(ShardStatus.Missing),
            WriteRequest { Step: WriteStep.Decide } decide => Status(ShardStatus.Decided, decide.CommitAt.Value),
            RowLockRequest locks => Status(ShardStatus.Ok) with
            {
                RowLocks = new([.. locks.Items.Select(static _ => new RowLockResult(RowLockOutcome.Present))], [], 0),
            },
            _ => Status(ShardStatus.Ok, LastKnown.Value),
        };
    }

    public bool IsConnected(string nodeId) => nodeId != Disconnected;

    public IShardReplica? Find(ShardId shard) => Replica;

    public ValueTask<ShardMap> WaitForNewerAsync(ulong version, CancellationToken cancellationToken) => new(Current);

    public async ValueTask DisposeAsync()
    {
        await _stopping.CancelAsync();
        await Context.Background.DrainAsync(CancellationToken.None);
        _stopping.Dispose();
    }

    private ValueTask<MetadataOutcome> ProposeAsync(MetadataCommand command, CancellationToken cancellationToken)
    {
        if (command is BeginLockLeaseCommand begin)
            AgreedLeases = AgreedLeases.Begin(begin.NodeId, begin.Run);
        else if (command is EndLockLeaseCommand end)
            AgreedLeases = AgreedLeases.End(end.Number);
        else
            State = State with { Holds = command is SetHoldCommand set ? [set.Hold] : [], HoldsNumber = State.HoldsNumber + 1 };
        return new(MetadataOutcome.Ok);
    }

    /// <summary>A step that waits until the test lets it go on.</summary>
    internal sealed class HeldStep
    {
        private readonly TaskCompletionSource _reached = new(TaskCreationOptions.RunContinuationsAsynchronously),
            _open = new(TaskCreationOptions.RunContinuationsAsynchronously);

        public Task Reached => _reached.Task.WaitAsync(Limit);

        public void Open() => _open.SetResult();

        public Task PassAsync(CancellationToken cancellationToken)
        {
            _reached.TrySetResult();
            return _open.Task.WaitAsync(cancellationToken);
        }
    }
}
