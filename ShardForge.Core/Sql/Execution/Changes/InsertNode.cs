using ShardForge.Sql.Catalog;
using ShardForge.Sql.Language;
using ShardForge.Sql.Plan.Expressions;
using ShardForge.Sql.Session;
using ShardForge.Sql.Session.SchemaChanges;
using ShardForge.Sql.Types;
using ShardForge.Sql.Types.Catalog;

namespace ShardForge.Sql.Execution.Changes;

/// <summary>INSERT: writes the rows that it gets, and gives them on for RETURNING.</summary>
internal sealed class InsertNode : PlanNode, IRowChange
{
    public required PlanNode Source { get; init; }

    public required Table Table { get; init; }

    /// <summary>Of each column, for a row of the source; null: the next number of its sequence, or a hidden key.</summary>
    public required BoundExpression?[] Values { get; init; }

    /// <summary>Of each column that has one.</summary>
    public required Sequence?[] Sequences { get; init; }

    public required RowRules Rules { get; init; }

    public required StepChecks? Checks { get; init; }

    /// <summary>Null: a row that is in the way is an error.</summary>
    public ConflictAction? OnConflict { get; init; }

    /// <summary>The source neither writes nor locks, so it can be read from a frozen view while rows are inserted.</summary>
    public bool SourceOnlyReads { get; init; }

    /// <summary>It runs for each batch of a COPY, and nothing reads the table in between.</summary>
    public bool IsOfCopy { get; init; }

    public override IReadOnlyList<PlanNode> Inputs => [Source];

    public bool IsOfOneRow => Source is ValuesNode { Rows.Count: 1 };

    public bool ReadsOnlyItsKeys => Checks is null && OnConflict is null;

    public TableScanNode? Lookup => null;

    // The sequences that each row calls.
    private uint[] NextValues => field ??= [.. Sequences.Where((sequence, i) => sequence is not null && Values[i] is null)
        .Select(static sequence => SystemCatalog.CatalogObjects.OidOf(sequence!.Id))];

    public override string Describe() => $"Insert on {Table.Name}";

    public bool IsPure(References.TableReferences references) =>
        ReadsOnlyItsKeys && references is { Outgoing: [], Deferrable: [] } && Rules.ArePure
        && PureExpressions.AreAll(((ValuesNode)Source).Rows[0])
        && Array.TrueForAll(Values, static value => value is not null && PureExpressions.Is(value));

    public SqlValue[] ComputePure(SqlValue[]? old, SqlValue[] shown, StatementRun run)
    {
        ValuesNode source = (ValuesNode)Source;
        BoundExpression[] given = source.Rows[0];
        for (int i = 0; i < given.Length; i++)
            shown[source.Slots[i]] = given[i].Evaluate(shown, run);
        SqlValue[] row = BoundExpression.EvaluateAll(Values!, shown, run);
        Rules.Generate(row, shown, run);
        Rules.Show(row, shown);
        Rules.Check(row, shown, run);
        return row;
    }

    public async ValueTask<SqlValue[]?> ChangeOneAsync(StatementRun run, SqlValue[] seed)
    {
        SqlValue[] shown = ((ValuesNode)Source).RowOf(0, run, seed), row = await BuildAsync(shown, run).ConfigureAwait(false);
        TableWriter writer = new(Table, run) { IsOfOneRow = true };
        byte[] key = Table.Storage.KeyOf(row);
        await writer.PrepareAsync([row], failsOnConflict: OnConflict is null, [key]).ConfigureAwait(false);
        return await WriteAsync(writer, key, row, shown, touched: null, run).ConfigureAwait(false) ? shown : null;
    }

    public override IAsyncEnumerable<List<SqlValue[]>> RunAsync(StatementRun run, SqlValue[] seed) =>
        Checks is null && OnConflict is null && TableLoad.Find(run.Store, Table) is { } load
            ? LoadAsync(load, run, seed) : InsertAsync(run, seed);

    /// <summary>Any number of rows, a batch at a time, into a table that only this transaction knows.</summary>
    private async IAsyncEnumerable<List<SqlValue[]>> LoadAsync(TableLoad load, StatementRun run, SqlValue[] seed)
    {
        using StatementMemory.Share memory = run.Memory.Open();
        IRowStore? frozen = SourceOnlyReads ? ((TransactionStore)run.Store).Freeze() : null;
        StatementRun reading = run.With(frozen ?? run.Store);
        await using System.Runtime.CompilerServices.ConfiguredAsyncDisposable ending = reading.ConfigureAwait(false);
        IAsyncEnumerable<List<SqlValue[]>> source = frozen is not null ? Source.ReadAsync(reading, seed)
            : (await Source.ReadAllAsync(run, seed, memory).ConfigureAwait(false)).ToBatches();
        await foreach (List<SqlValue[]> some in source.ConfigureAwait(false))
        {
            for (int first = 0; first < some.Count; first += BatchRowsMax)
            {
                List<SqlValue[]> shown = some.GetRange(first, Math.Min(BatchRowsMax, some.Count - first));
                List<SqlValue[]> rows = new(shown.Count);
                using (new SequenceBatch(run, NextValues, shown.Count))
                {
                    foreach (SqlValue[] row in shown)
                    {
                        rows.Add(await BuildAsync(row, run).ConfigureAwait(false));
                        Rules.Show(rows[^1], row);
                        Rules.Check(rows[^1], row, run);
                    }
                }

                await load.InsertAsync(Table, rows, shown, run).ConfigureAwait(false);
                if (run.References is { } references)
                    await references.CompleteAsync(run).ConfigureAwait(false);
                yield return shown;
            }
        }

        if (!IsOfCopy)
            await load.SettleAsync(run.Cancellation).ConfigureAwait(false);
    }

    private async IAsyncEnumerable<List<SqlValue[]>> InsertAsync(StatementRun run, SqlValue[] seed)
    {
        TableWriter writer = new(Table, run);
        HashSet<byte[]> touched = new(ByteOrder.Instance);

        // All of the source first: it may be the same table.
        using StatementMemory.Share memory = run.Memory.Open();
        List<SqlValue[]> source = await Source.ReadAllAsync(run, seed, memory).ConfigureAwait(false);
        for (int first = 0; first < source.Count; first += BatchRowsMax)
        {
            List<SqlValue[]> shown = source.GetRange(first, Math.Min(BatchRowsMax, source.Count - first));
            List<SqlValue[]> rows = new(shown.Count);
            using (new SequenceBatch(run, NextValues, shown.Count))
            {
                foreach (SqlValue[] row in shown)
                    rows.Add(await BuildAsync(row, run).ConfigureAwait(false));
            }

            byte[][] keys = [.. rows.Select(row => Table.Storage.KeyOf(row))];
            await writer.PrepareAsync(rows, failsOnConflict: OnConflict is null, keys).ConfigureAwait(false);
            List<SqlValue[]> written = new(rows.Count);
            for (int i = 0; i < rows.Count; i++)
            {
                if (await WriteAsync(writer, keys[i], rows[i], shown[i], touched, run).ConfigureAwait(false))
                    written.Add(shown[i]);
            }

            if (written.Count > 0)
                yield return written;
        }
    }

    private ValueTask<SqlValue[]> BuildAsync(SqlValue[] source, StatementRun run)
    {
        run.InsertedRow = source;
        return BuildAsync(new SqlValue[Values.Length], first: 0, source, run);
    }

    // Most rows wait for nothing, here and in their writes, and are spared the state machines.
    private ValueTask<SqlValue[]> BuildAsync(SqlValue[] row, int first, SqlValue[] source, StatementRun run)
    {
        for (int i = first; i < row.Length; i++)
        {
            if (Values[i] is { } value)
                row[i] = value.Evaluate(source, run);
            else if (Table.Columns[i].IsHidden)
                row[i] = SqlValue.From(run.Store.NextRowId());
            else
                return NumberAsync(row, i, source, run);
        }

        Rules.Generate(row, source, run);
        return new(row);
    }

    private async ValueTask<SqlValue[]> NumberAsync(SqlValue[] row, int at, SqlValue[] source, StatementRun run)
    {
        row[at] = Casts.ToInteger(await run.Sequences!.NextAsync(Sequences[at]!, run.Cancellation).ConfigureAwait(false), Table.Columns[at].Type);
        return await BuildAsync(row, at + 1, source, run).ConfigureAwait(false);
    }

    private ValueTask<bool> WriteAsync(TableWriter writer, byte[] key, SqlValue[] row, SqlValue[] shown, HashSet<byte[]>? touched,
        StatementRun run)
    {
        run.InsertedRow = shown;
        Rules.Show(row, shown);
        Rules.Check(row, shown, run);
        if (Checks is not null || OnConflict is not null)
            return WriteOrResolveAsync(writer, key, row, shown, touched, run);
        if (writer.FindConflict(key, row, ownKey: null) is { } conflict)
            throw writer.Duplicate(conflict.Index, row);
        writer.Insert(key, row);
        return new(result: true);
    }

    private async ValueTask<bool> WriteOrResolveAsync(
        TableWriter writer, byte[] key, SqlValue[] row, SqlValue[] shown, HashSet<byte[]>? touched, StatementRun run)
    {
        if (Checks is not null)
            await Checks.CheckAsync(row, shown, run).ConfigureAwait(false);

        // A conflict that the clause names comes before any other.
        RowConflict? named = OnConflict?.Indexes is { } indexes ? writer.FindConflict(key, row, ownKey: null, indexes) : null;
        if ((named ?? writer.FindConflict(key, row, ownKey: null)) is not { } conflict)
        {
            writer.Insert(key, row);
            if (OnConflict is not null)
                touched?.Add(key);
            return true;
        }

        if (OnConflict is null || !OnConflict.IsMeant(conflict.Index))
            throw writer.Duplicate(conflict.Index, row);
        if (run.Store.InsistsOnSnapshot(conflict.RowKey))
            await writer.RequireUnchangedAsync(conflict.RowKey).ConfigureAwait(false);
        if (OnConflict.Update is not { } update)
            return false;
        if (touched?.Contains(conflict.RowKey) == true)
        {
            throw new SqlException(SqlState.CardinalityViolation, "ON CONFLICT DO UPDATE command cannot affect row a second time")
            {
                Hint = "Ensure that no rows proposed for insertion within the same command have duplicate constrained values.",
            };
        }

        (byte[] stored, SqlValue[] old) = await writer.ReadRowAsync(conflict.RowKey).ConfigureAwait(false);
        OnConflict.ShowExcluded(row, shown);
        Rules.Show(old, shown);
        Rules.ShowTransaction(new Encodings.RowReader(stored).Transaction, shown);
        if (await update.ApplyAsync(writer, conflict.RowKey, old, shown, run).ConfigureAwait(false) is not { } updated)
            return false;
        touched?.Add(Table.Storage.KeyOf(updated));
        return true;
    }
}
