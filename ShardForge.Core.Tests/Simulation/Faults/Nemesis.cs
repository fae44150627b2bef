namespace ShardForge.Tests.Simulation;

/// <summary>Causes the faults of a plan, and has what they share: choosing a victim, a moment and a length.</summary>
/// <param name="world">The machines.</param>
/// <param name="dice">The source of all choices.</param>
/// <param name="requireService">Stops the clients, and fails the run unless some machines end their calls and take new ones.</param>
internal sealed class Nemesis(World world, Dice dice, Func<Machine[], Task> requireService)
{
    private const int SitesAimedAt = 10;

    // The parts of the library at which faults are aimed.
    private static readonly string[] s_targets =
    [
        "a reading of the clock", "a change on the disk", "Consensus.Elections", "Consensus.Snapshots", "Consensus.NodeLog",
        "Transactions.Commits", "Transactions.Commits", "Transactions.Commits", "Transactions.Locks", "Transactions.Staging",
        "Replication.Writes", "Replication.Writes", "Replication.Reads", "Replication.Leaders", "Routing.", "Split", "Metadata.", "Sql.",
    ];

    private static readonly Dictionary<string, int[]> s_sites = s_targets.Distinct().ToDictionary(static target => target,
        static target => Probes.Names.Keys.Where(site => Probes.Names[site].Contains(target, StringComparison.Ordinal)).ToArray());

    private int _quietRequests, _environmentFaults;

    public World World => world;

    public Dice Dice => dice;

    /// <summary>Completes when no further fault begins.</summary>
    public Task Ended { get; private set; } = Task.CompletedTask;

    /// <summary>The settings that each machine had before a deployment changed them.</summary>
    public List<(Machine Machine, ShardForgeConfig Settings)> OldSettings { get; } = [];

    /// <summary>Lets the plan's faults of processes and links strike while the first nodes form their cluster.</summary>
    public async Task DisturbFormationAsync()
    {
        Fault[] faults = [.. Fault.All.Where(each => world.Plan.Faults.Contains(each.Name)
            && each.Name is "crash" or "half-step" or "restart" or "blackout" or "pause" or "partition" or "connection" or "request")];
        for (int left = faults.Length == 0 ? 0 : dice.Pick(0, 0, 1, 3); left > 0; left--)
        {
            await Task.Delay(dice.AnyScale(0.2, 200));
            await dice.Pick(faults).StrikeAsync(this);
        }
    }

    public async Task RunAsync(TimeSpan length)
    {
        TimeSpan end = Scheduler.RunningTime + length;
        Pace.Rush();
        await Task.Delay(300);
        Ended = Task.Delay(length);
        await Task.WhenAll(
        [
            .. world.Plan.FaultsOf(Lane.Standing).Select(fault => fault.StrikeAsync(this)),
            .. Enumerable.Range(0, world.Plan.Overlap).Select(_ => RunLaneAsync(Lane.Environment, end)),
            RunLaneAsync(Lane.Administrator, end),
            RunLaneAsync(Lane.Operator, end),
        ]);

        // Whatever the faults have made the nodes write must be on their disks.
        if (dice.OneIn(5))
            await MachineFaults.CutAllPowerAsync(this);
    }

    /// <summary>Lets the clients meet the fault in force, and then waits until some machines serve in spite of it.</summary>
    public async Task UntilServingAsync(Machine[] machines)
    {
        await LastAsync();
        await requireService(machines);
        await Progress.UntilStepsEndOrAreReportedAsync(machines);
    }

    /// <summary>Repeats an operator's work on a machine until it succeeds.</summary>
    public Task UntilDoneAsync(Machine machine, string what, Func<ShardForgeCluster, ISqlSession, Task> work, bool usesWire = false) =>
        World.UntilAsync($"{machine.Name} {what}", () => machine.CallAsync<string>(async node =>
        {
            if (!node.IsOpen)
                return "it is opening";
            Client client = new(world, node, "Operator", dice.Split()) { UsesWire = usesWire };
            Outcome outcome = await client.SqlAsync(
                what, CallKind.Writes | CallKind.MayConflict | CallKind.MayDeadlock, sql => work(client.Db, sql));
            await client.CloseSessionAsync();
            return outcome == Outcome.Done ? null : client.LastError?.Message;
        }, World.RecoveryLimit, "it does not answer"));

    /// <summary>Returns the sites of one of the parts of the library at which faults are aimed.</summary>
    public int[] ChooseSites() => s_sites[dice.Pick(s_targets)];

    /// <summary>Notes that a fault begins, and that it is repaired when the result is disposed.</summary>
    public IDisposable Begin(Effects effects, string what)
    {
        Report.Step($"{what}.");
        Report.Count("faults");
        Pace.Rush();
        IDisposable period = ErrorJudge.Begin(effects);
        return new Undo(() =>
        {
            Report.Step($"Over: {what}.");
            period.Dispose();
        });
    }

    /// <summary>Waits for the length of a fault. Some outlast an election, some the lease of row locks, and a few every lease.</summary>
    public Task LastAsync()
    {
        TimeSpan length = dice.Below(40) switch
        {
            0 => dice.Milliseconds(16_000, 22_000),
            < 6 => dice.Milliseconds(2_500, 7_000),
            _ => dice.AnyScale(150, 2_000),
        };

        // The clients also rush about when the others have elected new leaders.
        if (dice.Milliseconds(500, 1_000) is var failover && failover < length)
            Scheduler.Post(Scheduler.Director, failover, Pace.Rush);
        return Task.Delay(length);
    }

    /// <summary>Waits for the length of a fault that matters only while clients are busy.</summary>
    public async Task BrieflyAsync()
    {
        await Task.Delay(dice.AnyScale(20, 300));
        Pace.Rush();
        await Task.Delay(dice.AnyScale(20, 300));
    }

    /// <summary>Does something that needs a working cluster. No further fault of the environment begins meanwhile.</summary>
    public async Task QuietlyAsync(Func<Task> work, bool waitsForRepairs = false)
    {
        _quietRequests++;
        while (waitsForRepairs && _environmentFaults > 0)
            await Task.Delay(100);
        await work();
        _quietRequests--;
    }

    /// <summary>
    /// Chooses a victim. Mostly, that is a machine on which a thread is in the middle of some step of the protocol. The thread stays there
    /// until the caller next waits.
    /// </summary>
    public async Task<Machine> AimAsync(string? target = null)
    {
        if (target is null && dice.OneIn(world.Plan.FollowsOneIn))
            return await FollowEventAsync();
        bool isAnyRare = target is null && dice.OneIn(3);
        int[] sites = isAnyRare ? Probes.Rare : dice.Some(target is null ? ChooseSites() : s_sites[target], SitesAimedAt);
        TaskCompletionSource<Machine> victim = new();
        int passes = dice.Between(1, sites is [Probes.Clock] ? 200 : isAnyRare ? 30 : 4);
        using IDisposable trap = Probes.Trap(dice.OneIn(4) ? [] : sites, site =>
        {
            SimulatedProcess process = Scheduler.Current.Process;
            if (passes == 0 || !Scheduler.MayPreempt() || --passes > 0)
                return;
            process.Pause();
            Scheduler.Post(Scheduler.Director, TimeSpan.Zero, () =>
            {
                Report.Step($"{process.Name} has reached {Probes.Names[site]}.");
                victim.TrySetResult(world.Machines[process.Host.Index]);
                process.Resume();
            });
            Scheduler.Sleep(TimeSpan.Zero);
        });
        Scheduler.Post(Scheduler.Director, dice.Milliseconds(5, 200), () => victim.TrySetResult(dice.Pick(world.Serving)));
        return await victim.Task;
    }

    // The victim is mostly the machine of the event, and otherwise one that may be about to hear of it.
    private async Task<Machine> FollowEventAsync()
    {
        TaskCompletionSource<Machine> victim = new();
        using IDisposable watch = Events.Watch((process, what) => Scheduler.Post(Scheduler.Director, dice.AnyScale(0.02, 30), () =>
        {
            if (victim.Task.IsCompleted)
                return;
            Report.Step($"{process.Name} has had the event '{what}'.");
            victim.SetResult(dice.OneIn(4) ? dice.Pick(world.Serving) : world.Machines[process.Host.Index]);
        }));
        Scheduler.Post(Scheduler.Director, dice.Milliseconds(200, 1_500), () => victim.TrySetResult(dice.Pick(world.Serving)));
        return await victim.Task;
    }

    private async Task RunLaneAsync(Lane lane, TimeSpan end)
    {
        // Each seed has its own weights, so one fault can strike ten times as often as another.
        Fault[] faults = [.. world.Plan.FaultsOf(lane).SelectMany(each => Enumerable.Repeat(each, dice.Pick(1, 2, 3, 10)))];
        while (Scheduler.RunningTime < end)
        {
            await Task.Delay(lane == Lane.Environment ? dice.AnyScale(50, 800) : dice.AnyScale(200, 2_000));
            if (faults.Length == 0 || Scheduler.RunningTime >= end || (lane == Lane.Environment && _quietRequests > 0))
                continue;
            _environmentFaults += lane == Lane.Environment ? 1 : 0;
            Pace.Rush();
            await Task.Delay(dice.Milliseconds(1, 10));
            await dice.Pick(faults).StrikeAsync(this);
            _environmentFaults -= lane == Lane.Environment ? 1 : 0;
            if (lane == Lane.Environment)
                Pace.Rush();
        }
    }
}
