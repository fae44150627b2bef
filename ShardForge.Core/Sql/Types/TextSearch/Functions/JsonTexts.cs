using System.Text;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Types.Json;

namespace ShardForge.Sql.Types.TextSearch.Functions;

/// <summary>The kinds of tokens of a JSON text, as the filter of <c>json_to_tsvector</c> names them.</summary>
[Flags]
internal enum JsonTokens
{
    None = 0,
    Key = 1,
    String = 2,
    Numeric = 4,
    Boolean = 8,
    All = Key | String | Numeric | Boolean,
}

/// <summary>Finds the texts in a <c>json</c> or <c>jsonb</c> value, in the order in which the value is written.</summary>
internal static class JsonTexts
{
    public static IEnumerable<string> Find(SqlValue json, JsonTokens kinds) =>
        Split(json).Where(token => (token.Kind & kinds) != JsonTokens.None).Select(static token => token.Text);

    /// <summary>Returns a value of the same type, in which each string value has been replaced.</summary>
    public static SqlValue Replace(SqlValue json, Func<string, string> replace)
    {
        StringBuilder result = new();
        foreach ((JsonTokens kind, string text) in Split(json))
        {
            if (kind is JsonTokens.Key or JsonTokens.String)
                JsonString.WriteQuoted(result, kind == JsonTokens.Key ? text : replace(text));
            else
                result.Append(text);
            Texts.CheckGrowth(result);
        }

        return json.Reference is string ? SqlValue.From(result.ToString()) : SqlValue.From(JsonParser.Parse(result.ToString()));
    }

    public static JsonTokens ParseFilter(JsonValue filter) => (filter is JsonArray list ? list.Items : [filter])
        .Aggregate(JsonTokens.None, static (all, each) => all | (each as JsonString)?.Value.ToUpperInvariant() switch
        {
            "KEY" => JsonTokens.Key,
            "STRING" => JsonTokens.String,
            "NUMERIC" => JsonTokens.Numeric,
            "BOOLEAN" => JsonTokens.Boolean,
            "ALL" => JsonTokens.All,
            _ => throw new SqlException(SqlState.InvalidParameterValue, $"wrong flag in flag array: {each}")
            {
                Hint = "Possible values are: \"string\", \"numeric\", \"boolean\", \"key\", and \"all\".",
            },
        });

    // The value is known to be valid.
    private static IEnumerable<(JsonTokens Kind, string Text)> Split(SqlValue value)
    {
        string json = value.Reference as string ?? value.Json.ToString();
        for (int at = 0, end; at < json.Length; at = end)
        {
            Interrupts.Spend(16);
            for (end = at + 1; json[at] == '"' && json[end] != '"'; end++)
                end += json[end] == '\\' ? 1 : 0;
            if (json[at] == '"')
            {
                string text = ((JsonString)JsonParser.Parse(json[at..++end])).Value;
                yield return (json.AsSpan(end).TrimStart() is [':', ..] ? JsonTokens.Key : JsonTokens.String, text);
            }
            else if (!Texts.IsSpace(json[at]))
            {
                while (IsInScalar(json[at]) && end < json.Length && IsInScalar(json[end]))
                    end++;
                yield return (json[at] is 't' or 'f' ? JsonTokens.Boolean
                    : json[at] == '-' || char.IsAsciiDigit(json[at]) ? JsonTokens.Numeric : JsonTokens.None, json[at..end]);
            }
        }

        static bool IsInScalar(char next) => char.IsAsciiLetterOrDigit(next) || next is '-' or '+' or '.';
    }
}
