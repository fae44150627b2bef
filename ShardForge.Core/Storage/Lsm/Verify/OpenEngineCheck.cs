using ShardForge.Storage.Lsm.Manifest;
using ShardForge.Storage.Lsm.Reads;

namespace ShardForge.Storage.Lsm.Verify;

/// <summary>Scrubs an open engine: verifies the marker, CURRENT, the manifest and every SSTable, without using the block cache.</summary>
/// <remarks>
/// A scrub may take an hour, so it keeps only one SSTable alive at a time. SSTables that are written meanwhile wait for the next scrub.
/// </remarks>
internal static class OpenEngineCheck
{
    /// <exception cref="CorruptionException">A file is corrupt.</exception>
    public static void Run(LsmEnvironment environment, LsmContents contents, Action<long> progress, CancellationToken cancellationToken)
    {
        EngineMarker.Check(environment.FileSystem, environment.Files.Directory, environment.MarkerName, LsmEngine.FormatVersion);
        contents.Versions.CheckManifest();
        TableFile[] tables = [.. contents.Versions.Current.Levels.SelectMany(static level => level)];
        foreach (TableFile listed in tables)
        {
            if (TryHold(contents, listed.Number) is not { } table)
                continue;
            try
            {
                List<StorageDamage> damage = [];
                string path = environment.Files.TablePath(table.Number);
                new TableCheck(environment.FileSystem, path, table.Number, table.Summary, damage, cancellationToken) { Progress = progress }
                    .Run(sink: null);
                if (damage is [var first, ..])
                    throw new CorruptionException(path, first.Offset, first.Reason.Replace(Heading(first), "", StringComparison.Ordinal));
            }
            finally
            {
                table.Release();
            }
        }
    }

    // A reason may be the whole message of another CorruptionException, which begins with the same words.
    private static string Heading(StorageDamage damage) => new CorruptionException(damage.Path, damage.Offset, "").Message;

    // Returns null if a compaction has removed the SSTable meanwhile.
    private static TableFile? TryHold(LsmContents contents, ulong number)
    {
        using ReadState state = contents.AcquireState();
        TableFile? table = state.Version.Levels.SelectMany(static level => level).FirstOrDefault(each => each.Number == number);
        table?.AddReference();
        return table;
    }
}
