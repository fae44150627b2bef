using ShardForge.Admin;
using ShardForge.Backup;

namespace ShardForge.Tests.Simulation;

/// <summary>The cluster makes backups and runs the archive by its settings. It must go on after any fault, and they must restore.</summary>
internal sealed class ScheduleWorkload(Dice dice) : Workload
{
    private readonly Valuables _data = new(dice.Split(), mayEncrypt: false);

    public override IEnumerable<Func<Client, Task>> Roles => [_data.MoveAsync];

    public override async Task PrepareAsync(ShardForgeCluster db, ISqlSession sql)
    {
        await _data.PrepareAsync(db, sql);
        (string, string)[] settings =
        [
            ("chain", Valuables.Chain), ("interval", dice.Pick("2s", "8s")), ("full-interval", dice.Pick("10s", "1d")),
            ("retention", dice.Pick("none", "20s")), ("archive", dice.Pick("on", "on", "off")), ("store", Valuables.Chain),
        ];
        foreach ((string name, string value) in settings)
            await db.Settings.SetAsync($"backup.{name}", value);
    }

    public override async Task CheckAsync(ShardForgeCluster db, ISqlSession sql)
    {
        (IObjectStore store, Timestamp lastMove) = (Valuables.StoreOf(db), Valuables.Moves.Max());
        List<BackupInfo> listed = [];
        await World.UntilAsync("a scheduled backup has the last write", async () =>
        {
            listed = await Backups.ListAsync(store, Valuables.Chain).ToListAsync();
            return listed is [.., { } last] && last.Timestamp >= lastMove ? null
                : string.Join(' ', (await db.Admin.GetBackupsAsync()).Problems);
        });
        await db.Settings.SetAsync("backup.interval", "1d");
        await _data.RestoreAsync(store, listed[^1].Timestamp);

        // The overview has milliseconds, so the ends of its ranges are left out. Pruned files stay for a day, but are not listed.
        await db.Settings.SetAsync("backup.retention", "none");
        BackupOverview overview = await db.Admin.GetBackupsAsync();
        foreach (Timestamp move in dice.Some(
            Valuables.Moves.Where(move => overview.Restorable.Any(range => range.From < move.Time && move.Time < range.Until)), 1))
        {
            await _data.RestoreAsync(store, move);
            Report.Count("restores to a time");
        }
    }
}
