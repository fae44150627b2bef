using System.Net;

namespace ShardForge.Tests.Simulation;

/// <summary>An operator's mistakes, each of which is undone later. None destroys a disk, so none may lose an acknowledged write.</summary>
internal static class Mistakes
{
    private const string StrangersKey = "stranger";

    public static Task StartWithoutVolumeAsync(Nemesis nemesis) => MistakeAsync(nemesis, machine =>
        TryDiskAsync(nemesis, machine, "without its volume", new(nemesis.Dice.Split())));

    public static Task StartOldCopyAsync(Nemesis nemesis) => MistakeAsync(nemesis, async machine =>
    {
        SimulatedDisk copy = machine.Disk.Copy();

        // Only a node that has run beside the original for a second can tell the copy from a node that has crashed.
        await nemesis.QuietlyAsync(async () =>
        {
            await nemesis.World.UntilHealthyAsync();
            await Task.Delay(nemesis.Dice.Milliseconds(1_000, 1_500));
        }, waitsForRepairs: true);
        await TryDiskAsync(nemesis, machine, "with an old copy of its volume", copy);
    });

    /// <summary>A copy is refused once, and then meets only nodes that have been away since before it was taken.</summary>
    public static Task RestartRefusedCopyAsync(Nemesis nemesis) => MistakeAsync(nemesis, async machine =>
    {
        World world = nemesis.World;
        Machine[] away = nemesis.Dice.Some(world.Members.FindAll(each => each != machine), (world.Members.Count - 1) / 2);
        Machine[] witnesses = [.. world.Members.Except(away.Append(machine))];
        SimulatedDisk own = machine.Disk, copy = own;
        using IDisposable fault = nemesis.Begin(Effects.Outage, $"{machine.Name} returns with a copy that only some nodes can recognise");
        IDisposable[] down = [];
        bool isRefused = false;
        await nemesis.QuietlyAsync(async () =>
        {
            await world.UntilHealthyAsync();
            down = KillAndKeepDown(away);
            await nemesis.BrieflyAsync();
            copy = own.Copy();
            await Task.Delay(nemesis.Dice.Milliseconds(1_500, 3_000));
            await Operator.RestartAsync(nemesis, machine, "with the copy", () => machine.Disk = copy);
            Task ended = machine.Node!.Ended.Task;
            isRefused = await Task.WhenAny(ended, Task.Delay(TimeSpan.FromSeconds(10))) == ended;
        }, waitsForRepairs: true);

        // From here on any fault may strike. A copy that was not refused has missed nothing, because its node had nothing to write.
        IDisposable[] later = KillAndKeepDown(isRefused ? witnesses : []);
        if (nemesis.Dice.OneIn(2))
            machine.CutPower().Dispose();
        Array.ForEach(down, static each => each.Dispose());
        await Task.Delay(nemesis.Dice.Milliseconds(3_000, 8_000));
        Array.ForEach(later, static each => each.Dispose());
        await nemesis.LastAsync();
        await Operator.RestartAsync(nemesis, machine, "with its own volume", () => machine.Disk = own);
        if (!isRefused)
            await nemesis.QuietlyAsync(() => GoBackIfRefusedAsync(nemesis, machine, "with the copy", copy));
    });

    /// <summary>All storage nodes go back to copies of one moment, beside a client node that has seen what came later.</summary>
    /// <remarks>
    /// What comes later happens on second volumes, and without the workloads, so their histories and the invariants lose nothing.
    /// </remarks>
    public static Task GoBackTogetherAsync(Nemesis nemesis) => nemesis.QuietlyAsync(async () =>
    {
        World world = nemesis.World;
        bool hasSchedule = world.Plan.Workloads.Contains("schedule", StringComparer.Ordinal);
        await world.UntilHealthyAsync();
        using IDisposable fault = nemesis.Begin(Effects.Outage, "All storage nodes are copied, run on, and go back to the copies");
        IDisposable[] applications = KillAndKeepDown([.. world.Clients]);
        Dictionary<Machine, SimulatedDisk> moment = world.Members.ToDictionary(static each => each, static each => each.Disk);
        await ChangeAllAsync(static each => (each.Disk, each.IsStranger) = (each.Disk.Copy(), true));
        Machine client = world.AddMachine("c");
        (client.Settings, client.IsStranger, client.MayBeRefused) = (world.ListSettings(client), true, true);
        client.Start();
        await UntilKeyIsStoredAsync(nemesis, client, writes: true);
        await world.UntilReadyAsync(world.Members);
        await Task.Delay(nemesis.Dice.Milliseconds(2_500, 4_000));
        bool backsUp = hasSchedule && nemesis.Dice.OneIn(2);
        if (backsUp)
            await BackUpAsync(world, isFull: false);

        NodeProcess? witness = client.Node;
        await ChangeAllAsync(each => (each.Disk, each.IsStranger) = (moment[each], false));
        Array.ForEach(applications, static each => each.Dispose());
        await World.UntilAsync($"{client.Name} has asked for a restart, and serves the earlier state", async () =>
            client.Node == witness ? "it still runs" : await client.FindWhyNotReadyAsync());
        await client.StopAsync();
        client.Retire();
        client.Kill();
        await world.UntilReadyAsync(world.Members);

        // The second volumes may have claimed the chain of scheduled backups, and have if they made one. The first ones must then report
        // that they write to another chain (R268), until the administrator takes it back.
        if (backsUp)
        {
            await World.UntilAsync("the loss of the chain is reported", () => world.Members[0].CallAsync(static node => Task.FromResult(
                node.Db?.GetStatus().Problems.Any(static text => text.Contains("has used the chain", StringComparison.Ordinal)) == true
                    ? null : "it is not"), otherwise: "it does not answer"));
        }

        if (hasSchedule)
            await BackUpAsync(world, isFull: true);

        async Task ChangeAllAsync(Action<Machine> change)
        {
            IDisposable[] down = [.. world.Members.Select(static each => each.KeepDown())];
            if (nemesis.Dice.OneIn(2))
                await Task.WhenAll(world.Members.Select(static each => each.StopAsync()));
            world.Members.ForEach(static each => each.Kill());
            world.Members.ForEach(change);
            Array.ForEach(down, static each => each.Dispose());
        }
    }, waitsForRepairs: true);

    /// <summary>After an outage, a snapshot starts beside nodes that were killed before the last writes, and makes a majority.</summary>
    public static Task RestoreAfterOutageAsync(Nemesis nemesis) => MistakeAsync(nemesis, machine => nemesis.QuietlyAsync(async () =>
    {
        World world = nemesis.World;
        await world.UntilHealthyAsync();
        (SimulatedDisk own, SimulatedDisk copy) = (machine.Disk, machine.Disk.Copy());
        Machine[] early = nemesis.Dice.Some(world.Members.FindAll(each => each != machine), (world.Members.Count - 1) / 2);
        using IDisposable fault = nemesis.Begin(Effects.Outage, $"All nodes are killed, and {machine.Name} returns with a snapshot");
        await Task.Delay(nemesis.Dice.Milliseconds(5_000, 6_000));
        Dictionary<Machine, IDisposable> down = world.Members.ToDictionary(static each => each, static each => each.KeepDown());
        Array.ForEach(early, static each => each.Kill());
        await nemesis.LastAsync();
        world.Members.ForEach(static each => each.Kill());
        machine.Disk = copy;
        foreach (Machine each in early.Append(machine))
            down[each].Dispose();
        await nemesis.LastAsync();
        await Operator.RestartAsync(nemesis, machine, "with its own volume", () => machine.Disk = own);
        foreach (Machine each in world.Members.Except(early.Append(machine)))
            down[each].Dispose();
        await GoBackIfRefusedAsync(nemesis, machine, "with the snapshot", copy);
    }, waitsForRepairs: true));

    public static Task SwapVolumesAsync(Nemesis nemesis) => MistakeAsync(nemesis, async machine =>
    {
        Machine other = nemesis.Dice.Pick(nemesis.World.Members.FindAll(each => each != machine));
        other.MayBeRefused = true;
        await SwapAsync();
        await nemesis.LastAsync();
        await SwapAsync();
        other.MayBeRefused = false;

        async Task SwapAsync()
        {
            using IDisposable down = other.KeepDown();
            await other.StopAsync();
            await Operator.RestartAsync(nemesis, machine, $"and exchanges volumes with {other.Name}",
                () => (machine.Disk, other.Disk) = (other.Disk, machine.Disk));
        }
    });

    /// <summary>
    /// Gives a member's settings to a directory that has run alone. It must take no write of the cluster, and keep its own.
    /// </summary>
    public static Task StartStrangerAsync(Nemesis nemesis) => MistakeAsync(nemesis, async machine =>
    {
        (SimulatedDisk own, ShardForgeConfig settings) = (machine.Disk, machine.Settings);
        SimulatedDisk foreign = new(nemesis.Dice.Split()) { IsForeign = true };
        ShardForgeConfig alone = new() { Durable = false, NodeId = machine.Name };

        // The others must have a majority without this node, which they do not while one of them is still filling a new disk.
        await nemesis.QuietlyAsync(() => nemesis.World.UntilReadyAsync(nemesis.World.Members));
        await UseAsync("alone on another volume", foreign, alone);
        await UntilKeyIsStoredAsync(nemesis, machine, writes: true);

        // A single node that is in its own list serves beside an empty member if the others are silent, as if it were growing.
        await nemesis.QuietlyAsync(async () =>
        {
            await nemesis.World.UntilReadyAsync(nemesis.World.Members);
            await UseAsync("with that volume and the cluster's settings", foreign, settings);
            await nemesis.LastAsync();
            await UseAsync("alone on that volume again", foreign, alone);
        }, waitsForRepairs: true);
        await UntilKeyIsStoredAsync(nemesis, machine, writes: false);
        await UseAsync("with its own volume and settings", own, settings);

        Task UseAsync(string how, SimulatedDisk disk, ShardForgeConfig config) => Operator.RestartAsync(nemesis, machine, how,
            () => (machine.Disk, machine.Settings, machine.IsStranger) = (disk, config, ReferenceEquals(config, alone)));
    });

    /// <summary>Starts a member with an earlier list, or without any settings for a cluster.</summary>
    public static Task StartWithOldSettingsAsync(Nemesis nemesis) => MistakeAsync(nemesis, async machine =>
    {
        // With a disk that is still empty, such settings would rightly form a cluster of its own.
        await nemesis.QuietlyAsync(() => nemesis.World.UntilReadyAsync([machine]));
        ShardForgeConfig settings = machine.Settings, old = nemesis.Dice.Pick<ShardForgeConfig>(
            [new() { NodeId = machine.Name },
                .. nemesis.OldSettings.Where(each => each.Machine == machine).Select(static each => each.Settings)]);
        await Operator.RestartAsync(nemesis, machine, $"with the list '{old.StorageNodes}'", () => machine.Settings = old);
        await nemesis.LastAsync();
        await Operator.RestartAsync(nemesis, machine, "with its present settings", () => machine.Settings = settings);
    });

    /// <summary>Points the node of a second cluster with the same name at this one, whose clients must notice nothing.</summary>
    public static async Task RunStrayAsync(Nemesis nemesis)
    {
        World world = nemesis.World;
        if (!Operator.HasSpareCopies(world))
            return;
        Machine stray = world.AddMachine("s");
        (stray.IsStranger, stray.MayBeRefused) = (true, true);
        stray.Settings =
            new() { NodeId = nemesis.Dice.Pick(stray.Name, world.Members[0].Name), ListenEndPoint = (IPEndPoint)stray.Address };
        using IDisposable fault =
            nemesis.Begin(Effects.None, $"{stray.Name} is a second cluster, and then tries to join as {stray.Settings.NodeId}");
        stray.Start();
        await UntilKeyIsStoredAsync(nemesis, stray, writes: true);
        stray.Settings = stray.Settings with { Join = [.. world.Members.Select(static each => each.Address)] };
        await stray.StopAsync();
        stray.Start();
        await nemesis.LastAsync();
        stray.Retire();
        stray.Kill();
    }

    private static Task BackUpAsync(World world, bool isFull) =>
        World.UntilAsync("a backup is made", () => world.Members[0].CallAsync<string>(async node =>
        {
            try
            {
                await (node.IsOpen ? node.Db!.Admin.BackupNowAsync(isFull) : Task.CompletedTask);
                return node.IsOpen ? null : "it is opening";
            }
            catch (Exception error) when (error is ShardForgeException or InvalidOperationException or OperationCanceledException)
            {
                return error.Message;
            }
        }, World.RecoveryLimit, "it does not answer"));

    private static async Task MistakeAsync(Nemesis nemesis, Func<Machine, Task> makeAndUndo)
    {
        if (!Operator.HasSpareCopies(nemesis.World))
            return;
        Machine machine = nemesis.Dice.Pick(nemesis.World.Members);
        using IDisposable period = ErrorJudge.Begin(Effects.Outage | Effects.Refusal);
        machine.MayBeRefused = true;
        await makeAndUndo(machine);
        await nemesis.QuietlyAsync(() => nemesis.World.UntilReadyAsync(nemesis.World.Members));
        machine.MayBeRefused = false;
    }

    private static IDisposable[] KillAndKeepDown(Machine[] machines)
    {
        IDisposable[] down = Array.ConvertAll(machines, static each => each.KeepDown());
        Array.ForEach(machines, static each => each.Kill());
        return down;
    }

    private static async Task TryDiskAsync(Nemesis nemesis, Machine machine, string how, SimulatedDisk wrong)
    {
        SimulatedDisk own = machine.Disk;
        await Operator.RestartAsync(nemesis, machine, how, () => machine.Disk = wrong);
        await nemesis.LastAsync();
        await Operator.RestartAsync(nemesis, machine, "with its own volume", () => machine.Disk = own);
        await nemesis.QuietlyAsync(() => GoBackIfRefusedAsync(nemesis, machine, how, wrong));
    }

    // The cluster may have adopted the wrong volume, as when the node has written nothing since the copy. It then refuses the right one.
    private static async Task GoBackIfRefusedAsync(Nemesis nemesis, Machine machine, string how, SimulatedDisk wrong)
    {
        if (await StaysRefusedAsync(machine))
            await Operator.RestartAsync(nemesis, machine, $"{how} again", () => machine.Disk = wrong);

        // If different peers have seen each of the two copies, the refusal asks for an empty directory.
        if (machine.Disk == wrong && await StaysRefusedAsync(machine))
            await Operator.RestartAsync(nemesis, machine, "with a new disk", () => machine.Disk = new(nemesis.Dice.Split()));
    }

    private static async Task<bool> StaysRefusedAsync(Machine machine)
    {
        for (int second = 0; second < 40; second++)
        {
            await Task.Delay(TimeSpan.FromSeconds(1));
            if (await machine.FindWhyNotReadyAsync() is null)
                return false;
        }

        return machine.Node is not { IsOpen: true };
    }

    private static Task UntilKeyIsStoredAsync(Nemesis nemesis, Machine machine, bool writes) => nemesis.QuietlyAsync(() =>
        World.UntilAsync($"{machine.Name} has its own data when it runs alone", () => machine.CallAsync<string>(async node =>
        {
            try
            {
                if (node.IsOpen && writes)
                    await node.Db!.PutAsync(StrangersKey, "");
                return node.IsOpen && await node.Db!.GetStringAsync(StrangersKey) is not null ? null : "it does not have its key";
            }
            catch (Exception error) when (error is ShardForgeException or ObjectDisposedException)
            {
                return error.Message;
            }
        }, otherwise: "it does not answer")));
}
