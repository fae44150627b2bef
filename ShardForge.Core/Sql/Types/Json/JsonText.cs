using System.Buffers;

namespace ShardForge.Sql.Types.Json;

/// <summary>
/// Scans the canonical text that a <see cref="JsonValue"/> writes, without parsing or validating it. That text always has this form:
/// </summary>
/// <remarks><code>{"a": 1, "bc": {"d": ["x\"y", null]}}</code></remarks>
internal static class JsonText
{
    private static readonly SearchValues<char> s_structure = SearchValues.Create("\"{}[],");

    /// <summary>Returns whether a string needs no escaping between quotes.</summary>
    public static bool IsPlain(ReadOnlySpan<char> text) =>
        !text.ContainsAny('"', '\\') && !text.ContainsAnyInRange('\0', '\u001F') && !text.ContainsAnyInRange('\uD800', '\uDFFF');

    /// <summary>
    /// Returns the text of a member's value, or an empty span if there is no such member. The key must satisfy <see cref="IsPlain"/>.
    /// </summary>
    public static ReadOnlySpan<char> FindMember(ReadOnlySpan<char> text, string key)
    {
        for (int at = 1; at < text.Length - 1;)
        {
            int keyEnd = SkipString(text, at), valueAt = keyEnd + ": ".Length, valueEnd = SkipValue(text, valueAt);
            if (text[(at + 1)..(keyEnd - 1)].SequenceEqual(key))
                return text[valueAt..valueEnd];
            at = valueEnd + ", ".Length;
        }

        return [];
    }

    private static int SkipValue(ReadOnlySpan<char> text, int at)
    {
        for (int depth = 0; ;)
        {
            at += Require(text[at..].IndexOfAny(s_structure));
            char sign = text[at];
            if (depth == 0 && sign is ',' or '}')
                return at;
            depth += sign is '{' or '[' ? 1 : sign is '}' or ']' ? -1 : 0;
            at = sign == '"' ? SkipString(text, at) : at + 1;
        }
    }

    private static int SkipString(ReadOnlySpan<char> text, int at)
    {
        for (at++; text[at += Require(text[at..].IndexOfAny('"', '\\'))] == '\\';)
            at += 2;
        return at + 1;
    }

    private static int Require(int found) =>
        found >= 0 ? found : throw new CorruptionException("a row of a table", 0, "it has an invalid value of type jsonb.");
}
