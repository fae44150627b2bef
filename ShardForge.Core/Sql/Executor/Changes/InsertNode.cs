using System.Runtime.ExceptionServices;
using ShardForge.Replication.RowLocks;
using ShardForge.Sql.Binder.Expressions;
using ShardForge.Sql.Catalog;
using ShardForge.Sql.Executor.Changes.ForeignKeys;
using ShardForge.Sql.Executor.Changes.Triggers;
using ShardForge.Sql.Executor.Ctes;
using ShardForge.Sql.Executor.Operators;
using ShardForge.Sql.Executor.Spilling;
using ShardForge.Sql.Rows;
using ShardForge.Sql.Rows.Locks;
using ShardForge.Sql.Rows.Sequences;
using ShardForge.Sql.Rows.Tables;
using ShardForge.Sql.Rows.Transactions;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Types;
using ShardForge.Sql.Types.Overloads;

namespace ShardForge.Sql.Executor.Changes;

/// <summary>The INSERT operator: writes its input rows, and passes them on for RETURNING.</summary>
internal sealed class InsertNode : PlanNode, IRowChange
{
    private bool? _canListLocks;
    private System.Runtime.CompilerServices.StrongBox<NumberedKey?>? _numberedKey;

    public required PlanNode Source { get; init; }

    public required Table Table { get; init; }

    /// <summary>For each column, the expression over a source row. Null means the next sequence value, or a generated hidden key.</summary>
    public required BoundExpression?[] Values { get; init; }

    /// <summary>For each column, its sequence, or null if it has none.</summary>
    public required Sequence?[] Sequences { get; init; }

    /// <summary>The key column that gets its number from this node's pool, after the row's values, or null (R291).</summary>
    public PooledKey? Pooled { get; init; }

    public required RowConstraints Rules { get; init; }

    public required AsyncChecks? Checks { get; init; }

    /// <summary>The ON CONFLICT clause, or null if a duplicate key is an error.</summary>
    public ConflictAction? OnConflict { get; init; }

    public TriggerSet? Triggers { get; init; }

    public PolicyCheck? Policies { get; init; }

    /// <summary>
    /// Whether the source neither writes nor locks, so that it can be streamed from a frozen view while rows are inserted.
    /// </summary>
    public bool SourceOnlyReads { get; init; }

    /// <summary>Whether the operator runs once for each batch of a COPY, with nothing reading the table in between.</summary>
    public bool IsCopy { get; init; }

    /// <summary>Whether there are several rows, and a check option or RETURNING may fail for one of them.</summary>
    public bool OutputMayFail { get; set; }

    public override IReadOnlyList<PlanNode> Inputs => [Source];

    public override IEnumerable<BoundExpression?>? ReadsOfInput => OnConflict?.Update is null ? Values : null;

    public override IEnumerable<PlanNode> Subplans => new[] { OnConflict?.Update?.ConditionSteps, OnConflict?.Update?.Steps }.OfType<PlanNode>();

    public bool IsSingleRow => Source is ValuesNode { Rows.Count: 1 };

    /// <summary>Whether the statement only writes a few listed rows, whose locks fit into one request.</summary>
    public bool IsShortList => IsPlain && Source is ValuesNode { Rows.Count: > 1 and <= LocksAhead.RowsMax };

    public bool ReadsOnlyItsKeys => NeedsNoSnapshot && OnConflict is null && NextValues.Length == 0 && Pooled is null;

    public bool NeedsNoSnapshot => Checks is null && Triggers?.NeedsSnapshot != true && Policies?.ReadsTables != true
        && OnConflict?.Update is null or { Steps: null, NeedsSnapshot: false };

    /// <summary>Whether nothing but the table's own rules is involved in writing a row.</summary>
    public bool IsPlain => Checks is null && OnConflict is null && Triggers is null && Policies is null;

    /// <summary>Whether the statement evaluates one row without a wait, and only writes it, as <see cref="InsertBatch"/> needs.</summary>
    public bool CanBeBatched => IsPlain && ImmediateRow.CanCompute(Source);

    /// <summary>Whether an autocommit execution has to take its locks from the start (R52).</summary>
    /// <remarks>A single row gets the same numbers in a retry. An upsert that always writes its primary key is validated there.</remarks>
    public bool NeedsLocks => OnConflict is null ? NextValues.Length > 0 && !IsSingleRow
        : !IsSingleRow || OnConflict.Update is not { Condition: null, Steps: null, AssignsKey: false }
            || Table.Storage.UniqueIndexes.Length > 0;

    public IReadOnlyList<Sequence>? NumbersToList => CanListLocks ? Drawn : null;

    public NumberedKey? NumberedKey => (_numberedKey ??=
        new(NumbersToList is [var only] ? NumberedKey.Of(Table, Array.IndexOf(Sequences, only), only) : null)).Value;

    // The row is computed for the list and again when the statement runs, so it must be the same both times.
    private bool CanListLocks => _canListLocks ??= IsPlain
        && PureExpressions.AreStable(((ValuesNode)Source).Rows[0].Concat(Values.OfType<BoundExpression>()));

    // The sequences from which every row draws a value, and their OIDs.
    private Sequence[] Drawn => field ??= [.. Sequences.Where((_, i) => Values[i] is null && i != Pooled?.Ordinal).OfType<Sequence>()];

    public uint[] NextValues => field ??= Array.ConvertAll(Drawn, static sequence => Oids.Of(sequence.Id));

    // The referencing columns whose values are known before the row has its numbers. A foreign key that has another one finds NULL there.
    private int[] EarlyReferences => field ??= [.. Table.ForeignKeys.SelectMany(static key => key.Columns).Select(Table.IndexOfColumn)
        .Where(i => Table.Columns[i].Generated is null && Values[i] is { } value && PureExpressions.AreStable([value]))];

    public override string Describe() => Pooled?.Parent is not { } parent ? $"Insert on {Table.Name}"
        : $"Insert on {Table.Name} beside {string.Join(", ", parent.Index.PlacedBy.Select(at => Table.Columns[parent.Ordinals[at]].Name))}";

    public override IEnumerable<(string Key, string? Value)> DescribeParts() => DescribeChange("Insert", Table.Name);

    public async ValueTask<SqlValue[]?> ChangeOneAsync(StatementRun run, SqlValue[] seed, bool hasSnapshot) =>
        await WriteAsync([((ValuesNode)Source).RowOf(0, run, seed)], CreateUpsert(run), run).ConfigureAwait(false) is [var row]
            ? row : null;

    public bool TryListLocks(LocksAhead locks, StatementRun run, SqlValue[] seed) =>
        CanListLocks && TryListLocksOfSource(locks, ((ValuesNode)Source).RowOf(0, run, seed), run);

    private bool TryListLocksOfSource(LocksAhead locks, SqlValue[] shown, StatementRun run)
    {
        SqlValue[] row = new SqlValue[Values.Length];
        NumberedKey? undrawn = null;
        for (int i = 0; i < row.Length; i++)
        {
            if (Values[i] is not null || Table.Columns[i].IsHidden)
                row[i] = Values[i]?.Evaluate(shown, run) ?? SqlValue.From(Guid.Empty);
            else if (i == Pooled?.Ordinal)
                continue;
            else if (locks.PeekNumber(Sequences[i]!) is { } number)
                row[i] = Casts.ToInteger(number, Table.Columns[i].Type);
            else if (locks.CanDraw(undrawn = NumberedKey))
                row[i] = Casts.ToInteger(Sequences[i]!.Start, Table.Columns[i].Type);       // any number passes NOT NULL
            else
                return false;
        }

        if (Pooled is { } key)
        {
            if (locks.PeekNumber(key, row) is not { } pooled)
                return false;
            row[key.Ordinal] = Casts.ToInteger(pooled, Table.Columns[key.Ordinal].Type);
        }

        Rules.Generate(row, shown, run);
        Rules.CopyToSlots(row, shown);
        Rules.Check(row, shown, run);
        if (undrawn is not null)
            locks.Add(undrawn);
        return TryListOwnLocks(locks, row, run, undrawn is { IsLocked: true } ? Table.Storage.UniqueIndexes : null)
            && ParentRows.TryListLocks(locks, Table, row, run.Context);
    }

    public bool TryListLocksOf(LocksAhead locks, SqlValue[] row, StatementRun run) =>
        TryListOwnLocks(locks, row, run) && ParentRows.TryListLocks(locks, Table, row, run.Context);

    /// <summary>Evaluates the only row, but draws no numbers yet. Requires <see cref="CanBeBatched"/>.</summary>
    /// <returns>Null if that would have to wait.</returns>
    public SqlValue[]? EvaluateOne(StatementRun run)
    {
        if (ImmediateRow.TryCompute(Source, run) is not { } source)
            return null;
        SqlValue[] row = new SqlValue[Values.Length];
        for (int i = 0; i < row.Length; i++)
        {
            if (Values[i] is not null || Table.Columns[i].IsHidden)
                row[i] = Values[i]?.Evaluate(source, run) ?? SqlValue.From(run.Store.NextRowId());
        }

        return row;
    }

    /// <summary>Gives a row from <see cref="EvaluateOne"/> its numbers and generated columns, and checks it.</summary>
    public async ValueTask CompleteAsync(SqlValue[] row, SqlValue[] source, StatementRun run)
    {
        await DrawAsync(row, first: 0, run).ConfigureAwait(false);
        Rules.Generate(row, source, run);
        Rules.CopyToSlots(row, source);
        Rules.Check(row, source, run);
    }

    /// <summary>Writes rows that <see cref="CompleteAsync"/> has checked, and then checks their foreign keys.</summary>
    public async ValueTask WriteCompletedAsync(List<SqlValue[]> rows, StatementRun run)
    {
        ITableLoad? load = run.Transaction.Schema?.FindLoad(Table);
        await PutAsync(rows.ConvertAll(row => new NewRow(Table.Storage.KeyOf(row), row, row)), load, run).ConfigureAwait(false);
        if (load is not null)
            await load.SettleAsync(run.Cancellation).ConfigureAwait(false);
        if (run.References is { } references)
            await references.CompleteAsync(run).ConfigureAwait(false);
    }

    private ValueTask PutAsync(List<NewRow> rows, ITableLoad? load, StatementRun run) =>
        load?.InsertAsync(Table, rows, run) ?? new TableWriter(Table, run).InsertAsync(rows);

    private bool TryListOwnLocks(LocksAhead locks, SqlValue[] row, StatementRun run, TableIndex[]? among = null)
    {
        UniqueKeys keys = new(Table, run);
        bool isListed = keys.KeysOfNew(Table.Storage.KeyOf(row), row, among)
            .All(key => locks.TryAdd(Table, keys.ToLock(key, RowLockKeep.IfAbsent).Item));
        keys.End();
        return isListed;
    }

    /// <summary>Locks all new rows of a statement and their parents together.</summary>
    private ValueTask LockWithParentsAsync(List<NewRow> rows, StatementRun run)
    {
        LocksAhead locks = new(run.Transaction);
        bool isListed = rows.TrueForAll(row => TryListOwnLocks(locks, row.Values, run));
        int ownCount = locks.Count;
        for (int i = 0; isListed && i < rows.Count; i++)
            isListed = ParentRows.TryListLocks(locks, Table, rows[i].Values, run.Context);
        return locks.TakeAsync(Math.Max(ownCount, 1), run.Cancellation);
    }

    private bool IsWhole(List<SqlValue[]> rows) => Source is ValuesNode values && values.Rows.Count == rows.Count;

    /// <summary>Whether some rows are the whole statement, and one request could bring all their numbers and locks (R125).</summary>
    private bool MayDrawWithLocks(List<SqlValue[]> rows, StatementRun run) =>
        IsShortList && IsWhole(rows)
        && run is { Access: IRunnablePlan plan, Transaction: { HasCommittedCatalog: true, Mode.SkipsLocks: false } }
        && plan.Node == this && run.FastPaths.HasAny(FastPaths.LocksAhead) && !run.Session.Settings.View.IsReplica
        && NumberedKey is { } key && run.Sequences is { IsInBatch: false } sequences
        && sequences.IsServedWithLocks(key, run.Transaction);

    private ValueTask DrawWithLocksAsync(List<SqlValue[]> rows, SessionSequences sequences, StatementRun run)
    {
        LocksAhead locks = new(run.Transaction, sequences);
        try
        {
            if (rows.TrueForAll(row => TryListLocksOfSource(locks, Copy(row), run)))
                return locks.TakeAsync(nextCount: 0, run.Cancellation);
        }
        catch (SqlException)
        {
            // The error is raised when the row is built.
        }

        locks.Discard();
        return default;
    }

    /// <summary>Starts to lock the parents of a row that takes no other locks, while the row gets its numbers (R83).</summary>
    private Task StartLockingParents(SqlValue[] source, StatementRun run)
    {
        LocksAhead locks = new(run.Transaction);
        SqlValue[] row = new SqlValue[Values.Length];
        try
        {
            foreach (int i in EarlyReferences)
                row[i] = Values[i]!.Evaluate(source, run);
            ParentRows.TryListLocks(locks, Table, row, run.Context);
        }
        catch (SqlException)
        {
            // The error is raised when the row is built.
        }

        return locks.StartAsync(run.Cancellation);
    }

    public override IAsyncEnumerable<List<SqlValue[]>> RunAsync(StatementRun run, SqlValue[] seed) =>
        IsPlain && !OutputMayFail && run.Transaction.Schema?.FindLoad(Table) is { } load
            ? LoadAsync(load, run, seed) : InsertAsync(run, seed);

    /// <summary>Bulk loads any number of rows, a batch at a time, into a table that only this transaction can see.</summary>
    private async IAsyncEnumerable<List<SqlValue[]>> LoadAsync(ITableLoad load, StatementRun run, SqlValue[] seed)
    {
        using StatementMemory.Share memory = run.Memory.Open();
        IRowStore? frozen = run.View.IsFrozen ? run.Store : SourceOnlyReads ? run.View.Freeze() : null;
        StatementRun reading = frozen is null || frozen == run.Store ? run : run.With(frozen);
        await using System.Runtime.CompilerServices.ConfiguredAsyncDisposable ending =
            (reading == run ? StatementRun.For(run.Context) : reading).ConfigureAwait(false);
        IAsyncEnumerable<List<SqlValue[]>> source = frozen is not null ? Source.ReadAsync(reading, seed)
            : (await Source.ReadAllAsync(run, seed, memory).ConfigureAwait(false)).ToBatches();
        await foreach (List<SqlValue[]> rows in InsertLoop.RunAsync(this, source, run, run.IsRowByRow ? 1 : BatchRowsMax,
            (batch, _) => WriteAsync(batch, upsert: null, run, load: load)).ConfigureAwait(false))
        {
            if (run.References is { HasTriggers: false } references)
                await references.CompleteAsync(run).ConfigureAwait(false);
            yield return rows;
        }

        if (!IsCopy)
            await load.SettleAsync(run.Cancellation).ConfigureAwait(false);
    }

    private IAsyncEnumerable<List<SqlValue[]>> InsertAsync(StatementRun run, SqlValue[] seed)
    {
        // The source may read the target table, so all of it is read before the first write. A row-by-row statement uses a frozen view
        // instead.
        IAsyncEnumerable<List<SqlValue[]>> source = Source.ReadAsync(run, seed);
        source = run.IsRowByRow || IsSingleRow ? source : RowBuffer.ReadAllFirstAsync(source, run);
        Upsert? upsert = CreateUpsert(run);
        bool firesEarly = OnConflict is null ? Triggers?.IsRowByRow == true
            : Triggers?.HasBeforeRow == true || OnConflict.Update?.Triggers is { HasBeforeRow: true };
        return InsertLoop.RunAsync(this, source, run, run.IsRowByRow || firesEarly ? 1 : BatchRowsMax,
            (batch, beforeError) => WriteAsync(batch, upsert, run, beforeError));
    }

    private Upsert? CreateUpsert(StatementRun run)
    {
        // The operator of a partition runs once for each batch, and has to remember the rows that it has affected.
        Upsert? upsert = OnConflict is null ? null : run.FindResult<Upsert>(this) ?? new Upsert(Table, OnConflict, Rules, Triggers, run);
        if (upsert is not null && Source is WorkTableScanNode)
            run.KeepResult(this, upsert);
        return upsert;
    }

    private async ValueTask<List<SqlValue[]>> WriteAsync(
        List<SqlValue[]> shown, Upsert? upsert, StatementRun run, List<SqlValue[]>? beforeError = null, ITableLoad? load = null)
    {
        using TransactionStore.OpenBatch batch =
            await run.Transaction.BeginBatchAsync(shown, run.Cancellation, mayOverlap: load is null).ConfigureAwait(false);
        run.References?.SpillIfLarge(run);
        List<NewRow> rows = new(shown.Count);
        ExceptionDispatchInfo? failure = null;
        SessionSequences? ahead = MayDrawWithLocks(shown, run) ? run.Sequences : null;
        if (ahead is not null)
            await DrawWithLocksAsync(shown, ahead, run).ConfigureAwait(false);
        Task parents = run.Transaction.Mode.SkipsLocks && Table.ForeignKeys.Count > 0 && run.FastPaths.HasAny(FastPaths.LocksAhead)
            ? StartLockingParents(shown[0], run) : Task.CompletedTask;
        try
        {
            using SequenceBatch numbers = new(run, NextValues, shown.Count);
            foreach (SqlValue[] source in shown)
            {
                SqlValue[] row = await BuildAsync(source, run).ConfigureAwait(false);
                if (Triggers?.HasBeforeRow == true)
                {
                    if (await Triggers.BeforeRowAsync(old: null, row, run, Rules.Partition).ConfigureAwait(false) is null)
                        continue;
                    Rules.Generate(row, source, run);
                }

                Rules.CopyToSlots(row, source);
                if (Policies is not null)
                    await Policies.CheckAsync(source, run).ConfigureAwait(false);
                Rules.Check(row, source, run);
                if (Checks is not null)
                    await Checks.CheckAsync(row, source, run).ConfigureAwait(false);
                rows.Add(new NewRow(Table.Storage.KeyOf(row), row, source));
            }
        }
        catch (SqlException error)
        {
            // Defer the error: as in PostgreSQL, the earlier rows must be written first, and they may wait or fail.
            failure = ExceptionDispatchInfo.Capture(error);
        }
        finally
        {
            ahead?.DropAhead();
            await parents.ConfigureAwait(false);
        }

        if (rows.Count < shown.Count)
            shown = rows.ConvertAll(static row => row.StatementRow);
        SqlValue[]? failed = run.InsertedRow;
        if (upsert is null && failure is null && Table.ForeignKeys.Count > 0 && IsWhole(shown) && run.Transaction.Rows.MayLockAhead)
            await LockWithParentsAsync(rows, run).ConfigureAwait(false);
        Triggers?.Watch(run);
        List<SqlValue[]> written = upsert is null ? shown : new(rows.Count);
        try
        {
            if (upsert is null)
                await PutAsync(rows, load, run).ConfigureAwait(false);
            else
                await upsert.WriteAsync(rows, written).ConfigureAwait(false);
            if (upsert is null && Triggers is not null)
                await Triggers.AfterRowsAsync(rows.ConvertAll(static row => new RowPair(null, row.Values)), run).ConfigureAwait(false);
            run.InsertedRow = failed;
            failure?.Throw();
        }
        catch (SqlException) when (beforeError is not null)
        {
            int before = written.IndexOf(run.InsertedRow!);
            beforeError.AddRange(before < 0 ? written : written[..before]);
            throw;
        }

        return written;
    }

    private ValueTask<SqlValue[]> BuildAsync(SqlValue[] source, StatementRun run)
    {
        Invariant.Check(Values.Length == Table.Columns.Count);
        run.InsertedRow = source;
        return BuildAsync(new SqlValue[Values.Length], first: 0, source, run);
    }

    // Not async, because most rows never wait, and so avoid the cost of a state machine.
    private ValueTask<SqlValue[]> BuildAsync(SqlValue[] row, int first, SqlValue[] source, StatementRun run)
    {
        for (int i = first; i < row.Length; i++)
        {
            if (Values[i] is { } value)
                row[i] = value.Evaluate(source, run);
            else if (Table.Columns[i].IsHidden)
                row[i] = SqlValue.From(run.Store.NextRowId());
            else if (Pooled is null || i < Pooled.Ordinal)
                return NumberAsync(row, i, source, run);
        }

        return Pooled is null ? new(Generate(row, source, run)) : NumberLastAsync(row, source, run);
    }

    private SqlValue[] Generate(SqlValue[] row, SqlValue[] source, StatementRun run)
    {
        if (Triggers?.HasBeforeRow != true)
            Rules.Generate(row, source, run);
        return row;
    }

    private async ValueTask<SqlValue[]> NumberLastAsync(SqlValue[] row, SqlValue[] source, StatementRun run)
    {
        await DrawAsync(row, Pooled!.Ordinal, run).ConfigureAwait(false);
        return Generate(row, source, run);
    }

    // The columns draw from left to right, because lastval shows the last of them.
    private async ValueTask DrawAsync(SqlValue[] row, int first, StatementRun run)
    {
        for (int i = first; i < row.Length; i++)
        {
            if (Values[i] is not null || Sequences[i] is not { } sequence)
                continue;
            ValueTask<long> number = i == Pooled?.Ordinal
                ? run.Sequences!.NextAsync(new NewKey(Pooled, row, run.Transaction), run, run.Cancellation)
                : run.Sequences!.NextAsync(sequence, run.Cancellation);
            row[i] = Casts.ToInteger(await number.ConfigureAwait(false), Table.Columns[i].Type);
        }
    }

    private async ValueTask<SqlValue[]> NumberAsync(SqlValue[] row, int at, SqlValue[] source, StatementRun run)
    {
        row[at] = Casts.ToInteger(await run.Sequences!.NextAsync(Sequences[at]!, run.Cancellation).ConfigureAwait(false),
            Table.Columns[at].Type);
        return await BuildAsync(row, at + 1, source, run).ConfigureAwait(false);
    }
}
