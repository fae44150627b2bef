using ShardForge.Sql.Catalog;
using ShardForge.Sql.Catalog.Sessions;
using ShardForge.Sql.PgCatalog.Texts;
using ShardForge.Sql.Planner.Printing;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Types;
using ShardForge.Sql.Types.Overloads;
using static ShardForge.Sql.PgCatalog.Functions.ServerFunctions;
using static ShardForge.Sql.Types.Cell;

namespace ShardForge.Sql.PgCatalog.Relations;

/// <summary><c>pg_statistic_ext</c>, and the functions that describe extended statistics.</summary>
internal static class ExtendedStatisticsRelations
{
    private const uint ClassOid = 3_381;

    private sealed record Entry(RelationEntry Table, ExtendedStatistics Statistics)
    {
        public uint Oid => Oids.Of(Statistics.Id);

        public IEnumerable<ColumnEntry> Columns => Table.Columns.Where(column => Statistics.Columns.Contains(column.Id));
    }

    public static IReadOnlyDictionary<string, SystemRows> All { get; } = new Dictionary<string, SystemRows>(StringComparer.Ordinal)
    {
        ["pg_statistic_ext"] = new SystemRows<Entry>(Read)
        {
            IsCached = true,
            ["oid"] = static entry => Number(entry.Oid),
            ["stxrelid"] = static entry => Number(entry.Table.Oid),
            ["stxname"] = static entry => Text(entry.Statistics.Name),
            ["stxowner"] = static entry => Number(entry.Table.Role),
            ["stxstattarget"] = static entry => Number(entry.Statistics.Target),
            ["stxkeys"] = static entry => Vector(SqlTypes.Int2, entry.Columns.Select(static column => Number(column.Number))),
            ["stxkind"] = static entry => Cell.Array(SqlTypes.InternalChar, entry.Statistics.Kinds.Select(Letter)),
            ["stxexprs"] = static entry => Text(
                entry.Statistics.Expressions is [_, ..] list ? $"{DefinitionText.List}({string.Join(", ", list)})" : null),
        }.With("stxnamespace", static (entry, context) => Number(context.Server!.Objects.FindSchema(entry.Statistics.Schema)!.Oid)),
        ["pg_description"] = new SystemRows<Entry>(static server => Read(server).Where(static each => each.Statistics.Comment is not null))
        {
            IsCached = true,
            ["objoid"] = static entry => Number(entry.Oid),
            ["classoid"] = static _ => Number(ClassOid),
            ["description"] = static entry => Text(entry.Statistics.Comment),
        },
    };

    public static void AddTo(FunctionCatalog catalog)
    {
        Add(catalog, "pg_get_statisticsobjdef(oid) text", static (arguments, server, context) =>
            Text(Find(OidOf(arguments[0]), server) is { } entry ? Describe(entry, context) : null));
        Add(catalog, "pg_get_statisticsobjdef_columns(oid) text", static (arguments, server, context) =>
            Text(Find(OidOf(arguments[0]), server) is { } entry ? KeysOf(entry, context) : null));
    }

    public static string? FindComment(uint oid, ServerView server) => Find(oid, server)?.Statistics.Comment;

    private static IEnumerable<Entry> Read(ServerView server) =>
        server.Catalog.GetStatistics().Select(each => new Entry(server.Objects.GetRelation(each.Table.Id), each.Statistics));

    private static Entry? Find(uint oid, ServerView server) => Read(server).FirstOrDefault(entry => entry.Oid == oid);

    private static string KeysOf(Entry entry, EvaluationContext context) => string.Join(", ", entry.Columns
        .Select(static column => Identifiers.Quote(column.Name))
        .Concat(entry.Statistics.Expressions.Select(text =>
            StoredExpression.WriteIndexKey(entry.Table.Table!, text, isPretty: true, context))));

    private static string Describe(Entry entry, EvaluationContext context)
    {
        string[] kinds = [.. entry.Statistics.Kinds.Where(static kind => kind != 'e')
            .Select(static kind => kind switch { 'd' => "ndistinct", 'f' => "dependencies", _ => "mcv" })];
        return $"CREATE STATISTICS {Identifiers.Quote(entry.Statistics.Schema)}.{Identifiers.Quote(entry.Statistics.Name)}"
            + (kinds.Length is 1 or 2 ? $" ({string.Join(", ", kinds)})" : "")
            + $" ON {KeysOf(entry, context)} FROM {SqlTypes.RegClass.Format.Format(Number(entry.Table.Oid), context)}";
    }
}
