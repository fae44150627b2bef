using System.Buffers.Binary;
using ShardForge.Replication.Reads;
using ShardForge.Sql.Catalog;
using ShardForge.Sql.Execution;
using ShardForge.Sql.Execution.Changes.References;
using ShardForge.Sql.Session.SchemaChanges;
using ShardForge.Transactions;

namespace ShardForge.Sql.Session;

/// <summary>A transaction of the store as SQL statements use it. What differs between isolation levels is which moment a statement reads,
/// and what it locks.</summary>
internal abstract class TransactionStore(ClientTransaction transaction, OperationId id) : IRowStore
{
    private readonly Dictionary<(long Table, int Part), Guid?> _epochs = [];
    private readonly List<(long Storage, Guid? Old, Guid New)> _replacedEpochs = [];
    private readonly List<TableStorage> _changedTables = [];
    private uint _rowCount;
    private GatedWriter? _writer;

    public ClientTransaction Transaction { get; } = transaction;

    /// <summary>32 bits for the rows that it writes.</summary>
    public uint Id => RowMarkOf(Operation);

    public OperationId Operation { get; } = id;

    /// <summary>The moment that statements read now.</summary>
    public virtual Timestamp ReadAt => Transaction.Start;

    /// <summary>Whether its isolation level allows <see cref="AdvanceAsync"/>.</summary>
    public virtual bool CanAdvance => true;

    /// <summary>Null: it has changed no definition.</summary>
    public SchemaWork? Schema
    {
        get;
        set
        {
            field = value;
            Transaction.OnEnd += value!.End;
        }
    }

    /// <summary>What keys begin with that are of no use once it is committed: of a table, or of an index.</summary>
    public List<byte[]> DroppedKeys { get; } = [];

    /// <summary>Foreign keys that wait for the commit.</summary>
    public DeferredReferences Deferred { get; } = new();

    public abstract bool LocksRows { get; }

    /// <summary>The low half of an id is a counter that every node has, so the random half is added.</summary>
    public static uint RowMarkOf(OperationId id) => unchecked((uint)(id.High + id.Low));

    public GatedWriter Writer(SqlSession session)
    {
        if (_writer is null)
            Transaction.OnEnd += (_writer = new GatedWriter(session, this)).Leave;
        return _writer;
    }

    /// <summary>Statements read a later moment from now on, and so see what was written in bulk.</summary>
    /// <exception cref="TransactionConflictException">What had to stay as it was has changed.</exception>
    public virtual ValueTask AdvanceAsync(Timestamp later, CancellationToken cancellationToken) =>
        Transaction.AdvanceAsync(later, IsPrivate, cancellationToken);

    /// <summary>Comes after the last statement, and before <see cref="CheckEpochsAsync"/>.</summary>
    public virtual async ValueTask PrepareCommitAsync(StoreClient client, CancellationToken cancellationToken)
    {
        if (Schema is not null)
            await Schema.PublishAsync(cancellationToken).ConfigureAwait(false);
        if (!Transaction.IsOld || Transaction.Writes.Count == 0)
            return;
        Timestamp now = await client.TakeTimestampAsync(cancellationToken).ConfigureAwait(false);
        await Transaction.AdvanceAsync(now, IsPrivate, cancellationToken).ConfigureAwait(false);
    }

    /// <summary>As <see cref="KeepUnchanged(PlacedRange)"/>, of a range that was not read through this store.</summary>
    public virtual void KeepUnchangedFromNow(PlacedRange range) => Transaction.KeepUnchanged(range);

    /// <summary>See <see cref="SchemaWork"/>.</summary>
    protected bool IsPrivate(ReadOnlyMemory<byte> key) => Schema?.IsPrivate(key.Span) == true;

    /// <summary>Comes before each statement.</summary>
    public virtual ValueTask BeginStatementAsync(CancellationToken cancellationToken) => default;

    public abstract ValueTask<byte[]?[]> GetManyAsync(IReadOnlyList<ReadOnlyMemory<byte>> keys, CancellationToken cancellationToken);

    public abstract IAsyncEnumerable<KeyValuePair<byte[], byte[]>> ScanAsync(
        PlacedRange range, ScanOptions options, CancellationToken cancellationToken);

    public async ValueTask<(bool IsLocked, byte[]? Value)> TryLockAsync(
        byte[] key, bool isShared, bool waits, CancellationToken cancellationToken) => IsPrivate(key)
        ? (true, (await GetManyAsync([key], cancellationToken).ConfigureAwait(false))[0])
        : await Transaction.TryGetForUpdateAsync(key, isShared, waits, cancellationToken).ConfigureAwait(false);

    /// <summary>The rows as they are now, whatever the transaction writes from now on; null: nobody can see that later.</summary>
    public virtual IRowStore? Freeze() => null;

    public abstract IAsyncEnumerable<IScanResult>? TryCompute(KeyRange range, IScanProgram program, CancellationToken cancellationToken);

    public virtual ValueTask<byte[]?[]> GetToWriteAsync(IReadOnlyList<ReadOnlyMemory<byte>> keys, CancellationToken cancellationToken) =>
        LocksRows ? Transaction.GetForUpdateAsync(keys, cancellationToken) : GetManyAsync(keys, cancellationToken);

    public virtual void Put(byte[] key, byte[]? value) => Transaction.PutOwned(key, value);

    public abstract void KeepUnchanged(byte[] key);

    public abstract void KeepUnchanged(PlacedRange range);

    public void NoteChange(Table table, byte[] rowKey)
    {
        if (IsPrivate(rowKey) || !_epochs.TryAdd((table.StorageId, TableEpoch.PartOf(rowKey)), table.Epoch))
            return;
        if (!_changedTables.Contains(table.Storage))
            _changedTables.Add(table.Storage);
    }

    /// <summary>From the commit on, nobody writes to the storage who has planned with this definition.</summary>
    /// <remarks>The transaction's own writes were brought into line with the new one, unless their plans were older still.</remarks>
    public void ReplaceEpoch(Table old, Guid epoch)
    {
        byte[] bytes = epoch.ToByteArray();
        for (int part = 0; part < TableEpoch.PartCount; part++)
            Put(TableEpoch.KeyOf(old.StorageId, part), bytes);
        _replacedEpochs.Add((old.StorageId, old.Epoch, epoch));
        RenameEpoch(old.StorageId, old.Epoch, epoch);
    }

    /// <summary>Writers of the table that are alive may not know what this transaction has defined.</summary>
    public bool HasReplacedEpoch(Table table) =>
        _replacedEpochs.Count > 0 && Transaction.Writes.TryGet(TableEpoch.KeyOf(table.StorageId, part: 0), out _);

    private void RenameEpoch(long storage, Guid? from, Guid? to)
    {
        foreach ((long Table, int Part) part in _epochs.Keys.Where(part => part.Table == storage && _epochs[part] == from).ToArray())
            _epochs[part] = to;
    }

    /// <summary>Comes right before the commit, which checks that what is read here stays so (R16).</summary>
    /// <exception cref="TransactionConflictException">A table has an index or rule by now of which a write knows nothing.</exception>
    public virtual async ValueTask CheckEpochsAsync(CancellationToken cancellationToken)
    {
        foreach (byte[] prefix in DroppedKeys)
            Put(DroppedRows.NoteOf(prefix), prefix);
        if (_epochs.Count == 0)
            return;
        if (await HasCatalogOfSnapshotAsync(cancellationToken).ConfigureAwait(false))
        {
            // An epoch changes with the catalog alone, so those of the snapshot need not be read.
            Transaction.Fence = TableEpoch.FenceOf(_changedTables);
            return;
        }

        (long Table, int Part)[] parts = [.. _epochs.Keys];
        ReadOnlyMemory<byte>[] keys = Array.ConvertAll(parts, static part => (ReadOnlyMemory<byte>)TableEpoch.KeyOf(part.Table, part.Part));
        byte[]?[] stored = keys.Length == 1
            ? [await Transaction.GetAsync(keys[0], cancellationToken).ConfigureAwait(false)]
            : await Transaction.GetManyAsync(keys, cancellationToken).ConfigureAwait(false);
        for (int i = 0; i < parts.Length; i++)
        {
            if (!TableEpoch.Matches(stored[i], _epochs[parts[i]]))
            {
                throw new TransactionConflictException(
                    "The definition of a table has changed since the statement was planned. Nothing was written.");
            }
        }
    }

    /// <summary>Whether all statements are known to have been planned with the catalog of the transaction's snapshot.</summary>
    protected virtual ValueTask<bool> HasCatalogOfSnapshotAsync(CancellationToken cancellationToken) => new(result: false);

    /// <returns>Takes back everything that is written from now on.</returns>
    public virtual Action SetSavepoint()
    {
        TransactionWrites.Savepoint savepoint = Transaction.SetSavepoint();
        DeferredReferences.Mark deferred = Deferred.Position;
        int replacedCount = _replacedEpochs.Count;
        (int, TableLoad.Mark) schema = Schema?.Mark ?? default;
        Timestamp snapshot = Transaction.Start;
        int droppedCount = DroppedKeys.Count;
        return () =>
        {
            Transaction.TryRollbackTo(savepoint);
            Deferred.Position = deferred;
            Schema?.RollBackTo(schema, snapshot);
            for (; _replacedEpochs.Count > replacedCount; _replacedEpochs.RemoveAt(_replacedEpochs.Count - 1))
                RenameEpoch(_replacedEpochs[^1].Storage, _replacedEpochs[^1].New, _replacedEpochs[^1].Old);
            DroppedKeys.RemoveRange(droppedCount, DroppedKeys.Count - droppedCount);
        };
    }

    /// <remarks><code>| timestamp of the transaction 8 | its id 4 | number of the row 4 |</code></remarks>
    public Guid NextRowId()
    {
        Span<byte> bytes = stackalloc byte[16];
        BinaryPrimitives.WriteUInt64BigEndian(bytes, Transaction.Start.Value);
        BinaryPrimitives.WriteUInt32BigEndian(bytes[8..], Id);
        BinaryPrimitives.WriteUInt32BigEndian(bytes[12..], _rowCount++);
        return new Guid(bytes, bigEndian: true);
    }
}

/// <summary>Every statement reads the snapshot of the transaction, through the transaction: so SERIALIZABLE has what it read checked, and
/// a query alone has no detour.</summary>
internal class SnapshotStore(ClientTransaction transaction, OperationId id) : TransactionStore(transaction, id)
{
    public override bool LocksRows => false;

    /// <summary>What was read stays so anyway.</summary>
    public override void KeepUnchanged(byte[] key)
    {
    }

    public override void KeepUnchanged(PlacedRange range)
    {
    }

    public override async ValueTask<byte[]?[]> GetManyAsync(IReadOnlyList<ReadOnlyMemory<byte>> keys,
        CancellationToken cancellationToken) =>
        keys.Count == 1
            ? [await Transaction.GetAsync(keys[0], cancellationToken).ConfigureAwait(false)]
            : await Transaction.GetManyAsync(keys, cancellationToken).ConfigureAwait(false);

    public override IAsyncEnumerable<KeyValuePair<byte[], byte[]>> ScanAsync(
        PlacedRange range, ScanOptions options, CancellationToken cancellationToken) =>
        Transaction.ScanAsync(range, options, cancellationToken);

    public override IAsyncEnumerable<IScanResult>? TryCompute(KeyRange range, IScanProgram program, CancellationToken cancellationToken) =>
        Transaction.TryCompute(range, program, cancellationToken);
}
