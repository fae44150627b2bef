using ShardForge.Admin;
using ShardForge.Admin.Recovery;
using ShardForge.Mvcc;
using ShardForge.Replication.Staging;

namespace ShardForge.Tests.Simulation;

/// <summary>Copies the disks of some members at one moment, as if all other nodes were lost then, and later recovers from them.</summary>
/// <remarks>The cluster goes on, so by the end the <see cref="StoreModel"/> knows the fate of every write in the copies.</remarks>
internal static class Disasters
{
    private const int KeptMax = 2;

    public static async Task StrikeAsync(Nemesis nemesis)
    {
        (World world, Dice dice) = (nemesis.World, nemesis.Dice);
        Machine aimed = await nemesis.AimAsync();
        Machine[] survivors = dice.Some(world.Members, dice.Between(1, world.Members.Count));
        survivors = world.Members.Contains(aimed) && dice.OneIn(3) ? [aimed] : survivors;
        nemesis.Begin(Effects.None, $"The disks of {string.Join(", ", survivors.Select(static each => each.Name))} are copied").Dispose();
        if (world.Disasters.Count == KeptMax)
            world.Disasters.RemoveAt(dice.Below(KeptMax));
        world.Disasters.Add(new(
            Scheduler.Now, Array.ConvertAll(survivors, static each => each.Disk.Copy()),
            Invariants.Store.Keys.Where(static key => key.Versions.Count > 0)
                .ToDictionary(static key => key, static key => key.Versions[^1].Commit)));
    }

    /// <summary>Waits until the model has the writes of all large transactions, which it gets only when they are published.</summary>
    public static Task UntilPublishedAsync(World world) => World.UntilAsync("all staged writes are published", async () =>
    {
        foreach (Machine machine in world.Members)
        {
            if (await machine.CallAsync(static node => Task.FromResult(node.Db?.Node.Replicas.Any(static replica =>
                StagedTransactions.Read(replica.Engine).Exists(static each => each.Phase != StagedPhase.Open)))) != false)
            {
                return $"{machine.Name} still has some";
            }
        }

        return null;
    });

    public static async Task RecoverAsync(Disaster disaster, Dice dice)
    {
        List<StoppedNode> nodes = [];
        foreach (SimulatedDisk disk in disaster.Disks.Where(static each => each.Files.FileExists($"{SimulatedDisk.DataDirectory}/node")))
        {
            nodes.Add(await StoppedNode.OpenAsync(
                disk.Files, SimulatedDisk.DataDirectory, SimulatedKey.Draw(dice, fails: false), null, CancellationToken.None));
            if (dice.OneIn(2) && await nodes[^1].VerifyAsync() is { IsIntact: false } found)
                Report.Fail($"The copy of a disk at {disaster.At.TotalSeconds} s counts as corrupt: {string.Join(' ', found.Damage)}");
        }

        if (await nodes.ToAsyncEnumerable().AnyAsync(static async (node, token) => await node.OpenSurvivorAsync(token) is not null))
        {
            ClusterRecovery recovery = await ClusterRecovery.PlanAsync(nodes, assumeIdle: dice.OneIn(2));
            Report.Detail($"recovers {disaster.At}: {recovery.Report}; {string.Join(' ', recovery.Report.Shards)}");
            if (recovery.Report.AreTransactionsWhole)
                RecoveredKeys.Check(recovery, disaster);
            await using ShardForgeCluster recovered = await ShardForgeCluster.OpenAsync(
                new() { Durable = false, ShardCount = dice.Pick(1, 2) });
            await recovery.CopyToAsync(recovered.Admin);
            if (recovery.Report.IsConsistent)
                await Administrator.CheckTablesAsync(recovered);
        }

        foreach (StoppedNode node in nodes)
            await node.DisposeAsync();
    }
}

/// <summary>What is left of a cluster.</summary>
/// <param name="At">The moment of the copies.</param>
/// <param name="Disks">The survivors' disks.</param>
/// <param name="Applied">The newest version of each key that some replica had applied by then.</param>
internal sealed record Disaster(TimeSpan At, SimulatedDisk[] Disks, Dictionary<KeyModel, Timestamp> Applied);
