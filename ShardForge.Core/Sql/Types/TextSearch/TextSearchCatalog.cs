using System.Collections.Concurrent;
using System.Collections.Immutable;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Types.TextSearch.Analysis;

namespace ShardForge.Sql.Types.TextSearch;

/// <summary>The text search configurations and dictionaries of one catalog version, with the built-in ones. Immutable.</summary>
internal sealed class TextSearchCatalog
{
    public const string DefaultConfiguration = "pg_catalog.english";
    public const uint ParserOid = 3_722;

    private const string PgCatalog = "pg_catalog";

    // Columns of type regconfig store these OIDs, so a new language must be added after the others.
    private const uint SimpleConfigurationOid = 3_748, SimpleDictionaryOid = 3_765, FirstLanguageOid = 12_348;

    private static readonly TextSearchObject[] s_builtIn = [.. CreateBuiltIn()];

    private static readonly Dictionary<string, TextSearchConfiguration> s_byQualifiedName =
        s_builtIn.OfType<TextSearchConfiguration>().ToDictionary(static each => $"{PgCatalog}.{each.Name}", StringComparer.Ordinal);

    private readonly Dictionary<uint, TextSearchObject> _byOid;
    private readonly Dictionary<(Type Kind, string Schema, string Name), TextSearchObject> _byName = [];
    private readonly ConcurrentDictionary<uint, Lexizer[][]> _chains = new();
    private readonly ConcurrentDictionary<uint, Lexizer> _lexizers = new();

    public TextSearchCatalog(IEnumerable<TextSearchObject> defined)
    {
        Defined = [.. defined.OrderBy(static each => each.Id)];
        _byOid = All.ToDictionary(static each => each.Oid);
        foreach (TextSearchObject each in All)
            _byName[(each.GetType(), each.Schema, each.Name)] = each;
    }

    public static TextSearchCatalog BuiltIn { get; } = new([]);

    /// <summary>The objects that are not built in.</summary>
    public IReadOnlyList<TextSearchObject> Defined { get; }

    public IEnumerable<TextSearchObject> All => s_builtIn.Concat(Defined);

    public static string WordFor<T>() => typeof(T) == typeof(TextSearchDictionary) ? "text search dictionary" : "text search configuration";

    public TextSearchObject? Find(uint oid) => _byOid.GetValueOrDefault(oid);

    /// <summary>Finds a configuration or a dictionary in a schema, or in the search path if the schema is null.</summary>
    public T? Find<T>(string? schema, string name, EvaluationContext context)
        where T : TextSearchObject
    {
        IEnumerable<string> schemas = schema is not null ? [context.ResolveSchema(schema)]
            : context.SearchPath.Where(each => each != context.TemporarySchema);
        return (schema is not null || schemas.Contains(PgCatalog, StringComparer.Ordinal) ? schemas : schemas.Prepend(PgCatalog))
            .Select(each => _byName.GetValueOrDefault((typeof(T), each, name))).OfType<T>().FirstOrDefault();
    }

    /// <summary>Resolves a name as it is written in a string, such as <c>public."My Config"</c>.</summary>
    public T Get<T>(string text, EvaluationContext context)
        where T : TextSearchObject
    {
        (string? schema, string name) = Identifiers.Split(text) switch
        {
            [var only] => (null, only),
            [var first, var second] => (first, second),
            [var database, var first, var second] when database == context.DatabaseName => ((string?)first, second),
            _ => throw new SqlException(SqlState.InvalidName, "invalid name syntax"),
        };
        return Find<T>(schema, name, context) ?? throw (schema is not (null or PgCatalog) && context.Host?.HasSchema(schema) == false
            ? new SqlException(SqlState.UndefinedSchema, $"schema \"{schema}\" does not exist")
            : schema is null or PgCatalog && name is "estonian" or "estonian_stem"      // PostgreSQL 18 has added it
                ? SqlException.NotSupported("Text search in estonian")
            : new SqlException(SqlState.UndefinedObject, $"{WordFor<T>()} \"{text}\" does not exist"));
    }

    public T Get<T>(uint oid)
        where T : TextSearchObject =>
        Find(oid) as T ?? throw new SqlException(SqlState.UndefinedObject, $"{WordFor<T>()} with OID {oid} does not exist");

    /// <summary>Returns the configuration that <c>default_text_search_config</c> names.</summary>
    public TextSearchConfiguration GetDefault(EvaluationContext context) =>
        s_byQualifiedName.GetValueOrDefault(context.TextSearchConfiguration)
            ?? Get<TextSearchConfiguration>(context.TextSearchConfiguration, context);

    /// <summary>Qualifies the name of a built-in configuration. Any other name is resolved when it is used.</summary>
    public static string NormalizeDefault(string name) => Identifiers.Split(name) switch
    {
        [var only] when s_byQualifiedName.ContainsKey($"{PgCatalog}.{only}") => $"{PgCatalog}.{only}",
        [_] or [_, _] => name,
        _ => throw new SqlException(SqlState.InvalidParameterValue,
            $"invalid value for parameter \"default_text_search_config\": \"{name}\""),
    };

    /// <summary>Whether the unqualified name of an object resolves to it.</summary>
    public bool IsVisible(TextSearchObject item, EvaluationContext context) => item.Oid == (item is TextSearchDictionary
        ? Find<TextSearchDictionary>(null, item.Name, context)?.Oid : Find<TextSearchConfiguration>(null, item.Name, context)?.Oid);

    public string NameOf(TextSearchObject item, EvaluationContext context) =>
        (IsVisible(item, context) ? "" : Identifiers.Quote(item.Schema) + ".") + Identifiers.Quote(item.Name);

    public Lexizer GetLexizer(uint dictionary) =>
        _lexizers.GetOrAdd(dictionary, static (oid, catalog) => catalog.Get<TextSearchDictionary>(oid).CreateLexizer(), this);

    /// <summary>Returns the dictionaries of a configuration for each <see cref="TokenType"/>.</summary>
    public Lexizer[][] GetChains(uint configuration) => _chains.GetOrAdd(configuration, static (oid, catalog) =>
        [.. TokenTypes.All.Prepend(TokenType.None).Select(type =>
            Array.ConvertAll(catalog.Get<TextSearchConfiguration>(oid).Mappings.GetValueOrDefault(type, []), catalog.GetLexizer))], this);

    private static IEnumerable<TextSearchObject> CreateBuiltIn()
    {
        yield return new TextSearchDictionary(Oids.IdOf(SimpleDictionaryOid), PgCatalog, "simple", TextSearchDictionary.Simple);
        yield return CreateConfiguration(SimpleConfigurationOid, "simple", SimpleDictionaryOid, SimpleDictionaryOid);
        uint english = FirstLanguageOid + (2 * (uint)Language.Names.TakeWhile(static name => name != Language.English).Count());
        foreach ((int index, string name) in Language.Names.Index())
        {
            uint oid = FirstLanguageOid + (2 * (uint)index);
            yield return new TextSearchDictionary(Oids.IdOf(oid), PgCatalog, $"{name}_stem", TextSearchDictionary.Snowball)
            {
                Options = Language.HasStopWords(name) ? [("language", name), ("stopwords", name)] : [("language", name)],
            };
            yield return CreateConfiguration(oid + 1, name, forAscii: name is "russian" or "hindi" ? english : oid, forOthers: oid);
        }
    }

    private static TextSearchConfiguration CreateConfiguration(uint oid, string name, uint forAscii, uint forOthers) =>
        new(Oids.IdOf(oid), PgCatalog, name)
        {
            Mappings = TokenTypes.All.Except([TokenType.Blank, TokenType.Tag, TokenType.Protocol, TokenType.Entity])
                .ToImmutableSortedDictionary(static type => type, type => (uint[])[type switch
                {
                    TokenType.AsciiWord or TokenType.AsciiCompound or TokenType.AsciiPart => forAscii,
                    TokenType.Word or TokenType.Compound or TokenType.Part => forOthers,
                    _ => SimpleDictionaryOid,
                }]),
        };
}
