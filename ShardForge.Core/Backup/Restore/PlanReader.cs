using System.Runtime.CompilerServices;
using ShardForge.Backup.Catalog;
using ShardForge.Backup.Runs;
using ShardForge.Backup.Sealing;

namespace ShardForge.Backup.Restore;

/// <summary>Finds and reads what a plan needs, table after table in the order in which they have to be applied.</summary>
/// <param name="catalog">Of the store.</param>
/// <param name="chain">The chain.</param>
/// <param name="plan">Of that chain.</param>
/// <param name="range">What is wanted: tables without a key of it are left out.</param>
/// <param name="encryption">For what is encrypted.</param>
internal sealed class PlanReader(BackupCatalog catalog, string chain, RestorePlan plan, KeyRange range, BackupEncryption? encryption)
{
    private const int RequestsMax = 16;

    /// <summary>Its tables, those of backups first. Reads what describes them, and finds before anything is restored what cannot be: a
    /// wrong passphrase, an object that is missing.</summary>
    /// <exception cref="ConfigurationException">A part is encrypted with another key.</exception>
    /// <exception cref="CorruptionException">An object is missing or has another length, or what describes it is damaged.</exception>
    public async Task<IReadOnlyList<PlanTable>> FindTablesAsync(CancellationToken cancellationToken)
    {
        ChainContent content = await catalog.LookAsync(chain, cancellationToken).ConfigureAwait(false);
        List<PlanTable> tables = [];
        foreach (BackupManifest backup in plan.Backups)
        {
            BackupKey? key = await BackupKey.OfAsync(encryption, backup.Name, backup.Key, cancellationToken).ConfigureAwait(false);
            BackupDetails details = await BackupDetails.OpenAsync(backup, key, cancellationToken).ConfigureAwait(false);
            foreach ((ManifestObject part, TableDetails table) in backup.Objects.Zip(details.Tables))
            {
                if (range == KeyRange.All || BackupRanges.MayHave(range, table.First, table.Last))
                    tables.Add(new PlanTable($"{chain}/{backup.Name}", part, key) { Backup = backup, Details = table });
            }

            Check(tables, backup.Name, content);
        }

        foreach (ArchiveSpan[] some in plan.Spans.Chunk(RequestsMax))
        {
            ArchiveSegment[] segments = await Task.WhenAll(
                some.Select(span => catalog.ReadSegmentAsync(chain, span, cancellationToken))).ConfigureAwait(false);
            foreach ((ArchiveSpan span, ArchiveSegment segment) in some.Zip(segments))
            {
                BackupKey? key = await BackupKey.OfAsync(encryption, span.Name, segment.Key, cancellationToken).ConfigureAwait(false);
                tables.AddRange(segment.Objects.Select(
                    part => new PlanTable($"{chain}/{BackupCatalog.ArchiveFolder}", part, key) { HasOnlyKeys = segment.HasOnlyKeys }));
            }
        }

        Check(tables, BackupCatalog.ArchiveFolder, content);
        return tables;
    }

    /// <summary>Brings tables into memory, one after the other: the next one while the one before is used.</summary>
    /// <param name="tables">As of <see cref="FindTablesAsync"/>.</param>
    /// <param name="cancellationToken">Ends it.</param>
    /// <returns>Each lives until the next one is asked for.</returns>
    public async IAsyncEnumerable<FetchedTable> FetchAsync(
        IEnumerable<PlanTable> tables, [EnumeratorCancellation] CancellationToken cancellationToken)
    {
        Task<FetchedTable>? ahead = null;
        try
        {
            foreach (PlanTable table in tables)
            {
                Task<FetchedTable>? fetched = ahead;
                ahead = RunReader.FetchAsync(catalog.Store, table.Folder, table.Object, table.Key, cancellationToken);
                if (fetched is null)
                    continue;
                using FetchedTable before = await fetched.ConfigureAwait(false);
                yield return before;
            }

            if (ahead is null)
                yield break;
            using FetchedTable last = await ahead.ConfigureAwait(false);
            yield return last;
        }
        finally
        {
            if (ahead is not null)
            {
                await ((Task)ahead).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
                if (ahead.IsCompletedSuccessfully)
                    (await ahead.ConfigureAwait(false)).Dispose();
            }
        }
    }

    /// <summary>Of each key of a table the newest version up to the moment.</summary>
    public IEnumerable<VersionRow> RowsOf(FetchedTable table)
    {
        byte[]? last = null;
        foreach (VersionRow row in table.Rows())
        {
            // Versions of a key come newest first.
            if (row.Version.Commit > plan.Target || (last is not null && row.Key.AsSpan().SequenceEqual(last)))
                continue;
            Invariant.Check(last is null || BackupRanges.Compare(last, row.Key) < 0);
            last = row.Key;
            yield return row;
        }
    }

    private void Check(List<PlanTable> tables, string folder, ChainContent content)
    {
        Dictionary<string, long> there = content.ObjectsOf(folder).ToDictionary(
            static part => part.Name, static part => part.Bytes, StringComparer.Ordinal);
        foreach (PlanTable table in tables)
        {
            if (table.Folder != $"{chain}/{folder}")
                continue;
            string path = $"{table.Folder}/{table.Object.Name}";
            if (!there.TryGetValue(path, out long bytes))
                throw new CorruptionException(path, 0, "it belongs to what is to be restored, and is missing.");
            if (bytes != table.Object.Bytes)
                throw new CorruptionException(
                    path, bytes, $"it has {bytes:N0} bytes, and had {table.Object.Bytes:N0} when it was written.");
        }
    }
}

/// <summary>A table of a plan.</summary>
/// <param name="Folder">Where it lies.</param>
/// <param name="Object">The table.</param>
/// <param name="Key">Null: in clear.</param>
internal sealed record PlanTable(string Folder, ManifestObject Object, BackupKey? Key)
{
    /// <summary>What it belongs to; null: to the archive.</summary>
    public BackupManifest? Backup { get; init; }

    /// <summary>What it holds; null: it is of the archive, which does not tell.</summary>
    public TableDetails? Details { get; init; }

    /// <summary>See <see cref="ArchiveSegment.HasOnlyKeys"/>.</summary>
    public bool HasOnlyKeys { get; init; }

    public bool MayHave(KeyRange range) => Details is null
        ? !HasOnlyKeys || !NamespaceKey.IsReserved(range.Start.Span)
        : BackupRanges.MayHave(range, Details.First, Details.Last);
}
