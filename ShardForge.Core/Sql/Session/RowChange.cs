using ShardForge.Sql.Catalog;
using ShardForge.Sql.Execution;
using ShardForge.Sql.Execution.Changes;
using ShardForge.Sql.Execution.Changes.References;
using ShardForge.Sql.Language;
using ShardForge.Sql.Plan;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Session;

/// <summary>A statement that inserts one row, or changes or deletes one by its primary key, and has run before.</summary>
/// <remarks>It does what the ordinary way does, without batches of rows and without a look at what kind of statement it is. Where the
/// table's gate would have to be waited for, or its plan is outdated, it leaves the statement to the ordinary way. Where a snapshot would
/// cost round trips, it tries to do without one (<see cref="CommittedStore.TryBeginStatementWithoutSnapshot"/>). Safe for concurrent use.
/// </remarks>
internal sealed class RowChange(StatementPlan plan, IRowChange change, SqlType[] givenTypes, string settings)
{
    private readonly StatementResult[]? _counts = plan.Rows.Columns.Count > 0 ? null
        : [new() { Tag = plan.Tag, ChangedCount = 0 }, new() { Tag = plan.Tag, ChangedCount = 1 }];

    private readonly bool _hasReferences = plan.Catalog.GetReferences(change.Table) is not { Outgoing: [], Incoming: [], Deferrable: [] };

    private readonly PureChange? _pure = PureChange.TryCreate(plan, change);

    /// <summary>Its way outside of a transaction; null: it has no shorter one there.</summary>
    public LoneChange? Lone => _pure is null ? null : field ??= new LoneChange(_pure, givenTypes, settings);

    /// <summary>Null: the plan does more. Its catalog is a committed one.</summary>
    public static RowChange? TryCreate(StatementPlan plan, StatementParameter[] parameters, string settings) =>
        plan is { IsReusable: true, CallsVolatileRoutine: false, Estimates.Matter: false }
        && plan.Rows.Node is IRowChange { IsOfOneRow: true } change
            ? new RowChange(plan, change, [.. parameters.Select(static parameter => parameter.Type)], settings) : null;

    public bool IsOf(StatementPlan other) => ReferenceEquals(other, plan);

    /// <summary>False: it takes the ordinary way.</summary>
    public bool Fits(SqlSession session, StatementParameter[] parameters, CommittedStore store) =>
        session.Settings.View.Key == settings && PreparedText.HasTypes(givenTypes, parameters)
        && !session.Transaction.IsReadOnly && store.HasCommittedCatalog(session.Engine.Catalogs);

    /// <summary>Runs one that <see cref="Fits"/> on the caller's thread, where it is a <see cref="PureChange"/> and nobody is in its way.
    /// </summary>
    /// <returns>Null: nothing was written, and <see cref="RunAsync"/> has to follow.</returns>
    public StatementResult? TryRunNow(SqlSession session, StatementParameter[] parameters, CommittedStore store)
    {
        CatalogReader catalogs = session.Engine.Catalogs;
        if (_pure is null || catalogs.Version.SeemsElsewhere || store is not { Use: SnapshotUse.Statement, Transaction.HasRead: false }
            || !store.TryBeginStatementNow(catalogs, plan.Catalog) || !store.Writer(session).TryEnter(plan.Targets))
        {
            return null;
        }

        long bytesLeft = session.Engine.Client.Context.Limits.TransactionBytesMax - store.Transaction.Writes.Bytes;
        return _pure.TryBuild(session, parameters, store.ReadAt, store.Id, bytesLeft) is { } writes
            && store.TryWriteNow(_pure.Table, writes, _pure.IsInsert) ? _pure.Changed : null;
    }

    /// <summary>One that <see cref="Fits"/>. Where the statement has to begin again (R45), it does so the ordinary way.</summary>
    public async ValueTask<StatementResult> RunAsync(SqlSession session, ScriptRun script, CommittedStore store)
    {
        CatalogReader catalogs = session.Engine.Catalogs;
        StatementResult? result = null;
        try
        {
            bool hasBegun = store.TryBeginStatementNow(catalogs, plan.Catalog)
                || (!_hasReferences && change.ReadsOnlyItsKeys && store.TryBeginStatementWithoutSnapshot(catalogs, plan.Catalog))
                || await store.TryBeginStatementAsync(catalogs, plan.Catalog, script.Cancellation).ConfigureAwait(false);
            if (hasBegun && store.Writer(session).TryEnter(plan.Targets))
                result = await TryChangeAsync(session, script, store).ConfigureAwait(false);
        }
        finally
        {
            store.EndStatement();
        }

        return result ?? await session.RunUntilCurrentAsync(script, 0, store, script.Cancellation).ConfigureAwait(false);
    }

    /// <returns>Null: nothing was done that counts.</returns>
    private async ValueTask<StatementResult?> TryChangeAsync(SqlSession session, ScriptRun script, CommittedStore store)
    {
        // Only foreign keys can find a statement outdated once it has written.
        Action? undo = _hasReferences && store.LocksRows ? store.SetSavepoint() : null;
        object? unsent = session.UnsentMark;
        StatementRun? run = null;
        try
        {
            script.Promised?.RequireSame(ResultRows.Describe(plan));
            ReferenceQueue? references = _hasReferences ? new(plan.Catalog, store.Deferred) : null;
            run = session.CreateRun(plan, script, store, session.CreateContext(plan.Catalog), references, script.Cancellation);
            SqlValue[]? row = await change.ChangeOneAsync(run, new SqlValue[plan.Width]).ConfigureAwait(false);
            if (store.IsCatalogUnconfirmed)
                return null;
            StatementResult result = _counts?[row is null ? 0 : 1] ?? Show(row, run);
            if (references is not null)
                await references.CompleteAsync(run).ConfigureAwait(false);
            return result;
        }
        catch (StatementOutdatedException) when (store.LocksRows)
        {
            undo?.Invoke();
            session.TakeBackUnsent(unsent);
            return null;
        }
        catch (SqlException) when (store.IsCatalogUnconfirmed)
        {
            // Not run again without need: it may have drawn numbers.
            if (await store.TryRenewSnapshotAsync(script.Cancellation).ConfigureAwait(false))
                throw;
            session.TakeBackUnsent(unsent);
            return null;
        }
        finally
        {
            if (run is not null)
                await run.DisposeAsync().ConfigureAwait(false);
        }
    }

    private StatementResult Show(SqlValue[]? row, StatementRun run)
    {
        List<SqlValue[]> rows = row is null ? [] : [ResultRows.Show(plan, row, run)];
        return new StatementResult
        {
            Tag = plan.Tag,
            Columns = ResultRows.Describe(plan),
            HasRows = true,
            ChangedCount = rows.Count,
            Rows = rows.ToBatches(),
        };
    }
}
