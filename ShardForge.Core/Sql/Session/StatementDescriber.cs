using ShardForge.Sql.Binder;
using ShardForge.Sql.Catalog;
using ShardForge.Sql.Planner;
using ShardForge.Sql.Rows.Transactions;
using ShardForge.Sql.Syntax.Tree;
using ShardForge.Sql.Types;
using ShardForge.Transactions;

namespace ShardForge.Sql.Session;

/// <summary>Finds the types of a statement, for the Describe message and for <c>CommandBehavior.SchemaOnly</c>.</summary>
internal static class StatementDescriber
{
    /// <summary>Plans the single statement in <paramref name="text"/> without running it, to find its parameter and result types.</summary>
    /// <remarks>In <paramref name="types"/>, <see cref="SqlTypes.Unknown"/> marks a parameter whose type is to be inferred.</remarks>
    public static async ValueTask<StatementDescription> DescribeAsync(
        SqlSession session, PreparedText text, IReadOnlyList<SqlType> types, CancellationToken cancellationToken)
    {
        Statement statement = text.Statements[0].Statement;
        if (statement is Fetch { IsMove: false } fetch)
            return new StatementDescription(types, session.Cursors.Find(fetch.Cursor)?.Columns);
        if (statement is Execute execute && session.Prepared.Find(execute.Name) is { IsPlanned: true } prepared)
            return await prepared.DescribeAsync(session, cancellationToken).ConfigureAwait(false) with { ParameterTypes = types };
        if (statement is DeclareCursor or Explain { Statement: Query or Insert or Update or Delete or Merge }
            or CreateTableAs { IsMaterializedView: false, Source: Query })
        {
            Statement inner = (statement as DeclareCursor)?.Query ?? (statement as CreateTableAs)?.Source ?? ((Explain)statement).Statement;
            PreparedText planned = new([text.Statements[0] with { Statement = inner }], text.ParameterNames);
            types = (await DescribeAsync(session, planned, types, cancellationToken).ConfigureAwait(false)).ParameterTypes;
        }

        if (statement is not (Query or Insert or Update or Delete or Merge))
            return StatementDescription.OfUnplanned(statement, types);

        // Drivers describe many statements before each execution. Under the catalog lease, that needs no timestamp (R81).
        if (session.Transaction.Store is null or { HasCommittedCatalog: true }
            && session.Engine.Catalogs.FindCurrentOfCluster(session.Engine.Client.Context) is { } current)
        {
            return Describe(session, text, types, session.Engine.Catalogs.Of(current, session.Engine.Database), cancellationToken);
        }

        if (session.Transaction.Status != TransactionStatus.Idle)
        {
            using TransactionRefresh.Call call = session.Refresh.Enter();
            TransactionStore open = await session.Transaction.OpenAsync(cancellationToken).ConfigureAwait(false);
            await open.BeginStatementAsync(cancellationToken, takesSnapshot: false).ConfigureAwait(false);
            return await DescribeAsync(session, text, types, open, cancellationToken).ConfigureAwait(false);
        }

        ClientTransaction transaction =
            await session.Engine.Client.BeginTransactionAsync(SqlSession.Reading, cancellationToken).ConfigureAwait(false);
        try
        {
            return await DescribeAsync(session, text, types, new TransactionStore(transaction, session.Engine.Client), cancellationToken)
                .ConfigureAwait(false);
        }
        finally
        {
            transaction.Rollback();
        }
    }

    private static async ValueTask<StatementDescription> DescribeAsync(
        SqlSession session, PreparedText text, IReadOnlyList<SqlType> types, TransactionStore store, CancellationToken cancellationToken)
    {
        CatalogImage catalog = await session.Engine.Catalogs.ReadAsync(store, cancellationToken).ConfigureAwait(false);
        if (!store.Snapshot.IsZero && text.Statements[0].Statement is Query query && query.OnlyReads())
            catalog = store.SnapshotCatalog.FindForQuery(catalog) ?? catalog;
        return Describe(session, text, types, catalog, cancellationToken);
    }

    private static StatementDescription Describe(
        SqlSession session, PreparedText text, IReadOnlyList<SqlType> types, CatalogImage catalog, CancellationToken cancellationToken)
    {
        StatementParameter[] parameters = [.. types.Select(static type => new StatementParameter(type, SqlValue.Null))];
        StatementPlan plan = Authorization.PlanToDescribe(session.CreateContext(catalog).WithCancellation(cancellationToken),
            evaluation =>
                text.GetPlan(0, new PlanRequest(catalog, parameters, evaluation, session.Settings.View) { HasNoValues = true }));
        bool hasRows = plan.Rows.Columns.Count > 0 || !plan.IsChange;
        return new StatementDescription(plan.ParameterTypes, hasRows ? ResultRows.DescribeAsWritten(plan) : null);
    }
}
