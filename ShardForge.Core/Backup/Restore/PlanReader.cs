using System.Runtime.CompilerServices;
using ShardForge.Backup.Catalog;
using ShardForge.Backup.Runs;
using ShardForge.Backup.Sealing;

namespace ShardForge.Backup.Restore;

/// <summary>Reads the SSTables of a restore plan, in the order in which they must be applied.</summary>
/// <param name="store">The store that holds the SSTables.</param>
/// <param name="plan">The plan that <see cref="PlanSearch"/> found.</param>
/// <param name="planned">The plan's SSTables: first those of the backups, then those of the archive.</param>
/// <param name="saved">The key range of the plan's backups.</param>
internal sealed class PlanReader(IObjectStore store, RestorePlan plan, IReadOnlyList<PlanTable> planned, KeyRange saved)
{
    public RestorePlan Plan => plan;

    public IReadOnlyList<PlanTable> Tables => planned;

    public KeyRange Saved => saved;

    /// <summary>The highest feature level that the source cluster had, or null if older versions wrote all of the plan.</summary>
    public int? FeatureLevel => plan.Backups.Select(static backup => backup.FeatureLevel)
        .Concat(planned.Select(static table => table.FeatureLevel)).Max();

    /// <summary>Whether the plan is a single full backup in which no key occurs twice. A resumed backup may repeat keys.</summary>
    public bool HasEachKeyOnce => plan is { Backups.Count: 1, Spans.Count: 0 }
        && planned.Zip(planned.Skip(1)).All(static pair => BackupRanges.Compare(pair.First.Details!.Last, pair.Second.Details!.First) < 0);

    /// <summary>Downloads <paramref name="tables"/> into memory in order, and prefetches the next while the current one is used.</summary>
    /// <returns>The SSTables. Each is valid until the next one is requested.</returns>
    public async IAsyncEnumerable<FetchedTable> FetchAsync(
        IEnumerable<PlanTable> tables, [EnumeratorCancellation] CancellationToken cancellationToken)
    {
        // Two buffers take turns. The shared pool would round each up to a power of two, and keep some of every size afterwards.
        PlanTable[] all = [.. tables];
        int bytesMax = checked((int)all.Select(static table => table.Object.Bytes).DefaultIfEmpty().Max());
        byte[]?[] buffers = [null, null];
        Task<FetchedTable>? ahead = null;
        try
        {
            foreach ((int at, PlanTable table) in all.Index())
            {
                Task<FetchedTable>? fetched = ahead;
                byte[] buffer = buffers[at % 2] ??= GC.AllocateUninitializedArray<byte>(bytesMax);
                ahead = RunReader.FetchAsync(store, table.Folder, table.Object, table.Key, buffer, cancellationToken);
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
                await ((Task)ahead).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
        }
    }

    /// <summary>Returns the newest version of each key in an SSTable, up to the target timestamp.</summary>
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

            // The archive has changes of all keys. Those outside the backup's range are skipped, because that data would be incomplete.
            if (saved == KeyRange.All || (!NamespaceKey.IsReserved(row.Key) && saved.Contains(row.Key)))
                yield return row;
        }
    }
}

/// <summary>An SSTable of a restore plan. <paramref name="Key"/> is null if it is not encrypted.</summary>
internal sealed record PlanTable(string Folder, ManifestObject Object, BackupKey? Key)
{
    /// <summary>The backup that the SSTable belongs to, or null if it belongs to the archive.</summary>
    public BackupManifest? Backup { get; init; }

    /// <summary>The summary of the SSTable, or null for the archive, which stores none.</summary>
    public TableDetails? Details { get; init; }

    /// <summary>See <see cref="ArchiveSegment.HasOnlyKeys"/>.</summary>
    public bool HasOnlyKeys { get; init; }

    /// <summary>See <see cref="ArchiveSegment.FeatureLevel"/>.</summary>
    public int? FeatureLevel { get; init; }

    public bool MayHave(KeyRange range) => Details is null
        ? !HasOnlyKeys || !NamespaceKey.IsReserved(range.Start.Span)
        : BackupRanges.MayHave(range, Details.First, Details.Last);
}
