using System.Buffers.Binary;
using System.Runtime.CompilerServices;
using ShardForge.Common;
using ShardForge.Metadata;
using ShardForge.Mvcc;
using ShardForge.Replication.Feed;
using ShardForge.Replication.Protocol;
using ShardForge.Routing;
using ShardForge.Routing.Feed;
using ShardForge.Transactions.Commits;
using ShardForge.Transactions.History;
using ShardForge.Transactions.Reads;
using ShardForge.Transactions.Retries;

namespace ShardForge.Transactions;

/// <summary>
/// The entry point for reading and writing the store. The public API, SQL, backup and administration all use it. Each node has one
/// instance, with its view <see cref="ForApplication"/>. Thread-safe.
/// </summary>
/// <remarks>
/// <code>
/// call ─► argument checks ─► admission control ─► a timestamp, if needed ─► router ─► leader of the shard
/// </code>
/// <para>Most methods take user keys and reject reserved ones. Table rows (<see cref="NamespaceKey"/>) are read and written in
/// transactions, and scanned and watched through a <see cref="PlacedRange"/>.</para>
/// <para>Each call's deadline is the node's operation timeout. The work is done by <see cref="AdmissionGate"/>,
/// <see cref="ReadTimestamps"/>, <see cref="StoreScan"/>, <see cref="BatchCommit"/>, <see cref="RangeDelete"/>,
/// <see cref="ClientTransaction"/> and <see cref="TransactionRetry"/>.</para>
/// </remarks>
internal sealed class StoreClient
{
    private readonly TransactionContext _context;
    private readonly ILocalReads _local;
    private readonly ReadTimestamps _timestamps;
    private readonly StoreScan _scan;
    private readonly AdmissionKind _kind = AdmissionKind.Internal;

    /// <param name="context">The node's transaction context: router, oracle, clock, limits and open snapshots.</param>
    /// <param name="local">Serves reads that need no request.</param>
    /// <param name="nearest">Serves bounded-staleness reads.</param>
    /// <param name="nodeId">This node, for error messages.</param>
    public StoreClient(TransactionContext context, ILocalReads local, BoundedStalenessReads nearest, string nodeId)
    {
        _context = context;
        _local = local;
        _timestamps = new ReadTimestamps(context, nearest, nodeId);
        _scan = new StoreScan(context, _timestamps);
        Events = new EventHistory(this, nodeId);
        ForApplication = new StoreClient(this);
    }

    private StoreClient(StoreClient own)
    {
        (_context, _local, _timestamps, _scan, Events) = (own._context, own._local, own._timestamps, own._scan, own.Events);
        (_kind, ForApplication) = (AdmissionKind.New, this);
    }

    public TransactionContext Context => _context;

    /// <summary>
    /// The same client for the application's key-value calls, which wait for admission. The other calls are the node's own work, or belong
    /// to a SQL statement that has been admitted.
    /// </summary>
    public StoreClient ForApplication { get; }

    public EventHistory Events { get; }

    // ---- reads

    /// <summary>Reads a key. Returns null if the key is absent.</summary>
    public ValueTask<byte[]?> GetAsync(ReadOnlyMemory<byte> key, ReadOptions? options, CancellationToken cancellationToken)
    {
        LongWork.OfProcess.NoteShort();
        return options is null or { At: null, AtTimestamp: null, MaxStaleness: null } && !cancellationToken.IsCancellationRequested
            && !NamespaceKey.IsReserved(key.Span) && _local.TryGetNow(key.Span, out byte[]? value)
            ? new(value)
            : GetByRequestAsync(key, options, cancellationToken);
    }

    private async ValueTask<byte[]?> GetByRequestAsync(ReadOnlyMemory<byte> key, ReadOptions? options, CancellationToken cancellationToken)
    {
        Check(cancellationToken);
        _context.CheckKey(key);
        using Deadline deadline = _context.StartDeadline(cancellationToken);
        Timestamp? readAt;
        if (options?.MaxStaleness is { } maxStaleness)
        {
            ReadTimestamps.CheckStaleness(maxStaleness, options is not { At: null, AtTimestamp: null });
            if (_local.TryGetNow(key.Span, out byte[]? value))
                return value;
            readAt = _timestamps.ChooseNearest([key], maxStaleness);
        }
        else
        {
            readAt = await _timestamps.FindAsync(options?.At, options?.AtTimestamp, deadline).ConfigureAwait(false);
        }

        using AdmissionTicket? ticket = await _context.Gate.EnterAsync(_kind, bytes: 0, deadline).ConfigureAwait(false);
        GetRequest request = new()
        {
            Key = key,
            ReadAt = readAt,
        };
        ShardResponse response = await _context.Router
            .ReadAsync(
                request, static (request, map) => map.Find(request.Key.Span), deadline,
                fromNearest: options?.MaxStaleness is not null).ConfigureAwait(false);
        return response.Value;
    }

    /// <summary>
    /// Reads many keys at one timestamp, with the shards in parallel. Returns the values in key-list order, with null for absent keys.
    /// </summary>
    public async ValueTask<byte[]?[]> GetManyAsync(
        IReadOnlyList<ReadOnlyMemory<byte>> keys, ReadOptions? options, CancellationToken cancellationToken)
    {
        ArgumentNullException.ThrowIfNull(keys);
        Check(cancellationToken);
        for (int i = 0; i < keys.Count; i++)
            _context.CheckKey(keys[i]);
        if (keys.Count == 0)
            return [];
        using Deadline deadline = _context.StartDeadline(cancellationToken);
        Timestamp? at, nearest = null;
        if (options?.MaxStaleness is { } maxStaleness)
        {
            ReadTimestamps.CheckStaleness(maxStaleness, options is not { At: null, AtTimestamp: null });
            at = nearest = _timestamps.ChooseNearest(keys, maxStaleness);
        }
        else
        {
            at = await _timestamps.FindAsync(options?.At, options?.AtTimestamp, deadline).ConfigureAwait(false);
        }

        using AdmissionTicket? ticket = await _context.Gate.EnterAsync(_kind, bytes: 0, deadline).ConfigureAwait(false);
        using OpenSnapshots.Registration snapshot = _context.Snapshots.Open(_context.Timestamps.LastKnown, at);
        Timestamp readAt = at ?? await _timestamps.TakeAsync(deadline).ConfigureAwait(false);
        int pageBytes = _context.Limits.ScanPageBytesMax;
        return await MultiGet.RunAsync(_context.Router, keys, readAt, pageBytes, passesBarrier: nearest is null, deadline)
            .ConfigureAwait(false);
    }

    /// <summary>Scans a range of user keys in key order, over all shards, at one timestamp.</summary>
    public IAsyncEnumerable<KeyValuePair<byte[], byte[]>> ScanAsync(
        KeyRange range, ScanOptions? options, CancellationToken cancellationToken) =>
        _scan.RunAsync<KeyValuePair<byte[], byte[]>, PlainEntry>(range, CheckScan(range, options), ScanContent.Values, cancellationToken);

    /// <summary>Scans a range of any namespace, within the slots that the range names.</summary>
    public IAsyncEnumerable<KeyValuePair<byte[], byte[]>> ScanAsync(
        PlacedRange range, ScanOptions options, CancellationToken cancellationToken) =>
        _scan.RunAsync<KeyValuePair<byte[], byte[]>, PlainEntry>(range, options, ScanContent.Values, cancellationToken);

    /// <summary>As <see cref="ScanAsync(KeyRange, ScanOptions, CancellationToken)"/>, with the time at which each value expires.</summary>
    public IAsyncEnumerable<ScanEntry> ScanEntriesAsync(KeyRange range, ScanOptions? options, CancellationToken cancellationToken)
    {
        ScanOptions checkedOptions = CheckScan(range, options);
        return _scan.RunAsync<ScanEntry, FullEntry>(range, checkedOptions, ScanContent.ValuesAndExpiries, cancellationToken);
    }

    /// <summary>Exports, for a backup, the newest version of each key at a timestamp. Local replicas answer where they can.</summary>
    /// <param name="range">A range of user keys or of another namespace.</param>
    /// <param name="after">For an incremental backup, exports only keys written or deleted after this timestamp. If null, exports all keys
    /// that have a value.</param>
    /// <param name="upTo">The read timestamp.</param>
    /// <param name="cancellationToken">Cancels the export.</param>
    /// <exception cref="HistoryGoneException">Tombstones written after <paramref name="after"/> may have been collected.</exception>
    public IAsyncEnumerable<(byte[] Key, StoredVersion Version, ReadOnlyMemory<byte> Value)> ExportAsync(
        PlacedRange range, Timestamp? after, Timestamp upTo, CancellationToken cancellationToken)
    {
        _context.ThrowIfDisposed();
        return _scan.RunAsync<(byte[], StoredVersion, ReadOnlyMemory<byte>), WholeVersion>(
            range, new ScanOptions { AtTimestamp = upTo }, ScanContent.Versions, cancellationToken, after);
    }

    private ScanOptions CheckScan(KeyRange range, ScanOptions? options)
    {
        _context.ThrowIfDisposed();
        _context.CheckRange(range);
        ScanOptions checkedOptions = options ?? new ScanOptions();
        ArgumentOutOfRangeException.ThrowIfNegative(checkedOptions.Limit ?? 0, nameof(options));
        return checkedOptions;
    }

    /// <summary>
    /// Takes a new timestamp from the oracle. A read at that timestamp sees every write that was acknowledged before this call.
    /// </summary>
    /// <exception cref="ShardUnavailableException">The oracle did not answer in time.</exception>
    public async ValueTask<Timestamp> TakeTimestampAsync(CancellationToken cancellationToken, ReadIntent? intent = null)
    {
        Check(cancellationToken);
        if (_context.Timestamps.NextAtOnce() is { IsZero: false } now)
            return now;
        using Deadline deadline = _context.StartDeadline(cancellationToken);
        return await _timestamps.TakeAsync(deadline, intent).ConfigureAwait(false);
    }

    /// <summary>Streams every change committed in a range after a position, in commit order, until cancelled.</summary>
    public IAsyncEnumerable<ChangeSet> WatchAsync(
        KeyRange range, FeedPosition from, WatchOptions? options, CancellationToken cancellationToken)
    {
        WatchOptions checkedOptions = options ?? WatchOptions.Default;
        checkedOptions.Validate();
        _context.ThrowIfDisposed();
        _context.ThrowIfRejected();
        _context.CheckRange(range);
        return WatchAsync((PlacedRange)range, from, checkedOptions, cancellationToken);
    }

    /// <summary>
    /// Streams the changes of a range of any namespace, within the slots that it names. Each enumeration is a separate feed.
    /// </summary>
    public IAsyncEnumerable<ChangeSet> WatchAsync(
        PlacedRange range, FeedPosition from, WatchOptions options, CancellationToken cancellationToken) =>
        WatchAsync([range], from, options, mayOmit: false, cancellationToken);

    /// <summary>Whether a commit's changes of tables were cut short (R92). <see cref="ExportAsync"/> can read them, in key order.</summary>
    public static bool IsOmitted(ChangeSet set) => set.Changes is [.., var last] && last.Key.AsSpan().SequenceEqual(ChangePage.OmittedKey);

    /// <summary>
    /// Streams the changes of disjoint ranges. With <paramref name="mayOmit"/>, the caller must look for <see cref="IsOmitted"/>.
    /// </summary>
    public async IAsyncEnumerable<ChangeSet> WatchAsync(
        PlacedRange[] ranges, FeedPosition from, WatchOptions options, bool mayOmit,
            [EnumeratorCancellation] CancellationToken cancellationToken)
    {
        Check(cancellationToken);
        ChangeFeed feed = new(_context.Router, new ChangeFeedSettings
        {
            StartDeadline = _context.StartDeadline,
            TakeTimestamp = _timestamps.TakeAsync,
            NextId = _context.NextId,
            ThrowIfDisposed = _context.ThrowIfDisposed,
            Track = _context.Background.Track,
            TimeProvider = _context.TimeProvider,
            ProgressInterval = options.ProgressInterval,
            Demand = options.Demand,
            MayOmit = mayOmit,
            TellsReplaced = options.WantsReplaced,
            PageBytesMax = _context.Limits.ScanPageBytesMax,
        }, ranges);
        using OpenFeeds.Reader reader = _context.Feeds.Open();
        await foreach (ChangeSet changes in feed.RunAsync(from, cancellationToken).ConfigureAwait(false))
        {
            yield return changes;
            reader.Position = changes.Position.Timestamp;
        }
    }

    // ---- writes

    /// <summary>Writes a value.</summary>
    public ValueTask PutAsync(
        ReadOnlyMemory<byte> key, ReadOnlyMemory<byte> value, WriteOptions? options, CancellationToken cancellationToken) =>
        PutOrDeleteAsync(key, value, options, cancellationToken);

    /// <summary>Deletes a key, whether it is there or not.</summary>
    public ValueTask DeleteAsync(ReadOnlyMemory<byte> key, WriteOptions? options, CancellationToken cancellationToken) =>
        PutOrDeleteAsync(key, null, options, cancellationToken);

    private async ValueTask PutOrDeleteAsync(
        ReadOnlyMemory<byte> key, ReadOnlyMemory<byte>? value, WriteOptions? options, CancellationToken cancellationToken)
    {
        Check(cancellationToken);
        _context.CheckKey(key);
        if (value is { } bytes)
            _context.CheckValue(bytes);
        else
            TransactionContext.CheckDelete(options);
        long life = WriteOptions.ToTtlMilliseconds(options?.TimeToLive);
        using Deadline deadline = _context.StartDeadline(cancellationToken);
        await WriteOneAsync(new KeyWrite(key, value) { LifeMilliseconds = life }, deadline).ConfigureAwait(false);
    }

    /// <summary>
    /// Writes a value, or deletes the key if the value is null, provided that the key holds the expected value. A null expected value means
    /// that the key must be absent.
    /// </summary>
    /// <returns>Whether the write happened.</returns>
    public async ValueTask<bool> CompareAndSetAsync(
        ReadOnlyMemory<byte> key, byte[]? expected, byte[]? value, WriteOptions? options, CancellationToken cancellationToken)
    {
        Check(cancellationToken);
        if (value is null)
            TransactionContext.CheckDelete(options);
        _context.CheckKey(key);
        if (expected is not null)
            _context.CheckValue(expected);
        if (value is not null)
            _context.CheckValue(value);
        long life = WriteOptions.ToTtlMilliseconds(options?.TimeToLive);
        KeyWrite write = new(key, AsMemory(value)) { LifeMilliseconds = life };
        using Deadline deadline = _context.StartDeadline(cancellationToken);
        ShardResponse response = await WriteOneAsync(write, deadline, hasCondition: true, expected: expected).ConfigureAwait(false);
        return response.Status == ShardStatus.Ok;
    }

    /// <summary>Atomically changes a number at its shard's leader, with any <see cref="ValueChange"/> except an append.</summary>
    /// <returns>The new number.</returns>
    public async ValueTask<long> ChangeNumberAsync(
        ReadOnlyMemory<byte> key, ValueChange change, long operand, CancellationToken cancellationToken)
    {
        byte[] bytes = new byte[sizeof(long)];
        BinaryPrimitives.WriteInt64LittleEndian(bytes, operand);
        return BinaryPrimitives.ReadInt64LittleEndian(await ChangeAsync(key, change, bytes, cancellationToken).ConfigureAwait(false));
    }

    /// <summary>Atomically appends bytes to a value at its shard's leader.</summary>
    /// <returns>The new length of the value.</returns>
    public async ValueTask<int> AppendAsync(ReadOnlyMemory<byte> key, ReadOnlyMemory<byte> suffix, CancellationToken cancellationToken) =>
        (await ChangeAsync(key, ValueChange.Append, suffix, cancellationToken).ConfigureAwait(false)).Length;

    private async ValueTask<byte[]> ChangeAsync(
        ReadOnlyMemory<byte> key, ValueChange change, ReadOnlyMemory<byte> operand, CancellationToken cancellationToken)
    {
        Check(cancellationToken);
        _context.CheckKey(key);
        _context.CheckValue(operand);
        using Deadline deadline = _context.StartDeadline(cancellationToken);
        ShardResponse response = await WriteOneAsync(new KeyWrite(key, operand), deadline, change).ConfigureAwait(false);
        if (response.Status == ShardStatus.Ok && response.Value is { } value)
            return value;
        string message = $"{change} on key {ByteOrder.Show(key.Span)} is not possible: {response.Message} Nothing was written.";
        throw change == ValueChange.Append && response.Value is { Length: sizeof(long) } wouldBe
            ? new LimitExceededException(nameof(Limits.ValueBytesMax), _context.Limits.ValueBytesMax, BitConverter.ToInt64(wouldBe),
                message)
            : new ShardForgeException(message);
    }

    private async ValueTask<ShardResponse> WriteOneAsync(
        KeyWrite write, Deadline deadline, ValueChange change = ValueChange.None, bool hasCondition = false, byte[]? expected = null)
    {
        long bytes = write.Key.Length + (write.Value?.Length ?? 0);
        using AdmissionTicket? ticket = await _context.Gate.EnterAsync(_kind, bytes, deadline).ConfigureAwait(false);

        // The run is a copy, because the write continues after its caller has given up (R09) and may have reused the memory.
        WriteRequest request = new()
        {
            Id = _context.NextId(),
            KnownTimestamp = _context.Timestamps.LastKnown,
            Writes = [write],
            Change = change,
            HasCondition = hasCondition,
            ExpectedValue = AsMemory(expected),
        };
        return await _context.Router.WriteAsync(request, SingleShard.Find, deadline).ConfigureAwait(false);
    }

    /// <summary>Writes a batch atomically, over any number of shards.</summary>
    public async ValueTask WriteAsync(WriteBatch batch, CancellationToken cancellationToken)
    {
        ArgumentNullException.ThrowIfNull(batch);
        Check(cancellationToken);
        if (batch.Count == 0)
            return;
        WriteRun writes = CollapseWrites(batch, out long bytes);
        using Deadline deadline = _context.StartDeadline(cancellationToken);
        using AdmissionTicket? ticket = await _context.Gate.EnterAsync(_kind, bytes, deadline).ConfigureAwait(false);
        await BatchCommit.RunAsync(_context, writes, deadline.Remaining, cancellationToken).ConfigureAwait(false);
    }

    // Returns the last operation on each key, in key order.
    private WriteRun CollapseWrites(WriteBatch batch, out long bytes)
    {
        SortedDictionary<byte[], (byte[]? Value, long LifeMilliseconds)> last = new(ByteOrder.Instance);
        foreach ((byte[] key, byte[]? value, long life) in batch.Operations)
        {
            _context.CheckKey(key);
            if (value is not null)
                _context.CheckValue(value);
            last[key] = (value, life);
        }

        bytes = 0;
        KeyWrite[] writes = new KeyWrite[last.Count];
        int count = 0;
        foreach ((byte[] key, (byte[]? value, long life)) in last)
        {
            bytes += key.Length + (value?.Length ?? 0);
            writes[count++] = new KeyWrite(key, AsMemory(value)) { LifeMilliseconds = life };
        }

        long bytesMax = _context.Limits.TransactionBytesMax;
        return bytes <= bytesMax
            ? WriteRun.Of(writes)
            : throw new LimitExceededException(nameof(Limits.TransactionBytesMax), bytesMax, bytes,
                $"A batch of {count:N0} writes with {bytes:N0} bytes of keys and values is over the limit of {bytesMax:N0} "
                + "(Limits.TransactionBytesMax). Nothing was written.");
    }

    /// <summary>Deletes every key of a range. A large range is deleted in several atomic batches.</summary>
    /// <returns>The number of keys deleted.</returns>
    public async ValueTask<long> DeleteRangeAsync(KeyRange range, CancellationToken cancellationToken)
    {
        Check(cancellationToken);
        ScanOptions options = CheckScan(range, options: null);
        using (Deadline deadline = _context.StartDeadline(cancellationToken))
            await _context.Router.Abandoned.SettleAsync(range, deadline).ConfigureAwait(false);
        IAsyncEnumerable<byte[]> keys = _scan.RunAsync<byte[], KeyOnlyEntry>(range, options, ScanContent.None, cancellationToken);
        return await new RangeDelete(_context).RunAsync(keys, cancellationToken).ConfigureAwait(false);
    }

    // ---- transactions

    /// <summary>Starts a transaction and takes its snapshot. The caller must commit it or roll it back.</summary>
    public ValueTask<ClientTransaction> BeginTransactionAsync(
        TransactionOptions? options, CancellationToken cancellationToken, ReadIntent? intent = null)
    {
        TransactionOptions checkedOptions = options ?? TransactionOptions.Default;
        checkedOptions.Validate();
        Check(cancellationToken);
        return BeginAsync(checkedOptions, _context.TimeProvider.GetTimestamp(), age: null, cancellationToken, intent);
    }

    /// <summary>
    /// Starts a transaction that will only read. If the oracle is on this node, the call is synchronous.
    /// </summary>
    public ValueTask<ClientTransaction> BeginReadingAsync(
        TransactionOptions options, ReadIntent? intent, CancellationToken cancellationToken)
    {
        Check(cancellationToken);
        OpenSnapshots.Registration snapshot = _context.Snapshots.Open(_context.Timestamps.LastKnown);
        if (!options.IsReadOnly && _context.Timestamps.NextAtOnce() is { IsZero: false } start)
            return new(new ClientTransaction(_context, options, start, start, snapshot.OpenedAt, snapshot));
        snapshot.Dispose();
        return BeginTransactionAsync(options, cancellationToken, intent);
    }

    /// <summary>Starts a transaction without asking the oracle. Its snapshot may be out of date, and must not be read (R82).</summary>
    public ClientTransaction BeginAtLastKnown(TransactionOptions options, long begun) =>
        BeginAt(_context.Timestamps.LastKnown, options, begun);

    /// <summary>Starts a transaction at a timestamp that the oracle has issued a moment ago.</summary>
    public ClientTransaction BeginAt(Timestamp start, TransactionOptions options, long begun)
    {
        _context.ThrowIfDisposed();
        _context.ThrowIfRejected();
        return new ClientTransaction(_context, options, start, start, begun, _context.Snapshots.Open(start));
    }

    /// <summary>Runs work in a transaction and commits it. After a transient error, the work is retried in a new transaction.</summary>
    /// <typeparam name="T">The result of the work.</typeparam>
    /// <param name="work">Called once per attempt with that attempt's transaction, which it must not commit.</param>
    /// <param name="options">The isolation level, the number of attempts and their total timeout, or null for the defaults.</param>
    /// <param name="cancellationToken">Cancels the call. A commit that is already in flight may still happen.</param>
    public Task<T> RunInTransactionAsync<T>(
        Func<ClientTransaction, CancellationToken, Task<T>> work, TransactionOptions? options, CancellationToken cancellationToken) =>
        new TransactionRetry(this, _context, options ?? TransactionOptions.Default).RunAsync(work, cancellationToken);

    /// <summary>Starts the transaction for one attempt of a call.</summary>
    /// <param name="options">The options, already validated.</param>
    /// <param name="begun">When the call began, by the node's monotonic clock.</param>
    /// <param name="age">The timestamp of the call's first attempt, or null if this is the first.</param>
    /// <param name="cancellationToken">Ends the wait.</param>
    /// <param name="intent">What the transaction reads first, if that is known.</param>
    internal async ValueTask<ClientTransaction> BeginAsync(
        TransactionOptions options, long begun, Timestamp? age, CancellationToken cancellationToken, ReadIntent? intent = null)
    {
        using Deadline deadline = _context.StartDeadline(options, begun, cancellationToken);
        Timestamp? at = await _timestamps.FindAsync(options.At, options.AtTimestamp, deadline).ConfigureAwait(false);

        // A retry is admitted as a call that is already in progress.
        AdmissionKind kind = _kind == AdmissionKind.New && age is not null ? AdmissionKind.UnderWay : _kind;
        using AdmissionTicket? ticket = await _context.Gate.EnterAsync(kind, bytes: 0, deadline).ConfigureAwait(false);
        OpenSnapshots.Registration snapshot = _context.Snapshots.Open(_context.Timestamps.LastKnown, at);
        try
        {
            Timestamp start = at ?? (_context.Timestamps.NextAtOnce() is { IsZero: false } now
                ? now : await _timestamps.TakeAsync(deadline, intent).ConfigureAwait(false));
            return new ClientTransaction(_context, options, start, age ?? start, begun, snapshot) { IsOfApplication = ticket is not null };
        }
        catch
        {
            snapshot.Dispose();
            throw;
        }
    }

    private void Check(CancellationToken cancellationToken)
    {
        _context.ThrowIfDisposed();
        _context.ThrowIfRejected();
        cancellationToken.ThrowIfCancellationRequested();
    }

    // The implicit conversion would turn a null array into an empty value.
    private static ReadOnlyMemory<byte>? AsMemory(byte[]? bytes) => bytes is null ? null : (ReadOnlyMemory<byte>?)bytes;
}
