using System.Net;
using Microsoft.Extensions.Diagnostics.HealthChecks;
using ShardForge.Hosting;
using ShardForge.Network;
using ShardForge.Node;
using ShardForge.Sql;
using ShardForge.Sql.PgWire;
using ShardForge.Testing;

namespace ShardForge.Tests.Simulation;

/// <summary>One run of the application on a machine: a real node with its production timeouts. Its methods run in that process.</summary>
internal sealed class NodeProcess(World world, Machine machine, SimulatedProcess process, Dice dice)
{
    private readonly ShardForgeConfig _settings = machine.Settings;
    private readonly bool _isStranger = machine.IsStranger, _beganInDoubt = machine.MayBeRefused;
    private readonly CancellationTokenSource _opening = new();
    private readonly TaskCompletionSource<ShardForgeCluster?> _opened = new(TaskCreationOptions.RunContinuationsAsynchronously);
    private ITransportListener? _port;
    private PostgresListener? _postgres;

    public SimulatedProcess Process => process;

    public Machine Machine => machine;

    public ITransport Transport { get; } = process.Transport = world.Network.TransportOf(process);

    /// <summary>The node, from the moment at which it has recovered its files.</summary>
    public ShardForgeCluster? Db { get; private set; }

    /// <summary>Whether <see cref="ShardForgeCluster.OpenAsync(ShardForgeConfig, CancellationToken)"/> would have returned.</summary>
    public bool IsOpen { get; private set; }

    public bool IsStopping { get; private set; }

    public bool MayBeRefused => _beganInDoubt || machine.MayBeRefused;

    /// <summary>Completes, for the director, when the process has ended.</summary>
    public TaskCompletionSource Ended { get; } = new(TaskCreationOptions.RunContinuationsAsynchronously);

    public async Task RunAsync()
    {
        NodeLog log = new(this);
        NodeEnvironment environment = new()
        {
            FileSystem = machine.Disk.Files,
            Mount = machine.PowerCuts,
            Transport = Transport,
            EncryptsLinks = false,      // the system's TLS has randomness that no seed decides
            HostName = machine.Name,
            LogSegmentBytes = world.Plan.Has(Setup.Full) ? FullDisks.SegmentBytes : dice.Pick(128 << 10, 1 << 20),
            ColdRound = TimeSpan.FromMilliseconds(dice.Pick(100, 1_000)),
            DiskReserveBytes = world.Plan.Has(Setup.Full) ? FullDisks.ReserveBytes : 128 << 10,
            ProcessMemoryBytes = 1L << 30,
        };
        try
        {
            ShardForgeConfig config = world.Plan.Tune(_settings, world, machine, dice) with
            {
                LoggerFactory = log,
                ClusterSecret = "the secret of the simulation",
            };
            process.Disk!.Durability.Inherit();
            ShardForgeCluster db = await ShardForgeCluster.OpenWithoutWaitAsync(config, environment, _opening.Token);
            _opened.SetResult(db);
            if (IsStopping)
                return;
            Db = db;
            Report.Watch(WatchLivenessAsync());
            if (!_isStranger)
                Report.Watch(ListenAsync(log));

            await Db.WaitUntilReadyAsync();
        }
        catch (Exception error)
        {
            _opened.TrySetResult(null);
            ErrorJudge.JudgeOpen(this, error);
            Exit($"cannot open its node: {error.Message}");
            return;
        }

        IsOpen = true;
        if (!Db.IsClientNode)
            process.Disk.Durability.RequireInheritance();
        Report.Detail("has opened its node");
        StartApplication();
    }

    public void StartApplication() => Scheduler.Post(process, TimeSpan.Zero, () =>
    {
        if (!_isStranger)
            world.Application?.Invoke(this);
    });

    public async Task<string?> FindWhyNotReadyAsync() =>
        Db is null ? "it is opening" : await FindFailureAsync(new NodeHealthCheck(Db)) ?? (IsOpen ? null : "it is opening");

    /// <summary>Disposes the node, or cancels its open, and checks that nothing of it goes on.</summary>
    public async Task<bool> StopAsync()
    {
        _port?.Dispose();
        IsStopping = true;
        await _opening.CancelAsync();
        ShardForgeCluster? db = await _opened.Task;
        await (_postgres?.StopAsync(isKill: false) ?? Task.CompletedTask);
        await (db?.DisposeAsync() ?? default);
        process.HasStopped = true;

        // Only the application's own scans and backups may outlive its node.
        if (!IsOpen)
            OpenFiles.RequireNone(process, "has given up its node before it was open");
        world.ColdStore.Forbid(process);
        if (world.Plan.Workloads.Contains("schedule"))
            world.BackupStore.Forbid(process);

        // The application runs on for a while, and another process may take the directory. Only SSTables and spill files may still go.
        if (world.Network.Open.Find(end => end.Process == process && end.Remote is IPEndPoint { Port: World.PeerPort }) is { } open)
            Report.Fail($"{process.Name} has stopped its node, but is still connected to {open.Remote}.");
        Action<FileOperation> watch = operation =>
        {
            if (Scheduler.Current.Process == process && !operation.Path.Contains("/tmp", StringComparison.Ordinal)
                && operation.Kind is not (FileOperationKind.Look or FileOperationKind.Read or FileOperationKind.Delete))
            {
                Report.Fail($"{process.Name} has stopped its node, but still uses its disk: {operation}\n{Environment.StackTrace}");
            }
        };
        process.Disk!.Files.BeforeOperation += watch;
        LooseWork.WatchStopped(process);
        await Task.Delay(dice.AnyScale(2, 100));
        return true;
    }

    private static async Task<string?> FindFailureAsync(IHealthCheck check) =>
        await check.CheckHealthAsync(new() { Registration = new("", check, null, null) }) is { Status: HealthStatus.Unhealthy } result
            ? result.Description : null;

    private async Task ListenAsync(NodeLog log)
    {
        // The port belongs to the owner of a shared directory.
        while (Db!.IsClientNode && world.Plan.Has(Setup.Shared) && world.Members.Contains(machine))
            await Task.Delay(50);
        if (IsStopping)
            return;
        ListenerContext context = new(new() { TrustLocal = true }, Db.Node.Sql, Db.Node.WaitUntilStartedAsync, log);
        (_port, _postgres) = (Transport.Listen(new IPEndPoint(IPAddress.Any, World.PostgresPort)), new(context));
        while (await _port.AcceptAsync(CancellationToken.None) is SimulatedConnection connection)
            _postgres.Serve(new(context, socket: null) { Stream = connection.AsStream() });
    }

    private async Task WatchLivenessAsync()
    {
        string? failure = null;
        while (failure is null)
        {
            await Task.Delay(TimeSpan.FromSeconds(3));
            failure = await FindFailureAsync(new NodeLivenessCheck(Db!));
        }

        ErrorJudge.JudgeLiveness(this, failure);
        Exit($"fails its liveness check: {failure}");
    }

    private void Exit(string why)
    {
        if (IsStopping)
            return;
        Report.Step($"{process.Name} {why}");
        ErrorJudge.Begin(Effects.Outage).Dispose();

        // A host disposes a node that has failed, unless it is killed first.
        bool isGraceful = dice.OneIn(2);
        Scheduler.Post(Scheduler.Director, TimeSpan.Zero, () => Report.Watch(machine.EndAsync(this, isGraceful)));
    }
}
