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
