using System.Net;

namespace ShardForge.Tests.Simulation;

/// <summary>The machines of a run, and their network. Only the director changes it.</summary>
internal sealed class World
{
    public const int PeerPort = 7400, PostgresPort = 5432;

    /// <summary>How long the cluster may take to recover, once no fault is in force.</summary>
    public static readonly TimeSpan RecoveryLimit = TimeSpan.FromSeconds(150);

    // These go on for longer than a run, and harm nobody.
    private static readonly string[] s_lastingProblems =
        ["clock", "shard-too-large", "history-held", "slot-lagging", "restore-unfinished", "task-failing", "placement"];

    private readonly Dice _dice;
    private readonly bool _usesHostNames;

    public World(Plan plan, Dice dice)
    {
        (Plan, _dice, Network, Colocates) = (plan, dice, new(dice.Split()), plan.Colocates);
        (BackupStore, ColdStore) = (new(dice.Split(), isFolder: dice.OneIn(2)), new(dice.Split(), isFolder: false));
        _usesHostNames = plan.UsesList && dice.OneIn(3);
        for (int i = 0; i < plan.StorageNodes; i++)
            Members.Add(AddMachine("n"));
        for (int i = 0; i < plan.ClientNodes; i++)
            Clients.Add(AddMachine("c"));
        Dictionary<string, EndPoint> founders = Members.ToDictionary(static each => each.Name, static each => each.Address);
        foreach (Machine machine in Serving)
        {
            machine.Settings = plan.UsesList || Clients.Contains(machine) ? ListSettings(machine)
                : machine.Settings with { ListenEndPoint = (IPEndPoint)machine.Address, Members = founders };
            machine.Settings = machine.Settings with { ReplicationFactor = plan.ReplicationFactor };
        }
    }

    public Plan Plan { get; }

    public SimulatedNetwork Network { get; }

    public SimulatedStore BackupStore { get; }

    public SimulatedStore ColdStore { get; }

    /// <summary>All machines, also those that have left the cluster or never belonged to it.</summary>
    public List<Machine> Machines { get; } = [];

    /// <summary>The machines of the storage nodes.</summary>
    public List<Machine> Members { get; } = [];

    /// <summary>The machines of the client nodes.</summary>
    public List<Machine> Clients { get; } = [];

    /// <summary>The copies of disks from which the end of the run recovers.</summary>
    public List<Disaster> Disasters { get; } = [];

    /// <summary>The machines that are meant to serve.</summary>
    public Machine[] Serving => [.. Members, .. Clients];

    /// <summary>What the application does in each of its processes, once the node is open.</summary>
    public Action<NodeProcess>? Application { get; set; }

    /// <summary>The running time at which the first nodes were started.</summary>
    public TimeSpan Begun { get; set; }

    /// <summary>Whether a process that starts now is not among the first ones.</summary>
    public bool IsUnderWay => Scheduler.RunningTime > Begun + TimeSpan.FromSeconds(1);

    /// <summary>The option of the database that was last asked for.</summary>
    public bool Colocates { get; set; }

    /// <summary>Whether clients connect only to their own machine. A connection to a silent one would hang, as in TCP.</summary>
    public bool KeepsSessionsLocal { get; set; }

    /// <summary>Waits until nothing is missing, and fails the run if that takes longer than <see cref="RecoveryLimit"/>.</summary>
    public static async Task UntilAsync(string goal, Func<Task<string?>> findMissing)
    {
        TimeSpan end = Scheduler.RunningTime + RecoveryLimit;
        for (int pause = 20; await findMissing() is { } missing; pause = Math.Min(2 * pause, 500))
        {
            if (Scheduler.RunningTime > end)
                Report.Fail($"After {RecoveryLimit.TotalSeconds} s, it is still not true that {goal}: {missing}");
            await Task.Delay(pause);
        }
    }

    public Machine AddMachine(string prefix)
    {
        Host host = new(Machines.Count) { Uptime = _dice.AnyScale(1e4, 1e9), Drift = _dice.Between(-Plan.DriftMax, Plan.DriftMax) };
        host.WallClockOffset = _dice.Milliseconds(-100, 100);
        Machines.Add(new(this, $"{prefix}{host.Index + 1}", host, _dice.Split()));
        return Machines[^1];
    }

    /// <summary>Returns the settings of a machine with a list of the present members.</summary>
    public ShardForgeConfig ListSettings(Machine machine)
    {
        // A storage node finds its entry in a list of host names without being told its id.
        ShardForgeConfig config = _usesHostNames && Members.Contains(machine) ? new() : new() { NodeId = machine.Name };
        IEnumerable<string> list =
            Members.Select(each => _usesHostNames ? $"{each.Name}.db.test:{PeerPort}" : $"{each.Name}={each.Address}");
        return config with { StorageNodes = string.Join(',', list) };
    }

    /// <summary>Starts the processes that have ended by themselves, as a service manager does.</summary>
    public async Task SuperviseAsync()
    {
        while (true)
        {
            await Task.Delay(TimeSpan.FromSeconds(2));
            foreach (Machine machine in Machines)
                machine.StartIfDue();
        }
    }

    public Task UntilReadyAsync(IEnumerable<Machine> machines) =>
        UntilAsync("the nodes are ready", () => FindAsync(machines, static machine => machine.FindWhyNotReadyAsync()));

    /// <summary>Waits until every node is ready, reports no problem, and knows of enough replicas.</summary>
    public Task UntilHealthyAsync() => UntilAsync("the cluster is healthy", () => FindAsync(Serving, async machine =>
    {
        if (await machine.CallAsync(static node => Task.FromResult(node.Db?.GetStatus())) is not { } status)
            return "it does not answer";
        if (status.ProblemDetails.Any(static each => Administrator.AsksForAdoption(each.Remedy)))
            await machine.CallAsync(static node => Task.FromResult(node.Db?.Node.Ownership.TryAdopt()));
        return status.ProblemDetails.FirstOrDefault(static each => !s_lastingProblems.Contains(each.Kind))?.Text
            ?? await machine.FindWhyNotReadyAsync()
            ?? (status.Shards.Append(status.Metadata!).Any(group => group.Replicas.Count < (Members.Count < 3 ? 1 : 3))
                ? "a group has too few replicas" : null);
    }));

    /// <summary>Returns the first finding on any of the machines.</summary>
    public static async Task<string?> FindAsync(IEnumerable<Machine> machines, Func<Machine, Task<string?>> find)
    {
        foreach (Machine machine in machines)
        {
            if (await find(machine) is { } found)
                return $"{machine.Name}: {found}";
        }

        return null;
    }
}
