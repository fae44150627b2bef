using ShardForge.Sql.Binder;
using ShardForge.Sql.Catalog;
using ShardForge.Sql.Executor;
using ShardForge.Sql.Planner;
using ShardForge.Sql.Planner.Routines;
using ShardForge.Sql.Rows.Transactions;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Syntax.Tree;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Session.Procedures;

/// <summary>An INSERT, UPDATE or DELETE under a cursor.</summary>
/// <remarks>
/// As in PostgreSQL, the first FETCH runs it, with the snapshot, role, settings, triggers and foreign keys of that moment. So it is planned
/// again then. Only the variables and the search path are those of OPEN.
/// </remarks>
internal sealed class CursorChange(
    SqlSession session, BlockBinding opened, EvaluationContext opener, SqlValue[] parameters, VariableNames? names)
{
    private readonly string?[] _expanded = [.. ExpandedIn(opened, opened.Plan!.Catalog, opener)];

    public async IAsyncEnumerable<List<SqlValue[]>> RunAsync(StatementRun cursor)
    {
        // The statement around such a function has no view of its own, and would move to the new snapshot.
        if (session.RoutineContext is { Frame.MayWrite: false })
            throw SqlException.NotSupported("Starting a cursor that changes rows in a non-volatile function");
        (TransactionStore store, CancellationToken cancellation) = (cursor.Transaction, cursor.Cancellation);
        IAsyncEnumerable<List<SqlValue[]>>? batches = null;
        for (int restarts = 0; batches is null; restarts++)
        {
            store.Tables!.BeginStatement();
            await store.BeginStatementAsync(cancellation).ConfigureAwait(false);
            CatalogImage catalog =
                await store.ReadCatalogAsync(session.Engine.Catalogs, onlyReads: false, cancellation).ConfigureAwait(false);
            EvaluationContext context = session.CreateContext(catalog).WithCancellation(cancellation) with { Frame = cursor.Context.Frame };
            if (!ExpandedIn(opened, catalog, context).SequenceEqual(_expanded))
                throw SqlException.NotSupported("Changing the views, rules or policies of a cursor before its first FETCH");
            StatementPlan plan = Plan(catalog, context with { SearchPath = cursor.Context.SearchPath });
            if (await RoutineCall.TryLockAsync(store, plan, cancellation).ConfigureAwait(false))
            {
                batches = await RoutineStatement.TryStartAsync(plan, cursor.With(store).ForRoutine(plan, parameters, context), restarts)
                    .ConfigureAwait(false);
            }
        }

        await foreach (List<SqlValue[]> rows in batches.ConfigureAwait(false))
            yield return rows;
    }

    private StatementPlan Plan(CatalogImage catalog, EvaluationContext context)
    {
        (StatementPlan first, Statement statement) = (opened.Plan!, opened.Statement!);
        bool isNewer = catalog.Version != first.Catalog.Version;
        StatementPlan plan = StatementPlan.Create(
            statement, new PlanContext(catalog, context, new ParameterTable(first.ParameterTypes, names) { AreUnchecked = isNewer }));
        if (isNewer && (!RootsOf(plan).SetEquals(RootsOf(first))
            || !ResultOf(plan).Select(OidOf).SequenceEqual(ResultOf(first).Select(OidOf))
            || first.ParameterTypes.Concat(ResultOf(first)).Any(type => type.Contains(HasOtherFields))))
            throw SqlException.NotSupported("Changing the tables or types of a cursor before its first FETCH");
        return plan;

        bool HasOtherFields(SqlType type) => type is { IsUserDefined: true, Fields: { } fields }
            && catalog.Types.Find(type.Oid)?.Fields?.Select(KeyOf).SequenceEqual(fields.Select(KeyOf)) != true;

        static (string, uint) KeyOf(TypeField field) => (field.Name, field.Type.Oid);

        static uint OidOf(SqlType type) => type.Oid;
    }

    /// <summary>Lists what PostgreSQL puts into the statement at OPEN: views, rules, and the policies for the role.</summary>
    private static IEnumerable<string?> ExpandedIn(BlockBinding binding, CatalogImage catalog, EvaluationContext context) =>
        binding.Plan!.TableLocks.SelectMany(IEnumerable<string?> (each) =>
        [
            catalog.FindView(each.Id)?.Text,
            catalog.FindRules(each.Id) is { HasRowSecurity: true } ? context.UserName : null,
            .. (catalog.FindRules(each.Id)?.All ?? []).Where(static rule => rule is not Trigger)
                .SelectMany(static rule => rule.Conditions, static (_, condition) => condition.Text),
        ]);

    private static IEnumerable<SqlType> ResultOf(StatementPlan plan) => plan.Rows.Columns.Select(static column => column.Value.Type);

    private static HashSet<long> RootsOf(StatementPlan plan) =>
        [.. plan.TableLocks.Select(static each => each.Id).Where(id => plan.Catalog.FindTable(id) is not { Parent: not 0 })];
}
