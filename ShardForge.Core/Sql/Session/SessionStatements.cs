using ShardForge.Sql.Catalog.Sessions;
using ShardForge.Sql.Executor;
using ShardForge.Sql.Planner;
using ShardForge.Sql.Rows.Transactions;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Syntax.Tree;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Session;

/// <summary>Runs the statements that need no plan: transaction control, SET and SHOW, FETCH, LISTEN and the like.</summary>
internal static class SessionStatements
{
    public static bool CanRun(Statement statement) => statement is BeginTransaction or Commit or Rollback or Savepoint or ReleaseSavepoint
        or RollbackToSavepoint or SetTransaction or SetVariable or ResetVariable or ShowVariable or Discard
        or Deallocate or Fetch or CloseCursor or Listen or Unlisten or Notify or SetSnapshot or PrepareTransaction or EndPrepared;

    public static StatementResult Done(string tag) => new() { Tag = tag };

    public static async ValueTask<StatementResult> RunAsync(SqlSession session, Statement statement, CancellationToken cancellationToken)
    {
        SessionTransaction transaction = session.Transaction;
        switch (statement)
        {
            case BeginTransaction begin:
                if (IsInBlock(transaction))
                    session.Notices.Add("WARNING", SqlState.ActiveTransaction, "there is already a transaction in progress");
                transaction.Begin(begin.Modes, isImplicit: false);
                return Done(begin.IsStart ? "START TRANSACTION" : "BEGIN");
            case Commit commit:
                return await EndAsync(session, commits: true, commit.Chains, cancellationToken).ConfigureAwait(false);
            case Rollback rollback:
                return await EndAsync(session, commits: false, rollback.Chains, cancellationToken).ConfigureAwait(false);
            case PrepareTransaction prepare:
                return await PrepareAsync(session, prepare, cancellationToken).ConfigureAwait(false);
            case EndPrepared end:
                string tag = end.Commits ? "COMMIT PREPARED" : "ROLLBACK PREPARED";
                return transaction.Status == TransactionStatus.Idle ? Done(tag)
                    : throw new SqlException(SqlState.ActiveTransaction, $"{tag} cannot run inside a transaction block");
            case Savepoint savepoint:
                await transaction.SetSavepointAsync(savepoint.Name, cancellationToken).ConfigureAwait(false);
                return Done("SAVEPOINT");
            case ReleaseSavepoint release:
                transaction.Release(release.Name);
                return Done("RELEASE");
            case RollbackToSavepoint back:
                transaction.RollbackTo(back.Name);
                return Done("ROLLBACK");
            case SetTransaction { OfSession: true } set:
                SettingAccess.SetDefaultModes(session.Settings, set.Modes);
                return Done("SET");
            case SetTransaction or SetVariable { IsLocal: true } when transaction.Status == TransactionStatus.Idle:
                string name = statement is SetTransaction ? "SET TRANSACTION" : "SET LOCAL";
                session.Notices.Add("WARNING", SqlState.NoActiveTransaction, OnlyInBlocks(name));
                return Done("SET");
            case SetTransaction set:
                transaction.SetModes(set.Modes);
                return Done("SET");
            case SetSnapshot set:
                if (transaction.Status == TransactionStatus.Idle)
                    session.Notices.Add("WARNING", SqlState.NoActiveTransaction, OnlyInBlocks("SET TRANSACTION"));
                await ExportedSnapshots.ImportAsync(session, set.Id, cancellationToken).ConfigureAwait(false);
                return Done("SET");
            case SetVariable set:
                await SettingAccess.SetAsync(session, set.Name, SettingAccess.ValuesOf(set), set.IsLocal, cancellationToken)
                    .ConfigureAwait(false);
                return Done("SET");
            case ResetVariable { Name: null }:
                session.Settings.ResetAll();
                return Done("RESET");
            case ResetVariable reset:
                await SettingAccess.SetAsync(session, reset.Name!, [], isLocal: false, cancellationToken).ConfigureAwait(false);
                return Done("RESET");
            case ShowVariable show:
                return Show(session, show);
            case Listen listen:
                session.Channels.Listen(listen.Channel);
                return Done("LISTEN");
            case Notify notify:
                session.Channels.Notify(notify.Channel, notify.Payload ?? "");
                return Done("NOTIFY");
            case Unlisten unlisten:
                session.Channels.Unlisten(unlisten.Channel);
                return Done("UNLISTEN");
            case Discard discard:
                if (discard.Target == DiscardTarget.All)
                {
                    if (IsInBlock(transaction))
                        throw new SqlException(SqlState.ActiveTransaction, "DISCARD ALL cannot run inside a transaction block");
                    session.Settings.Discard();
                    session.Channels.Reset();
                    session.Prepared.Remove(name: null);
                    await session.Cursors.CloseAsync(name: null).ConfigureAwait(false);
                    await session.Locks.ReleaseAllAsync().ConfigureAwait(false);
                }

                if (discard.Target is DiscardTarget.All or DiscardTarget.Sequences)
                    session.Sequences.Forget();
                if (discard.Target is DiscardTarget.All or DiscardTarget.Temporary)
                    await session.Temporary.DiscardAsync(cancellationToken).ConfigureAwait(false);
                return Done(discard.Target switch
                {
                    DiscardTarget.All => "DISCARD ALL",
                    DiscardTarget.Sequences => "DISCARD SEQUENCES",
                    DiscardTarget.Temporary => "DISCARD TEMP",
                    _ => "DISCARD PLANS",
                });
            case Deallocate deallocate:
                session.Prepared.Remove(deallocate.Name);
                return Done(deallocate.Name is null ? "DEALLOCATE ALL" : "DEALLOCATE");
            case Fetch fetch:
                return await session.Cursors.FetchAsync(fetch, cancellationToken).ConfigureAwait(false);
            case CloseCursor close:
                await session.Cursors.CloseAsync(close.Cursor).ConfigureAwait(false);
                return Done(close.Cursor is null ? "CLOSE CURSOR ALL" : "CLOSE CURSOR");
            default:
                throw SqlException.NotSupported(statement.GetType().Name, statement.Position);
        }
    }

    private static bool IsInBlock(SessionTransaction transaction) =>
        transaction is { Status: not TransactionStatus.Idle, IsImplicit: false };

    private static async ValueTask<StatementResult> EndAsync(
        SqlSession session, bool commits, bool chains, CancellationToken cancellationToken)
    {
        SessionTransaction transaction = session.Transaction;
        if (!IsInBlock(transaction))
        {
            if (chains)
                throw new SqlException(SqlState.NoActiveTransaction, OnlyInBlocks($"{(commits ? "COMMIT" : "ROLLBACK")} AND CHAIN"));
            session.Notices.Add("WARNING", SqlState.NoActiveTransaction, "there is no transaction in progress");
        }

        session.Cursors.Portals?.EndSince(mark: 0);
        TransactionModes? next = chains ? transaction.Modes : null;
        bool isCommitted = commits && await session.CommitAsync(cancellationToken).ConfigureAwait(false);
#pragma warning disable CA1849 // It does not block. ScriptRun waits for the release of the locks after the statement.
        if (!commits)
            session.Rollback();
#pragma warning restore CA1849
        if (chains)
            transaction.Begin(next, isImplicit: false);
        return Done(isCommitted ? "COMMIT" : "ROLLBACK");
    }

    // There is no prepared state. But Npgsql prepares every open connection of a scope that has keys, and one that was never used has
    // nothing to keep. Npgsql 11 does not even send its BEGIN if it was closed first. Any other transaction is refused, and ends as in
    // PostgreSQL: Npgsql loses the error if it is still open.
    private static async ValueTask<StatementResult> PrepareAsync(
        SqlSession session, PrepareTransaction prepare, CancellationToken cancellationToken)
    {
        bool isInBlock = IsInBlock(session.Transaction);
        bool isUnused = prepare.IsOfScope && !session.HasChannelWork && session.IsUnusedInScope
            && session.Transaction is { Status: not TransactionStatus.Failed, Store: null, Shared: null };
        await EndAsync(session, commits: isUnused, chains: false, cancellationToken).ConfigureAwait(false);
        return isUnused ? Done("PREPARE TRANSACTION")
            : !prepare.IsOfScope ? throw SqlException.NotSupported("PREPARE TRANSACTION", prepare.Position)
            : !isInBlock ? throw new SqlException(SqlState.NoActiveTransaction, "The connection's transaction has ended before its "
                + "TransactionScope, or Npgsql has not begun it because the connection was closed before its first command.")
            : throw new SqlException(SqlState.FeatureNotSupported, "PREPARE TRANSACTION is not supported, so a TransactionScope can have "
                + "only one SQL session. Use one connection, or close each before the next is opened. Nothing was written.");
    }

    private static string OnlyInBlocks(string statement) => $"{statement} can only be used in transaction blocks";

    private static StatementResult Show(SqlSession session, ShowVariable show)
    {
        if (show.Name is null)
            return ShowAll(session);
        string value = SettingAccess.Find(session, show.Name) ?? throw SessionSettings.Unknown(show.Name);
        List<SqlValue[]> rows = [[SqlValue.From(value)]];
        return new StatementResult
        {
            Tag = "SHOW",
            Columns = [new ResultColumn(SessionSettings.ProperName(show.Name), SqlTypes.Text, TypeModifier.None)],
            HasRows = true,
            Rows = rows.ToBatches(),
        };
    }

    private static StatementResult ShowAll(SqlSession session)
    {
        List<SqlValue[]> rows = [.. session.Settings.Values.Select(static pair => new[]
        {
            SqlValue.From(SessionSettings.ProperName(pair.Key)), SqlValue.From(pair.Value), SqlValue.From(""),
        })];
        return new StatementResult
        {
            Tag = "SHOW",
            Columns = [NewColumn("name"), NewColumn("setting"), NewColumn("description")],
            HasRows = true,
            Rows = rows.ToBatches(),
        };

        static ResultColumn NewColumn(string name) => new(name, SqlTypes.Text, TypeModifier.None);
    }
}
