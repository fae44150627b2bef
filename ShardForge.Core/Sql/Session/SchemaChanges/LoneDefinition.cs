using ShardForge.Sql.Language;
using ShardForge.Sql.Language.Syntax;

namespace ShardForge.Sql.Session.SchemaChanges;

/// <summary>Runs a definition outside of a transaction block: again after a conflict, all attempts under one job.</summary>
internal static class LoneDefinition
{
    // It takes as long as its table needs; statement_timeout bounds it.
    private static readonly TransactionOptions s_options = SessionTransaction.OptionsFor(TimeSpan.Zero) with { MaxAttempts = 100 };

    public static async ValueTask<StatementResult> RunAsync(SqlSession session, ParsedStatement parsed,
        Func<TransactionStore, CancellationToken, Task<StatementResult>> run, CancellationToken cancellationToken)
    {
        SqlEngine engine = session.Engine;
        SchemaJob job = new(engine.SchemaChanges);

        // An index survives a conflict, so it is filled without keeping other definitions waiting.
        bool locks = parsed.Statement is not CreateIndex;
        try
        {
            return await engine.Client.RunInTransactionAsync(
                async (transaction, cancellation) =>
                {
                    SnapshotStore store = new(transaction, engine.Client.Context.NextId());
                    store.Schema = new SchemaWork(session, store, job);
                    if (locks)
                        await store.Schema.LockCatalogAsync(cancellation).ConfigureAwait(false);
                    locks = true;
                    await job.CheckOwnAsync(cancellation).ConfigureAwait(false);
                    return await run(store, cancellation).ConfigureAwait(false);
                },
                s_options, cancellationToken).ConfigureAwait(false);
        }
        finally
        {
            await job.EndAsync().ConfigureAwait(false);
        }
    }
}
