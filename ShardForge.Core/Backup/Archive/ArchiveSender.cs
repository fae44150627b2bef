using Microsoft.Extensions.Logging;
using ShardForge.Backup.Catalog;
using ShardForge.Backup.Runs;
using ShardForge.Backup.Sealing;
using ShardForge.Common;
using ShardForge.Metadata.History;
using ShardForge.Mvcc;
using ShardForge.Transactions;
using ShardForge.Transactions.History;

namespace ShardForge.Backup.Archive;

/// <summary>
/// Sends every change of the cluster to a store, in segments of some seconds or megabytes, while this node holds the lease of the chain.
/// </summary>
/// <remarks><code>
/// lease ─► where did the archive end? ─► hold history from there ─► feeds of keys and of rows from there ─► buffer
///   ─► segment: tables, then their manifest ─► buffer …
/// </code>
/// A segment says from which moment to which it has everything, so a restore sees by itself where something is missing. Where the history
/// from the end of the archive on is gone, the archive begins anew behind a gap, and says so; the next backup makes the moments after it
/// reachable. Before each segment it looks whether the chain has a new backup, which may have given it to another cluster or key.
/// <para>A node that ends without the lease sends what is pending all the same, as a guest: the owner may be dead. Segments may
/// overlap.</para></remarks>
internal sealed partial class ArchiveSender : IAsyncDisposable
{
    private const long SegmentBytes = 16 * 1024 * 1024, BufferBytesMax = 3 * SegmentBytes;
    private static readonly TimeSpan s_segmentAge = TimeSpan.FromSeconds(30), s_renewPause = TimeSpan.FromSeconds(5);
    private static readonly TimeSpan s_guestHoldLife = TimeSpan.FromMinutes(10), s_look = TimeSpan.FromMilliseconds(200);
    private static readonly Backoff s_retries = new(TimeSpan.FromMilliseconds(500), TimeSpan.FromSeconds(30));

    // Somebody waits for the end, and not for long.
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
    private ulong _sentUpTo;
    private volatile string? _problem;
    private volatile Unrestorable? _unrestorable;
    private IReadOnlyList<string> _backups = [];
    private bool _isFirst;                  // the next segment does not go on from the last one
    private int _isDisposed, _failures;     // failures in a row
    private bool _failedAtEnd;
    private string? _guestHold;             // null: it is no guest
    private bool _isDone;                   // what was acknowledged before the end is sent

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
        _running = RunAsync();
    }

    private string HoldName => _guestHold ?? $"archive/{_options.Chain}";

    /// <summary>Completes when it was disposed, or its node or its store is gone for good.</summary>
    public Task Ended => _running;

    public Timestamp RestorableUntil => _unrestorable?.After ?? new(Interlocked.Read(ref _sentUpTo));

    public string? Problem => _problem ?? _unrestorable?.Why;

    public static async Task<ArchiveSender> StartAsync(
        StoreClient client, IObjectStore store, ArchiveOptions options, string cluster, ILogger logger, CancellationToken cancellationToken)
    {
        // What cannot work at all is told to the caller and not to the log.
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

    public async ValueTask DisposeAsync()
    {
        if (Interlocked.Exchange(ref _isDisposed, 1) == 0)
        {
            await _ending.CancelAsync().ConfigureAwait(false);
            _stop.CancelAfter(s_segmentAge);
        }

        await _running.ConfigureAwait(false);
    }

    private async Task RunAsync()
    {
        // Once at least: who starts and ends it at once has what came between. At the end until all is sent, or it has taken too long.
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
            catch (ObjectDisposedException)
            {
                _problem = "The node has stopped, or the store was closed.";
                break;
            }
            catch (Exception error)
            {
                // Whatever a store or a key service throws: an archive that ended without a word would be missed only at a restore.
                _problem = error.Message;
                LogFailed(_logger, _options.Chain, error);
                bool isEnding = _ending.IsCancellationRequested;
                if (error is ConfigurationException)
                {
                    // The chain is no longer this archive's. A node that has the new key may go on at once.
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

    // Another node sends, and tells how far it is.
    private async Task FollowAsync()
    {
        (_problem, _unrestorable) = (null, null);
        if (_lease.Told > 0)
            Interlocked.Exchange(ref _sentUpTo, _lease.Told);
        if (_ending.IsCancellationRequested)
            _guestHold = $"archive/{_options.Chain}/{_client.Context.NextId()}";
        await WaitAsync(s_renewPause).ConfigureAwait(false);
    }

    // As owner: until it ends, fails, or another one has taken the lease.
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

                // What was acknowledged before the end is to be sent, in however many segments.
                if (end is null && _ending.IsCancellationRequested)
                    end = await _client.TakeTimestampAsync(_stop.Token).ConfigureAwait(false);
                bool isAtEnd = end is { } last && buffer.Reached >= last;
                if (isAtEnd || buffer.Bytes >= SegmentBytes || _time.GetElapsedTime(sent) >= s_segmentAge)
                {
                    if (!await MayGoOnAsync().ConfigureAwait(false))
                        return;
                    start = await SendSegmentAsync(buffer, start).ConfigureAwait(false);
                    await HoldAsync(start).ConfigureAwait(false);
                    sent = _time.GetTimestamp();
                    _failures = 0;
                }

                if (isAtEnd)
                {
                    // The hold stays for a day: so long may pass until a node goes on.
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

    // So that the next owner finds what was not sent, also hours after this node and its cluster went down.
    private Task<HistoryHold> HoldAsync(Timestamp? sentUpTo) =>
        _holds.TakeAsync(
            HoldName, sentUpTo, $"changes for the archive of the chain {_options.Chain} that are not sent yet",
            _guestHold is not null ? s_guestHoldLife : _client.Context.Holds?.Age ?? HoldList.DefaultAge,
            _stop.Token);

    // False if there is a backup at last: the archive then begins again, from that backup.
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

    // It begins at the earlier of two moments for which the cluster still has the history, and holds that history: the end of the last
    // segment, and the newest moment that restores. The second is the earlier one if a segment was lost, which is then sent again. If
    // the history of both is gone, it begins now, after a gap.
    private async Task<Timestamp> FindStartAsync()
    {
        ArchiveBase found = await ArchiveBase.ReadAsync(_catalog, _options, _cluster, _stop.Token).ConfigureAwait(false);
        Timestamp start = default, last = Timestamp.Later(found.Sent, found.Restorable);
        foreach (Timestamp moment in new[] { Timestamp.Earlier(found.Sent, found.Restorable), last })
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
        await foreach (ChangeSet set in _client.WatchAsync(
            (PlacedRange)range, new FeedPosition(start), WatchOptions.Default, cancellationToken).ConfigureAwait(false))
        {
            List<VersionRow> rows = new(set.Changes.Count);
            foreach (KeyChange change in set.Changes)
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
        if (upTo <= after)
            return after;
        Invariant.Check(rows.TrueForAll(row => row.Version.Commit > after && row.Version.Commit <= upTo));
        BackupKey? key = _options.Encryption is { } encryption
            ? await BackupKey.NewAsync(encryption, _stop.Token).ConfigureAwait(false)
            : null;
        RunWriter run = new(_catalog.Store, $"{_options.Chain}/{BackupCatalog.ArchiveFolder}", key);
        await using (run.ConfigureAwait(false))
        {
            foreach (VersionRow row in rows)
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

    private Task WaitAsync(TimeSpan pause) => Task.Delay(pause, _time, _ending.Token).ContinueWith(static _ => { }, TaskScheduler.Default);

    [LoggerMessage(
        EventId = 9001, Level = LogLevel.Warning, Message = "Archive of chain {Chain}: it cannot go on at the moment, and tries again")]
    private static partial void LogFailed(ILogger logger, string chain, Exception error);

    [LoggerMessage(EventId = 9002, Level = LogLevel.Error,
        Message = "Archive of chain {Chain}: the changes from {From} to {To} are gone. Moments from there up to the next backup cannot be "
            + "restored; make one now")]
    private static partial void LogGap(ILogger logger, string chain, DateTimeOffset from, DateTimeOffset to);

    /// <summary>What is sent cannot be restored, because nothing leads there from a backup.</summary>
    /// <param name="After">The newest moment that does restore; zero if none does.</param>
    /// <param name="Why">For <see cref="Problem"/>.</param>
    private sealed record Unrestorable(Timestamp After, string Why);
}
