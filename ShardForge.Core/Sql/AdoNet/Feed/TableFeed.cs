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
/// <para>If commits at 70, 71 and 75 arrive together, their old rows are read at once, at 69. A row that 75 changes again has the value
/// that 70 gave it.</para>
/// </remarks>
internal sealed class TableFeed(ShardForgeDataSource source, string name, FeedPosition from, WatchOptions options) : IAsyncDisposable
{
    private const int RowsAtOnce = 256, BeginningTriesMax = 3, BatchBytesMax = 8 * 1024 * 1024;

    private static readonly TimeSpan s_retryPause = TimeSpan.FromMilliseconds(200);
    private static readonly PlacedRange s_version = SystemTables.RangeOf(SystemTables.Version.Id, SystemTables.Version.Id);

    // The commits that have arrived but are not decoded yet, and the values that some of their rows have at the position.
    private readonly Queue<ChangeSet> _ahead = new();
    private readonly Dictionary<byte[], byte[]?> _rows = new(ByteOrder.Instance);
    private FeedPosition _position = from;
    private WatchedTable? _table;
    private WatchedVersion? _version;
    private IAsyncEnumerator<ChangeSet>? _keys;
    private Task<TableChangeSet>? _next;

    /// <summary>Whether the feed delivers a reset when it starts at the present, and starts there if it cannot go on.</summary>
    public bool Resets { get; init; }

    /// <summary>The OID that the table had at the starting position, or 0 if that is not known.</summary>
    public uint Followed { get; init; }

    /// <inheritdoc cref="WatchedTable.PrefersCapitals"/>
    public bool PrefersCapitals { get; init; }

    private StoreClient Client => _table!.Client;

    private bool HasPosition => !_position.IsNow && !_position.IsBeginning;

    private bool HasMore => _ahead.Count > 0 || _keys?.Current.HasMore == true;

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
        WatchedTable table = await WatchedTable.OpenAsync(source, name, followed: 0, prefersCapitals: false, cancellationToken)
            .ConfigureAwait(false);
        Timestamp at = position.IsNow ? table.OpenedAt : position.Timestamp;
        WatchedVersion version = await table.GetAsync(at, cancellationToken).ConfigureAwait(false);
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

    private ValueTask CloseAsync()
    {
        _ahead.Clear();
        return Interlocked.Exchange(ref _keys, null)?.DisposeAsync() ?? default;
    }

    private async Task<TableChangeSet> NextAsync(CancellationToken cancellationToken)
    {
        bool hasVersion = false;
        for (int tries = 1; ;)
        {
            try
            {
                _keys ??= await OpenAsync(hasVersion, cancellationToken).ConfigureAwait(false);
                if (_ahead.Count == 0)
                    await ReadAheadAsync(_keys, cancellationToken).ConfigureAwait(false);
                TableChangeSet set = await TranslateAsync(_ahead.Dequeue(), cancellationToken).ConfigureAwait(false);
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
            catch (Exception error) when (
                error is ShardForgeException { IsTransient: true } or ShardForgeSqlException { IsTransient: true })
            {
                await CloseAsync().ConfigureAwait(false);
                await Task.Delay(s_retryPause, cancellationToken).ConfigureAwait(false);
            }
        }
    }

    private async Task<IAsyncEnumerator<ChangeSet>> OpenAsync(bool hasVersion, CancellationToken cancellationToken)
    {
        uint followed = _version?.Oid ?? Followed;
        _table ??= await WatchedTable.OpenAsync(source, name, followed, PrefersCapitals, cancellationToken).ConfigureAwait(false);
        bool isResumed = Resets && HasPosition && _version is null;
        if (isResumed && _position.Timestamp > _table.OpenedAt)
            throw new HistoryGoneException("The position is ahead of the cluster's clock.");
        if (!hasVersion)
            _version = await _table.GetAsync(HasPosition ? _position.Timestamp : _table.OpenedAt, cancellationToken).ConfigureAwait(false);
        if (isResumed && _version!.Oid != followed)
            throw new HistoryGoneException("The position belongs to another table.");
        return Client.WatchAsync([s_version, .. _version!.Parts.Select(static part => part.Rows)], _position, options, mayOmit: true,
            cancellationToken).GetAsyncEnumerator(cancellationToken);
    }

    private async ValueTask ReadAheadAsync(IAsyncEnumerator<ChangeSet> keys, CancellationToken cancellationToken)
    {
        _rows.Clear();
        for (int count = 0; _ahead.Count == 0 || (keys.Current.HasMore && count < RowsAtOnce); count += keys.Current.Changes.Count)
        {
            Invariant.Require(await keys.MoveNextAsync().ConfigureAwait(false));
            _ahead.Enqueue(keys.Current);
        }

        if (_ahead.Count == 1)
            return;
        byte[][] changed = [.. _ahead.Where(static set => !StoreClient.IsOmitted(set)).SelectMany(static set => set.Changes)
            .Select(static change => change.Key).Where(static key => !s_version.Contains(key))
            .Distinct(ByteOrder.Instance).Take(RowsAtOnce)];
        byte[]?[] values = await ReadAsync(changed, _ahead.Peek().Position.Timestamp.Previous, cancellationToken).ConfigureAwait(false);
        foreach ((byte[] key, byte[]? value) in changed.Zip(values))
            _rows[key] = value;
    }

    private ValueTask<byte[]?[]> ReadAsync(byte[][] keys, Timestamp at, CancellationToken cancellationToken) => keys.Length == 0 ? new([])
        : SnapshotAt(at).GetManyAsync(Array.ConvertAll(keys, static key => (ReadOnlyMemory<byte>)key), cancellationToken);

    private RowSnapshot SnapshotAt(Timestamp at) => new(Client.Context.Reads, at, OwnWrites.None);

    private async Task<TableChangeSet> TranslateAsync(ChangeSet set, CancellationToken cancellationToken)
    {
        Timestamp at = set.Position.Timestamp;
        WatchedVersion earlier = _version!, version = earlier;
        WatchedPart[] gone = [], added = [];
        if (!HasPosition || set.Changes.Any(static change => s_version.Contains(change.Key)))
        {
            version = await _table!.GetAsync(at, cancellationToken).ConfigureAwait(false);
            (gone, added) = (Except(earlier.Parts, version.Parts), Except(version.Parts, earlier.Parts));
        }

        bool isReset = set.IsProgress ? Resets && !HasPosition
            : version != earlier && (version.HasRenamedValueOf(earlier)
                || await HaveRowsAsync(gone, at.Previous, cancellationToken).ConfigureAwait(false)
                || await HaveRowsAsync(added, at, cancellationToken).ConfigureAwait(false));
        TableChangeSet? decoded = isReset ? null
            : await DecodeAsync(set, version, added.Length == 0 ? version.Parts : Except(version.Parts, added), cancellationToken)
                .ConfigureAwait(false);
        (_position, _version) = (set.Position, version);
        if (decoded is null)
            _rows.Clear();
        if (gone.Length + added.Length > 0)
            await CloseAsync().ConfigureAwait(false);
        return decoded ?? new TableChangeSet(set.Position, changes: null, version);

        static WatchedPart[] Except(WatchedPart[] all, WatchedPart[] others) => Array.FindAll(all, part => !others.Any(part.HasStorageOf));
    }

    private ValueTask<bool> HaveRowsAsync(WatchedPart[] parts, Timestamp at, CancellationToken cancellationToken) => parts
        .ToAsyncEnumerable()
        .SelectMany(part => Client.ScanAsync(part.Rows, new ScanOptions { AtTimestamp = at, Limit = 1 }, cancellationToken))
        .AnyAsync(cancellationToken);

    /// <returns>Null if the rows are too large to be held in memory.</returns>
    private async Task<TableChangeSet?> DecodeAsync(
        ChangeSet set, WatchedVersion version, WatchedPart[] parts, CancellationToken cancellationToken)
    {
        RowSnapshot before = SnapshotAt(set.Position.Timestamp.Previous), after = before with { At = set.Position.Timestamp };
        List<TableRowChange> deletes = [], others = [];
        Dictionary<(LargeValue, SqlType), SqlValue> known = [];
        long bytes = 0;
        foreach (WatchedPart part in set.IsProgress ? [] : parts)
        {
            await foreach (KeyChange[] some in ChangesOf(set, part, cancellationToken).Chunk(RowsAtOnce).ConfigureAwait(false))
            {
                WatchedPart earlier = _version!.Parts.First(part.HasStorageOf);
                byte[]?[] olds = await TakeOldAsync(some, before.At, cancellationToken).ConfigureAwait(false);
                foreach (((byte[] key, byte[]? value), byte[]? old) in some.Zip(olds))
                {
                    // A row that one transaction has inserted and deleted leaves only a tombstone.
                    if (old is null && value is null)
                        continue;
                    bytes += RowEncoding.LargeValuesOf(old).Union(RowEncoding.LargeValuesOf(value)).Sum(static each => (long)each.Length);
                    if ((bytes += key.Length + (old?.Length ?? 0) + (value?.Length ?? 0)) > Client.Context.Limits.TransactionBytesMax)
                        return null;
                    known.Clear();
                    (value is null ? deletes : others).Add(new TableRowChange(set.Position,
                        old is null ? null : await earlier.DecodeAsync(key, old, before, known, cancellationToken).ConfigureAwait(false),
                        value is null ? null : await part.DecodeAsync(key, value, after, known, cancellationToken).ConfigureAwait(false)));
                }
            }
        }

        return new TableChangeSet(set.Position, [.. deletes, .. others], version) { Bytes = bytes };
    }

    /// <summary>Returns the values that a commit has replaced, and moves those that were read ahead on to its new ones.</summary>
    private async ValueTask<byte[]?[]> TakeOldAsync(KeyChange[] changes, Timestamp before, CancellationToken cancellationToken)
    {
        byte[][] unknown = [.. changes.Select(static change => change.Key).Where(key => !_rows.ContainsKey(key))];
        byte[]?[] read = await ReadAsync(unknown, before, cancellationToken).ConfigureAwait(false), olds = new byte[]?[changes.Length];
        for (int i = 0, next = 0; i < olds.Length; i++)
        {
            if (_rows.TryGetValue(changes[i].Key, out olds[i]))
                _rows[changes[i].Key] = changes[i].Value;
            else
                olds[i] = read[next++];
        }

        return olds;
    }

    private IAsyncEnumerable<KeyChange> ChangesOf(ChangeSet set, WatchedPart part, CancellationToken cancellationToken) =>
        StoreClient.IsOmitted(set)
            ? Client.ExportAsync(part.Rows, set.Position.Timestamp.Previous, set.Position.Timestamp, cancellationToken)
                .Select(static row => new KeyChange(row.Key, row.Version.IsDeleted ? null : row.Value.ToArray()))
            : set.Changes.Where(change => part.Rows.Contains(change.Key)).ToAsyncEnumerable();
}
