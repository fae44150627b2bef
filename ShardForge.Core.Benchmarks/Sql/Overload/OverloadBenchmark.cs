using System.Diagnostics;
using System.Globalization;
using Npgsql;
using ShardForge.Benchmarks.Sql.Servers;

namespace ShardForge.Benchmarks.Sql.Overload;

/// <summary>Measures real processes that get more work than they can do, and point reads beside long statements.</summary>
/// <remarks><code>
/// overload [--nodes 3,1] [--only curve,recovery,busy,deployment,neighbours,imports] [--seconds 15] [--warm 20]
///          [--loads 0.5,1,2,3,5] [--plot FILE.svg] [--connections 900] [--batched] [--rows 1000000] [--imports 64] [--command PATH]
///
/// curve        the answers in time at each multiple of the capacity (<see cref="OpenLoad"/>)
/// recovery     the seconds until all is normal after the load has fallen from three times the capacity to a half
/// busy         the same beside a process that keeps every CPU busy, with the capacity that is left
/// deployment   the latency at half the capacity while each of several nodes is restarted in turn, beside the steady one
/// neighbours   point reads beside two reports, twelve, or a load, also on PostgreSQL (<see cref="Neighbours"/>)
/// imports      the failures among many imports of 6 MB at once, within the heap of a container of 1 GiB (<see cref="Imports"/>)
/// </code></remarks>
internal sealed class OverloadBenchmark(string[] args)
{
    public const string BusyArgument = "keep-busy";

    private const int FewClients = 48, ManyClients = 384;

    private static readonly TimeSpan s_bucket = TimeSpan.FromMilliseconds(250), s_busyMax = TimeSpan.FromMinutes(10);

    private readonly List<(string Line, double Offered, double Answered)> _points = [];

    private TimeSpan Duration => TimeSpan.FromSeconds(Numbers("seconds", "15")[0]);

    private TimeSpan WarmUp => TimeSpan.FromSeconds(Numbers("warm", "20")[0]);

    public static async Task ExecuteAsync(SqlServers servers, string? database, params string[] statements)
    {
        await using NpgsqlConnection connection = new(servers.ConnectionString(database: database));
        await connection.OpenAsync();
        foreach (string statement in statements)
        {
            await using NpgsqlCommand command = new(statement, connection);
            await command.ExecuteNonQueryAsync();
        }
    }

    /// <summary>Keeps every CPU busy until the input ends.</summary>
    public static int KeepBusy()
    {
        for (int i = 0; i < Environment.ProcessorCount; i++)
            new Thread(Compute) { IsBackground = true }.Start();
        return Console.ReadLine()?.Length ?? 0;

        static void Compute()
        {
            for (Stopwatch watch = Stopwatch.StartNew(); watch.Elapsed < s_busyMax;)
                Thread.SpinWait(100);
        }
    }

    public async Task<int> RunAsync()
    {
        foreach (int nodes in Numbers("nodes", "3,1").Select(static number => (int)number))
        {
            if (Wants("imports"))
                await Imports.MeasureAsync(nodes, (int)Numbers("imports", "64")[0], Option("command"));
            if (Option("only") == "imports")
                continue;
            using NodeProcesses cluster = await NodeProcesses.StartAsync(nodes, Option("command"));
            await CreateAccountsAsync(cluster);
            if (Wants("curve") || Wants("recovery") || Wants("busy"))
                await OverloadAsync(cluster, nodes);
            if (Wants("deployment") && nodes > 1 && Option("command") is null)
                await DeployAsync(cluster, nodes);
            if (Wants("neighbours"))
                await CompareNeighboursAsync(cluster, nodes);
        }

        if (Option("plot") is { } path)
            await File.WriteAllTextAsync(path, OverloadPlot.Draw(_points));
        return 0;
    }

    private static Task CreateAccountsAsync(SqlServers servers) => ExecuteAsync(servers, database: null,
        "create table accounts (id int primary key, balance bigint not null)",
        $"insert into accounts select i, 0 from generate_series(0, {OpenLoad.Rows - 1}) i", "analyze accounts");

    // The first fifth of a phase fills the connections, and does not count.
    private double AnswersPerSecond(OpenLoad.Answer[] answers) =>
        answers.Count(each => each.AnsweredAt > Duration / 5 && each.AnsweredAt <= Duration) / (Duration.TotalSeconds * 4 / 5);

    private async Task OverloadAsync(NodeProcesses cluster, int nodes)
    {
        using OpenLoad load = new(cluster, isBatched: Option("batched") is not null);
        await load.ConnectAsync((int)Numbers("connections", "900")[0]);
        await load.MeasureCapacityAsync(FewClients, WarmUp);
        Console.WriteLine("nodes  what      capacity  offered  in time  normal after  elections  failed attempts");
        foreach (double offered in Wants("curve") ? Numbers("loads", "0.5,1,2,3,5") : [])
            _points.Add((nodes == 1 ? "one node" : $"{nodes} nodes", offered, await MeasureAsync("curve", offered, falls: false)));
        if (Wants("recovery"))
            await MeasureAsync("recovery", offered: 3, falls: true);
        if (!Wants("busy"))
            return;
        ProcessStartInfo start = OwnProgram.With([BusyArgument]);
        start.RedirectStandardInput = true;
        using Process busy = Process.Start(start)!;
        await MeasureAsync("busy", offered: 3, falls: true);
        busy.StandardInput.Close();
        await busy.WaitForExitAsync();

        // The capacity of a shared machine drifts, so it is measured before each run. More clients mean larger batches.
        async Task<double> MeasureAsync(string what, double offered, bool falls)
        {
            double capacity = Math.Max(
                await load.MeasureCapacityAsync(FewClients, Duration / 4), await load.MeasureCapacityAsync(ManyClients, Duration / 4));
            long? elections = await CountElectionsAsync(cluster);
            load.TakeFailures();
            OpenLoad.Answer[] answers = await load.OfferAsync((offered * capacity, Duration), (capacity / 2, falls ? Duration : default));
            double inTime = AnswersPerSecond(answers) / capacity;
            elections = await CountElectionsAsync(cluster) - elections;
            Console.WriteLine($"{nodes,5}  {what,-8} {capacity,9:N0} {offered,8:F1} {inTime,8:F2} {(falls ? NormalAfter(answers) : ""),13} "
                + $"{elections,10}  {load.TakeFailures()}");
            return inTime;
        }
    }

    private async Task DeployAsync(NodeProcesses cluster, int nodes)
    {
        using OpenLoad load = new(cluster, isBatched: Option("batched") is not null);
        await load.ConnectAsync((int)Numbers("connections", "900")[0]);
        await load.MeasureCapacityAsync(FewClients, WarmUp);
        double rate = await load.MeasureCapacityAsync(FewClients, Duration / 4) / 2;
        Console.WriteLine("nodes  what        offered/s  seconds  median ms   p99 ms  longest ms  unanswered  failed attempts");
        Print("steady", await load.OfferAsync((rate, Duration)));
        Print("deployment", await load.OfferAsync(rate, until: RestartAllAsync()));

        async Task RestartAllAsync()
        {
            for (int node = 0; node < nodes; node++)
            {
                await load.WithoutAsync(node, () => cluster.RestartAsync(node));
                await Task.Delay(Duration);
            }
        }

        // A request without an answer counts as the slowest.
        void Print(string what, OpenLoad.Answer[] answers)
        {
            double[] times = [.. answers
                .Select(static each => (each.AnsweredAt - each.ArrivedAt)?.TotalMilliseconds ?? double.PositiveInfinity).Order()];
            Console.WriteLine($"{nodes,5}  {what,-11} {rate,9:N0} {answers[^1].ArrivedAt.TotalSeconds,8:F0} "
                + $"{times[times.Length / 2],10:F1} {times[(int)(0.99 * times.Length)],8:F1} {times[^1],11:F0} "
                + $"{times.Count(double.IsInfinity),11:N0}  {load.TakeFailures()}");
        }
    }

    // All is normal from when 95 % of the requests that arrive are answered within a second, for good.
    private string NormalAfter(OpenLoad.Answer[] answers)
    {
        TimeSpan after = s_bucket * answers.Where(each => each.ArrivedAt >= Duration)
            .GroupBy(each => (int)((each.ArrivedAt - Duration) / s_bucket), static each => each.AnsweredAt - each.ArrivedAt)
            .Where(static bucket => bucket.Count(static time => time?.TotalSeconds <= 1) < 0.95 * bucket.Count())
            .Select(static bucket => bucket.Key + 1).DefaultIfEmpty().Max();
        return after >= Duration ? "never" : $"{after.TotalSeconds:F2} s";
    }

    private async Task<long?> CountElectionsAsync(NodeProcesses cluster) =>
        Option("command") is null ? (await cluster.AskAllAsync(NodeProcesses.AskForElections)).Sum() : null;

    private async Task CompareNeighboursAsync(NodeProcesses cluster, int nodes)
    {
        using PostgresProcesses? postgres = PostgresProcesses.TryStart(nodes);
        if (postgres is not null)
            await CreateAccountsAsync(postgres);
        foreach (SqlServers servers in postgres is null ? [cluster] : (SqlServers[])[cluster, postgres])
        {
            await Neighbours.PrepareAsync(servers, (int)Numbers("rows", "1000000")[0]);
            await Neighbours.MeasureAsync(servers, reports: 1, servers == cluster ? WarmUp : s_bucket);
        }

        Console.WriteLine(
            "nodes  beside      median ms  p99 ms  theirs/s   PostgreSQL: median  p99 ms  theirs/s   ratios: median    p99");
        foreach (int? reports in (int?[])[0, 2, 12, null])
        {
            (double median, double p99, double others) = await Neighbours.MeasureAsync(cluster, reports, Duration);
            (double Median, double P99, double Others) peer =
                postgres is null ? (double.NaN, double.NaN, double.NaN) : await Neighbours.MeasureAsync(postgres, reports, Duration);
            string beside = reports is null ? "a load" : $"{reports} reports";
            Console.WriteLine($"{nodes,5}  {beside,-11} {median,9:F2} {p99,7:F2} {others,9:F1} "
                + $"{peer.Median,20:F2} {peer.P99,7:F2} {peer.Others,9:F1} {median / peer.Median,16:F1} {p99 / peer.P99,6:F1}");
        }
    }

    private bool Wants(string part) => Option("only")?.Split(',').Contains(part) != false;

    private string? Option(string name) =>
        Array.IndexOf(args, $"--{name}") is >= 0 and int at ? args.ElementAtOrDefault(at + 1) ?? "" : null;

    private double[] Numbers(string name, string usual) =>
        Array.ConvertAll((Option(name) ?? usual).Split(','), static number => double.Parse(number, CultureInfo.InvariantCulture));
}
