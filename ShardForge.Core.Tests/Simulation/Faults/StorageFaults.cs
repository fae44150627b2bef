namespace ShardForge.Tests.Simulation;

/// <summary>Faults of the log, of one of several disks, of object stores and of shared directories.</summary>
internal static class StorageFaults
{
    public static async Task FailStoresAsync(Nemesis nemesis)
    {
        int oneIn = nemesis.Dice.Pick(1, 1, 4);
        SimulatedStore[] stores = [nemesis.World.BackupStore, nemesis.World.ColdStore];
        using IDisposable fault = nemesis.Begin(Effects.Outage | Effects.StoreOutage, $"One request in {oneIn} to an object store fails");
        Array.ForEach(stores, store => store.Outages.Add(oneIn));
        await nemesis.LastAsync();
        Array.ForEach(stores, store => store.Outages.Remove(oneIn));
    }

    /// <summary>Corrupts what a log has fsynced. The node may refuse to open, but must not open without a vote or an entry.</summary>
    public static async Task CorruptLogAsync(Nemesis nemesis)
    {
        World world = nemesis.World;
        if (!Operator.HasSpareCopies(world))
            return;
        Machine machine = nemesis.Dice.Pick(world.Members);
        Func<string?> corrupt = null!;

        // Nobody can tell the loss of the very last batch from a torn end, so the node must write a later one first.
        await nemesis.QuietlyAsync(async () =>
        {
            await world.UntilHealthyAsync();
            corrupt = machine.Disk.PlanCorruptionOfLog();
            await Task.Delay(TimeSpan.FromSeconds(1));
        }, waitsForRepairs: true);
        if (corrupt() is not { } path)
            return;

        using IDisposable fault =
            nemesis.Begin(Effects.Outage | Effects.Corruption | Effects.FailingDisk, $"A bit flips in {path} of {machine.Name}");
        await nemesis.LastAsync();
        machine.Kill();
        machine.StartIfDue();
        await nemesis.LastAsync();
        await nemesis.QuietlyAsync(() => world.UntilReadyAsync(world.Members.Except([machine])));
        await Operator.RestartAsync(nemesis, machine, "with a new disk", () => machine.Disk = new(nemesis.Dice.Split()));
        await nemesis.QuietlyAsync(() => world.UntilReadyAsync(world.Members));
    }

    /// <summary>Unmounts one of the disks with a node's replicas for a while, or destroys it and takes it off the list.</summary>
    public static async Task LoseShardDirectoryAsync(Nemesis nemesis)
    {
        World world = nemesis.World;
        if (!Operator.HasSpareCopies(world) || !world.Plan.Has(Setup.Disks))
            return;
        Machine machine = nemesis.Dice.Pick(world.Members);
        await nemesis.QuietlyAsync(world.UntilHealthyAsync);
        using IDisposable fault = nemesis.Begin(Effects.Outage | Effects.FailingDisk, $"{machine.Name} loses a shard directory");
        if (nemesis.Dice.OneIn(2))
        {
            // The disk comes back, before or after the node has rebuilt its replicas on another one.
            using (machine.Disk.Unmount())
                await Task.Delay(nemesis.Dice.AnyScale(1_000, 5_000));
            await nemesis.QuietlyAsync(world.UntilHealthyAsync);
            return;
        }

        if (nemesis.Dice.OneIn(2))
            machine.Kill();
        await Operator.RestartAsync(nemesis, machine, "without that disk", () => machine.Disk = machine.Disk.WithoutShardDirectory());
        await nemesis.LastAsync();
        await nemesis.QuietlyAsync(world.UntilHealthyAsync);
    }

    /// <summary>Starts a second process on a data directory, as a deployment on one machine does, and then ends the first (R133).</summary>
    public static async Task ReplaceProcessAsync(Nemesis nemesis)
    {
        Machine machine = nemesis.Dice.Pick(nemesis.World.Members);
        if (!nemesis.World.Plan.Has(Setup.Shared) || machine.Node is not { IsOpen: true } owner)
            return;
        using IDisposable fault = nemesis.Begin(Effects.Outage, $"A second process shares the directory of {owner.Process.Name}");
        machine.StartGuest();
        await nemesis.LastAsync();
        if (machine.Node == owner && nemesis.Dice.OneIn(2))
            await machine.StopAsync();
        if (machine.Node == owner)
            machine.Kill();
        await nemesis.QuietlyAsync(() => nemesis.World.UntilReadyAsync([machine]));
    }
}
