using ShardForge.Sql.Binder;
using ShardForge.Sql.Catalog;
using ShardForge.Sql.Catalog.Security;
using ShardForge.Sql.Catalog.Sessions;
using ShardForge.Sql.Executor;
using ShardForge.Sql.PgCatalog.Texts;
using ShardForge.Sql.Types;
using static ShardForge.Sql.Types.Cell;

namespace ShardForge.Sql.PgCatalog.Relations;

/// <summary>The <c>pg_catalog</c> views that list objects by name instead of oid, such as <c>pg_tables</c>.</summary>
internal static class DefinitionViews
{
    public static IReadOnlyDictionary<string, SystemRows> All { get; } = new Dictionary<string, SystemRows>
    {
        ["pg_tables"] = new SystemRows<RelationEntry>(
            static server => server.Objects.Relations.Where(static relation => relation.Kind == 'r'))
        {
            IsCached = true,
            ["schemaname"] = static table => Text(table.Schema.Name),
            ["tablename"] = static table => Text(table.Name),
            ["hasindexes"] = static table => Flag(table.Indexes.Count > 0),
        }.With("hastriggers", RowRuleRelations.HasTriggers).With("rowsecurity", RowRuleRelations.HasRowSecurity)
            .With("hasrules", RewriteRelations.HasRules)
            .With("tableowner", static (table, context) => OwnerOf(table, context)),
        ["pg_indexes"] = new SystemRows<RelationEntry>(
            static server => server.Objects.Relations.Where(static relation => relation.Index is not null))
        {
            IsCached = true,
            ["schemaname"] = static index => Text(index.Schema.Name),
            ["tablename"] = static index => Text(index.Owner!.Name),
            ["indexname"] = static index => Text(index.Name),
        }.With("indexdef", static (index, context) => Text(IndexText.Of(index, hidesSchema: false, isPretty: false, context))),
        ["pg_sequences"] = new SystemRows<RelationEntry>(static server => server.Objects.Sequences)
        {
            IsCached = true,
            Load = LoadLastValuesAsync,
            ["schemaname"] = static entry => Text(entry.Schema.Name),
            ["sequencename"] = static entry => Text(entry.Name),
            ["data_type"] = static entry => Number(entry.Sequence!.Type.Oid),
            ["start_value"] = static entry => Number(entry.Sequence!.Start),
            ["min_value"] = static entry => Number(entry.Sequence!.Min),
            ["max_value"] = static entry => Number(entry.Sequence!.Max),
            ["increment_by"] = static entry => Number(entry.Sequence!.Increment),
            ["cycle"] = static entry => Flag(entry.Sequence!.IsCycle),
            ["cache_size"] = static entry => Number(entry.Sequence!.Cache),
        }.With("sequenceowner", static (entry, context) => OwnerOf(entry, context)).With("last_value", static (entry, context) =>
            context.Server!.Loaded.LastValues!.TryGetValue(entry.Sequence!.Id, out long last) ? Number(last) : SqlValue.Null),
        ["pg_views"] = new SystemRows<RelationEntry>(
            static server => server.Objects.Relations.Where(static relation => relation.Kind == 'v'))
        {
            IsCached = true,
            ["schemaname"] = static view => Text(view.Schema.Name),
            ["viewname"] = static view => Text(view.Name),
        }.With("definition", ViewText.CellOf).With("viewowner", static (view, context) => OwnerOf(view, context)),
        ["pg_matviews"] =
            new SystemRows<RelationEntry>(static server => server.Objects.Relations.Where(static relation => relation.Kind == 'm'))
            {
                IsCached = true,
                ["schemaname"] = static view => Text(view.Schema.Name),
                ["matviewname"] = static view => Text(view.Name),
                ["hasindexes"] = static view => Flag(view.Table!.Indexes.Any(static index => !index.IsHidden)),
                ["ispopulated"] = static view => Flag(view.View!.IsPopulated),
            }.With("definition", ViewText.CellOf).With("matviewowner", OwnerOf),
    };

    private static SqlValue OwnerOf(RelationEntry relation, EvaluationContext context) =>
        Text(context.Server!.Catalog.Security.Find(relation.Role)?.Name);

    private static async ValueTask LoadLastValuesAsync(ServerView server, StatementRun run)
    {
        if (server.Loaded.LastValues is not null)
            return;
        Dictionary<long, long> found = [];
        foreach (RelationEntry entry in server.Objects.Sequences)
        {
            if (Authorization.May(run.Context, NamedObject.Of(entry), Privileges.Usage | Privileges.Select)
                && await server.OwnSession.Sequences.ReadAsync(entry.Sequence!, run.Cancellation).ConfigureAwait(false)
                    is { IsCalled: true } state)
                found[entry.Sequence!.Id] = state.Last;
        }

        server.Loaded.LastValues = found;
    }
}
