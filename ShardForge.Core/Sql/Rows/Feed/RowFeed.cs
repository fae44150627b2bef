using System.Runtime.CompilerServices;
using ShardForge.Sql.Rows.CatalogStore;
using ShardForge.Sql.Rows.Tables;
using ShardForge.Transactions;
using ShardForge.Transactions.Staging;

namespace ShardForge.Sql.Rows.Feed;

/// <summary>The stored values of a row before and after a commit. At most one of them is null.</summary>
internal readonly record struct RowDelta(byte[] Key, byte[]? Old, byte[]? New)
{
    /// <summary>The key of the old value, which is another one if the commit has moved the table.</summary>
    public byte[] OldKey { get => field ?? Key; init; }
}

/// <summary>A commit or a progress mark of a <see cref="RowFeed"/>.</summary>
/// <param name="Set">The changes of keys.</param>
/// <param name="ChangesCatalog">Whether the commit has run DDL.</param>
/// <param name="Rows">The changes of rows in key order, or null if they are too many to be held in memory.</param>
internal sealed record RowCommit(ChangeSet Set, bool ChangesCatalog, RowDelta[]? Rows)
{
    public Timestamp At => Set.Position.Timestamp;
}

/// <summary>Adds the old values to the change feed of rows, and tells which commits have changed the catalog (R140).</summary>
/// <remarks>
/// If commits at 70, 71 and 75 arrive together, their old rows are read at once, at 69. A row that 75 changes again has the value that 70
/// gave it. After an exception the feed must be disposed.
/// </remarks>
internal sealed class RowFeed(StoreClient client, IEnumerable<PlacedRange> ranges, FeedPosition from, WatchOptions options,
    int rowsAtOnce, CancellationToken watching) : IAsyncDisposable
{
    private static readonly PlacedRange s_version = SystemTables.RangeOf(SystemTables.Version.Id, SystemTables.Version.Id);

    private readonly Queue<RowCommit> _ahead = new();
    private readonly IAsyncEnumerator<ChangeSet> _keys =
        client.WatchAsync([s_version, .. ranges], from, options, mayOmit: true, watching).GetAsyncEnumerator(watching);

    /// <summary>Selects the keys that are wanted, if the ranges have others too.</summary>
    public Predicate<byte[]> IsWanted { get; init; } = static _ => true;

    /// <summary>Whether the next commit has already been fetched.</summary>
    public bool HasMore => _ahead.Count > 0 || _keys.Current?.HasMore == true;

    public static RowSnapshot SnapshotAt(StoreClient client, Timestamp at) => new(client.Context.Reads, at, OwnWrites.None);

    public async ValueTask<RowCommit> NextAsync(CancellationToken cancellationToken)
    {
        if (_ahead.Count == 0)
            await ReadAheadAsync(cancellationToken).ConfigureAwait(false);
        return _ahead.Dequeue();
    }

    /// <summary>Returns a commit's changes of one watched table, in key order and in batches. It can be enumerated again.</summary>
    public IAsyncEnumerable<RowDelta[]> ChangesOf(RowCommit commit, PlacedRange rows, CancellationToken cancellationToken) =>
        commit.Rows is { } held ? new[] { Array.FindAll(held, change => rows.Contains(change.Key)) }.ToAsyncEnumerable()
        : StoreClient.IsOmitted(commit.Set) ? ExportAsync(rows, commit.At, cancellationToken)
        : WithOldAsync(commit.Set.Changes.Where(change => rows.Contains(change.Key)).ToAsyncEnumerable(), commit.At, cancellationToken);

    /// <summary>Does the same for any table, by scanning it for the versions of the commit.</summary>
    public IAsyncEnumerable<RowDelta[]> ExportAsync(PlacedRange rows, Timestamp at, CancellationToken cancellationToken) =>
        WithOldAsync(client.ExportAsync(rows, at.Previous, at, cancellationToken)
            .Select(static row => new KeyChange(row.Key, row.Version.IsDeleted ? null : row.Value.ToArray())), at, cancellationToken);

    public ValueTask DisposeAsync() => _keys.DisposeAsync();

    private async IAsyncEnumerable<RowDelta[]> WithOldAsync(
        IAsyncEnumerable<KeyChange> changes, Timestamp at, [EnumeratorCancellation] CancellationToken cancellationToken)
    {
        await foreach (KeyChange[] some in changes.Chunk(rowsAtOnce).WithCancellation(cancellationToken).ConfigureAwait(false))
        {
            byte[]?[] olds = await SnapshotAt(client, at.Previous)
                .GetManyAsync(Array.ConvertAll(some, static change => (ReadOnlyMemory<byte>)change.Key), cancellationToken)
                .ConfigureAwait(false);
            yield return [.. some.Zip(olds, static (change, old) => new RowDelta(change.Key, old, change.Value)).Where(IsChange)];
        }
    }

    // A row that one transaction has inserted and deleted leaves only a tombstone.
    private static bool IsChange(RowDelta change) => (change.Old ?? change.New) is not null;

    private async ValueTask ReadAheadAsync(CancellationToken cancellationToken)
    {
        // Each changed row has a place among the values. A large commit ends the batch, because the values would not follow it.
        Dictionary<byte[], int> places = new(ByteOrder.Instance);
        List<ReadOnlyMemory<byte>> keys = [];
        List<(KeyChange Change, int Place)> changes = [];
        List<(ChangeSet Set, int? End)> sets = [];
        while (sets.Count == 0 || (_keys.Current.HasMore && changes.Count < rowsAtOnce && sets[^1].End is not null))
        {
            Invariant.Require(await _keys.MoveNextAsync().ConfigureAwait(false));
            bool isLarge = _keys.Current.Changes.Count > rowsAtOnce || StoreClient.IsOmitted(_keys.Current);
            foreach (KeyChange change in isLarge ? [] : _keys.Current.Changes)
            {
                if (IsVersion(change) || !IsWanted(change.Key))
                    continue;
                if (!places.TryGetValue(change.Key, out int place))
                {
                    places.Add(change.Key, place = keys.Count);
                    keys.Add(change.Key);
                }

                changes.Add((change, place));
            }

            sets.Add((_keys.Current, isLarge ? null : changes.Count));
        }

        byte[]?[] values = keys.Count == 0 ? []
            : await SnapshotAt(client, sets[0].Set.Position.Timestamp.Previous).GetManyAsync(keys, cancellationToken).ConfigureAwait(false);
        int next = 0;
        foreach ((ChangeSet set, int? end) in sets)
        {
            RowDelta[]? rows = end is null ? null : new RowDelta[end.Value - next];
            for (int i = 0; i < rows?.Length; i++)
            {
                ((byte[] key, byte[]? value), int place) = changes[next++];
                (rows[i], values[place]) = (new RowDelta(key, values[place], value), value);
            }

            _ahead.Enqueue(new RowCommit(
                set, set.Changes.Any(IsVersion), rows is null || Array.TrueForAll(rows, IsChange) ? rows : Array.FindAll(rows, IsChange)));
        }
    }

    private static bool IsVersion(KeyChange change) => s_version.Contains(change.Key);
}
