using System.Runtime.CompilerServices;
using ShardForge.Sql.Binder;
using ShardForge.Sql.Binder.Aggregates;
using ShardForge.Sql.Binder.Expressions;
using ShardForge.Sql.Catalog;
using ShardForge.Sql.Catalog.Sessions;
using ShardForge.Sql.Executor.Joins;
using ShardForge.Sql.Executor.Pushdown;
using ShardForge.Sql.Rows;
using ShardForge.Sql.Rows.Encodings;
using ShardForge.Sql.Rows.Monitoring;
using ShardForge.Sql.Rows.Tables;
using ShardForge.Sql.Rows.Transactions;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Types;
using ShardForge.Storage;

namespace ShardForge.Sql.Executor.Operators;

/// <summary>Reads a table's rows by primary key, by a primary key range, or through a secondary index.</summary>
/// <remarks><code>
/// the whole primary key       keys ─► rows, in parallel
/// a primary key prefix        range of rows
/// a secondary index           range of entries ─► keys ─► rows, a batch at a time
/// all rows, in any order      pushed down to the shards
/// </code></remarks>
internal sealed class TableScanNode : PlanNode
{
    private const string KeyLookup = "Key Lookup";

    // The size of the first batch of keys to look up, before the size of the rows is known.
    private const int FirstKeysMax = 128;

    private const int FirstPrefetchedRows = 16;

    // A filter that passes fewer than one in this many rows is pushed down to the shards.
    private const int RareOneIn = 8;

    // Wide rows, such as documents, cost more to copy, so the filter is judged after this many bytes at the latest.
    private const int JudgedBytesMax = 512 * 1024;

    private readonly Table _table;
    private readonly ScopeTable _names;
    private readonly IndexRange _range;
    private readonly BoundExpression[] _filter;
    private int[]? _places;
    private BoundExpression[] _shown = [];
    private (BoundExpression? Limit, BoundExpression? Offset) _limitAbove;
    private bool _showsAsDecoded;
    private bool? _isCovered, _isFilterPure, _isFilterSteady, _isPureLookup, _canBeBatched;

    /// <param name="table">The table to read.</param>
    /// <param name="names">The columns that are used, and their slots.</param>
    /// <param name="range">The index, and the part of it to read.</param>
    /// <param name="filter">The conditions that the range does not guarantee.</param>
    public TableScanNode(Table table, ScopeTable names, IndexRange range, IReadOnlyList<BoundExpression> filter)
    {
        _table = table;
        _names = names;
        _range = range;
        _filter = [.. filter];
        bool isSequential = range is { Index.IsPrimary: true, Conditions.Count: 0, Low: null, High: null };
        Scanned = UsageKey.Of(table, isSequential ? UsageKey.WholeTable : range.Index.Id);
    }

    /// <summary>The index or table whose usage statistics count this scan.</summary>
    public UsageKey Scanned { get; }

    public ScopeTable Names => _names;

    public bool IsReverse { get; init; }

    /// <summary>Whether the planner expects so many entries in the range that a pushdown is going to start.</summary>
    public bool IsLarge { get; init; }

    /// <summary>A scan of a much smaller index with an entry for every row, which stands in if no column turns out to be needed.</summary>
    public TableScanNode? Narrower { get; init; }

    private TableScanNode? StandIn => Narrower is { NeedsNoColumns: true } ? Narrower : null;

    private bool NeedsNoColumns => !HasFilter && KeySlot < 0 && _names.TransactionSlot < 0 && Array.TrueForAll(Slots, static at => at < 0);

    /// <summary>The pushed-down LIMIT and OFFSET, each null if absent. A shard need not send more rows than their sum.</summary>
    public (BoundExpression? Limit, BoundExpression? Offset) PushedLimit { get; init; }

    /// <summary>
    /// Returns a copy with a pushed-down LIMIT. With a filter, the limit does not bound the rows read, and only sizes the first requests.
    /// </summary>
    public TableScanNode WithLimit(BoundExpression? limit, BoundExpression? offset)
    {
        if (HasFilter)
        {
            BoundExpression[] counts = [.. new[] { limit, offset }.OfType<BoundExpression>()];
            _limitAbove = PureExpressions.AreAll(counts) && !SlotFinder.All(counts).Any() ? (limit, offset) : default;
            return this;
        }

        return WithoutFilter((limit, offset));
    }

    private TableScanNode WithoutFilter((BoundExpression?, BoundExpression?) limit) => new(_table, _names, _range, filter: [])
    {
        IsReverse = IsReverse,
        PromisedOrder = PromisedOrder,
        KeySlot = KeySlot,
        ValueSlot = ValueSlot,
        PushedLimit = limit,
    };

    private FilterNode FilteredAbove => field ??= new FilterNode(WithoutFilter(limit: default), _filter);

    /// <summary>Returns a copy that projects these pure expressions, and decodes only the columns that they and the filter need.</summary>
    public TableScanNode WithProjection(BoundExpression[] shown)
    {
        // If the outputs are distinct plain columns, they are decoded directly into the result row.
        Dictionary<int, int> shownAt = [];
        foreach ((int at, BoundExpression each) in shown.Index())
        {
            if (each is SlotValue slot)
                shownAt.TryAdd(slot.Slot, at);
        }

        int[] positions = Array.ConvertAll(Slots, place => shownAt.GetValueOrDefault(place, -1));
        HashSet<int> used = [.. SlotFinder.All(shown.Concat(_filter))];
        bool isPlain = _filter.Length == 0 && _names.TransactionSlot < 0 && positions.Count(static at => at >= 0) == shown.Length;
        return new(_table, _names, _range, _filter)
        {
            IsReverse = IsReverse,
            PushedLimit = PushedLimit,
            _shown = shown,
            _showsAsDecoded = isPlain,
            _places = isPlain ? positions : Array.ConvertAll(Slots, place => used.Contains(place) ? place : -1),
        };
    }

    /// <summary>
    /// Returns the limit plus the offset. Returns null if there is no limit, or if the sum is out of range and left to the Limit operator.
    /// </summary>
    public int? CountWanted(StatementRun run, SqlValue[] seed) => ScanSizes.CountOf(PushedLimit, run, seed);

    /// <summary>The order of the index that the plan relies on, or an empty list if the rows may come in any order.</summary>
    public IReadOnlyList<SortKey> PromisedOrder { get; init; } = [];

    public override IReadOnlyList<SortKey> Order => PromisedOrder;

    /// <summary>The slot for each row's storage key, which locking or modifying the row needs, or -1 if it is not needed.</summary>
    public int KeySlot { get; init; } = -1;

    public int ValueSlot { get; init; } = -1;

    public override IEnumerable<BoundExpression?> Reads => RangeReads.Concat(_filter);

    /// <summary>The expressions that are evaluated before any row is read, and so cannot use the table's columns.</summary>
    public IEnumerable<BoundExpression?> RangeReads =>
    [
        PushedLimit.Limit, PushedLimit.Offset, .. _range.Bounds,
        .. _range.Conditions.SelectMany(static condition => condition.Values.Append(condition.ArrayOfValues)),
    ];

    public override IEnumerable<(int Slot, SqlType Type)> Outputs => OutputsOf(_names);

    public override string Describe() => StandIn?.Describe() ?? Method + (IsReverse && Method != KeyLookup ? " Backward" : "")
        + (_range.Index.IsPrimary ? "" : $" using {_range.Index.Name}")
        + $" on {_table.Name}{(_names.Name == _table.Name ? "" : $" {_names.Name}")}";

    public override IEnumerable<(string Key, string? Value)> DescribeParts() => StandIn?.DescribeParts() ??
    [
        ("Node Type", Method), ("Scan Direction", IsReverse ? "Backward" : _range.Index.IsPrimary ? null : "Forward"),
        ("Index Name", _range.Index.IsPrimary ? null : _range.Index.Name), ("Relation Name", _table.Name), ("Alias", _names.Name),
    ];

    private string Method => _range.SkipsFirstColumn ? "Index Skip Scan"
        : !_range.Index.IsPrimary ? IsIndexOnly ? "Index Only Scan" : "Index Scan"
        : _range.IsExact ? KeyLookup
        : _range.Conditions.Count == 0 && _range.Low is null && _range.High is null ? "Seq Scan" : "Key Range Scan";

    // Computed lazily, because the used columns are known only after the whole statement is planned.
    private int[] Slots => _places ??= [.. _names.Columns.Take(_table.Columns.Count).Select(static column => column.FilledSlot)];

    private RowDecoder Decoder => field ??= DecoderOf(Slots);

    private RowDecoder PointerDecoder => field ??= Decoder with { KeepsPointers = true };

    private RowDecoder DecoderOf(int[] places) =>
        _table.Storage.CreateDecoder(places) with { XminSlot = _names.TransactionSlot, LargeValues = _names.Columns[0].Layout.LargeValues };

    public IndexLayout Layout => field ??= _table.Storage.LayoutOf(_range.Index);

    // An index-only scan: the index entries hold all needed columns, so no table row is read.
    private bool IsIndexOnly => _isCovered ??= !_range.Index.IsPrimary && KeySlot < 0 && _names.TransactionSlot < 0 && Layout.Covers(Slots);

    public bool HasFilter => _filter.Length > 0;

    private bool LooksUpKeys => _range.IsExact && (_range.Index.IsPrimary || _range.Index.IsUnique);

    private bool IsFilterPure => _isFilterPure ??= PureExpressions.AreAll(_filter);

    private bool IsFilterStable => _isFilterSteady ??= PureExpressions.AreStable(_filter);

    private bool CanPushDown => _range.Index.IsPrimary && !_range.IsExact && IsFilterStable;

    /// <summary>Whether the shards could run the stages of the operators above, which gives the rows in no order.</summary>
    public bool CanPushStagesDown => CanPushDown && KeySlot < 0 && PushedLimit.Limit is null && Order.Count == 0;

    /// <summary>Whether the shards could run the filter, while the scan keeps the rows in key order.</summary>
    public bool CanPushFilterDown => CanPushDown && HasFilter && !IsReverse;

    public override IAsyncEnumerable<List<SqlValue[]>> RunAsync(StatementRun run, SqlValue[] seed)
    {
        if (StandIn is { } narrower)
            return narrower.RunAsync(run, seed);
        if (run.FollowsSettings(_filter))
            return FilteredAbove.RunAsync(run, seed);
        if (FiltersDocuments && _limitAbove.Limit is null && !run.IsRowByRow && MayPushStagesDown(run))
            return RunThroughAsync(CollectStage.Instance, run, seed);
        CountScans(run, 1);
        List<byte[]> prefixes = _range.BuildPrefixes(_table.Storage, seed, run);
        if (IsReverse)
            prefixes.Reverse();
        IAsyncEnumerable<List<SqlValue[]>> rows = FindOldRows(run) is { } old
            ? new FreedRowScan(this, old, OrderDecoder, run, seed).RunAsync(PlacesOf(prefixes, run, seed))
            : LooksUpKeys ? LookUpAsync(prefixes, run, seed) : ScanAsync(prefixes, run, seed);
        return OrderCheck.Apply(rows, Order, run);
    }

    /// <summary>Runs the scan of a <see cref="SkipScanNode"/>, which has read the encoded values of the first column.</summary>
    public IAsyncEnumerable<List<SqlValue[]>> RunWithinAsync(List<byte[]> firstValues, StatementRun run, SqlValue[] seed) =>
        ScanAsync(_range.BuildPrefixes(_table.Storage, seed, run, firstValues), run, seed);

    /// <summary>Returns the rows whose keys the transaction has reused, or null. Only <see cref="RunAsync"/> can show them.</summary>
    public SortedMap? FindOldRows(StatementRun run) => (run.Store as StoreView)?.FindOldRows(_table, _range.Index);

    private RowDecoder OrderDecoder => field ??= DecoderOf([.. _names.Columns.Take(Slots.Length).Select(static column => column.UsedSlot)]);

    // Only a pushed-down filter reads a document without copying it, so that pays however many rows pass.
    private bool FiltersDocuments => HasFilter && Array.Exists(FilterDecoder.Stored, static each => each.IsDocument);

    private bool MayPushStagesDown(StatementRun run) =>
        (run.FastPaths & FastPaths.Pushdown) != FastPaths.None && CanPushStagesDown && FindOldRows(run) is null;

    protected override IAsyncEnumerable<List<SqlValue[]>> RunThroughAsync(RowStage stage, StatementRun run, SqlValue[] seed)
    {
        if (StandIn is { } narrower)
            return narrower.RunThroughAsync(stage, run, seed);
        if ((run.FastPaths & FastPaths.Pushdown) == FastPaths.None || !(CanPushStagesDown || CanCountEntries(stage, run))
            || FindOldRows(run) is not null)
        {
            return base.RunThroughAsync(stage, run, seed);
        }

        CountScans(run, 1);
        PushdownProgram program = new(Decoder, _filter, stage, seed, run);
        return PushDownAsync(program, _range.BuildPrefixes(_table.Storage, seed, run), run, seed);
    }

    // A program that reads no column runs on the entries of an index as well.
    private bool CanCountEntries(RowStage stage, StatementRun run) =>
        stage.Reduces && NeedsNoColumns && !LooksUpKeys && PushedLimit.Limit is null && Order.Count == 0 && !_range.SkipsFirstColumn
        && run.Store is StoreView;

    private async IAsyncEnumerable<List<SqlValue[]>> PushDownAsync(
        PushdownProgram program, List<byte[]> prefixes, StatementRun run, SqlValue[] seed)
    {
        BatchedLookup? ahead = PrefetchedIn(run);
        int window = ahead is null && prefixes.Count > 1 ? BatchedLookup.WindowOf(run) : 0;
        for (int at = 0; at < prefixes.Count; at++)
        {
            if (window > 0 && at % window == 0 && ahead?.WasLocal != true)
                ahead = await ReadAheadAsync(prefixes.Skip(at).Take(window), run, seed).ConfigureAwait(false);
            if (RangeOf(prefixes[at], run, seed) is not { } range)
                continue;
            await foreach (List<SqlValue[]> rows in PushdownScans.RunAsync(program, range, Scanned, ahead, IsLarge)
                .ConfigureAwait(false))
                yield return rows;
        }
    }

    /// <summary>Whether the range depends on the outer row, and can be computed for that row in advance.</summary>
    public bool CanPrefetch => RangeReads.OfType<BoundExpression>().ToArray() is var reads
        && SlotFinder.All(reads).Any() && PureExpressions.AreStable(reads);

    /// <summary>Reads the start of what the scan will read for each of the outer rows, all at once.</summary>
    public async ValueTask PrefetchAsync(List<SqlValue[]> seeds, int entriesMax, StatementRun run)
    {
        if (PrefetchedIn(run) is { WasLocal: true } || FindOldRows(run) is not null)
            return;
        List<byte[]> keys = [];
        List<PlacedRange> ranges = [];
        int rangesMax = BatchedLookup.WindowOf(run);
        foreach (SqlValue[] seed in seeds)
        {
            try
            {
                List<byte[]> prefixes = _range.BuildPrefixes(_table.Storage, seed, run);
                if (LooksUpKeys)
                    keys.AddRange(prefixes.Take(BatchRowsMax - keys.Count).Select(prefix => Layout.KeyOf(prefix)));
                else
                    ranges.AddRange(PlacesOf(prefixes.Take(rangesMax - ranges.Count), run, seed));
                entriesMax = Math.Clamp(CountWanted(run, seed) ?? entriesMax, 1, entriesMax);
            }
            catch (SqlException)
            {
                // The scan raises the error itself if it runs for this row.
            }
        }

        BatchedLookup ahead = new(this, run);
        if (LooksUpKeys)
            await ahead.ReadKeysAsync(keys).ConfigureAwait(false);
        else
            await ahead.ReadRangesAsync(ranges, entriesMax, wanted: entriesMax, filter: null).ConfigureAwait(false);
        run.KeepResult(_range, ahead);
    }

    private BatchedLookup? PrefetchedIn(StatementRun run) => run.FindResult<BatchedLookup>(_range);

    /// <summary>Reads the start of several ranges of one execution at once, as for <c>customer_id = any ($1)</c>.</summary>
    private async ValueTask<BatchedLookup> ReadAheadAsync(IEnumerable<byte[]> prefixes, StatementRun run, SqlValue[] seed)
    {
        BatchedLookup ahead = new(this, run);
        List<PlacedRange> ranges = [.. PlacesOf(prefixes, run, seed)];
        byte[]? filter = HasFilter && IsFilterStable && !IsIndexOnly && HasRemoteShards(run)
            ? new PushdownProgram(FilterDecoder, _filter, Stage: null, seed, run).WithConstants().Encoded : null;
        int? limit = CountWanted(run, seed);
        int wanted = (filter is null ? limit : ScanSizes.CountOf(_limitAbove, run, seed))
            ?? (ranges.Count == 1 ? BatchRowsMax / 2 : BatchedLookup.EntriesMax);
        int entriesMax = Math.Clamp(limit ?? int.MaxValue, 1, BatchedLookup.EntriesMax);
        await ahead.ReadRangesAsync(ranges, entriesMax, Math.Clamp(wanted, 1, BatchRowsMax - 1), filter).ConfigureAwait(false);
        return ahead;
    }

    /// <summary>Returns whether a shard of the table has no replica here, so that each batch of rows to fetch or join is a trip.</summary>
    public bool HasRemoteShards(StatementRun run) => (run.Context.Server?.Session as IRowsSession)?.Engine.Locality
        is { Current.Remote: > 0 } shards && shards.Of(_table.Home).Remote > 0;

    public void CountScans(StatementRun run, int count) => run.Tally?.Of(Scanned).Scans += count;

    private PlacedRange? RangeOf(ReadOnlySpan<byte> prefix, StatementRun run, SqlValue[] seed)
    {
        run.Work += Layout.IsPlacedWithin(_range.Conditions.Count) ? CostModel.ScanOfOneShard : CostModel.ScanOfAllShards;
        return PlaceOf(prefix, run, seed);
    }

    private PlacedRange? PlaceOf(ReadOnlySpan<byte> prefix, StatementRun run, SqlValue[] seed)
    {
        SlotRange slots = Layout.SlotsOf(prefix, _range.Conditions.Count);
        return _range.RangeOf(_table.Storage, prefix, seed, run) is { } keys ? new PlacedRange(keys, slots) : null;
    }

    private IEnumerable<PlacedRange> PlacesOf(IEnumerable<byte[]> prefixes, StatementRun run, SqlValue[] seed) =>
        prefixes.Select(prefix => PlaceOf(prefix, run, seed)).OfType<PlacedRange>();

    /// <summary>Whether the scan reads a single range, and evaluates only <see cref="PureExpressions"/>.</summary>
    public bool IsPureRange => IsFilterPure && _range.IsSingle && PureExpressions.AreAll(_range.Conditions
        .SelectMany(static condition => condition.Values)
        .Concat(_range.Bounds).Concat(new[] { PushedLimit.Limit, PushedLimit.Offset }.OfType<BoundExpression>()));

    /// <summary>
    /// Returns the projected result row for a stored row, or null if the filter rejects it. Requires a scan from
    /// <see cref="WithProjection"/>.
    /// </summary>
    public SqlValue[]? Project(ReadOnlySpan<byte> key, ReadOnlySpan<byte> value, SqlValue[] seed, StatementRun run)
    {
        SqlValue[] row = _showsAsDecoded ? new SqlValue[_shown.Length] : seed;
        return !TryRead(key, value, row, run) ? null : _showsAsDecoded ? row : BoundExpression.EvaluateAll(_shown, row, run);
    }

    /// <summary>
    /// The secondary index whose entries point to the rows to fetch, or null if the scanned entries hold everything needed.
    /// </summary>
    public IndexLayout? SecondaryIndex => _range.Index.IsPrimary || IsIndexOnly ? null : Layout;

    /// <summary>Whether the scan looks up complete keys of a unique index, each of which has at most one entry.</summary>
    public bool IsUniqueLookup => _range.IsExact && _range.Index.IsUnique;

    /// <summary>
    /// Returns the key range of a scan that <see cref="IsPureRange"/> and is not a unique lookup, or null if the range is empty.
    /// </summary>
    public PlacedRange? SingleRangeOf(StatementRun run, SqlValue[] seed) =>
        _range.TryEncodeSingle(Layout.Columns, seed, run, out ReadOnlySpan<byte> prefix) ? RangeOf(prefix, run, seed) : null;

    /// <summary>Like <see cref="SingleRangeOf"/>, but counts no work, so that any thread may call it.</summary>
    public PlacedRange? SinglePlaceOf(StatementRun run, SqlValue[] seed) =>
        _range.TryEncodeSingle(Layout.Columns, seed, run, out ReadOnlySpan<byte> prefix) ? PlaceOf(prefix, run, seed) : null;

    public bool IsInOneShard => Layout.IsPlacedWithin(_range.Conditions.Count)
        && !(_range.HasNull && Layout.Index.Marks.HasFlag(IndexMarks.BesideParent));

    /// <summary>Whether <see cref="LocalLookups"/> can stand in for executions of this scan.</summary>
    public bool CanBeBatched => _canBeBatched ??= KeySlot < 0 && !IsReverse && IsPureRange;

    public bool CanBeReadDirectly(StoreView view) => view.CanBeReadDirectly(Layout.RangeOf([]))
        && (_range.Index.IsPrimary || view.CanBeReadDirectly(_table.Storage.LayoutOf(_table.PrimaryKey).RangeOf([])));

    /// <summary>Counts the executions that a batch has stood in for.</summary>
    public void Count(LookupJoin batch, StatementRun run)
    {
        CountScans(run, batch.Count);
        run.Work += (batch.Count * (LooksUpKeys ? 0 : IsInOneShard ? CostModel.ScanOfOneShard : CostModel.ScanOfAllShards))
            + (batch.RowsRead * (_range.Index.IsPrimary && !_range.IsExact ? 1 : CostModel.KeyRead));
        run.Tally?.Of(Scanned).RowsRead += batch.RowsRead;
        run.Profile?.Add(this, batch.Count, batch.RowsFound);
    }

    /// <summary>Looks up complete keys of the primary key or a unique index. Each has at most one entry, in one shard.</summary>
    private async IAsyncEnumerable<List<SqlValue[]>> LookUpAsync(List<byte[]> values, StatementRun run, SqlValue[] seed)
    {
        BatchedLookup? ahead = PrefetchedIn(run);
        for (int first = 0, batchRows = FirstKeysMax; first < values.Count;)
        {
            ReadOnlyMemory<byte>[] keys = new ReadOnlyMemory<byte>[Math.Min(batchRows, values.Count - first)];
            for (int i = 0; i < keys.Length; i++)
                keys[i] = Layout.KeyOf(values[first + i]);
            byte[]?[] entries = await GetManyAsync(keys, ahead, run).ConfigureAwait(false);
            List<SqlValue[]> rows = new(keys.Length);
            List<ReadOnlyMemory<byte>>? rowKeys = null;
            for (int i = 0; i < keys.Length; i++)
            {
                if (entries[i] is { } entry)
                    AddEntry(rows, ref rowKeys, keys[i].Span, entry, run, seed);
            }

            long rowBytes = rowKeys is null ? ScanSizes.MeanBytesOf(entries)
                : await AddRowsAsync(rows, rowKeys, ahead, run, seed).ConfigureAwait(false);
            (first, batchRows) = (first + keys.Length, ScanSizes.NextBatchRows(BatchRowsMax, rows, rowBytes));
            if (!run.HasMetLargeValues && rows.Count > 0)
                yield return rows;
            else if (run.HasMetLargeValues)
                await foreach (List<SqlValue[]> some in FinishAsync(rows, run))
                    yield return some;
        }
    }

    /// <summary>Whether the scan looks up complete primary keys, so that the lookups for many outer rows can be batched.</summary>
    public bool IsKeyLookup => _range.Index.IsPrimary && _range.IsExact;

    /// <summary>Whether the scan reads one row by primary key, and evaluates only <see cref="PureExpressions"/>.</summary>
    public bool IsPureLookup => _isPureLookup ??= IsKeyLookup && IsFilterPure && _range.IsSingle
        && _range.Conditions.All(static condition => PureExpressions.AreAll(condition.Values));

    /// <summary>Returns the key for a single-row lookup, or null if a key column is compared with NULL.</summary>
    public byte[]? SingleKeyOf(StatementRun run, SqlValue[] seed)
    {
        Invariant.Check(_range.IsExact && _range.IsSingle);
        return _range.TryEncodeSingle(Layout.Columns, seed, run, out ReadOnlySpan<byte> columns) ? Layout.KeyOf(columns) : null;
    }

    /// <summary>Decodes a stored row's columns into their slots.</summary>
    /// <returns>Whether the row passes the filter.</returns>
    public bool TryRead(ReadOnlySpan<byte> key, ReadOnlySpan<byte> value, SqlValue[] row, StatementRun run)
    {
        if (IsIndexOnly)
            Layout.Read(key, value, Slots, row);
        else
            Decoder.Read(key, value, row);
        return _filter.Length == 0 || FilterNode.Holds(_filter, row, run);
    }

    /// <summary>Returns the batch for a join by keys. Many outer rows have the same keys, so it is kept until it is large.</summary>
    public BatchedLookup KeyBatchIn(StatementRun run)
    {
        if (run.FindResult<BatchedLookup>(this) is not { HasManyRows: false } batch)
            run.KeepResult(this, batch = new(this, run));
        return batch;
    }

    /// <summary>Whether one execution has at most one key or range.</summary>
    public bool IsSingle => _range.IsSingle;

    public byte[][] KeysOf(StatementRun run, SqlValue[] seed)
    {
        if (_range.IsSingle)
            return SingleKeyOf(run, seed) is { } only ? [only] : [];
        byte[][] keys = [.. _range.BuildPrefixes(_table.Storage, seed, run).Select(prefix => Layout.KeyOf(prefix))];
        if (IsReverse)
            Array.Reverse(keys);
        return keys;
    }

    private static ValueTask<byte[]?[]> GetManyAsync(IReadOnlyList<ReadOnlyMemory<byte>> keys, BatchedLookup? ahead, StatementRun run) =>
        ahead is null ? run.Store.GetManyAsync(keys, run.Cancellation) : ahead.GetManyAsync(keys);

    /// <returns>The mean stored size of the rows.</returns>
    private async ValueTask<long> AddRowsAsync(
        List<SqlValue[]> rows, List<ReadOnlyMemory<byte>> keys, BatchedLookup? ahead, StatementRun run, SqlValue[] seed)
    {
        byte[]?[] values = await GetManyAsync(keys, ahead, run).ConfigureAwait(false);
        rows.EnsureCapacity(values.Length);
        for (int i = 0; i < values.Length; i++)
        {
            if (values[i] is { } value)
                AddRow(rows, keys[i].Span, value, run, seed);
        }

        return ScanSizes.MeanBytesOf(values);
    }

    /// <summary>Adds the row if the entry holds everything needed, and otherwise adds the key of the row to fetch.</summary>
    private void AddEntry(
        List<SqlValue[]> rows, ref List<ReadOnlyMemory<byte>>? rowKeys, ReadOnlySpan<byte> key, byte[] value, StatementRun run,
        SqlValue[] seed)
    {
        if (_range.Index.IsPrimary || IsIndexOnly)
            AddRow(rows, key, value, run, seed);
        else
            (rowKeys ??= []).Add(Layout.RowKeyOf(key, value));
    }

    private void AddRow(List<SqlValue[]> rows, ReadOnlySpan<byte> key, byte[] value, StatementRun run, SqlValue[] seed)
    {
        if (Fill(Copy(seed), key, value, run) is { } row)
            rows.Add(row);
    }

    /// <summary>Returns a copy of the seed with a stored row decoded into it, or null if the filter rejects the row.</summary>
    public ValueTask<SqlValue[]?> RowOfAsync(byte[] key, byte[] value, StatementRun run, SqlValue[] seed) =>
        Fill(Copy(seed), key, value, run) is var row && run.HasMetLargeValues
            ? LargeValueRows.FinishAsync(row, Decoder, _filter, run) : new(row);

    /// <summary>Fetches the rows with these keys, and returns those that exist and pass the filter.</summary>
    public async ValueTask<List<SqlValue[]>> FetchAsync(List<ReadOnlyMemory<byte>> keys, IRowStore store, StatementRun run, SqlValue[] seed)
    {
        byte[]?[] values = await store.GetManyAsync(keys, run.Cancellation).ConfigureAwait(false);
        List<SqlValue[]> rows = new(values.Length), finished = [];
        for (int i = 0; i < values.Length; i++)
        {
            if (values[i] is { } value)
                AddRow(rows, keys[i].Span, value, run, seed);
        }

        if (!run.HasMetLargeValues)
            return rows;
        await foreach (List<SqlValue[]> some in FinishAsync(rows, run))
            finished.AddRange(some);
        return finished;
    }

    /// <summary>Whether the scan needs a value that is stored apart from this row. No fast path can read that.</summary>
    public bool NeedsLargeValues(ReadOnlySpan<byte> value) => !IsIndexOnly && Decoder.NeedsLargeValues(value);

    private ConfiguredCancelableAsyncEnumerable<List<SqlValue[]>> FinishAsync(List<SqlValue[]> rows, StatementRun run) =>
        LargeValueRows.FinishAllAsync(rows, Decoder, _filter, run).ConfigureAwait(false);

    /// <summary>Gives a row its stored form, if locking or modifying it needs that.</summary>
    public void KeepStored(SqlValue[] row, ReadOnlySpan<byte> key, byte[] value)
    {
        if (KeySlot >= 0)
            (row[KeySlot], row[ValueSlot]) = (SqlValue.From(key.ToArray()), SqlValue.From(value));
    }

    private SqlValue[]? Fill(SqlValue[] row, ReadOnlySpan<byte> key, byte[] value, StatementRun run)
    {
        run.Cancellation.ThrowIfCancellationRequested();
        run.Work += _range.Index.IsPrimary && !_range.IsExact ? 1 : CostModel.KeyRead;
        run.Tally?.Of(Scanned).RowsRead += 1;
        KeepStored(row, key, value);
        if (!NeedsLargeValues(value))
            return TryRead(key, value, row, run) ? row : null;
        PointerDecoder.Read(key, value, row);
        run.HasMetLargeValues = true;
        return row;
    }

    private async IAsyncEnumerable<List<SqlValue[]>> ScanAsync(List<byte[]> prefixes, StatementRun run, SqlValue[] seed)
    {
        ScanOptions options = new() { Reverse = IsReverse, Limit = CountWanted(run, seed), IsForChange = KeySlot >= 0 };
        List<SqlValue[]> rows = [];
        List<ReadOnlyMemory<byte>>? keys = null;
        bool hasRemote = HasRemoteShards(run);
        int batchRows = Math.Clamp(
            options.Limit ?? (hasRemote ? ScanSizes.CountOf(_limitAbove, run, seed) ?? BatchedLookup.EntriesMax : 1), 1, BatchRowsMax);
        long batchBytes = 0, batchBytesMax = run.Memory.BatchBytes;
        using StatementBuffers buffers = new(run.Memory);
        BatchedLookup? ahead = PrefetchedIn(run);

        // Batches start small for a consumer that stops early. That saves nothing if all is in memory and no filter can fail.
        if (ahead is not null && options.Limit is null && !HasFilter && SecondaryIndex is null)
            batchRows = Math.Max(batchRows, FirstPrefetchedRows);
        int window = ahead is null && (prefixes.Count > 1 || (hasRemote && (SecondaryIndex is not null || HasFilter)))
            ? BatchedLookup.WindowOf(run) : 0;
        for (int at = 0; at < prefixes.Count; at++)
        {
            if (window > 0 && at % window == 0 && ahead?.WasLocal != true)
                ahead = await ReadAheadAsync(prefixes.Skip(at).Take(window), run, seed).ConfigureAwait(false);
            if (RangeOf(prefixes[at], run, seed) is not { } range)
                continue;
            IAsyncEnumerable<KeyValuePair<byte[], byte[]>>? entries =
                ahead?.TryScan(run.Store, range, options) ?? run.Store.ScanAsync(range, options, run.Cancellation);
            byte[]? lastAhead = hasRemote ? ahead?.FindLastBeforeRequest(range) : null;
            bool isFiltered = false;
            for (long readCount = 0, readBytes = 0, passedCount = 0; entries is { } reading; isFiltered = true)
            {
                entries = null;
                await foreach ((byte[] key, byte[] value) in reading.ConfigureAwait(false))
                {
                    int before = rows.Count;
                    AddEntry(rows, ref keys, key, value, run, seed);
                    passedCount += rows.Count - before;
                    batchBytes += value.Length;
                    if ((keys?.Count ?? rows.Count) >= batchRows || batchBytes >= batchBytesMax || key.AsSpan().SequenceEqual(lastAhead))
                    {
                        long rowBytes = keys is null ? 0 : await AddRowsAsync(rows, keys, ahead, run, seed).ConfigureAwait(false);
                        batchRows = ScanSizes.NextBatchRows(batchRows, rows, rowBytes);

                        // The scan holds the batch, and about as much in the page that it is reading.
                        buffers.Hold(needed: 2, wanted: 2, batchBytes + (rows.Count * rowBytes));
                        batchBytesMax = run.Memory.BatchBytes;
                        if (!run.HasMetLargeValues && rows.Count > 0)
                            yield return rows;
                        else if (run.HasMetLargeValues)
                            await foreach (List<SqlValue[]> some in FinishAsync(rows, run))
                                yield return some;
                        (rows, keys, batchBytes) = ([], null, 0);
                    }

                    if (isFiltered || (++readCount < RareOneIn * PushdownScans.FirstRows && (readBytes += value.Length) < JudgedBytesMax))
                        continue;

                    // A change that searches wide rows would evict the whole block cache (ScanOptions.IsForChange).
                    bool passesCacheBy = KeySlot >= 0 && readBytes >= JudgedBytesMax;
                    if (passedCount * RareOneIn < readCount
                        && (entries = TryPushDownFilter(range, key, run, seed, passesCacheBy)) is not null)
                    {
                        break;
                    }

                    (readCount, readBytes, passedCount) = (0, 0, 0);
                }
            }
        }

        if (keys is not null)
            await AddRowsAsync(rows, keys, ahead, run, seed).ConfigureAwait(false);
        if (!run.HasMetLargeValues && rows.Count > 0)
            yield return rows;
        else if (run.HasMetLargeValues)
            await foreach (List<SqlValue[]> some in FinishAsync(rows, run))
                yield return some;
    }

    /// <summary>
    /// Pushes the filter down for the rest of the range, after <paramref name="key"/>. Returns null if the entries must be filtered on this
    /// node.
    /// </summary>
    private IAsyncEnumerable<KeyValuePair<byte[], byte[]>>? TryPushDownFilter(
        PlacedRange range, byte[] key, StatementRun run, SqlValue[] seed, bool passesCacheBy)
    {
        if ((run.FastPaths & FastPaths.Pushdown) == FastPaths.None || !CanPushFilterDown || range.Slots is not { Count: > 1 })
            return null;
        PushdownProgram program = new PushdownProgram(FilterDecoder, _filter, Stage: null, seed, run).WithConstants();
        if (run.Store.TryPushDown(range.After(key), program with { PassesCacheBy = passesCacheBy }, run.Cancellation) is not { } results)
            return null;
        run.Store.Instruments.Count(FastPaths.Pushdown);
        return PushdownScans.InKeyOrderAsync(results, run, Scanned);
    }

    private RowDecoder FilterDecoder => field ??=
        Decoder with { Stored = Array.FindAll(Decoder.Stored, stored => _filter.Any(condition => Uses(condition, stored.Slot))) };

    private static bool Uses(BoundExpression expression, int place) => SlotFinder.Any(expression, slot => slot == place);
}
