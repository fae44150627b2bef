using System.Diagnostics;
using ShardForge.Backup;
using ShardForge.Common;
using ShardForge.Node;
using ShardForge.Testing;
using ShardForge.Tests.Cluster;
using ShardForge.Tests.Cold;
using static ShardForge.Tests.Cold.ColdData;

namespace ShardForge.Tests.Processes;

/// <summary>Ends a real process with SIGKILL before a change of its files or of its object store, which is a folder.</summary>
/// <remarks>A run takes one step that follows from its seed, and every step with <c>SHARDFORGE_LONG</c>.</remarks>
[Category("Slow")]
[Category("Processes")]
public sealed class KilledColdNodeTests
{
    private const int Keys = 300;

    [Test]
    public async Task Nothing_is_lost_and_no_object_stays_behind([Values] ColdWork work)
    {
        bool isLong = Environment.GetEnvironmentVariable("SHARDFORGE_LONG") == "1";
        int stepCount = work switch { ColdWork.Upload => 19, ColdWork.Split => 87, _ => 29 };
        int step = isLong ? 1 : TestContext.CurrentContext.Random.Next(1, stepCount + 1);
        while (await KillAsync(work, step) && isLong)
            step++;
    }

    /// <returns>False if the work had ended before the step.</returns>
    private static async Task<bool> KillAsync(ColdWork work, int step)
    {
        using TempFolder folder = new(), objects = new(), lost = new();
        FlakyStore store = new(new FolderObjectStore(objects));
        SkippingTime time = new();
        ShardForgeConfig config = ConfigOf(folder, store) with { TimeProvider = time };
        config = config with { ColdStorage = config.ColdStorage! with { After = TimeSpan.FromHours(1) } };
        await using (ShardForgeCluster first = await OpenAsync(config, Wrapped()))
        {
            await first.FillAsync(Keys);
            await first.CompactAsync();
            if (work != ColdWork.Upload)
                await first.AgeAsync(time, store);
        }

        string[] lines = await RunAsync("cold", folder, objects, $"{work}", $"{step}");
        string? end = Array.Find(lines, static line => line.StartsWith("killed", StringComparison.Ordinal) || line == "done .");
        await TestContext.Out.WriteLineAsync($"{work}, step {step}: {end}");
        Assert.That(end, Is.Not.Null, string.Join('\n', lines));

        time.Skip(1_000 * SecondsPerDay);
        await using ShardForgeCluster db = await OpenAsync(config, Wrapped());
        await db.CheckAsync(Keys);
        await db.AgeAsync(time, store);
        Assert.That((await store.NamesAsync()).Except(db.NamedObjects()), Has.One.Items.And.All.Contain("/owner-"));
        await db.CheckAsync(Keys);
        foreach (string line in lines)
        {
            if (line.Split(' ') is ["ack", string number, "."])
                Assert.That(await db.GetStringAsync($"live-{number}"), Is.EqualTo(number));
        }

        return end != "done .";

        // The killed process wraps its files too. On bare ones, the directory would have another place, and look like a copy (R268).
        NodeEnvironment Wrapped() => Quick with { FileSystem = new FaultyFileSystem(PhysicalFileSystem.Instance, lost, flushInner: false) };
    }

    private static async Task<string[]> RunAsync(params string[] arguments)
    {
        string host = Path.Combine(AppContext.BaseDirectory, "ShardForge.NodeHost.dll");
        using Process process = Process.Start(new ProcessStartInfo(NodeProcess.DotnetPath(), ["exec", host, .. arguments])
        {
            UseShellExecute = false,
            RedirectStandardOutput = true,
        })!;
        using CancellationTokenSource limit = new(TimeSpan.FromMinutes(5));
        try
        {
            string output = await process.StandardOutput.ReadToEndAsync(limit.Token);
            await process.WaitForExitAsync(limit.Token);
            return output.Split('\n');
        }
        finally
        {
            if (!process.HasExited)
                process.Kill();
        }
    }
}
