namespace ShardForge.Tests.Simulation;

/// <summary>All copies of a service get SIGTERM under load, as from <c>docker compose down</c>, and are started again.</summary>
/// <remarks>
/// Each finishes its job, writes a last row, and disposes of its node. No copy may need its grace period, although its peers are gone.
/// </remarks>
internal static class Shutdown
{
    public static async Task StrikeAsync(Nemesis nemesis)
    {
        (World world, Dice dice, Outcomes rows) = (nemesis.World, nemesis.Dice, new("last row"));
        await nemesis.UntilDoneAsync(world.Members[0], "creates the table of last rows",
            static (_, sql) => sql.QueryAsync("create table if not exists last_rows (id int)"));
        await nemesis.AimAsync();
        using IDisposable fault = nemesis.Begin(Effects.Outage, "All nodes get SIGTERM");
        IDisposable[] down = Array.ConvertAll(world.Serving, static machine => machine.KeepDown());
        await Task.WhenAll(world.Serving.Select(StopAsync));
        await nemesis.LastAsync();
        Array.ForEach(down, static machine => machine.Dispose());
        await nemesis.UntilServingAsync(world.Serving);
        await nemesis.UntilDoneAsync(dice.Pick(world.Serving), "reads the last rows",
            async (_, sql) => rows.Check((await sql.QueryAsync("select id from last_rows")).Select(static row => row[0])));

        async Task StopAsync(Machine machine)
        {
            await Task.Delay(dice.OneIn(3) ? dice.AnyScale(1, 3_000) : TimeSpan.Zero);
            await machine.CallAsync(async node =>
            {
                if (!node.IsOpen)
                    return false;
                Client client = new(world, node, "Stop", dice.Split()) { UsesWire = false };
                int id = rows.Add();
                rows[id] = await client.SqlAsync(
                    $"inserts the last row {id}", CallKind.Writes, sql => sql.QueryAsync($"insert into last_rows values ({id})"));
                await client.CloseSessionAsync();
                return true;
            }, World.RecoveryLimit);
            NodeProcess? stopping = machine.Node;
            await machine.StopAsync();
            if (stopping is { Process.HasStopped: false })
                Report.Fail($"{stopping.Process.Name} does not stop within its grace period, while all other nodes stop too.");
        }
    }
}
