using System.Buffers;
using System.Runtime.CompilerServices;
using System.Runtime.InteropServices;
using ShardForge.Replication;
using ShardForge.Sql.Rows.Encodings;
using ShardForge.Transactions;

namespace ShardForge.Sql.Rows.Feed;

/// <summary>Reads the journals of the transactions that have committed at one timestamp, and tells which rows they list (R175).</summary>
/// <remarks>
/// Some transactions have no journal, so a commit may have other rows too. The keys of a large commit are not kept in memory to find those.
/// Their hashes are summed up in buckets, once from the journal and once from the table, and only the buckets that differ are compared.
/// </remarks>
internal sealed class CommitJournal
{
    private const int Buckets = 4_096, RecordsAtOnce = 256, BytesAtOnce = 1024 * 1024;

    private readonly StoreClient _client;
    private readonly PlacedRange _range;
    private readonly ChangeSet _set;
    private readonly HashSet<byte[]>? _heldKeys;
    private Dictionary<long, ulong[]>? _sumsByStorage;
    private Dictionary<long, Predicate<byte[]>?>? _unlistedByStorage;

    private CommitJournal(StoreClient client, PlacedRange range, ChangeSet set, JournalRecord[]? held)
    {
        (_client, _range, _set, Held) = (client, range, set, held);
        _heldKeys = held is null ? null : new(held.Length, KeyComparer.Instance);
        foreach (JournalRecord record in held ?? [])
        {
            if (!record.IsOfRow)
                continue;
            _heldKeys!.Add(record.Key);
            if (record.OldKey is { } old)
                _heldKeys.Add(old);
        }
    }

    /// <summary>All records, or null if the commit is too large to be held in memory.</summary>
    public JournalRecord[]? Held { get; }

    private Timestamp At => _set.Position.Timestamp;

    /// <returns>Null if the commit is known to have no journal.</returns>
    public static CommitJournal? Of(StoreClient client, PlacedRange range, ChangeSet set)
    {
        if (StoreClient.IsOmitted(set))
            return new(client, range, set, held: null);
        Parser? parser = null;
        foreach (KeyChange change in set.Changes)
        {
            if (range.Contains(change.Key))
                (parser ??= new()).Add(change.Key);
        }

        return parser is null ? null : new(client, range, set, parser.Take());
    }

    /// <summary>Whether a journal that is <see cref="Held"/> has the changes of a key.</summary>
    public bool Lists(byte[] key) => _heldKeys!.Contains(key);

    /// <summary>Returns the records in batches, each transaction's in their order.</summary>
    public IAsyncEnumerable<JournalRecord[]> ReadAsync(CancellationToken cancellationToken) =>
        Held is { } held ? new[] { held }.ToAsyncEnumerable() : ExportAsync(cancellationToken);

    /// <summary>Returns the row that the commit has stored under a key, for a record that does not repeat it.</summary>
    public async ValueTask<byte[]> ReadStoredAsync(byte[] key, CancellationToken cancellationToken)
    {
        for (int low = 0, high = _set.Changes.Count - 1; low <= high;)
        {
            int middle = (low + high) / 2, order = _set.Changes[middle].Key.AsSpan().SequenceCompareTo(key);
            if (order == 0)
                return _set.Changes[middle].Value!;
            (low, high) = order < 0 ? (middle + 1, high) : (low, middle - 1);
        }

        return (await RowFeed.SnapshotAt(_client, At).GetManyAsync([key], cancellationToken).ConfigureAwait(false))[0]!;
    }

    /// <summary>Whether the journals have a change of a table.</summary>
    public ValueTask<bool> HasAnyAsync(PlacedRange rows, CancellationToken cancellationToken) => ReadAsync(cancellationToken)
        .AnyAsync(some => Array.Exists(some, each => each.IsOfRow && rows.Contains(each.Key)), cancellationToken);

    /// <summary>Returns a test for the rows of a table that no journal lists, or null if the commit has written no such row.</summary>
    public async ValueTask<Predicate<byte[]>?> FindUnlistedAsync(PlacedRange rows, CancellationToken cancellationToken)
    {
        if (Held is not null)
            return key => !Lists(key);
        long storage = StorageOf(rows.Keys.Start.Span);
        if (!(_unlistedByStorage ??= []).TryGetValue(storage, out Predicate<byte[]>? isUnlisted))
            _unlistedByStorage[storage] = isUnlisted = await CompareAsync(rows, storage, cancellationToken).ConfigureAwait(false);
        return isUnlisted;
    }

    private static long StorageOf(ReadOnlySpan<byte> key)
    {
        ReadOnlySpan<byte> bytes = key[NamespaceKey.HeadBytes..];
        return KeyEncoding.ReadInteger(ref bytes);
    }

    private async ValueTask<Predicate<byte[]>?> CompareAsync(PlacedRange rows, long storage, CancellationToken cancellationToken)
    {
        if (_sumsByStorage is null)
        {
            Dictionary<long, ulong[]> all = [];
            await VisitKeysAsync((of, hash, isFirst) =>
                (CollectionsMarshal.GetValueRefOrAddDefault(all, of, out _) ??= new ulong[Buckets])[hash % Buckets] += isFirst ? hash : 0,
                cancellationToken).ConfigureAwait(false);
            _sumsByStorage = all;
        }

        if (!_sumsByStorage.TryGetValue(storage, out ulong[]? ofJournal))
            return static _ => true;
        ulong[] sums = [.. ofJournal];
        await foreach ((byte[] key, _, _) in _client.ExportAsync(rows, At.Previous, At, cancellationToken).ConfigureAwait(false))
            sums[KeyComparer.Hash(key) % Buckets] -= KeyComparer.Hash(key);
        if (Array.TrueForAll(sums, static sum => sum == 0))
            return null;
        List<ulong> listed = [];
        await VisitKeysAsync((of, hash, _) =>
        {
            if (of == storage && sums[hash % Buckets] != 0)
                listed.Add(hash);
        }, cancellationToken).ConfigureAwait(false);
        listed.Sort();
        return key => KeyComparer.Hash(key) is var hash && sums[hash % Buckets] != 0 && listed.BinarySearch(hash) < 0;
    }

    private async ValueTask VisitKeysAsync(Action<long, ulong, bool> visit, CancellationToken cancellationToken)
    {
        await foreach (JournalRecord[] some in ExportAsync(cancellationToken).ConfigureAwait(false))
        {
            foreach (JournalRecord record in some.Where(static each => each.IsOfRow))
            {
                visit(StorageOf(record.Key), KeyComparer.Hash(record.Key), record.IsFirstOfKey);
                if (record.OldKey is { } old)
                    visit(StorageOf(old), KeyComparer.Hash(old), record.IsFirstOfOldKey);
            }
        }
    }

    private async IAsyncEnumerable<JournalRecord[]> ExportAsync([EnumeratorCancellation] CancellationToken cancellationToken)
    {
        Parser parser = new();
        await foreach ((byte[] key, _, _) in _client.ExportAsync(_range, At.Previous, At, cancellationToken).ConfigureAwait(false))
        {
            parser.Add(key);
            if (parser.IsFull)
                yield return parser.Take();
        }

        yield return parser.Take();
    }

    /// <summary>Joins the keys of journals, in key order, to records.</summary>
    private sealed class Parser
    {
        private readonly List<JournalRecord> _records = [];
        private readonly ArrayBufferWriter<byte> _begun = new();
        private long _bytes;

        public bool IsFull => _records.Count >= RecordsAtOnce || _bytes >= BytesAtOnce;

        public void Add(byte[] key)
        {
            ReadOnlySpan<byte> rest = JournalKeys.RecordsOf(key);
            if (_begun.WrittenCount > 0)
            {
                _begun.Write(rest);
                rest = _begun.WrittenSpan;
            }

            int length = rest.Length;
            for (; JournalRecord.TryRead(ref rest, out JournalRecord record); _bytes += record.Bytes)
                _records.Add(record);
            if (_begun.WrittenCount > 0 && rest.Length == length)
                return;
            _begun.ResetWrittenCount();
            _begun.Write(rest);
        }

        public JournalRecord[] Take()
        {
            JournalRecord[] records = [.. _records];
            _records.Clear();
            _bytes = 0;
            return records;
        }
    }
}
