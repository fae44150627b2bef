using ShardForge.Sql.Catalog;
using ShardForge.Sql.Executor;
using ShardForge.Sql.Executor.Changes;
using ShardForge.Sql.Executor.Changes.ForeignKeys;
using ShardForge.Sql.Planner;
using ShardForge.Sql.Rows.CatalogStore;
using ShardForge.Sql.Rows.Locks;
using ShardForge.Sql.Rows.Tables;
using ShardForge.Sql.Rows.Transactions;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Types;
using ShardForge.Transactions.Reads;

namespace ShardForge.Sql.Session.FastPath;

/// <summary>Runs the <c>single_row_write</c> fast path, which <see cref="FastPathPlanner"/> chooses and explains.</summary>
/// <remarks>An insert of a short list of rows begins in the same way, and then runs its operators. Thread-safe.</remarks>
internal sealed class RowChange(StatementPlan plan, SqlType[] givenTypes, string settings)
{
    // The limits on the statements of a batch, and on their keys, whose locks are taken together.
    private const int StatementsAheadMax = LocksAhead.RowsMax, KeysAheadMax = 512;

    private readonly IRowChange _change = (IRowChange)plan.Rows.Node;

    private readonly StatementResult[]? _counts = plan.Rows.Columns.Count > 0 || !plan.IsChange ? null
        : [new() { Tag = plan.Tag, ChangedCount = 0 }, new() { Tag = plan.Tag, ChangedCount = 1 }];

    private readonly bool _hasReferences = plan.FiresTriggers || (plan.IsChange
        && plan.Catalog.GetReferences(((IRowChange)plan.Rows.Node).Table) is var links && (links.Deferrable.Length > 0
            || (links is not { Outgoing: [], Incoming: [] } && plan.Rows.Node is not UpdateNode { KeepsReferences: true })));

    // Operators copy their seed before they fill a slot.
    private readonly SqlValue[] _seed = new SqlValue[plan.Width];

    // A parent that is referenced by another key than its primary key is looked up in the snapshot. So are deferrable keys,
    // and the duplicates in an index whose entries are outdated.
    private readonly bool _needsNoSnapshot = plan.Rows.Node is IRowChange { NeedsNoSnapshot: true } change && (!plan.IsChange
        || (plan.Catalog.GetReferences(change.Table) is { Deferrable: [] } references
            && change.Table.Storage.OutdatedUniqueIndexes.Length == 0
            && Array.TrueForAll(references.Outgoing, static link => link.IsToPrimaryKey)));

    public bool HasReferences => _hasReferences;

    public bool NeedsNoSnapshot => _needsNoSnapshot;

    // A list that takes no locks reads its keys together, at a snapshot.
    private bool FitsAutocommit => _change.IsSingleRow || !plan.FastPaths.HasAny(FastPaths.OptimisticAutocommit);

    public bool IsOf(StatementPlan other) => ReferenceEquals(other, plan);

    /// <summary>
    /// Whether the cached plan is valid for this session, transaction and parameter types. If not, the general path is used.
    /// </summary>
    public bool Fits(SqlSession session, StatementParameter[] parameters, TransactionStore store) =>
        Fits(session, parameters) && store.HasCommittedCatalog && (FitsAutocommit || !store.Mode.MaySkipLocks);

    /// <summary>Whether an autocommit execution may begin at the last timestamp that this node knows, instead of a new one (R82).</summary>
    /// <remarks>A temporary table is read without locks, and a hidden key takes its order from the transaction's timestamp.</remarks>
    public bool NeedsNoTimestamp(SqlSession session, StatementParameter[] parameters) => _needsNoSnapshot && FitsAutocommit
        && session.Engine.Catalogs.IsLeased(plan.Catalog, session.Engine.Client.Context.Timestamps.LastKnown)
        && Fits(session, parameters) && !_change.Table.PrimaryKey.IsHidden && !session.HasTemporarySchema && !session.Locks.HoldsAny;

    private bool Fits(SqlSession session, StatementParameter[] parameters) =>
        session.Settings.View.Key == settings && PreparedText.HasTypes(givenTypes, parameters) && !session.Transaction.IsReadOnly;

    /// <summary>Runs a statement for which the plan is valid.</summary>
    public async ValueTask<StatementResult> RunAsync(SqlSession session, ScriptRun script, TransactionStore store)
    {
        // A hidden key takes its order from a timestamp, which must be above those of the rows that were committed before.
        if (store.Mode.Timestamp == TimestampState.LastKnown && _change.Table.PrimaryKey.IsHidden)
        {
            await store.RefreshCatalogAsync(script.Cancellation).ConfigureAwait(false);
            store.Mode = store.Mode with { Timestamp = TimestampState.Fresh };
        }

        CatalogReader catalogs = session.Engine.Catalogs;
        bool isCurrent = (_needsNoSnapshot && store.TryBeginWithoutSnapshot(catalogs, plan.Catalog))
            || store.TryBeginStatementNow(catalogs, plan.Catalog);
        byte[]? unconfirmed = isCurrent || store.Mode.IsFresh || store.Mode.MaySkipLocks || _hasReferences || !_change.ReadsOnlyItsKeys
            ? null : catalogs.VersionOf(plan.Catalog);
        if (!isCurrent && unconfirmed is null)
        {
            await store.BeginStatementAsync(script.Cancellation, intent: plan.Intent).ConfigureAwait(false);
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
        TransactionStore.Savepoint? undo = unconfirmed is not null || _hasReferences || !_change.IsSingleRow ? new(store) : null;
        SharedKey.Newest version = unconfirmed is null ? default : session.Engine.Catalogs.Version.AskNewest(session.Engine.Client.Context);
        RestartPoint before = new(session);
        StatementResult? result = null;
        try
        {
            if (store.Rows.MayLockAhead && _change.IsSingleRow
                && (script.Following is not null || (_change.NumberedKey is { } key && session.Sequences.IsServedWithLocks(key, store))))
                await LockAheadAsync(session, script, script.Following ?? [], store).ConfigureAwait(false);
            result = await ChangeAsync(session, script, store, unconfirmed is null && !store.Mode.HasNoSnapshot).ConfigureAwait(false);
        }
        catch (StatementOutdatedException)
        {
            // The catalog has changed, so the writes are undone below and the statement takes the general path.
        }
        catch (SqlException) when (unconfirmed is not null)
        {
            if (await IsConfirmedAsync(version, unconfirmed, script).ConfigureAwait(false))
                throw;
        }

        if (result is not null && await IsConfirmedAsync(version, unconfirmed, script).ConfigureAwait(false))
        {
            if (_change.IsSingleRow)
                store.Instruments.Count(FastPaths.SingleRowWrite);
            return result;
        }

        undo?.RollBack();
        before.Restore();
        return null;
    }

    private static async ValueTask<bool> IsConfirmedAsync(SharedKey.Newest version, byte[]? unconfirmed, ScriptRun script) =>
        unconfirmed is null || (await version.WaitAsync(script.Cancellation).ConfigureAwait(false)).AsSpan().SequenceEqual(unconfirmed);

    /// <summary>Takes the locks of this statement together with those of the statements that have arrived behind it (R83).</summary>
    private async ValueTask LockAheadAsync(SqlSession session, ScriptRun script,
        IEnumerable<(PreparedText Text, StatementParameter[] Parameters)> following, TransactionStore store)
    {
        LocksAhead locks = new(store, session.Sequences);
        if (!locks.CanDraw(_change.NumberedKey))
            await DrawAsync().ConfigureAwait(false);
        int ownCount = int.MaxValue;
        try
        {
            // A statement that lists no lock may have got them from an earlier one, which has then looked at the following ones too.
            if (TryListLocks(session, script.Parameters, locks) && locks.Count > 0)
            {
                ownCount = locks.Count;
                foreach ((PreparedText text, StatementParameter[] parameters) in following.Take(StatementsAheadMax))
                {
                    if (locks.Count >= KeysAheadMax || Of(text, session)?.TryListLocks(session, parameters, locks) != true)
                        break;
                }
            }
        }
        catch (Exception error) when (FastPathRun.GivesUpAt(error))
        {
            // The list ends here, and the statement raises the error when it is its turn.
        }

        await locks.TakeAsync(ownCount, script.Cancellation).ConfigureAwait(false);

        // A request whose locks were refused has drawn nothing, and the statements should not draw one by one.
        if (!store.Rows.MayLockAhead)
        {
            await DrawAsync().ConfigureAwait(false);
            locks.Discard();
        }

        ValueTask DrawAsync() => _change.NumbersToList is [{ } first, ..] && session.Sequences.PeekAhead(first, skipped: 0) is null
            ? session.Sequences.DrawAheadAsync(
                ListDraws(session, following.Prepend((script.Text, script.Parameters)), locks), script.Cancellation)
            : default;
    }

    /// <summary>Lists the calls of sequences by the identity columns of the statements whose locks may be taken together.</summary>
    private static List<Sequence> ListDraws(
        SqlSession session, IEnumerable<(PreparedText Text, StatementParameter[] Parameters)> statements, LocksAhead locks)
    {
        List<Sequence> calls = [];
        try
        {
            foreach ((PreparedText text, StatementParameter[] parameters) in statements.Take(StatementsAheadMax))
            {
                if (Of(text, session) is not { _change.NumbersToList: { } drawn } change
                    || !change.TryLockTables(session, parameters, locks)
                    || !drawn.All(sequence => locks.TryAdd(new TableLock(sequence.Id, TableLockMode.RowExclusive))))
                {
                    break;
                }

                calls.AddRange(drawn);
            }
        }
        catch (Exception error) when (FastPathRun.GivesUpAt(error))
        {
            // The list ends here, and the statement raises the error when it is its turn.
        }

        return calls;
    }

    private static RowChange? Of(PreparedText text, SqlSession session) => text.PlansFor(session.Settings.View).RowChange;

    private bool TryLockTables(SqlSession session, StatementParameter[] parameters, LocksAhead locks) =>
        _needsNoSnapshot && _change.IsSingleRow && plan.Catalog == locks.Store.Catalog && Fits(session, parameters)
        && Array.TrueForAll(plan.TableLocks, locks.TryAdd);

    private bool TryListLocks(SqlSession session, StatementParameter[] parameters, LocksAhead locks)
    {
        if (!TryLockTables(session, parameters, locks))
            return false;
        StatementRun run = FastPathRun.Begin(session, plan, parameters, mayReadClock: true).Statement;
        return _change.TryListLocks(locks, run, _seed);
    }

    private async ValueTask<StatementResult> ChangeAsync(SqlSession session, ScriptRun script, TransactionStore store, bool hasSnapshot)
    {
        script.PreparedDescription?.RequireSame(ResultRows.Describe(plan));
        ForeignKeyQueue? references = _hasReferences ? new(plan.Catalog, store.Deferred) : null;
        EvaluationContext context = session.CreateCancellable(plan.Catalog, script.Cancellation);
        StatementRun run = session.CreateRun(plan, script, store, context, references, script.Cancellation);
        if (!_change.IsSingleRow)
            return await SqlSession.RunToEndAsync(script, plan, run, countsRows: true).ConfigureAwait(false);
        await using System.Runtime.CompilerServices.ConfiguredAsyncDisposable ending = run.ConfigureAwait(false);
        SqlValue[]? row = await _change.ChangeOneAsync(run, _seed, hasSnapshot).ConfigureAwait(false);
        Invariant.Check(Array.TrueForAll(_seed, static slot => slot.IsNull));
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
            ChangedCount = plan.IsChange ? rows.Count : -1,
            Rows = rows.ToBatches(),
        };
    }
}
