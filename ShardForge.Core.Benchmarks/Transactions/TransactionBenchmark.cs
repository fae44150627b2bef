using System.Diagnostics;
using System.Globalization;
using System.Runtime.InteropServices;
using System.Text;

namespace ShardForge.Benchmarks.Transactions;

/// <summary>
/// Measures durable transfers (two reads and two writes) within a shard, across shards and under contention, optionally beside etcd.
/// </summary>
/// <remarks><code>
/// transactions [--etcd[=BINARY]] [--seconds=3] [--warm=8] [--callers=1,16,64] [--cases=one,over,contended]
/// </code>
/// Each case runs once. The sum of all balances is checked after each run.
/// </remarks>
internal static class TransactionBenchmark
{
    private const int Accounts = 2_000, ContendedAccounts = 10, ShardCount = 8, WarmingRounds = 4;
    private static readonly byte[][] s_accounts = [.. Enumerable.Range(0, Accounts).Select(
        static account => Encoding.UTF8.GetBytes(string.Create(CultureInfo.InvariantCulture, $"account{account:00000}")))];
    private static readonly int[][] s_byShard = [.. Enumerable.Range(0, ShardCount).Select(
        static shard => Enumerable.Range(0, Accounts).Where(account => ShardOf(account) == shard).ToArray())];

    public static async Task<int> RunAsync(string[] args)
    {
        Dictionary<string, string> options = args.Select(static arg => arg.TrimStart('-').Split('=', 2)).ToDictionary(
            static parts => parts[0], static parts => parts.Length > 1 ? parts[1] : "");
        TimeSpan length = TimeSpan.FromSeconds(double.Parse(options.GetValueOrDefault("seconds", "3"), CultureInfo.InvariantCulture));
        TimeSpan warmUp = TimeSpan.FromSeconds(double.Parse(options.GetValueOrDefault("warm", "8"), CultureInfo.InvariantCulture));
        int[] callers = [.. options.GetValueOrDefault("callers", "1,16,64").Split(',').Select(
            static text => int.Parse(text, CultureInfo.InvariantCulture))];
        string[] cases = options.GetValueOrDefault("cases", "one,over,contended").Split(',');
        Console.WriteLine(
            $"{RuntimeInformation.OSDescription}, {RuntimeInformation.FrameworkDescription}, {Environment.ProcessorCount} processors; "
            + $"{Accounts:N0} accounts, {ContendedAccounts} where contended");
        Console.WriteLine(
            $"{"",-22} {"callers",8} {"commits/s",10} {"runs/commit",12} {"p50 ms",8} {"p99 ms",8} {"max ms",8} {"CPU us",7}");
        Dictionary<(string Case, int Callers), double> ours = [];
        await using (ShardForgeTransfers cluster = new(ShardCount))
            await MeasureAsync(cluster, cases, callers, warmUp, length, (name, count, perSecond) => ours[(name, count)] = perSecond);
        if (!options.TryGetValue("etcd", out string? binary))
            return 0;
        Dictionary<(string Case, int Callers), double> theirs = [];
        await using (EtcdTransfers cluster = new(binary.Length > 0 ? binary : "etcd"))
            await MeasureAsync(cluster, cases, callers, warmUp, length, (name, count, perSecond) => theirs[(name, count)] = perSecond);
        Console.WriteLine($"{"commits/s",-22} {"callers",8} {"ours / etcd's",14}");
        foreach (((string name, int count), double perSecond) in ours)
            Console.WriteLine(
                string.Create(CultureInfo.InvariantCulture, $"{name,-22} {count,8} "
                + $"{perSecond / theirs[(name == "one" && !theirs.ContainsKey((name, count)) ? "over" : name, count)],14:0.00}"));
        return 0;
    }

    private static async Task MeasureAsync(
        ITransfers cluster, string[] cases, int[] callers, TimeSpan warmUp, TimeSpan length, Action<string, int, double> report)
    {
        await WarmAsync(cluster, cases, warmUp);

        // Without shards, the cases "one" and "over" are the same.
        foreach (string name in cases.Where(name => name != "one" || cluster.HasShards || !cases.Contains("over")))
        {
            foreach (int count in callers)
                report(name, count, await MeasureOnceAsync(cluster, name, count, length));
        }
    }

    // In the first seconds, the JIT compiler uses more CPU than the database.
    private static async Task WarmAsync(ITransfers cluster, string[] cases, TimeSpan length)
    {
        await cluster.StartAsync(s_accounts);
        foreach (string name in cases)
        {
            for (int round = 0; round < WarmingRounds; round++)
            {
                await LoadAsync(cluster, name, callers: 32, length / WarmingRounds);
                await Compiler.WaitAsync();
            }
        }
    }

    private static async Task<double> MeasureOnceAsync(ITransfers cluster, string name, int callers, TimeSpan length)
    {
        await LoadAsync(cluster, name, callers, length / 3);
        TimeSpan cpu = cluster.HasShards ? Process.GetCurrentProcess().TotalProcessorTime : default;
        (long runs, List<double> milliseconds, double seconds) = await LoadAsync(cluster, name, callers, length);
        cpu = cluster.HasShards ? Process.GetCurrentProcess().TotalProcessorTime - cpu : default;
        long sum = await cluster.SumAsync(s_accounts);
        if (sum != 0)
            throw new InvalidOperationException($"{cluster.Name}: the sum over all accounts is {sum}.");
        int commits = milliseconds.Count;
        milliseconds.Sort();
        Console.WriteLine(string.Create(CultureInfo.InvariantCulture,
            $"{cluster.Name + ", " + name,-22} {callers,8} {commits / seconds,10:0} {(double)runs / commits,12:0.00} "
                + $"{milliseconds[commits / 2],8:0.00} {milliseconds[commits * 99 / 100],8:0.00} {milliseconds[^1],8:0} "
                + $"{cpu.TotalMicroseconds / commits,7:0}"));
        return commits / seconds;
    }

    private static async Task<(long Runs, List<double> Milliseconds, double Seconds)> LoadAsync(
        ITransfers cluster, string name, int callers, TimeSpan length)
    {
        long runs = 0;
        List<double> milliseconds = [];
        Stopwatch watch = Stopwatch.StartNew();
        await Task.WhenAll(Enumerable.Range(0, callers).Select(caller => Task.Run(async () =>
        {
            Random random = new(caller);
            List<double> own = [];
            while (watch.Elapsed < length)
            {
                (int from, int to) = Pick(random, name);
                long begun = Stopwatch.GetTimestamp();
                int count = await cluster.TransferAsync(caller, s_accounts[from], s_accounts[to]);
                own.Add(Stopwatch.GetElapsedTime(begun).TotalMilliseconds);
                Interlocked.Add(ref runs, count);
            }

            lock (milliseconds)
                milliseconds.AddRange(own);
        })));
        return (runs, milliseconds, watch.Elapsed.TotalSeconds);
    }

    private static (int From, int To) Pick(Random random, string name)
    {
        while (true)
        {
            int from = random.Next(name == "contended" ? ContendedAccounts : Accounts);
            int[] beside = s_byShard[ShardOf(from)];
            int to = name == "one" ? beside[random.Next(beside.Length)] : random.Next(name == "contended" ? ContendedAccounts : Accounts);
            if (from != to && (name == "one") == (ShardOf(from) == ShardOf(to)))
                return (from, to);
        }
    }

    // This repeats the default partition rule.
    private static int ShardOf(int account) =>
        (int)(System.IO.Hashing.XxHash3.HashToUInt64(s_accounts[account]) >> 48) * ShardCount / 65_536;
}
