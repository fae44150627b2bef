using System.Diagnostics;
using System.Globalization;
using System.Text.Json;

namespace ShardForge.Tests.Simulation;

/// <summary>Runs the benchmarks on three real processes too, and prints the error of the model's CPU time for a transaction.</summary>
/// <remarks>The processes use TCP with TLS on the loopback interface, and real files. Other load changes their times little.</remarks>
internal static class Calibration
{
    public const string NodeCommand = "--real-node";

    private const int Nodes = 3, Orders = 600, CustomersPerNode = 200, Rounds = 3;

    private enum Verb
    {
        Create,
        Serve,
        Report,
    }

    /// <param name="port">The first of three ports for the nodes.</param>
    /// <param name="seed">The seed of the model's runs.</param>
    public static int Run(int port, int seed)
    {
        PrivateRuntime.Prepare(new(NotesBranches: false, []) { CountsWork = true });
        Benchmark[] benchmarks =
        [
            .. from way in Enum.GetValues<Way>()
               from clients in (int[])[8, 1]
               select new Benchmark { Way = way, Nodes = Nodes, Clients = clients, Database = $"shop{(int)way}", Databases = 3 },
        ];
        (double User, double Kernel)[] real = MeasureProcesses(benchmarks, port);
        using Worker worker = new();
        Console.WriteLine("| way | clients of a node | real µs (in the kernel) | model µs | error | the model's counts |");
        Console.WriteLine("|---|---|---|---|---|---|");
        foreach ((Benchmark benchmark, (double user, double kernel)) in benchmarks.Zip(real))
        {
            RunResult result = worker.Run(new() { Seed = seed, Benchmark = benchmark });
            double model = result.Problem is { } problem ? throw new InvalidOperationException(problem)
                : result.Number(ScalingReport.Of(benchmark.Way, ScalingReport.Total));
            Console.WriteLine($"| {benchmark.Way} | {benchmark.Clients} | {user + kernel:0} ({kernel:0}) | {model:0} "
                + $"| {(model / (user + kernel)) - 1:+0 %;-0 %} | {result.Figures[ScalingReport.Of(benchmark.Way, ScalingReport.Efforts)]} |");
        }

        return 0;
    }

    /// <summary>Is one of the real nodes, until its input ends. It answers each order with its CPU time.</summary>
    public static async Task<int> ServeAsync(string index, string nodes, string directory)
    {
        AppContext.SetSwitch("ShardForge.DisableEventLoop", isEnabled: false);
        await using ShardForgeCluster db = await ShardForgeCluster.OpenAsync(new()
        {
            NodeId = $"n{index}",
            StorageNodes = nodes,
            DataDirectory = directory,
            ClusterSecret = Environment.GetEnvironmentVariable(nameof(ShardForgeConfig.ClusterSecret)),
        });
        Shop shop = null!;
        Customer[] customers = [];
        int turn = -1;
        while (await Task.Factory.StartNew(Console.ReadLine, default, TaskCreationOptions.LongRunning, TaskScheduler.Default) is { } line)
        {
            (Verb verb, Benchmark benchmark, int count) = JsonSerializer.Deserialize<Order>(line)!;
            if (verb == Verb.Create)
            {
                (shop, customers) = (new Shop(db, benchmark), Shop.ChooseCustomers(benchmark, CustomersPerNode));
                foreach (IGrouping<string, Customer> database in Shop.DatabasesOf(benchmark, customers).Where(_ => index == "0"))
                    await shop.CreateAsync(database);
                customers = [.. customers.Where(await FindOwnAsync(db, benchmark))];
            }
            else if (verb == Verb.Serve)
            {
                await Parallel.ForAsync(0, count * customers.Length / (Nodes * CustomersPerNode),
                    new ParallelOptions { MaxDegreeOfParallelism = benchmark.CallsOfNode }, (_, _) => ServeNextAsync());
            }

            Console.WriteLine($"{Environment.CpuUsage.UserTime.Ticks} {Environment.CpuUsage.PrivilegedTime.Ticks}");
        }

        return 0;

        ValueTask ServeNextAsync()
        {
            int next = Interlocked.Increment(ref turn);
            return new(shop.ServeAsync(customers[next % customers.Length], next));
        }
    }

    private static async Task<Func<Customer, bool>> FindOwnAsync(ShardForgeCluster db, Benchmark benchmark)
    {
        if (!benchmark.RunsAtLeader)
            return customer => db.NodeId == $"n{customer.Id % Nodes}";
        Dictionary<string, SlotRange> homes = await Shop.FindHomesAsync(db);
        ShardGroupStatus[] led = [.. db.GetStatus().Shards.Where(shard => shard.LeaderNodeId == db.NodeId)];
        return customer => homes[customer.Database].Place(customer.Hash).Value is var slot
            && Array.Exists(led, shard => shard.FirstSlot <= slot && slot <= shard.LastSlot);
    }

    private static (double User, double Kernel)[] MeasureProcesses(Benchmark[] benchmarks, int port)
    {
        DirectoryInfo folder = Directory.CreateTempSubdirectory("sf-");
        string list = string.Join(',', Enumerable.Range(0, Nodes).Select(each => $"n{each}=127.0.0.1:{port + each}"));
        string secret = Guid.NewGuid().ToString();
        Process[] nodes = [.. Enumerable.Range(0, Nodes).Select(Start)];
        try
        {
            return [.. benchmarks.Select(Measure)];
        }
        finally
        {
            foreach (Process node in nodes)
            {
                node.Kill();
                node.WaitForExit();
                node.Dispose();
            }

            folder.Delete(recursive: true);
        }

        (double, double) Measure(Benchmark benchmark, int i)
        {
            if (i == 0 || benchmarks[i - 1].Way != benchmark.Way)
                Array.ForEach(nodes, node => Ask([node], new(Verb.Create, benchmark, 0)));

            // The cheapest round is one without the JIT compiler.
            (double user, double kernel) =
                Enumerable.Range(0, Rounds).Select(_ => Round(benchmark)).MinBy(static each => each.User + each.Kernel);
            Console.WriteLine($"{benchmark} with {benchmark.Clients} clients each takes {user + kernel:0} µs, {kernel:0} in the kernel.");
            return (user, kernel);
        }

        (double User, double Kernel) Round(Benchmark benchmark)
        {
            int count = (benchmark.Clients == 1 ? Orders / 3 : Orders) * benchmark.CallsOfNode / benchmark.Clients;
            (double user, double kernel) = Ask(nodes, new(Verb.Report, benchmark, 0));
            Ask(nodes, new(Verb.Serve, benchmark, count));
            (double laterUser, double laterKernel) = Ask(nodes, new(Verb.Report, benchmark, 0));
            return ((laterUser - user) / count, (laterKernel - kernel) / count);
        }

        Process Start(int index)
        {
            string[] arguments = [typeof(Calibration).Assembly.Location, NodeCommand, $"{index}", list, $"{folder.FullName}/{index}"];
            ProcessStartInfo start = new(Environment.ProcessPath!, arguments)
            {
                UseShellExecute = false,
                RedirectStandardInput = true,
                RedirectStandardOutput = true,
            };

            // With one CPU, as in the model, no thread spins. Tiered compilation would need minutes to warm up.
            start.Environment["DOTNET_PROCESSOR_COUNT"] = "1";
            start.Environment["DOTNET_TieredCompilation"] = "0";
            start.Environment[nameof(ShardForgeConfig.ClusterSecret)] = secret;
            return Process.Start(start)!;
        }
    }

    /// <returns>The microseconds that the nodes have used so far.</returns>
    private static (double User, double Kernel) Ask(Process[] nodes, Order order)
    {
        Array.ForEach(nodes, node => node.StandardInput.WriteLine(JsonSerializer.Serialize(order)));
        double[][] answers = Array.ConvertAll(nodes, static node => Array.ConvertAll(
            (node.StandardOutput.ReadLine() ?? throw new InvalidOperationException("A node has ended.")).Split(' '),
            static ticks => double.Parse(ticks, CultureInfo.InvariantCulture) / TimeSpan.TicksPerMicrosecond));
        return (answers.Sum(static each => each[0]), answers.Sum(static each => each[1]));
    }

    private sealed record Order(Verb Verb, Benchmark Benchmark, int Count);
}
