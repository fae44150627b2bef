using System.Text;
using Microsoft.Extensions.Logging;
using ShardForge.Common;
using ShardForge.Sql.Catalog;
using ShardForge.Sql.Ddl.Objects;
using ShardForge.Sql.Rows.CatalogStore;
using ShardForge.Sql.Types;
using ShardForge.Sql.Types.TextSearch;
using ShardForge.Sql.Types.TextSearch.Analysis;
using ShardForge.Transactions;

namespace ShardForge.Sql.Session.Upkeep;

/// <summary>Warns once, when a node starts, of each text search language that the catalog uses and that this process lacks.</summary>
internal static partial class MissingLanguages
{
    public const string TaskName = "text search language check";

    public static Task ReportAsync(SqlEngine engine, ILogger logger)
    {
        TransactionContext context = engine.Client.Context;
        RecurringTask task = new(TaskName, () => engine.SchemaChanges.Round, LookAsync)
        {
            Clock = context.TimeProvider,
            IsDone = static () => true,
        };
        return context.Tasks.RepeatAsync(task, context.Stopping);

        async Task LookAsync()
        {
            await ThreadPoolYield.OffLoop();
            CatalogImage catalog = await OutdatedIndexes.ReadCatalogAsync(engine).ConfigureAwait(false);
            foreach (string name in catalog.Databases.All.Where(each => MayUseAny(catalog, each.Id))
                .SelectMany(each => FindUsed(engine.Catalogs.Visit(catalog, each.Id))).Distinct(StringComparer.Ordinal)
                .Where(static name => Language.Find(name) is null))
                LogMissing(logger, name);
        }
    }

    // The stored rows tell, so that a node with many databases does not decode them all when it starts.
    private static bool MayUseAny(CatalogImage cluster, DatabaseId database) => database.IsDefault
        || DatabaseTables.HasRows(cluster, database, TextSearchTables.Objects)
        || cluster.Contents.Rows.In(DatabaseTables.RangeOf(database), reverse: false)
            .Any(static row => MentionsTextSearch(Encoding.Latin1.GetString(row.Value!)));

    private static bool MentionsTextSearch(string text) =>
        text.Contains("to_ts", StringComparison.OrdinalIgnoreCase) || text.Contains("regconfig", StringComparison.OrdinalIgnoreCase);

    /// <summary>
    /// Returns the languages of the user's configurations and dictionaries, and of the built-in ones that stored SQL names.
    /// </summary>
    private static IEnumerable<string> FindUsed(CatalogImage catalog)
    {
        TextSearchCatalog objects = catalog.Defined.TextSearch;
        string texts = string.Join('\n', catalog.Contents.Tables.Values.SelectMany(TextSearchDefinitions.TextsOf)
            .Concat(catalog.Views.Select(static view => view.Text)).Concat(catalog.Defined.Routines.Values.Select(static each => each.Body))
            .Where(MentionsTextSearch));
        return objects.All.Where(each => !each.IsBuiltIn || texts.Contains($"'{each.Name}'", StringComparison.OrdinalIgnoreCase)
                || texts.Contains($"'pg_catalog.{each.Name}'", StringComparison.OrdinalIgnoreCase))
            .SelectMany(each => each is TextSearchConfiguration configuration ? configuration.Dictionaries.Select(objects.Find) : [each])
            .OfType<TextSearchDictionary>().SelectMany(static dictionary => dictionary.Languages);
    }

    [LoggerMessage(EventId = 10131, Level = LogLevel.Warning, Message = "The database uses text search in {Language}, which this node "
        + "lacks. Statements that need it fail on this node. Languages other than English come with the package ShardForge.FullText")]
    private static partial void LogMissing(ILogger logger, string language);
}
