using ShardForge.Testing;

namespace ShardForge.Tests.Simulation;

/// <summary>Faults of processes, clocks and disks.</summary>
internal static class MachineFaults
{
    public static Task PauseAsync(Nemesis nemesis) => PauseAsync(nemesis, target: null, nemesis.LastAsync);

    /// <summary>Pauses a process within a commit, until the others have taken away all that it holds.</summary>
    public static Task FreezeAsync(Nemesis nemesis) => PauseAsync(nemesis, "Transactions.Commits",
        () => Task.Delay(nemesis.Dice.OneIn(2) ? nemesis.Dice.Milliseconds(6_000, 9_000) : nemesis.Dice.Milliseconds(16_000, 20_000)));

    /// <summary>Pauses a process, and gives a command that needs it before anybody has noticed.</summary>
    public static Task PauseBeforeCommandAsync(Nemesis nemesis) => PauseAsync(nemesis, target: null, async () =>
    {
        Task pause = nemesis.LastAsync();
        await Task.Delay(nemesis.Dice.AnyScale(1, 30));
        Func<Nemesis, Task>[] commands =
        [
            Administrator.TransferLeadershipAsync, Administrator.TransferLeadershipAsync, Administrator.TransferLeadershipAsync,
            Administrator.SplitAsync, Administrator.CheckAsync, Administrator.InspectAsync,
        ];
        await Task.WhenAll([pause, .. nemesis.Dice.Some(commands, 3).Select(command => command(nemesis))]);
    });

    private static async Task PauseAsync(Nemesis nemesis, string? target, Func<Task> last)
    {
        if ((await nemesis.AimAsync(target)).Node?.Process is not { } process)
            return;
        bool isSuspended = nemesis.Dice.OneIn(2) && (process.Host.IsSuspendable ??= true);
        using IDisposable fault = nemesis.Begin(Effects.Outage, $"{process.Name} is {(isSuspended ? "suspended" : "paused")}");
        process.Pause();
        await last();
        if (isSuspended && !process.IsDead)
            process.Host.LoseSuspendedTime();

        // The process often works for a while before it hears what it has missed.
        TimeSpan deafUntil = Scheduler.Now + (nemesis.Dice.OneIn(2) ? nemesis.Dice.AnyScale(3, 200) : TimeSpan.Zero);
        foreach (SimulatedConnection end in nemesis.World.Network.Open.Where(end => end.Process == process && end.HeldUntil < deafUntil))
            end.HeldUntil = deafUntil;
        process.Resume();
    }

    /// <summary>Pauses everything for up to a day. One process may wake up later than the others.</summary>
    public static async Task PauseAllAsync(Nemesis nemesis)
    {
        SimulatedProcess? late = (await nemesis.AimAsync()).Node?.Process;
        TimeSpan length = nemesis.Dice.AnyScale(1_000, TimeSpan.FromDays(1).TotalMilliseconds);
        using IDisposable fault =
            nemesis.Begin(Effects.Outage, $"All machines are paused for {length.TotalSeconds:0} s, and {late?.Name} for longer");
        ErrorJudge.Begin(Effects.LostHistory);
        late?.Pause();
        Scheduler.Skip(length);
        await nemesis.LastAsync();
        late?.Resume();
    }

    /// <summary>Holds up single threads at some sites, so that the steps which usually follow each other at once are far apart.</summary>
    public static async Task StallAsync(Nemesis nemesis)
    {
        Dice dice = nemesis.Dice.Split();
        Host? host = dice.OneIn(2) ? dice.Pick(nemesis.World.Serving).Host : null;
        (double longest, int count) = dice.Pick((3.0, 400), (30.0, 150), (1_000.0, 50));
        int[] sites = dice.Some(dice.OneIn(3) ? [.. Probes.Names.Keys] : nemesis.ChooseSites(), count);
        Dictionary<int, int> stallsLeft = sites.ToDictionary(static site => site, static _ => 20);
        using IDisposable fault = nemesis.Begin(Effects.Outage | Effects.Delay,
            $"Threads of {(host is null ? "all nodes" : nemesis.World.Machines[host.Index].Name)} stall for up to {longest} ms");
        using IDisposable trap = Probes.Trap(sites, site =>
        {
            if ((host ?? Scheduler.Current.Process.Host) == Scheduler.Current.Process.Host && dice.OneIn(2) && stallsLeft[site]-- > 0)
                Stall(site, dice.AnyScale(longest / 30, longest));
        });
        await nemesis.BrieflyAsync();
    }

    /// <summary>Holds up the running thread, unless that would hold up other processes too.</summary>
    public static void Stall(int site, TimeSpan length)
    {
        if (!Scheduler.MayPreempt())
            return;
        if (length.TotalMilliseconds > 10)
            Report.Detail($"stalls for {length.TotalMilliseconds} ms in {Probes.Names[site]}");
        Scheduler.Sleep(length);
    }

    /// <summary>Kills a process or cuts its power, and sometimes does so again during its recovery.</summary>
    public static async Task CrashAsync(Nemesis nemesis)
    {
        Machine machine = await nemesis.AimAsync();
        await EndAsync(nemesis, [machine]);
        while (nemesis.Dice.OneIn(3))
        {
            await (nemesis.Dice.OneIn(2) ? Task.Delay(nemesis.Dice.AnyScale(1, 300)) : UntilDiskChangesAsync(nemesis, machine));
            await EndAsync(nemesis, [machine]);
        }
    }

    /// <summary>
    /// Kills a process between a change of a name and its fsync, often again in each of its next starts, and cuts the power when the last
    /// one has relied on those names.
    /// </summary>
    public static async Task KillBeforeFsyncAsync(Nemesis nemesis)
    {
        // A start has many steps of its own.
        if (nemesis.Dice.OneIn(2))
            await EndAsync(nemesis, [await nemesis.AimAsync()]);
        Machine? machine = null;
        for (int left = nemesis.Dice.Pick(1, 1, 3, 8); left > 0 && await UntilFsyncAsync(nemesis, machine) is { } struck; left--)
        {
            using IDisposable fault = nemesis.Begin(Effects.Outage, $"{struck.Name} got killed");
            using IDisposable down = (machine = struck).KeepDown();
            struck.Kill();
            await Task.Delay(nemesis.Dice.AnyScale(1, 100));
        }

        if (machine is null)
            return;
        await nemesis.BrieflyAsync();
        await Task.Delay(nemesis.Dice.AnyScale(10, 1_000));
        await EndAsync(nemesis, [machine], cutsPower: true);
    }

    public static async Task BlackOutAsync(Nemesis nemesis)
    {
        await nemesis.AimAsync();
        await EndAsync(nemesis, nemesis.World.Serving);
    }

    public static Task CutAllPowerAsync(Nemesis nemesis) => EndAsync(nemesis, nemesis.World.Serving, cutsPower: true);

    public static async Task JumpClockAsync(Nemesis nemesis)
    {
        Machine[] machines = nemesis.Dice.OneIn(4) ? nemesis.World.Serving : [await nemesis.AimAsync()];
        machines = Array.FindAll(machines, static machine => !(machine.Host.IsSuspendable ??= false));
        TimeSpan jump = nemesis.Dice.AnyScale(30, TimeSpan.FromDays(1).TotalMilliseconds) * nemesis.Dice.Pick(-1, 1);

        // Soon after the start of a cluster, timestamps follow a jump at once (R01), and that ages history and open requests.
        using IDisposable fault =
            nemesis.Begin(Effects.Outage, $"The wall clock of {NamesOf(machines)} is off by {jump.TotalSeconds:0.##} s");
        ErrorJudge.Begin(Effects.LostHistory);
        Array.ForEach(machines, machine => machine.Host.WallClockOffset += jump);
        await nemesis.LastAsync();
        Array.ForEach(machines, machine => machine.Host.WallClockOffset -= jump);
    }

    public static async Task SlowDiskAsync(Nemesis nemesis)
    {
        Machine machine = await nemesis.AimAsync();
        TimeSpan extra = nemesis.Dice.AnyScale(10, 2_000);
        using IDisposable fault =
            nemesis.Begin(Effects.Outage, $"The disk of {machine.Name} takes up to {extra.TotalMilliseconds:0} ms longer");
        machine.Host.DiskLatency += extra;
        await nemesis.LastAsync();
        machine.Host.DiskLatency -= extra;
    }

    public static async Task FillDiskAsync(Nemesis nemesis)
    {
        Machine[] machines = nemesis.Dice.Some(nemesis.World.Members, nemesis.Dice.Pick(1, 1, 2, 5));
        using IDisposable fault = nemesis.Begin(Effects.Outage | Effects.FullDisk, $"The disk of {NamesOf(machines)} is full");
        IDisposable[] full = Array.ConvertAll(machines, machine => machine.Disk.Fill(nemesis.Dice.Pick(0, 10_000, 200_000)));
        await nemesis.LastAsync();
        Array.ForEach(full, static disk => disk.Dispose());
    }

    public static async Task FailDiskAsync(Nemesis nemesis)
    {
        Machine machine = nemesis.Dice.Pick(nemesis.World.Members);
        FileOperationKind kind = nemesis.Dice.Pick(FileOperationKind.Flush, FileOperationKind.Flush, FileOperationKind.Write,
            FileOperationKind.FlushDirectory, FileOperationKind.Rename, FileOperationKind.Delete, FileOperationKind.Resize);
        using IDisposable fault =
            nemesis.Begin(Effects.Outage | Effects.FailingDisk, $"The disk of {machine.Name} fails a {kind}, until a reboot");
        using (machine.Disk.FailOne(kind))
            await nemesis.LastAsync();
        machine.CutPower().Dispose();
    }

    /// <summary>Corrupts one of several copies of a shard, which its node must rebuild. Reads may go on meanwhile.</summary>
    public static async Task CorruptFileAsync(Nemesis nemesis)
    {
        World world = nemesis.World;
        if (!Operator.HasSpareCopies(world))
            return;
        Machine machine = nemesis.Dice.Pick(world.Members);
        await nemesis.QuietlyAsync(() => world.UntilReadyAsync(world.Members));
        await Administrator.CommandAsync(nemesis, machine, "compacts its replicas", static (db, _) => db.Admin.CompactAsync());
        if (machine.Disk.Corrupt() is not { } path)
            return;
        using IDisposable fault = nemesis.Begin(Effects.Outage | Effects.Corruption, $"A bit flips in {path} of {machine.Name}");

        // A restart empties the block cache.
        if (nemesis.Dice.OneIn(2))
            machine.Kill();
        machine.StartIfDue();
        await nemesis.LastAsync();
        await World.UntilAsync($"{machine.Name} has rebuilt its replica", async () =>
        {
            await Administrator.CommandAsync(nemesis, machine, "verifies its replicas", static (db, _) => db.Admin.VerifyAsync());
            return machine.Disk.FindCorruptFile();
        });
    }

    // The thread stays in front of its change until the caller next waits. So a kill leaves a step half done, and its page cache full.
    private static async Task UntilDiskChangesAsync(Nemesis nemesis, Machine machine)
    {
        TaskCompletionSource reached = new();
        int changes = nemesis.Dice.Between(1, 40);
        using IDisposable trap = Probes.Trap([Probes.Disk], _ =>
        {
            if (Scheduler.Current.Process.Host != machine.Host || !Scheduler.MayPreempt() || --changes != 0)
                return;
            Scheduler.Post(Scheduler.Director, TimeSpan.Zero, () => reached.TrySetResult());
            Scheduler.Sleep(TimeSpan.FromMilliseconds(5));
        });
        await Task.WhenAny(reached.Task, Task.Delay(500));
    }

    private static string NamesOf(Machine[] machines) => string.Join(", ", machines.Select(static machine => machine.Name));

    /// <summary>Holds up a process just before the fsync of a name, and returns its machine, or null if none comes soon.</summary>
    private static async Task<Machine?> UntilFsyncAsync(Nemesis nemesis, Machine? only)
    {
        TaskCompletionSource<Machine?> victim = new();
        bool isStruck = false;
        using (Events.Watch((process, what) =>
        {
            if (isStruck || !what.StartsWith(Events.BeforeFsync, StringComparison.Ordinal) || !Scheduler.MayPreempt()
                || Array.Find(nemesis.World.Serving, each => each.Node?.Process == process) is not { } struck
                || struck != (only ?? struck) || !nemesis.Dice.OneIn(2))
            {
                return;
            }

            isStruck = true;
            Report.Step($"{process.Name} is about to do {what}.");
            Scheduler.Post(Scheduler.Director, TimeSpan.Zero, () => victim.TrySetResult(struck));
            Scheduler.Sleep(TimeSpan.FromMilliseconds(5));
        }))
        {
            Scheduler.Post(Scheduler.Director, TimeSpan.FromSeconds(1.5), () => victim.TrySetResult(null));
            return await victim.Task;
        }
    }

    private static Task EndAsync(Nemesis nemesis, Machine[] machines) => EndAsync(nemesis, machines, cutsPower: nemesis.Dice.OneIn(2));

    private static async Task EndAsync(Nemesis nemesis, Machine[] machines, bool cutsPower)
    {
        using IDisposable fault = nemesis.Begin(Effects.Outage, $"{NamesOf(machines)} {(cutsPower ? "lost power" : "got killed")}");
        IDisposable[] down = Array.ConvertAll(machines, machine => cutsPower ? machine.CutPower() : machine.KeepDown());
        if (!cutsPower)
            Array.ForEach(machines, static machine => machine.Kill());
        await (machines.Length > 1 || nemesis.Dice.OneIn(3) ? Task.Delay(nemesis.Dice.AnyScale(1, 100)) : nemesis.LastAsync());
        foreach (IDisposable machine in nemesis.Dice.Some(down, down.Length))
        {
            machine.Dispose();
            await Task.Delay(nemesis.Dice.AnyScale(1, machines.Length > 1 ? 1_500 : 1));
        }
    }
}
