using System.Diagnostics;
using ShardForge.Backup.Catalog;
using ShardForge.Backup.Runs;
using ShardForge.Common;
using ShardForge.Mvcc;
using ShardForge.Transactions;

namespace ShardForge.Backup.Produce;

/// <summary>Makes one backup: everything as of one timestamp, or what changed since the one before.</summary>
/// <remarks><code>
/// take T ─► hold history at T ─► what is left to read? ─► newest version up to T of each key, from all shards in one order
///   ─► tables ─► manifest ─► the hold keeps deletes, for the next increment
/// </code>
/// Writes go on meanwhile, and shards are split and moved: the scan goes on over them. After each table the store has a note of how far the
/// backup is, and a call that finds one of an interrupted backup goes on with it (<see cref="Coverage"/>). Memory: two tables and a page
/// for each shard.</remarks>
/// <param name="client">Reads.</param>
/// <param name="store">Where it goes.</param>
/// <param name="options">What was asked for.</param>
/// <param name="source">Of the cluster.</param>
internal sealed class BackupJob(StoreClient client, IObjectStore store, BackupOptions options, BackupSource source)
{
    private const int PaceBytes = 64 * 1024;

    // A leader that is lost is back long before that. What is not costs the call, and the next one goes on.
    private const int FailuresMax = 5;
    private static readonly Backoff s_retries = new(TimeSpan.FromSeconds(1), TimeSpan.FromSeconds(15));

    private readonly BackupCatalog _catalog = new(store);
    private readonly BackupPace _pace = new(options.BytesPerSecond == 0 ? null : options.BytesPerSecond, Environment.ProcessorCount);
    private readonly ProgressReport _progress = new(options.Progress);
    private BackupManifest? _before;    // the newest that the chain has

    public async Task<BackupInfo> RunAsync(CancellationToken cancellationToken)
    {
        BackupCatalog.CheckChain(options.Chain);

        // Before anything else, and so at a moment after everything that was acknowledged before the call.
        BackupHold hold = await BackupHold.TakeAsync(client, options.Chain, cancellationToken).ConfigureAwait(false);
        await using (hold.ConfigureAwait(false))
        {
            BackupInfo made = await WriteAsync(hold, cancellationToken).ConfigureAwait(false);
            client.Context.Instruments.BackedUp(hold.At);
            return made;
        }
    }

    private async Task<BackupInfo> WriteAsync(BackupHold hold, CancellationToken cancellationToken)
    {
        ChainState state = await ChainState.ReadAsync(_catalog, options.Chain, cancellationToken).ConfigureAwait(false);
        BackupStart start = new(state, options, source.Cluster, hold.IsKnown);
        await start.CheckAsync(cancellationToken).ConfigureAwait(false);
        BackupManifest? follows = await start.FindBaseAsync(cancellationToken).ConfigureAwait(false);
        _before = start.Newest;

        // Two calls at once make two backups, and only one of them can be gone on with.
        HeldLease lease = await HeldLease.TryTakeAsync(
            client, $"backup/{options.Chain}", start.HasUnfinished ? 2 * ClusterLease.Life : TimeSpan.Zero, cancellationToken)
            .ConfigureAwait(false);
        await using (lease.ConfigureAwait(false))
        {
            hold.MayGoOn = lease.IsHeld;
            BackupDraft? unfinished = lease.IsHeld
                ? await start.FindUnfinishedAsync(follows, cancellationToken).ConfigureAwait(false)
                : null;
            if (unfinished is not null && await TryWriteAsync(unfinished, hold, cancellationToken).ConfigureAwait(false) is { } whole)
                return whole;
            if (follows is not null)
            {
                BackupDraft increment = await BackupDraft.BeginAsync(options, follows, hold.At, cancellationToken).ConfigureAwait(false);
                if (await TryWriteAsync(increment, hold, cancellationToken).ConfigureAwait(false) is { } made)
                    return made;
            }

            return await WriteAsync(
                await BackupDraft.BeginAsync(options, follows: null, hold.At, cancellationToken).ConfigureAwait(false), hold,
                cancellationToken).ConfigureAwait(false);
        }
    }

    // Null: what was deleted since the moment that it goes on from is not known any more, or its base has been lost meanwhile.
    private async Task<BackupInfo?> TryWriteAsync(BackupDraft draft, BackupHold hold, CancellationToken cancellationToken)
    {
        try
        {
            return await WriteAsync(draft, hold, cancellationToken).ConfigureAwait(false);
        }
        catch (HistoryGoneException)
        {
            return null;
        }
    }

    private async Task<BackupInfo> WriteAsync(BackupDraft draft, BackupHold hold, CancellationToken cancellationToken)
    {
        bool isResumed = draft.Tables.Count > 0;
        RunWriter run = new(store, $"{options.Chain}/{draft.Name}", draft.Key, options.TableBytesMax)
        {
            Stored = async (table, token) =>
            {
                draft = draft.With(table, hold.At);
                if (hold.MayGoOn)
                    await _catalog.NoteProgressAsync(
                        await draft.DescribeAsync(options, source, hold.At, isFinished: false, token).ConfigureAwait(false), token)
                        .ConfigureAwait(false);
            },
        };
        await using (run.ConfigureAwait(false))
        {
            foreach (CoveredPart part in draft.Coverage.LeftAt(hold.At).ToArray())
                await CopyAsync(part, hold.At, run, cancellationToken).ConfigureAwait(false);
            await run.FinishAsync(cancellationToken).ConfigureAwait(false);
            BackupManifest manifest = await draft.DescribeAsync(options, source, hold.At, isFinished: true, cancellationToken)
                .ConfigureAwait(false);
            if (isResumed)
                manifest = await RecountAsync(manifest, cancellationToken).ConfigureAwait(false);
            manifest = await CheckChainAsync(manifest, cancellationToken).ConfigureAwait(false);
            await _catalog.AddAsync(manifest, cancellationToken).ConfigureAwait(false);
            await hold.KeepDeletesAsync(manifest, _before, cancellationToken).ConfigureAwait(false);
            _progress.Finish(manifest.Keys, manifest.Bytes);
            return new BackupInfo(manifest);
        }
    }

    // A backup may take hours. Meanwhile another cluster may have begun the chain, or a pruning may have taken the base away.
    private async Task<BackupManifest> CheckChainAsync(BackupManifest manifest, CancellationToken cancellationToken)
    {
        ChainState state = await ChainState.ReadAsync(_catalog, options.Chain, cancellationToken).ConfigureAwait(false);
        await ChainOwnership.CheckAsync(state, source.Cluster, options.Encryption, options.Full, cancellationToken).ConfigureAwait(false);
        if (!manifest.IsFull && state.FaultOf(manifest with { Objects = [] }) is { } fault)
            throw new HistoryGoneException(fault.Message);
        IEnumerable<string> clusters = state.Backups.Select(static backup => backup.Cluster);
        return manifest with { FormerClusters = [.. clusters.Except([source.Cluster], StringComparer.Ordinal)] };
    }

    // The tables of a resumed backup have the keys that changed during the interruption twice, and those that were deleted.
    private async Task<BackupManifest> RecountAsync(BackupManifest manifest, CancellationToken cancellationToken)
    {
        (long keys, long bytes) = (0, 0);
        Timestamp? after = manifest.After is { } known ? new Timestamp(known) : null;
        foreach (KeyRange range in BackupRanges.Of(options.Range))
        {
            await ReadAsync(range, after, new Timestamp(manifest.Timestamp), row =>
            {
                (keys, bytes) = (keys + 1, bytes + row.Key.Length + row.Value.Length);
                return default;
            }, cancellationToken).ConfigureAwait(false);
        }

        return manifest with { Keys = keys, Bytes = bytes };
    }

    private async Task CopyAsync(CoveredPart part, Timestamp upTo, RunWriter run, CancellationToken cancellationToken)
    {
        Timestamp? after = part.UpTo is { } known ? new Timestamp(known) : null;
        for (int failures = 0; ; await s_retries.WaitAsync(failures, client.Context.TimeProvider, cancellationToken).ConfigureAwait(false))
        {
            long keys = run.Keys;
            try
            {
                await ReadAsync(part.Range, after, upTo, row =>
                {
                    _progress.Tell(run.Keys, run.Bytes, expected: null);
                    return run.AddAsync(row, cancellationToken);
                }, cancellationToken).ConfigureAwait(false);
                return;
            }
            catch (ShardForgeException error) when (error.IsTransient)
            {
                failures = run.Keys == keys ? failures + 1 : 1;
                if (failures > FailuresMax)
                    throw;
                if (run.Keys > keys)
                    part = part with { Start = [.. run.Last, 0] };
            }
        }
    }

    private async Task ReadAsync(
        KeyRange range, Timestamp? after, Timestamp upTo, Func<VersionRow, ValueTask> take, CancellationToken cancellationToken)
    {
        int taken = 0;
        _pace.Resume(Stopwatch.GetTimestamp(), Environment.CpuUsage.TotalTime);
        await foreach ((byte[] key, StoredVersion version, ReadOnlyMemory<byte> value) in client.ExportAsync(
            range, after, upTo, cancellationToken).ConfigureAwait(false))
        {
            Invariant.Check(version.Commit <= upTo);
            Invariant.Check(after is null ? !version.IsDeleted : version.Commit > after);
            await take(new VersionRow(key, version, value)).ConfigureAwait(false);
            taken += key.Length + value.Length;
            if (taken < PaceBytes)
                continue;
            TimeSpan pause = _pace.Take(taken, Stopwatch.GetTimestamp(), Environment.CpuUsage.TotalTime);
            taken = 0;
            if (pause <= TimeSpan.Zero)
                continue;
            await Task.Delay(pause, client.Context.TimeProvider, cancellationToken).ConfigureAwait(false);
            _pace.Resume(Stopwatch.GetTimestamp(), Environment.CpuUsage.TotalTime);
        }
    }
}
