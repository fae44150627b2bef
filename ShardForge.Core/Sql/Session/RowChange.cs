using ShardForge.Sql.Catalog;
using ShardForge.Sql.Execution;
using ShardForge.Sql.Execution.Changes;
using ShardForge.Sql.Execution.Changes.References;
using ShardForge.Sql.Language;
using ShardForge.Sql.Plan;
using ShardForge.Sql.Types;
using ShardForge.Transactions;

namespace ShardForge.Sql.Session;

/// <summary>Fast path for a statement that inserts one row, or changes or deletes one by its primary key, at READ COMMITTED.</summary>
/// <remarks>Applies when: the statement has run before, and its plan is one such change.
/// <para>Saves: the batches of the general path, and, if it reads only the keys that it locks, the snapshot. That makes one round trip
/// instead of four.</para>
/// <para>Correct because: it locks and writes by the same code as the general path. Without a snapshot, the catalog's version is asked
/// for beside the lock, and the change is taken back unless it is that of the plan.</para>
/// <para>Falls back when: a table lock would have to be waited for, the catalog has changed, or the row is locked and there is no snapshot.
/// </para>
/// Safe for concurrent use.</remarks>
internal sealed class RowChange(StatementPlan plan, IRowChange change, SqlType[] givenTypes, string settings)
{
    private readonly StatementResult[]? _counts = plan.Rows.Columns.Count > 0 ? null
        : [new() { Tag = plan.Tag, ChangedCount = 0 }, new() { Tag = plan.Tag, ChangedCount = 1 }];

    private readonly bool _hasReferences = plan.Catalog.GetReferences(change.Table) is not { Outgoing: [], Incoming: [], Deferrable: [] };

    /// <summary>Null: the plan does more. Its catalog is a committed one.</summary>
    public static RowChange? TryCreate(StatementPlan plan, StatementParameter[] parameters, string settings) =>
        plan is { IsReusable: true, ReadsWhileWriting: false, Estimates.Matter: false }
        && plan.Rows.Node is IRowChange { IsOfOneRow: true } change
            ? new RowChange(plan, change, [.. parameters.Select(static parameter => parameter.Type)], settings) : null;

    public bool IsOf(StatementPlan other) => ReferenceEquals(other, plan);

    /// <summary>False: it takes the general path.</summary>
    public bool Fits(SqlSession session, StatementParameter[] parameters, TransactionStore store) =>
        session.Settings.View.Key == settings && PreparedText.HasTypes(givenTypes, parameters)
        && !session.Transaction.IsReadOnly && store.HasCommittedCatalog;

    /// <summary>Runs a statement that <see cref="Fits"/>.</summary>
    public async ValueTask<StatementResult> RunAsync(SqlSession session, ScriptRun script, TransactionStore store)
    {
        CatalogReader catalogs = session.Engine.Catalogs;
        bool isCurrent = store.TryBeginStatementNow(catalogs, plan.Catalog);
        byte[]? unconfirmed = isCurrent || store.IsFresh || _hasReferences || !change.ReadsOnlyItsKeys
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

    /// <returns>Null: nothing was done that counts.</returns>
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
            // The general path follows.
        }
        catch (SqlException) when (unconfirmed is not null)
        {
            if (await IsConfirmedAsync().ConfigureAwait(false))
                throw;
        }

        if (result is not null && await IsConfirmedAsync().ConfigureAwait(false))
            return result;
        undo?.Invoke();
        session.TakeBackUnsent(unsent);
        return null;

        async ValueTask<bool> IsConfirmedAsync() =>
            unconfirmed is null || (await version.WaitAsync(script.Cancellation).ConfigureAwait(false)).AsSpan().SequenceEqual(unconfirmed);
    }

    private async ValueTask<StatementResult> ChangeAsync(SqlSession session, ScriptRun script, TransactionStore store, bool hasSnapshot)
    {
        script.Promised?.RequireSame(ResultRows.Describe(plan));
        ReferenceQueue? references = _hasReferences ? new(plan.Catalog, store.Deferred) : null;
        StatementRun run = session.CreateRun(plan, script, store, session.CreateContext(plan.Catalog), references, script.Cancellation);
        await using System.Runtime.CompilerServices.ConfiguredAsyncDisposable ending = run.ConfigureAwait(false);
        SqlValue[]? row = await change.ChangeOneAsync(run, new SqlValue[plan.Width], hasSnapshot).ConfigureAwait(false);
        StatementResult result = _counts?[row is null ? 0 : 1] ?? Show(row, run);
        if (references is not null)
            await references.CompleteAsync(run).ConfigureAwait(false);
        return result;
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
