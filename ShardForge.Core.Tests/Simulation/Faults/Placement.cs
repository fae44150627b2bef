namespace ShardForge.Tests.Simulation;

/// <summary>Rules that move replicas and leaders by the nodes' labels, which no client may notice.</summary>
internal static class Placement
{
    /// <summary>Returns the labels of one start. A node mostly keeps them.</summary>
    public static Dictionary<string, string> DrawLabels(Host host, Dice dice) => new(StringComparer.Ordinal)
    {
        ["zone"] = $"z{(dice.OneIn(8) ? dice.Below(3) : host.Index % 3)}",
        ["rack"] = $"r{host.Index}",
    };

    public static async Task StrikeAsync(Nemesis nemesis)
    {
        (World world, Dice dice) = (nemesis.World, nemesis.Dice);
        Machine chosen = dice.Pick(world.Members);
        (string name, string value) = dice.Pick(
            ("leader.preference", $"zone=z{dice.Below(3)},rack=r{chosen.Host.Index}"),
            ("replica.forbid", $"rack=r{chosen.Host.Index}"),
            ("replica.require", string.Join(',', dice.Some(world.Members, 3).Select(static each => $"rack=r{each.Host.Index}"))),
            ("node.drained", chosen.Name));
        await Administrator.CommandAsync(nemesis, $"sets {name} to {value}", async (db, _) =>
        {
            await db.Admin.SetSettingAsync(name, value, dryRun: true);
            await db.Admin.SetSettingAsync(name, value);
        });
        await Task.Delay(dice.Milliseconds(200, 4_000));

        // A rule could keep a later removal from ending.
        bool isReset = false;
        await nemesis.QuietlyAsync(() => World.UntilAsync($"{name} is reset", async () =>
        {
            await Administrator.CommandAsync(
                nemesis, $"resets {name}", async (db, _) => isReset = await db.Settings.ResetAsync(name) is not null);
            return isReset ? null : "no node has taken the command";
        }));
    }
}
