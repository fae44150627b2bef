using ShardForge.Sql.Binder;
using ShardForge.Sql.Catalog;
using ShardForge.Sql.Catalog.Security;
using ShardForge.Sql.Catalog.Sessions;
using ShardForge.Sql.Ddl.Tables;
using ShardForge.Sql.Executor;
using ShardForge.Sql.Planner;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Syntax.Tree;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.Ddl.Objects;

/// <summary>
/// Creates and refreshes materialized views. Each is a table that only REFRESH writes, plus a view with the same id for its query.
/// </summary>
/// <remarks>
/// REFRESH is one transaction, so readers see either the old rows or the new ones and never wait, even without CONCURRENTLY. As in
/// PostgreSQL, it reads the snapshot of its start, however long it has waited for locks.
/// </remarks>
internal sealed class MaterializedViews(DdlContext context)
{
    /// <returns>The command tag for the client.</returns>
    public async ValueTask<string> CreateAsync(CreateTableAs create)
    {
        const string Tag = "CREATE MATERIALIZED VIEW";
        if (create.Source is not Query)
            throw new SqlException(SqlState.SyntaxError, "syntax error at or near \"execute\"", create.Source.Position);
        View view = new ViewBuilder(context).Build(create.Name, create.Columns, create.SourceText);
        if (SchemaNames.IsTemporary(view.Schema))
            throw new SqlException(SqlState.FeatureNotSupported, "materialized views must not use temporary tables or views");
        TableFromQuery.Create(
            context, create with { WithData = false }, context.CreatePlan().CreateInner(context.Evaluation with { OnlyDescribes = true }));
        if (context.Catalog.IsTaken(view.Schema, view.Name))
            return Tag;
        DdlContext next = await context.ReloadAsync().ConfigureAwait(false);
        view = view with { Id = next.CreatePlan().GetTable(NameOf(view)).Id, IsMaterialized = true };
        long count = await FillAsync(view, create.WithData, refresh: null).ConfigureAwait(false);
        return create.WithData ? $"SELECT {count}" : Tag;
    }

    public async ValueTask RefreshAsync(RefreshView refresh)
    {
        RelationEntry relation = context.Finder.GetOwn(ObjectKind.Table, refresh.Name).Relation!;
        if (relation.View is not { IsMaterialized: true } view)
            throw new SqlException(SqlState.FeatureNotSupported, $"\"{relation.Name}\" is not a materialized view");
        if (refresh.IsConcurrent && !view.IsPopulated)
            throw new SqlException(SqlState.FeatureNotSupported, "CONCURRENTLY cannot be used when the materialized view is not populated");
        if (refresh.IsConcurrent && !refresh.WithData)
            throw new SqlException(SqlState.SyntaxError, "CONCURRENTLY and WITH NO DATA options cannot be used together");
        if (refresh.IsConcurrent && !relation.Table!.Indexes.Any(static index => index.IsKey && !index.IsHidden))
            throw new SqlException(SqlState.NotInRequiredState, $"cannot refresh materialized view \"{NameOf(view)}\" concurrently");
        await context.RunStepAsync(new Truncate(0, [new NamedTable(0, NameOf(view))], RestartsIdentity: false, IsCascade: false))
            .ConfigureAwait(false);
        await FillAsync(view, refresh.WithData, refresh).ConfigureAwait(false);
    }

    private static ObjectName NameOf(View view) => new(0, view.Schema, view.Name);

    /// <summary>Fills the view. Its query runs as the view's owner, and any settings that it changes are restored afterwards.</summary>
    private async ValueTask<long> FillAsync(View view, bool withData, RefreshView? refresh)
    {
        DdlContext next = await context.ReloadAsync().ConfigureAwait(false);
        long rewrittenAs = refresh is { IsConcurrent: false } ? next.Catalog.GetTable(view.Id).StorageId : view.RewrittenAs;
        if (refresh is { IsConcurrent: false } && next.Catalog.GetTable(view.Id) is var table
            && table.Indexes.Any(IndexReadiness.IsCleared))
        {
            next.Change.Replace(table, IndexReadiness.AfterRewrite(table));
        }

        next.Change.Put(view with { IsPopulated = withData, RewrittenAs = rewrittenAs });
        next.Change.Finish();
        if (!withData)
            return 0;
        SessionSettings settings = next.Evaluation.Server!.Session.Settings;
        (SessionSettings.State before, int deferredCount) = (settings.Current, next.Store.Deferred.Count);
        Action? endSnapshot = refresh is null ? null : next.Store.ReadRowsAt(next.Store.FirstAttemptAt);
        try
        {
            long count = await InsertRowsAsync(view, next).ConfigureAwait(false);
            return next.Store.Deferred.Count <= deferredCount ? count
                : throw AccessErrors.Denied("cannot fire deferred trigger within security-restricted operation");
        }
        finally
        {
            settings.Current = before;
            endSnapshot?.Invoke();
        }
    }

    private static async ValueTask<long> InsertRowsAsync(View view, DdlContext next)
    {
        CatalogImage catalog =
            await next.Store.ReadCatalogAsync(next.Schema.Session.Engine.Catalogs, onlyReads: false, next.Cancellation)
                .ConfigureAwait(false);

        // Only this catalog says that a new view's table is no ordinary one, whose rows a slot would send.
        EvaluationContext evaluation = (next.Evaluation with { Host = next.Evaluation.Server!.With(catalog) })
            .AsOwner(next.Catalog.Security.GetOwner(Oids.Of(view.Id)));
        PlanContext planning = new(catalog, evaluation, new ParameterTable([], names: null)) { RefreshedView = view.Id };
        StatementPlan plan = planning.BindInside(view,
            () => StatementPlan.Create(new Insert(0, new NamedTable(0, NameOf(view)), [], view.Query), planning));
        if (planning.UnpopulatedView is { } name)
            throw StatementPlan.NotPopulated(name);
        await next.Store.LockTablesAsync(plan, next.Cancellation).ConfigureAwait(false);
        StatementRun run = next.Schema.Session.CreateRun(next.Catalog, next.Store, evaluation, next.Cancellation)
            .ForRoutine(plan, [], evaluation);
        long count = 0;
        await foreach (List<SqlValue[]> rows in ResultRows.ReadAsync(plan, run).ConfigureAwait(false))
            count += rows.Count;
        return count;
    }

    /// <summary>
    /// Rewrites a statement on a materialized view as one on its table, and rejects the commands that only real tables allow.
    /// </summary>
    public Statement Translate(Statement statement)
    {
        if (statement is Alter { Kind: ObjectKind.MaterializedView } named)
        {
            context.Finder.Find(ObjectKind.MaterializedView, named.Name);
            statement = named with { Kind = ObjectKind.Table };
        }

        IEnumerable<ObjectName> tables = statement switch
        {
            Truncate truncate when !context.Evaluation.SkipsPrivilegeChecks => truncate.Tables.Select(static table => table.Name),
            Alter { Kind: ObjectKind.Table, Actions: not [RenameTo or RenameColumn or SetSchema] } alter when !alter.Actions.All(
                static action => action is SetOptions or SetColumnOption or SetColumnSetting or SetClusterIndex or SetReplicaIdentity
                    or SetIndexReady) => [alter.Name],
            _ => [],
        };
        return tables.FirstOrDefault(name =>
            context.CreatePlan().FindTable(name) is { } table && context.Catalog.FindMaterialized(table.Id) is not null) is { } view
            ? throw ObjectFinder.WrongKind(ObjectKind.Table, view)
            : statement;
    }
}
