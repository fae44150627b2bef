using ShardForge.Common;
using ShardForge.Replication.Reads;
using ShardForge.Sql.Catalog;
using ShardForge.Sql.Execution;
using ShardForge.Sql.Language;
using ShardForge.Storage;
using ShardForge.Transactions;

namespace ShardForge.Sql.Session;

/// <summary>How much of what others commit a transaction sees.</summary>
internal enum SnapshotUse
{
    /// <summary>READ COMMITTED: each statement has a snapshot of its own. Rows are locked before they are written or given up
    /// (R52).</summary>
    Statement,

    /// <summary>REPEATABLE READ: all statements have that of the transaction. Rows are locked, and one that has changed since is a
    /// conflict.</summary>
    Transaction,

    /// <summary>The one statement is the transaction: nothing is locked, and after a conflict it runs again.</summary>
    Alone,
}

/// <summary>Reads that are not checked at the commit: every isolation level but SERIALIZABLE.</summary>
/// <remarks>The transaction below is a serializable one, for the little that must be checked
/// (<see cref="TransactionStore.CheckEpochsAsync"/>), and its snapshot moves with its locks as long as
/// nothing is read through it. So reads go past it, at the timestamp of the statement, and its writes are merged in. The transaction's
/// first snapshot is older than all of these, so the history that they need is there.</remarks>
internal sealed class CommittedStore(ClientTransaction transaction, OperationId id, StoreClient client, SnapshotUse use)
    : TransactionStore(transaction, id), IRowStore
{
    // Of two transactions that insert one key, one fails in any case; the lock only makes it fail at its statement.
    private const int InsertLocksMax = 256;
    private const int SeenRowsMax = 8;

    // With the moment at which they were read.
    private readonly List<(Timestamp ReadAt, byte[] Key)> _unchangedKeys = [];
    private readonly List<(Timestamp ReadAt, PlacedRange Range)> _unchangedRanges = [];
    private readonly SnapshotReads _reads = client.Context.Reads;
    private Timestamp _readAt = transaction.Start;
    private SortedMap? _frozen;
    private List<(byte[] Key, byte[] Value)>? _seen;
    private bool _hasCatalogChanged;
    private (SharedKey Key, byte[]? Value)? _shared;        // what the statement was planned by
    private bool _lacksSnapshot;                            // the statement has not needed one so far
    private long? _putsBeforeStatement;                     // null: no statement has begun

    /// <summary>The transaction was begun for the next statement, so its own timestamp is as good as a new one.</summary>
    public bool IsFresh { get; set; }

    /// <summary>How long a statement waits for rows that others have locked; zero: as long as it takes.</summary>
    public TimeSpan LockTimeout { get; set; }

    /// <summary>The statement may have been planned with an outdated catalog, so neither its result nor its error counts.</summary>
    public bool IsCatalogUnconfirmed { get; private set; }

    public override bool LocksRows => use != SnapshotUse.Alone;

    public SnapshotUse Use => use;

    public bool InsistsOnSnapshot(byte[] key) => use == SnapshotUse.Transaction;

    public override Timestamp ReadAt => _readAt;

    public override bool CanAdvance => use != SnapshotUse.Transaction;

    private SortedMap Own => _frozen ?? Transaction.Writes.Current;

    public override async ValueTask BeginStatementAsync(CancellationToken cancellationToken)
    {
        // A statement that begins again must not see what it had loaded.
        if (Schema is not null)
            await Schema.SettleAsync(cancellationToken).ConfigureAwait(false);
        if (!IsFresh && use == SnapshotUse.Statement)
        {
            _readAt = await client.TakeTimestampAsync(cancellationToken).ConfigureAwait(false);
        }
        else if (!IsFresh && use == SnapshotUse.Transaction && _putsBeforeStatement is null)
        {
            // The snapshot is that of the first statement, not of BEGIN.
            Transaction.MoveTo(await client.TakeTimestampAsync(cancellationToken).ConfigureAwait(false));
            _readAt = Transaction.Start;
        }

        IsFresh = _lacksSnapshot = IsCatalogUnconfirmed = false;
        _putsBeforeStatement = Transaction.Writes.PutCount;
    }

    /// <summary>Begins a statement that reads single keys only, and locks or reads one before it writes. It takes a snapshot only where it
    /// reads without a lock; else its catalog is asked for beside its first lock. <see cref="EndStatement"/> has to follow.</summary>
    /// <returns>False: not begun.</returns>
    public bool TryBeginStatementWithoutSnapshot(CatalogReader catalogs, CatalogImage planned)
    {
        if (use != SnapshotUse.Statement || IsFresh || catalogs.VersionOf(planned) is not { } version)
            return false;
        (_lacksSnapshot, IsCatalogUnconfirmed, _putsBeforeStatement) = (true, true, Transaction.Writes.PutCount);
        NoteShared(catalogs.Version, version);
        return true;
    }

    public void EndStatement() => _lacksSnapshot = IsCatalogUnconfirmed = false;

    /// <summary>Takes a statement's snapshot without a wait. False: not now, or its catalog is another one.</summary>
    public bool TryBeginStatementNow(CatalogReader catalogs, CatalogImage planned)
    {
        Timestamp now = IsFresh || use == SnapshotUse.Alone ? _readAt : client.Context.Timestamps.NextAtOnce();
        if (now.IsZero || !HasCommittedCatalog(catalogs) || !catalogs.Version.TryGet(client.Context, now, out byte[]? version)
            || !catalogs.IsVersionOf(version, planned))
        {
            return false;
        }

        (_readAt, IsFresh, _putsBeforeStatement) = (now, false, Transaction.Writes.PutCount);
        NoteShared(catalogs.Version, version);
        return true;
    }

    /// <summary>The same where other nodes have to be asked, of a store that <see cref="HasCommittedCatalog"/>.</summary>
    public async ValueTask<bool> TryBeginStatementAsync(CatalogReader catalogs, CatalogImage planned, CancellationToken cancellationToken)
    {
        await BeginStatementAsync(cancellationToken).ConfigureAwait(false);
        return catalogs.IsVersionOf(await GetSharedAsync(catalogs.Version, cancellationToken).ConfigureAwait(false), planned);
    }

    /// <summary>A statement is planned as a statement alone would be.</summary>
    public bool HasCommittedCatalog(CatalogReader catalogs) =>
        use != SnapshotUse.Transaction && Schema is null && !Transaction.Writes.Contains(catalogs.VersionKey);

    /// <summary>Locks and writes what a <see cref="PureChange"/> has worked out from the statement's snapshot.</summary>
    /// <returns>False: nothing was written, since this transaction or another one has touched a key. Locks that were taken stay.</returns>
    public bool TryWriteNow(Table table, List<RowWrite> writes, bool isInsert)
    {
        int readCount = 0;
        foreach ((byte[] key, _, bool wasRead, _) in writes)
        {
            if (wasRead && Transaction.Writes.Contains(key))
                return false;
            readCount += wasRead ? 1 : 0;
        }

        bool locks = MayLock(readCount, isInsert ? InsertLocksMax : int.MaxValue);
        foreach ((byte[] key, _, bool wasRead, byte[]? found) in writes)
        {
            if (wasRead && !locks)
                Transaction.NoteUnlocked(key, _readAt);
            else if (wasRead && !Transaction.TryLockUnchanged(key, found, _readAt))
                return false;
        }

        NoteChange(table, writes[0].Key);
        foreach ((byte[] key, byte[]? value, _, _) in writes)
            Put(key, value);
        return true;
    }

    private bool CanRenewSnapshot =>
        use == SnapshotUse.Statement && _putsBeforeStatement == Transaction.Writes.PutCount && _shared is not null;

    public byte[]? Peek(byte[] key) =>
        CanRenewSnapshot && Schema is null && !TryGetOwn(key, out _) && !Transaction.IsLocked(key)
            ? FindSeen(key) ?? client.Context.Local?.Peek(key, _readAt) : null;

    private byte[]? FindSeen(byte[] key)
    {
        int at = (_seen?.Count ?? 0) - 1;
        while (at >= 0 && !_seen![at].Key.AsSpan().SequenceEqual(key))
            at--;
        return at < 0 ? null : _seen![at].Value;
    }

    /// <summary>A query has fetched a row. An update of it often follows, and then needs no read before its lock.</summary>
    public void NoteSeen(byte[] key, byte[] value)
    {
        if ((_seen ??= []).Count == SeenRowsMax)
            _seen.RemoveAt(0);
        _seen.Add((key, value));
    }

    public ValueTask<CatalogImage> WithCurrentPrivilegesAsync(
        CatalogReader catalogs, CatalogImage catalog, CancellationToken cancellationToken) =>
        use == SnapshotUse.Transaction && !Transaction.Writes.Contains(catalogs.VersionKey)
            ? catalogs.WithCurrentPrivilegesAsync(catalog, client, cancellationToken) : new(catalog);

    public Task UnlockAsync(byte[] key) => Transaction.UnlockAsync(key);

    public async ValueTask<bool> TryRenewSnapshotAsync(CancellationToken cancellationToken)
    {
        if (!CanRenewSnapshot)
            return false;
        (SharedKey key, byte[]? before) = _shared!.Value;
        await BeginStatementAsync(cancellationToken).ConfigureAwait(false);
        return (await GetSharedAsync(key, cancellationToken).ConfigureAwait(false)).AsSpan().SequenceEqual(before);
    }

    public async ValueTask<byte[]?> GetSharedAsync(SharedKey key, CancellationToken cancellationToken)
    {
        client.Context.CheckAnyKey(key.Key);
        if (!TryGetOwn(key.Key, out byte[]? value))
            value = await key.GetAsync(client.Context, _readAt, cancellationToken).ConfigureAwait(false);
        NoteShared(key, value);
        return value;
    }

    private void NoteShared(SharedKey key, byte[]? value)
    {
        _hasCatalogChanged |= _shared is { } before && !before.Value.AsSpan().SequenceEqual(value);
        _shared = (key, value);
    }

    protected override async ValueTask<bool> HasCatalogOfSnapshotAsync(CancellationToken cancellationToken)
    {
        if (_hasCatalogChanged || _shared is not { } planned || TryGetOwn(planned.Key.Key, out _))
            return false;
        // A statement has found it current since the beginning. If it is older than that, too, its leader need not be asked once more.
        if (planned.Key.WasWrittenBy(planned.Value, Transaction.First) && Transaction.TryMoveBack())
            return true;

        byte[]? version = await planned.Key.GetAsync(client.Context, Transaction.Start, cancellationToken).ConfigureAwait(false);
        return version.AsSpan().SequenceEqual(planned.Value);
    }

    public override ValueTask<byte[]?[]> GetManyAsync(IReadOnlyList<ReadOnlyMemory<byte>> keys, CancellationToken cancellationToken)
    {
        cancellationToken.ThrowIfCancellationRequested();
        if (_lacksSnapshot)
            return GetManyLaterAsync(keys, cancellationToken);
        byte[]?[] values = new byte[]?[keys.Count];
        List<int>? others = null;
        for (int i = 0; i < values.Length; i++)
        {
            ReadOnlySpan<byte> key = keys[i].Span;
            if (TryGetOwn(key, out byte[]? value) || (values.Length == 1 && _reads.TryGet(key, _readAt, out value)))
                values[i] = value;
            else
                (others ??= new(values.Length - i)).Add(i);
        }

        return others is null ? new(values) : _reads.FillAsync(keys, others, values, _readAt, cancellationToken);
    }

    private async ValueTask<byte[]?[]> GetManyLaterAsync(IReadOnlyList<ReadOnlyMemory<byte>> keys, CancellationToken cancellationToken) =>
        await TryRenewSnapshotAsync(cancellationToken).ConfigureAwait(false)
            ? await GetManyAsync(keys, cancellationToken).ConfigureAwait(false) : throw new StatementOutdatedException();

    private bool TryGetOwn(ReadOnlySpan<byte> key, out byte[]? value) =>
        _frozen is null ? Transaction.Writes.TryGet(key, out value) : _frozen.TryGet(key, out value);

    public override IRowStore Freeze() => new CommittedStore(Transaction, Operation, client, use) { _frozen = Own, _readAt = _readAt };

    public override IAsyncEnumerable<KeyValuePair<byte[], byte[]>> ScanAsync(
        PlacedRange range, ScanOptions options, CancellationToken cancellationToken) =>
        _reads.ScanAsync(range, _readAt, Own, options, cancellationToken);

    /// <remarks>Own writes count only where they are frozen: others may be younger than the scan that goes on by a program.</remarks>
    public override IAsyncEnumerable<IScanResult>? TryCompute(KeyRange range, IScanProgram program, CancellationToken cancellationToken) =>
        !Own.HasAny(range) ? _reads.ComputeAsync(range, _readAt, program, cancellationToken)
        : _frozen is null ? null : _reads.TryCompute(range, _readAt, _frozen, program, cancellationToken);

    public override ValueTask<byte[]?[]> GetToWriteAsync(IReadOnlyList<ReadOnlyMemory<byte>> keys, CancellationToken cancellationToken) =>
        GetToWriteAsync(keys, int.MaxValue, cancellationToken);

    public ValueTask<byte[]?[]> GetToInsertAsync(IReadOnlyList<ReadOnlyMemory<byte>> keys, CancellationToken cancellationToken) =>
        GetToWriteAsync(keys, InsertLocksMax, cancellationToken);

    public ValueTask<byte[]?[]> GetUncontendedAsync(IReadOnlyList<ReadOnlyMemory<byte>> keys, CancellationToken cancellationToken) =>
        GetToWriteAsync(keys, locksMax: 0, cancellationToken);

    private bool MayLock(int count, int locksMax) =>
        count <= Math.Min(locksMax, client.Context.Limits.TransactionLocksMax) - Transaction.LockCount;

    /// <summary>Keys beyond the bound are read at the statement's snapshot, and the commit fails where one has changed since.</summary>
    private ValueTask<byte[]?[]> GetToWriteAsync(IReadOnlyList<ReadOnlyMemory<byte>> keys, int locksMax, CancellationToken cancellationToken)
    {
        if (!LocksRows || (keys.Count > 0 && IsPrivate(keys[0]) && keys.All(IsPrivate)))
            return GetManyAsync(keys, cancellationToken);
        if (MayLock(keys.Count, locksMax))
            return IsCatalogUnconfirmed ? LockAndConfirmAsync(keys, cancellationToken) : LockAsync(keys, cancellationToken);
        if (_lacksSnapshot)
            return GetToWriteLaterAsync(keys, locksMax, cancellationToken);
        for (int i = 0; i < keys.Count; i++)
            Transaction.NoteUnlocked(keys[i], _readAt);
        return GetManyAsync(keys, cancellationToken);
    }

    private async ValueTask<byte[]?[]> GetToWriteLaterAsync(
        IReadOnlyList<ReadOnlyMemory<byte>> keys, int locksMax, CancellationToken cancellationToken) =>
        await TryRenewSnapshotAsync(cancellationToken).ConfigureAwait(false)
            ? await GetToWriteAsync(keys, locksMax, cancellationToken).ConfigureAwait(false) : throw new StatementOutdatedException();

    private async ValueTask<byte[]?[]> LockAndConfirmAsync(IReadOnlyList<ReadOnlyMemory<byte>> keys, CancellationToken cancellationToken)
    {
        (SharedKey key, byte[]? planned) = _shared!.Value;
        ReadOnlyMemory<byte>[] added = [.. keys.Where(each => !Transaction.IsLocked(each))];
        SharedKey.Newest version = key.AskNewest(client.Context);
        byte[]?[] values = await LockAsync(keys, cancellationToken).ConfigureAwait(false);
        if ((await version.WaitAsync(cancellationToken).ConfigureAwait(false)).AsSpan().SequenceEqual(planned))
        {
            IsCatalogUnconfirmed = false;
            return values;
        }

        // They may be of another table by now, or of rows that are about to be swept away.
        await Task.WhenAll(added.Select(each => UnlockAsync(each.ToArray()))).WaitAsync(cancellationToken).ConfigureAwait(false);
        throw new StatementOutdatedException();
    }

    private ValueTask<byte[]?[]> LockAsync(IReadOnlyList<ReadOnlyMemory<byte>> keys, CancellationToken cancellationToken) =>
        LockTimeout > TimeSpan.Zero ? LockInTimeAsync(keys, cancellationToken) : Transaction.GetForUpdateAsync(keys, cancellationToken);

    private async ValueTask<byte[]?[]> LockInTimeAsync(IReadOnlyList<ReadOnlyMemory<byte>> keys, CancellationToken cancellationToken)
    {
        byte[]?[] values = new byte[]?[keys.Count];
        for (int i = 0; i < values.Length; i++)
        {
            using Deadline deadline = new(LockTimeout, client.Context.TimeProvider, cancellationToken);
            try
            {
                values[i] = (await Transaction.GetForUpdateAsync([keys[i]], deadline.Token).ConfigureAwait(false))[0];
            }
            catch (OperationCanceledException error) when (!cancellationToken.IsCancellationRequested)
            {
                throw new SqlException(RuntimeState.LockNotAvailable, "canceling statement due to lock timeout", innerException: error);
            }
        }

        return values;
    }

    public override async ValueTask AdvanceAsync(Timestamp later, CancellationToken cancellationToken)
    {
        // What is locked is checked from the moment of its lock, wherever the snapshot is.
        if (LocksRows && !Transaction.HasRead)
            Transaction.MoveTo(later);
        else
            await base.AdvanceAsync(later, cancellationToken).ConfigureAwait(false);
        _unchangedKeys.RemoveAll(each => IsPrivate(each.Key));
        _unchangedRanges.RemoveAll(each => IsPrivate(each.Range.Keys.Start));
        _readAt = later;
    }

    public override void KeepUnchangedFromNow(PlacedRange range) => KeepUnchanged(range);

    public override void KeepUnchanged(byte[] key) => _unchangedKeys.Add((_readAt, key));

    public override void KeepUnchanged(PlacedRange range) => _unchangedRanges.Add((_readAt, range));

    /// <summary>The transaction is told of these as late as possible: its snapshot moves no more from then on. It may have moved past the
    /// moment at which they were read, so the time in between is looked at, too.</summary>
    public override ValueTask CheckEpochsAsync(CancellationToken cancellationToken) =>
        _unchangedKeys.Count + _unchangedRanges.Count == 0 ? base.CheckEpochsAsync(cancellationToken) : CheckReadsAsync(cancellationToken);

    private async ValueTask CheckReadsAsync(CancellationToken cancellationToken)
    {
        foreach ((_, byte[] key) in _unchangedKeys)
            Transaction.KeepUnchanged(key);
        foreach ((_, PlacedRange range) in _unchangedRanges)
            Transaction.KeepUnchanged(range);
        IEnumerable<Timestamp> moments = _unchangedKeys.Select(static key => key.ReadAt)
            .Concat(_unchangedRanges.Select(static range => range.ReadAt)).Distinct().Where(at => at < Transaction.Start);
        foreach (Timestamp moment in moments.ToArray())
        {
            await Transaction.ValidateUpToStartAsync(
                [.. _unchangedKeys.Where(key => key.ReadAt == moment).Select(static key => (ReadOnlyMemory<byte>)key.Key)],
                [.. _unchangedRanges.Where(range => range.ReadAt == moment).Select(static range => range.Range)],
                moment, cancellationToken).ConfigureAwait(false);
        }

        await base.CheckEpochsAsync(cancellationToken).ConfigureAwait(false);
    }
}
