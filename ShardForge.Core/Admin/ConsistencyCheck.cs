using ShardForge.Common;
using ShardForge.Sql.Catalog;
using ShardForge.Sql.Ddl;
using ShardForge.Sql.Ddl.Objects;
using ShardForge.Sql.Executor.Changes.ForeignKeys;
using ShardForge.Sql.Rows.Encodings;
using ShardForge.Sql.Rows.Tables;
using ShardForge.Sql.Rows.Transactions;
using ShardForge.Sql.Rows.Vectors;
using ShardForge.Sql.Session;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Types;
using ShardForge.Transactions;
using ShardForge.Transactions.Staging;

namespace ShardForge.Admin;

/// <summary>Compares the indexes of one table with its rows, and checks its constraints (like PostgreSQL's amcheck).</summary>
/// <remarks>
/// <code>
/// each catalog      <see cref="CatalogCheck"/>; the indexes and constraints that it reports are left out below
/// each row          NOT NULL, CHECK and domains; look up its entry in each index, and its parent for each foreign key
/// each large value  compare its chunks with its hash; look up the row of each chunk
/// each index entry  look up its row, and compute the entry again
/// </code>
/// The catalog, rows and entries are read at one snapshot and without locks. A commit is either whole at a snapshot or absent, and an index
/// that is being built is not in the catalog yet, so neither can look like a problem. Memory use is one batch of rows.
/// </remarks>
internal sealed class ConsistencyCheck(CatalogImage catalog, Table table, RowSnapshot snapshot, CancellationToken cancellationToken)
{
    private const int BatchRowsMax = 256, BatchBytesMax = 1024 * 1024, ExamplesMax = 5, ExampleLengthMax = 200;

    private static readonly TransactionOptions s_reading = new() { Timeout = TransactionOptions.PatientTimeoutMax, IsPatient = true };

    private readonly string _name = NameOf(catalog, table.Schema, table.Name);
    private readonly DomainConditions _domains = new(table);
    private readonly int[] _ofDomains =
        [.. Enumerable.Range(0, table.Columns.Count).Where(i => DomainConditions.AreIn(table.Columns[i].DeclaredType))];

    private readonly Dictionary<(string Name, string Description), ConsistencyProblem> _problems = [];
    private readonly List<string> _skipped = [];
    private readonly List<TableIndex> _indexes = [];
    private readonly List<(string Name, RowExpression Condition)> _checks = [];
    private readonly List<ForeignKeyLink> _links = [];
    private long _rowCount, _entryCount;

    /// <summary>A key that must exist for a row: its entry in <paramref name="Index"/>, or else its parent.</summary>
    private readonly record struct Lookup(string Name, SqlValue[] Row, StoredEntry Expected, TableIndex? Index);

    private TableStorage Storage => table.Storage;

    /// <summary>The names of the table's parts that refer to something missing.</summary>
    private string[] Broken { get; init; } = [];

    /// <summary>Checks the catalogs and tables of all databases, except temporary ones.</summary>
    /// <param name="engine">The node's SQL engine.</param>
    /// <param name="job">Shows the progress.</param>
    /// <param name="wrongIndexes">Receives the indexes that disagree with their tables, or is null.</param>
    /// <param name="lost">The slots of the shards whose tables are left out.</param>
    /// <param name="cancellationToken">Cancels the check.</param>
    public static async Task<ConsistencyReport> RunAsync(SqlEngine engine, BackgroundJob job,
        List<(Table Table, TableIndex Index)>? wrongIndexes, SlotRange[] lost, CancellationToken cancellationToken)
    {
        ClientTransaction reading = await engine.Client.BeginTransactionAsync(s_reading, cancellationToken).ConfigureAwait(false);
        try
        {
            TransactionStore store = new(reading, engine.Client);
            CatalogImage catalog = await engine.Catalogs.ReadAsync(store, cancellationToken).ConfigureAwait(false);
            RowSnapshot snapshot = new(engine.Client.Context.Reads, reading.Start, OwnWrites.None);
            List<ConsistencyProblem> problems = [];
            List<string> skipped = [];
            ConsistencyReport report = new() { At = reading.Start.Time, Problems = problems, Skipped = skipped };
            List<(DatabaseId Database, CatalogFault Fault)> faults = [];
            foreach (CatalogImage each in engine.Catalogs.AllOf(catalog))
            {
                using SqlSession session = new(engine.For(catalog.Databases.Find(each.Database)!));
                DdlContext context = new(store, each, session.CreateContext(each), cancellationToken);
                foreach (CatalogFault fault in new CatalogCheck(context).Run())
                {
                    faults.Add((each.Database, fault));
                    string name = NameOf(each, fault.Schema, fault.Name);
                    problems.Add(new ConsistencyProblem { Table = name, Name = fault.Part, Description = fault.Description, Count = 1 });
                }
            }

            ILookup<(DatabaseId, uint), string> broken =
                faults.ToLookup(static each => (each.Database, each.Fault.Oid), static each => each.Fault.Part);
            Table[] tables = [.. engine.Catalogs.AllOf(catalog).SelectMany(each => each.Tables
                .Where(static table => !table.IsSystemTable && !SchemaNames.IsTemporary(table.Schema))
                .Where(table => !Array.Exists(lost, slots => slots.First <= table.Home.Last && table.Home.First <= slots.Last))
                .OrderBy(static table => table.Schema, StringComparer.Ordinal).ThenBy(static table => table.Name, StringComparer.Ordinal))];
            job.ShowProgress("tables", () => (report.Tables, tables.Length));
            foreach (Table table in tables)
            {
                ConsistencyCheck check = new(table.Catalog!, table, snapshot, cancellationToken)
                {
                    Broken = [.. broken[(table.Catalog!.Database, Oids.Of(table.Id))]],
                };
                await check.CheckTableAsync().ConfigureAwait(false);
                problems.AddRange(check._problems.Values);
                skipped.AddRange(check._skipped);
                wrongIndexes?.AddRange(check._indexes.Where(index => check._problems.Keys.Any(problem => problem.Name == index.Name))
                    .Select(index => (table, index)));
                report = report with
                {
                    Tables = report.Tables + 1,
                    Rows = report.Rows + check._rowCount,
                    IndexEntries = report.IndexEntries + check._entryCount,
                };
            }

            return report;
        }
        finally
        {
            reading.Rollback();
        }
    }

    private static string NameOf(CatalogImage catalog, string? schema, string name) =>
        (catalog.Database.IsDefault ? "" : $"{Identifiers.Quote(catalog.Databases.Find(catalog.Database)!.Name)}.")
        + (schema is null ? "" : $"{Identifiers.Quote(schema)}.") + Identifiers.Quote(name);

    private async Task CheckTableAsync()
    {
        ChooseIndexes();
        ChooseConstraints();
        await ScanAsync(Storage.PrefixOf(table.PrimaryKey), CheckRowsAsync).ConfigureAwait(false);
        await ScanAsync(Storage.LargeValues.Prefix, CheckChunksAsync).ConfigureAwait(false);
        foreach (TableIndex index in _indexes)
        {
            if (Storage.LayoutOf(index).Vectors is { } vectors)
            {
                await CheckVectorsAsync(index, vectors).ConfigureAwait(false);
                continue;
            }

            byte[]? previous = null;
            await ScanAsync(Storage.PrefixOf(index),
                async entries => previous = await CheckEntriesAsync(index, entries, previous).ConfigureAwait(false)).ConfigureAwait(false);
        }
    }

    private async Task CheckVectorsAsync(TableIndex index, VectorLayout layout)
    {
        RowDecoder keys = Storage.CreateDecoder([.. Enumerable.Range(0, table.Columns.Count)]) with { Stored = [] };
        try
        {
            if (await new VectorCheck(layout, snapshot, ReportKey, cancellationToken).RunAsync().ConfigureAwait(false) is { } count)
                _entryCount += count;
            else
                Skip(index.Name, "many rows are still being added to it");
        }
        catch (Exception error) when (error is CorruptionException or ArgumentException or IndexOutOfRangeException)
        {
            Report(index.Name, "index entry or its row is corrupt and cannot be decoded", error.Message);
        }

        void ReportKey(string description, byte[] key)
        {
            SqlValue[] row = new SqlValue[table.Columns.Count];
            bool isOfRow = NamespaceKey.BytesOf(key).StartsWith(Storage.PrefixOf(table.PrimaryKey));
            if (isOfRow)
                keys.Read(key, [], row);
            Report(index.Name, description, isOfRow ? Describe(row) : Convert.ToHexString(key));
        }
    }

    private void ChooseIndexes()
    {
        // The indexes of a partitioned table have no entries. Each partition has its own.
        foreach (TableIndex index in table.Indexes.Skip(1).Where(index => !table.IsPartitioned && !Broken.Contains(index.Name)))
        {
            if (Storage.IsOutdated(index) || Storage.LayoutOf(index).Refusal is not null)
                Skip(index.Name, "it was built with other Unicode, collation or time zone data, and is waiting to be rebuilt");
            else if (Storage.LayoutOf(index).DependsOnSession)
                Skip(index.Name, "its expression is not immutable");
            else
                _indexes.Add(index);
        }
    }

    private void ChooseConstraints()
    {
        const string NotValid = "it is NOT VALID, so older rows need not satisfy it";
        foreach (TableCheckConstraint check in table.Checks.Where(check => !Broken.Contains(check.Name)))
        {
            if (!check.IsValidated)
                Skip(check.Name, NotValid);
            else if (TryBind(check) is { } condition)
                _checks.Add((check.Name, condition));
            else
                Skip(check.Name, "its condition is not immutable, so a row that was accepted need not satisfy it now");
        }

        foreach (ForeignKey key in table.ForeignKeys.Where(key => !Broken.Contains(key.Name)))
        {
            if (key.IsValidated)
                _links.Add(new ForeignKeyLink(catalog, new Reference(table, key), catalog.GetTable(key.ReferencedTable)));
            else
                Skip(key.Name, NotValid);
        }
    }

    private RowExpression? TryBind(TableCheckConstraint check)
    {
        try
        {
            return RowExpression.Bind(table, check.Condition, isCondition: true)
                is { DependsOnSession: false, Dependence: SettingDependence.None } bound ? bound : null;
        }
        catch (SqlException)
        {
            return null;
        }
    }

    private async Task ScanAsync(byte[] prefix, Func<List<KeyValuePair<byte[], byte[]>>, Task> check)
    {
        List<KeyValuePair<byte[], byte[]>> batch = [];
        long bytes = 0;
        await foreach (KeyValuePair<byte[], byte[]> entry in snapshot
            .ScanAsync(RowSnapshot.RangeOf(prefix), cancellationToken).ConfigureAwait(false))
        {
            batch.Add(entry);
            bytes += entry.Key.Length + entry.Value.Length;
            if (batch.Count < BatchRowsMax && bytes < BatchBytesMax)
                continue;
            await check(batch).ConfigureAwait(false);
            (batch, bytes) = ([], 0);

            // Local reads complete synchronously, so without this the check would keep a thread of the pool to itself.
            await ThreadPoolYield.AsLongWork(LongWork.Background);
        }

        await check(batch).ConfigureAwait(false);
    }

    private async Task CheckRowsAsync(List<KeyValuePair<byte[], byte[]>> rows)
    {
        List<Lookup> lookups = [];
        foreach ((byte[] key, byte[] value) in rows)
        {
            _rowCount++;
            if (TryRead(key, value) is not { } row)
                Report(table.PrimaryKey.Name, "row is corrupt and cannot be decoded", Convert.ToHexString(key));
            else if (await TryLoadAsync(row, static _ => true).ConfigureAwait(false))
                CheckRow(key, row, lookups);
            else
                Report(table.PrimaryKey.Name, "row's large value is missing or corrupt", row);

            // The lookups keep their rows in memory.
            if (!RowEncoding.HasLargeValues(value))
                continue;
            await LookUpAsync(lookups).ConfigureAwait(false);
            lookups.Clear();
        }

        await LookUpAsync(lookups).ConfigureAwait(false);
    }

    private async Task CheckChunksAsync(List<KeyValuePair<byte[], byte[]>> chunks)
    {
        foreach ((byte[] key, _) in chunks)
        {
            byte[]? rowKey = Try(() => Storage.LargeValues.RowKeyOf(key));
            byte[]? row = rowKey is null ? null : (await snapshot.GetManyAsync([rowKey], cancellationToken).ConfigureAwait(false))[0];
            if (Try(() => RowEncoding.LargeValuesOf(row))?.Any(large => large.HasChunk(rowKey, key)) != true)
                Report(table.PrimaryKey.Name, "chunk of a large value has no row", Convert.ToHexString(key));
        }
    }

    private async ValueTask<bool> TryLoadAsync(SqlValue[] row, Func<int, bool> isWanted)
    {
        try
        {
            await new LargeValueReader(snapshot, cancellationToken) { Verifies = true }.LoadAsync(row, isWanted).ConfigureAwait(false);
            return true;
        }
        catch (CorruptionException)
        {
            return false;
        }
    }

    private async Task LookUpAsync(List<Lookup> lookups)
    {
        byte[]?[] found = await snapshot
            .GetManyAsync(lookups.ConvertAll(static lookup => (ReadOnlyMemory<byte>)lookup.Expected.Key), cancellationToken)
            .ConfigureAwait(false);
        for (int i = 0; i < found.Length; i++)
        {
            Lookup lookup = lookups[i];
            string absence = lookup.Index is null ? "row references a key that does not exist" : "row has no index entry";
            if (found[i] is not { } value)
                Report(lookup.Name, absence, lookup.Row);
            else if (lookup.Index is not null && !value.AsSpan().SequenceEqual(lookup.Expected.Value))
                await ExplainDifferenceAsync(lookup, lookup.Index, value).ConfigureAwait(false);
        }
    }

    private void CheckRow(byte[] key, SqlValue[] row, List<Lookup> lookups)
    {
        Evaluate(table.PrimaryKey.Name, row,
            () => Storage.KeyOf(row).AsSpan().SequenceEqual(key) ? null : "row is stored under a wrong key");
        for (int i = 0; i < row.Length; i++)
        {
            if (row[i].IsNull && table.Columns[i] is { IsNotNull: true, IsVirtual: false })
                Report(table.Columns[i].Name, "row violates NOT NULL", row);
        }

        foreach (int i in _ofDomains)
        {
            Column column = table.Columns[i];
            Evaluate(column.Name, row, () => _domains.IsViolatedBy(row[i], column.DeclaredType) ? "value violates its domain" : null);
        }

        foreach ((string name, RowExpression condition) in _checks)
            Evaluate(name, row, () => condition.Evaluate(row) is { IsNull: false, Boolean: false } ? "row violates CHECK" : null);
        foreach (TableIndex index in _indexes)
        {
            Evaluate(index.Name, row, () =>
            {
                lookups.AddRange(Storage.EntriesOf(index, row).Select(entry => new Lookup(index.Name, row, entry, index)));
                return null;
            });
        }

        foreach (ForeignKeyLink link in _links)
        {
            Evaluate(link.Key.Name, row, () => link.IsMixed(row) ? "row violates MATCH FULL" : Expect(link.Key.Name,
                link.ToTarget(row, EvaluationContext.Default) is { } parent ? new StoredEntry(link.EntryKeyOf(parent), null) : null, null));
        }

        string? Expect(string name, StoredEntry? entry, TableIndex? index)
        {
            if (entry is { } expected)
                lookups.Add(new Lookup(name, row, expected, index));
            return null;
        }
    }

    // A unique index has one entry for a value. If that entry is right for another row, the two rows are duplicates.
    private async Task ExplainDifferenceAsync(Lookup lookup, TableIndex index, byte[] value)
    {
        byte[] key = lookup.Expected.Key;
        byte[]? rowKey = TryFindRowKey(index, key, value);
        byte[]? other = rowKey is null ? null : (await snapshot.GetManyAsync([rowKey], cancellationToken).ConfigureAwait(false))[0];
        bool isDuplicate = other is not null && !rowKey.AsSpan().SequenceEqual(Storage.KeyOf(lookup.Row))
            && TryRead(rowKey!, other) is { } row && await TryLoadAsync(row, static _ => true).ConfigureAwait(false)
            && HasEntry(index, row, key);
        Report(index.Name, isDuplicate ? "row duplicates the unique key of another row" : "row's index entry has wrong contents",
            lookup.Row);
    }

    // Returns the key columns of the last entry, which the next batch needs to find duplicates in a deferrable unique constraint.
    private async Task<byte[]?> CheckEntriesAsync(TableIndex index, List<KeyValuePair<byte[], byte[]>> entries, byte[]? previous)
    {
        _entryCount += entries.Count;
        List<(byte[] Entry, byte[] Row)> keys = [];
        foreach ((byte[] key, byte[] value) in entries)
        {
            if (TryFindRowKey(index, key, value) is { } rowKey)
                keys.Add((key, rowKey));
            else
                Report(index.Name, "index entry is corrupt and cannot be decoded", Convert.ToHexString(key));
        }

        byte[]?[] rows = await snapshot.GetManyAsync(keys.ConvertAll(static pair => (ReadOnlyMemory<byte>)pair.Row), cancellationToken)
            .ConfigureAwait(false);
        IndexLayout layout = Storage.LayoutOf(index);
        for (int i = 0; i < rows.Length; i++)
        {
            if (rows[i] is not { } value)
            {
                Report(index.Name, "index entry has no row", DescribeRowOf(layout, entries.Find(entry => entry.Key == keys[i].Entry)));
            }
            else if (TryRead(keys[i].Row, value) is not { } row || !await TryLoadAsync(row, layout.DependsOn).ConfigureAwait(false))
            {
                continue;
            }
            else if (!HasEntry(index, row, keys[i].Entry))
            {
                Report(index.Name, "index entry does not match its row", row);
            }
            else if (index.IsDeferrable && (index.IsNullsNotDistinct || !Array.Exists(layout.Ordinals, ordinal => row[ordinal].IsNull)))
            {
                byte[] columns = layout.ColumnsOf(row);
                if (columns.AsSpan().SequenceEqual(previous))
                    Report(index.Name, "row duplicates the unique key of another row", row);
                previous = columns;
            }
        }

        return previous;
    }

    private bool HasEntry(TableIndex index, SqlValue[] row, byte[] key) =>
        Try(() => Storage.EntriesOf(index, row))?.Exists(entry => entry.Key.AsSpan().SequenceEqual(key)) == true;

    private SqlValue[]? TryRead(byte[] key, byte[] value) => Try(() => Storage.Read(key, value));

    private byte[]? TryFindRowKey(TableIndex index, byte[] key, byte[] value) => Try(() => Storage.RowKeyOf(index, key, value));

    // The decoders trust what they read, so corrupt bytes can fail with any exception.
    private T? Try<T>(Func<T?> compute) where T : class
    {
        try
        {
            using Interrupts.Scope interrupts = Interrupts.Watch(cancellationToken);
            return compute();
        }
        catch (Exception error) when (error is not (OperationCanceledException or OutOfMemoryException))
        {
            return null;
        }
    }

    /// <summary>Runs a test that returns the description of a problem, or null if there is none.</summary>
    private void Evaluate(string name, SqlValue[] row, Func<string?> test)
    {
        if ((Try(() => test() ?? "") ?? "its expression fails for the row") is { Length: > 0 } description)
            Report(name, description, row);
    }

    private void Skip(string name, string reason) => _skipped.Add($"{name} of {_name}: {reason}.");

    private void Report(string name, string description, SqlValue[] row) => Report(name, description, Describe(row));

    private void Report(string name, string description, string example)
    {
        ConsistencyProblem problem = _problems.GetValueOrDefault((name, description))
            ?? new ConsistencyProblem { Table = _name, Name = name, Description = description };
        example = example.Length > ExampleLengthMax ? $"{example.AsSpan(0, ExampleLengthMax)}..." : example;
        _problems[(name, description)] = problem with
        {
            Count = problem.Count + 1,
            Examples = problem.Count < ExamplesMax ? [.. problem.Examples, example] : problem.Examples,
        };
    }

    private string DescribeRowOf(IndexLayout layout, KeyValuePair<byte[], byte[]> entry) => Try(() =>
    {
        SqlValue[] row = new SqlValue[table.Columns.Count];
        if (layout.Inverted is { } inverted)
            (Storage.CreateDecoder([.. Enumerable.Range(0, row.Length)]) with { Stored = [] }).Read(inverted.RowKeyOf(entry.Key), [], row);
        else
            layout.Read(entry.Key, entry.Value, [.. Enumerable.Range(0, row.Length)], row);
        return Describe(row);
    }) ?? Convert.ToHexString(entry.Key);

    // A table without a primary key has a hidden one, which would tell the user nothing, so its rows are shown whole.
    private string Describe(SqlValue[] row)
    {
        int[] shown = table.PrimaryKey.IsHidden ? [.. Enumerable.Range(0, row.Length).Where(i => !table.Columns[i].IsHidden)]
            : Storage.LayoutOf(table.PrimaryKey).Ordinals;
        IEnumerable<string> values = shown.Select(i => row[i].IsNull ? "null"
            : Try(() => table.Columns[i].Type.Format.Format(row[i], EvaluationContext.Default)) ?? "?");
        return $"({string.Join(", ", shown.Select(i => table.Columns[i].Name))})=({string.Join(", ", values)})";
    }
}
