using ShardForge.Metadata;

namespace ShardForge.Tests.Simulation;

/// <summary>Faults that the cluster must outlive. A stall that ends when the missing node returns would pass under any other.</summary>
internal static class LastingFaults
{
    public static async Task LoseNodeAsync(Nemesis nemesis)
    {
        Machine lost = await nemesis.AimAsync();
        bool isCutOff = nemesis.Dice.OneIn(2);
        using IDisposable fault = nemesis.Begin(Effects.Outage, $"The rest must serve while {lost.Name} is {(isCutOff ? "cut " : "")}off");
        using (isCutOff ? Cut(nemesis, (from, to) => from == lost.Host || to == lost.Host) : lost.CutPower())
            await nemesis.UntilServingAsync([.. nemesis.World.Serving.Except([lost])]);
    }

    /// <summary>Takes the majority of a shard away under load. The databases whose shards are whole must go on, with their DDL.</summary>
    public static async Task LoseShardAsync(Nemesis nemesis)
    {
        World world = nemesis.World;
        await nemesis.AimAsync();
        if (await world.Members[0].CallAsync(static node => Task.FromResult(node.Db?.Node.ClusterState)) is not
            { FeatureLevel: >= FeatureLevels.HomeEpochs } state)
            return;
        Machine[][] pairs =
            [.. world.Members.SelectMany((one, at) => world.Members.Skip(at + 1).Select(other => new[] { one, other })).Where(IsContained)];
        if (pairs.Length == 0)
            return;
        Machine[] lost = nemesis.Dice.Pick(pairs);
        using IDisposable fault = nemesis.Begin(Effects.Outage, $"The rest must serve while {lost[0].Name} and {lost[1].Name} are off");
        using IDisposable first = lost[0].CutPower(), second = lost[1].CutPower();
        await nemesis.LastAsync();
        foreach (Machine machine in nemesis.Dice.Some(world.Serving.Except(lost), 2))
        {
            await World.UntilAsync($"{machine.Name} serves the databases whose shards are whole", () => machine.CallAsync(
                node => node.Db is { } db ? HomeWorkload.ServeAsync(db, IsUpWithout(lost), machine.Name)
                    : Task.FromResult<string?>("it is closed"),
                World.RecoveryLimit, "it does not answer"));
        }

        await world.UntilReadyAsync(world.Serving.Except(lost));

        bool IsContained(Machine[] pair) => state.Groups.All(static each => each.Group.Change is null)
            && HomeWorkload.IsWhole(state, state.MetadataGroup, IsUpWithout(pair))
            && state.Shards.Where(shard => !HomeWorkload.IsWhole(state, shard.Group, IsUpWithout(pair))).ToArray() is [_, ..] stopped
            && !stopped.Any(static shard => shard.Slots.Contains(Slot.OfCatalog));

        static Func<string, bool> IsUpWithout(Machine[] pair) => node => !pair.Any(each => each.Name == node.Split('.')[0]);
    }

    public static async Task LoseLinkAsync(Nemesis nemesis)
    {
        Machine one = await nemesis.AimAsync(), other = nemesis.Dice.Pick(nemesis.World.Members.FindAll(each => each != one));
        (one, other, bool isMutual) = nemesis.Dice.Pick((one, other, true), (one, other, false), (other, one, false));
        using IDisposable fault = nemesis.Begin(Effects.Outage,
            $"All nodes must serve while nothing gets from {one.Name} to {other.Name}{(isMutual ? " or back" : "")}");
        using (Cut(nemesis, (from, to) => (from == one.Host && to == other.Host) || (isMutual && from == other.Host && to == one.Host)))
            await nemesis.UntilServingAsync(nemesis.World.Serving);
    }

    private static Undo Cut(Nemesis nemesis, Func<Host, Host, bool> covers)
    {
        LinkFault links = new(covers);
        nemesis.World.Network.Faults.Add(links);
        return new(() => nemesis.World.Network.Faults.Remove(links));
    }
}
