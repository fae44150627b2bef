using System.Runtime.CompilerServices;
using ShardForge.Replication;
using ShardForge.Sql.Rows.CatalogStore;
using ShardForge.Sql.Rows.Encodings;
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
/// <param name="Rows">The changes of rows in key order, or null if they are too many to be held in memory. Those that
/// <see cref="Journal"/> lists are left out.</param>
internal sealed record RowCommit(ChangeSet Set, bool ChangesCatalog, RowDelta[]? Rows)
{
    public Timestamp At => Set.Position.Timestamp;

    /// <summary>The journals of the commit's transactions, or null if they have none or the feed does not read them.</summary>
    public CommitJournal? Journal { get; init; }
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

    // Stands for an old row of which only its existence is known.
    private static readonly byte[] s_unread = [0];

    private readonly Queue<RowCommit> _ahead = new();
    private IAsyncEnumerator<ChangeSet>? _keys;

    /// <summary>The range of the journals, if the reader takes from there what they list.</summary>
    public PlacedRange? Journals { get; init; }

    /// <summary>Selects the keys that are wanted, if the ranges have others too.</summary>
    public Predicate<byte[]> IsWanted { get; init; } = static _ => true;

    /// <summary>
    /// Tells, for a row's key and whether it is the only change of its commit, if the reader of an update without large values only needs
    /// to know that there was an old row (R251). <see cref="RowDelta.Old"/> may then be no row at all. Null if it always needs the row.
    /// </summary>
    public Func<byte[], bool, bool>? IgnoresOld { get; init; }

    /// <summary>Whether the next commit has already been fetched.</summary>
    public bool HasMore => _ahead.Count > 0 || _keys?.Current?.HasMore == true;

    public static RowSnapshot SnapshotAt(StoreClient client, Timestamp at) => new(client.Context.Reads, at, OwnWrites.None);

    public async ValueTask<RowCommit> NextAsync(CancellationToken cancellationToken)
    {
        if (_ahead.Count == 0)
            await ReadAheadAsync(cancellationToken).ConfigureAwait(false);
        RowCommit commit = _ahead.Dequeue();

        // A commit that was read ahead with this one may have changed what the reader needs.
        for (int i = 0; i < commit.Rows?.Length; i++)
        {
            if (commit.Rows[i] is var row && row.Old == s_unread && !IgnoresOld!(row.Key, commit.Set.Changes.Count == 1))
            {
                byte[]?[] old = await SnapshotAt(client, commit.At.Previous)
                    .GetManyAsync([row.Key], cancellationToken).ConfigureAwait(false);
                commit.Rows[i] = row with { Old = old[0] };
            }
        }

        return commit;
    }

    /// <summary>Returns a commit's changes of one watched table, in key order and in batches. It can be enumerated again.</summary>
    public IAsyncEnumerable<RowDelta[]> ChangesOf(RowCommit commit, PlacedRange rows, CancellationToken cancellationToken) =>
        commit.Rows is { } held ? new[] { Array.FindAll(held, change => rows.Contains(change.Key)) }.ToAsyncEnumerable()
        : StoreClient.IsOmitted(commit.Set) ? ExportAsync(commit, rows, cancellationToken)
        : WithOldAsync(commit, rows, commit.Set.Changes.Where(change => rows.Contains(change.Key)).ToAsyncEnumerable(), cancellationToken);

    /// <summary>Does the same for any table, by scanning it for the versions of the commit.</summary>
    public IAsyncEnumerable<RowDelta[]> ExportAsync(RowCommit commit, PlacedRange rows, CancellationToken cancellationToken) =>
        WithOldAsync(commit, rows, client.ExportAsync(rows, commit.At.Previous, commit.At, cancellationToken)
            .Select(static row => new KeyChange(row.Key, row.Version.IsDeleted ? null : row.Value.ToArray())), cancellationToken);

    public ValueTask DisposeAsync() => _keys?.DisposeAsync() ?? default;

    private async IAsyncEnumerable<RowDelta[]> WithOldAsync(
        RowCommit commit, PlacedRange rows, IAsyncEnumerable<KeyChange> changes,
        [EnumeratorCancellation] CancellationToken cancellationToken)
    {
        if (commit.Journal is { } journal)
        {
            if (await journal.FindUnlistedAsync(rows, cancellationToken).ConfigureAwait(false) is not { } isUnlisted)
                yield break;
            changes = changes.Where(change => isUnlisted(change.Key));
        }

        await foreach (KeyChange[] some in changes.Chunk(rowsAtOnce).WithCancellation(cancellationToken).ConfigureAwait(false))
        {
            byte[]?[] olds = await SnapshotAt(client, commit.At.Previous)
                .GetManyAsync(Array.ConvertAll(some, static change => (ReadOnlyMemory<byte>)change.Key), cancellationToken)
                .ConfigureAwait(false);
            yield return [.. some.Zip(olds, static (change, old) => new RowDelta(change.Key, old, change.Value)).Where(IsChange)];
        }
    }

    // A row that one transaction has inserted and deleted leaves only a tombstone.
    private static bool IsChange(RowDelta change) => (change.Old ?? change.New) is not null;

    private async ValueTask ReadAheadAsync(CancellationToken cancellationToken)
    {
        _keys ??= client.WatchAsync(Journals is { } range ? [s_version, range, .. ranges] : [s_version, .. ranges],
            from, options with { WantsReplaced = IgnoresOld is not null }, mayOmit: true, watching).GetAsyncEnumerator(watching);

        // Each changed row has a place among the values. A large commit ends the batch, because the values would not follow it.
        Dictionary<byte[], int> places = new(KeyComparer.Instance);
        List<(ReadOnlyMemory<byte> Key, int Place)> unknown = [];
        List<int> unread = [];
        List<(KeyChange Change, int Place, bool IsListed)> changes = [];
        List<(ChangeSet Set, CommitJournal? Journal, int? End)> sets = [];
        while (sets.Count == 0 || (_keys.Current.HasMore && changes.Count < rowsAtOnce && sets[^1].End is not null))
        {
            Invariant.Require(await _keys.MoveNextAsync().ConfigureAwait(false));
            ChangeSet set = _keys.Current;
            CommitJournal? journal = Journals is { } journals ? CommitJournal.Of(client, journals, set) : null;
            bool isLarge = set.Changes.Count > rowsAtOnce || StoreClient.IsOmitted(set);
            bool mayIgnoreOld = IgnoresOld is not null && !set.Changes.Any(IsVersion);
            foreach (KeyChange change in isLarge ? [] : set.Changes)
            {
                if (IsVersion(change) || !IsWanted(change.Key))
                    continue;
                bool isListed = journal?.Lists(change.Key) == true;
                if (!places.TryGetValue(change.Key, out int place))
                {
                    places.Add(change.Key, place = places.Count);
                    if (mayIgnoreOld && change.Replaces && !RowEncoding.HasLargeValues(change.Value)
                        && IgnoresOld!(change.Key, set.Changes.Count == 1))
                        unread.Add(place);
                    else if (!isListed)
                        unknown.Add((change.Key, place));
                }

                changes.Add((change, place, isListed));
            }

            sets.Add((set, journal, isLarge ? null : changes.Count));
        }

        byte[]?[] values = new byte[]?[places.Count], read = unknown.Count == 0 ? []
            : await SnapshotAt(client, sets[0].Set.Position.Timestamp.Previous)
                .GetManyAsync(unknown.ConvertAll(static each => each.Key), cancellationToken).ConfigureAwait(false);
        for (int i = 0; i < read.Length; i++)
            values[unknown[i].Place] = read[i];
        unread.ForEach(place => values[place] = s_unread);
        List<RowDelta> rows = [];
        int next = 0;
        foreach ((ChangeSet set, CommitJournal? journal, int? end) in sets)
        {
            for (rows.Clear(); next < end; next++)
            {
                ((byte[] key, byte[]? value), int place, bool isListed) = changes[next];
                if (!isListed && new RowDelta(key, values[place], value) is var change && IsChange(change))
                    rows.Add(change);
                values[place] = value;
            }

            _ahead.Enqueue(new RowCommit(set, set.Changes.Any(IsVersion), end is null ? null : [.. rows]) { Journal = journal });
        }
    }

    private static bool IsVersion(KeyChange change) => s_version.Contains(change.Key);
}
