using System.Diagnostics;
using NUnit.Framework;
using ShardForge.Common;
using ShardForge.Consensus;
using ShardForge.Consensus.Members;

namespace ShardForge.Tests.Consensus;

/// <summary>
/// Runs real DotNext replicas, each on its own node in this process, with in-memory links, logs and files. It uses the real clock.
/// </summary>
internal sealed class DotNextHarness : RaftGroupHarness
{
    public static readonly ShardId Shard = new(7);
    private static readonly TimeSpan s_deadline = TimeSpan.FromSeconds(60);
    private readonly Replica[] _replicas;

    private DotNextHarness(int count, int members, RaftNodeOptions? options)
    {
        Options = options ?? CreateOptions();
        Configuration = new([.. Enumerable.Range(0, members).Select(static replica => new RaftMember(IdOf(replica), NodeOf(replica)))]);
        _replicas = [.. Enumerable.Range(0, count).Select(replica => new Replica
        {
            Log = new MemoryReplicaLog(IdOf(replica), Configuration),
            Machine = new RecordingStateMachine(Options.FileSystem, $"/shards/{replica}"),
        })];
    }

    public RaftLinkHub Hub { get; } = new();

    public RaftNodeOptions Options { get; }

    /// <summary>The election timeout slack of the nodes that are opened from now on.</summary>
    public TimeSpan Slack { get; set; }

    /// <summary>The size that replicas opened from now on give for their state, or null if they keep no retained log.</summary>
    public long? ShardBytes { get; set; }

    public RaftConfiguration Configuration { get; }

    public override int Count => _replicas.Length;

    public static RaftNodeOptions CreateOptions() => new()
    {
        ElectionTimeoutLower = TimeSpan.FromMilliseconds(100),
        ElectionTimeoutUpper = TimeSpan.FromMilliseconds(200),
        HealthInterval = TimeSpan.FromMilliseconds(50),
        TemporaryDirectory = "/tmp-snapshots",
        FileSystem = new InMemoryFileSystem(),
    };

    /// <summary>Opens all replicas, as cluster formation does.</summary>
    /// <param name="count">The number of replicas.</param>
    /// <param name="preferredLeader">The replica that stands for election immediately.</param>
    /// <param name="options">The node options, or null for those of <see cref="CreateOptions"/>.</param>
    /// <param name="start">Whether to open the initial members.</param>
    /// <param name="members">The number of initial members, or null for all replicas. The test opens the others itself.</param>
    public static async Task<DotNextHarness> CreateAsync(
        int count, int preferredLeader = -1, RaftNodeOptions? options = null, bool start = true, int? members = null)
    {
        DotNextHarness harness = new(count, members ?? count, options);
        for (int replica = 0; start && replica < (members ?? count); replica++)
            await harness.OpenAsync(replica, new RaftGroupOptions { IsNew = true, IsPreferredFirstLeader = replica == preferredLeader });
        return harness;
    }

    /// <summary>Opens a group that replica 0 leads, and whose election timeouts outlast the pauses of a busy machine.</summary>
    /// <remarks>The parameters are those of <see cref="CreateAsync"/>. A test that needs an election calls <see cref="Hasten"/>.</remarks>
    public static async Task<DotNextHarness> CreateSteadyAsync(int count, RaftNodeOptions? options = null, int? members = null)
    {
        DotNextHarness harness = await CreateAsync(count, options: options, start: false, members: members);
        harness.Slack = SteadySlack;

        // The leader comes last, so that its first round reaches all others.
        for (int replica = (members ?? count) - 1; replica >= 0; replica--)
            await harness.OpenAsync(replica, new RaftGroupOptions { IsNew = true, IsPreferredFirstLeader = replica == 0 });
        await harness.WaitForAppliedAsync(new(1));
        return harness;
    }

    /// <summary>Takes the slack out of the election timeouts.</summary>
    public void Hasten()
    {
        Slack = TimeSpan.Zero;
        foreach (RaftNode node in _replicas.Select(static replica => replica.Node).OfType<RaftNode>())
            node.Slack = Slack;
    }

    public static string NodeOf(int replica) => $"n{replica}";

    public MemoryReplicaLog Log(int replica) => _replicas[replica].Log;

    public RaftNode Node(int replica) => _replicas[replica].Node!;

    public async Task OpenAsync(int replica, RaftGroupOptions options)
    {
        Replica it = _replicas[replica];
        if (ShardBytes is { } bytes)
        {
            options = options with { RetainedLogDirectory = $"/shards/{replica}", SnapshotBytes = () => bytes };
            Options.FileSystem.CreateDirectory(options.RetainedLogDirectory);
        }

        it.Node = new RaftNode(Hub.CreateLink(NodeOf(replica)), Options) { Slack = Slack };
        it.Group = await it.Node.OpenGroupAsync(Shard, it.Log, it.Machine, options);
    }

    public override IRaftGroup? TryGroup(int replica) => _replicas[replica].Group;

    public override RecordingStateMachine Machine(int replica) => _replicas[replica].Machine;

    public override void Cut(int left, int right) => Hub.Cut(NodeOf(left), NodeOf(right));

    public override void Heal() => Hub.Heal();

    public override async ValueTask KillAsync(int replica)
    {
        Replica it = _replicas[replica];
        Hub.Remove(NodeOf(replica));
        it.Group = null;
        if (it.Node is { } node)
            await node.DisposeAsync();
        it.Node = null;
        it.Log.Crash();
        it.Machine.Recover(it.Log.Generation);
    }

    public override async ValueTask RestartAsync(int replica) => await OpenAsync(replica, new RaftGroupOptions());

    public override async ValueTask WaitUntilAsync(Func<bool> condition, string what)
    {
        long start = Stopwatch.GetTimestamp();
        while (!condition())
        {
            if (Stopwatch.GetElapsedTime(start) > s_deadline)
                Assert.Fail($"Waited {s_deadline.TotalSeconds} s in vain for {what}.\n{Describe()}");
            await Task.Delay(1);
        }
    }

    public override async ValueTask WaitElectionAsync() => await Task.Delay(Options.ElectionTimeoutUpper * 2);

    public override async ValueTask DisposeAsync()
    {
        foreach (Replica replica in _replicas)
            replica.Log.ReleaseFlushes();
        await Task.WhenAll(_replicas.Select(static replica => replica.Node?.DisposeAsync().AsTask() ?? Task.CompletedTask));
    }

    public string Describe() => string.Join('\n', _replicas.Select((replica, i) =>
        $"{NodeOf(i)}: {replica.Group?.Status.ToString() ?? "down"}; last {replica.Log.LastIndex} durable {replica.Log.DurableIndex} term {replica.Log.Term} " +
        $"commit {replica.Group?.CommitIndex} applied {replica.Group?.AppliedIndex}"));

    private sealed class Replica
    {
        public required MemoryReplicaLog Log { get; init; }

        public required RecordingStateMachine Machine { get; init; }

        public RaftNode? Node { get; set; }

        public IRaftGroup? Group { get; set; }
    }
}
