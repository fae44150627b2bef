using System.Runtime.CompilerServices;
using ShardForge.Replication.Reads;
using ShardForge.Sql.Catalog;
using ShardForge.Sql.Plan;
using ShardForge.Sql.Plan.Expressions;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Execution;

/// <summary>Rows of a table: by their keys, by a range of the primary key, or by way of an index.</summary>
/// <remarks><code>
/// all columns of the key given    keys ─► rows, side by side
/// a part of the key               range of rows
/// an index                        range of entries ─► keys ─► rows, a batch at a time
/// all rows, in any order          rows, made where the entries are
/// </code></remarks>
internal sealed class TableScanNode : PlanNode
{
    private const int RowsKeptMax = 65_536;

    private readonly Table _table;
    private readonly ScopeTable _names;
    private readonly IndexRange _range;
    private readonly IReadOnlyList<BoundExpression> _filter;
    private int[]? _places;

    /// <param name="table">Which one.</param>
    /// <param name="names">Tells which columns are used, and where they go.</param>
    /// <param name="range">What is read of it.</param>
    /// <param name="filter">What the range does not see to.</param>
    public TableScanNode(Table table, ScopeTable names, IndexRange range, IReadOnlyList<BoundExpression> filter)
    {
        _table = table;
        _names = names;
        _range = range;
        _filter = filter;
    }

    public bool IsReverse { get; init; }

    /// <summary>More rows than both together are not wanted: a shard need not send them. Null: all, and none to skip.</summary>
    public (BoundExpression? Limit, BoundExpression? Offset) Wanted { get; init; }

    /// <summary>The same scan for a LIMIT right above it; null: rows are left out here, so it says nothing about what is read.</summary>
    public TableScanNode? WithLimit(BoundExpression? limit, BoundExpression? offset) => _filter.Count > 0 ? null
        : new TableScanNode(_table, _names, _range, _filter)
        {
            IsReverse = IsReverse,
            KeySlot = KeySlot,
            ValueSlot = ValueSlot,
            Wanted = (limit, offset),
        };

    private int? CountWanted(StatementRun run, SqlValue[] seed)
    {
        if (Wanted.Limit?.Evaluate(seed, run) is not { IsNull: false } limit)
            return null;
        Int128 count = (Int128)limit.Integer + (Wanted.Offset?.Evaluate(seed, run).Integer ?? 0);
        return count >= 0 && count < int.MaxValue ? (int)count : null;
    }

    /// <summary>The rows may come in any order: all of them are read, and what is made of them does not depend on it.</summary>
    public bool IsInAnyOrder { get; init; }

    public override PlanNode InAnyOrder() => KeySlot >= 0 ? this : new TableScanNode(_table, _names, _range, _filter) { IsInAnyOrder = true };

    /// <summary>For a change of the rows: where their keys and stored values go; -1: nobody asks.</summary>
    public int KeySlot { get; init; } = -1;

    public int ValueSlot { get; init; } = -1;

    public override string Describe()
    {
        string name = _names.Name == _table.Name ? _table.Name : $"{_table.Name} {_names.Name}";
        string direction = IsReverse ? " Backward" : "";
        if (!_range.Index.IsPrimary)
            return $"Index Scan{direction} using {_range.Index.Name} on {name}";
        if (_range.IsExact)
            return $"Key Lookup on {name}";
        return _range.Conditions.Count == 0 && _range.Low is null && _range.High is null
            ? $"Seq Scan{direction} on {name}"
            : $"Key Range Scan{direction} on {name}";
    }

    // Which columns are used is known once the whole statement is planned.
    private int[] Places => _places ??= [.. _names.Columns.Select(static column => column.UsedSlot)];

    public override IAsyncEnumerable<List<SqlValue[]>> RunAsync(StatementRun run, SqlValue[] seed)
    {
        List<byte[]> prefixes = _range.BuildPrefixes(_table.Storage, seed, run);
        if (IsReverse)
            prefixes.Reverse();
        if (_range.Index.IsPrimary && _range.IsExact)
            return GetAsync(prefixes.ConvertAll(prefix => _table.Storage.KeyOfPrimary(prefix)), run, seed);

        // An entry is placed by its columns as ascending ones, so a descending index does not tell where it is.
        bool isPlaced = _range.Index.IsUnique && _range.IsExact && !_range.Index.Columns.Any(static column => column.IsDescending);
        if (isPlaced)
            return LookUpAsync(prefixes, run, seed);
        return IsInAnyOrder && _range.Index.IsPrimary
            ? ComputeAsync(prefixes, run, seed, run.Cancellation) : ScanAsync(prefixes, run, seed, run.Cancellation);
    }

    /// <summary>A unique value has one entry, in one shard.</summary>
    private async IAsyncEnumerable<List<SqlValue[]>> LookUpAsync(List<byte[]> values, StatementRun run, SqlValue[] seed)
    {
        byte[]?[] entries = await run.Store.GetManyAsync(
            values.ConvertAll(value => (ReadOnlyMemory<byte>)_table.Storage.KeyOfUnique(_range.Index, value)), run.Cancellation)
                .ConfigureAwait(false);
        List<byte[]> keys = [.. entries.OfType<byte[]>().Select(primaryKey => _table.Storage.KeyOfPrimary(primaryKey))];
        await foreach (List<SqlValue[]> rows in GetAsync(keys, run, seed).ConfigureAwait(false))
            yield return rows;
    }

    /// <summary>Rows are found by their whole keys, so those for many outer rows can be asked for at once.</summary>
    public bool IsKeyLookup => _range.Index.IsPrimary && _range.IsExact;

    /// <summary>It reads one row by its key, and computes nothing but <see cref="PureExpressions"/>.</summary>
    public bool IsPureLookup => IsKeyLookup && PureExpressions.AreAll(_filter)
        && _range.Conditions.All(static condition => condition is { ArrayOfValues: null, Values: [var value] } && PureExpressions.Is(value));

    /// <summary>Of a look-up of one row; null: a column is compared with NULL.</summary>
    public byte[]? SingleKeyOf(StatementRun run, SqlValue[] seed) =>
        _range.BuildPrefixes(_table.Storage, seed, run) is [var prefix] ? _table.Storage.KeyOfPrimary(prefix) : null;

    /// <summary>Puts the columns of a stored row to their places.</summary>
    /// <returns>Whether it passes the filter.</returns>
    public bool TryRead(ReadOnlySpan<byte> key, ReadOnlySpan<byte> value, SqlValue[] row, StatementRun run)
    {
        _table.Storage.Read(key, value, Places, row);
        return FilterNode.Holds(_filter, row, run);
    }

    /// <summary>Of a look-up: what each of the outer rows leads to, all of them read side by side.</summary>
    public async ValueTask<List<SqlValue[]>[]> LookUpEachAsync(StatementRun run, List<SqlValue[]> seeds)
    {
        // Many outer rows lead to the same ones: they are kept for the next batches.
        Dictionary<byte[], byte[]?>? known = run.FindResult<Dictionary<byte[], byte[]?>>(this);
        if (known is null)
            run.KeepResult(this, known = new(ByteOrder.Instance));
        if (known.Count > RowsKeptMax)
            known.Clear();
        List<ReadOnlyMemory<byte>> asked = [];
        List<byte[]>[] keys = new List<byte[]>[seeds.Count];
        for (int i = 0; i < keys.Length; i++)
        {
            keys[i] = _range.BuildPrefixes(_table.Storage, seeds[i], run).ConvertAll(prefix => _table.Storage.KeyOfPrimary(prefix));
            foreach (byte[] key in keys[i])
            {
                if (known.TryAdd(key, null))
                    asked.Add(key);
            }
        }

        byte[]?[] values = asked.Count == 0 ? [] : await run.Store.GetManyAsync(asked, run.Cancellation).ConfigureAwait(false);
        for (int i = 0; i < values.Length; i++)
            known[asked[i].ToArray()] = values[i];
        List<SqlValue[]>[] found = new List<SqlValue[]>[seeds.Count];
        for (int i = 0; i < found.Length; i++)
        {
            found[i] = [];
            foreach (byte[] key in keys[i])
            {
                if (known[key] is { } value)
                    AddRow(found[i], key, value, run, seeds[i]);
            }
        }

        return found;
    }

    private async IAsyncEnumerable<List<SqlValue[]>> GetAsync(List<byte[]> keys, StatementRun run, SqlValue[] seed)
    {
        for (int first = 0; first < keys.Count; first += BatchRowsMax)
        {
            List<byte[]> some = keys.Count <= BatchRowsMax ? keys : keys.GetRange(first, Math.Min(BatchRowsMax, keys.Count - first));
            List<SqlValue[]> rows = await ReadRowsAsync(some, run, seed).ConfigureAwait(false);
            if (rows.Count > 0)
                yield return rows;
        }
    }

    private async ValueTask<List<SqlValue[]>> ReadRowsAsync(List<byte[]> keys, StatementRun run, SqlValue[] seed)
    {
        ReadOnlyMemory<byte>[] asked = new ReadOnlyMemory<byte>[keys.Count];
        for (int i = 0; i < asked.Length; i++)
            asked[i] = keys[i];
        byte[]?[] values = await run.Store.GetManyAsync(asked, run.Cancellation).ConfigureAwait(false);
        List<SqlValue[]> rows = new(values.Length);
        for (int i = 0; i < values.Length; i++)
        {
            if (values[i] is { } value)
                AddRow(rows, keys[i], value, run, seed);
        }

        return rows;
    }

    private void AddRow(List<SqlValue[]> rows, byte[] key, byte[] value, StatementRun run, SqlValue[] seed)
    {
        SqlValue[] row = Copy(seed);
        _table.Storage.Read(key, value, Places, row);
        if (KeySlot >= 0)
            (row[KeySlot], row[ValueSlot]) = (SqlValue.From(key), SqlValue.From(value));
        if (FilterNode.Holds(_filter, row, run))
            rows.Add(row);
    }

    private async IAsyncEnumerable<List<SqlValue[]>> ScanAsync(
        List<byte[]> prefixes, StatementRun run, SqlValue[] seed, [EnumeratorCancellation] CancellationToken cancellationToken = default)
    {
        ScanOptions options = new() { Reverse = IsReverse, Limit = CountWanted(run, seed) };
        List<SqlValue[]> rows = [];
        List<byte[]> keys = [];
        int batchRows = Math.Clamp(options.Limit ?? 1, 1, BatchRowsMax);
        foreach (byte[] prefix in prefixes)
        {
            if (_range.RangeOf(_table.Storage, prefix, seed, run) is not { } range)
                continue;
            await foreach (KeyValuePair<byte[], byte[]> entry in run.Store
                .ScanAsync(new PlacedRange(range, SlotRange.All), options, run.Cancellation).WithCancellation(cancellationToken)
                    .ConfigureAwait(false))
            {
                if (_range.Index.IsPrimary)
                    AddRow(rows, entry.Key, entry.Value, run, seed);
                else
                    keys.Add(_table.Storage.RowKeyOf(_range.Index, entry.Key, entry.Value));
                if (Math.Max(rows.Count, keys.Count) < batchRows)
                    continue;
                if (keys.Count > 0)
                    rows = await ReadRowsAsync(keys, run, seed).ConfigureAwait(false);
                if (rows.Count > 0)
                    yield return rows;
                rows = [];
                keys = [];
                batchRows = Math.Min(batchRows * 4, BatchRowsMax);
            }
        }

        if (keys.Count > 0)
            rows = await ReadRowsAsync(keys, run, seed).ConfigureAwait(false);
        if (rows.Count > 0)
            yield return rows;
    }

    /// <summary>
    /// The first rows of each range in their order, so that the groups of a small table are where people expect them; the others as the
    /// shards have them, several shards at once.
    /// </summary>
    private async IAsyncEnumerable<List<SqlValue[]>> ComputeAsync(
        List<byte[]> prefixes, StatementRun run, SqlValue[] seed, [EnumeratorCancellation] CancellationToken cancellationToken)
    {
        foreach (byte[] prefix in prefixes)
        {
            if (_range.RangeOf(_table.Storage, prefix, seed, run) is not { } range)
                continue;
            List<SqlValue[]> rows = [];
            int count = 0;
            IAsyncEnumerable<IScanResult>? pages = null;
            await foreach (KeyValuePair<byte[], byte[]> entry in run.Store
                .ScanAsync(new PlacedRange(range, SlotRange.All), new ScanOptions(), run.Cancellation).WithCancellation(cancellationToken)
                    .ConfigureAwait(false))
            {
                AddRow(rows, entry.Key, entry.Value, run, seed);
                if (++count % BatchRowsMax > 0)
                    continue;
                yield return rows;
                rows = [];
                if (count > BatchRowsMax)
                    continue;
                byte[] next = [.. entry.Key, 0];
                pages = run.Store.TryCompute(range.HasEnd ? KeyRange.Between(next, range.End) : KeyRange.From(next),
                    new RowProgram(_table.Storage, Places, seed), run.Cancellation);
                if (pages is not null)
                    break;
            }

            if (rows.Count > 0)
                yield return rows;
            if (pages is null)
                continue;
            await foreach (IScanResult page in pages.WithCancellation(cancellationToken).ConfigureAwait(false))
            {
                List<SqlValue[]> some = ((RowProgram.Page)page).Rows;
                if (_filter.Count > 0)
                    some.RemoveAll(row => !FilterNode.Holds(_filter, row, run));
                yield return some;
            }
        }
    }
}
