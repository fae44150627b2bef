using Microsoft.Extensions.Logging;
using ShardForge.Backup.Catalog;
using ShardForge.Backup.Produce;
using ShardForge.Backup.Runs;
using ShardForge.Backup.Sealing;
using ShardForge.Common;
using ShardForge.Metadata.History;
using ShardForge.Mvcc;
using ShardForge.Transactions;
using ShardForge.Transactions.History;

namespace ShardForge.Backup.Archive;

/// <summary>
/// Continuous archiving: while this node holds the chain's lease, it uploads every change of the cluster, in segments of about 30 seconds
/// or 16 MiB.
/// </summary>
/// <remarks><code>
/// take the lease ─► find the archive's end ─► hold history from there ─► change feeds for keys and rows ─► buffer
///   ─► segment: SSTables, then their manifest ─► buffer …
/// </code>
/// Each segment records the interval that it covers, so a restore detects gaps. If the history after the archive's end is gone, archiving
/// restarts after a gap and reports it, and the next backup makes later times restorable again. Before each segment, the sender checks for
/// a new backup, which may have moved the chain to another cluster or key.
/// <para>A node that stops without holding the lease still uploads the pending changes, as a guest, because the lease holder may be dead.
/// Segments may therefore overlap.</para>
/// </remarks>
internal sealed partial class ArchiveSender : IAsyncDisposable
{
    private const long SegmentBytes = 16 * 1024 * 1024, BufferBytesMax = 3 * SegmentBytes;
    private static readonly TimeSpan s_segmentAge = TimeSpan.FromSeconds(30), s_renewPause = TimeSpan.FromSeconds(5);
    private static readonly TimeSpan s_guestHoldLife = TimeSpan.FromMinutes(10), s_look = TimeSpan.FromMilliseconds(200);
    private static readonly Backoff s_retries = new(TimeSpan.FromMilliseconds(500), TimeSpan.FromSeconds(30));

    // Retries are faster during shutdown, because the caller is waiting.
    private static readonly Backoff s_retriesAtEnd = new(TimeSpan.FromMilliseconds(100), TimeSpan.FromSeconds(1));

    private readonly StoreClient _client;
    private readonly BackupCatalog _catalog;
    private readonly ArchiveOptions _options;
    private readonly string _cluster;
    private readonly ILogger _logger;
    private readonly ClusterLease _lease;
    private readonly HistoryHolds _holds;
    private readonly TimeProvider _time;
    private readonly CancellationTokenSource _stop = new(), _ending = new();
    private readonly Task _running;
    private readonly FailureStreak _streak;
    private ulong _sentUpTo;
    private volatile string? _problem;
    private volatile Unrestorable? _unrestorable;
    private IReadOnlyList<string> _backups = [];
    private bool _isFirst;                  // The next segment does not continue the previous one.
    private int _isDisposed, _failures;     // failures in a row
    private bool _failedAtEnd;
    private string? _guestHold;             // Null unless this node uploads as a guest.
    private bool _isDone;                   // All writes acknowledged before the shutdown are archived.

    private ArchiveSender(StoreClient client, IObjectStore store, ArchiveOptions options, string cluster, ILogger logger)
    {
        _client = client;
        _catalog = new BackupCatalog(store);
        _options = options;
        _cluster = cluster;
        _logger = logger;
        _lease = new ClusterLease(client, $"archive/{options.Chain}");
        _holds = new HistoryHolds(client);
        _time = client.Context.TimeProvider;
        _streak = new FailureStreak(_time);
        _running = client.Context.Tasks.Watch(TaskName, RunAsync());
    }

    private string TaskName => $"archive of chain {_options.Chain}";

    private string ChainHoldName => $"archive/{_options.Chain}";

    private string HoldName => _guestHold ?? ChainHoldName;

    /// <summary>Completes when the sender has been disposed, or its node or store has been closed.</summary>
    public Task Ended => _running;

    public Timestamp RestorableUntil => _unrestorable?.After ?? new(Interlocked.Read(ref _sentUpTo));

    public string? Problem => _problem ?? _unrestorable?.Why;

    /// <summary>Like <see cref="Problem"/>, but without transient errors, and until a segment is uploaded again.</summary>
    public string? LastingProblem => _streak.Lasting ?? _unrestorable?.Why;

    /// <summary>Whether the only lasting problem is that no backup leads up to the archived changes.</summary>
    public bool IsWaitingForBackup => _streak.Lasting is null && _unrestorable is not null;

    public static async Task<ArchiveSender> StartAsync(
        StoreClient client, IObjectStore store, ArchiveOptions options, string cluster, ILogger logger, CancellationToken cancellationToken)
    {
        // Errors that no retry can fix are thrown to the caller instead of being logged.
        ChainState state = await ChainState.ReadAsync(new BackupCatalog(store), options.Chain, cancellationToken).ConfigureAwait(false);
        await ChainOwnership.CheckAsync(state, cluster, options.Encryption, takesOver: false, cancellationToken).ConfigureAwait(false);
        BackupManifest[] own = [.. state.Backups.Where(backup => backup.Cluster == cluster)];
        if (own is [.., { } newest] && state.FaultOf(newest) is { } fault && own.All(backup => state.FaultOf(backup) is not null))
            throw new CorruptionException(fault.Path, fault.Offset, $"{fault.Reason} No backup of the chain '{options.Chain}' restores, so "
                + "its archive would not either. Nothing was written. Make a backup first.", fault);
        if (options.Encryption is { } encryption)
            await BackupKey.NewAsync(encryption, cancellationToken).ConfigureAwait(false);
        return new ArchiveSender(client, store, options, cluster, logger);
    }

    public ValueTask DisposeAsync() => new(StopAsync(s_segmentAge));

    /// <summary>Sends the pending changes for at most <paramref name="limit"/>, and stops.</summary>
    public async Task StopAsync(TimeSpan limit)
    {
        if (Interlocked.Exchange(ref _isDisposed, 1) == 0)
        {
            await _ending.CancelAsync().ConfigureAwait(false);
            _stop.CancelAfter(limit);
        }

        await _running.ConfigureAwait(false);
    }

    private async Task RunAsync()
    {
        // The loop runs at least once, so that even an immediate dispose archives the changes so far. During shutdown it continues until
        // everything is uploaded or the time limit has passed.
        await Task.Yield();
        while (!_isDone && !_stop.IsCancellationRequested)
        {
            try
            {
                if (await MaySendAsync().ConfigureAwait(false))
                    await SendAsync().ConfigureAwait(false);
                else
                    await FollowAsync().ConfigureAwait(false);
            }
            catch (OperationCanceledException) when (_stop.IsCancellationRequested)
            {
                break;
            }
            catch (ObjectDisposedException error)
            {
                _streak.Note(error);
                _problem = "The node has stopped, or the store was closed.";
                break;
            }
            catch (Exception error)
            {
                // Catch whatever a store or key service throws, because an archive that stops silently is only missed at restore time.
                _problem = error.Message;
                _streak.Note(error);
                _client.Context.Tasks.NoteError(TaskName, error);
                LogFailed(_logger, _options.Chain, error);
                bool isEnding = _ending.IsCancellationRequested;
                if (error is ConfigurationException)
                {
                    // The chain now belongs to another cluster or key. Release the lease, so that a node with the new key can take over at
                    // once.
                    await _lease.ReleaseAsync(_stop.Token).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
                    if (isEnding)
                        break;
                }

                _failures = isEnding && !_failedAtEnd ? 1 : _failures + 1;
                _failedAtEnd = isEnding;
                await (isEnding ? s_retriesAtEnd : s_retries).WaitAsync(_failures, _time, isEnding ? _stop.Token : _ending.Token)
                    .ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
            }
        }
    }

    private async Task<bool> MaySendAsync() =>
        _guestHold is not null || await _lease.TryHoldAsync(RestorableUntil.Value, _stop.Token).ConfigureAwait(false);

    // Another node holds the lease, so only track the progress that it publishes.
    private async Task FollowAsync()
    {
        (_problem, _unrestorable) = (null, null);
        _streak.End();
        if (_lease.Told > 0)
            Interlocked.Exchange(ref _sentUpTo, _lease.Told);
        if (_ending.IsCancellationRequested)
            _guestHold = $"archive/{_options.Chain}/{_client.Context.NextId()}";
        await WaitAsync(s_renewPause).ConfigureAwait(false);
    }

    // Uploads segments until shutdown, a failure, or the loss of the lease.
    private async Task SendAsync()
    {
        Timestamp start = await FindStartAsync().ConfigureAwait(false);
        _problem = null;
        using CancellationTokenSource feeding = CancellationTokenSource.CreateLinkedTokenSource(_stop.Token);
        KeyRange[] ranges = [.. BackupRanges.Of(KeyRange.All)];
        ArchiveBuffer buffer = new(ranges.Length, start, BufferBytesMax);
        Task[] feeds = [.. ranges.Select((range, feed) => FeedAsync(range, feed, start, buffer, feeding.Token))];
        Task failed = Task.WhenAny(feeds).Unwrap();
        try
        {
            long sent = _time.GetTimestamp(), renewed = sent;
            Timestamp? end = null;
            while (true)
            {
                if (failed.IsCompleted)
                    await failed.ConfigureAwait(false);

                // Every write that was acknowledged before the shutdown must be archived, however many segments that takes.
                if (end is null && _ending.IsCancellationRequested)
                    end = await _client.TakeTimestampAsync(_stop.Token).ConfigureAwait(false);
                bool isAtEnd = end is { } last && buffer.Reached >= last;
                if (isAtEnd || buffer.HasOmitted || buffer.Bytes >= SegmentBytes || _time.GetElapsedTime(sent) >= s_segmentAge)
                {
                    if (!await MayGoOnAsync().ConfigureAwait(false))
                        return;
                    start = await SendSegmentAsync(buffer, start).ConfigureAwait(false);
                    await HoldAsync(start).ConfigureAwait(false);
                    sent = _time.GetTimestamp();
                    _failures = 0;
                    _streak.End();
                }

                if (isAtEnd)
                {
                    // The chain's hold stays for a day, which is how long another node has to resume the archive.
                    _isDone = true;
                    if (_guestHold is not null)
                        await _holds.DropAsync(_guestHold, _stop.Token).ConfigureAwait(false);
                    await _lease.ReleaseAsync(_stop.Token).ConfigureAwait(false);
                    return;
                }

                if (_time.GetElapsedTime(renewed) >= s_renewPause)
                {
                    if (!await MaySendAsync().ConfigureAwait(false))
                        return;
                    renewed = _time.GetTimestamp();
                }

                await (end is null ? WaitAsync(s_look) : Task.Delay(s_look, _time, _stop.Token)).ConfigureAwait(false);
            }
        }
        finally
        {
            await feeding.CancelAsync().ConfigureAwait(false);
            await Task.WhenAll(feeds).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
        }
    }

    // Holds the history that is not archived yet, so that the next lease holder finds it even after hours of cluster downtime.
    private Task<HistoryHold> HoldAsync(Timestamp? sentUpTo) =>
        _holds.TakeAsync(
            HoldName, sentUpTo, $"changes for the archive of the chain {_options.Chain} that are not sent yet",
            _guestHold is not null ? s_guestHoldLife : _client.Context.Holds?.Age ?? HoldList.DefaultAge,
            _stop.Token);

    // Returns false if an unrestorable archive has got a new backup. Archiving then restarts from that backup.
    private async Task<bool> MayGoOnAsync()
    {
        List<string> backups = await _catalog.KnownAsync(_options.Chain, _stop.Token).ConfigureAwait(false);
        if (backups.SequenceEqual(_backups, StringComparer.Ordinal))
            return true;
        if (_unrestorable is not null)
            return false;
        Note(await ArchiveBase.ReadAsync(_catalog, _options, _cluster, _stop.Token).ConfigureAwait(false), RestorableUntil);
        return true;
    }

    // Chooses the start and holds the history from there. The candidates are the end of the last segment and the newest restorable
    // timestamp, and the earliest one whose history still exists wins. The second is earlier if a segment was lost, which is then uploaded
    // again. If the history of both is gone, archiving starts now, after a gap.
    //
    // A sender that died before its first segment has left only its hold. The first backup within that hold is a candidate too, or the
    // times between it and the newest backup could never be restored.
    private async Task<Timestamp> FindStartAsync()
    {
        ArchiveBase found = await ArchiveBase.ReadAsync(_catalog, _options, _cluster, _stop.Token).ConfigureAwait(false);
        Timestamp start = default, last = Timestamp.Later(found.Sent, found.Restorable);
        Timestamp held = _holds.All.FirstOrDefault(hold => hold.Name == ChainHoldName)?.At ?? Timestamp.Max;
        Timestamp firstHeld = found.LaterBackups.FirstOrDefault(backup => backup >= held && backup < last);
        foreach (Timestamp moment in new[] { Timestamp.Earlier(found.Sent, found.Restorable), firstHeld, last })
        {
            if (start.IsZero && !moment.IsZero && await TryHoldAsync(moment).ConfigureAwait(false))
                start = moment;
        }

        if (start.IsZero)
            start = (await HoldAsync(null).ConfigureAwait(false)).At;
        Timestamp before = found.Sent.IsZero ? last : found.Sent;
        if (start > before && !before.IsZero)
            LogGap(_logger, _options.Chain, before.Time, start.Time);
        _isFirst = start != found.Sent;
        Note(found, start);
        Interlocked.Exchange(ref _sentUpTo, start.Value);
        return start;
    }

    private void Note(ArchiveBase found, Timestamp start)
    {
        _backups = found.Backups;
        _unrestorable = found.ProblemAt(start) is { } why ? new Unrestorable(found.Restorable, why) : null;
    }

    private async Task<bool> TryHoldAsync(Timestamp start)
    {
        try
        {
            await HoldAsync(start).ConfigureAwait(false);
            return true;
        }
        catch (HistoryGoneException)
        {
            return false;
        }
    }

    private async Task FeedAsync(KeyRange range, int feed, Timestamp start, ArchiveBuffer buffer, CancellationToken cancellationToken)
    {
        bool hasRows = NamespaceKey.IsReserved(range.Start.Span);
        await foreach (ChangeSet set in _client.WatchAsync(
            [range], new FeedPosition(start), WatchOptions.Default, mayOmit: hasRows, cancellationToken).ConfigureAwait(false))
        {
            if (hasRows && StoreClient.IsOmitted(set))
            {
                await buffer.AddOmitted(feed, set.Position.Timestamp).WaitAsync(cancellationToken).ConfigureAwait(false);
                continue;
            }

            List<VersionRow> rows = new(set.Changes.Count);
            foreach (KeyChange change in set.Changes.Where(static each => !BackupRanges.IsLeftOut(each.Key)))
                rows.Add(RowOf(change, set.Position.Timestamp));
            await buffer.Add(feed, set.Position.Timestamp, rows).WaitAsync(cancellationToken).ConfigureAwait(false);
        }
    }

    private static VersionRow RowOf(KeyChange change, Timestamp commit)
    {
        Timestamp expiry = change.ExpiresAt is { } at ? new((ulong)at.ToUnixTimeMilliseconds() << Timestamp.CounterBits) : default;
        return new VersionRow(
            change.Key, new StoredVersion { Commit = commit, Expiry = expiry, IsDeleted = change.IsDelete }, change.Value);
    }

    private async Task<Timestamp> SendSegmentAsync(ArchiveBuffer buffer, Timestamp after)
    {
        List<VersionRow> rows = buffer.Take(out Timestamp upTo);
        Timestamp? omitted = buffer.TakeOmitted(upTo);
        if (upTo <= after)
            return after;
        Invariant.Check(rows.TrueForAll(row => row.Version.Commit > after && row.Version.Commit <= upTo));
        BackupKey? key = _options.Encryption is { } encryption
            ? await BackupKey.NewAsync(encryption, _stop.Token).ConfigureAwait(false)
            : null;
        RunWriter run = new(_catalog.Store, $"{_options.Chain}/{BackupCatalog.ArchiveFolder}", key);
        await using (run.ConfigureAwait(false))
        {
            int next = 0;
            await foreach (VersionRow large in ReadCommitAsync(omitted).ConfigureAwait(false))
            {
                for (; next < rows.Count && ArchiveBuffer.Compare(rows[next], large) < 0; next++)
                    await run.AddAsync(rows[next], _stop.Token).ConfigureAwait(false);
                await run.AddAsync(large, _stop.Token).ConfigureAwait(false);
            }
            foreach (VersionRow row in rows.Skip(next))
                await run.AddAsync(row, _stop.Token).ConfigureAwait(false);
            await run.FinishAsync(_stop.Token).ConfigureAwait(false);
            ArchiveSegment segment = new()
            {
                Cluster = _cluster,
                After = after.Value,
                UpTo = upTo.Value,
                Objects = [.. run.Tables.Select(static table => table.Object)],
                HasOnlyKeys = !NamespaceKey.IsReserved(run.Last),
                IsFirst = _isFirst,
                FeatureLevel = BackupSource.FeatureLevelOf(_client),
                Key = key is null ? null : new ManifestKey(key.KeyName, key.Wrapped),
            };
            await _catalog.AddSegmentAsync(_options.Chain, segment, _stop.Token).ConfigureAwait(false);
        }

        _isFirst = false;
        Interlocked.Exchange(ref _sentUpTo, upTo.Value);
        if (_unrestorable is null)
            _client.Context.Instruments.BackedUp(upTo);
        return upTo;
    }

    // Streams the rows of a commit that is too large for the change feed.
    private IAsyncEnumerable<VersionRow> ReadCommitAsync(Timestamp? commit) => commit is not { } at ? AsyncEnumerable.Empty<VersionRow>()
        : _client.ExportAsync(NamespaceKey.Prefix(KeyNamespace.Tables, []), at.Previous, at, _stop.Token)
            .Where(static each => !BackupRanges.IsLeftOut(each.Key))
            .Select(static each => new VersionRow(each.Key, each.Version, each.Value));

    private Task WaitAsync(TimeSpan pause) => Task.Delay(pause, _time, _ending.Token).ContinueWith(static _ => { }, TaskScheduler.Default);

    [LoggerMessage(
        EventId = 9001, Level = LogLevel.Warning, Message = "Archive of chain {Chain}: archiving failed and will be retried")]
    private static partial void LogFailed(ILogger logger, string chain, Exception error);

    [LoggerMessage(EventId = 9002, Level = LogLevel.Error,
        Message = "Archive of chain {Chain}: the changes from {From} to {To} are gone. Times from there up to the next backup cannot be "
            + "restored; make a backup now")]
    private static partial void LogGap(ILogger logger, string chain, DateTimeOffset from, DateTimeOffset to);

    /// <summary>The state in which new segments cannot be restored, because no backup and earlier segments lead up to them.</summary>
    /// <param name="After">The newest timestamp that can be restored, or zero if none can.</param>
    /// <param name="Why">The text for <see cref="Problem"/>.</param>
    private sealed record Unrestorable(Timestamp After, string Why);
}
