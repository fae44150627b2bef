using ShardForge.Backup.Catalog;
using ShardForge.Backup.Restore;
using ShardForge.Backup.Runs;
using ShardForge.Backup.Sealing;
using ShardForge.Common;
using ShardForge.Storage;

namespace ShardForge.Backup.Verify;

/// <summary>Restores a chain's newest state into a temporary storage engine, and compares the result with the manifests.</summary>
/// <remarks>
/// The engine's files are in the temporary directory and are deleted afterwards. They need as much space as a single-node cluster.
/// They are encrypted with a key that stays in memory.
/// </remarks>
internal static class TrialRestore
{
    private const int BatchRows = 1_000;

    public static async Task RunAsync(
        PlanReader reader, BackupEncryption? encryption, List<string> problems, CancellationToken cancellationToken)
    {
        RestorePlan plan = reader.Plan;
        string folder = Directory.CreateTempSubdirectory("shardforge-verify-").FullName;
        try
        {
            IFileSystem files = SealedFileSystem.Temporary(PhysicalFileSystem.Instance);
            StorageEngineContext context = new() { Directory = folder, FileSystem = files, WriteAheadLog = false };
            IStorageEngine engine = await StorageEngines.Lsm().OpenAsync(context, cancellationToken).ConfigureAwait(false);
            await using (engine.ConfigureAwait(false))
            {
                Dictionary<string, ContentHash> hashes = plan.Backups.ToDictionary(
                    static backup => backup.Name, static _ => new ContentHash(), StringComparer.Ordinal);
                ContentHash ofArchive = new();
                IReadOnlyList<PlanTable> tables = reader.Tables;
                int next = 0;
                await foreach (FetchedTable table in reader.FetchAsync(tables, cancellationToken).ConfigureAwait(false))
                    await ApplyAsync(
                        engine, reader.RowsOf(table), tables[next++].Backup is { } backup ? hashes[backup.Name] : ofArchive,
                        cancellationToken).ConfigureAwait(false);
                foreach (BackupManifest backup in plan.Backups)
                    await CompareAsync(backup, encryption, hashes[backup.Name], problems, cancellationToken).ConfigureAwait(false);
                if (reader.HasEachKeyOnce)
                    Count(engine, plan.Backups[0], problems);
            }
        }
        finally
        {
            Directory.Delete(folder, recursive: true);
        }
    }

    private static async Task ApplyAsync(
        IStorageEngine engine, IEnumerable<VersionRow> rows, ContentHash hash, CancellationToken cancellationToken)
    {
        StorageBatch batch = new();
        foreach (VersionRow row in rows)
        {
            hash.Add(row.Key, row.Value.Span, row.Version.Expiry);
            if (row.Version.IsDeleted)
                batch.Delete(row.Key);
            else
                batch.Put(row.Key, row.Value.Span);
            if (batch.Count < BatchRows)
                continue;
            await engine.WriteAsync(batch, StorageDurability.Buffered, cancellationToken).ConfigureAwait(false);
            batch.Clear();
        }

        if (batch.Count > 0)
            await engine.WriteAsync(batch, StorageDurability.Buffered, cancellationToken).ConfigureAwait(false);
    }

    private static async Task CompareAsync(
        BackupManifest backup, BackupEncryption? encryption, ContentHash hash, List<string> problems, CancellationToken cancellationToken)
    {
        BackupDetails details = await OpenAsync(backup, encryption, cancellationToken).ConfigureAwait(false);
        if (details.ContentHash != hash.ToString())
            problems.Add(
                $"{backup.Chain}/{backup.Name}: the content that was restored has the hash {hash}, and what was saved had "
                + $"{details.ContentHash}.");
    }

    private static void Count(IStorageEngine engine, BackupManifest full, List<string> problems)
    {
        long there = 0;
        using (IStorageIterator entries = engine.Scan(KeyRange.All))
        {
            while (entries.MoveNext())
                there++;
        }

        if (there != full.Keys)
            problems.Add($"{full.Chain}/{full.Name}: {there:N0} keys were restored of {full.Keys:N0}.");
    }

    private static async ValueTask<BackupDetails> OpenAsync(
        BackupManifest backup, BackupEncryption? encryption, CancellationToken cancellationToken)
    {
        BackupKey? key = await BackupKey.OfAsync(encryption, backup.Name, backup.Key, cancellationToken).ConfigureAwait(false);
        return await BackupDetails.OpenAsync(backup, key, cancellationToken).ConfigureAwait(false);
    }
}
