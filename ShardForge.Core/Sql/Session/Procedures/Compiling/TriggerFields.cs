using ShardForge.Sql.Syntax;

namespace ShardForge.Sql.Session.Procedures.Compiling;

/// <summary>Finds the fields of NEW and OLD that a trigger function names. Other large values need not be read for it.</summary>
internal static class TriggerFields
{
    /// <summary>
    /// Returns null if the function may use every field, as in <c>to_jsonb(new)</c>. Returning a row uses none. Dynamic SQL cannot see
    /// variables, so the function's own tokens show all uses.
    /// </summary>
    public static HashSet<string>? In(ReadOnlySpan<Token> tokens)
    {
        HashSet<string> fields = new(StringComparer.Ordinal);
        for (int at = 0; at < tokens.Length; at++)
        {
            switch (tokens[at..])
            {
                case [{ Text: "return" }, var row, { Text: ";" }, ..] when IsRow(row):
                    at += 2;
                    break;
                case [{ Text: "return" }, { Text: "coalesce" }, { Text: "(" }, var one, { Text: "," }, var other, { Text: ")" },
                { Text: ";" }, ..] when IsRow(one) && IsRow(other):
                    at += 7;
                    break;
                case [var row, { Text: "." }, { Kind: not TokenKind.Symbol } field, ..] when IsRow(row):
                    fields.Add(field.Text);
                    break;

                // The error of INTO STRICT can print its variables whole.
                case [var token, ..] when IsRow(token) || token is { Text: "strict", Kind: not TokenKind.String }:
                    return null;
            }
        }

        return fields;
    }

    private static bool IsRow(Token token) => token is { Text: "new" or "old", Kind: not TokenKind.String };
}
