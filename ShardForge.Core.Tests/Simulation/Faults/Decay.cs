using ShardForge.Mvcc;
using ShardForge.Replication;

namespace ShardForge.Tests.Simulation;

/// <summary>Silent changes of what a node stores, which its own checks must find and repair.</summary>
/// <remarks>They strike after the workloads have ended, because a client could read the wrong data until the repair.</remarks>
internal static class Decay
{
    private const string Key = "decay/key", Value = "sound";

    /// <summary>Changes a value in one follower's engine. A comparison must outvote that replica, and it must be rebuilt (R66).</summary>
    public static async Task DivergeAsync(Nemesis nemesis)
    {
        (World world, Dice dice) = (nemesis.World, nemesis.Dice);
        await Administrator.CommandAsync(nemesis, "writes a key", static (db, _) => db.PutAsync(Key, Value).AsTask());
        await Task.Delay(300);
        Machine victim = dice.Pick(world.Members);
        if (!await victim.CallAsync(ChangeValueAsync, World.RecoveryLimit))
            return;
        using IDisposable fault =
            nemesis.Begin(Effects.Outage | Effects.FailingDisk | Effects.Divergence, $"{victim.Name} has a wrong value");
        bool isReported = false;
        await World.UntilAsync("the replica is outvoted", async () =>
        {
            await Administrator.CommandAsync(nemesis, "verifies its replicas",
                async (db, _) => isReported |= !(await db.Admin.VerifyAsync()).IsIntact);
            return await victim.CallAsync(FindWrongValueAsync);
        });

        // A replica that is being moved or split is out of sight, too.
        if (!isReported)
            return;
        if (dice.OneIn(2))
            victim.CutPower().Dispose();
        await world.UntilHealthyAsync();
        foreach (Machine machine in world.Members)
        {
            if (await machine.CallAsync(FindWrongValueAsync) is { } found)
                Report.Fail($"After the repair of {victim.Name}, the cluster counts as healthy, but on {machine.Name} {found}.");
        }
    }

    /// <summary>Corrupts a small file that a node also has in memory. A scrub must write it again, so that the node can restart.</summary>
    public static async Task CorruptSmallFileAsync(Nemesis nemesis)
    {
        Machine machine = nemesis.Dice.Pick(nemesis.World.Members);
        if (machine.Disk.CorruptEnd("/node", "/keys", "/disks", "/disk", "/formation", "/meta") is not { } path)
            return;
        using IDisposable fault = nemesis.Begin(Effects.Corruption, $"A bit flips in {path} of {machine.Name}");
        await Administrator.CommandAsync(nemesis, machine, "scrubs its files",
            static (db, _) => db.Node.Repair.Scrubber.RunPassAsync(bytesPerSecond: null, CancellationToken.None));
        await World.UntilAsync($"{machine.Name} has written {path} again", () => Task.FromResult(machine.Disk.FindCorruptFile(path)));
        await Leftovers.StopAsync(machine, nemesis.Dice);
        machine.Start();
        await nemesis.World.UntilHealthyAsync();
    }

    private static async Task<bool> ChangeValueAsync(NodeProcess node)
    {
        if (Read(node) is not ({ Status: { IsLeader: false, Members.Count: >= 3 } } replica, byte[] key, byte[] value))
            return false;
        value[^1] ^= 1;
        try
        {
            await replica.Engine.PutAsync(key, value);
            await replica.Engine.FlushAsync();
            return true;
        }
        catch (ObjectDisposedException)
        {
            // The replica is being moved or split, and its copy may have the value.
            return true;
        }
    }

    private static Task<string?> FindWrongValueAsync(NodeProcess node) => Task.FromResult(
        Read(node) is (ShardReplica replica, _, byte[] value) && value[^1] != Value[^1]
            ? $"shard {replica.Shard} has the wrong value" : null);

    // Returns the newest version of the key in a replica that runs.
    private static (ShardReplica Replica, byte[] Key, byte[] Value)? Read(NodeProcess node)
    {
        (ShardReplica, byte[], byte[])? found = null;
        foreach (ShardReplica replica in node.Db?.Node.Replicas.Where(static each => each.Fault is null) ?? [])
        {
            replica.TryReadEngine((engine, shape) =>
            {
                using Storage.IStorageIterator versions =
                    engine.Scan(MvccKey.PrefixRange(KeySpace.Version, System.Text.Encoding.UTF8.GetBytes(Key)));
                if (versions.MoveNext() && !shape.HidesEngineKey(versions.Key))
                    found = (replica, versions.Key.ToArray(), versions.Value.ToArray());
            });
        }

        return found;
    }
}
