using System.Runtime.CompilerServices;
using ShardForge.Sql.Catalog;
using ShardForge.Sql.Rows.Encodings;
using ShardForge.Sql.Rows.Feed;
using ShardForge.Sql.Rows.Tables;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Types;
using ShardForge.Transactions;

namespace ShardForge.Sql.AdoNet.Feed;

/// <summary>Turns the change feed of a table's keys into changes of rows (R140).</summary>
/// <remarks>
/// One feed watches the rows and the catalog's version row, so DDL arrives in commit order with the writes. A commit at 70 is decoded with
/// the catalog at 70, and its old rows are read at 69. If it gives the table other storage, a new feed continues from 70 on that storage.
/// What an online rewrite has copied there has earlier timestamps, and the sweep of the old storage has later ones, so neither is seen.
/// A position belongs to one database. If another one has the data source's name, the feed starts anew there with a reset (R143).
/// </remarks>
internal sealed class TableFeed(ShardForgeDataSource source, string name, FeedPosition from, WatchOptions options) : IAsyncDisposable
{
    private const int RowsAtOnce = 256, BeginningTriesMax = 3, BatchBytesMax = 8 * 1024 * 1024;

    // Exchanging two databases takes two statements, so a stream gives the second one ten seconds.
    private const int NameTriesMax = 50;

    private static readonly TimeSpan s_retryPause = TimeSpan.FromMilliseconds(200);

    private FeedPosition _position = from;
    private WatchedTable? _table;
    private WatchedVersion? _version;
    private RowFeed? _rows;
    private Task<TableChangeSet>? _next;
    private bool _hasLeftDatabase, _isGuessed;

    /// <summary>Whether the feed delivers a reset when it starts at the present, and starts there if it cannot go on.</summary>
    public bool Resets { get; init; }

    /// <summary>The OID that the table had at the starting position, or 0 if that is not known.</summary>
    public uint Followed { get; init; }

    /// <summary>The database of the starting position, or null for the one that had the name at that time.</summary>
    public DatabaseId? Database { get; init; }

    /// <summary>Whether the feed serves a cache or a consumer, which itself waits for a missing name, and prefers capitals.</summary>
    public bool IsHosted { get; init; }

    private StoreClient Client => source.Engine.Client;

    private bool HasPosition => !_position.IsNow && !_position.IsBeginning;

    private bool HasMore => _rows?.HasMore == true;

    public static async IAsyncEnumerable<TableChangeSet> RunAsync(ShardForgeDataSource source, string name, FeedPosition? from,
        WatchOptions options, [EnumeratorCancellation] CancellationToken cancellationToken)
    {
        TableFeed feed = new(source, name, from ?? FeedPosition.Now, options) { Resets = from is null };
        await using (feed.ConfigureAwait(false))
        {
            while (true)
                yield return await feed.NextAsync(cancellationToken).ConfigureAwait(false);
        }
    }

    public static async IAsyncEnumerable<TableRow> ReadAsync(
        ShardForgeDataSource source, string name, FeedPosition position, [EnumeratorCancellation] CancellationToken cancellationToken)
    {
        WatchedDatabase present = await WatchedDatabase.OpenAsync(source, cancellationToken).ConfigureAwait(false);
        Timestamp at = position.IsNow ? present.OpenedAt : position.Timestamp;
        WatchedDatabase database = await present.AsOfAsync(at, cancellationToken).ConfigureAwait(false);
        WatchedVersion version;
        try
        {
            WatchedTable table =
                await WatchedTable.OpenAsync(database, name, followed: 0, prefersCapitals: false, cancellationToken).ConfigureAwait(false);
            version = await table.GetAsync(at, cancellationToken).ConfigureAwait(false);
        }
        catch (DatabaseRenamedException)
        {
            throw new ShardForgeSqlException(DatabaseImage.Missing(source.Database));
        }

        await foreach (TableRow row in version.ReadAsync(at, cancellationToken).ConfigureAwait(false))
            yield return row;
    }

    /// <summary>Returns the next set, joined with those that have arrived behind it until it has enough changes.</summary>
    public async Task<TableChangeSet> NextBatchAsync(int changesWanted, CancellationToken cancellationToken)
    {
        TableChangeSet last = await (Interlocked.Exchange(ref _next, null) ?? NextAsync(cancellationToken)).ConfigureAwait(false);
        if (last.IsReset)
            return last;
        List<TableRowChange> changes = [.. last.Changes];
        for (long bytes = last.Bytes; HasMore && changes.Count < changesWanted && bytes < BatchBytesMax; bytes += last.Bytes)
        {
            // A reset or an error is kept for the next call, and so are rows with other columns, which may need another release.
            await ((Task)(_next = NextAsync(cancellationToken))).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
            if (_next.Exception is not null || _next.IsCanceled || await _next.ConfigureAwait(false) is not { IsReset: false } more
                || (more.Version != last.Version && more.Version.Shape != last.Version.Shape))
                break;
            (last, _next) = (more, null);
            changes.AddRange(more.Changes);
        }

        return new TableChangeSet(last.Position, changes, last.Version);
    }

    public ValueTask DisposeAsync() => CloseAsync();

    private ValueTask CloseAsync() => Interlocked.Exchange(ref _rows, null)?.DisposeAsync() ?? default;

    private async Task<TableChangeSet> NextAsync(CancellationToken cancellationToken)
    {
        bool hasVersion = false;
        for (int tries = 1; ;)
        {
            try
            {
                _rows ??= await OpenAsync(hasVersion, cancellationToken).ConfigureAwait(false);
                RowCommit commit = await _rows.NextAsync(cancellationToken).ConfigureAwait(false);
                TableChangeSet set = await TranslateAsync(commit, cancellationToken).ConfigureAwait(false);
                if (HasPosition)
                    return set;

                // The history of a new cluster begins at zero, which is no position. The table did not exist then.
                hasVersion = true;
            }
            catch (HistoryGoneException) when (_position.IsBeginning && tries++ < BeginningTriesMax)
            {
                // The history limit has risen before the consumer has seen a position.
                await CloseAsync().ConfigureAwait(false);
                hasVersion = false;
            }
            catch (HistoryGoneException) when (Resets)
            {
                await CloseAsync().ConfigureAwait(false);
                (_position, _table) = (FeedPosition.Now, null);
            }
            catch (DatabaseRenamedException)
            {
                await CloseAsync().ConfigureAwait(false);
                _table = null;
            }
            catch (Exception error) when (error is ShardForgeException { IsTransient: true } or ShardForgeSqlException { IsTransient: true }
                || (error is ShardForgeSqlException { SqlState: SqlState.UndefinedDatabase }
                    && !IsHosted && _version is not null && tries++ < NameTriesMax))
            {
                await CloseAsync().ConfigureAwait(false);
                await Task.Delay(s_retryPause, cancellationToken).ConfigureAwait(false);
            }
        }
    }

    private async Task<RowFeed> OpenAsync(bool hasVersion, CancellationToken cancellationToken)
    {
        _table ??= await OpenTableAsync(cancellationToken).ConfigureAwait(false);
        bool isResumed = HasPosition && _version is null;
        if (!hasVersion || _version is null)
        {
            _version = await _table.GetAsync(HasPosition ? _position.Timestamp : _table.Database.OpenedAt, cancellationToken)
                .ConfigureAwait(false);
        }

        if (isResumed && Resets && _version.Oid != Followed)
            throw new HistoryGoneException("The position belongs to another table.");

        // No table had the name at the position. So that may be of the table which has the name now, or of one that had lost it.
        _isGuessed |= isResumed && !Resets && _version is { Root: not null, HasName: false };
        return new RowFeed(Client, _version.Parts.Select(static part => part.Rows), _position, options, RowsAtOnce, cancellationToken);
    }

    private async Task<WatchedTable> OpenTableAsync(CancellationToken cancellationToken)
    {
        WatchedDatabase database = await WatchedDatabase.OpenAsync(source, cancellationToken).ConfigureAwait(false);
        if (Resets && HasPosition && _position.Timestamp > database.OpenedAt)
            throw new HistoryGoneException("The position is ahead of the cluster's clock.");
        DatabaseId earlier = _version?.Database.Id ?? Database
            ?? (HasPosition ? await database.AsOfAsync(_position.Timestamp, cancellationToken).ConfigureAwait(false) : database).Id;
        if (earlier != database.Id)
            (_position, _version, _hasLeftDatabase, _isGuessed) = (FeedPosition.Now, null, true, false);
        uint followed = _version?.Oid ?? (_hasLeftDatabase ? 0 : Followed);
        return await WatchedTable.OpenAsync(database, name, followed, IsHosted, cancellationToken).ConfigureAwait(false);
    }

    private async Task<TableChangeSet> TranslateAsync(RowCommit commit, CancellationToken cancellationToken)
    {
        ChangeSet set = commit.Set;
        WatchedVersion earlier = _version!;
        WatchedVersion version =
            HasPosition && !commit.ChangesCatalog ? earlier : await _table!.GetAsync(commit.At, cancellationToken).ConfigureAwait(false);
        bool isReset = set.IsProgress ? (Resets || _hasLeftDatabase) && !HasPosition
            : version != earlier && ((_isGuessed && version.HasName) || version.HasRenamedValueOf(earlier));
        TableChangeSet? decoded = isReset ? null : set.IsProgress ? new(set.Position, [], version)
            : await DecodeAsync(commit, earlier, version, cancellationToken).ConfigureAwait(false);
        (_position, _version, _isGuessed) = (set.Position, version, _isGuessed && !version.HasName);
        if (!version.HasStoragesOf(earlier))
            await CloseAsync().ConfigureAwait(false);
        return decoded ?? new TableChangeSet(set.Position, changes: null, version);
    }

    private ValueTask<bool> HasRowsAsync(Table table, Timestamp at, CancellationToken cancellationToken) => Client
        .ScanAsync(RowSnapshot.RowsOf(table), new ScanOptions { AtTimestamp = at, Limit = 1 }, cancellationToken)
        .AnyAsync(cancellationToken);

    /// <returns>Null for a reset: rows have come, gone or changed with their table, or are too large to be held in memory.</returns>
    private async Task<TableChangeSet?> DecodeAsync(
        RowCommit commit, WatchedVersion earlier, WatchedVersion version, CancellationToken cancellationToken)
    {
        FeedPosition position = commit.Set.Position;
        RowSnapshot before = RowFeed.SnapshotAt(Client, commit.At.Previous), after = before with { At = commit.At };
        List<TableRowChange> deletes = [], others = [];
        Dictionary<(LargeValue, SqlType), SqlValue> known = [];
        long bytes = 0;
        foreach (TableCommit table in await new CommitContents(Client, _rows!, commit, cancellationToken).ListAsync(
            earlier.Catalog ?? CatalogImage.Empty, earlier.Tables, version.Tables).ConfigureAwait(false))
        {
            WatchedPart? then = earlier.FindPart(table.Before), now = version.FindPart(table.After);
            if (then is null || now is null || table.Effect is not (TableEffect.Kept or TableEffect.Moved))
            {
                if ((then is not null && await HasRowsAsync(then.Table, before.At, cancellationToken).ConfigureAwait(false))
                    || (now is not null && await HasRowsAsync(now.Table, after.At, cancellationToken).ConfigureAwait(false)))
                {
                    return null;
                }

                continue;
            }

            await foreach (RowDelta[] some in table.Read!().ConfigureAwait(false))
            {
                foreach (RowDelta change in some)
                {
                    (byte[] key, byte[]? old, byte[]? value) = change;
                    bytes += RowEncoding.LargeValuesOf(old).Union(RowEncoding.LargeValuesOf(value)).Sum(static each => (long)each.Length);
                    if ((bytes += key.Length + (old?.Length ?? 0) + (value?.Length ?? 0)) > Client.Context.Limits.TransactionBytesMax)
                        return null;
                    known.Clear();
                    (value is null ? deletes : others).Add(new TableRowChange(position,
                        old is null ? null
                            : await then.DecodeAsync(change.OldKey, old, before, known, cancellationToken).ConfigureAwait(false),
                        value is null ? null : await now.DecodeAsync(key, value, after, known, cancellationToken).ConfigureAwait(false)));
                }
            }
        }

        return new TableChangeSet(position, [.. deletes, .. others], version) { Bytes = bytes };
    }
}
