using System.Runtime.CompilerServices;
using ShardForge.Replication.Protocol;
using ShardForge.Replication.Reads;
using ShardForge.Sql.Binder;
using ShardForge.Sql.Catalog;
using ShardForge.Sql.Catalog.Sessions;
using ShardForge.Sql.Executor;
using ShardForge.Sql.Executor.Changes;
using ShardForge.Sql.Planner;
using ShardForge.Sql.Planner.Changes;
using ShardForge.Sql.Rows;
using ShardForge.Sql.Rows.Encodings;
using ShardForge.Sql.Rows.Tables;
using ShardForge.Sql.Rows.Vectors;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Ddl.SchemaChanges;

/// <summary>The function that computes a row of the new table definition from a row of the old one, in a table rewrite.</summary>
internal sealed record RowRewrite(Func<SqlValue[], StatementRun, ValueTask<SqlValue[]>> Convert)
{
    /// <summary>Copies the rows as they are, without computing generated columns or checking constraints again.</summary>
    public static RowRewrite Unchanged { get; } = new(static (row, _) => new(row)) { KeepsValues = true };

    /// <summary>Whether the columns and their values stay, apart from a hidden key at the end that may go.</summary>
    public bool KeepsValues { get; init; }

    /// <summary>
    /// Whether the conversion is deterministic. If it uses random or sequence values, the index entries of a row's earlier version cannot
    /// be recomputed, so writers must be blocked during the copy.
    /// </summary>
    public bool IsRepeatable { get; init; } = true;

    /// <summary>
    /// The columns whose values may change. Only their checks run again, because an old row may fail a check that reads the clock.
    /// </summary>
    public IReadOnlyList<string> Converted { get; init; } = [];
}

/// <summary>
/// The work that a schema change does for each existing row: converting it, checking constraints, and computing index entries.
/// </summary>
internal sealed class RowConversion : IScanPushdown
{
    private readonly Table _old;
    private readonly RowRewrite? _rewrite;
    private readonly RowConstraints? _rules;
    private readonly AsyncChecks? _checks;
    private readonly StatementRun _run;
    private readonly Func<int, bool>? _isRead;

    // A catch-up computes the old chunks of a row again, so this must not change during the copy.
    private readonly LargeValueRule _largeValues;
    private readonly RowDecoder _scanned;
    private readonly SqlException? _denial;

    // The xmin of rewritten rows, or null if they keep theirs.
    private readonly uint? _xmin;

    /// <summary>Prepares the conversion. <paramref name="rewrite"/> is null if the stored rows stay as they are.</summary>
    public RowConversion(DdlContext context, Table old, Table table, RowRewrite? rewrite)
    {
        (_old, Table, _rewrite) = (rewrite is null ? table : old, table, rewrite);
        Indexes = [.. table.Indexes.Where(index => rewrite is not null || IsNew(old, index))];
        TableCheckConstraint[] checks = [.. table.Checks.Where(check => check.IsValidated
            && (rewrite?.Converted.Any(column => ExpressionColumns.Mentions(check.Condition, column)) == true
                || !old.Checks.Any(other => other.Id == check.Id && other.IsValidated)))];
        PlanContext plan = context.CreatePlan();
        if (rewrite is not null || checks.Length > 0
            || table.Columns.Any(column => column.IsNotNull && !old.Columns.Any(other => other.Id == column.Id && other.IsNotNull)))
        {
            (_rules, _checks) = new ModifyPlanner(plan).BindRules(table with { Checks = checks }, new ScopeTable(table.Name,
                [.. table.Columns.Select(column => new ScopeColumn(plan.Layout, column.Name, column.DeclaredType, column.Modifier))]));
        }

        _denial = Authorization.FindIndexDenial(
            context.Evaluation.As(context.Catalog.Security.GetOwner(Oids.Of(table.Id))), table, Indexes);
        _run = context.CreateRun(plan);
        _largeValues = LargeValueRule.Of(context.Store.Client.Context);
        _isRead = rewrite is not null ? null : ordinal => _rules?.HasSlot(ordinal) == true || _rules?.Partition is not null
            || table.Storage.LargeValues.IsKey(ordinal) || Indexes.Any(index => table.Storage.LayoutOf(index).DependsOn(ordinal));
        RunsInScan = OnlyIndexes || (rewrite is { KeepsValues: true } && checks.Length == 0);
        _scanned = _old.Storage.CreateDecoder([.. _old.Columns.Select(
            (column, i) => i < table.Columns.Count && Indexes.Any(index => index.DependsOn(column)) ? i : -1)]);
        _xmin = rewrite == RowRewrite.Unchanged ? null : _run.TransactionId;
    }

    public Table Table { get; }

    /// <summary>The indexes that must be built.</summary>
    public TableIndex[] Indexes { get; }

    public VectorLayout[] VectorIndexes =>
        field ??= [.. Indexes.Select(index => Table.Storage.LayoutOf(index).Vectors).OfType<VectorLayout>()];

    /// <summary>Whether only index entries are computed.</summary>
    public bool OnlyIndexes => _rules is null;

    /// <summary>Whether the work needs no session state, so that it can be pushed down to the shards and run in parallel.</summary>
    public bool RunsInScan { get; }

    /// <summary>Whether none of the indexes is unique, so that no two rows can produce the same entry.</summary>
    public bool HasNoUniqueIndex => !Array.Exists(Indexes, static index => index.IsUnique);

    public bool PassesCacheBy => true;

    public static bool IsNew(Table old, TableIndex index) => !old.Indexes.Any(other => other.StorageId == index.StorageId);

    /// <summary>Returns the key of a row's entry in an index. For the primary key, the entry is the row itself.</summary>
    public byte[]? KeyOf(TableIndex index, SqlValue[] row) =>
        index.IsPrimary ? Table.Storage.KeyOf(row) : Table.Storage.EntryOf(index, row)?.Key;

    /// <exception cref="SqlException">The row violates the new definition.</exception>
    public async ValueTask<SqlValue[]> ConvertAsync(KeyValuePair<byte[], byte[]> stored, RowSnapshot snapshot)
    {
        SqlValue[] row = _denial is not null ? throw _denial
            : await new LargeValueReader(snapshot, _run.Cancellation)
                .ReadAsync(_old, stored.Key, stored.Value, _isRead).ConfigureAwait(false);
        if (_rules is null || _rewrite == RowRewrite.Unchanged)
            return row;
        SqlValue[] shown = _run.Width == 0 ? [] : new SqlValue[_run.Width];
        if (_rewrite is not null)
        {
            row = await _rewrite.Convert(row, _run).ConfigureAwait(false);
            _rules.Generate(row, shown, _run);
        }

        _rules.CopyToSlots(row, shown);
        try
        {
            _rules.Check(row, shown, _run);
            if (_checks is not null)
                await _checks.CheckAsync(row, shown, _run).ConfigureAwait(false);
            return row;
        }
        catch (SqlException error) when (error is
        {
            SqlState: SqlState.NotNullViolation or SqlState.CheckViolation,
            TableName: { }
        })
        {
            throw new SqlException(error.SqlState, error.ConstraintName is { } name
                ? $"check constraint \"{name}\" of relation \"{Table.Name}\" is violated by some row"
                : $"column \"{error.ColumnName}\" of relation \"{Table.Name}\" contains null values")
            {
                SchemaName = Table.Schema,
                TableName = Table.Name,
                ColumnName = error.ColumnName,
                ConstraintName = error.ConstraintName,
            };
        }
    }

    /// <summary>Adds the entries of a converted row. <paramref name="stored"/> is the row before the conversion.</summary>
    public void AddEntries(SqlValue[] row, byte[] stored, EntryBuffer target)
    {
        using Interrupts.Scope interrupts = Interrupts.Watch(_run.Cancellation);
        foreach (TableIndex index in Indexes)
        {
            if (Table.Storage.LayoutOf(index).Vectors is { } vectors)
                vectors.AddFirstNote(row, Table.Storage.KeyOf(row), target.Add);
            else if (Table.Storage.InvertedOf(index) is { } inverted)
                inverted.AddEntries(row, Table.Storage.KeyOf(row), target.Add);
            else if (index.IsPrimary)
                AddRow(row, _xmin ?? new RowReader(stored).Transaction, target);
            else if (Table.Storage.EntryOf(index, row) is { } entry)
                target.Add(entry.Key, entry.Value);
        }
    }

    /// <summary>Adds only the notes of a converted row.</summary>
    public void AddNotes(SqlValue[] row, EntryBuffer target)
    {
        using Interrupts.Scope interrupts = Interrupts.Watch(_run.Cancellation);
        foreach (VectorLayout vectors in VectorIndexes)
            vectors.AddFirstNote(row, Table.Storage.KeyOf(row), target.Add);
    }

    private void AddRow(SqlValue[] row, uint xmin, EntryBuffer target)
    {
        (StoredEntry entry, IEnumerable<StoredEntry> chunks) = Table.Storage.LargeValues.EntriesOf(row, xmin, _largeValues);
        target.Add(entry.Key, entry.Value);
        foreach (StoredEntry chunk in chunks)
            target.Add(chunk.Key, chunk.Value);
    }

    public TableIndex IndexOf(ReadOnlySpan<byte> key)
    {
        int at = 0;
        while (!NamespaceKey.BytesOf(key).StartsWith(Table.Storage.PrefixOf(Indexes[at])))
            at++;
        return Indexes[at];
    }

    public IScanResult Begin() => new Page(this);

    /// <summary>The entries of one page of a pushed-down scan.</summary>
    /// <remarks>An index is built only once, so the per-row methods here and on the way to the shards skip tiered compilation.</remarks>
    internal sealed class Page(RowConversion conversion) : IScanResult
    {
        // This many entries are sorted within the CPU cache, and need no large arrays.
        private const int EntriesMax = 8_000;

        // Up to 16 pages exist at once, so wide keys need a limit in bytes too.
        private const int BytesMax = 1024 * 1024, DeferredRowsMax = 256;

        private readonly SqlValue[] _row = new SqlValue[conversion.Table.Columns.Count];
        private readonly TableStorage _storage = conversion.Table.Storage;
        private readonly IndexLayout _primary = conversion.Table.Storage.LayoutOf(conversion.Table.PrimaryKey);
        private readonly IndexLayout[] _layouts =
            [.. conversion.Indexes.Where(static index => !index.IsPrimary).Select(conversion.Table.Storage.LayoutOf)];

        // The buffer for a row of a rewrite. A longer row may have a value that is to be stored apart.
        private readonly byte[]? _moved = conversion.OnlyIndexes ? null : new byte[LargeValue.InlineBytesMax];
        private long _deferredBytes;

        public bool IsFull =>
            Entries.Count >= EntriesMax || Entries.Bytes + _deferredBytes >= BytesMax || Deferred.Count >= DeferredRowsMax
            || conversion._run.Cancellation.IsCancellationRequested;

        /// <summary>The computed entries, which are sorted if no index is unique.</summary>
        public EntryBuffer Entries { get; } = new(EntriesMax);

        /// <summary>The rows that need large values, which cannot be read during the scan, or whose new key is NULL.</summary>
        public List<KeyValuePair<byte[], byte[]>> Deferred { get; } = [];

        public int RowCount { get; private set; }

        /// <summary>
        /// The error of an index expression. It is stored, not thrown, because it must fail the statement and not the shard's scan.
        /// </summary>
        public SqlException? Error { get; private set; }

        [MethodImpl(MethodImplOptions.AggressiveOptimization)]
        public void Add(ReadOnlySpan<byte> key, ReadOnlySpan<byte> value)
        {
            if ((Error ??= conversion._denial) is not null)
                return;
            RowCount++;
            if (_moved is null ? conversion._scanned.NeedsLargeValues(value)
                : value.Length > _moved.Length || RowEncoding.HasLargeValues(value))
            {
                Defer(key, value);
                return;
            }

            try
            {
                using Interrupts.Scope interrupts = Interrupts.Watch(conversion._run.Cancellation);
                conversion._scanned.Read(key, value, _row);
                if (_moved is not null)
                {
                    if (TryMove(value, _moved) is not { } newKey)
                    {
                        Defer(key, value);
                        return;
                    }

                    key = newKey;
                }

                foreach (IndexLayout layout in _layouts)
                {
                    if (layout.Vectors is { } vectors)
                        vectors.AddFirstNote(_row, key, Entries.Add);
                    else if (layout.Inverted is { } inverted)
                        inverted.AddEntries(_row, key, Entries.Add);
                    else if (layout.TryMakeEntry(_row, key, out ReadOnlySpan<byte> entryKey, out ReadOnlySpan<byte> entryValue))
                        Entries.Add(entryKey, entryValue);
                }
            }
            catch (SqlException error)
            {
                Error = error;
            }
            catch (OperationCanceledException error)
            {
                Error = ErrorTranslation.Translate(error);
            }
        }

        public void Complete()
        {
            if (conversion.HasNoUniqueIndex)
                Invariant.Require(Entries.Sort() is null);
        }

        /// <summary>Adds the row under its new key and returns that key, or returns null if it takes a conversion.</summary>
        [MethodImpl(MethodImplOptions.AggressiveInlining)]
        private byte[]? TryMove(ReadOnlySpan<byte> value, byte[] buffer)
        {
            foreach (int ordinal in _primary.Ordinals)
            {
                if (_row[ordinal].IsNull)
                    return null;
            }

            RowReader stored = new(value);
            byte[] key = _primary.KeyOfRow(_row);
            Entries.Add(key, buffer.AsSpan(0, stored.CopyTo(_storage.StoredIds, conversion._xmin ?? stored.Transaction, buffer)));
            return key;
        }

        private void Defer(ReadOnlySpan<byte> key, ReadOnlySpan<byte> value)
        {
            Deferred.Add(new(key.ToArray(), value.ToArray()));
            _deferredBytes += value.Length;
        }
    }
}
