using ShardForge.Sql.Types.Overloads;
using ShardForge.Sql.Types.TextSearch;
using ShardForge.Sql.Types.TextSearch.Analysis;

namespace ShardForge.Sql.Types.Contrib;

/// <summary>The extension unaccent. Besides its functions, it installs a text search template and a dictionary of the same name.</summary>
internal static class Unaccent
{
    public static BuiltInExtension Extension { get; } =
        new(TextSearchDictionary.Unaccent, "1.1", "text search dictionary that removes accents", AddTo);

    public static TextSearchDictionary CreateDictionary(long id, string schema) =>
        new(id, schema, Extension.Name, Extension.Name) { Options = [("rules", Extension.Name)], Extension = Extension.Name };

    private static void AddTo(FunctionCatalog table)
    {
        table.Add("unaccent(regdictionary, text) text",
            static (arguments, context) =>
                Apply(context.TextSearch.GetLexizer((uint)arguments[0].Integer), arguments[1]), Volatility.Stable);
        table.Add("unaccent(text) text", static (arguments, _) => Apply(AccentRemover.Instance, arguments[0]), Volatility.Stable);
    }

    private static SqlValue Apply(Lexizer dictionary, SqlValue text)
    {
        WordBuffer result = new();
        return dictionary.Lexize(text.Text, result) is Verdict.Filtered or Verdict.Lexeme ? SqlValue.From(result.ToString()) : text;
    }
}
