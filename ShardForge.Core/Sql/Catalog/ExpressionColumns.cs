using ShardForge.Sql.Syntax;

namespace ShardForge.Sql.Catalog;

/// <summary>Finds column references in a stored expression that <see cref="ExpressionText"/> wrote.</summary>
/// <remarks>
/// In that form a function name is followed by a parenthesis and a type name is preceded by two colons, so every other name is a column.
/// </remarks>
internal static class ExpressionColumns
{
    public static bool Mentions(string expression, string column) =>
        Find(expression).Any(token => token.Text == column);

    /// <summary>Returns the columns in the order in which the expression first names them.</summary>
    public static IEnumerable<string> NamesIn(string expression) =>
        Find(expression).Select(static token => token.Text).Distinct(StringComparer.Ordinal);

    public static bool HasStar(string expression) => FindStars(expression).Any();

    public static bool HasWholeRow(string expression, Table table) =>
        HasStar(expression) || (table.Columns.All(column => column.Name != table.Name) && Mentions(expression, table.Name));

    private static IEnumerable<Token> FindStars(string expression)
    {
        List<Token> tokens = Lexer.Read(expression, null, out _);
        return tokens.SkipLast(2).Where((_, i) => tokens[i + 1].Is(".") && tokens[i + 2].Is("*"));
    }

    public static IEnumerable<Token> Find(string expression)
    {
        List<Token> tokens = Lexer.Read(expression, null, out _);
        for (int i = 0; i < tokens.Count; i++)
        {
            bool isName = tokens[i].Kind is TokenKind.Identifier or TokenKind.QuotedIdentifier
                || (tokens[i].Kind == TokenKind.Keyword && Keywords.TryGet(tokens[i].Text, out Keyword? keyword)
                    && keyword.Kind == KeywordKind.Unreserved);
            bool isCall = i + 1 < tokens.Count && (tokens[i + 1].Is("(") || tokens[i + 1].Is(".") || tokens[i + 1].Is("=>"));
            bool isType = i > 0 && (tokens[i - 1].Is("::") || tokens[i - 1].Is("."));
            bool isCollation = i > 0 && tokens[i - 1].Is("collate");
            bool isSyntax = tokens[i].Kind == TokenKind.Keyword && char.IsAsciiLetterUpper(expression[tokens[i].Start]);
            if (isName && !isCall && !isType && !isCollation && !isSyntax)
                yield return tokens[i];

            // Skip interval fields, as in ::interval day to second, which are not columns.
            while (isType && tokens[i].Text is "interval" or "to" && tokens[i + 1].Text is "year" or "month" or "day" or "hour" or "minute"
                or "second" && tokens[i + 1].Kind == TokenKind.Keyword)
                i += tokens[i + 2].Is("to") ? 2 : 1;
        }
    }
}
