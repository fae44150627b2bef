using ShardForge.Network;

namespace ShardForge.Tests.Simulation;

/// <summary>Faults of links and of single connections.</summary>
internal static class NetworkFaults
{
    // The services that do not rely on the order of a link's messages.
    private static readonly PeerService[] s_unordered =
        [.. Enum.GetValues<PeerService>().Except([PeerService.None, PeerService.Raft, PeerService.Snapshot])];

    public static async Task CutAsync(Nemesis nemesis)
    {
        (string links, Func<Host, Host, bool> covers) = await ChooseLinksAsync(nemesis);
        await ApplyAsync(nemesis, $"Nothing gets through {links}", new(covers));
    }

    public static async Task SlowAsync(Nemesis nemesis)
    {
        (string links, Func<Host, Host, bool> covers) = await ChooseLinksAsync(nemesis);
        (TimeSpan delay, int oneIn) = (nemesis.Dice.AnyScale(5, 1_500), nemesis.Dice.Pick(1, 1, 20));
        await ApplyAsync(nemesis, $"One packet in {oneIn} takes up to {delay.TotalMilliseconds:0} ms {links}", new(covers, delay, oneIn));
    }

    /// <summary>Resets some connections of a machine, or holds their bytes up while new connections work.</summary>
    public static async Task BreakConnectionsAsync(Nemesis nemesis)
    {
        Machine machine = await nemesis.AimAsync();
        SimulatedConnection[] ends = nemesis.Dice.Some(
            nemesis.World.Network.Open.Where(end => end.Process.Host == machine.Host || end.Peer.Process.Host == machine.Host),
            nemesis.Dice.Between(1, 8));
        TimeSpan held = nemesis.Dice.OneIn(3) ? TimeSpan.Zero : nemesis.Dice.AnyScale(50, 10_000);
        bool resets = held == TimeSpan.Zero || nemesis.Dice.OneIn(3);
        using IDisposable fault = nemesis.Begin(Effects.Outage,
            $"Connections are held up for {held.TotalMilliseconds:0} ms{(resets ? " and reset" : "")}: "
            + string.Join(", ", ends.Select(static end => $"{end.Peer.Process.Name} to {end.Process.Name}")));
        foreach (SimulatedConnection end in ends)
        {
            end.HeldUntil = Scheduler.Now + held;

            // Only the sender hears of the reset, so the receiver still gets what was on its way.
            if (resets)
                Scheduler.Post(Scheduler.Director, nemesis.Dice.Milliseconds(0, 20), end.Peer.Reset);
        }

        await Task.Delay(held);
    }

    /// <summary>Delays single requests, as a third node does that relays them (R115), or a thread pool with a long queue.</summary>
    public static async Task DetourAsync(Nemesis nemesis)
    {
        Dice dice = nemesis.Dice.Split();
        PeerService[] services = dice.OneIn(3) ? [PeerService.Shard] : dice.Some(s_unordered, dice.Between(4, s_unordered.Length));
        (int oneIn, int longest) = dice.Pick((6, 3_000), (3, 300));
        using IDisposable fault =
            nemesis.Begin(Effects.Outage, $"One request in {oneIn} takes up to {longest} ms: {string.Join(", ", services)}");
        Func<PeerService, TimeSpan> detour =
            service => services.Contains(service) && dice.OneIn(oneIn) ? dice.AnyScale(2, longest) : TimeSpan.Zero;
        Knobs.Detours.Add(detour);
        await (dice.OneIn(3) ? nemesis.LastAsync() : nemesis.BrieflyAsync());
        Knobs.Detours.Remove(detour);
    }

    /// <summary>Fails single requests, before or after their work, as full queues and handlers without memory do.</summary>
    public static async Task FailRequestsAsync(Nemesis nemesis)
    {
        Dice dice = nemesis.Dice.Split();
        (PeerService[] services, int oneIn) = (dice.Some(s_unordered, dice.Between(4, s_unordered.Length)), dice.Pick(3, 8));
        using IDisposable fault = nemesis.Begin(Effects.Outage, $"One request in {oneIn} fails: {string.Join(", ", services)}");
        Func<PeerService, bool> fails = service => services.Contains(service) && dice.OneIn(oneIn);
        Knobs.Failures.Add(fails);
        await nemesis.BrieflyAsync();
        Knobs.Failures.Remove(fails);
    }

    private static async Task ApplyAsync(Nemesis nemesis, string what, LinkFault links)
    {
        using IDisposable fault = nemesis.Begin(Effects.Outage, what);
        nemesis.World.Network.Faults.Add(links);
        await nemesis.LastAsync();
        nemesis.World.Network.Faults.Remove(links);
    }

    private static async Task<(string, Func<Host, Host, bool>)> ChooseLinksAsync(Nemesis nemesis)
    {
        Machine victim = await nemesis.AimAsync(), other = nemesis.Dice.Pick(nemesis.World.Serving);
        (Host one, Host two) = (victim.Host, other.Host);
        return nemesis.Dice.Below(7) switch
        {
            0 => ($"from {victim.Name}", (from, _) => from == one),
            1 => ($"to {victim.Name}", (_, to) => to == one),
            2 when one != two => ($"from {victim.Name} to {other.Name}", (from, to) => from == one && to == two),
            3 when one != two => ($"between {victim.Name} and {other.Name}", (from, to) => IsInPair(from) && IsInPair(to)),
            4 => ($"between {victim.Name} with {other.Name} and the others", (from, to) => IsInPair(from) != IsInPair(to)),
            _ => ($"between {victim.Name} and the others", (from, to) => from == one || to == one),
        };

        bool IsInPair(Host host) => host == one || host == two;
    }
}
