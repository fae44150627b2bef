using ShardForge.Common;
using ShardForge.Replication.Reads;
using ShardForge.Sql.Catalog;
using ShardForge.Sql.Rows.Tables;
using ShardForge.Storage;
using ShardForge.Transactions.Reads;
using ShardForge.Transactions.Staging;

namespace ShardForge.Sql.Rows.Transactions;

/// <summary>A statement's view of the data: the store at one timestamp, merged with its transaction's own writes.</summary>
/// <remarks>
/// A frozen view keeps the transaction's writes as they were when it was created. Cursors, statements with data-modifying CTEs, and callers
/// of volatile functions use one to keep their snapshot while the transaction writes.
/// </remarks>
internal class StoreView(TransactionStore? owner) : IRowStore
{
    private Dictionary<byte[], byte[]?>? _written;
    private bool _ignoresFreed, _meetsOwnRows;

    public TransactionStore Owner => owner ?? (TransactionStore)this;

    public NodeInstruments Instruments => Owner.Client.Context.Instruments;

    public Timestamp ReadAt { get; protected set; }

    /// <summary>The timestamp at which the transaction's private ranges are read, which is after their last bulk write.</summary>
    public Timestamp PrivateAt { get; protected set; }

    /// <summary>Whether the commit validates what is read here, as it does at SERIALIZABLE.</summary>
    public bool ValidatesReads { get; protected set; }

    /// <summary>
    /// Whether this is a REPEATABLE READ or SERIALIZABLE snapshot, in which table storage that was created later appears empty.
    /// </summary>
    protected bool HidesLaterStorages { get; set; }

    private OwnWrites? Frozen { get; init; }

    public bool IsFrozen => Frozen is not null;

    private OwnWrites Own => Frozen ?? Owner.Transaction.Writes.View;

    public SnapshotReads Reads => Owner.StatementReads;

    /// <summary>
    /// Whether the statement itself, through this frozen view, made the last write of a row. Returns false if a function that the statement
    /// called has changed the row since, or if the statement cannot come to a row twice, because it has each target only once.
    /// </summary>
    public bool HasWritten(byte[] rowKey) => _written is not null && _written.TryGetValue(rowKey, out byte[]? value)
        && (!Owner.Transaction.Writes.TryGet(rowKey, out byte[]? last) || last.AsSpan().SequenceEqual(value));

    public void NoteWritten(byte[] rowKey, byte[]? value)
    {
        if (_meetsOwnRows)
            (_written ??= new(ByteOrder.Instance))[rowKey] = value;
    }

    public IRowStore Freeze() => Copy(Own);

    /// <summary>Returns the view in which a plan runs, which is frozen if the plan reads while it writes.</summary>
    public IRowStore ViewFor(IStatementAccess plan)
    {
        if (!plan.ReadsWhileWriting && !plan.KeepsSnapshot)
            return this;
        StoreView view = Copy(Own);
        view._meetsOwnRows = plan.ReadsWhileWriting && plan.Targets.Count > 1 && plan.Targets.Distinct().Count() < plan.Targets.Count;
        return view;
    }

    /// <summary>Returns the same snapshot unfrozen, so that it includes all past and future writes of the transaction.</summary>
    public StoreView Thaw() => IsFrozen ? Copy(frozen: null) : this;

    /// <summary>Returns the same snapshot for the next of the queries into which rules have rewritten a statement.</summary>
    public StoreView AfterOwnWrites()
    {
        StoreView view = Copy(frozen: null);
        view.PrivateAt = Timestamp.Later(PrivateAt, Owner.PrivateAt);
        return view;
    }

    /// <summary>Returns a view at another timestamp, whose reads are not validated.</summary>
    public StoreView At(Timestamp moment, bool seesOwnWrites = true) =>
        new(Owner)
        {
            ReadAt = moment,
            PrivateAt = Timestamp.Later(moment, Owner.PrivateAt),
            Frozen = seesOwnWrites ? null : OwnWrites.None,
        };

    private StoreView Copy(OwnWrites? frozen) => new(Owner)
    {
        ReadAt = ReadAt,
        PrivateAt = PrivateAt,
        Frozen = frozen,
        ValidatesReads = ValidatesReads,
        HidesLaterStorages = HidesLaterStorages,
    };

    public IRowStore ForCatalog() =>
        Owner is { CatalogAt: var at } && (at != ReadAt || ValidatesReads || IsFrozen) && owner is null ? At(at) : this;

    /// <summary>
    /// Registers the whole range as read, and returns a view without per-key validation, so that pushdown can be used on it.
    /// </summary>
    public IRowStore ForAllOf(PlacedRange range)
    {
        if (!IsValidated(range.Keys.Start.Span))
            return this;
        Owner.Transaction.KeepUnchanged(range);
        return WithoutValidation();
    }

    /// <summary>Returns the same view for reads that the caller has validated in another way.</summary>
    public StoreView WithoutValidation()
    {
        if (!ValidatesReads)
            return this;
        StoreView unvalidated = Copy(Frozen);
        unvalidated.ValidatesReads = false;
        return unvalidated;
    }

    /// <summary>Returns whether the view of a range is just what <see cref="Reads"/> finds at <see cref="ReadAt"/>.</summary>
    public bool CanBeReadDirectly(KeyRange range) =>
        !ValidatesReads && Freed is null && !IsReadLater(range.Start.Span) && !IsHidden(range.Start.Span) && !Own.HasAny(range);

    public void Put(byte[] key, byte[]? value) => Owner.Write(key, value);

    /// <summary>Remembers a plan's tables if the transaction has one snapshot. A routine that takes no locks must call this.</summary>
    public void NoteRead(IStatementAccess plan)
    {
        if (HidesLaterStorages)
            Owner.SnapshotCatalog.NoteRead(plan);
    }

    public Guid NextRowId() => Owner.TakeRowId();

    private bool TryGetOwn(ReadOnlySpan<byte> key, out byte[]? value) =>
        Frozen is { } frozen ? frozen.Buffered.TryGet(key, out value) : Owner.Transaction.Writes.TryGet(key, out value);

    private Timestamp MomentOf(ReadOnlySpan<byte> key) => IsReadLater(key) ? PrivateAt : ReadAt;

    private bool IsReadLater(ReadOnlySpan<byte> key) =>
        Owner.IsPrivate(key) || (HidesLaterStorages && Owner.SnapshotCatalog.IsRefreshed(key));

    private bool IsValidated(ReadOnlySpan<byte> key) => ValidatesReads && !IsReadLater(key);

    private bool IsHidden(ReadOnlySpan<byte> key) => HidesLaterStorages && Owner.SnapshotCatalog.IsHidden(key);

    /// <summary>The keys that have two rows in this view. A view of the latest rows has none.</summary>
    private FreedKeys? Freed => HidesLaterStorages && !_ignoresFreed ? Owner.FreedKeys : null;

    /// <summary>See <see cref="FreedKeys.FindOldRows"/>.</summary>
    public SortedMap? FindOldRows(Table table, TableIndex index) =>
        Freed?.FindOldRows(table, index) is { } old && !IsHidden(RowSnapshot.RowsOf(table).Keys.Start.Span) ? old : null;

    /// <summary>Returns the same view, in which a reused key has only the transaction's own row.</summary>
    public StoreView WithoutFreedKeys()
    {
        StoreView view = Copy(Frozen);
        view._ignoresFreed = true;
        return view;
    }

    /// <summary>Scans the view as if its snapshot lacked some keys. The options must have no limit.</summary>
    public IAsyncEnumerable<KeyValuePair<byte[], byte[]>> ScanExceptAsync(
        SortedMap lacking, PlacedRange range, ScanOptions options, CancellationToken cancellationToken) =>
        Own.MergeAsync(Reads.ScanAsync(range, MomentOf(range.Keys.Start.Span), OwnWrites.None, options, cancellationToken)
            .Where(entry => !lacking.TryGet(entry.Key, out _)), range, options, cancellationToken);

    public ValueTask<byte[]?> GetSharedAsync(SharedKey key, CancellationToken cancellationToken)
    {
        Owner.Client.Context.CheckAnyKey(key.Key);
        return TryGetOwn(key.Key, out byte[]? value) ? new(value) : key.GetAsync(Owner.Client.Context, ReadAt, cancellationToken);
    }

    /// <remarks>All keys of one call must belong to the same table.</remarks>
    public ValueTask<byte[]?[]> GetManyAsync(IReadOnlyList<ReadOnlyMemory<byte>> keys, CancellationToken cancellationToken) =>
        Owner.Transaction.Writes.Staged is null ? GetUnstagedAsync(keys, cancellationToken)
            : Own.OverlayAsync(keys, GetUnstagedAsync(keys, cancellationToken), cancellationToken);

    private ValueTask<byte[]?[]> GetUnstagedAsync(IReadOnlyList<ReadOnlyMemory<byte>> keys, CancellationToken cancellationToken)
    {
        cancellationToken.ThrowIfCancellationRequested();
        byte[]?[] values = new byte[]?[keys.Count];
        Timestamp at = values.Length == 0 ? ReadAt : MomentOf(keys[0].Span);
        List<int>? others = null;
        for (int i = 0; i < values.Length; i++)
        {
            ReadOnlySpan<byte> key = keys[i].Span;
            Freed?.RequireReadable(key, Own);
            if (TryGetOwn(key, out values[i]) || IsHidden(key))
                continue;
            if (IsValidated(key))
                Owner.Transaction.KeepRowUnchanged(key.ToArray());
            if (values.Length > 1 || !Reads.TryGet(key, at, out values[i]))
                (others ??= new(values.Length - i)).Add(i);
        }

        return others is null ? new(values) : Reads.FillAsync(keys, others, values, at, !Owner.ReadsOneRow, cancellationToken);
    }

    public IAsyncEnumerable<KeyValuePair<byte[], byte[]>> ScanAsync(
        PlacedRange range, ScanOptions options, CancellationToken cancellationToken)
    {
        Freed?.RequireScannable(range.Keys, Own);
        IAsyncEnumerable<KeyValuePair<byte[], byte[]>> entries = IsHidden(range.Keys.Start.Span)
            ? Own.MergeAsync(AsyncEnumerable.Empty<KeyValuePair<byte[], byte[]>>(), range, options, cancellationToken)
            : Owner.Transaction.Writes is { Heads: { } heads } writes && Own == writes.View && Own.HasAny(range.Keys)
                && WriteJournal.IsStageable(range.Keys.Start.Span)
            ? heads.ScanAsync(Owner.Client.Context, Owner.Transaction, range, MomentOf(range.Keys.Start.Span), options, cancellationToken)
            : Reads.ScanAsync(range, MomentOf(range.Keys.Start.Span), Own, options, cancellationToken);
        return IsValidated(range.Keys.Start.Span) ? Owner.Transaction.KeepUnchangedAsync(range, options, entries) : entries;
    }

    /// <remarks>Own writes in the range allow pushdown only if they are frozen, since otherwise they may be newer than the scan.</remarks>
    public IAsyncEnumerable<IScanResult>? TryPushDown(PlacedRange placed, IScanPushdown program, CancellationToken cancellationToken)
    {
        KeyRange range = placed.Keys;
        Freed?.RequireScannable(range, Own);
        return IsValidated(range.Start.Span) || IsHidden(range.Start.Span) ? null
            : !Own.HasAny(range) ? Reads.ComputeAsync(placed, MomentOf(range.Start.Span), program, cancellationToken)
            : Frozen is not { } frozen || frozen.Staged?.Overlaps(range) == true ? null
            : Reads.TryCompute(placed, MomentOf(range.Start.Span), frozen.Buffered, program, cancellationToken);
    }
}
