using System.Buffers.Binary;
using System.Runtime.CompilerServices;
using ShardForge.Common;
using ShardForge.Metadata;
using ShardForge.Mvcc;
using ShardForge.Replication;
using ShardForge.Routing;
using ShardForge.Routing.Feed;

namespace ShardForge.Transactions;

/// <summary>
/// Reads and writes the store. Whatever is above this layer (the public classes, SQL, backup, administration) goes through here. One for a
/// node, safe for concurrent use.
/// </summary>
/// <remarks><code>
/// call ─► check of the arguments ─► admission (so many calls at a time) ─► a timestamp, where needed ─► router ─► leader of the shard
/// </code>
/// Keys and ranges are the user's, and reserved ones are refused. Rows of tables (<see cref="NamespaceKey"/>) are read and written in a
/// transaction, and scanned and watched as a <see cref="PlacedRange"/>.
/// <para>Each call has the operation timeout of the node as its deadline. Parts: <see cref="CallGates"/>,
/// <see cref="ReadTimestamps"/>, <see cref="StoreScan"/>, <see cref="BatchCommit"/>, <see cref="RangeDelete"/>,
/// <see cref="ClientTransaction"/>, <see cref="TransactionRetry"/>.</para>
/// </remarks>
internal sealed class StoreClient
{
    private readonly TransactionContext _context;
    private readonly ILocalReads _local;
    private readonly ReadTimestamps _timestamps;
    private readonly StoreScan _scan;

    /// <param name="context">What the transactions of the node share: router, oracle, clock, limits, open snapshots.</param>
    /// <param name="local">Answers where no request is needed.</param>
    /// <param name="nearest">For reads that may be a little old.</param>
    /// <param name="nodeId">Named in errors.</param>
    public StoreClient(TransactionContext context, ILocalReads local, NearestReads nearest, string nodeId)
    {
        _context = context;
        _local = local;
        _timestamps = new ReadTimestamps(context, nearest, nodeId);
        _scan = new StoreScan(context, _timestamps);
    }

    /// <summary>What the transactions of the node share.</summary>
    public TransactionContext Context => _context;

    // ---- reads

    /// <summary>Reads a key; null: it is absent.</summary>
    public ValueTask<byte[]?> GetAsync(ReadOnlyMemory<byte> key, ReadOptions? options, CancellationToken cancellationToken) =>
        options is null or { At: null, AtTimestamp: null, MaxStaleness: null } && !cancellationToken.IsCancellationRequested
            && !NamespaceKey.IsReserved(key.Span) && _local.TryGetNow(key.Span, out byte[]? value)
            ? new(value)
            : GetByRequestAsync(key, options, cancellationToken);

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

        CallGate gate = _context.Gates.Of(0);
        await gate.EnterAsync(0, deadline).ConfigureAwait(false);
        try
        {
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
        finally
        {
            gate.Leave(0);
        }
    }

    /// <summary>
    /// Reads many keys at one timestamp, the shards side by side. Values in the order of the keys; null: the key is absent.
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

        CallGate gate = _context.Gates.Of(0);
        await gate.EnterAsync(0, deadline).ConfigureAwait(false);
        try
        {
            using OpenSnapshots.Registration snapshot = _context.Snapshots.Open(_context.Timestamps.LastKnown, at);
            Timestamp readAt = at ?? await _timestamps.TakeAsync(deadline).ConfigureAwait(false);
            int pageBytes = _context.Limits.ScanPageBytesMax;
            return await MultiGet.RunAsync(_context.Router, keys, readAt, pageBytes, fromNearest: nearest is not null, deadline)
                .ConfigureAwait(false);
        }
        finally
        {
            gate.Leave(0);
        }
    }

    /// <summary>The entries of a range in key order, over all shards, at one timestamp.</summary>
    public IAsyncEnumerable<KeyValuePair<byte[], byte[]>> ScanAsync(
        KeyRange range, ScanOptions? options, CancellationToken cancellationToken) =>
        _scan.RunAsync<KeyValuePair<byte[], byte[]>, PlainEntry>(range, CheckScan(range, options), ScanContent.Values, cancellationToken);

    /// <summary>The same of a range of whatever name space, in the slots that it names.</summary>
    public IAsyncEnumerable<KeyValuePair<byte[], byte[]>> ScanAsync(
        PlacedRange range, ScanOptions options, CancellationToken cancellationToken) =>
        _scan.RunAsync<KeyValuePair<byte[], byte[]>, PlainEntry>(range, options, ScanContent.Values, cancellationToken);

    /// <summary>As <see cref="ScanAsync(KeyRange, ScanOptions, CancellationToken)"/>, with the time at which each value expires.</summary>
    /// <exception cref="FeatureNotReadyException">A node runs a build that does not know values that expire.</exception>
    public IAsyncEnumerable<ScanEntry> ScanEntriesAsync(KeyRange range, ScanOptions? options, CancellationToken cancellationToken)
    {
        ScanOptions checkedOptions = CheckScan(range, options);
        _context.Features.CheckKnown(FeatureLevels.Expiry);
        return _scan.RunAsync<ScanEntry, FullEntry>(range, checkedOptions, ScanContent.ValuesAndExpiries, cancellationToken);
    }

    /// <summary>
    /// The newest version of each key at a timestamp, as it lies in its shard: for backups. A replica of this node answers where it can.
    /// </summary>
    /// <param name="range">Of the user's keys or of a name space.</param>
    /// <param name="after">Only keys that were written or deleted above it, deleted ones too; null: all keys that have a value.</param>
    /// <param name="upTo">The moment.</param>
    /// <param name="cancellationToken">Ends it.</param>
    /// <exception cref="FeatureNotReadyException">A node runs a build that cannot send whole versions.</exception>
    /// <exception cref="HistoryGoneException">What was deleted after <paramref name="after"/> may be gone.</exception>
    public IAsyncEnumerable<(byte[] Key, StoredVersion Version, ReadOnlyMemory<byte> Value)> ExportAsync(
        KeyRange range, Timestamp? after, Timestamp upTo, CancellationToken cancellationToken)
    {
        _context.ThrowIfDisposed();
        _context.Features.CheckKnown(FeatureLevels.Namespaces);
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

    /// <summary>A new timestamp of the oracle: a read at it sees every write that was acknowledged before this call.</summary>
    /// <exception cref="ShardUnavailableException">The oracle did not answer in time.</exception>
    public async ValueTask<Timestamp> TakeTimestampAsync(CancellationToken cancellationToken)
    {
        Check(cancellationToken);
        if (_context.Timestamps.NextAtOnce() is { IsZero: false } now)
            return now;
        using Deadline deadline = _context.StartDeadline(cancellationToken);
        return await _timestamps.TakeAsync(deadline).ConfigureAwait(false);
    }

    /// <summary>Everything that is committed in a range behind a position, in the order of the commits, without an end.</summary>
    public IAsyncEnumerable<ChangeSet> WatchAsync(
        KeyRange range, FeedPosition from, WatchOptions? options, CancellationToken cancellationToken)
    {
        WatchOptions checkedOptions = options ?? WatchOptions.Default;
        checkedOptions.Validate();
        _context.ThrowIfDisposed();
        _context.CheckRange(range);
        return WatchAsync((PlacedRange)range, from, checkedOptions, cancellationToken);
    }

    /// <summary>The same of a range of whatever name space, in the slots that it names. Each enumeration is a feed of its own.</summary>
    public async IAsyncEnumerable<ChangeSet> WatchAsync(
        PlacedRange range, FeedPosition from, WatchOptions options, [EnumeratorCancellation] CancellationToken cancellationToken)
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
            PageBytesMax = _context.Limits.ScanPageBytesMax,
        }, range);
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
        long life = WriteOptions.LifeOf(options?.TimeToLive);
        if (life != 0)
            await _context.Features.RequireAsync(FeatureLevels.Expiry, cancellationToken).ConfigureAwait(false);
        using Deadline deadline = _context.StartDeadline(cancellationToken);
        await WriteOneAsync(NewWrite(new KeyWrite(key, value) { LifeMilliseconds = life }), deadline).ConfigureAwait(false);
    }

    /// <summary>Writes a value, or deletes the key, if the key holds what is expected; null: if the key is absent.</summary>
    /// <returns>Whether it was written.</returns>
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
        long life = WriteOptions.LifeOf(options?.TimeToLive);
        if (life != 0)
            await _context.Features.RequireAsync(FeatureLevels.Expiry, cancellationToken).ConfigureAwait(false);
        WriteRequest request = NewWrite(new KeyWrite(key, AsMemory(value)) { LifeMilliseconds = life }) with
        {
            HasCondition = true,
            ExpectedValue = AsMemory(expected),
        };
        using Deadline deadline = _context.StartDeadline(cancellationToken);
        ShardResponse response = await WriteOneAsync(request, deadline).ConfigureAwait(false);
        return response.Status == ShardStatus.Ok;
    }

    /// <summary>Changes a number at the leader of its shard, by any <see cref="ValueChange"/> but an append.</summary>
    /// <returns>The number as it is now.</returns>
    public async ValueTask<long> ChangeNumberAsync(
        ReadOnlyMemory<byte> key, ValueChange change, long operand, CancellationToken cancellationToken)
    {
        byte[] bytes = new byte[sizeof(long)];
        BinaryPrimitives.WriteInt64LittleEndian(bytes, operand);
        return BinaryPrimitives.ReadInt64LittleEndian(await ChangeAsync(key, change, bytes, cancellationToken).ConfigureAwait(false));
    }

    /// <summary>Puts bytes behind a value at the leader of its shard.</summary>
    /// <returns>The length of the value now.</returns>
    public async ValueTask<int> AppendAsync(ReadOnlyMemory<byte> key, ReadOnlyMemory<byte> suffix, CancellationToken cancellationToken) =>
        (await ChangeAsync(key, ValueChange.Append, suffix, cancellationToken).ConfigureAwait(false)).Length;

    private async ValueTask<byte[]> ChangeAsync(
        ReadOnlyMemory<byte> key, ValueChange change, ReadOnlyMemory<byte> operand, CancellationToken cancellationToken)
    {
        Check(cancellationToken);
        _context.CheckKey(key);
        _context.CheckValue(operand);
        using Deadline deadline = _context.StartDeadline(cancellationToken);
        WriteRequest request = NewWrite(new KeyWrite(key, operand)) with { Change = change };
        ShardResponse response = await WriteOneAsync(request, deadline).ConfigureAwait(false);
        if (response.Status == ShardStatus.Ok && response.Value is { } value)
            return value;
        string message = $"{change} on key {ByteOrder.Show(key.Span)} is not possible: {response.Message} Nothing was written.";
        throw change == ValueChange.Append && response.Value is { Length: sizeof(long) } wouldBe
            ? new LimitExceededException(nameof(Limits.ValueBytesMax), _context.Limits.ValueBytesMax, BitConverter.ToInt64(wouldBe),
                message)
            : new ShardForgeException(message);
    }

    private WriteRequest NewWrite(KeyWrite write) => new()
    {
        Id = _context.NextId(),
        KnownTimestamp = _context.Timestamps.LastKnown,
        Writes = [write],
    };

    private async ValueTask<ShardResponse> WriteOneAsync(WriteRequest request, Deadline deadline)
    {
        KeyWrite write = request.Writes[0];
        long bytes = write.Key.Length + (write.Value?.Length ?? 0);
        CallGate gate = _context.Gates.Of(bytes);
        await gate.EnterAsync(bytes, deadline).ConfigureAwait(false);
        try
        {
            // Copied: a write goes on when its caller has left (R09), and the caller may use the memory again.
            request.Writes[0] = write with
            {
                Key = write.Key.ToArray(),
                Value = write.Value is { } value ? (ReadOnlyMemory<byte>?)value.ToArray() : null,
            };
            return await _context.Router.WriteAsync(request, SingleShard.Find, deadline).ConfigureAwait(false);
        }
        finally
        {
            gate.Leave(bytes);
        }
    }

    /// <summary>Writes a batch, all or nothing, over any shards.</summary>
    public async ValueTask WriteAsync(WriteBatch batch, CancellationToken cancellationToken)
    {
        ArgumentNullException.ThrowIfNull(batch);
        Check(cancellationToken);
        if (batch.Count == 0)
            return;
        KeyWrite[] writes = CollapseWrites(batch, out long bytes);
        if (Array.Exists(writes, static write => write.LifeMilliseconds != 0))
            await _context.Features.RequireAsync(FeatureLevels.Expiry, cancellationToken).ConfigureAwait(false);
        using Deadline deadline = _context.StartDeadline(cancellationToken);
        CallGate gate = _context.Gates.Of(bytes);
        await gate.EnterAsync(bytes, deadline).ConfigureAwait(false);
        try
        {
            await BatchCommit.RunAsync(_context, writes, deadline.Remaining, cancellationToken).ConfigureAwait(false);
        }
        finally
        {
            gate.Leave(bytes);
        }
    }

    // Each key once, with the last operation on it, in key order.
    private KeyWrite[] CollapseWrites(WriteBatch batch, out long bytes)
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
            ? writes
            : throw new LimitExceededException(nameof(Limits.TransactionBytesMax), bytesMax, bytes,
                $"A batch of {count:N0} writes with {bytes:N0} bytes of keys and values is over the limit of {bytesMax:N0} "
                + "(Limits.TransactionBytesMax). Nothing was written.");
    }

    /// <summary>Deletes every key of a range, in atomic parts.</summary>
    /// <returns>How many keys there were.</returns>
    public async ValueTask<long> DeleteRangeAsync(KeyRange range, CancellationToken cancellationToken)
    {
        Check(cancellationToken);

        // The values are of no use here, but an older build can only scan with them.
        ScanContent content = _context.Features.AreKnown(FeatureLevels.Expiry) ? ScanContent.None : ScanContent.Values;
        ScanOptions options = CheckScan(range, options: null);
        IAsyncEnumerable<byte[]> keys = _scan.RunAsync<byte[], KeyAlone>(range, options, content, cancellationToken);
        return await new RangeDelete(_context).RunAsync(keys, cancellationToken).ConfigureAwait(false);
    }

    // ---- transactions

    /// <summary>Starts a transaction: takes its snapshot. The caller commits it or rolls it back.</summary>
    public ValueTask<ClientTransaction> BeginTransactionAsync(TransactionOptions? options, CancellationToken cancellationToken)
    {
        TransactionOptions checkedOptions = options ?? TransactionOptions.Default;
        checkedOptions.Validate();
        Check(cancellationToken);
        return BeginAsync(checkedOptions, _context.TimeProvider.GetTimestamp(), age: null, cancellationToken);
    }

    /// <summary>Starts a transaction that will only read. Where the oracle is on this node, nothing is waited for and it needs no
    /// admission.</summary>
    public ValueTask<ClientTransaction> BeginReadingAsync(TransactionOptions options, CancellationToken cancellationToken)
    {
        Check(cancellationToken);
        OpenSnapshots.Registration snapshot = _context.Snapshots.Open(_context.Timestamps.LastKnown);
        if (!options.IsReadOnly && _context.Timestamps.NextAtOnce() is { IsZero: false } start)
            return new(new ClientTransaction(_context, options, start, start, snapshot.OpenedAt, snapshot));
        snapshot.Dispose();
        return BeginTransactionAsync(options, cancellationToken);
    }

    /// <summary>Runs work in a transaction and commits it; after a transient error again, in a new one.</summary>
    /// <typeparam name="T">What the work gives.</typeparam>
    /// <param name="work">Called once for each attempt, with the transaction of that attempt, which it does not commit.</param>
    /// <param name="options">Isolation, attempts, and the time for all of them together; null: the defaults.</param>
    /// <param name="cancellationToken">Ends it. Cancelled while a commit is in flight: the commit may still happen.</param>
    public Task<T> RunInTransactionAsync<T>(
        Func<ClientTransaction, CancellationToken, Task<T>> work, TransactionOptions? options, CancellationToken cancellationToken) =>
        new TransactionRetry(this, _context, options ?? TransactionOptions.Default).RunAsync(work, cancellationToken);

    /// <summary>Starts one attempt of a call.</summary>
    /// <param name="options">Checked.</param>
    /// <param name="begun">When the call began, by the clock of the node.</param>
    /// <param name="age">The first timestamp of the call; null: this is its first attempt.</param>
    /// <param name="cancellationToken">Ends the wait.</param>
    internal async ValueTask<ClientTransaction> BeginAsync(
        TransactionOptions options, long begun, Timestamp? age, CancellationToken cancellationToken)
    {
        using Deadline deadline = _context.StartDeadline(options, begun, cancellationToken);
        Timestamp? at = await _timestamps.FindAsync(options.At, options.AtTimestamp, deadline).ConfigureAwait(false);

        // A call that runs again is under way already.
        CallGate gate = _context.Gates.Of(0);
        await gate.EnterAsync(0, deadline, isUnderWay: age is not null).ConfigureAwait(false);
        OpenSnapshots.Registration snapshot = _context.Snapshots.Open(_context.Timestamps.LastKnown, at);
        try
        {
            Timestamp start = at ?? (_context.Timestamps.NextAtOnce() is { IsZero: false } now
                ? now : await _timestamps.TakeAsync(deadline).ConfigureAwait(false));
            return new ClientTransaction(_context, options, start, age ?? start, begun, snapshot);
        }
        catch
        {
            snapshot.Dispose();
            throw;
        }
        finally
        {
            gate.Leave(0);
        }
    }

    private void Check(CancellationToken cancellationToken)
    {
        _context.ThrowIfDisposed();
        cancellationToken.ThrowIfCancellationRequested();
    }

    // A null array would become an empty value.
    private static ReadOnlyMemory<byte>? AsMemory(byte[]? bytes) => bytes is null ? null : (ReadOnlyMemory<byte>?)bytes;
}
