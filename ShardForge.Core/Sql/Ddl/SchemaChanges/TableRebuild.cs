using ShardForge.Common;
using ShardForge.Sql.Catalog;
using ShardForge.Sql.Executor.Changes;
using ShardForge.Sql.Executor.Changes.ForeignKeys;
using ShardForge.Sql.Rows.Encodings;
using ShardForge.Sql.Rows.Exclusions;
using ShardForge.Sql.Rows.Tables;
using ShardForge.Sql.Rows.Transactions;
using ShardForge.Sql.Rows.Vectors;
using ShardForge.Sql.Syntax;

namespace ShardForge.Sql.Ddl.SchemaChanges;

/// <summary>
/// Runs an online schema change on one table: builds its new indexes, validates constraints or rewrites its rows. Used once.
/// </summary>
/// <remarks><code>
/// large table    lock ─► let writers in ─► copy at a snapshot ─► catch up, until little is left ─► lock ─► catch up ─► commit
/// small table    lock ─► copy into the transaction ─► commit
/// </code>
/// The commit validates that no row has changed since the last lock. It also starts a new table epoch, which fails writers that planned
/// with the old definition (R47, R48). The lock only serves to avoid these two conflicts.
/// </remarks>
internal sealed class TableRebuild(DdlContext context, Table old, Table wanted, RowRewrite? rewrite)
{
    private const int SmallTableBytesMax = 256 * 1024, CatchUpsMax = 8, RowsLeftMax = 1_000;

    private readonly TransactionDdl _work = context.Schema;
    private readonly TransactionStore _store = context.Store;
    private readonly CancellationToken _cancellation = context.Cancellation;
    private readonly RebuildProgress _progress = new(context.Schema.Session, old, context.Command);

    /// <returns>The definition with its new key ranges. The caller stores it, with a new epoch.</returns>
    public async ValueTask<Table> RunAsync()
    {
        _work.Service.Progress[_progress.ProcessId] = _progress;
        try
        {
            return await _work.Service.Client.Context.Tasks.RunAsync(
                rewrite is null ? "index build"
                    : "table rewrite", $"{context.Command} on {old.Schema}.{old.Name}", shard: null, RunJobAsync)
                .ConfigureAwait(false);
        }
        finally
        {
            _work.Service.Progress.TryRemove(_progress.ProcessId, out _);
        }
    }

    private async Task<Table> RunJobAsync(BackgroundJob job)
    {
        job.ShowProgress("rows", () => (_progress.RowsDone, _progress.Phase > RebuildPhase.Scanning ? _progress.RowsTotal : null));
        try
        {
            return await RebuildAsync().ConfigureAwait(false);
        }
        catch (SqlException error)
        {
            // The message may quote the table's values, which a list of tasks must not show.
            job.Error = $"The statement failed with SQLSTATE {error.SqlState}.";
            throw;
        }
    }

    private async ValueTask<Table> RebuildAsync()
    {
        bool hasOwnRows = _work.IsPrivate(old) || _store.Transaction.Writes.View.HasAny(RowSnapshot.RowsOf(old).Keys);
        FilledIndexes? filled = !hasOwnRows && rewrite is null && _work.Job.Filled?.AreFor(wanted) == true ? _work.Job.Filled : null;
        _work.Job.Filled = null;
        if (rewrite is not null)
            _work.NoteRewrite(context.Catalog, old, keepsValues: ReferenceEquals(rewrite, RowRewrite.Unchanged));
        Table table = filled?.Table ?? await DrawRangesAsync().ConfigureAwait(false);
        RowConversion conversion = new(context, old, table, rewrite);
        ForeignKeyValidation[] references = FindNewReferences(table);
        byte[][] ranges = rewrite is null ? Array.ConvertAll(conversion.Indexes, table.Storage.PrefixOf) : [table.Storage.TablePrefix];
        Array.ForEach(ranges, _work.AddPrivate);
        Table[] read = [.. references.Select(static reference => reference.Target).Append(old).Where(each => !_work.IsPrivate(each))];
        Table[] closing = context.OnlyValidates
            ? [] : [.. read, .. DdlCompletion.FindDependents(context, old, table).Select(context.Catalog.GetTable)];

        bool isBulk = filled is not null || (!context.OnlyValidates && await IsLargeAsync().ConfigureAwait(false));
        if (isBulk)
            await StartJobAsync(ranges).ConfigureAwait(false);
        using TableCopy copy = new(context, old, conversion, references, isBulk);
        bool isOnline = false;
        foreach (Table each in isBulk && rewrite?.IsRepeatable != false && !context.BlocksWriters ? read : [])
            isOnline |= await context.Locks.LetWritersInAsync(each).ConfigureAwait(false);
        if (!isOnline)
            await KeepWritersOutAsync(closing).ConfigureAwait(false);

        Timestamp at = filled?.At ?? _store.ReadAt;
        if (filled is null)
            await FillAsync(copy, SnapshotAt(at)).ConfigureAwait(false);
        if (isOnline || filled is not null)
        {
            at = await CatchUpAsync(copy, references, closing, at).ConfigureAwait(false);
            if (conversion.OnlyIndexes && references.Length == 0 && !hasOwnRows)
                _work.Job.Filled = new FilledIndexes(wanted, table, at);
        }

        if (isBulk)
            _store.Advance(await NowAsync().ConfigureAwait(false));
        foreach (ForeignKeyValidation reference in references)
            await reference.CompleteAsync(SnapshotAt(_store.ReadAt)).ConfigureAwait(false);
        foreach (TableIndex index in conversion.Indexes.Where(static index => index.IsDeferrable))
            await DeferredKeys.CheckAllAsync(table, index, SnapshotAt(_store.ReadAt), context.Evaluation, _cancellation)
                .ConfigureAwait(false);
        foreach (TableIndex index in conversion.Indexes.Where(static index => index.IsExclusion))
        {
            await new ExclusionRule(table, index).CheckAllAsync(_store.At(_store.ReadAt), context.Evaluation, _cancellation)
                .ConfigureAwait(false);
        }

        await _store.SnapshotCatalog.NoteRebuiltAsync(old, table, _cancellation).ConfigureAwait(false);
        if (conversion.VectorIndexes.Length is > 0 and int count)
            _store.CountVectorNotes(table, isBulk ? VectorUpkeep.NotesMin : count * _progress.RowsTotal);
        await EnterAsync(RebuildPhase.Committing).ConfigureAwait(false);
        return table;
    }

    private async ValueTask KeepWritersOutAsync(Table[] tables)
    {
        foreach (Table table in tables)
            await context.Locks.KeepWritersOutAsync(table).ConfigureAwait(false);
    }

    private async ValueTask FillAsync(TableCopy copy, RowSnapshot snapshot)
    {
        await EnterAsync(RebuildPhase.Scanning).ConfigureAwait(false);
        await copy.ScanAsync(snapshot, _progress).ConfigureAwait(false);
        await EnterAsync(RebuildPhase.Loading).ConfigureAwait(false);
        await copy.FlushAsync(snapshot).ConfigureAwait(false);
        await copy.FillVectorIndexesAsync().ConfigureAwait(false);
    }

    /// <returns>The timestamp up to which the copy is complete. Writers are blocked by then.</returns>
    private async ValueTask<Timestamp> CatchUpAsync(TableCopy copy, ForeignKeyValidation[] references, Table[] closing, Timestamp from)
    {
        await EnterAsync(RebuildPhase.CatchingUp).ConfigureAwait(false);
        ChangedRows changes = _work.Follow(old, from);
        foreach (ForeignKeyValidation reference in references)
            reference.Changes = _work.Follow(reference.Target, from);
        for (int round = 0; round < CatchUpsMax; round++)
        {
            long count = await copy.CatchUpAsync(changes, SnapshotAt(await NowAsync().ConfigureAwait(false))).ConfigureAwait(false);
            await copy.FillVectorIndexesAsync().ConfigureAwait(false);
            if (count < RowsLeftMax)
                break;
        }

        await EnterAsync(RebuildPhase.WaitingForWriters).ConfigureAwait(false);
        await KeepWritersOutAsync(closing).ConfigureAwait(false);
        await EnterAsync(RebuildPhase.Finishing).ConfigureAwait(false);
        await copy.CatchUpAsync(changes, SnapshotAt(await NowAsync().ConfigureAwait(false))).ConfigureAwait(false);
        return changes.Position;
    }

    private async ValueTask<Table> DrawRangesAsync()
    {
        if (rewrite is not null)
            return wanted with { StorageId = await _work.Service.Ids.TakeForTableAsync(_cancellation).ConfigureAwait(false) };
        List<TableIndex> indexes = [];
        foreach (TableIndex index in wanted.Indexes)
        {
            indexes.Add(!RowConversion.IsNew(old, index) ? index
                : index with { StorageId = await _work.Service.Ids.TakeForIndexAsync(_cancellation).ConfigureAwait(false) });
        }

        return wanted with { Indexes = indexes };
    }

    private async ValueTask StartJobAsync(byte[][] ranges)
    {
        await _work.Job.StartAsync(_cancellation).ConfigureAwait(false);
        await EnterAsync(RebuildPhase.Initializing).ConfigureAwait(false);
        foreach (byte[] prefix in ranges)
            await _work.Job.ClaimAsync(prefix, _cancellation).ConfigureAwait(false);
    }

    private ForeignKeyValidation[] FindNewReferences(Table table) =>
    [
        .. table.ForeignKeys.Where(key => key.IsValidated && !old.ForeignKeys.Any(other => other.Id == key.Id && other.IsValidated))
            .Select(key => new ForeignKeyLink(context.Catalog, new Reference(table, key), context.Change.GetCurrent(key.ReferencedTable)))
            .Select(link => new ForeignKeyValidation(link, context.Evaluation, _cancellation)),
    ];

    private async ValueTask<bool> IsLargeAsync()
    {
        long rows = 0, bytes = 0;
        long bytesMax = Math.Min(SmallTableBytesMax, _work.Service.Client.Context.Limits.TransactionBytesMax / 8);
        await foreach ((byte[] key, byte[] value) in SnapshotAt(_store.ReadAt).ScanAsync(RowSnapshot.RowsOf(old), _cancellation)
            .ConfigureAwait(false))
        {
            bytes += key.Length + RowEncoding.WholeBytesOf(value);
            if (++rows > _work.Service.SmallTableRowsMax || bytes > bytesMax)
                return true;
        }

        return false;
    }

    private Task EnterAsync(RebuildPhase phase)
    {
        _progress.Phase = phase;
        return _work.Service.OnPhase?.Invoke(phase) ?? Task.CompletedTask;
    }

    private ValueTask<Timestamp> NowAsync() => _work.Service.Client.TakeTimestampAsync(_cancellation);

    private RowSnapshot SnapshotAt(Timestamp at) => new(_work.Service.Client.Context.Reads, at, _store.Transaction.Writes.View);
}
