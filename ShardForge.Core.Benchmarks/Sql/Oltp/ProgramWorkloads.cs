using System.Diagnostics;
using System.Globalization;
using ShardForge.Benchmarks.Sql.Servers;

namespace ShardForge.Benchmarks.Sql.Oltp;

/// <summary>A workload whose clients are another program. That program connects to one address, so each node gets a copy of it.</summary>
internal abstract class ProgramWorkload(string program, string script) : IWorkload
{
    public string Name => $"{program}-{script}";

    public string Schema => program;

    public abstract Task LoadAsync(SqlServers servers);

    public async Task<Throughput> RunAsync(SqlServers servers, int clients, int seconds)
    {
        int nodes = Math.Min(clients, servers.Ports.Count);
        Throughput[] parts = await Task.WhenAll(
            Enumerable.Range(0, nodes).Select(node => RunOnAsync(servers, node, (clients + nodes - 1 - node) / nodes, seconds)));
        return new Throughput(
            parts.Sum(static part => part.Count), parts.Sum(static part => part.PerSecond), parts.Sum(static part => part.Retries));
    }

    public abstract void Check(SqlServers servers);

    /// <summary>Returns the first number after a label in the program's report.</summary>
    protected static double Find(string report, string label) => double.Parse(
        report[(report.IndexOf(label, StringComparison.Ordinal) + label.Length)..].TrimStart().Split([' ', '\n', 's'], 2)[0],
        CultureInfo.InvariantCulture);

    protected abstract Task<Throughput> RunOnAsync(SqlServers servers, int node, int clients, int seconds);

    protected async Task<string> CallAsync(params string[] arguments)
    {
        using Process process = Process.Start(new ProcessStartInfo(program, arguments)
        {
            UseShellExecute = false,
            RedirectStandardOutput = true,
            RedirectStandardError = true,
        })!;
        string report = string.Concat(await Task.WhenAll(process.StandardOutput.ReadToEndAsync(), process.StandardError.ReadToEndAsync()));
        await process.WaitForExitAsync();
        return process.ExitCode == 0 ? report
            : throw new InvalidOperationException($"{program} {string.Join(' ', arguments)} ended with {process.ExitCode}:\n{report}");
    }
}

/// <summary>One of sysbench's OLTP scripts with its default options, on two tables.</summary>
internal sealed class Sysbench(string script, int rows) : ProgramWorkload("sysbench", script)
{
    private readonly string _script = $"oltp_{script}";

    public static string[] Scripts =>
        ["point_select", "read_only", "update_index", "update_non_index", "write_only", "read_write", "insert", "delete"];

    public override async Task LoadAsync(SqlServers servers)
    {
        await CallAsync([.. OptionsFor(servers, node: 0), "prepare"]);
        using Client client = new(servers, number: 0);
        client.Script("vacuum analyze");
    }

    // The scripts insert every row that they delete again, except for the last one.
    public override void Check(SqlServers servers)
    {
        if (_script == "oltp_delete")
            return;
        using Client client = new(servers, number: 0);
        client.Require("the number of rows", $"select count(*) - {rows} from sbtest1 where id <= {rows}");
    }

    protected override async Task<Throughput> RunOnAsync(SqlServers servers, int node, int clients, int seconds)
    {
        string report = await CallAsync(
            [.. OptionsFor(servers, node), $"--threads={clients}", $"--time={seconds}", $"--rand-seed={Random.Shared.Next()}", "run"]);
        double count = Find(report, "transactions:");
        return new Throughput((long)count, count / Find(report, "total time:"), (long)Find(report, "ignored errors:"));
    }

    private string[] OptionsFor(SqlServers servers, int node) =>
    [
        _script, "--db-driver=pgsql", "--pgsql-host=127.0.0.1", $"--pgsql-port={servers.Ports[node]}", $"--pgsql-user={servers.User}",
        "--pgsql-db=postgres", "--tables=2", $"--table-size={rows}",
    ];
}

/// <summary>One of pgbench's built-in scripts, with prepared statements.</summary>
internal sealed class Pgbench(string script, int scale) : ProgramWorkload("pgbench", script)
{
    private readonly string _script = script;

    public override Task LoadAsync(SqlServers servers) => CallAsync("-i", "-q", $"-s{scale}", servers.Address());

    public override void Check(SqlServers servers)
    {
        using Client client = new(servers, number: 0);
        client.Require("the sum of the balances",
            "select sum(abalance) - (select sum(bbalance) from pgbench_branches) from pgbench_accounts");
    }

    protected override async Task<Throughput> RunOnAsync(SqlServers servers, int node, int clients, int seconds)
    {
        string report = await CallAsync("-n", "-M", "prepared", "-b", _script, $"-c{clients}", $"-T{seconds}", servers.Address(node));
        return new Throughput((long)Find(report, "actually processed:"), Find(report, "tps ="), (long)Find(report, "failed transactions:"));
    }
}
