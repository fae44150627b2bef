using System.Collections.Concurrent;
using ShardForge.Tests.Cluster;

namespace ShardForge.Tests.Processes;

/// <summary>Real processes are started and stopped under load, as an orchestrator does it, and nobody administers the database.</summary>
[Category("Slow")]
[NonParallelizable]
[Platform(Exclude = "Win", Reason = "It sends Unix signals.")]
public sealed class GrowingClusterTests
{
    private const int Few = 3, Many = 9;

    [Test]
    public async Task A_cluster_grows_from_three_nodes_to_nine_and_shrinks_again_without_a_failed_request()
    {
        using TempFolder folder = new();
        (int[] ports, TestLog log) = (TestPorts.Free(Many), new());
        (ConcurrentQueue<string> orders, ConcurrentQueue<string> failures) = (new(), new());
        List<ServiceProcess> copies = [];
        try
        {
            await GrowAsync(Few);
            await copies[0].AskAsync("writers 1");

            await GrowAsync(Many);
            await UntilAsync("layout", static layout => layout.Split(' ') is [{ Length: 2 } shards, "8" or "9", "9"]
                && string.CompareOrdinal(shards, "27") >= 0);
            await UntilAsync("status", static status => status.Contains(" Healthy", StringComparison.Ordinal));

            await Task.WhenAll(copies.Skip(Few).Select(static copy => copy.StopAsync()));
            await UntilAsync("layout", static layout => layout.EndsWith(" 3 3", StringComparison.Ordinal));
            await UntilAsync("status", static status => status.Contains(" Healthy", StringComparison.Ordinal));

            string[] acknowledged = [.. orders];
            Assert.That(acknowledged.Except((await copies[1].AskAsync("orders")).Split(' ')), Is.Empty);
            Assert.That(failures, Is.Empty);
        }
        catch
        {
            log.Print();
            throw;
        }
        finally
        {
            foreach (ServiceProcess copy in copies)
                await copy.DisposeAsync();
        }

        async Task GrowAsync(int count)
        {
            string list = string.Join(',', ports.Take(count).Select(static (port, i) => $"n{i}=127.0.0.1:{port}"));
            for (int i = copies.Count; i < count; i++)
                copies.Add(new([$"{i + 1}", $"n{i}", Path.Combine(folder, $"n{i}"), "list", list], orders.Enqueue, failures.Enqueue, log));
            await Task.WhenAll(copies.Select(static copy => copy.UntilServingAsync()));
        }

        async Task UntilAsync(string question, Func<string, bool> holds)
        {
            string answer;
            for (int look = 0; !holds(answer = await copies[0].AskAsync(question)); look++)
            {
                Assert.That(look, Is.LessThan(HealthWaits.Patience.TotalSeconds), $"{question}: {answer}");
                await Task.Delay(TimeSpan.FromSeconds(1));
            }

            await TestContext.Progress.WriteLineAsync($"{orders.Count} orders, {failures.Count} failed; {question}: {answer}");
        }
    }
}
