using ShardForge.Sql.Binder;
using ShardForge.Sql.Catalog;
using ShardForge.Sql.Catalog.Sessions;
using ShardForge.Sql.Ddl;
using ShardForge.Sql.Ddl.Tables;
using ShardForge.Sql.Planner;
using ShardForge.Sql.Planner.Statistics;
using ShardForge.Sql.Rows;
using ShardForge.Sql.Rows.Encodings;
using ShardForge.Sql.Rows.Locks;
using ShardForge.Sql.Rows.Tables;
using ShardForge.Sql.Rows.Transactions;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Syntax.Tree;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Session;

/// <summary>Runs ANALYZE and VACUUM. Compaction removes old row versions, so VACUUM without ANALYZE only updates the row count.</summary>
/// <remarks>VACUUM FULL rewrites a table whose rows still have values of dropped columns.</remarks>
internal sealed class AnalyzeRunner(Analyze statement, PlanContext plan, TransactionStore store)
{
    private readonly ServerView _server = plan.Evaluation.Server!;

    private string Tag => statement.IsVacuum ? "VACUUM" : "ANALYZE";

    public async ValueTask<StatementResult> RunAsync(CancellationToken cancellationToken)
    {
        bool describesColumns = ReadOptions();
        if (statement.IsVacuum
            && _server.SessionAs<IPlannerSession>().Transaction is { Status: not TransactionStatus.Idle, IsImplicit: false })
            throw new SqlException(SqlState.ActiveTransaction, "VACUUM cannot run inside a transaction block");
        foreach ((Table planned, IReadOnlyList<Column> columns) in IsOn("only_database_stats") ? [] : FindTables().ToArray())
        {
            if (!plan.Catalog.Security.Owns(_server.User, Oids.Of(planned.Id)))
            {
                Skip(planned.Name, "only its owner can");
                continue;
            }

            Action release = store.Tables!.SetSavepoint();
            if (await LockAsync(planned, cancellationToken).ConfigureAwait(false) is { } table)
            {
                bool rewrites = IsOn("full") && await HasDroppedValuesAsync(table, cancellationToken).ConfigureAwait(false);
                if (rewrites)
                    table = await RewriteAsync(table, cancellationToken).ConfigureAwait(false);
                Column[] described = [.. table.Columns.Where(
                    now => rewrites || (describesColumns && columns.Any(then => then.Id == now.Id)))];
                await AnalyzeAsync(table, described, cancellationToken).ConfigureAwait(false);

                // A change of the definition keeps its lock until the commit.
                if (rewrites)
                    continue;
                if (IsOn("full") && IndexReadiness.IsChangedByCopy(table))
                {
                    await ResetIndexesAsync(table, cancellationToken).ConfigureAwait(false);
                    continue;
                }
            }

            // Outside a transaction block, PostgreSQL gives each table a transaction of its own, and so holds one lock at a time.
            if (_server.SessionAs<IPlannerSession>().Transaction.Status == TransactionStatus.Idle)
                release();
        }

        return SessionStatements.Done(Tag);
    }

    /// <returns>The table's definition under the lock, or null if the table is skipped or was dropped meanwhile.</returns>
    private async ValueTask<Table?> LockAsync(Table table, CancellationToken cancellationToken)
    {
        if (store.Tables!.IsOwn(table))
            return table;
        TableLock wanted = new(table.Id, IsOn("full") ? TableLockMode.AccessExclusive : TableLockMode.ShareUpdateExclusive);
        if (!await store.Session!.TableLocks.TakeAsync(wanted, waits: !IsOn("skip_locked"), cancellationToken).ConfigureAwait(false))
            return Omit(table, SqlState.LockNotAvailable, "lock not available");
        await store.RefreshCatalogAsync(cancellationToken).ConfigureAwait(false);
        store.Advance(store.CatalogAt);
        CatalogImage catalog =
            await store.ReadCatalogAsync(store.Session.Engine.Catalogs, onlyReads: false, cancellationToken).ConfigureAwait(false);
        return catalog.FindTable(table.Id) ?? Omit(table, SqlState.UndefinedTable, "relation no longer exists");
    }

    private async ValueTask<bool> HasDroppedValuesAsync(Table table, CancellationToken cancellationToken)
    {
        HashSet<int> ids = [.. table.Columns.Select(static column => column.Id)];
        return await store.At(store.PrivateAt).ScanAsync(RowSnapshot.RowsOf(table), new() { IsForChange = true }, cancellationToken)
            .AnyAsync(row => new RowReader(row.Value).HasValueBesides(ids), cancellationToken).ConfigureAwait(false);
    }

    /// <returns>The table with its new storage, which has no statistics yet.</returns>
    private async ValueTask<Table> RewriteAsync(Table table, CancellationToken cancellationToken)
    {
        store.LeaveSnapshot();
        DdlContext context = await new DdlContext(store, plan.Catalog, plan.Evaluation, cancellationToken).ReloadAsync()
            .ConfigureAwait(false);
        Reindex step = new(0, ObjectKind.Table, new ObjectName(0, table.Schema, table.Name), IsConcurrent: false) { RewritesRows = true };
        await context.Schema.BeginAsync(context.Catalog, cancellationToken).ConfigureAwait(false);
        await context.Locks.TakeBeforeAsync(step).ConfigureAwait(false);
        await context.RunStepAsync(step).ConfigureAwait(false);
        return (await context.ReloadAsync().ConfigureAwait(false)).Catalog.GetTable(table.Id);
    }

    private async ValueTask ResetIndexesAsync(Table table, CancellationToken cancellationToken)
    {
        store.LeaveSnapshot();
        DdlContext context = new(store, plan.Catalog, plan.Evaluation, cancellationToken);
        await IndexReadiness.RunAfterCopyAsync(await context.ReloadAsync().ConfigureAwait(false), table).ConfigureAwait(false);
    }

    /// <summary>Warns of a table that is left out, if the statement has named it.</summary>
    private Table? Omit(Table table, string state, string reason)
    {
        if (statement.Tables.Any(named => plan.FindTable(named.Name)?.Id == table.Id))
            _server.Session.Notices.Add("WARNING", state, $"skipping {Tag.ToLowerInvariant()} of \"{table.Name}\" --- {reason}");
        return null;
    }

    private async ValueTask AnalyzeAsync(Table table, Column[] columns, CancellationToken cancellationToken)
    {
        // The table lock may be released before the commit, so a row lock serializes the sessions that write these statistics.
        await store.Rows.LockSystemKeyAsync(StoredStatistics.KeyOf(table), cancellationToken).ConfigureAwait(false);
        await store.RefreshCatalogAsync(cancellationToken).ConfigureAwait(false);
        long now = plan.Evaluation.StatementStart;
        RowServices engine = store.Session!.Engine;
        bool hasBufferedRows = store.Transaction.Writes.Current.HasAny(RowSnapshot.RowsOf(table).Keys);
        TableStatistics found = await new TableSampler(table, store.WithoutFreedKeys().ScanAsync, cancellationToken)
            .AnalyzeAsync(new SessionRandom((ulong)table.Id), hasBufferedRows ? null : engine.Monitor.Cluster).ConfigureAwait(false);
        EvaluationContext asOwner = plan.Evaluation.As(plan.Catalog.Security.GetOwner(Oids.Of(table.Id)));
        if (columns.Length > 0 && found.Rows > 0 && Authorization.FindIndexDenial(asOwner, table, table.Indexes) is { } denial)
            throw denial;
        found = found with { AnalyzedAt = now };
        foreach ((byte[] key, byte[] value) in StoredStatistics.Encode(table, found, columns))
            store.Put(key, value);
        if (columns.Length > 0)
        {
            store.Session.Tally.NoteAnalyzed(table);
            engine.Monitor.Changes.NoteAnalyzed(table);
        }

        _server.SessionAs<IPlannerSession>().Statistics.Get(table).Set(found, now);
    }

    private bool IsOn(string name) => statement.Options.Any(option => option.Name == name && option.Value is not ("false" or "off" or "0"));

    /// <summary>Validates the options, and returns whether column statistics are to be stored.</summary>
    private bool ReadOptions()
    {
        foreach (OptionItem option in statement.Options)
        {
            bool isOfVacuum = option.Name is "analyze" or "analyse" or "full" or "freeze" or "disable_page_skipping" or "index_cleanup"
                or "process_toast" or "process_main" or "truncate" or "parallel" or "skip_database_stats" or "only_database_stats";
            if (option.Name is not ("verbose" or "skip_locked" or "buffer_usage_limit") && !(isOfVacuum && statement.IsVacuum))
                throw new SqlException(SqlState.SyntaxError, $"unrecognized {Tag} option \"{option.Name}\"", option.Position);
        }

        bool analyzes = !statement.IsVacuum || IsOn("analyze") || IsOn("analyse");
        return analyzes || statement.Tables.All(static table => table.Columns.Count == 0) ? analyzes
            : throw new SqlException(SqlState.FeatureNotSupported, "ANALYZE option must be specified when a column list is provided");
    }

    private IEnumerable<(Table, IReadOnlyList<Column>)> FindTables()
    {
        foreach (Table table in plan.Catalog.Tables.Where(table => statement.Tables.Count == 0 && !SchemaNames.IsTemporary(table.Schema)))
            yield return (table, table.Columns);
        foreach (AnalyzedTable named in statement.Tables)
        {
            if (plan.FindTable(named.Name) is null && plan.FindView(named.Name) is not null)
            {
                Skip(named.Name.Name, "it is a view, so nobody can");
                continue;
            }

            // The system catalogs are computed, so there is nothing to do for those that vacuumdb lists.
            if (plan.FindTable(named.Name) is null
                && SystemRelation.TryGet(named.Name.Schema ?? SystemRelation.PgCatalog, named.Name.Name, out _))
            {
                continue;
            }

            Table table = plan.GetTable(named.Name);
            foreach (Table partition in named.IsOnly ? [] : plan.Catalog.TreeOf(table).Skip(1))
                yield return (partition,
                    [.. partition.Columns.Where(each => named.Columns.Count == 0 || named.Columns.Contains(each.Name))]);
            yield return (table, named.Columns.Count == 0 ? table.Columns : [.. named.Columns.Select(name =>
                table.Columns.ElementAtOrDefault(table.FindColumn(name))
                    ?? throw new SqlException(SqlState.UndefinedColumn,
                        $"column \"{name}\" of relation \"{table.Name}\" does not exist"))]);
        }
    }

    private void Skip(string name, string reason) =>
        _server.Session.Notices.Add("WARNING", SqlState.Warning, $"skipping \"{name}\" --- {reason} {Tag.ToLowerInvariant()} it");
}
