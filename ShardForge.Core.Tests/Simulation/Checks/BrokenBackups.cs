using ShardForge.Backup;
using ShardForge.Tests.Backup;

namespace ShardForge.Tests.Simulation;

/// <summary>Corrupts or deletes one object in a copy of the backups. A restore must then be exact or fail, and a check must know.</summary>
internal static class BrokenBackups
{
    /// <param name="store">The store to copy.</param>
    /// <param name="data">What was backed up.</param>
    /// <param name="promised">A timestamp that the whole store restores.</param>
    /// <param name="dice">The source of all choices.</param>
    public static async Task CheckAsync(IObjectStore store, Valuables data, Timestamp promised, Dice dice)
    {
        MemoryStore copy = new();
        List<string> names = await store.ListAsync().Select(static each => each.Name).Order(StringComparer.Ordinal).ToListAsync();
        foreach (string name in names)
        {
            await using Stream content = await store.OpenReadAsync(name);
            await copy.PutAsync(name, content);
        }

        string broken = dice.Pick(names);
        bool isDeleted = dice.OneIn(3) || copy.Objects[broken].Length == 0;
        Report.Detail($"{(isDeleted ? "deletes" : "corrupts")} {broken} in a copy of the backups");
        if (isDeleted)
            await copy.DeleteAsync(broken);
        else if (dice.Below(copy.Objects[broken].Length) is var offset && dice.OneIn(3))
            copy.Objects[broken] = copy.Objects[broken][..offset];
        else
            copy.Objects[broken][offset] ^= (byte)(1 << dice.Below(8));

        bool isSound = false;
        await TryAsync(async () =>
            isSound = (await Backups.VerifyAsync(copy, Valuables.Chain, BackupCheck.Content, data.Encryption)).IsSound);
        bool restores = await TryAsync(() => data.RestoreAsync(copy, promised));
        if (isSound && !restores && !isDeleted)
            Report.Fail($"After the corruption of {broken}, the backups count as sound, but {promised} does not restore.");

        // Any other time is exact or refused, and pruning takes nothing that the newest backup needs.
        await TryAsync(() => data.RestoreAsync(copy, dice.Pick([.. Valuables.Moves])));
        await TryAsync(() =>
            Backups.PruneAsync(copy, Valuables.Chain, new() { KeepCount = 1, Force = true, Encryption = data.Encryption }));
        if (restores && !await TryAsync(() => data.RestoreAsync(copy, promised)) && isSound)
            Report.Fail($"After the loss of {broken}, pruning has taken the backup at {promised}.");
    }

    private static async Task<bool> TryAsync(Func<Task> work)
    {
        try
        {
            await work();
            return true;
        }
        catch (Exception error) when (error is CorruptionException or HistoryGoneException or ConfigurationException)
        {
            Report.Detail($"is refused: {error.Message}");
            return false;
        }
    }
}
