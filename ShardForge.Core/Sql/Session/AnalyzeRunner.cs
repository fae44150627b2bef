using ShardForge.Sql.Binder;
using ShardForge.Sql.Catalog;
using ShardForge.Sql.Catalog.Sessions;
using ShardForge.Sql.Planner;
using ShardForge.Sql.Planner.Statistics;
using ShardForge.Sql.Rows.Transactions;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Syntax.Tree;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Session;

/// <summary>Runs ANALYZE and VACUUM. Compaction removes old row versions, so VACUUM without ANALYZE only updates the row count.</summary>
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
        foreach ((Table table, IReadOnlyList<Column> columns) in FindTables().ToArray())
        {
            if (!plan.Catalog.Security.Owns(_server.User, Oids.Of(table.Id)))
            {
                Skip(table.Name, "only its owner can");
                continue;
            }

            // This lock serializes sessions that analyze the same table.
            await store.Rows.LockSystemKeyAsync(StoredStatistics.KeyOf(table), cancellationToken).ConfigureAwait(false);
            await store.RefreshCatalogAsync(cancellationToken).ConfigureAwait(false);
            long now = plan.Evaluation.StatementStart;
            TableStatistics found = await new TableSampler(table, store.ScanAsync, cancellationToken)
                .AnalyzeAsync(new SessionRandom((ulong)table.Id)).ConfigureAwait(false);
            EvaluationContext asOwner = plan.Evaluation.As(plan.Catalog.Security.GetOwner(Oids.Of(table.Id)));
            if (describesColumns && found.Rows > 0 && Authorization.FindIndexDenial(asOwner, table, table.Indexes) is { } denial)
                throw denial;
            found = found with { AnalyzedAt = now };
            StoredStatistics.Write(store, table, found, describesColumns ? columns : []);
            _server.SessionAs<IPlannerSession>().Statistics.Get(table).Set(found, now);
        }

        return SessionStatements.Done(Tag);
    }

    /// <summary>Validates the options, and returns whether column statistics are to be stored.</summary>
    private bool ReadOptions()
    {
        foreach (OptionItem option in statement.Options)
        {
            bool isOfVacuum = option.Name is "analyze" or "analyse" or "full" or "freeze" or "disable_page_skipping" or "index_cleanup"
                or "process_toast" or "truncate" or "parallel";
            if (option.Name is not ("verbose" or "skip_locked") && !(isOfVacuum && statement.IsVacuum))
                throw new SqlException(SqlState.SyntaxError, $"unrecognized {Tag} option \"{option.Name}\"", option.Position);
        }

        bool analyzes = !statement.IsVacuum
            || statement.Options.Any(static option => option is { Name: "analyze" or "analyse", Value: not ("false" or "off" or "0") });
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

            Table table = plan.GetTable(named.Name);
            yield return (table, named.Columns.Count == 0 ? table.Columns : [.. named.Columns.Select(name =>
                table.Columns.ElementAtOrDefault(table.FindColumn(name))
                    ?? throw new SqlException(SqlState.UndefinedColumn,
                        $"column \"{name}\" of relation \"{table.Name}\" does not exist"))]);
        }
    }

    private void Skip(string name, string reason) =>
        _server.Session.Notices.Add("WARNING", SqlState.Warning, $"skipping \"{name}\" --- {reason} {Tag.ToLowerInvariant()} it");
}
