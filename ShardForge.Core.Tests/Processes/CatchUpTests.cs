using System.Collections.Concurrent;
using System.Diagnostics;
using ShardForge.Tests.Cluster;

namespace ShardForge.Tests.Processes;

/// <summary>Three processes restart in turn under twelve writers at full speed. The test prints how long each takes to be ready.</summary>
[Category("Slow")]
[Platform(Exclude = "Win", Reason = "It sends Unix signals.")]
public sealed class CatchUpTests
{
    private const int Restarts = 5, WritersPerNode = 6;

    [Test]
    public async Task R161_A_follower_catches_up_under_full_load()
    {
        using TempFolder folder = new();
        TestLog log = new();
        ConcurrentQueue<string> failures = new();
        string list = string.Join(',', TestPorts.Free(3).Select(static (port, node) => $"n{node}=127.0.0.1:{port}"));
        int runs = 0;
        ServiceProcess Start(int node) =>
            new([$"{++runs}", $"n{node}", Path.Combine(folder, $"n{node}"), "list", list], static _ => { }, failures.Enqueue, log);
        ServiceProcess[] nodes = [Start(0), Start(1), Start(2)];
        try
        {
            for (int restart = 0; restart < Restarts; restart++)
            {
                int node = restart % nodes.Length;
                await Task.WhenAll(nodes.Select((each, index) => each.AskAsync($"writers {(index == node ? 0 : WritersPerNode)}")));
                await nodes[node].StopAsync();
                await nodes[node].DisposeAsync();
                await Task.Delay(TimeSpan.FromSeconds(5));

                Stopwatch clock = Stopwatch.StartNew();
                nodes[node] = Start(node);
                await HealthWaits.EventuallyAsync(nodes[node].IsReadyAsync, $"n{node} to catch up");
                await TestContext.Progress.WriteLineAsync($"n{node} was ready {clock.Elapsed.TotalSeconds:0.0} s after its start");
            }

            Assert.That(failures, Is.Empty);
        }
        catch
        {
            log.Print();
            throw;
        }
        finally
        {
            foreach (ServiceProcess node in nodes)
                await node.DisposeAsync();
        }
    }
}
