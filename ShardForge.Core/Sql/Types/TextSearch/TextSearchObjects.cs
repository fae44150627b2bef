using System.Collections.Immutable;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Types.TextSearch.Analysis;

namespace ShardForge.Sql.Types.TextSearch;

/// <summary>A text search configuration or dictionary. The built-in ones are in <c>pg_catalog</c>, and are not stored.</summary>
internal abstract record TextSearchObject(long Id, string Schema, string Name) : SchemaObject(Id, Schema, Name)
{
    public bool IsBuiltIn => Id < Oids.FirstUserId;
}

internal sealed record TextSearchConfiguration(long Id, string Schema, string Name) : TextSearchObject(Id, Schema, Name)
{
    /// <summary>The OIDs of the dictionaries that each type of token is passed through. Other tokens are ignored.</summary>
    public ImmutableSortedDictionary<TokenType, uint[]> Mappings { get; init; } = ImmutableSortedDictionary<TokenType, uint[]>.Empty;

    public IEnumerable<uint> Dictionaries => Mappings.Values.SelectMany(static each => each).Distinct();
}

internal sealed record TextSearchDictionary(long Id, string Schema, string Name, string Template) : TextSearchObject(Id, Schema, Name)
{
    public const string Simple = "simple";
    public const string Snowball = "snowball";

    /// <summary>The name of an extension, of its template and of its dictionary.</summary>
    public const string Unaccent = "unaccent";

    public IReadOnlyList<(string Name, string Value)> Options { get; init; } = [];

    /// <summary>The extension that the dictionary is a member of, or null.</summary>
    public string? Extension { get; init; }

    /// <summary>The languages whose stemmer or stop words the dictionary needs.</summary>
    public IEnumerable<string> Languages =>
        Options.Where(static each => each.Name is "language" or "stopwords").Select(static each => each.Value.ToLowerInvariant());

    /// <exception cref="SqlException">The options do not fit the template.</exception>
    public Lexizer CreateLexizer()
    {
        string[] known = Template switch { Simple => ["stopwords", "accept"], Snowball => ["stopwords", "language"], _ => ["rules"] };
        Dictionary<string, string> options = new(StringComparer.Ordinal);
        foreach ((string name, string value) in Options)
        {
            if (!known.Contains(name, StringComparer.Ordinal))
                throw Invalid($"unrecognized {Template} dictionary parameter: \"{name}\"");
            if (!options.TryAdd(name, value))
                throw Invalid($"multiple {name} parameters");
        }

        if (Template == Unaccent)
        {
            return Require("rules") == Unaccent ? AccentRemover.Instance
                : throw SqlException.NotSupported($"The rules file \"{options["rules"]}\"");
        }

        string? stopWords = options.GetValueOrDefault("stopwords"), language = Template == Snowball ? Require("language") : null;
        if (stopWords is not null && !Language.HasStopWords(stopWords))
            throw SqlException.NotSupported($"The stop-word file \"{stopWords}\"");
        if (language is not null && !Language.Names.Contains(language.ToLowerInvariant(), StringComparer.Ordinal))
            throw new SqlException(SqlState.UndefinedObject, $"no Snowball stemmer available for language \"{language}\"");
        return new WordLexizer(stopWords, language?.ToLowerInvariant(), options.GetValueOrDefault("accept", "on").ToUpperInvariant() switch
        {
            "TRUE" or "ON" or "1" => true,
            "FALSE" or "OFF" or "0" => false,
            _ => throw new SqlException(SqlState.SyntaxError, "accept requires a Boolean value"),
        });

        string Require(string name) => options.GetValueOrDefault(name) ?? throw Invalid($"missing {name} parameter");

        static SqlException Invalid(string message) => new(SqlState.InvalidParameterValue, message);
    }
}
