using ShardForge.Storage;
using ShardForge.Storage.Lsm;

namespace ShardForge.Tests.Simulation;

/// <summary>Corrupts a copy of a closed engine. No read may then return a wrong answer, and a repair must give a sound engine.</summary>
internal static class EngineCorruption
{
    private const string Directory = EngineSetup.Directory, Repaired = "/repaired";

    public static async Task CheckAsync(EngineSetup setup, List<(string Key, string Value)> entries, bool isCompacted, Dice dice)
    {
        SimulatedDisk copy = setup.Disk.Copy();
        string? path = dice.OneIn(8) ? null : copy.Damage(Directory);
        Report.Detail($"corrupts {path ?? "nothing"} in a copy");
        bool isFound = true;

        // A repair needs enough of the marker to tell the kind of engine.
        if (setup.IsLsm && copy.Files.FileExists($"{Directory}/{EngineMarker.FileName}")
            && EngineMarker.HasLengthOf(copy.Files, Directory, LsmEngine.ExpiringEngineName) == setup.Expires)
        {
            isFound = !(await StorageEngines.VerifyAsync(setup.ContextOf(Directory, copy))).IsIntact;
            if (isFound && path is null)
                Report.Fail("The files of an engine that was closed count as corrupt.");
            StorageRepair repair = await StorageEngines.RepairAsync(setup.ContextOf(Directory, copy), Repaired);
            if (await StorageEngines.VerifyAsync(setup.ContextOf(Repaired, copy)) is { IsIntact: false } left)
                Report.Fail($"The repair of {path} leaves corruption: {string.Join(' ', left.Damage)}");
            if (!await HasEntriesAsync(Repaired) && repair.Damage.Count == 0 && !MayLookTorn())
                Report.Fail($"The repair of {path} changes the data, and reports nothing.");

            // Without the manifest, an ingested file counts as older than all others, which matters until they are compacted.
            bool hasAllData = Path.GetExtension(path) is not (".sst" or ".log") && (repair.ManifestWasIntact || isCompacted);
            if (hasAllData && entries.Except(await ReadAsync(Repaired)).Any())
                Report.Fail($"The repair of {path} loses entries of files that are intact.");
        }

        try
        {
            if (!await HasEntriesAsync(Directory) && !MayLookTorn())
                Report.Fail($"After the corruption of {path}, the engine opens and has other data.");
        }
        catch (Exception error) when (error is CorruptionException or ConfigurationException && path is not null && isFound)
        {
            Report.Count("corrupt engines");
        }

        // Nobody can tell a log that has lost its last records from one whose end a power cut has torn.
        bool MayLookTorn() => path is not null && Path.GetFileName(path) is var name
            && (name.EndsWith(".log", StringComparison.Ordinal) || name == "redo");

        async Task<bool> HasEntriesAsync(string directory) => (await ReadAsync(directory)).SequenceEqual(entries);

        async Task<List<(string Key, string Value)>> ReadAsync(string directory)
        {
            await using IStorageEngine engine = await setup.OpenAsync(directory, copy);
            return EngineState.Read(engine, KeyRange.All);
        }
    }
}
