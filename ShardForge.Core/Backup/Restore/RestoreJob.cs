using ShardForge.Backup.Catalog;
using ShardForge.Backup.Runs;
using ShardForge.Transactions;

namespace ShardForge.Backup.Restore;

/// <summary>Restores a chain as of one timestamp, into an empty key range or as SQL tables that do not exist yet.</summary>
/// <remarks><code>
/// plan ─► check its files ─► read the SQL catalog ─► check for conflicts ─► RestoreRecord
///   ─► RestoreWriter, one SSTable at a time ─► publish the catalog and mark the end, in one transaction ─► remove the record
/// </code>
/// The restore uses ordinary writes, so the target may have other shards, nodes and engines. Progress is recorded after each SSTable, so a
/// repeated call resumes there, and applying one twice is harmless. Memory use is the catalog, two SSTables and the writes in flight.
/// </remarks>
internal sealed class RestoreJob(StoreClient client, IRestoredCatalog sql, IObjectStore store, RestoreOptions options)
{
    private readonly BackupCatalog _catalog = new(store);
    private readonly RestoreRecord _record = new(client, RestoreRecord.NameOf(options));
    private readonly ProgressReport _progress = new(options.Progress);

    private bool HasSql => options.Range == KeyRange.All;

    private KeyRange? UserKeys => options.IsPartOfSql ? null : options.Range;

    public Task<RestoreInfo> RunAsync(CancellationToken cancellationToken)
    {
        RestoreOptions.Check(options);
        return client.Context.Tasks.RunCancellableAsync("restore", $"chain {options.Chain}", (job, token) =>
        {
            job.ShowProgress("keys", _progress.Read);
            return RestoreRecord.WithLeaseAsync(client, RestoreAsync, token);
        }, cancellationToken);
    }

    private async Task<RestoreInfo> RestoreAsync(CancellationToken cancellationToken)
    {
        RestoreNote? found = await _record.ReadAsync(cancellationToken).ConfigureAwait(false);
        RestoreNote? note = found is { IsEnded: false } && IsAskedFor(found) ? found : null;
        bool isResumed = note is not null;
        ChainState state = await ChainState.ReadAsync(_catalog, options.Chain, cancellationToken).ConfigureAwait(false);
        PlanReader reader = await FindPlanAsync(state, note, cancellationToken).ConfigureAwait(false);
        (RestorePlan plan, IReadOnlyList<PlanTable> tables) = (reader.Plan, reader.Tables);
        if (!isResumed && FindGap(state, plan) is { } gap)
            options.RequireAccepted([gap], "Nothing was changed.");
        if (HasSql)
            await LoadDefinitionsAsync(reader, tables, cancellationToken).ConfigureAwait(false);
        try
        {
            note ??= await BeginAsync(plan, found, cancellationToken).ConfigureAwait(false);
        }
        catch (InvalidOperationException) when (found is { IsEnded: true } && IsAskedFor(found))
        {
            // The conflicting data is from this same restore, which completed earlier but whose response was lost.
            (long Keys, long Bytes) there = await CountAsync(new RestoreScope(UserKeys, found.Moves), cancellationToken)
                .ConfigureAwait(false);
            await _record.RemoveAsync(cancellationToken).ConfigureAwait(false);
            return new RestoreInfo(new Timestamp(found.Target), keys: 0, bytes: 0) { TotalKeys = there.Keys, TotalBytes = there.Bytes };
        }

        await _record.AnnounceAsync(note, cancellationToken).ConfigureAwait(false);
        RestoreScope scope = new(UserKeys, note.Moves);
        long? expected = UserKeys == KeyRange.All ? plan.Backups.Sum(static backup => backup.Keys) : null;
        RestoreWriter writer = new(client.Context, scope, _progress, expected);
        (long Keys, long Bytes) before = isResumed ? await CountAsync(scope, cancellationToken).ConfigureAwait(false) : default;
        note = await ApplyAsync(note, reader, [.. tables.Where(scope.Needs)], writer, cancellationToken).ConfigureAwait(false);

        // Incremental backups and the archive replace and delete keys, so the number of writes is not the number of keys.
        (long keys, long bytes) = !isResumed && !writer.HasDeletes && reader.HasEachKeyOnce ? (writer.Keys, writer.Bytes)
            : await CountAsync(scope, cancellationToken).ConfigureAwait(false);
        if (HasSql && !options.IsPartOfSql && reader.FeatureLevel is null or < Metadata.FeatureLevels.KeptConnectionStrings)
            await new DefaultDatabaseNote(client).MarkOldAsync(cancellationToken).ConfigureAwait(false);
        await sql.WithLocksAsync(() => _record.ReplaceAsync(
            note, note with { IsEnded = true }, HasSql ? (transaction, token) => sql.PublishAsync(transaction, note.Moves, token) : null,
            cancellationToken), cancellationToken).ConfigureAwait(false);
        await _record.RemoveAsync(cancellationToken).ConfigureAwait(false);
        await client.Events.RecordAsync(EventHistory.Backup, $"Chain {options.Chain} was restored as of timestamp {plan.Target}.")
            .ConfigureAwait(false);
        _progress.Finish(keys, bytes);
        return new RestoreInfo(plan.Target, Math.Max(0, keys - before.Keys), Math.Max(0, bytes - before.Bytes))
        {
            TotalKeys = keys,
            TotalBytes = bytes,
            Warnings = [.. WarningsOf(state, reader), .. sql.Warnings],
        };
    }

    private IEnumerable<string> WarningsOf(ChainState state, PlanReader reader)
    {
        BackupManifest last = reader.Plan.Backups[^1];
        if (state.Backups.LastOrDefault(backup => backup.Cluster != last.Cluster) is { } other)
            yield return $"This is the data of the cluster {last.Cluster}. The chain also has backups of {other.Cluster}, the last one "
                + $"of {new Timestamp(other.Timestamp).Time:O}.";
        if (options.Encryption is not null && last.Key is null)
            yield return $"A passphrase or key was given, but {last.Folder} is not encrypted.";
        if (!BackupRanges.Covers(reader.Saved, options.Range))
            yield return $"{last.Folder} is a backup of the range {reader.Saved} only. No key outside it was restored.";
        if (Asked is not null)
            yield break;
        if (FindGap(state, reader.Plan) is { } gap)
            yield return gap;
        if (state.DescribeForeignSegment() is { } foreign)
            yield return foreign;
    }

    private string? FindGap(ChainState state, RestorePlan plan) =>
        Asked is null && state.GapsAfter(plan.Target.Value, plan.Backups[^1].Cluster).FirstOrDefault() is { } gap
            ? $"The archive has {gap} and no backup after it, so the later changes are missing." : null;

    private async Task<(long Keys, long Bytes)> CountAsync(RestoreScope scope, CancellationToken cancellationToken)
    {
        (long keys, long bytes) = (0, 0);
        foreach (KeyRange range in scope.Targets)
        {
            Timestamp now = await client.TakeTimestampAsync(cancellationToken).ConfigureAwait(false);
            await foreach ((byte[] key, _, ReadOnlyMemory<byte> value) in client.ExportAsync(range, after: null, now, cancellationToken)
                .ConfigureAwait(false))
                (keys, bytes) = (keys + 1, bytes + key.Length + value.Length);
        }

        return (keys, bytes);
    }

    private RestoreTarget? Asked =>
        options.AtTimestamp is { } exact ? new(exact, exact) : options.At is { } at ? RestoreTarget.Of(at) : null;

    // Whether a stored restore matches this call. A call for the newest state matches even if the chain has grown since.
    private bool IsAskedFor(RestoreNote begun) =>
        begun.Chain == options.Chain
        && (Asked is not { } asked || (asked.First.Value <= begun.Target && begun.Target <= asked.Last.Value));

    private Task<PlanReader> FindPlanAsync(ChainState state, RestoreNote? begun, CancellationToken cancellationToken)
    {
        PlanSearch search = new(state, options.Range, options.Encryption);
        RestoreTarget? target = begun is null ? Asked : new RestoreTarget(new Timestamp(begun.Target), new Timestamp(begun.Target));
        return target is null ? search.FindNewestAsync(cancellationToken) : search.FindAsync(target, begun?.Backup, cancellationToken);
    }

    private async Task LoadDefinitionsAsync(PlanReader reader, IReadOnlyList<PlanTable> tables, CancellationToken cancellationToken)
    {
        SortedDictionary<byte[], byte[]> definitions = new(ByteOrder.Instance);
        await foreach (FetchedTable table in reader.FetchAsync(tables.Where(table => table.MayHave(sql.Definitions)), cancellationToken)
            .ConfigureAwait(false))
        {
            foreach (VersionRow row in reader.RowsOf(table).Where(row => sql.Definitions.Contains(row.Key) && sql.IsDefinition(row.Key)))
            {
                if (row.Version.IsDeleted)
                    definitions.Remove(row.Key);
                else
                    definitions[row.Key] = row.Value.ToArray();
            }
        }

        // Catalog rows are copied without being understood, so they need whatever their cluster needed (R42).
        if (definitions.Count > 0 && reader.FeatureLevel is { } level)
            await client.Context.Features.RequireAsync(level, cancellationToken, "The SQL objects of this backup").ConfigureAwait(false);
        await sql.LoadAsync(definitions, options, cancellationToken).ConfigureAwait(false);
    }

    private async Task<RestoreNote> BeginAsync(RestorePlan plan, RestoreNote? other, CancellationToken cancellationToken)
    {
        if (await FindUserKeyAsync(cancellationToken).ConfigureAwait(false) is { } key)
        {
            string begun = other is not { IsEnded: false } ? ""
                : $" A restore from '{other.Chain}' as of {new Timestamp(other.Target).Time:O} did not finish: repeat that call to resume "
                + "it.";
            throw new InvalidOperationException(
                $"The range is not empty: there is a key that starts {ByteOrder.Show(key)}.{begun} Delete what is in it, or restore "
                + "into another cluster. Nothing was changed.");
        }

        IReadOnlyList<PrefixMove> moves = HasSql ? await sql.PlaceAsync(cancellationToken).ConfigureAwait(false) : [];
        if (other is not null)
            await _record.RemoveAsync(cancellationToken).ConfigureAwait(false);
        RestoreNote note = new(options.Chain, plan.Backups[^1].Name, plan.Target.Value, moves);
        return await _record.ReplaceAsync(known: null, note, with: null, cancellationToken).ConfigureAwait(false);
    }

    private async Task<RestoreNote> ApplyAsync(
        RestoreNote note, PlanReader reader, PlanTable[] tables, RestoreWriter writer, CancellationToken cancellationToken)
    {
        // The range was cleared after an interruption, so the restore starts over.
        if (note.HasUserKeys && await FindUserKeyAsync(cancellationToken).ConfigureAwait(false) is null)
            note = await _record.ReplaceAsync(note, note.After([]), with: null, cancellationToken).ConfigureAwait(false);
        int done = note.DoneOf(tables);
        await foreach (FetchedTable table in reader.FetchAsync(tables[done..], cancellationToken).ConfigureAwait(false))
        {
            await writer.WriteAsync(reader.RowsOf(table), cancellationToken).ConfigureAwait(false);
            RestoreNote next = note.After(tables[..++done]) with { HasUserKeys = note.HasUserKeys || writer.HasUserKeys };
            note = await _record.ReplaceAsync(note, next, with: null, cancellationToken).ConfigureAwait(false);
        }

        return note;
    }

    private async Task<byte[]?> FindUserKeyAsync(CancellationToken cancellationToken)
    {
        if (UserKeys is not { } range)
            return null;
        Timestamp now = await client.TakeTimestampAsync(cancellationToken).ConfigureAwait(false);
        await foreach ((byte[] key, _, _) in client.ExportAsync(range, after: null, now, cancellationToken).ConfigureAwait(false))
            return key;
        return null;
    }
}
