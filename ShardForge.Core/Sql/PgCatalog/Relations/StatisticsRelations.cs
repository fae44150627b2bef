using ShardForge.Sql.Binder;
using ShardForge.Sql.Catalog;
using ShardForge.Sql.Catalog.Security;
using ShardForge.Sql.Catalog.Sessions;
using ShardForge.Sql.Executor;
using ShardForge.Sql.Planner.Costs;
using ShardForge.Sql.Planner.Statistics;
using ShardForge.Sql.Rows.Transactions;
using ShardForge.Sql.Types;

namespace ShardForge.Sql.PgCatalog.Relations;

/// <summary>Exposes the statistics that ANALYZE has stored, in <c>pg_stats</c> and <c>pg_class</c>.</summary>
internal static class StatisticsRelations
{
    private const int PageBytes = 8_192;

    private sealed record Entry(Table Table, Column Column, ColumnStatistics Statistics);

    public static IReadOnlyDictionary<string, SystemRows> All { get; } = new Dictionary<string, SystemRows>
    {
        ["pg_stats"] = new SystemRows<Entry>(Read)
        {
            Load = static (server, run) => LoadAsync(server, run, server.Catalog.Tables),
            ["schemaname"] = static entry => Cell.Text(entry.Table.Schema),
            ["tablename"] = static entry => Cell.Text(entry.Table.Name),
            ["attname"] = static entry => Cell.Text(entry.Column.Name),
            ["inherited"] = static _ => Cell.Flag(false),
            ["null_frac"] = static entry => Real(entry.Statistics.NullFraction),
            ["avg_width"] = static entry => Cell.Number(entry.Statistics.Width),
            ["n_distinct"] = static entry => Real(entry.Statistics.Distinct),
            ["most_common_vals"] = static entry => Values(entry, entry.Statistics.CommonValues),
            ["most_common_freqs"] = static entry => entry.Statistics.CommonFractions is [_, ..] fractions
                ? Cell.Array(SqlTypes.Float4, fractions.Select(Real)) : SqlValue.Null,
            ["histogram_bounds"] = static entry => Values(entry, entry.Statistics.Bounds),
        },
    };

    public static async ValueTask LoadAsync(ServerView server, StatementRun run, IEnumerable<Table> tables)
    {
        Dictionary<long, TableStatistics?> found = server.Loaded.Statistics ??= [];
        foreach (Table table in tables.Where(table => !found.ContainsKey(table.Id)))
        {
            // A serializable transaction must not fail because the table is analyzed in the background.
            bool isOwn = (run.Store as StoreView)?.Owner.Transaction.Writes.TryGet(StoredStatistics.KeyOf(table), out _) == true;
            TableSampler.Scanner scan = isOwn ? run.Store.ScanAsync : Estimates.ScanWithoutValidation(run.Store, server);
            found[table.Id] = await StoredStatistics.ReadAsync(table, scan, run.Cancellation).ConfigureAwait(false);
        }
    }

    public static SqlValue CountRows(RelationEntry relation, EvaluationContext context) =>
        Real(Find(relation, context.Server!)?.Rows ?? relation.Kind switch { 'i' => 0, 'S' => 1, _ => -1 });

    public static SqlValue CountPages(RelationEntry relation, EvaluationContext context) =>
        Cell.Number(relation.Kind == 'i' ? 0 : ((Find(relation, context.Server!)?.Bytes ?? 0) + PageBytes - 1) / PageBytes);

    private static TableStatistics? Find(RelationEntry relation, ServerView server) =>
        relation.Table is { } table ? server.Loaded.Statistics?.GetValueOrDefault(table.Id) : null;

    /// <summary>Statistics contain column values, so they are shown only to roles that may read the column.</summary>
    private static IEnumerable<Entry> Read(ServerView server) =>
        from relation in server.Objects.Relations
        where relation is { Kind: 'r' or 'm', Table: not null }
            && !Authorization.HasRowSecurity(server.Catalog, relation.Table.Id, server.User)
        from column in relation.Table!.Columns
        let statistics = Find(relation, server)?.Find(column)
        where statistics is not null && server.Catalog.Security.May(server.User, NamedObject.Of(relation), Privileges.Select, column.Id)
        select new Entry(relation.Table!, column, statistics);

    private static SqlValue Real(double value) => SqlValue.From((double)(float)value);

    private static SqlValue Values(Entry entry, SqlValue[] values) => values.Length == 0 ? SqlValue.Null
        : Cell.Text(SqlTypes.Text.Array.Format.Format(StoredStatistics.ToTexts(entry.Column.Type, values), EvaluationContext.Default));
}
