using ShardForge.Sql.Executor;
using ShardForge.Sql.Executor.Changes;
using ShardForge.Sql.Executor.Changes.ForeignKeys;
using ShardForge.Sql.Planner;
using ShardForge.Sql.Rows.CatalogStore;
using ShardForge.Sql.Rows.Transactions;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Types;
using ShardForge.Transactions.Reads;

namespace ShardForge.Sql.Session.FastPath;

/// <summary>Runs the <c>single_row_write</c> fast path, which <see cref="FastPathPlanner"/> chooses and explains.</summary>
/// <remarks>Thread-safe.</remarks>
internal sealed class RowChange(StatementPlan plan, SqlType[] givenTypes, string settings)
{
    private readonly IRowChange _change = (IRowChange)plan.Rows.Node;

    private readonly StatementResult[]? _counts = plan.Rows.Columns.Count > 0 ? null
        : [new() { Tag = plan.Tag, ChangedCount = 0 }, new() { Tag = plan.Tag, ChangedCount = 1 }];

    private readonly bool _hasReferences =
        plan.Catalog.GetReferences(((IRowChange)plan.Rows.Node).Table) is not { Outgoing: [], Incoming: [], Deferrable: [] };

    public bool IsOf(StatementPlan other) => ReferenceEquals(other, plan);

    /// <summary>
    /// Whether the cached plan is valid for this session, transaction and parameter types. If not, the general path is used.
    /// </summary>
    public bool Fits(SqlSession session, StatementParameter[] parameters, TransactionStore store) =>
        session.Settings.View.Key == settings && PreparedText.HasTypes(givenTypes, parameters)
        && !session.Transaction.IsReadOnly && store.HasCommittedCatalog;

    /// <summary>Runs a statement that <see cref="Fits"/>.</summary>
    public async ValueTask<StatementResult> RunAsync(SqlSession session, ScriptRun script, TransactionStore store)
    {
        CatalogReader catalogs = session.Engine.Catalogs;
        bool isCurrent = store.TryBeginStatementNow(catalogs, plan.Catalog);
        byte[]? unconfirmed = isCurrent || store.IsFresh || _hasReferences || !_change.ReadsOnlyItsKeys
            ? null : catalogs.VersionOf(plan.Catalog);
        if (!isCurrent && unconfirmed is null)
        {
            await store.BeginStatementAsync(script.Cancellation).ConfigureAwait(false);
            isCurrent = await store.ReadCatalogAsync(catalogs, onlyReads: false, script.Cancellation).ConfigureAwait(false) == plan.Catalog;
        }

        return ((isCurrent || unconfirmed is not null) && store.Tables!.TryTake(plan)
            ? await TryChangeAsync(session, script, store, unconfirmed).ConfigureAwait(false) : null)
            ?? await session.RunUntilCurrentAsync(script, 0, store, script.Cancellation).ConfigureAwait(false);
    }

    /// <returns>The result, or null if the statement has left no writes and must run on the general path.</returns>
    private async ValueTask<StatementResult?> TryChangeAsync(
        SqlSession session, ScriptRun script, TransactionStore store, byte[]? unconfirmed)
    {
        store.ChooseLocking(plan);
        Action? undo = unconfirmed is not null || _hasReferences ? store.SetSavepoint() : null;
        SharedKey.Newest version = unconfirmed is null ? default : session.Engine.Catalogs.Version.AskNewest(session.Engine.Client.Context);
        object? unsent = session.UnsentMark;
        StatementResult? result = null;
        try
        {
            result = await ChangeAsync(session, script, store, hasSnapshot: unconfirmed is null).ConfigureAwait(false);
        }
        catch (StatementOutdatedException)
        {
            // The catalog has changed, so the writes are undone below and the statement takes the general path.
        }
        catch (SqlException) when (unconfirmed is not null)
        {
            if (await IsConfirmedAsync().ConfigureAwait(false))
                throw;
        }

        if (result is not null && await IsConfirmedAsync().ConfigureAwait(false))
        {
            store.Instruments.Count(FastPaths.SingleRowWrite);
            return result;
        }

        undo?.Invoke();
        session.DiscardUnsent(unsent);
        return null;

        async ValueTask<bool> IsConfirmedAsync() =>
            unconfirmed is null || (await version.WaitAsync(script.Cancellation).ConfigureAwait(false)).AsSpan().SequenceEqual(unconfirmed);
    }

    private async ValueTask<StatementResult> ChangeAsync(SqlSession session, ScriptRun script, TransactionStore store, bool hasSnapshot)
    {
        script.PreparedDescription?.RequireSame(ResultRows.Describe(plan));
        ForeignKeyQueue? references = _hasReferences ? new(plan.Catalog, store.Deferred) : null;
        StatementRun run = session.CreateRun(plan, script, store, session.CreateContext(plan.Catalog), references, script.Cancellation);
        await using System.Runtime.CompilerServices.ConfiguredAsyncDisposable ending = run.ConfigureAwait(false);
        SqlValue[]? row = await _change.ChangeOneAsync(run, new SqlValue[plan.Width], hasSnapshot).ConfigureAwait(false);
        StatementResult result = _counts?[row is null ? 0 : 1] ?? Show(row, run);
        if (references is not null)
            await references.CompleteAsync(run).ConfigureAwait(false);
        return result;
    }

    private StatementResult Show(SqlValue[]? row, StatementRun run)
    {
        List<SqlValue[]> rows = row is null ? [] : [ResultRows.Project(plan, row, run)];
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
