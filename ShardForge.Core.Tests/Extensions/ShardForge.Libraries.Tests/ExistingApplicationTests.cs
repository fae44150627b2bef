using System.Collections.Concurrent;
using System.Diagnostics;
using Npgsql;
using ShardForge.Admin;
using ShardForge.Benchmarks.Sql.Servers;

namespace ShardForge.Tests.Libraries;

/// <summary>Runs the steps of <c>docs/existing-application.md</c> with processes of <c>ShardForge.ExistingSite</c>.</summary>
[NonParallelizable]
[Platform("Linux")]
public sealed class ExistingApplicationTests
{
    private static readonly HttpClient s_http = new();

    private readonly List<Running> _started = [];
    private string _folder = "";
    private int[] _ports = [];

    private string List => $"node-1=127.0.0.1:{_ports[3]}, node-2=127.0.0.1:{_ports[4]}, node-3=127.0.0.1:{_ports[5]}";

    [SetUp]
    public void SetUp() => (_folder, _ports) = (Directory.CreateTempSubdirectory("site-").FullName, FreePorts.Find(6));

    [TearDown]
    public void TearDown()
    {
        _started.ForEach(static each => each.Dispose());
        _started.Clear();
        Directory.Delete(_folder, recursive: true);
    }

    [Test]
    public async Task An_application_moves_from_PostgreSQL_to_one_node_and_then_to_three()
    {
        using PostgresPeer postgres = PostgresPeer.TryStart("listen_addresses=127.0.0.1", "fsync=off")
            ?? throw new IgnoreException("PostgreSQL is not installed; see .ci/postgres.");
        string server = $"Host=127.0.0.1;Port={postgres.Port}";
        await QueryAsync($"{server};Username=bench;Database=postgres", "create role app login", "create database site owner app");
        string old = $"--ConnectionStrings:Site={server};Username=app;Database=site;Max Auto Prepare=9";
        Running site = StartSite(0, old, "--Release=first", "--Tenant=first");
        await GetAsync(0, "register/ada");
        await UntilAsync(0, "2 users, 1 greetings");
        await site.StopAsync();

        await QueryAsync($"{server};Username=bench;Database=site", "create table orders as select 7 as tenant union select 8",
            "alter table orders enable row level security", "create policy own on orders using (tenant = 7)",
            "grant select on orders to app");
        string roles = Path.ChangeExtension(postgres.DumpFile, "roles"), dump = Path.ChangeExtension(postgres.DumpFile, "sql");
        postgres.DumpRoles(roles);
        postgres.DumpAsText("site", dump);
        Running serve = Start("ShardForge.Cli", "serve", "--data", DataOf(0), "--postgres", "127.0.0.1:0");
        await WaitAsync("the node serves", () => Task.FromResult(serve.Output.Contains("Ready.", StringComparison.Ordinal)));
        string[][] steps = [["--file", roles], ["create database site owner app"], ["--file", dump, "--database", "site"]];
        foreach (string[] step in steps)
        {
            Running load = Start("ShardForge.Cli", ["sql", .. step, "--data", DataOf(0)]);
            Assert.That(await load.WaitAsync(), Is.Zero, () => load.Output);
        }

        await serve.StopAsync();

        site = StartCopy(0, old, "--Release=second", "--Tenant=second");
        await GetAsync(0, "register/bob");
        await UntilAsync(0, "4 users, 2 greetings");
        string stored = await GetAsync(0, "string");
        Assert.That(stored, Does.Contain("max auto prepare=9").And.Not.Contain("Password"));
        Assert.That(await QueryAsync(stored, "select user || sum(tenant) from orders"), Is.EqualTo("app7"));
        Assert.That(site.Output, Does.Contain("ShardForge.Node["), "the node logs through the host");
        site.Dispose();

        string[] third = [old, "--Release=third", "--Tenant=second", $"--ShardForge:StorageNodes={List}"];
        Running[] copies = [.. Enumerable.Range(0, 3).Select(copy => StartCopy(copy, third))];
        for (int copy = 0; copy < 3; copy++)
            Assert.That(await GetAsync(copy, "string"), Is.EqualTo(stored));
        await UntilAsync(2, "5 users, 2 greetings");

        // Whichever copy has bound the socket, the others keep their sessions and can open new ones.
        for (int lost = 0; lost < 3; lost++)
        {
            await WaitAsync("three nodes have the data", () => IsReplicatedAsync(lost));
            copies[lost].Dispose();
            await GetAsync((lost + 1) % 3, $"register/user{lost}");
            await UntilAsync((lost + 1) % 3, $"{6 + lost} users, {3 + lost} greetings");
            await UntilAsync((lost + 2) % 3, $"{6 + lost} users, {3 + lost} greetings");
            copies[lost] = StartCopy(lost, third);
            await UntilAsync(lost, $"{6 + lost} users, {3 + lost} greetings");
        }
    }

    [Test]
    public async Task Three_empty_copies_migrate_and_seed_at_once()
    {
        Running[] copies = [.. Enumerable.Range(0, 3)
            .Select(copy => StartCopy(copy, "--Release=first", "--Tenant=first", $"--ShardForge:StorageNodes={List}",
                "--ConnectionStrings:Site=Host=old;Username=app;Database=site"))];
        await Task.WhenAll(Enumerable.Range(0, 3).Select(copy => GetAsync(copy, $"register/user{copy}")));
        await Task.WhenAll(Enumerable.Range(0, 3).Select(copy => UntilAsync(copy, "4 users, 3 greetings")));

        await Task.WhenAll(copies.Select(static copy => copy.StopAsync()));
        Assert.That(Path.Combine(_folder, "socket"), Does.Not.Exist);
    }

    [Test]
    public async Task Two_deployments_with_one_string_keep_their_own_data()
    {
        StartCopy(0, "--Release=first", "--Tenant=first");
        StartCopy(1, "--Release=first", "--Tenant=first");
        await GetAsync(0, "register/ada");

        await UntilAsync(0, "2 users, 1 greetings");
        await UntilAsync(1, "1 users, 0 greetings");
        string stored = await GetAsync(0, "string");
        Assert.That(await GetAsync(1, "string"), Is.EqualTo(stored));
        await using NpgsqlConnection outsider = new(stored);
        await Assert.ThatAsync(() => outsider.OpenAsync(), Throws.Exception.With.Message.Contains("several ShardForge clusters"));
    }

    private static async Task<object?> QueryAsync(string connectionString, params string[] statements)
    {
        await using NpgsqlConnection connection = new($"{connectionString};Pooling=false");
        await connection.OpenAsync();
        object? last = null;
        foreach (string statement in statements)
        {
            await using NpgsqlCommand command = new(statement, connection);
            last = await command.ExecuteScalarAsync();
        }

        return last;
    }

    private string DataOf(int copy) => Path.Combine(_folder, $"data{copy}");

    private async Task<bool> IsReplicatedAsync(int copy)
    {
        await using AdminConnection admin = (await AdminConnection.TryOpenAsync(DataOf(copy)))!;
        ClusterOverview status = await admin.GetStatusAsync();
        return status.Health == ClusterHealth.Healthy && status.Shards.All(static shard => shard.Replicas.Count == 3);
    }

    private Running StartCopy(int copy, params string[] settings) => StartSite(copy,
    [
        $"--ShardForge:DataDirectory={DataOf(copy)}", $"--ShardForge:SocketDirectory={Path.Combine(_folder, "socket")}",
        $"--ShardForge:NodeId=node-{copy + 1}", "--ShardForge:ClusterSecret=5f0c8b1e7a9d4c26b3e1", .. settings,
    ]);

    private Running StartSite(int copy, params string[] settings) => Start("ShardForge.ExistingSite",
    [
        $"--urls=http://127.0.0.1:{_ports[copy]}", "--Logging:LogLevel:Default=Warning", "--Logging:LogLevel:ShardForge=Information",
        .. settings,
    ]);

    private Running Start(string program, params string[] arguments)
    {
        _started.Add(new Running([Path.Combine(AppContext.BaseDirectory, $"{program}.dll"), .. arguments], _folder));
        return _started[^1];
    }

    private async Task<string> GetAsync(int copy, string path)
    {
        string? answer = null;
        await WaitAsync($"copy {copy} answers {path}", async () =>
        {
            try
            {
                answer = await s_http.GetStringAsync(new Uri($"http://127.0.0.1:{_ports[copy]}/{path}"));
            }
            catch (HttpRequestException)
            {
                // The copy is starting, or the cluster is electing leaders.
            }

            return answer is not null;
        });
        return answer!;
    }

    private Task UntilAsync(int copy, string counts) =>
        WaitAsync($"copy {copy} has {counts}", async () => await GetAsync(copy, "counts") == counts);

    private async Task WaitAsync(string what, Func<Task<bool>> holds)
    {
        for (long begun = Stopwatch.GetTimestamp(); !await holds(); await Task.Delay(500))
        {
            Assert.That(_started.Find(static each => each.HasCrashed)?.Output, Is.Null, $"waiting until {what}");
            Assert.That(Stopwatch.GetElapsedTime(begun), Is.LessThan(TimeSpan.FromMinutes(3)),
                () => $"waiting until {what}\n{string.Join("\n----\n", _started.TakeLast(4).Select(static each => each.Output))}");
        }
    }

    /// <summary>A process, which disposal kills.</summary>
    private sealed class Running : IDisposable
    {
        private readonly Process _process;
        private readonly ConcurrentQueue<string> _lines = new();
        private bool _isDisposed;

        public Running(string[] arguments, string folder)
        {
            _process = Process.Start(new ProcessStartInfo(Environment.GetEnvironmentVariable("DOTNET_HOST_PATH") ?? "dotnet", arguments)
            {
                WorkingDirectory = folder,
                UseShellExecute = false,
                RedirectStandardOutput = true,
                RedirectStandardError = true,
            })!;
            _process.OutputDataReceived += (_, line) => _lines.Enqueue(line.Data ?? "");
            _process.ErrorDataReceived += (_, line) => _lines.Enqueue(line.Data ?? "");
            _process.BeginOutputReadLine();
            _process.BeginErrorReadLine();
        }

        public string Output => string.Join('\n', _lines);

        // An unhandled exception ends a process with SIGABRT.
        public bool HasCrashed => !_isDisposed && _process is { HasExited: true, ExitCode: 134 };

        public async Task<int> WaitAsync()
        {
            await _process.WaitForExitAsync().WaitAsync(TimeSpan.FromMinutes(2));
            return _process.ExitCode;
        }

        public async Task StopAsync()
        {
            using Process kill = Process.Start("sh", ["-c", $"kill -TERM {_process.Id}"]);
            Assert.That(await WaitAsync(), Is.Zero, () => Output);
        }

        public void Dispose()
        {
            if (_isDisposed)
                return;
            _isDisposed = true;
            _process.Kill();
            _process.WaitForExit();
            _process.Dispose();
        }
    }
}
