using System.Text.Json;
using ShardForge.Backup.Catalog;
using ShardForge.Backup.Runs;
using ShardForge.Backup.Sealing;

namespace ShardForge.Backup.Produce;

/// <summary>A backup while it is made: what it has so far, so that another call can go on with it.</summary>
/// <param name="Name">In its chain.</param>
/// <param name="Follows">The backup that it goes on from; null: it is a full one.</param>
/// <param name="Key">Null: in clear.</param>
/// <param name="Tables">What lies in the store.</param>
/// <param name="Coverage">Which keys those have.</param>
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

    /// <summary>Adds a table that lies in the store now.</summary>
    /// <param name="table">The table.</param>
    /// <param name="at">It is as of this moment.</param>
    public BackupDraft With(StoredTable table, Timestamp at) =>
        this with { Tables = [.. Tables, table], Coverage = Coverage.Through(table.Details.Last, at) };

    /// <summary>Describes it as a backup of a moment.</summary>
    /// <param name="options">What was asked for.</param>
    /// <param name="source">Of the cluster.</param>
    /// <param name="at">The moment.</param>
    /// <param name="isFinished">All keys are in it.</param>
    /// <param name="cancellationToken">Cancels the operation.</param>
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
