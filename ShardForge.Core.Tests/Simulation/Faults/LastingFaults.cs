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

    /// <summary>A node joins, and loses its power when it is about to get a replica.</summary>
    public static Task LoseTargetAsync(Nemesis nemesis) => Operator.AddAsync(nemesis, async target =>
    {
        Machine[] rest = [.. nemesis.World.Serving.Except([target])];
        for (int look = 0; look < 2_000 && !IsTarget(await ReadStateAsync(rest[0])); look++)
            await Task.Delay(5);
        using IDisposable fault = nemesis.Begin(Effects.Outage, $"The rest must serve while the new node {target.Name} is off");
        using (target.CutPower())
            await nemesis.UntilServingAsync(rest);

        bool IsTarget(ClusterState? state) =>
            state?.Groups.Any(each => each.Group.Change is { } step && !IsUpWithout([target])(step.Replica.NodeId)) == true;
    });

    /// <summary>Takes the majority of a shard away under load. The databases whose shards are whole must go on, with their DDL.</summary>
    public static async Task LoseShardAsync(Nemesis nemesis)
    {
        if (await ChooseLostAsync(nemesis) is not { } lost)
            return;
        using IDisposable fault = nemesis.Begin(Effects.Outage, $"The rest must serve while {NamesOf(lost)} are off");
        IDisposable[] down = Array.ConvertAll(lost, static machine => machine.CutPower());
        await nemesis.LastAsync();
        await UntilWholeAreServedAsync(nemesis, lost);
        await nemesis.World.UntilReadyAsync(nemesis.World.Serving.Except(lost));
        Array.ForEach(down, static machine => machine.Dispose());
    }

    /// <summary>Does the same for good. The operator may remove one of the lost nodes, and then restarts another.</summary>
    public static async Task LoseShardsForGoodAsync(Nemesis nemesis)
    {
        (World world, Dice dice) = (nemesis.World, nemesis.Dice);
        await world.UntilReadyAsync(world.Serving);
        await nemesis.BrieflyAsync();
        if (await ChooseLostAsync(nemesis) is not { } lost)
            return;
        using IDisposable fault = nemesis.Begin(Effects.Outage, $"{NamesOf(lost)} are lost for good");
        Report.Count("majorities lost for good");
        Array.ForEach(lost, static machine => machine.CutPower());
        await nemesis.LastAsync();
        await UntilWholeAreServedAsync(nemesis, lost);
        Machine[] living = [.. world.Members.Except(lost)];
        await world.UntilReadyAsync(world.Serving.Except(lost));
        if (dice.OneIn(2))
            await Administrator.CommandAsync(nemesis, living[0], $"removes {lost[0].Name}", (db, _) => db.RemoveNodeAsync(lost[0].Name));

        // A node with a replica of a lost shard serves after its restart, but cannot become ready (R161).
        Machine restarted = dice.Pick(living);
        ClusterState state = (await ReadStateAsync(restarted))!;
        bool canCatchUp = state.Shards.All(shard => HomeWorkload.IsWhole(state, shard.Group, IsUpWithout(lost))
            || shard.Group.Replicas.All(replica => IsUpWithout([restarted])(replica.NodeId)));
        await Operator.RestartAsync(nemesis, restarted, "beside the lost shard", static () => { });
        await nemesis.LastAsync();
        await UntilWholeAreServedAsync(nemesis, lost, restarted);
        await world.UntilReadyAsync(world.Serving.Except(lost).Where(each => canCatchUp || each != restarted));
    }

    /// <summary>Chooses up to four nodes without which a shard has no majority, but the metadata group and the catalog have.</summary>
    private static async Task<Machine[]?> ChooseLostAsync(Nemesis nemesis)
    {
        List<Machine> members = nemesis.World.Members;
        await nemesis.AimAsync();
        if (!nemesis.World.Plan.Workloads.Contains("homes")
            || await ReadStateAsync(members[0]) is not { } state
            || state.Groups.Any(static each => each.Group.Change is not null))
        {
            return null;
        }

        return Enumerable.Range(0, 50).Select(_ => nemesis.Dice.Some(members, nemesis.Dice.Between(2, Math.Max(2, members.Count / 2))))
            .FirstOrDefault(lost => HomeWorkload.IsWhole(state, state.MetadataGroup, IsUpWithout(lost))
                && state.Shards.Where(shard => !HomeWorkload.IsWhole(state, shard.Group, IsUpWithout(lost))).ToArray() is [_, ..] stopped
                && !stopped.Any(static shard => shard.Slots.Contains(Slot.OfCatalog)));
    }

    private static async Task UntilWholeAreServedAsync(Nemesis nemesis, Machine[] lost, params Machine[] first)
    {
        foreach (Machine machine in first.Concat(nemesis.Dice.Some(nemesis.World.Serving.Except(lost), 2)).Take(2))
        {
            await World.UntilAsync($"{machine.Name} serves the databases whose shards are whole", () => machine.CallAsync(
                node => node.Db is { } db ? HomeWorkload.ServeAsync(db, IsUpWithout(lost), machine.Name)
                    : Task.FromResult<string?>("it is closed"),
                World.RecoveryLimit, "it does not answer"));
        }
    }

    private static Task<ClusterState?> ReadStateAsync(Machine machine) =>
        machine.CallAsync(static node => Task.FromResult(node.Db?.Node.ClusterState));

    private static Func<string, bool> IsUpWithout(Machine[] lost) => node => !lost.Any(each => each.Name == node.Split('.')[0]);

    private static string NamesOf(Machine[] machines) => string.Join(" and ", machines.Select(static each => each.Name));

    public static async Task LoseLinkAsync(Nemesis nemesis)
    {
        Machine one = await nemesis.AimAsync(), other = nemesis.Dice.Pick(nemesis.World.Members.FindAll(each => each != one));
        (one, other, bool isMutual) = nemesis.Dice.Pick((one, other, true), (one, other, false), (other, one, false));
        using IDisposable fault = nemesis.Begin(Effects.Outage,
            $"All nodes must serve while nothing gets from {one.Name} to {other.Name}{(isMutual ? " or back" : "")}");
        using (Cut(nemesis, (from, to) => (from == one.Host && to == other.Host) || (isMutual && from == other.Host && to == one.Host)))
            await nemesis.UntilServingAsync(nemesis.World.Serving);
    }

    public static Undo Cut(Nemesis nemesis, Func<Host, Host, bool> covers)
    {
        LinkFault links = new(covers);
        nemesis.World.Network.Faults.Add(links);
        return new(() => nemesis.World.Network.Faults.Remove(links));
    }
}
