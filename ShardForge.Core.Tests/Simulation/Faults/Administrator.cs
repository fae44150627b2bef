using System.Data.Common;
using ShardForge.Admin;

namespace ShardForge.Tests.Simulation;

/// <summary>Commands that may be given at any time, and that no client may notice, except for a move.</summary>
internal static class Administrator
{
    private const int ShardsMax = 10;

    /// <summary>Whether a text asks for the command that a cluster needs after all its machines have lost power (R268).</summary>
    public static bool AsksForAdoption(string text) => text.Contains("shardforge adopt", StringComparison.Ordinal);

    public static Task TransferLeadershipAsync(Nemesis nemesis) => CommandAsync(nemesis, "transfers a leadership", (db, dice) =>
    {
        ShardGroupStatus shard = dice.Pick(db.GetStatus().Shards);
        return dice.OneIn(4) ? db.Node.TransferLeadershipAsync()
            : db.Admin.MoveLeaderAsync(shard.ShardId, dice.Pick(shard.Replicas).NodeId);
    });

    public static Task SplitAsync(Nemesis nemesis) => CommandAsync(nemesis, "splits a shard", (db, dice) =>
        db.GetStatus().Shards is var shards && shards.Count >= Math.Max(ShardsMax, nemesis.World.Plan.Shards + 3)
            ? Task.CompletedTask : dice.Below(6) switch
            {
                0 => db.SplitShardAsync(dice.Letters(4)),
                1 => db.SplitShardAsync(dice.Below(shards.Count + 2), firstSlot: dice.Below(Slot.Count)),
                2 or 3 => SplitHomeAsync(db, dice),
                _ => db.SplitShardAsync(dice.Pick(shards).ShardId),
            });

    public static Task CompactAsync(Nemesis nemesis) =>
        CommandAsync(nemesis, "compacts its replicas", static (db, _) => db.Admin.CompactAsync());

    public static Task FinishUpgradeAsync(Nemesis nemesis) =>
        CommandAsync(nemesis, "finishes the upgrade", static (db, _) => db.Admin.FinishUpgradeAsync());

    public static Task ChangeSettingAsync(Nemesis nemesis)
    {
        (string name, string value) = nemesis.Dice.Pick(
            ("replication.factor", nemesis.Dice.Pick("3", "5")), ("node.replace-after", nemesis.Dice.Pick("1s", "none")),
            ("shard.max-bytes", nemesis.Dice.Pick("128KiB", "none")),
            ("sql.auto-analyze", nemesis.Dice.Pick("on", "off")),
            ("move.bytes-per-second", nemesis.Dice.Pick("1MiB", "none")));
        return CommandAsync(nemesis, $"sets {name} to {value}", (db, _) => db.Settings.SetAsync(name, value));
    }

    /// <summary>Asks what a console asks. These calls read the state of parts that are changing.</summary>
    public static Task InspectAsync(Nemesis nemesis) => CommandAsync(nemesis, "inspects the cluster", static async (db, dice) =>
    {
        IClusterAdmin admin = db.Admin;
        Func<Task>[] calls =
        [
            () => admin.GetStatusAsync(), () => admin.GetLocksAsync(), () => admin.GetTransactionsAsync(), () => admin.GetTablesAsync(),
            () => admin.GetDatabasesAsync(), () => admin.GetSessionsAsync(), () => admin.GetEventsAsync(), () => admin.GetSettingsAsync(),
            () => admin.GetSettingHistoryAsync(), () => admin.GetBackupsAsync(), () => admin.PingAsync(commits: dice.OneIn(2)),
            () => RecordAsync(admin, dice.Letters(8)), () => admin.RemoveNodeAsync(db.NodeId, dryRun: true),
            () => admin.DrainNodeAsync(db.NodeId, dryRun: true), () => admin.FinishUpgradeAsync(dryRun: true),
            () => admin.GetTasksAsync(),
        ];
        foreach (Func<Task> call in dice.Some(calls, 6))
            await call();
    });

    private static async Task RecordAsync(IClusterAdmin admin, string action)
    {
        await admin.RecordActionAsync(action);
        ClusterListing<ClusterEvent> events = await admin.GetEventsAsync(int.MaxValue);
        bool mayBeGone = events.Warnings.Count > 0 || LimitKnobs.Drawn.Contains("EventHistory.", StringComparison.Ordinal);
        if (events.Items.Count(each => each.Text == action) is var count && count != 1 && !(count == 0 && mayBeGone))
            Report.Fail($"An action that was just recorded is {count} times in the history of events.");
    }

    /// <summary>Finds what is wrong now, before a later write or schema change covers it up.</summary>
    public static Task CheckAsync(Nemesis nemesis) => CommandAsync(nemesis, "checks tables or replicas",
        static (db, dice) => dice.OneIn(2) ? CheckTablesAsync(db) : db.Admin.VerifyAsync());

    public static async Task CheckTablesAsync(ShardForgeCluster db)
    {
        // A script's trigger can cancel a cascade, as in PostgreSQL, and a backup may have that script's database.
        foreach (ConsistencyProblem problem in (await db.Admin.CheckAsync()).Problems.Where(static each =>
            !each.Table.StartsWith("script", StringComparison.Ordinal) || !each.Name.EndsWith("_fkey", StringComparison.Ordinal)))
        {
            Report.Fail($"Table {problem.Table}, {problem.Name}: {problem.Description} ({string.Join("; ", problem.Examples)})");
        }
    }

    /// <summary>Rewrites every table and moves every sequence, which puts schema changes beside any workload (R47, R48, R122).</summary>
    public static async Task MoveDatabaseAsync(Nemesis nemesis)
    {
        Machine machine = nemesis.Dice.Pick(nemesis.World.Members);
        if (machine is not { Node.IsOpen: true, IsStranger: false })
            return;
        string statement = $"alter database shardforge colocation {nemesis.World.Colocates = !nemesis.World.Colocates}";
        using IDisposable fault = nemesis.Begin(Effects.Rewrite, $"{machine.Name} runs {statement}");
        await machine.CallAsync(async node =>
        {
            Client client = new(nemesis.World, node, "Move", nemesis.Dice.Split()) { UsesWire = false };
            await client.SqlAsync("moves the database", CallKind.Writes, sql => sql.QueryAsync(statement));
            await client.CloseSessionAsync();
            return true;
        }, World.RecoveryLimit);
    }

    // A home is so narrow that a cut at any slot would hardly ever go through it.
    private static async Task SplitHomeAsync(ShardForgeCluster db, Dice dice)
    {
        SlotSpan home = dice.Pick(await db.Admin.GetDatabasesAsync()).Home;
        int at = dice.Between(home.First, home.Last);
        await db.SplitShardAsync(db.GetStatus().Shards.First(shard => shard.LastSlot >= at).ShardId, at);
    }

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
            catch (Exception error) when (error
                is ShardForgeException or DbException or InvalidOperationException or ArgumentException or OperationCanceledException
                || (error is IOException && ErrorJudge.HasDiskFault))
            {
                Report.Detail($"refuses the command: {error.Message}");
            }

            return true;
        }, TimeSpan.FromSeconds(10));
    }
}
