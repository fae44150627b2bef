using ShardForge.Sql.Catalog;
using ShardForge.Sql.Catalog.Security;
using ShardForge.Sql.Catalog.Sessions;
using ShardForge.Sql.Ddl;
using ShardForge.Sql.Ddl.Rules;
using ShardForge.Sql.Ddl.Tables;
using ShardForge.Sql.Executor;
using ShardForge.Sql.Planner;
using ShardForge.Sql.Rows.Transactions;
using ShardForge.Sql.Session.Monitoring;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Syntax.Tree;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Session;

/// <summary>Runs DDL with the parts that need a session: temporary objects, the rows of CREATE TABLE AS, and the event history.</summary>
internal sealed class DdlStatements(SqlSession session, ScriptRun script)
{
    public ValueTask<StatementResult> RunAsync(ParsedStatement parsed, DdlContext context)
    {
        foreach ((string written, string name) in Identifiers.FindTruncated(parsed.Text))
            context.Notice($"identifier \"{written}\" will be truncated to \"{name}\"", SqlState.NameTooLong);
        if (context.Catalog.Defined.EventTriggers.Count == 0 || EventTags.Of(parsed) is not { } tag)
            return RunAloneAsync(parsed, context);
        return new EventTriggerRunner(session, context, tag).RunAsync(parsed.Statement, current => RunAloneAsync(parsed, current));
    }

    private async ValueTask<StatementResult> RunAloneAsync(ParsedStatement parsed, DdlContext context)
    {
        (TransactionStore store, CatalogImage before) = (context.Store, context.Catalog);
        bool onlyDrops = parsed.Statement is Drop or Truncate or DropOwned && store.Transaction.Writes.Count <= store.DropWriteCount;
        StatementResult done = await DefineAsync(parsed.Statement, context).ConfigureAwait(false);
        DdlEvents.Write(session, parsed, before, store);
        if (onlyDrops)
            store.DropWriteCount = store.Transaction.Writes.Count;
        return done;
    }

    private async ValueTask<StatementResult> DefineAsync(Statement statement, DdlContext context)
    {
        if (statement is UpdateCatalog update)
            return await UpdateCatalogAsync(update, context).ConfigureAwait(false);
        await context.Locks.TakeBeforeAsync(statement).ConfigureAwait(false);
        return TemporaryNames.FindName(statement) is null ? await RunWithAsync(statement, context.Catalog).ConfigureAwait(false)
            : await session.Temporary.CreateAsync(statement, context, RunWithAsync).ConfigureAwait(false);

        async ValueTask<StatementResult> RunWithAsync(Statement placed, CatalogImage catalog)
        {
            DdlContext current =
                new(context.Store, catalog, session.CreateContext(catalog).WithCancellation(context.Cancellation), context.Cancellation);
            return placed is CreateTableAs { IsMaterializedView: false } create
                ? await CreateFromQueryAsync(create, current.Store, catalog, current.Evaluation, current.Cancellation)
                    .ConfigureAwait(false)
                : SessionStatements.Done(await new DdlRunner(current).RunAsync(placed).ConfigureAwait(false));
        }
    }

    private async ValueTask<StatementResult> UpdateCatalogAsync(UpdateCatalog update, DdlContext context)
    {
        if (!context.Evaluation.Server!.User.IsSuperuser)
            throw AccessErrors.Denied($"permission denied for table {update.Table}");
        StatementPlan plan = StatementPlan.Create(update.Oids, context.Catalog, context.Evaluation, script.CreateParameters());
        StatementRun run = session.CreateRun(plan, script, context.Store, context.Evaluation, context.Cancellation);
        List<Alter> steps = [];
        await foreach (List<SqlValue[]> rows in ResultRows.ReadAsync(plan, run).ConfigureAwait(false))
            steps.AddRange(rows.Select(row => ToStep(update, context.Catalog.Objects, (uint)row[0].Integer)));
        foreach (Alter step in steps)
            await context.Locks.TakeBeforeAsync(step).ConfigureAwait(false);
        foreach (Alter step in steps)
            await context.RunStepAsync(step).ConfigureAwait(false);
        return new StatementResult { Tag = "UPDATE", ChangedCount = steps.Count };
    }

    private static Alter ToStep(UpdateCatalog update, CatalogObjects objects, uint oid)
    {
        if (update.Table == "pg_index")
        {
            return objects.TryGetRelation(oid, out RelationEntry? index) && index is { Table: not null, Owner: { } table }
                ? On(table, new SetIndexReady(0, index.Name, update.Value))
                : throw SqlException.NotSupported("Changing indisready of an index of a system catalog");
        }

        return objects.FindConstraint(oid) is { Kind: 'f' } key ? On(key.Relation, new ValidateConstraint(0, key.Name) { IsUndone = true })
            : throw SqlException.NotSupported("Changing convalidated of anything but a foreign key");

        static Alter On(RelationEntry table, AlterAction action) =>
            new(0, ObjectKind.Table, new ObjectName(0, table.Schema.Name, table.Name), IfExists: false, [action]);
    }

    private async ValueTask<StatementResult> CreateFromQueryAsync(CreateTableAs create, TransactionStore store,
        CatalogImage catalog, EvaluationContext evaluation, CancellationToken cancellationToken)
    {
        PlanContext context = new(catalog, evaluation with { OnlyDescribes = !create.WithData }, script.CreateParameters());
        DdlContext definition = new(store, catalog, evaluation, cancellationToken);
        Insert? insert = TableFromQuery.Create(definition, create, context);
        await definition.CompleteAsync().ConfigureAwait(false);
        if (insert is null)
            return SessionStatements.Done("CREATE TABLE AS");
        CatalogImage changed = await store.ReadCatalogAsync(session.Engine.Catalogs, onlyReads: false, cancellationToken)
            .ConfigureAwait(false);
        StatementPlan plan = StatementPlan.Create(insert, changed, evaluation, script.CreateParameters());
        await store.LockTablesAsync(plan, cancellationToken).ConfigureAwait(false);
        StatementRun run = session.CreateRun(plan, script, store, evaluation, cancellationToken);
        long count = 0;
        await foreach (List<SqlValue[]> rows in ResultRows.ReadAsync(plan, run).ConfigureAwait(false))
            count += rows.Count;
        return SessionStatements.Done($"SELECT {count}");
    }
}
