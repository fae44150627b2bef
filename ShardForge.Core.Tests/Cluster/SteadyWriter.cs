using System.Globalization;
using ShardForge.Testing;
using static ShardForge.Tests.Cluster.TestData;

namespace ShardForge.Tests.Cluster;

/// <summary>Writes keys continuously in the background during a test, and finally checks that every acknowledged key is present.</summary>
internal sealed class SteadyWriter : IAsyncDisposable
{
    private readonly ShardForgeTestCluster _cluster;
    private readonly CancellationTokenSource _stop = new();
    private readonly Task[] _writing;
    private readonly int[] _written;
    private readonly TimeSpan _pause;
    private int _failed;
    private int _avoided = -1;
    private string _lastFailure = "";

    /// <summary>Starts the writers. A test that waits for seconds gives them a pause, or its work grows with each wait.</summary>
    public SteadyWriter(ShardForgeTestCluster cluster, int writers = 2, TimeSpan pause = default)
    {
        (_cluster, _pause) = (cluster, pause);
        _written = new int[writers];
        _writing = [.. Enumerable.Range(0, writers).Select(WriteAsync)];
    }

    public int Written => _written.Sum();

    /// <summary>The number of calls that failed at their deadline, after the library's own retries.</summary>
    public int Failed => Volatile.Read(ref _failed);

    /// <summary>The exception text of the last failed call.</summary>
    public string LastFailure => Volatile.Read(ref _lastFailure);

    /// <summary>Stops using a node, or uses all nodes again for -1. When the task completes, no write is in flight on that node.</summary>
    public Task AvoidAsync(int node)
    {
        Volatile.Write(ref _avoided, node);
        return AdvanceAsync(4 * _written.Length);
    }

    /// <summary>Waits until <paramref name="count"/> more writes have been acknowledged.</summary>
    public Task AdvanceAsync(int count)
    {
        int goal = Written + count;
        return UntilAsync(() => Written >= goal, $"{count} more writes to be acknowledged");
    }

    /// <summary>Stops writing and reads all keys back through the given node.</summary>
    public async Task CheckAsync(int node)
    {
        await _stop.CancelAsync();
        await Task.WhenAll(_writing);
        List<string> found = await ScanAsync(_cluster[node], KeyRange.Prefix(Bytes("steady-")));
        HashSet<string> keys = [.. found];
        for (int writer = 0; writer < _written.Length; writer++)
        {
            for (int i = 0; i < _written[writer]; i++)
                Assert.That(keys.Contains($"{Key(writer, i)}={i}"), $"{Key(writer, i)} on node {node}, seed {_cluster.Seed}");
        }

        // Point reads use a different code path than the scan.
        for (int writer = 0; writer < _written.Length; writer++)
        {
            for (int i = 0; i < _written[writer]; i += 7)
                Assert.That(
                    Text(await _cluster[node].GetAsync(Bytes(Key(writer, i)))), Is.EqualTo($"{i}"), $"node {node}, seed {_cluster.Seed}");
        }
    }

    public async ValueTask DisposeAsync()
    {
        await _stop.CancelAsync();
        await Task.WhenAll(_writing);
    }

    private static string Key(int writer, int i) => string.Create(CultureInfo.InvariantCulture, $"steady-{writer}-{i:D6}");

    private async Task WriteAsync(int writer)
    {
        await Task.Yield();
        int i = 0;
        for (int attempt = writer; !_stop.IsCancellationRequested; attempt++)
        {
            ShardForgeCluster? node = Pick(attempt);
            if (node is null)
            {
                await Task.Delay(1);
                continue;
            }

            try
            {
                await node.PutAsync(Bytes(Key(writer, i)), Bytes($"{i}"));
                _written[writer] = ++i;
                await Task.Delay(_pause);
            }
            catch (ObjectDisposedException)
            {
                // The node was stopped. Try the next one.
            }
            catch (ShardForgeException error)
            {
                // Retry the same key. No other writer uses it.
                Volatile.Write(ref _lastFailure, error.ToString());
                Interlocked.Increment(ref _failed);
            }
        }
    }

    private ShardForgeCluster? Pick(int number)
    {
        try
        {
            int node = number % _cluster.Count;
            return node == Volatile.Read(ref _avoided) ? null : _cluster[node];
        }
        catch (InvalidOperationException)
        {
            return null;        // it is down
        }
    }
}
