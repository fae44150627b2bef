using ShardForge.Metadata.Rebalancing;
using ShardForge.Sql.Rows;
using ShardForge.Transactions.Staging;

namespace ShardForge.Tests.Simulation;

/// <summary>The run of one seed: start, workloads under faults, recovery, and the final checks.</summary>
internal sealed class Run(World world, Dice dice)
{
    private static long s_stagingBytes;

    private readonly Workload[] _workloads =
        [.. world.Plan.Workloads.Select(name => Workload.All.Single(each => each.Name == name).Create(dice.Split()))];

    private readonly List<Client> _clients = [];

    // How rarely each role takes its step in this run. One seed is then mostly about writers, and another about readers or DDL.
    private readonly Dictionary<System.Reflection.MethodInfo, int> _rarities = [];

    /// <summary>Runs the seeds that a <see cref="Worker"/> sends to this process.</summary>
    public static int ServeAll()
    {
        Cpu.Bind();
        Branches.Bind(AppContext.BaseDirectory);
        Probes.Load(AppContext.BaseDirectory);
        Probes.Bind();
        LimitKnobs.Load(AppContext.BaseDirectory);
        Report.WatchProcess();
        s_stagingBytes = StagedOutcomes.DefaultBufferBytes;
        while (Console.ReadLine() is { } line)
            Execute(RunOptions.FromLine(line));
        return 0;
    }

    private static void Execute(RunOptions options)
    {
        foreach ((System.Reflection.MethodInfo method, HookAttribute hook) in HookAttribute.All)
        {
            bool applies = method.DeclaringType!.Name switch
            {
                nameof(RuntimeHooks) or nameof(LibraryHooks) => true,
                nameof(Neglect) => options.Benchmark is null,
                nameof(ScalingHooks) => options.Benchmark is not null,
                nameof(SuiteHooks) or nameof(SuiteSockets) => options.IsTest,
                _ => options is { IsTest: false, Benchmark: null },
            };
            if (method.DeclaringType != typeof(KnownBugs))
                hook.Switch(method, isOn: applies && method.Name != options.WithoutHook);
        }

        RuntimeHooks.Reset();
        LibraryHooks.Reset();
        Probes.Reset();
        Branches.Reset();
        ErrorJudge.Reset();
        Pace.Reset();
        Events.Reset();
        Chronicle.Reset(options.Explains);
        Interruptions.Reset();
        Neglect.Reset();
        Overload.Reset();
        RarePaths.Reset();
        SuiteSockets.Reset();
        Invariants.Begin();

        // The faults should meet the splits for new nodes, and no run lasts ten minutes.
        SteadyLoad.RoundsToLast = options is { IsTest: false, Benchmark: null } ? 0 : SteadyLoad.DefaultRoundsToLast;
        using IDisposable bug = KnownBugs.PutBack(options.Bug);
        Dice dice = new((ulong)options.Seed);
        Cpu.Prices = options.Benchmark?.Prices;
        if (options.Benchmark is { } benchmark)
        {
            ScalingRun.Execute(options, benchmark, dice);
        }
        else if (options.IsTest)
        {
            LimitKnobs.Choose(dice.Split(), LimitKnobs.None);
            StagedOutcomes.DefaultBufferBytes = s_stagingBytes;
            Report.Begin(options, $"the test {options.Test}");
            SuiteRun.Execute(options, new(dice.Next() + (ulong)options.Variation));
        }
        else
        {
            RunWorkloads(options, dice);
        }

        Report.Print();
        Console.WriteLine(Worker.EndOfRun);
    }

    private static void RunWorkloads(RunOptions options, Dice dice)
    {
        Setup? setups = options.Setups.Length == 0 ? null : Enum.Parse<Setup>(options.Setups, ignoreCase: true);
        Plan plan = Plan.Choose(options.Seed, dice.Split(), setups, options.IsEncrypted ? Setup.Encrypted : Setup.None);
        plan = plan with
        {
            Workloads = options.Workloads.Length == 0 ? plan.Workloads : options.Workloads.Split(','),
            Faults = options.Faults.Length == 0 ? plan.Faults : options.Faults.Split(','),
        };
        Knobs.Choose(dice.Split(), plan.Has(Setup.Full));
        LimitKnobs.Choose(dice.Split(), options.Knobs, plan.Has(Setup.Full) ? FullDisks.Limits : null);
        Homes.ColocatesByDefault = () => plan.Colocates;
        StagedOutcomes.DefaultBufferBytes = plan.StagingBytes;
        Report.Begin(options, plan.ToString());
        Dice history = new(dice.Next() + (ulong)options.Variation);
        Scheduler.Run(history.Split(), () =>
            Report.Watch(new Run(new World(plan, history.Split()), history.Split()).DirectAsync(TimeSpan.FromSeconds(options.Seconds))));
    }

    private async Task DirectAsync(TimeSpan length)
    {
        using (dice.OneIn(2) ? Neglect.Begin(dice.Split(), longest: 20) : null)
        {
            foreach (Workload workload in _workloads)
                await workload.RunAloneAsync();
        }

        if (!_workloads.Any(static workload => workload.Roles.Any()))
            Scheduler.End();
        world.Begun = Scheduler.RunningTime;
        Report.Watch(world.SuperviseAsync());
        if (world.Plan.HasShortHistory)
            ErrorJudge.Begin(Effects.LostHistory);
        if (world.Plan.HasShortTimeout)
            ErrorJudge.Begin(Effects.Outage);
        foreach (Machine machine in world.Serving)
            machine.Start();
        Nemesis nemesis = new(world, dice.Split(), RequireServiceAsync);
        await nemesis.DisturbFormationAsync();
        await world.UntilReadyAsync(world.Serving);
        foreach (Workload workload in _workloads)
            await OnNodeAsync(world.Members[0], $"prepares {workload.GetType().Name}", workload.PrepareAsync);

        await UnderLoadAsync(async () =>
        {
            await nemesis.RunAsync(length);
            Report.Step("All faults are repaired.");
        });
        if (!world.Plan.HasShortTimeout && dice.OneIn(6))
        {
            await Task.Delay(ErrorJudge.Aftermath);
            Report.Step("From now on, no fault excuses an error.");
            Pace.Rush();
            await UnderLoadAsync(static () => Task.Delay(500));
        }

        world.KeepsSessionsLocal = true;
        foreach (Fault lasting in world.Plan.FaultsOf(Lane.Lasting)
            .Where(each => each.Name == "stays-full" || Operator.HasSpareCopies(world)))
        {
            await UnderLoadAsync(async () =>
            {
                await nemesis.BrieflyAsync();
                await lasting.StrikeAsync(nemesis);
            });
        }

        await RequireServiceAsync(world.Serving);

        // The answers of scripts are those of the newest feature level.
        if (world.Plan.Has(Setup.Upgrade) && (dice.OneIn(2) || world.Plan.Workloads.Contains("scripts")))
            await OnNodeAsync(dice.Pick(world.Members), "finishes the upgrade", static (db, _) => db.Admin.FinishUpgradeAsync());
        if (world.Plan.Faults.Contains("purge"))
            await OnNodeAsync(world.Members[0], "lets a running purge end", static (db, _) => Purges.CheckAsync(db));
        world.KeepsSessionsLocal = false;
        foreach (Workload workload in _workloads)
            await AsClientAsync(dice.Pick(world.Serving), $"ends {workload.GetType().Name}", workload.AfterFaultsAsync);
        await OnNodeAsync(dice.Pick(world.Members), "looks for leftovers", (db, sql) => SqlLeftovers.CheckAsync(db, sql, dice.OneIn(2)));
        if (world.Disasters.Count > 0)
            await Disasters.UntilPublishedAsync(world);
        await Quiescence.CheckAsync(world, dice);
        Invariants.End();
        foreach (Disaster disaster in world.Disasters)
            await OnNodeAsync(world.Members[0], "recovers from copies of disks", (_, _) => Disasters.RecoverAsync(disaster, dice));
        foreach (Workload workload in _workloads)
            await OnNodeAsync(dice.Pick(world.Serving), $"checks {workload.GetType().Name}", workload.CheckAsync);
        await OnNodeAsync(world.Members[0], "compares indexes with tables", static (db, _) => Administrator.CheckTablesAsync(db));
        foreach (Machine machine in world.Members)
            await OnNodeAsync(machine, "verifies and compares replicas", CheckReplicasAsync);
        foreach (Fault decay in world.Plan.FaultsOf(Lane.Decay))
            await decay.StrikeAsync(nemesis);
        await Leftovers.CheckAsync(world, dice);
        LooseWork.CheckErrors();
        if (world.Plan.FaultsOf(Lane.Final) is [var last, ..])
        {
            // The checks have ended the histories of the other workloads.
            world.KeepsSessionsLocal = true;
            StartApplication(node => StartClients(node, _workloads.OfType<HomeWorkload>()));
            await last.StrikeAsync(nemesis);
            Scheduler.End();
        }

        if (dice.OneIn(4) && new BrokenTables(dice.Split()) is var broken)
            await OnNodeAsync(world.Members[0], "corrupts its tables, and checks them", (db, _) => broken.CheckAsync(db));
        await Leftovers.StopAsync(dice.Pick(world.Serving), dice);
        Scheduler.End();
    }

    /// <summary>Runs the clients during some work, and then waits until the cluster is healthy and their calls have ended.</summary>
    private async Task UnderLoadAsync(Func<Task> work)
    {
        StartApplication(node => StartClients(node, _workloads));
        Report.Watch(CheckSoFarAsync());
        await work();
        StopClients();
        await world.UntilHealthyAsync();
        await UntilCallsEndAsync(world.Machines);
    }

    private void StartApplication(Action<NodeProcess> application)
    {
        world.Application = application;
        foreach (Machine machine in world.Serving)
            machine.Node?.StartApplication();
    }

    private async Task RequireServiceAsync(Machine[] machines)
    {
        StopClients();
        await UntilCallsEndAsync(machines);
        foreach (Machine machine in machines)
            await OnNodeAsync(machine, "writes and reads", (db, sql) => ServeAsync(db, sql, machine.Name));
        await OnNodeAsync(dice.Pick(machines), "takes a lock on all nodes", static (_, sql) =>
            sql.QueryAsync("create table if not exists serves (); lock table serves"));
    }

    private void StopClients()
    {
        world.Application = null;
        foreach (Client client in _clients)
            Scheduler.Post(client.Node.Process, TimeSpan.Zero, client.Stop);
    }

    private Task UntilCallsEndAsync(IEnumerable<Machine> machines) => World.UntilAsync("all calls have ended", () => Task.FromResult(
        _clients.Where(client => client.Running is not null && !client.Node.Process.IsDead && machines.Contains(client.Node.Machine))
            .Select(static busy => $"{busy.Name} {busy.Running}").FirstOrDefault()));

    private static async Task ServeAsync(ShardForgeCluster db, ISqlSession sql, string name)
    {
        await db.PutAsync($"serves/{name}", name);
        if (await db.GetStringAsync($"serves/{name}") != name || await sql.NumberAsync("select 1") != 1)
            Report.Fail($"{name} does not read what it has written.");
    }

    private static async Task CheckReplicasAsync(ShardForgeCluster db, ISqlSession sql)
    {
        if (await db.Admin.VerifyAsync() is { IsIntact: false } found)
            Report.Fail($"The replicas of {db.NodeId} are not intact: {string.Join("; ", found.Damage)}");
    }

    private async Task CheckSoFarAsync()
    {
        for (TimeSpan pause = TimeSpan.FromMilliseconds(300); world.Application is not null; pause *= 1.5)
        {
            await Task.Delay(pause);
            Array.ForEach(_workloads, static workload => workload.CheckSoFar());
        }
    }

    private void StartClients(NodeProcess node, IEnumerable<Workload> workloads)
    {
        _clients.RemoveAll(static client => client.Node.Process.IsDead);
        foreach (Func<Client, Task> role in workloads.SelectMany(static workload => workload.Roles))
        {
            _clients.Add(new(world, node, role.Method.Name.Replace("Async", "", StringComparison.Ordinal), dice.Split()));
            int oneIn = _rarities.GetValueOrDefault(role.Method, dice.Pick(1, 1, 1, 2, 5));
            _rarities[role.Method] = oneIn;
            Report.Watch(_clients[^1].RepeatAsync(client => client.Dice.OneIn(oneIn) ? role(client) : Task.CompletedTask));
        }
    }

    private Task OnNodeAsync(Machine machine, string what, Func<ShardForgeCluster, ISqlSession, Task> work) =>
        AsClientAsync(machine, what, (client, sql) => work(client.Db, sql));

    private Task AsClientAsync(Machine machine, string what, Func<Client, ISqlSession, Task> work) =>
        World.UntilAsync($"{machine.Name} {what}", () => machine.CallAsync<string>(async node =>
        {
            Client client = new(world, node, "Director", dice.Split()) { UsesWire = false };
            Outcome outcome = await client.SqlAsync(what, CallKind.Writes, sql => work(client, sql));
            await client.CloseSessionAsync();
            return outcome == Outcome.Done ? null : client.LastError?.Message;
        }, World.RecoveryLimit, "it does not answer"));
}
