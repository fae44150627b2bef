using System.Text;
using System.Text.Encodings.Web;
using System.Text.Json;
using System.Text.Json.Nodes;

namespace ShardForge.Sql.Session;

/// <summary>Writes the document of EXPLAIN in PostgreSQL's structured formats.</summary>
internal static class ExplainFormats
{
    // The documents are not embedded in HTML, so a sort key such as (a + b) can stay readable.
    private static readonly JsonSerializerOptions s_json =
        new() { WriteIndented = true, MaxDepth = 1_000, Encoder = JavaScriptEncoder.UnsafeRelaxedJsonEscaping };

    public static string ToJson(JsonObject query) => new JsonArray(query).ToJsonString(s_json);

    public static string ToYaml(JsonObject query)
    {
        StringBuilder text = new();
        AppendYaml(text, new JsonArray(query), indent: "", isInline: true);
        return text.ToString();
    }

    public static string ToXml(JsonObject query)
    {
        StringBuilder text = new("<explain xmlns=\"http://www.postgresql.org/2009/explain\">\n");
        AppendXml(text, "Query", query, indent: "  ");
        return text.Append("</explain>").ToString();
    }

    // A scalar of JSON is one of YAML too. The first member of a list's item follows the dash, which is what inline means.
    private static void AppendYaml(StringBuilder text, JsonNode value, string indent, bool isInline)
    {
        if (value is JsonValue or JsonArray { Count: 0 })
        {
            text.Append(value.ToJsonString(s_json));
            return;
        }

        foreach ((string? key, JsonNode? part) in PartsOf(value))
        {
            text.Append(isInline ? "" : $"\n{indent}").Append(key is null ? "- " : $"{key}: ");
            AppendYaml(text, part!, indent + "  ", isInline: key is null);
            isInline = false;
        }
    }

    private static void AppendXml(StringBuilder text, string key, JsonNode value, string indent)
    {
        string tag = key.Replace(' ', '-');
        text.Append(indent).Append('<').Append(tag).Append('>');
        if (value is JsonValue)
        {
            text.Append(new StringBuilder(value.ToString()).Replace("&", "&amp;").Replace("<", "&lt;").Replace(">", "&gt;"));
        }
        else
        {
            text.Append('\n');
            foreach ((string? name, JsonNode? part) in PartsOf(value))
                AppendXml(text, name ?? (key == "Plans" ? "Plan" : "Item"), part!, indent + "  ");
            text.Append(indent);
        }

        text.Append("</").Append(tag).Append(">\n");
    }

    private static IEnumerable<(string? Key, JsonNode? Value)> PartsOf(JsonNode value) => value is JsonObject members
        ? members.Select(static each => ((string?)each.Key, each.Value)) : value.AsArray().Select(static item => ((string?)null, item));
}
