using System.Net;

namespace ShardForge.Tests.Simulation;

/// <summary>An operator who follows the manual. Each start also changes the settings that may change (<see cref="Plan.Tune"/>).</summary>
internal static class Operator
{
    private const int MembersMin = 3, MembersMax = 5, MachinesMax = 10;

    /// <summary>Restarts a process in the middle of some step, and often again while it starts.</summary>
    public static async Task RestartAsync(Nemesis nemesis)
    {
        Machine machine = await nemesis.AimAsync();
        for (int left = nemesis.Dice.Pick(1, 2, 4); left > 0; left--)
        {
            await RestartAsync(nemesis, machine, "", static () => { });
            await Task.Delay(nemesis.Dice.AnyScale(1, 300));
        }
    }

    /// <summary>Stops a machine's process gracefully, changes something while it is down, and starts it again.</summary>
    public static async Task RestartAsync(Nemesis nemesis, Machine machine, string how, Action change)
    {
        using IDisposable fault = nemesis.Begin(Effects.Outage, $"{machine.Name} restarts {how}".TrimEnd());
        using (machine.KeepDown())
        {
            await machine.StopAsync();
            change();
        }
    }

    /// <summary>Stops all storage nodes, one by one or together, and starts them again.</summary>
    public static async Task StopAllAsync(Nemesis nemesis)
    {
        Machine[] machines = nemesis.Dice.Some(nemesis.World.Members, MachinesMax);
        bool isTogether = nemesis.Dice.OneIn(3);
        using IDisposable fault = nemesis.Begin(Effects.Outage, $"All storage nodes stop {(isTogether ? "together" : "one by one")}");
        IDisposable[] down = Array.ConvertAll(machines, static machine => machine.KeepDown());
        foreach (Machine[] group in machines.Chunk(isTogether ? MachinesMax : 1))
            await Task.WhenAll(group.Select(static machine => machine.StopAsync()));
        foreach (IDisposable machine in nemesis.Dice.OneIn(3) ? nemesis.Dice.Some(down, MachinesMax) : down)
        {
            machine.Dispose();
            await Task.Delay(nemesis.Dice.Milliseconds(0, isTogether ? 0 : 3_000));
        }

        await nemesis.QuietlyAsync(nemesis.World.UntilHealthyAsync);
    }

    public static Task ScaleAsync(Nemesis nemesis) => nemesis.World switch
    {
        { Members.Count: > MembersMin } world when world.Members.Count >= MembersMax || nemesis.Dice.OneIn(2) => RemoveAsync(nemesis),
        _ => AddAsync(nemesis, _ => nemesis.LastAsync()),
    };

    /// <summary>Destroys a disk as soon as all nodes are ready, which must be enough.</summary>
    public static async Task ReplaceDiskAsync(Nemesis nemesis)
    {
        if (!HasSpareCopies(nemesis.World))
            return;
        Machine machine = nemesis.Dice.Pick(nemesis.World.Members);
        await nemesis.QuietlyAsync(() => nemesis.World.UntilReadyAsync(nemesis.World.Members));
        if (nemesis.Dice.OneIn(2))
            machine.Kill();
        await RestartAsync(nemesis, machine, "with a new disk", () => machine.Disk = new(nemesis.Dice.Split()));
    }

    /// <summary>
    /// Whether the cluster was formed with three replicas of everything, and no founder would form another when it is empty.
    /// </summary>
    public static bool HasSpareCopies(World world) => world.Plan.StorageNodes >= MembersMin;

    /// <summary>Starts a new member, lets something happen to it, and waits until it is ready.</summary>
    public static async Task AddAsync(Nemesis nemesis, Func<Machine, Task> meanwhile)
    {
        World world = nemesis.World;
        if (world.Machines.Count >= MachinesMax)
            return;
        EndPoint[] others = [.. world.Members.Select(static each => each.Address)];
        Machine machine = world.AddMachine("n");
        using IDisposable fault = nemesis.Begin(Effects.None, $"{machine.Name} joins");
        world.Members.Add(machine);
        machine.Settings = world.Plan.UsesList ? world.ListSettings(machine)
            : machine.Settings with { ListenEndPoint = (IPEndPoint)machine.Address, Join = others };
        machine.Start();
        await meanwhile(machine);
        await nemesis.QuietlyAsync(() => world.UntilReadyAsync([machine]));
        await DeployListAsync(nemesis);
    }

    private static async Task RemoveAsync(Nemesis nemesis)
    {
        World world = nemesis.World;
        Machine machine = nemesis.Dice.Pick(world.Members);
        await nemesis.QuietlyAsync(() => world.UntilReadyAsync(world.Members));
        using IDisposable fault = nemesis.Begin(Effects.Outage | Effects.Refusal, $"{machine.Name} is removed");
        world.Members.Remove(machine);
        machine.MayBeRefused = true;
        await DeployListAsync(nemesis);
        machine.Retire();
        await AskAsync();
        await nemesis.QuietlyAsync(() => World.UntilAsync($"{machine.Name} is removed", AskAsync));
        machine.Kill();

        async Task<string?> AskAsync()
        {
            await Administrator.CommandAsync(nemesis, $"removes {machine.Name}", (db, _) => db.RemoveNodeAsync(machine.Name));
            ClusterStatus? status = await world.Members[0].CallAsync(static node => Task.FromResult(node.Db?.GetStatus()));
            return status is { Nodes.Count: > 0 } && status.Nodes.All(node => node.NodeId != machine.Name) ? null
                : string.Join(' ', status?.Problems ?? []);
        }
    }

    // Client nodes have a list in any case, and get the new one at their next start.
    private static async Task DeployListAsync(Nemesis nemesis)
    {
        World world = nemesis.World;
        world.Clients.ForEach(machine => machine.Settings = world.ListSettings(machine));
        string? list = world.ListSettings(world.Members[0]).StorageNodes;
        foreach (Machine machine in world.Members.FindAll(each => world.Plan.UsesList && each.Settings.StorageNodes != list))
        {
            nemesis.OldSettings.Add((machine, machine.Settings));
            await RestartAsync(nemesis, machine, "with the new list", () => machine.Settings = world.ListSettings(machine));
            await nemesis.QuietlyAsync(() => world.UntilReadyAsync([machine]));
        }
    }
}
