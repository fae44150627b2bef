using System.Collections.Frozen;
using ShardForge.Sql.Syntax;

namespace ShardForge.Sql.Types.TextSearch.Analysis;

/// <summary>The stemmer and the stop words of a language. <paramref name="stem"/> gets a word in lower case, on any thread.</summary>
internal sealed class Language(Action<WordBuffer> stem, IEnumerable<string> stopWords)
{
    public const string English = "english";

    private const string Package = "ShardForge.FullText";

    private const string EnglishStopWords = """
        a about above after again against all am an and any are as at be because been before being below between both but by can did do
        does doing don down during each few for from further had has have having he her here hers herself him himself his how i if in into
        is it its itself just me more most my myself no nor not now of off on once only or other our ours ourselves out over own s same she
        should so some such t than that the their theirs them themselves then there these they this those through to too under until up very
        was we were what when where which while who whom why will with you your yours yourself yourselves
        """;

    private static readonly Language s_english =
        new(EnglishStemmer.Stem, EnglishStopWords.Split((char[]?)null, StringSplitOptions.RemoveEmptyEntries));

    // A reference to the package is enough to use it. The name is a constant, so that trimming keeps the type.
    private static readonly Lazy<ILanguagePackage?> s_package = new(static () =>
        Type.GetType("ShardForge.FullText.LuceneLanguages, ShardForge.FullText") is { } type
            ? Activator.CreateInstance(type) as ILanguagePackage : null);

    private readonly FrozenSet<string>.AlternateLookup<ReadOnlySpan<char>> _stopWords =
        stopWords.ToFrozenSet(StringComparer.Ordinal).GetAlternateLookup<ReadOnlySpan<char>>();

    /// <summary>The languages for which PostgreSQL 16 has a configuration and a dictionary.</summary>
    public static IReadOnlyList<string> Names { get; } =
    [
        "arabic", "armenian", "basque", "catalan", "danish", "dutch", English, "finnish", "french", "german", "greek", "hindi", "hungarian",
        "indonesian", "irish", "italian", "lithuanian", "nepali", "norwegian", "portuguese", "romanian", "russian", "serbian", "spanish",
        "swedish", "tamil", "turkish", "yiddish",
    ];

    public static bool HasStopWords(string name) => name is "danish" or "dutch" or English or "finnish" or "french" or "german"
        or "hungarian" or "italian" or "nepali" or "norwegian" or "portuguese" or "russian" or "spanish" or "swedish" or "turkish";

    /// <summary>Returns a language, or null if this process lacks it.</summary>
    public static Language? Find(string name) => name == English ? s_english : s_package.Value?.Find(name);

    /// <exception cref="SqlException">0A000: this process lacks the language.</exception>
    public static Language Get(string name) => Find(name)
        ?? throw new SqlException(SqlState.FeatureNotSupported, $"text search in {name} is not supported on this node")
        {
            Hint = s_package.Value is null ? $"Languages other than English come with the package {Package}. Add it to every node."
                : $"The package {Package} has no stemmer for it. Use the configuration \"simple\".",
        };

    public void Stem(WordBuffer word) => stem(word);

    public bool IsStopWord(ReadOnlySpan<char> word) => _stopWords.Contains(word);
}

/// <summary>What the package ShardForge.FullText implements.</summary>
internal interface ILanguagePackage
{
    Language? Find(string name);
}
