using System.Globalization;
using ShardForge.Benchmarks.Sql.Servers;

namespace ShardForge.Benchmarks.Sql.Oltp;

/// <summary>Runs OLTP workloads over the wire, alternately on ShardForge and on as many PostgreSQL servers as it has nodes.</summary>
/// <remarks><code>
/// oltp [--nodes=1,3] [--only=WORD,…] [--clients=8] [--warm=20] [--seconds=5] [--runs=3] [--warehouses=4] [--scale=0.1]
///      [--command=PATH] [--beside=PATH] [--alone] [--start] [--busiest] [--spread] [--delay=MICROSECONDS] [--shards=N]
///      [--encrypted]
/// </code></remarks>
internal sealed class OltpBenchmark(string[] args)
{
    private const int StartSeconds = 10;

    private sealed record Result(Throughput Throughput, TimeSpan CpuTime, long WrittenBytes, long Memory)
    {
        public double PerSecond => Throughput.PerSecond;

        public override string ToString() =>
            $"{PerSecond,11:N0} {CpuTime.TotalMilliseconds / Throughput.Count,7:F3} {Throughput.Retries,7} {Memory >> 20,5}";
    }

    public async Task<int> RunAsync()
    {
        double scale = double.Parse(Option("scale") ?? "0.1", CultureInfo.InvariantCulture);
        int warehouses = Numbers("warehouses", "4")[0];
        bool isAlone = (Option("alone") ?? Option("start") ?? Option("busiest")) is not null;
        DelayedLinks? links = Option("delay") is null ? null : new(TimeSpan.FromMicroseconds(Numbers("delay", "")[0]));
        IWorkload[] all =
        [
            new Tpcc(new TpccData(warehouses, scale)).Workload,
            .. Sysbench.Scripts.Select(script => new Sysbench(script, (int)(100_000 * scale))),
            .. Requests.All,
            WebMix.Workload, new Tenants(), new Pgbench("select-only", warehouses), new Pgbench("tpcb-like", warehouses),
            .. isAlone && Option("command") is null ? [new Keys()] : Array.Empty<IWorkload>(),
        ];
        IWorkload[] chosen = [.. all.Where(workload => Option("only")?.Split(',').Any(workload.Name.Contains) != false)];
        bool isEncrypted = Option("encrypted") is not null;
        (string, string)[] settings = Option("shards") is { } shards ? [("ShardCount", shards)] : [];
        string peer = isEncrypted ? "plain" : Option("beside") is null ? "PostgreSQL" : "the other";
        Console.WriteLine($"workload              nodes clients  ShardForge  CPU ms retries   MiB {peer,11}  CPU ms retries   MiB  ratio");
        foreach (int nodes in Numbers("nodes", "1,3"))
        {
            using NodeProcesses ours = await NodeProcesses.StartAsync(
                nodes, Option("command"), links, isEncrypted ? [.. settings, ("Encryption__Passphrase", "benchmark")] : settings);
            using SqlServers? theirs = Option("beside") is { } other ? await NodeProcesses.StartAsync(nodes, other, links)
                : isEncrypted ? await NodeProcesses.StartAsync(nodes, Option("command"), links, settings)
                : isAlone ? null : PostgresProcesses.TryStartBehind(links, nodes);
            SqlServers[] products = theirs is null ? [ours] : [ours, theirs];
            foreach (NodeProcesses cluster in Option("spread") is null ? [] : products.OfType<NodeProcesses>())
            {
                using Client owner = new(cluster, number: 0);
                owner.Script("alter database postgres colocation false");
            }

            foreach (IWorkload workload in chosen.DistinctBy(static workload => workload.Schema, StringComparer.Ordinal))
                await Task.WhenAll(products.Select(servers => Task.Run(() => workload.LoadAsync(servers))));
            foreach (IWorkload workload in chosen)
            {
                // The first workload warms up most of the code that the others need.
                int warm = workload == chosen[0] ? Numbers("warm", "20")[0] : Numbers("warm", "20")[^1] / 4;
                await (Option("start") is null ? CompareAsync(workload, products, nodes, warm) : MeasureStartAsync(workload, ours, nodes));
                if (Option("busiest") is not null)
                    await MeasureBusiestAsync(workload, ours);
                Array.ForEach(products, workload.Check);
            }
        }

        return 0;
    }

    private static async Task<Result> MeasureAsync(IWorkload workload, SqlServers servers, int clients, int seconds)
    {
        (TimeSpan cpuTime, long writtenBytes) = (servers.CpuTime, servers.WrittenBytes);
        Task<Throughput> running = workload.RunAsync(servers, clients, seconds);
        await Task.Delay(TimeSpan.FromSeconds(seconds) * 0.8);
        long memory = servers.ProportionalBytes;
        return new Result(await running, servers.CpuTime - cpuTime, servers.WrittenBytes - writtenBytes, memory);
    }

    private async Task CompareAsync(IWorkload workload, SqlServers[] products, int nodes, int warm)
    {
        int seconds = Numbers("seconds", "5")[0];
        int[] clientCounts = Numbers("clients", "8");
        foreach (SqlServers servers in products)
            await workload.RunAsync(servers, clientCounts.Max(), servers is NodeProcesses ? Math.Max(warm, 1) : 1);
        foreach (int clients in clientCounts)
        {
            List<Result>[] runs = Array.ConvertAll(products, static _ => new List<Result>());
            for (int run = 0; run < Numbers("runs", "3")[0] * products.Length; run++)
                runs[run % products.Length].Add(await MeasureAsync(workload, products[run % products.Length], clients, seconds));
            Result[] medians = Array.ConvertAll(runs, static each => each.OrderBy(static run => run.PerSecond).ElementAt(each.Count / 2));
            string ratio = medians is [var ours, var theirs] ? $"{ours.PerSecond / theirs.PerSecond,6:F2}" : "";
            Console.WriteLine($"{workload.Name,-21} {nodes,5} {clients,7} {string.Join(' ', medians.AsEnumerable())} {ratio}");
        }
    }

    /// <summary>Prints the CPU time of the busiest node for a transaction, without what that node uses when it is idle.</summary>
    private async Task MeasureBusiestAsync(IWorkload workload, NodeProcesses servers)
    {
        int seconds = Numbers("seconds", "5")[0];
        double[] before = servers.CpuSecondsOfEach;
        Throughput throughput = await workload.RunAsync(servers, Numbers("clients", "8").Max(), seconds);
        double[] busy = Since(before);

        // The first pause lets the work that the load has left behind come to an end.
        await Task.Delay(TimeSpan.FromSeconds(seconds));
        before = servers.CpuSecondsOfEach;
        await Task.Delay(TimeSpan.FromSeconds(seconds));
        double[] idle = Since(before);
        double most = busy.Zip(idle, static (all, unloaded) => all - unloaded).Max();
        Console.WriteLine($"The busiest node needs {1_000 * most / throughput.Count:F3} ms of CPU for a transaction. "
            + $"An idle node needs {1_000 * idle.Average() / seconds:F0} ms in a second.");

        double[] Since(double[] earlier) => [.. servers.CpuSecondsOfEach.Zip(earlier, static (now, then) => now - then)];
    }

    /// <summary>Starts new processes on the loaded data, and prints their speed for every ten seconds.</summary>
    private async Task MeasureStartAsync(IWorkload workload, NodeProcesses servers, int nodes)
    {
        TimeSpan ready = await servers.RestartAsync();
        Console.WriteLine($"Ready after {ready.TotalSeconds:F1} s, with {servers.CpuTime.TotalSeconds / nodes:F2} s of CPU on each node "
            + $"and {servers.WrittenBytes >> 20} MiB written.");
        int clients = Numbers("clients", "8")[0];
        List<Result> runs = [];
        while (runs.Count * StartSeconds <= Numbers("warm", "20")[0] + StartSeconds)
        {
            runs.Add(await MeasureAsync(workload, servers, clients, StartSeconds));
            Console.WriteLine($"{workload.Name,-21} {nodes,5} {clients,7} {runs[^1]}  until {runs.Count * StartSeconds} s, "
                + $"{runs[^1].WrittenBytes / 1024 / runs[^1].Throughput.Count} KiB written for each transaction");
        }

        Console.WriteLine($"The first ten seconds have {runs[0].PerSecond / runs.Max(static run => run.PerSecond):F2} of the best speed.");
    }

    private string? Option(string name) =>
        args.Select(static arg => arg.Split('=', 2)).LastOrDefault(parts => parts[0] == $"--{name}")?[^1];

    private int[] Numbers(string name, string otherwise) =>
        Array.ConvertAll((Option(name) ?? otherwise).Split(','), static text => int.Parse(text, CultureInfo.InvariantCulture));
}
