using ShardForge.Sql.Catalog;
using ShardForge.Sql.Catalog.Sessions;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Types;
using ShardForge.Sql.Types.Overloads;
using ShardForge.Sql.Types.TextSearch;
using ShardForge.Sql.Types.TextSearch.Analysis;
using static ShardForge.Sql.Types.Cell;

namespace ShardForge.Sql.PgCatalog.Relations;

/// <summary>The <c>pg_ts_</c> relations.</summary>
internal static class TextSearchRelations
{
    private const uint DictionaryClass = 3_600, ConfigurationClass = 3_602, TemplateClass = 3_764, ExtensionClass = 3_079;
    private const uint UnaccentOid = 15_039;

    private sealed record Template(uint Oid, string Name, string Schema, uint Initializer);

    private sealed record Mapping(uint Configuration, TokenType Type, int Number, uint Dictionary);

    public static IReadOnlyDictionary<string, SystemRows> All { get; } = new Dictionary<string, SystemRows>
    {
        ["pg_ts_config"] = CreateRows<TextSearchConfiguration>("cfg")
            .With("cfgparser", static (_, _) => Number(TextSearchCatalog.ParserOid)),
        ["pg_ts_dict"] = CreateRows<TextSearchDictionary>("dict")
            .With("dicttemplate",
                static (each, context) => Number(TemplatesOf(context.Server!).First(own => own.Name == each.Template).Oid))
            .With("dictinitoption", static (each, _) => Text(each.Options.Count == 0 ? null : string.Join(", ",
                each.Options.Select(static option => $"{Identifiers.Quote(option.Name)} = '{option.Value}'")))),
        ["pg_ts_config_map"] = new SystemRows<Mapping>(static server =>
            from configuration in server.Catalog.Defined.TextSearch.All.OfType<TextSearchConfiguration>()
            from mapping in configuration.Mappings
            from each in mapping.Value.Index()
            select new Mapping(configuration.Oid, mapping.Key, each.Index + 1, each.Item))
        {
            IsCached = true,
            ["mapcfg"] = static mapping => Number(mapping.Configuration),
            ["maptokentype"] = static mapping => Number((int)mapping.Type),
            ["mapseqno"] = static mapping => Number(mapping.Number),
            ["mapdict"] = static mapping => Number(mapping.Dictionary),
        },
        ["pg_ts_parser"] = new SystemRows<string>(static _ => ["default"])
        {
            ["oid"] = static _ => Number(TextSearchCatalog.ParserOid),
            ["prsname"] = Text,
            ["prsstart"] = static _ => Number(3_717),
            ["prstoken"] = static _ => Number(3_718),
            ["prsend"] = static _ => Number(3_719),
            ["prsheadline"] = static _ => Number(3_720),
            ["prslextype"] = static _ => Number(3_721),
        }.With("prsnamespace", static (_, context) => OidOf(SystemRelation.PgCatalog, context)),
        ["pg_ts_template"] = new SystemRows<Template>(TemplatesOf)
        {
            ["oid"] = static template => Number(template.Oid),
            ["tmplname"] = static template => Text(template.Name),
            ["tmplinit"] = static template => Number(template.Initializer),
            ["tmpllexize"] = static template => Number(template.Initializer == 0 ? 0 : template.Initializer + 1),
        }.With("tmplnamespace", static (template, context) => OidOf(template.Schema, context)),
        ["pg_depend"] = new SystemRows<Extension>(UnaccentIn)
        {
            IsCached = true,
            ["classid"] = static _ => Number(TemplateClass),
            ["objid"] = static _ => Number(UnaccentOid),
            ["refclassid"] = static _ => Number(ExtensionClass),
            ["refobjid"] = static extension => Number(extension.Oid),
            ["deptype"] = static _ => Letter('e'),
        },
    };

    public static uint ClassOf(TextSearchObject item) => item is TextSearchDictionary ? DictionaryClass : ConfigurationClass;

    public static void AddTo(FunctionCatalog catalog)
    {
        foreach (string kind in (string[])["config", "dict"])
        {
            catalog.Add($"pg_ts_{kind}_is_visible(oid) bool", static (arguments, context) =>
                context.TextSearch.Find((uint)arguments[0].Integer) is { } item
                    ? Flag(context.TextSearch.IsVisible(item, context)) : SqlValue.Null,
                Volatility.Stable);
        }
    }

    private static SystemRows<T> CreateRows<T>(string prefix)
        where T : TextSearchObject => new SystemRows<T>(static server => server.Catalog.Defined.TextSearch.All.OfType<T>())
        {
            ["oid"] = static item => Number(item.Oid),
            [$"{prefix}name"] = static item => Text(item.Name),
        }.With($"{prefix}namespace", static (item, context) => OidOf(item.Schema, context))
            .With($"{prefix}owner", static (item, context) => Number(context.Server!.Catalog.Security.OwnerOf(item.Oid)));

    private static SqlValue OidOf(string schema, EvaluationContext context) => Number(context.Server!.Objects.FindSchema(schema)!.Oid);

    private static IEnumerable<Extension> UnaccentIn(ServerView server) =>
        server.Catalog.Defined.Extensions.Where(static each => each.Name == TextSearchDictionary.Unaccent);

    private static IEnumerable<Template> TemplatesOf(ServerView server) =>
    [
        new(3_727, TextSearchDictionary.Simple, SystemRelation.PgCatalog, 3_725),
        new(12_347, TextSearchDictionary.Snowball, SystemRelation.PgCatalog, 12_345),
        .. UnaccentIn(server).Select(static extension => new Template(UnaccentOid, extension.Name, extension.Schema, 0)),
    ];
}
