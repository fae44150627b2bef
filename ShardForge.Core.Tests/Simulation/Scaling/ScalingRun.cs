using ShardForge.Common;
using ShardForge.Consensus;
using ShardForge.Metadata;
using ShardForge.Metadata.Rebalancing;
using ShardForge.Node;

namespace ShardForge.Tests.Simulation;

/// <summary>One run of a benchmark: it forms a cluster with default settings, lets it place its shards, and measures it.</summary>
/// <remarks>
/// All customers order equally often, wherever they are, so a node with more than its share is the one that limits the cluster. Only the
/// director's process runs the methods of this class.
/// </remarks>
internal sealed class ScalingRun(Benchmark benchmark, Dice dice)
{
    private const int QuietSeconds = 2, IdleSeconds = 2;

    // These are for each node. A benchmark of keys has four times the transactions.
    private const int CustomersPerNode = 48, WarmUpOrders = 48;

    // A node samples its load every five seconds. One that is saturated has about so many reads and writes in a second.
    private const int SecondsPerSample = 5, RateOfCustomer = 20_000 / CustomersPerNode;

    private const double SaturatedCpu = 0.95, Noise = 0.05;

    private readonly SimulatedNetwork _network = new(dice.Split()) { IsSteady = true };
    private readonly Member[] _leaderOfSlot = new Member[Slot.Count];
    private readonly Queue<Member> _anyNode = new();
    private Benchmark _benchmark = benchmark;
    private Member[] _nodes = [];
    private Customer[] _customers = [];
    private Dictionary<string, SlotRange> _homes = [];

    private int Scale => _benchmark.Nodes * _benchmark.CallsOfNode / _benchmark.Clients;

    private int FirstNodes => Math.Max(_benchmark.Nodes, _benchmark.ShrunkFrom);

    private ClusterState State => _nodes[0].Db.Node.ClusterState;

    public static void Execute(RunOptions options, Benchmark benchmark, Dice dice)
    {
        ScalingHooks.Rates.Clear();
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
        _nodes = await Task.WhenAll(Enumerable.Range(0, FirstNodes).Select(OpenAsync));
        Report.Phase("start");
        await SettleAsync(QuietSeconds, static _ => { });
        Report.Phase("first placement");
        await CreateAsync();
        await SettleAsync(_benchmark.Settle, PretendLoad);
        Report.Phase("placement under load");
        if (_nodes.Length > _benchmark.Nodes)
            await ShrinkAsync();
        Usage[] before = Read();
        await Task.Delay(TimeSpan.FromSeconds(IdleSeconds));
        Usage[] idle = ReadSince(before);
        Report.Phase("idle");
        await MeasureAsync(idle);
        foreach (Way way in _benchmark.Then)
        {
            _benchmark = _benchmark with { Way = way, Database = $"shop{(int)way}" };
            _nodes = Array.ConvertAll(_nodes, node => node with { Shop = new(node.Db, _benchmark) });
            await CreateAsync();
            await MeasureAsync(idle);
        }

        Scheduler.End();
    }

    private async Task ShrinkAsync()
    {
        while (_nodes is [Member first, .., Member last] && _nodes.Length > _benchmark.Nodes)
        {
            await RunAsync(first, _ => first.Db.RemoveNodeAsync(last.Process.Name));
            await RunAsync(last, _ => last.Db.DisposeAsync().AsTask());
            _nodes = _nodes[..^1];
        }

        await SettleAsync(_benchmark.Settle, PretendLoad);
        _homes = await CallAsync(_nodes[0].Process, () => Shop.FindHomesAsync(_nodes[0].Db));
        Report.Phase("shrinking");
    }

    private async Task CreateAsync()
    {
        _customers = Shop.ChooseCustomers(_benchmark, CustomersPerNode);
        foreach (IGrouping<string, Customer> database in Shop.DatabasesOf(_benchmark, _customers))
            await RunAsync(_nodes[0], shop => shop.CreateAsync(database));
        _homes = await CallAsync(_nodes[0].Process, () => Shop.FindHomesAsync(_nodes[0].Db));
        Report.Phase("databases");
    }

    private async Task MeasureAsync(Usage[] idle)
    {
        // Periodic work falls into the short measurement by chance, as often as it would in a long one.
        await Task.Delay(dice.Milliseconds(0, 1_000));
        FindLeaders();
        (int warm, int measured, int done, int turns) = (WarmUpOrders * Scale, _benchmark.Orders * Scale, 0, 0);
        (Usage[] before, TimeSpan begun) = (Read(), Scheduler.Now);
        await Task.WhenAll(Enumerable.Range(0, _benchmark.Nodes * _benchmark.CallsOfNode).Select(async _ =>
        {
            while (done < warm + measured)
            {
                int turn = turns++;
                Customer customer = _customers[turn % _customers.Length];
                await RunAsync(ChooseNode(customer), shop => shop.ServeAsync(customer, turn));
                if (++done == warm)
                    (before, begun) = (Read(), Scheduler.Now);
                if (done == warm + measured)
                {
                    new ScalingReport(_benchmark, [.. _nodes.Select(DescribeRoles)], State.Shards.Count)
                        .Print(ReadSince(before), measured, Scheduler.Now - begun, idle, IdleSeconds);
                }
            }
        }));
        _anyNode.Clear();
        Report.Phase("measurement");
    }

    private async Task<Member> OpenAsync(int index)
    {
        Host host = new(index) { Uptime = dice.AnyScale(1e4, 1e9), DiskLatency = TimeSpan.FromMilliseconds(0.4) };
        SimulatedProcess process = new($"n{index + 1}", host) { Cpu = new() };
        ShardForgeConfig config = new()
        {
            NodeId = process.Name,
            StorageNodes = string.Join(',', Enumerable.Range(0, FirstNodes)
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
            DiskReserveBytes = 0,       // a real one would take too much memory, and a small one would be resized all the time
            ProcessMemoryBytes = 4L << 30,
        };
        config = _benchmark.Shards is { } shards ? config with { ShardCount = shards } : config;
        ShardForgeCluster db = await CallAsync(process, () => ShardForgeCluster.OpenAsync(config, environment, CancellationToken.None));
        return new(process, db, new(db, _benchmark));
    }

    /// <summary>Repeats a step once a second, until the shards and the oracle have stayed where they are for some seconds.</summary>
    private async Task SettleAsync(int quietSeconds, Action<int> step)
    {
        for (int second = 0, quiet = 0; quiet < quietSeconds; second++)
        {
            if (second == _benchmark.SettleMax)
            {
                Report.Phase($"unsettled, with the last move {quiet} s ago,");
                return;
            }

            string before = DescribePlacement();
            step(second);
            await Task.Delay(TimeSpan.FromSeconds(1));
            quiet = DescribePlacement() == before ? quiet + 1 : 0;
        }
    }

    // A real load for the minutes that placement takes would cost hours. So each leader reports the rate that the customers of its shard
    // would cause, with some noise, and the nodes report the CPU time that they would have used if the busiest had been saturated.
    private void PretendLoad(int second)
    {
        Dictionary<ShardId, int> customers = new(_customers.CountBy(customer => State.ShardOf(SlotOf(customer)).Shard));
        Dictionary<string, double> work = _nodes.ToDictionary(static node => node.Process.Name, static _ => 0.0, StringComparer.Ordinal);
        foreach (ShardInfo shard in State.Shards)
        {
            int rate = RateOfCustomer * customers.GetValueOrDefault(shard.Shard);
            if (second % SecondsPerSample == 0 || !ScalingHooks.Rates.ContainsKey(shard.Shard.Value))
                ScalingHooks.Rates[shard.Shard.Value] = dice.Between((int)(rate * (1 - Noise)), (int)(rate * (1 + Noise)));
            foreach (RaftMember replica in shard.Group.Replicas)
                work[replica.NodeId] += replica.Replica == shard.PreferredLeader ? rate : rate * NodeCosts.FollowerShare;
        }

        foreach (Member node in _nodes)
            node.Process.Cpu!.Pretended += TimeSpan.FromSeconds(SaturatedCpu * work[node.Process.Name] / work.Values.Max());
    }

    private Slot SlotOf(Customer customer) => _benchmark.Way == Way.Keys ? customer.Hash : _homes[customer.Database].Place(customer.Hash);

    private Member ChooseNode(Customer customer)
    {
        if (_benchmark.RunsAtLeader)
            return _leaderOfSlot[SlotOf(customer).Value];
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
        int leads = CountCustomers(led.ToHashSet().Contains), has = CountCustomers(shard => shard.Group.IsOn(node.Process.Name));
        return $"{node.Process.Name}, which leads {led.Length} of its {node.Db.Node.Replicas.Count} shards"
            + $" and {leads} of its {has} customers"
            + (LeaderOf(ShardId.Metadata) == node ? ", has the oracle" : "")
            + (Array.Exists(led, static shard => shard.Slots.Contains(Slot.OfCatalog)) ? ", has the catalog" : "");
    }

    private int CountCustomers(Func<ShardInfo, bool> counts) => _customers.Count(customer => counts(State.ShardOf(SlotOf(customer))));

    private Usage[] Read() => Array.ConvertAll(_nodes, static node => node.Process.Cpu!.Read());

    private Usage[] ReadSince(Usage[] before) => [.. Read().Zip(before, static (now, then) => now.Since(then))];

    private sealed record Member(SimulatedProcess Process, ShardForgeCluster Db, Shop Shop);
}
