using System.Runtime.CompilerServices;
using ShardForge.Backup.Catalog;
using ShardForge.Backup.Runs;
using ShardForge.Backup.Sealing;

namespace ShardForge.Backup.Restore;

/// <summary>Reads what a plan needs, table after table in the order in which they have to be applied.</summary>
/// <param name="store">Where the tables are.</param>
/// <param name="plan">The plan, as <see cref="PlanSearch"/> found it.</param>
/// <param name="planned">Its tables, those of backups first.</param>
/// <param name="saved">The keys that its backups were made of.</param>
internal sealed class PlanReader(IObjectStore store, RestorePlan plan, IReadOnlyList<PlanTable> planned, KeyRange saved)
{
    public RestorePlan Plan => plan;

    public IReadOnlyList<PlanTable> Tables => planned;

    public KeyRange Saved => saved;

    /// <summary>Whether the plan is one full backup that has no key in two tables, as an interrupted one may.</summary>
    public bool HasEachKeyOnce => plan is { Backups.Count: 1, Spans.Count: 0 }
        && planned.Zip(planned.Skip(1)).All(static pair => BackupRanges.Compare(pair.First.Details!.Last, pair.Second.Details!.First) < 0);

    /// <summary>Brings tables into memory, one after the other: the next one while the one before is used.</summary>
    /// <param name="tables">Some of <see cref="Tables"/>.</param>
    /// <param name="cancellationToken">Cancels the operation.</param>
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
                ahead = RunReader.FetchAsync(store, table.Folder, table.Object, table.Key, cancellationToken);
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

            // The archive has the changes of all keys. Outside the range of the backup they would be only a part of the data.
            if (saved == KeyRange.All || (!NamespaceKey.IsReserved(row.Key) && saved.Contains(row.Key)))
                yield return row;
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
