using System.Runtime.CompilerServices;
using ShardForge.Sql.Rows.CatalogStore;
using ShardForge.Sql.Rows.Encodings;
using ShardForge.Sql.Rows.Tables;
using ShardForge.Sql.Types;
using ShardForge.Transactions;
using ShardForge.Transactions.Staging;

namespace ShardForge.Sql.AdoNet.Feed;

/// <summary>Turns the change feed of a table's keys into changes of rows (R140).</summary>
/// <remarks>
/// One feed watches the rows and the catalog's version row, so DDL arrives in commit order with the writes. A commit at 70 is decoded with
/// the catalog at 70, and its old rows are read at 69. If it gives the table other storage, a new feed continues from 70 on that storage.
/// What an online rewrite has copied there has earlier timestamps, and the sweep of the old storage has later ones, so neither is seen.
/// A consumer that gives no position gets a reset whenever the feed starts at the present.
/// </remarks>
internal sealed class TableFeed(ShardForgeDataSource source, string name, FeedPosition? from, WatchOptions options) : IAsyncDisposable
{
    private const int RowsAtOnce = 256, BeginningTriesMax = 3;

    private static readonly TimeSpan s_retryPause = TimeSpan.FromMilliseconds(200);
    private static readonly PlacedRange s_version = SystemTables.RangeOf(SystemTables.Version.Id, SystemTables.Version.Id);

    private FeedPosition _position = from ?? FeedPosition.Now;
    private WatchedTable? _table;
    private WatchedPart[] _parts = [];
    private IAsyncEnumerator<ChangeSet>? _keys;

    private StoreClient Client => _table!.Client;

    private bool HasPosition => !_position.IsNow && !_position.IsBeginning;

    public static async IAsyncEnumerable<TableChangeSet> RunAsync(ShardForgeDataSource source, string name, FeedPosition? from,
        WatchOptions options, [EnumeratorCancellation] CancellationToken cancellationToken)
    {
        TableFeed feed = new(source, name, from, options);
        await using (feed.ConfigureAwait(false))
        {
            while (true)
                yield return await feed.NextAsync(cancellationToken).ConfigureAwait(false);
        }
    }

    public static async IAsyncEnumerable<TableRow> ReadAsync(
        ShardForgeDataSource source, string name, FeedPosition position, [EnumeratorCancellation] CancellationToken cancellationToken)
    {
        WatchedTable table = await WatchedTable.OpenAsync(source, name, cancellationToken).ConfigureAwait(false);
        Timestamp at = position.IsNow ? table.OpenedAt : position.Timestamp;
        using IDisposable history = table.Client.Context.Snapshots.Open(table.OpenedAt, at);
        RowSnapshot snapshot = new(table.Client.Context.Reads, at, OwnWrites.None);
        foreach (WatchedPart part in await table.GetPartsAsync(at, cancellationToken).ConfigureAwait(false))
        {
            await foreach ((byte[] key, byte[] value) in table.Client
                .ScanAsync(part.Rows, new ScanOptions { AtTimestamp = at }, cancellationToken).ConfigureAwait(false))
            {
                yield return await part.DecodeAsync(key, value, snapshot, [], cancellationToken).ConfigureAwait(false);
            }
        }
    }

    public ValueTask DisposeAsync() => CloseAsync();

    private ValueTask CloseAsync() => Interlocked.Exchange(ref _keys, null)?.DisposeAsync() ?? default;

    private async Task<TableChangeSet> NextAsync(CancellationToken cancellationToken)
    {
        bool hasParts = false;
        for (int tries = 1; ;)
        {
            try
            {
                _keys ??= await OpenAsync(hasParts, cancellationToken).ConfigureAwait(false);
                Invariant.Require(await _keys.MoveNextAsync().ConfigureAwait(false));
                TableChangeSet set = await TranslateAsync(_keys.Current, cancellationToken).ConfigureAwait(false);
                if (HasPosition)
                    return set;

                // The history of a new cluster begins at zero, which is no position. The table did not exist then.
                hasParts = true;
            }
            catch (HistoryGoneException) when (_position.IsBeginning && tries++ < BeginningTriesMax)
            {
                // The history limit has risen before the consumer has seen a position.
                await CloseAsync().ConfigureAwait(false);
                hasParts = false;
            }
            catch (HistoryGoneException) when (from is null)
            {
                await CloseAsync().ConfigureAwait(false);
                (_position, _table) = (FeedPosition.Now, null);
            }
            catch (Exception error) when (
                error is ShardForgeException { IsTransient: true } or ShardForgeSqlException { IsTransient: true })
            {
                await CloseAsync().ConfigureAwait(false);
                await Task.Delay(s_retryPause, cancellationToken).ConfigureAwait(false);
            }
        }
    }

    private async Task<IAsyncEnumerator<ChangeSet>> OpenAsync(bool hasParts, CancellationToken cancellationToken)
    {
        _table ??= await WatchedTable.OpenAsync(source, name, cancellationToken).ConfigureAwait(false);
        Timestamp at = HasPosition ? _position.Timestamp : _table.OpenedAt;
        if (!hasParts)
            _parts = await _table.GetPartsAsync(at, cancellationToken).ConfigureAwait(false);
        return Client.WatchAsync([s_version, .. _parts.Select(static part => part.Rows)], _position, options, mayOmit: true,
            cancellationToken).GetAsyncEnumerator(cancellationToken);
    }

    private async Task<TableChangeSet> TranslateAsync(ChangeSet set, CancellationToken cancellationToken)
    {
        Timestamp at = set.Position.Timestamp;
        WatchedPart[] parts = _parts, gone = [], added = [];
        if (!HasPosition || set.Changes.Any(static change => s_version.Contains(change.Key)))
        {
            parts = await _table!.GetPartsAsync(at, cancellationToken).ConfigureAwait(false);
            (gone, added) = (Except(_parts, parts), Except(parts, _parts));
        }

        List<TableRowChange>? changes = from is null && !HasPosition ? null
            : set.IsProgress ? []
            : await HaveRowsAsync(gone, at.Previous, cancellationToken).ConfigureAwait(false)
                || await HaveRowsAsync(added, at, cancellationToken).ConfigureAwait(false) ? null
            : await DecodeAsync(set, Except(parts, added), cancellationToken).ConfigureAwait(false);
        (_position, _parts) = (set.Position, parts);
        if (gone.Length + added.Length > 0)
            await CloseAsync().ConfigureAwait(false);
        return new TableChangeSet(set.Position, changes);

        static WatchedPart[] Except(WatchedPart[] all, WatchedPart[] others) => Array.FindAll(all, part => !others.Any(part.HasStorageOf));
    }

    private ValueTask<bool> HaveRowsAsync(WatchedPart[] parts, Timestamp at, CancellationToken cancellationToken) => parts
        .ToAsyncEnumerable()
        .SelectMany(part => Client.ScanAsync(part.Rows, new ScanOptions { AtTimestamp = at, Limit = 1 }, cancellationToken))
        .AnyAsync(cancellationToken);

    /// <returns>Null if the rows are too large to be held in memory.</returns>
    private async Task<List<TableRowChange>?> DecodeAsync(ChangeSet set, WatchedPart[] parts, CancellationToken cancellationToken)
    {
        RowSnapshot before = new(Client.Context.Reads, set.Position.Timestamp.Previous, OwnWrites.None);
        RowSnapshot after = before with { At = set.Position.Timestamp };
        List<TableRowChange> deletes = [], others = [];
        Dictionary<(LargeValue, SqlType), SqlValue> known = [];
        long room = Client.Context.Limits.TransactionBytesMax;
        foreach (WatchedPart part in parts)
        {
            await foreach (KeyChange[] some in ChangesOf(set, part, cancellationToken).Chunk(RowsAtOnce).ConfigureAwait(false))
            {
                WatchedPart earlier = _parts.First(part.HasStorageOf);
                byte[]?[] olds = await before
                    .GetManyAsync(Array.ConvertAll(some, static each => (ReadOnlyMemory<byte>)each.Key), cancellationToken)
                    .ConfigureAwait(false);
                foreach (((byte[] key, byte[]? value), byte[]? old) in some.Zip(olds))
                {
                    // A row that one transaction has inserted and deleted leaves only a tombstone.
                    if (old is null && value is null)
                        continue;
                    room -= RowEncoding.LargeValuesOf(old).Union(RowEncoding.LargeValuesOf(value)).Sum(static each => (long)each.Length);
                    if ((room -= key.Length + (old?.Length ?? 0) + (value?.Length ?? 0)) < 0)
                        return null;
                    known.Clear();
                    (value is null ? deletes : others).Add(new TableRowChange(
                        old is null ? null : await earlier.DecodeAsync(key, old, before, known, cancellationToken).ConfigureAwait(false),
                        value is null ? null : await part.DecodeAsync(key, value, after, known, cancellationToken).ConfigureAwait(false)));
                }
            }
        }

        return [.. deletes, .. others];
    }

    private IAsyncEnumerable<KeyChange> ChangesOf(ChangeSet set, WatchedPart part, CancellationToken cancellationToken) =>
        StoreClient.IsOmitted(set)
            ? Client.ExportAsync(part.Rows, set.Position.Timestamp.Previous, set.Position.Timestamp, cancellationToken)
                .Select(static row => new KeyChange(row.Key, row.Version.IsDeleted ? null : row.Value.ToArray()))
            : set.Changes.Where(change => part.Rows.Contains(change.Key)).ToAsyncEnumerable();
}
