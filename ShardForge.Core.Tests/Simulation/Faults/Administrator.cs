namespace ShardForge.Tests.Simulation;

/// <summary>Commands that may be given at any time, and that no client may notice.</summary>
internal static class Administrator
{
    private const int ShardsMax = 10;

    public static Task TransferLeadershipAsync(Nemesis nemesis) => CommandAsync(nemesis, "transfers a leadership", (db, dice) =>
    {
        ShardGroupStatus shard = dice.Pick(db.GetStatus().Shards);
        return dice.OneIn(4) ? db.Node.TransferLeadershipAsync()
            : db.Admin.MoveLeaderAsync(shard.ShardId, dice.Pick(shard.Replicas).NodeId);
    });

    public static Task SplitAsync(Nemesis nemesis) => CommandAsync(nemesis, "splits a shard", static (db, dice) =>
        db.GetStatus().Shards is { Count: < ShardsMax } shards ? db.SplitShardAsync(dice.Pick(shards).ShardId) : Task.CompletedTask);

    public static Task CompactAsync(Nemesis nemesis) =>
        CommandAsync(nemesis, "compacts its replicas", static (db, _) => db.Admin.CompactAsync());

    /// <summary>Gives a command to some member, which may refuse it.</summary>
    public static Task CommandAsync(Nemesis nemesis, string what, Func<ShardForgeCluster, Dice, Task> command) =>
        CommandAsync(nemesis, nemesis.Dice.Pick(nemesis.World.Members), what, command);

    public static async Task CommandAsync(Nemesis nemesis, Machine machine, string what, Func<ShardForgeCluster, Dice, Task> command)
    {
        if (machine is not { Node.IsOpen: true, IsStranger: false })
            return;
        using IDisposable fault = nemesis.Begin(Effects.None, $"{machine.Name} {what}");
        await machine.CallAsync(async node =>
        {
            try
            {
                await command(node.Db!, nemesis.Dice);
            }
            catch (Exception error)
                when (error is ShardForgeException or InvalidOperationException or ArgumentException or OperationCanceledException)
            {
                Report.Detail($"refuses the command: {error.Message}");
            }

            return true;
        }, TimeSpan.FromSeconds(10));
    }
}
