using System.Globalization;
using ShardForge.Storage;
using ShardForge.Testing;
using static ShardForge.Tests.Cluster.TestData;

namespace ShardForge.Tests.Cluster.Chaos;

/// <summary>
/// A Jepsen-style test: runs several workloads concurrently on one cluster while a <see cref="Nemesis"/> injects faults, then checks their
/// histories. All random choices come from the seed.
/// </summary>
internal sealed class ChaosRun(int seed, ChaosOptions options) : IDisposable
{
    private const int Clients = 6;

    /// <summary>
    /// The number of clients that also call faulty nodes, to check that a partitioned node gives no wrong answer. The other clients use
    /// healthy nodes and keep the run moving.
    /// </summary>
    private const int CuriousClients = 2;
    private const int NodesMax = 16;

    /// <summary>The timeout that detects a hang, set far above what a busy machine needs.</summary>
    private static readonly TimeSpan s_endLimit = TimeSpan.FromSeconds(120), s_notedLength = TimeSpan.FromSeconds(1);

    private readonly TestLog _log = new();
    private readonly List<string> _events = [];
    private readonly IsolationLevel _isolation = seed % 2 == 0 ? IsolationLevel.Serializable : IsolationLevel.Snapshot;
    private IWorkload[] _workloads = [];
    private Nemesis? _nemesis;
    private Task[] _clients = [];
    private TaskCompletionSource _nextFault = new(TaskCreationOptions.RunContinuationsAsynchronously);
    private long _done, _notDone, _resolved, _unknown;

    /// <summary>Completes when the next fault is injected.</summary>
    public Task NextFault => Volatile.Read(ref _nextFault).Task;

    public void CountDone() => Interlocked.Increment(ref _done);

    public void CountNotDone() => Interlocked.Increment(ref _notDone);

    public void CountResolved() => Interlocked.Increment(ref _resolved);

    public void CountUnknown() => Interlocked.Increment(ref _unknown);

    /// <summary>Logs a slow call, so that it shows in the output of a failed run.</summary>
    public void Note(ClientCall call, TimeSpan took, Exception? told)
    {
        if (took > s_notedLength)
            _log.Write($"---- {call.Name} at {call.Node.NodeId} took {took.TotalMilliseconds:0} ms: {told?.Message ?? "done"}");
    }

    /// <summary>Executes the run, and prints the log of the nodes if it fails.</summary>
    public async Task ExecuteAsync()
    {
        try
        {
            await RunAsync();
        }
        catch
        {
            TestContext.Out.WriteLine(Describe());
            _log.Print();
            throw;
        }

        TestContext.Out.WriteLine(Describe());
    }

    public void Dispose() => _log.Dispose();

    private string Describe() => string.Create(CultureInfo.InvariantCulture,
        $"seed {seed}: {_done} done, {_notDone} not, {_resolved} found out later, {_unknown} unknown; "
            + $"{string.Join(", ", _workloads.Select(static it => it.Describe()))}; {string.Join("; ", _events)}");

    private async Task RunAsync()
    {
        JumpingTime[] clocks = [.. Enumerable.Range(0, NodesMax).Select(static _ => new JumpingTime())];
        await using ShardForgeTestCluster cluster = await ShardForgeTestCluster.StartAsync(new()
        {
            Seed = seed,
            LoggerFactory = _log,
            Nodes = options.Nodes,
            ShardCount = options.Shards,
            Transport = TestTransport.Tcp,
            StorageEngine = (seed % 3) switch { 1 => StorageEngines.Sqlite(), 2 => StorageEngines.InMemory(), _ => StorageEngines.Lsm() },
            OperationTimeout = TimeSpan.FromSeconds(3),
            TimeProviderOf = node => clocks[node],
        });
        try
        {
            await PlayAsync(cluster, clocks);
        }
        catch
        {
            _log.WriteState(cluster);
            throw;
        }
    }

    private async Task PlayAsync(ShardForgeTestCluster cluster, JumpingTime[] clocks)
    {
        IWorkload[] all = [new RegisterWorkload(), new ListWorkload(_isolation), new BankWorkload(_isolation), new SkewWorkload(),
            new BatchWorkload(), new CounterWorkload()];
        _workloads = [.. all.Where(it => options.Workloads.Count == 0 || options.Workloads.Contains(it.Prefix))];
        Random random = new(seed);
        foreach (IWorkload workload in _workloads)
            await UntilServedAsync(() => workload.PrepareAsync(cluster[0]));

        // The feed is checked from the beginning, so all history must stay. A wall clock that jumps by a day ages the history by a day once
        // the oracle restarts.
        await UntilServedAsync(() => cluster[0].Settings.SetAsync(ClusterSetting.HistoryWindow, TimeSpan.FromDays(100)));
        _nemesis = new Nemesis(cluster, clocks, options.Faults, random, GoOnAsync, OnFault);
        int asked = 0;
        await using FeedCheck feed = new(
            () => cluster[_nemesis.Nodes[Interlocked.Increment(ref asked) % _nemesis.Nodes.Length]], _workloads[^1].Prefix);
        using CancellationTokenSource stop = new();
        _clients = [.. Enumerable.Range(0, Clients).Select(
            client => Task.Run(() => ClientAsync(cluster, client, new Random((seed * 100) + client), stop.Token)))];
        Task splitting = options.Splits == 0 ? Task.CompletedTask : SteadySplitter.RunAsync(
            cluster, it =>
                _nemesis.Well is { Length: > 0 } well ? well[it.Next(well.Length)] : 0, new Random(seed), options.Shards + options.Splits,
            count => Interlocked.Read(ref _done) >= (count - options.Shards) * 50, _log);
        for (int fault = 0; fault < options.FaultCount; fault++)
        {
            await GoOnAsync(random.Next(20, 80));
            await _nemesis.StrikeAsync();
        }

        await GoOnAsync(50);
        await splitting.WaitAsync(s_endLimit);
        await stop.CancelAsync();
        await Task.WhenAll(_clients).WaitAsync(s_endLimit);
        ShardForgeCluster last = cluster[_nemesis.Nodes[^1]];
        foreach (IWorkload workload in _workloads)
            await UntilServedAsync(() => workload.CheckAsync(last));
        await feed.CheckAsync(last, _workloads, random);
        Assert.That(last.GetStatus().Shards, Has.Count.AtLeast(options.Shards + options.Splits));
    }

    private void OnFault(string what)
    {
        _events.Add(what);
        _log.Write($"==== {what}");
        Interlocked.Exchange(ref _nextFault, new TaskCompletionSource(TaskCreationOptions.RunContinuationsAsynchronously)).SetResult();
    }

    private async Task GoOnAsync(int calls)
    {
        long target = Interlocked.Read(ref _done) + calls;

        // The timeout restarts after each completed call: a busy machine may be slow, and only a standstill is a failure.
        for (long done = target - calls; done < target
            && !Array.Exists(_clients, static client => client.IsFaulted); done = Interlocked.Read(ref _done))
            await UntilAsync(
                () => Interlocked.Read(ref _done) > done || Array.Exists(_clients, static client => client.IsFaulted), s_endLimit,
                $"{target} calls done ({Describe()})");
        foreach (Task client in _clients.Where(static client => client.IsFaulted))
            await client;
    }

    private async Task ClientAsync(ShardForgeTestCluster cluster, int client, Random random, CancellationToken stop)
    {
        for (int i = 0; !stop.IsCancellationRequested; i++)
        {
            int[] nodes = client < CuriousClients ? _nemesis!.Nodes : _nemesis!.Well;
            ShardForgeCluster node;
            try
            {
                node = cluster[nodes.Length > 0 ? nodes[random.Next(nodes.Length)] : 0];
            }
            catch (InvalidOperationException)
            {
                await Task.Delay(1, CancellationToken.None);    // it is down
                continue;
            }

            await _workloads[random.Next(_workloads.Length)].CallAsync(new ClientCall(this, node, $"{client}/{i}", random));
        }
    }
}
