using ShardForge.Sql.Catalog;
using ShardForge.Sql.Execution;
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
        SchemaJob job = session.ResumedJob ?? new SchemaJob(engine.SchemaChanges);

        // An index survives a conflict, so it is filled without keeping other definitions waiting.
        bool locks = parsed.Statement is not CreateIndex;
        StatementResult result;
        try
        {
            result = await engine.Client.RunInTransactionAsync(
                async (transaction, cancellation) =>
                {
                    SnapshotStore store = new(transaction, engine.Client.Context.NextId());
                    store.Schema = new SchemaWork(session, store, job);
                    if (locks)
                        await store.Schema.LockCatalogAsync(cancellation).ConfigureAwait(false);
                    locks = true;
                    CatalogImage catalog = await engine.Catalogs.ReadAsync(store, cancellation).ConfigureAwait(false);

                    // The first node may have committed it, or its client may have sent it again.
                    if (session.ResumedJob is not null && job.Statement?.Version != catalog.Version)
                        throw new SqlException(RuntimeState.NotInRequiredState, "definitions have changed since the statement was sent");
                    string[] settings = [.. session.Settings.Values.SelectMany(static pair => (string[])[pair.Key, pair.Value])];
                    if (!job.IsStarted || job.Statement is not null)
                        job.Statement = new JobStatement(parsed.Text, settings, engine.SchemaChanges.ClusterId, catalog.Version);
                    await job.CheckOwnAsync(cancellation).ConfigureAwait(false);
                    return await run(store, cancellation).ConfigureAwait(false);
                },
                s_options, cancellationToken).ConfigureAwait(false);
        }
        catch (Exception error)
        {
            if (await job.EndAsync().ConfigureAwait(false) || error is ObjectDisposedException)
                throw;
            throw new OutcomeUnknownException("The statement was interrupted here. Another node may still apply it.", error);
        }

        await job.EndAsync().ConfigureAwait(false);
        return result;
    }
}
