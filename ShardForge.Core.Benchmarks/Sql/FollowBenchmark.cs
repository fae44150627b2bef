using System.Diagnostics;
using System.Globalization;
using Npgsql;
using ShardForge.Benchmarks.Sql.Servers;

namespace ShardForge.Benchmarks.Sql;

/// <summary>Measures <c>shardforge follow</c> into three processes, beside PostgreSQL's own subscriber of the same source.</summary>
/// <remarks><code>
/// follow --command=PATH [--scale=10] [--transactions=50000] [--runs=3] [--rows=N]
/// </code>
/// SHARDFORGE_POSTGRES names the folder of PostgreSQL's programs. With <c>--rows</c>, it measures only the memory for one transaction.
/// </remarks>
internal sealed class FollowBenchmark(string[] args)
{
    private readonly string _binaries = Environment.GetEnvironmentVariable("SHARDFORGE_POSTGRES") ?? "";

    public async Task<int> RunAsync()
    {
        using PostgresProcesses? source = PostgresProcesses.TryStart(1, "wal_level=logical");
        if (source is null || Find("command") is null)
        {
            Console.WriteLine("This benchmark needs PostgreSQL, and the path of shardforge in --command.");
            return 1;
        }

        using NodeProcesses cluster = await NodeProcesses.StartAsync(3, Find("command"));
        await (Find("rows") is null ? MeasureSpeedAsync(source, cluster) : MeasureMemoryAsync(source, cluster));
        return 0;
    }

    private static async Task<object?> QueryAsync(SqlServers servers, string text)
    {
        await using NpgsqlDataSource source = NpgsqlDataSource.Create(servers.ConnectionString());
        await using NpgsqlCommand command = source.CreateCommand(text);
        return await command.ExecuteScalarAsync();
    }

    private static async Task<double> TimeAsync(Func<Task> work)
    {
        long begun = Stopwatch.GetTimestamp();
        await work();
        return Stopwatch.GetElapsedTime(begun).TotalSeconds;
    }

    private static Process Start(string program, string[] arguments) => Process.Start(new ProcessStartInfo(program, arguments)
    {
        UseShellExecute = false,
        RedirectStandardInput = true,
        RedirectStandardOutput = true,
        RedirectStandardError = true,
    })!;

    private static async Task EndAsync(Process process)
    {
        using (process)
        {
            string[] output = await Task.WhenAll(process.StandardOutput.ReadToEndAsync(), process.StandardError.ReadToEndAsync());
            await process.WaitForExitAsync();
            if (process.ExitCode != 0)
                throw new InvalidOperationException(string.Concat(output));
        }
    }

    private static async Task ReadUntilAsync(Process process, string text)
    {
        for (string line = "", all = ""; !line.Contains(text, StringComparison.Ordinal); all += line)
            line = await process.StandardError.ReadLineAsync() ?? throw new InvalidOperationException(all);
    }

    private static async Task SubscribeAsync(SqlServers peer, string statement, string isDone)
    {
        await QueryAsync(peer, statement);
        await using NpgsqlDataSource source = NpgsqlDataSource.Create($"{peer.ConnectionString()};Pooling=true");
        await using NpgsqlCommand command = source.CreateCommand(isDone);
        while (await command.ExecuteScalarAsync() is not true)
            await Task.Delay(20);
    }

    private async Task MeasureSpeedAsync(SqlServers source, NodeProcesses cluster)
    {
        // Without this setting, PostgreSQL waits up to five seconds before it starts a worker.
        using PostgresProcesses peer = PostgresProcesses.TryStart(1, "wal_retrieve_retry_interval=20ms")!;
        await PgbenchAsync(source, "--initialize", $"--scale={Number("scale", 10)}", "--init-steps=dtGvp", "--quiet");
        await PgbenchAsync(peer, "--initialize", "--init-steps=dtp");
        await QueryAsync(source, "alter table pgbench_history replica identity full; alter role bench set synchronous_commit = off; "
            + "create publication peer for table pgbench_accounts, pgbench_branches, pgbench_tellers, pgbench_history");
        Console.WriteLine("             ShardForge s   PostgreSQL s   ratio");
        await CompareAsync("first copy", $"create subscription peer connection '{source.Address()}' publication peer",
            "select bool_and(srsubstate in ('s', 'r')) from pg_subscription_rel");
        for (int run = 0; run < Number("runs", 3); run++)
        {
            await PgbenchAsync(source, "--no-vacuum", "--protocol=prepared", "--client=2", $"-t{Number("transactions", 50_000) / 2}");

            // This last transaction tells when the peer has all, and its commit flushes the log.
            await QueryAsync(source, $"set synchronous_commit = on; update pgbench_branches set filler = '{run}' where bid = 1");
            await CompareAsync("backlog", "alter subscription peer enable", $"select filler = '{run}' from pgbench_branches where bid = 1");
        }

        Process finish = Follow(source, cluster, "finish", "--ask", "--reverse");
        await ReadUntilAsync(finish, "press Enter");
        await PgbenchAsync(source, "--no-vacuum", "--rate=500", "--time=2");
        double pause = await TimeAsync(async () =>
        {
            await finish.StandardInput.WriteLineAsync();
            await ReadUntilAsync(finish, "Finished.");
        });
        await EndAsync(finish);
        Console.WriteLine($"pause at a finish with --ask --reverse: {pause:F2} s");
        Console.WriteLine($"a whole finish of the way back: {await TimeAsync(() => EndAsync(Follow(cluster, source, "finish"))):F2} s");

        async Task CompareAsync(string name, string statement, string isDone)
        {
            double theirs = await TimeAsync(() => SubscribeAsync(peer, statement, isDone));
            await QueryAsync(peer, "alter subscription peer disable");
            TimeSpan before = cluster.CpuTime;
            double ours = await TimeAsync(() => EndAsync(Follow(source, cluster, "--once")));
            Console.WriteLine($"{name,-10} {ours,14:F2} {theirs,14:F2} {theirs / ours,7:F2}   "
                + $"({(cluster.CpuTime - before).TotalSeconds:F1} CPU s of the nodes)");
        }
    }

    private async Task MeasureMemoryAsync(SqlServers source, NodeProcesses cluster)
    {
        await QueryAsync(source, "create table big (id int primary key, n int)");
        await EndAsync(Follow(source, cluster, "--once"));
        await QueryAsync(source, $"insert into big select n, n from generate_series(1, {Number("rows", 0)}) n");
        Process follower = Follow(source, cluster);
        double seconds = await TimeAsync(() => ReadUntilAsync(follower, "caught up"));
        Console.WriteLine($"{await QueryAsync(cluster, "select count(*) from big"):N0} rows in {seconds:F0} s; peak of the command "
            + $"{follower.PeakWorkingSet64 >> 20} MiB, and of a node {cluster.PeakBytes >> 20} MiB");
        await EndAsync(Follow(source, cluster, "abandon"));
        await EndAsync(follower);
    }

    private Process Follow(SqlServers from, SqlServers to, params string[] arguments) => Start(Find("command")!,
        ["follow", .. arguments, "--from", from.Address(), "--to", to.Address(), "--pg-dump", Path.Combine(_binaries, "pg_dump")]);

    private Task PgbenchAsync(SqlServers servers, params string[] arguments) =>
        EndAsync(Start(Path.Combine(_binaries, "pgbench"), [.. arguments, servers.Address()]));

    private string? Find(string name) =>
        args.LastOrDefault(arg => arg.StartsWith($"--{name}=", StringComparison.Ordinal))?.Split('=', 2)[1];

    private int Number(string name, int otherwise) => Find(name) is { } given ? int.Parse(given, CultureInfo.InvariantCulture) : otherwise;
}
