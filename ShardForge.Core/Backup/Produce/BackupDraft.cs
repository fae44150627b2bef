using System.Text.Json;
using ShardForge.Backup.Catalog;
using ShardForge.Backup.Runs;
using ShardForge.Backup.Sealing;

namespace ShardForge.Backup.Produce;

/// <summary>The state of a backup in progress, from which another call can resume it.</summary>
/// <param name="Name">The backup's name within its chain.</param>
/// <param name="Follows">The base backup, or null for a full backup.</param>
/// <param name="Key">The data key, or null without encryption.</param>
/// <param name="Tables">The SSTables that have been uploaded.</param>
/// <param name="Coverage">The key ranges that those SSTables cover.</param>
internal sealed record BackupDraft(
    string Name, BackupManifest? Follows, BackupKey? Key, IReadOnlyList<StoredTable> Tables, Coverage Coverage)
{
    public static async Task<BackupDraft> BeginAsync(
        BackupOptions options, BackupManifest? follows, Timestamp at, CancellationToken cancellationToken)
    {
        BackupKey? key = options.Encryption is null
            ? null
            : await BackupKey.NewAsync(options.Encryption, cancellationToken).ConfigureAwait(false);
        string name = BackupCatalog.NameOf(at, follows is null, Guid.NewGuid());
        return new BackupDraft(name, follows, key, [], Coverage.Begin(options.Range, follows?.Timestamp));
    }

    /// <summary>Adds an uploaded SSTable, which was read at the timestamp <paramref name="at"/>.</summary>
    public BackupDraft With(StoredTable table, Timestamp at) =>
        this with { Tables = [.. Tables, table], Coverage = Coverage.Through(table.Details.Last, at) };

    /// <summary>
    /// Builds the manifest as of <paramref name="at"/>. Unless <paramref name="isFinished"/> is set, it includes the coverage for resuming.
    /// </summary>
    public async Task<BackupManifest> DescribeAsync(
        BackupOptions options, BackupSource source, Timestamp at, bool isFinished, CancellationToken cancellationToken)
    {
        ContentHash hash = new();
        foreach (StoredTable table in Tables)
            hash.Add(table.Details.ContentHash);
        BackupDetails details = new()
        {
            PartitionRule = source.PartitionRule,
            ShardCount = source.ShardCount,
            RangeStart = options.Range.Start.ToArray(),
            RangeEnd = options.Range.HasEnd ? options.Range.End.ToArray() : null,
            Tables = [.. Tables.Select(static table => table.Details)],
            ContentHash = hash.ToString(),
            Covered = isFinished ? null : Coverage.Parts,
        };
        return new BackupManifest
        {
            Chain = options.Chain,
            Name = Name,
            Cluster = source.Cluster,
            Timestamp = at.Value,
            After = Follows?.Timestamp,
            Follows = Follows?.Name,
            Keys = Tables.Sum(static table => table.Details.Rows),
            Bytes = Tables.Sum(static table => table.Details.Bytes),
            Objects = [.. Tables.Select(static table => table.Object)],
            Key = Key is null ? null : new ManifestKey(Key.KeyName, Key.Wrapped),
            Details = await BackupDetails.SealAsync(details, Key, $"{options.Chain}/{Name}", cancellationToken).ConfigureAwait(false),
        };
    }
}
