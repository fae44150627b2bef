using System.Collections.Concurrent;
using System.Diagnostics;
using System.Globalization;
using System.Net;
using System.Net.Sockets;
using Npgsql;
using ShardForge.Tests.Cluster;

namespace ShardForge.Tests.Processes;

/// <summary>Three processes, of which the first has a small heap, and runs into errors that no code of the node expects.</summary>
[Category("Slow")]
[Category("Processes")]
[FixtureLifeCycle(LifeCycle.InstancePerTestCase)]
internal sealed class FullHeapTests
{
    private const long HeapBytes = 96 * 1024 * 1024;
    private const int RuntimeDeathsMax = 12;

    private readonly string _root = Directory.CreateTempSubdirectory("shardforge-heap-").FullName;
    private readonly int[] _ports = FreePorts(6);
    private readonly List<NodeProcess> _nodes = [];
    private readonly ConcurrentDictionary<long, bool> _acknowledged = new();
    private readonly ConcurrentBag<long> _refused = [];
    private long _lastId;

    [SetUp]
    public async Task StartAsync()
    {
        _nodes.AddRange(Enumerable.Range(0, 3).Select(Start));
        await Task.WhenAll(_nodes.Select(static node => node.WaitUntilReadyAsync()));
        await UntilAsync(() => TryAsync(1, "create table if not exists orders (id bigint primary key)"), "the table");
    }

    [TearDown]
    public async Task StopAsync()
    {
        foreach (NodeProcess node in _nodes)
            await node.DisposeAsync();
        Directory.Delete(_root, recursive: true);
    }

    [Test]
    public async Task Requests_that_fill_the_heap_end_no_thread_of_the_node_and_lose_no_write()
    {
        int requests = int.Parse(Environment.GetEnvironmentVariable("SHARDFORGE_ROUNDS") ?? "100", CultureInfo.InvariantCulture);
        int deaths = 0;
        using CancellationTokenSource stop = new();
        Task writing = Task.WhenAll(WriteAsync(0, stop.Token), WriteAsync(0, stop.Token), WriteAsync(1, stop.Token));
        try
        {
            for (int request = 1; request <= requests; request++)
            {
                if (await FillAsync() is not { } death)
                    continue;

                // The runtime does not always survive a full heap: it may fail to start a pool thread, or to dispatch the exception.
                TestContext.Out.WriteLine($"request {request}: {death}");
                Assert.That(death, Does.Not.Match(@"ended by shardforge|Stack overflow|AcceptCompletion|at ShardForge\.\S+\.Finalize\(\)"));
                Assert.That(++deaths, Is.AtMost(RuntimeDeathsMax));
                await RestartAsync();
            }
        }
        finally
        {
            await stop.CancelAsync();
            await writing;
        }

        // The files that were written meanwhile have to open again.
        await RestartAsync();
        await AssertNothingIsLostAsync();
    }

    [TestCase("loop")]
    [TestCase("pool")]
    [TestCase("thread")]
    public async Task An_unexpected_exception_stops_the_node_and_fails_its_liveness_check(string place)
    {
        await UntilWritesAsync(0);
        await _nodes[0].RunAsync($"throw {place}");

        await UntilAsync(async () => !await TryInsertAsync(0), "the node to refuse writes");
        Assert.That(await _nodes[0].CheckLivenessAsync(), Does.StartWith("Unhealthy").And.Contain($"A planned fault on the {place}."));
        await UntilWritesAsync(1);

        await _nodes[0].ExitAsync();
        await RestartAsync();
        await AssertNothingIsLostAsync();
    }

    private static int[] FreePorts(int count)
    {
        TcpListener[] listeners = [.. Enumerable.Range(0, count).Select(static _ => new TcpListener(IPAddress.Loopback, 0))];
        Array.ForEach(listeners, static listener => listener.Start());
        int[] ports = Array.ConvertAll(listeners, static listener => ((IPEndPoint)listener.LocalEndpoint).Port);
        Array.ForEach(listeners, static listener => listener.Dispose());
        return ports;
    }

    private static async Task UntilAsync(Func<Task<bool>> holds, string what)
    {
        for (Stopwatch clock = Stopwatch.StartNew(); !await holds(); await Task.Delay(50))
            Assert.That(clock.Elapsed, Is.LessThan(HealthWaits.Patience), $"Gave up waiting for {what}.");
    }

    private NodeProcess Start(int node) => NodeProcess.Start(
        new WriteRecord($"n{node}"), Path.Combine(_root, $"n{node}"), $"n{node}", shardCount: 3,
        Enumerable.Range(0, 3).ToDictionary(static each => $"n{each}", each => _ports[each]), postgresPort: _ports[3 + node],
        heapBytes: node == 0 ? HeapBytes : null);

    // Only a caller that tries again gives up early.
    private NpgsqlConnection Connect(int node, bool isPatient = false) => new(
        $"Host=127.0.0.1;Port={_ports[3 + node]};Username=shardforge;Database=postgres;"
        + (isPatient ? "Timeout=120;Command Timeout=120" : "Timeout=10;Command Timeout=30"));

    private async Task WriteAsync(int node, CancellationToken stop)
    {
        while (!stop.IsCancellationRequested)
            await Task.Delay(await TryInsertAsync(node) ? 10 : 100, CancellationToken.None);
    }

    private Task UntilWritesAsync(int node) => UntilAsync(() => TryInsertAsync(node), $"a write through node {node}");

    /// <summary>Fills the first node's heap, and waits until it takes a write. Returns its last words if it ends or stops.</summary>
    private async Task<string?> FillAsync()
    {
        NodeProcess node = _nodes[0];
        try
        {
            await node.RunAsync("fill");
            string liveness = "";
            await UntilAsync(async () => !IsHealthy(liveness = await node.CheckLivenessAsync()) || await TryInsertAsync(0),
                "a write after the heap was full");
            if (IsHealthy(liveness))
                return null;

            // A continuation is lost if the runtime has no memory to queue it or to initialize its type, and the node cannot go on.
            Assert.That(liveness, Does.Match(@"stopped itself after an unexpected OutOfMemoryException[^\n]* at System\.Threading\.")
                .Or.Match("stopped itself after an unexpected TypeInitializationException.* initializer for 'AsyncStateMachineBox"));
            return liveness;
        }
        catch (Exception error) when (error is InvalidOperationException or IOException)
        {
            return await node.ReadLastWordsAsync();
        }

        static bool IsHealthy(string liveness) => liveness.StartsWith("Healthy", StringComparison.Ordinal);
    }

    private async Task RestartAsync()
    {
        await _nodes[0].DisposeAsync();
        _nodes[0] = Start(0);
        await _nodes[0].WaitUntilReadyAsync();
        await UntilWritesAsync(0);
    }

    private async Task<bool> TryInsertAsync(int node)
    {
        long id = Interlocked.Increment(ref _lastId);
        return await TryAsync(node, $"insert into orders values ({id})", () => _refused.Add(id)) && _acknowledged.TryAdd(id, value: true);
    }

    private async Task<bool> TryAsync(int node, string text, Action? onOutOfMemory = null)
    {
        try
        {
            await using NpgsqlConnection connection = Connect(node);
            await connection.OpenAsync();
            await using NpgsqlCommand command = new(text, connection);
            await command.ExecuteNonQueryAsync();
            return true;
        }
        catch (Exception error) when (error is NpgsqlException or TimeoutException)
        {
            // Npgsql does not wrap a timeout of its first connection.
            if (error is NpgsqlException { SqlState: PostgresErrorCodes.OutOfMemory })
                onOutOfMemory?.Invoke();
            return false;
        }
    }

    private async Task AssertNothingIsLostAsync()
    {
        for (int node = 0; node < _nodes.Count; node++)
        {
            await using NpgsqlConnection connection = Connect(node, isPatient: true);
            NpgsqlConnection.ClearPool(connection);
            await connection.OpenAsync();
            await using NpgsqlCommand command = new("select array_agg(id) from orders", connection);
            long[] stored = (long[])(await command.ExecuteScalarAsync())!;
            Assert.That(_acknowledged.Keys.Except(stored), Is.Empty, $"acknowledged, but missing on node {node}");
            Assert.That(_refused.Intersect(stored), Is.Empty, $"refused, but stored on node {node}");
        }
    }
}
