using ShardForge.Common;
using ShardForge.Metadata;
using ShardForge.Node;

namespace ShardForge.Tests.Simulation;

/// <summary>One run of a benchmark: it forms a cluster with default settings, lets it place its shards, and measures it.</summary>
/// <remarks>
/// All customers order equally often, wherever they are, so a node with more than its share is the one that limits the cluster. Only the
/// director's process runs the methods of this class.
/// </remarks>
internal sealed class ScalingRun(Benchmark benchmark, Dice dice)
{
    private const int QuietSeconds = 10, IdleSeconds = 3;

    // These are for each node. A benchmark of keys has four times the transactions.
    private const int CustomersPerNode = 48, WarmUpOrders = 48, MeasuredOrders = 96;

    // A node samples its load every five seconds, and in that time each customer orders once.
    private const int BurstsPerSample = 5;

    private const double SaturatedCpu = 0.95;

    private readonly SimulatedNetwork _network = new(dice.Split()) { IsSteady = true };
    private readonly Customer[] _customers = Shop.ChooseCustomers(benchmark, CustomersPerNode);
    private readonly Member[] _leaderOfSlot = new Member[Slot.Count];
    private readonly Queue<Member> _anyNode = new();
    private Member[] _nodes = [];
    private Dictionary<string, SlotRange> _homes = [];
    private int _turn;

    private int Scale => benchmark.Nodes * benchmark.CallsOfNode / benchmark.Clients;

    private ClusterState State => _nodes[0].Db.Node.ClusterState;

    public static void Execute(RunOptions options, Benchmark benchmark, Dice dice)
    {
        Report.Begin(options, benchmark.ToString());
        Scheduler.Run(dice.Split(), () => Report.Watch(new ScalingRun(benchmark, dice.Split()).DirectAsync()));
    }

    private static Task<T> CallAsync<T>(SimulatedProcess process, Func<Task<T>> work)
    {
        TaskCompletionSource<T> answer = new();
        Scheduler.Post(process, TimeSpan.Zero, () => Report.Watch(AnswerAsync()));
        return answer.Task;

        async Task AnswerAsync()
        {
            T result = await work();
            Scheduler.Post(Scheduler.Director, TimeSpan.Zero, () => answer.SetResult(result));
        }
    }

    private static Task<bool> RunAsync(Member node, Func<Shop, Task> work) => CallAsync(node.Process, async () =>
    {
        await work(node.Shop);
        return true;
    });

    private async Task DirectAsync()
    {
        _nodes = await Task.WhenAll(Enumerable.Range(0, benchmark.Nodes).Select(OpenAsync));
        Report.Phase("start");
        await SettleAsync(benchmark.Shards is null ? QuietSeconds : 2, static () => Task.CompletedTask);
        Report.Phase("first placement");
        foreach (IGrouping<string, Customer> database in Shop.DatabasesOf(benchmark, _customers))
            await RunAsync(_nodes[0], shop => shop.CreateAsync(database));
        _homes = await CallAsync(_nodes[0].Process, () => Shop.FindHomesAsync(_nodes[0].Db));
        Report.Phase("databases");

        Usage[] before = Read();
        await Task.Delay(TimeSpan.FromSeconds(IdleSeconds));
        Usage[] idle = ReadSince(before);
        Report.Phase("idle");
        await SettleAsync(benchmark.Settle, () => BurstAsync(idle));
        Report.Phase("placement under load");

        // Periodic work falls into the short measurement by chance, as often as it would in a long one.
        await Task.Delay(dice.Milliseconds(0, 1_000));
        (int warm, int measured, TimeSpan begun) = (WarmUpOrders * Scale, MeasuredOrders * Scale, default(TimeSpan));
        await LoadAsync(int.MaxValue, done =>
        {
            if (done == warm)
                (before, begun) = (Read(), Scheduler.Now);
            if (done < warm + measured)
                return;
            Report.Phase("measurement");
            new ScalingReport(benchmark, [.. _nodes.Select(DescribeRoles)], State.Shards.Count)
                .Print(ReadSince(before), measured, Scheduler.Now - begun, idle, IdleSeconds);
            Scheduler.End();
        });
    }

    private async Task<Member> OpenAsync(int index)
    {
        Host host = new(index) { Uptime = dice.AnyScale(1e4, 1e9), DiskLatency = TimeSpan.FromMilliseconds(0.4) };
        SimulatedProcess process = new($"n{index + 1}", host) { Cpu = new() };
        ShardForgeConfig config = new()
        {
            NodeId = process.Name,
            StorageNodes = string.Join(',', Enumerable.Range(0, benchmark.Nodes)
                .Select(static each => $"n{each + 1}={SimulatedNetwork.AddressOf(new(each), World.PeerPort)}")),
            DataDirectory = SimulatedDisk.DataDirectory,
            ClusterSecret = "the secret of the simulation",
            LoggerFactory = new NodeLog(node: null),
        };
        NodeEnvironment environment = new()
        {
            FileSystem = new InMemoryFileSystem(),
            Transport = process.Transport = _network.TransportOf(process),
            EncryptsLinks = false,
            HostName = process.Name,
            LogSegmentBytes = 2 << 20,
            DiskReserveBytes = 128 << 10,
            ProcessMemoryBytes = 4L << 30,
        };
        config = benchmark.Shards is { } shards ? config with { ShardCount = shards } : config;
        ShardForgeCluster db = await CallAsync(process, () => ShardForgeCluster.OpenAsync(config, environment, CancellationToken.None));
        return new(process, db, new(db, benchmark));
    }

    /// <summary>Repeats a step once a second, until the shards and the oracle have stayed where they are for some seconds.</summary>
    private async Task SettleAsync(int quietSeconds, Func<Task> step)
    {
        for (int second = 0, quiet = 0; quiet < quietSeconds; second++)
        {
            if (second == benchmark.SettleMax)
            {
                Report.Phase($"unsettled, with the last move {quiet} s ago,");
                return;
            }

            string before = DescribePlacement();
            await Task.WhenAll(step(), Task.Delay(TimeSpan.FromSeconds(1)));
            quiet = DescribePlacement() == before ? quiet + 1 : 0;
        }
    }

    // A full load for the many seconds that placement takes would cost an hour. So a short burst stands for each second, and the nodes
    // report the CPU time that they would have used if the busiest had been saturated. A hook raises the shards' rates too.
    private async Task BurstAsync(Usage[] idle)
    {
        TimeSpan[] before = Array.ConvertAll(_nodes, static node => node.Process.Cpu!.Used);
        TimeSpan begun = Scheduler.Now;
        await LoadAsync(CustomersPerNode * Scale / BurstsPerSample, static _ => { });
        double[] work = [.. _nodes.Select((node, i) => Math.Max(0, (node.Process.Cpu!.Used - before[i]).TotalNanoseconds
            - (idle[i].Nanoseconds * (Scheduler.Now - begun).TotalSeconds / IdleSeconds)))];
        foreach ((Member node, double own) in _nodes.Zip(work))
            node.Process.Cpu!.Pretended += TimeSpan.FromSeconds(SaturatedCpu * own / work.Max());
    }

    private async Task LoadAsync(int transactions, Action<int> onDone)
    {
        FindLeaders();
        (int begun, int done) = (0, 0);
        await Task.WhenAll(Enumerable.Range(0, benchmark.Nodes * benchmark.CallsOfNode).Select(async _ =>
        {
            while (begun++ < transactions)
            {
                int turn = _turn++;
                Customer customer = _customers[turn % _customers.Length];
                await RunAsync(ChooseNode(customer), shop => shop.ServeAsync(customer, turn));
                onDone(++done);
            }
        }));
    }

    private Member ChooseNode(Customer customer)
    {
        if (benchmark.RunsAtLeader)
            return _leaderOfSlot[_homes[customer.Database].Place(customer.Hash).Value];
        if (_anyNode.Count == 0)
            Array.ForEach(dice.Some(_nodes, _nodes.Length), _anyNode.Enqueue);
        return _anyNode.Dequeue();
    }

    private void FindLeaders()
    {
        foreach (ShardInfo shard in State.Shards)
            _leaderOfSlot.AsSpan(shard.Slots.First, shard.Slots.Count).Fill(LeaderOf(shard.Shard) ?? _nodes[0]);
    }

    private Member? LeaderOf(ShardId shard) => Array.Find(_nodes, node => node.Db.Node.FindGroup(shard) is { Status.IsLeader: true });

    private string DescribePlacement() => LeaderOf(ShardId.Metadata)?.Process.Name
        + string.Join(' ', State.Shards.Select(static shard => (shard.Slots, shard.Group.PlacementEpoch, shard.PreferredLeader)));

    private string DescribeRoles(Member node)
    {
        ShardInfo[] led = [.. State.Shards.Where(shard => LeaderOf(shard.Shard) == node)];
        return $"{node.Process.Name}, which leads {led.Length} of its {node.Db.Node.Replicas.Count} shards"
            + (LeaderOf(ShardId.Metadata) == node ? ", has the oracle" : "")
            + (Array.Exists(led, static shard => shard.Slots.Contains(Slot.OfCatalog)) ? ", has the catalog" : "");
    }

    private Usage[] Read() => Array.ConvertAll(_nodes, static node => node.Process.Cpu!.Read());

    private Usage[] ReadSince(Usage[] before) => [.. Read().Zip(before, static (now, then) => now.Since(then))];

    private sealed record Member(SimulatedProcess Process, ShardForgeCluster Db, Shop Shop);
}
