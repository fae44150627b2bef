using System.Buffers.Binary;
using System.Diagnostics;
using System.Globalization;
using ShardForge.Benchmarks.Sql.Oltp;
using ShardForge.Benchmarks.Sql.Servers;

namespace ShardForge.Benchmarks.Sql.Features;

/// <summary>Times every feature through each interface, beside PostgreSQL. This process is the application, and hosts a node.</summary>
/// <remarks><code>
/// features [--quick] [--nodes=1,3] [--only=WORD,…] [--through=WORD,…] [--rows=N] [--seconds=2] [--seed=N] [--command=PATH]
/// </code></remarks>
internal sealed class FeatureBenchmark(string[] args)
{
    private const string InProcess = "db.Sql", Socket = "private socket", Tcp = "TCP";

    private readonly List<Row> _rows = [];
    private NodeProcesses _ours = null!;
    private PostgresProcesses _theirs = null!;

    private sealed record Row(string Feature, int Size, string Interface, int Nodes, Cost Ours, Cost Theirs)
    {
        public const string Header = "| feature | size | through | nodes | CPU / PostgreSQL's | speed / PostgreSQL's | CPU, µs "
            + "| PostgreSQL, µs | JIT, µs | allocated bytes |\n|---|---|---|---|---|---|---|---|---|---|";

        public double CpuRatio => Ours.CpuSeconds / Theirs.CpuSeconds;

        public override string ToString() =>
            $"| {Feature} | {Size:N0} | {Interface} | {Nodes} | {CpuRatio:F2} | {Theirs.Seconds / Ours.Seconds:F2} "
            + $"| {1e6 * Ours.CpuSeconds:N0} | {1e6 * Theirs.CpuSeconds:N0} | {1e6 * Ours.JitSeconds:N0} | {Ours.AllocatedBytes:N0} |";
    }

    private bool IsQuick => Option("quick") is not null;

    private int Rows => (int)Number("rows", IsQuick ? 100_000 : 1_000_000);

    private int Seed => (int)Number("seed", DateTime.UtcNow.DayOfYear);

    private TimeSpan Duration => TimeSpan.FromSeconds(Number("seconds", IsQuick ? 0.3 : 2));

    private ShardForgeCluster Node => _ours.Own!;

    public async Task<int> RunAsync()
    {
        await Console.Error.WriteLineAsync($"seed {Seed}");
        foreach (string nodes in (Option("nodes") ?? "1,3").Split(','))
        {
            int count = int.Parse(nodes, CultureInfo.InvariantCulture);
            using NodeProcesses ours = _ours = await NodeProcesses.StartWithOwnAsync(count);
            using PostgresProcesses theirs = _theirs = PostgresProcesses.TryStart(count)
                ?? throw new InvalidOperationException("PostgreSQL is not installed. SHARDFORGE_POSTGRES names its bin folder.");
            string schema = SqlFeature.Read("Schema").Replace("{rows}", $"{Rows}", StringComparison.Ordinal)
                .Replace("{seed}", $"{Seed}", StringComparison.Ordinal);
            Run(_ours, $"{schema};\nanalyze");
            Run(_theirs, $"{schema};\nvacuum analyze");
            await MeasureSqlAsync();
            await MeasureWorkloadsAsync();
            await MeasureKeysAsync();
            await MeasureCommandAsync();
        }

        Console.WriteLine(Row.Header);
        Console.WriteLine(string.Join('\n', _rows.OrderByDescending(static row => row.CpuRatio)));
        return 0;
    }

    private static void Run(SqlServers servers, string? script)
    {
        using Client client = new(servers, number: 0);
        foreach (string statement in script?.Split(";\n") ?? [])
            client.Query(statement);
    }

    private async Task MeasureSqlAsync()
    {
        foreach (SqlFeature feature in SqlFeature.All(Rows, Seed).Where(feature => Chooses("only", feature.Name)))
        {
            // The interface matters little to a large statement, or beside the work of three nodes.
            foreach (string through in Interfaces(isOneEnough: IsQuick && (feature.IsLarge || _ours.Ports.Count > 1)))
            {
                using Client ours = Connect(through, number: 0), theirs = ConnectToPostgres(through, number: 0);
                Run(_ours, feature.Before);
                Run(_theirs, feature.Before);
                if (feature.Run(ours) is var found && feature.Run(theirs) is var expected && found != expected)
                    throw new InvalidOperationException($"{feature.Name} has returned {found} rows, and {expected} on PostgreSQL.");
                await CompareAsync(feature.Name, feature.Size, through, [() => feature.Run(ours)], [() => feature.Run(theirs)], feature);
            }
        }
    }

    private async Task MeasureWorkloadsAsync()
    {
        IWorkload[] all = [new Tpcc(new TpccData(warehouses: 4, Rows / 1e7)).Workload, WebMix.Workload, Requests.All.First()];
        foreach (ClientWorkload workload in all.Cast<ClientWorkload>().Where(workload => Chooses("only", workload.Name)))
        {
            Run(_ours, $"create database {workload.Name}");
            Run(_theirs, $"create database {workload.Name}");
            foreach (SqlServers servers in (SqlServers[])[_ours, _theirs])
            {
                using Client loader = new(servers, number: 0, workload.Name);
                workload.Load(loader);
                loader.Script("vacuum analyze");
            }

            foreach ((string through, int count) in from each in Interfaces(isOneEnough: false) from n in new[] { 1, 8 } select (each, n))
            {
                Client[] ours = [.. Enumerable.Range(0, count).Select(number => Connect(through, number, workload.Name))];
                Client[] theirs = [.. Enumerable.Range(0, count).Select(number => ConnectToPostgres(through, number, workload.Name))];
                await CompareAsync($"{workload.Name}, by clients", count, through, OperationsOf(ours), OperationsOf(theirs), longer: 4);
                Array.ForEach([.. ours, .. theirs], static client => client.Dispose());
            }

            Action[] OperationsOf(Client[] clients) => Array.ConvertAll(clients, client => (Action)(() => workload.TryRun(client)));
        }
    }

    // PostgreSQL has the same keys and values in a table.
    private async Task MeasureKeysAsync()
    {
        if (!Chooses("through", "keys"))
            return;
        (int count, byte[] value) = (Rows / 10, new byte[96]);
        new Random(Seed).NextBytes(value);
        await Node.WriteAsync(Enumerable.Range(1, count).Aggregate(new WriteBatch(), (batch, id) => batch.Put(KeyOf(id), value)));
        using Client peer = ConnectToPostgres(Socket, number: 0);
        foreach (int size in (int[])[1, 1_000])
        {
            (string Name, Func<byte[][], ValueTask> Call, Action<byte[][]> Statement)[] calls =
            [
                ("get", async keys => _ = keys is [var key] ? await Node.GetAsync(key) : (object)await Node.GetManyAsync([.. keys]),
                    keys => peer.Query("select value from pairs where key = any ($1)", [keys])),
                ("put", keys => Node.WriteAsync(keys.Aggregate(new WriteBatch(), (batch, key) => batch.Put(key, value))),
                    keys => peer.Query("update pairs set value = $2 where key = any ($1)", keys, value)),
                ("scan", async keys => await Node.ScanAsync(KeyRange.From(keys[0]), new() { Limit = size }).CountAsync(),
                    keys => peer.Query("select * from pairs where key >= $1 order by key limit $2", keys[0], size)),
            ];
            foreach ((string name, Func<byte[][], ValueTask> call, Action<byte[][]> statement) in calls)
            {
                if (Chooses("only", name))
                    await CompareAsync(name, size, "keys", [() => call(Draw()).AsTask().Wait()], [() => statement(Draw())]);
            }

            byte[][] Draw() => [.. Enumerable.Range(peer.Between(1, count - size), size).Select(KeyOf)];
        }

        static byte[] KeyOf(int id) => BitConverter.GetBytes(BinaryPrimitives.ReverseEndianness(id));
    }

    private async Task MeasureCommandAsync()
    {
        if (Option("command") is not { } command || !Chooses("through", "command") || !Chooses("only", "query"))
            return;
        foreach (int size in (int[])[1, Rows / 10])
        {
            string text = $"select * from orders where id <= {size}", data = _ours.DirectoryOf(_ours.Ports.Count - 1);
            await CompareAsync("query", size, "command", [() => Start(command, "sql", text, "--data", data)],
                [() => Start("psql", "-XAt", "-c", text, _theirs.Address())]);
        }

        static void Start(string program, params string[] arguments)
        {
            if (Process.RunAndCaptureText(program, arguments) is { ExitStatus.ExitCode: not 0 } failed)
                throw new InvalidOperationException($"{program} failed: {failed.StandardError}");
        }
    }

    private async Task CompareAsync(
        string name, int size, string through, Action[] ours, Action[] theirs, SqlFeature? feature = null, int longer = 1)
    {
        Row row = new(name, size, through, _ours.Ports.Count, await MeasureAsync(_ours, ours), await MeasureAsync(_theirs, theirs));
        _rows.Add(row);
        await Console.Error.WriteLineAsync($"{row}");

        async Task<Cost> MeasureAsync(SqlServers servers, Action[] operations)
        {
            (Meter meter, int runsMax) = (new(servers), feature?.RunsMax ?? int.MaxValue);

            // The methods that the first round has made hot are compiled while the second one waits for quiet.
            if (servers == _ours && runsMax > 1)
                await meter.MeasureAsync(operations, longer * Duration, runsMax);
            Run(servers, feature?.Writes is null ? null : feature.Before);
            return await meter.MeasureAsync(operations, longer * Duration, runsMax,
                servers == _theirs && feature is { IsLarge: true, Writes: { } table } ? () => Run(servers, $"vacuum {table}") : null);
        }
    }

    private IEnumerable<string> Interfaces(bool isOneEnough) =>
        new[] { Tcp, InProcess, Socket }.Where(each => Chooses("through", each)).Take(isOneEnough ? 1 : 3);

    private Client Connect(string through, int number, string? database = null) => through switch
    {
        InProcess => new(database is null ? Node.Sql : Node.Sql.ForDatabase(database), number, new Random(Seed + number)),
        Socket => new($"{Node.ConnectionString};Database={database ?? "postgres"};Command Timeout=0", number, new Random(Seed + number)),
        _ => new(_ours.ConnectionString(_ours.Ports.Count - 1, database), number, new Random(Seed + number)),
    };

    private Client ConnectToPostgres(string through, int number, string? database = null) => new(
        _theirs.ConnectionString(0, database) + (through == Tcp ? "" : $";Host={_theirs.SocketFolder}"), number, new Random(Seed + number));

    private bool Chooses(string option, string name) => Option(option)?.Split(',').Any(name.Contains) != false;

    private double Number(string name, double fallback) =>
        Option(name) is { } text ? double.Parse(text, CultureInfo.InvariantCulture) : fallback;

    private string? Option(string name) => args.Select(static each => each.Split('=', 2))
        .Where(each => each[0] == $"--{name}").Select(static each => each.ElementAtOrDefault(1) ?? "").FirstOrDefault();
}
