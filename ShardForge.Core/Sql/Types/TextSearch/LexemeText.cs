using System.Text;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Types.Unicode;

namespace ShardForge.Sql.Types.TextSearch;

/// <summary>Reads and writes a lexeme in the text of a <c>tsvector</c> or a <c>tsquery</c>, where it may be quoted and escaped.</summary>
internal static class LexemeText
{
    public static bool IsOperator(char character) => character is '!' or '&' or '|' or '(' or ')' or '<';

    public static void SkipSpaces(string text, ref int at)
    {
        while (at < text.Length && Characters.IsSpace(text[at]))
            at++;
    }

    /// <summary>Reads the lexeme that begins at an index. In a query, an operator also ends an unquoted lexeme.</summary>
    public static string Read(string text, ref int at, bool isQuery)
    {
        StringBuilder lexeme = new();
        bool isQuoted = text[at] == '\'';
        for (at += isQuoted ? 1 : 0; at < text.Length || isQuoted; at++)
        {
            char next = at < text.Length ? text[at] : throw SyntaxError(text, isQuery);
            if (next == '\\' && ++at == text.Length)
                throw new SqlException(SqlState.SyntaxError, $"there is no escaped character: \"{text}\"");
            if (isQuoted ? next == '\'' && (++at == text.Length || text[at] != '\'')
                : Characters.IsSpace(next) || (next == ':' && lexeme.Length > 0) || (isQuery && IsOperator(next)))
                break;
            lexeme.Append(text[at]);
        }

        Interrupts.Spend(16L + lexeme.Length);
        return lexeme.Length > 0 ? lexeme.ToString() : throw SyntaxError(text, isQuery);
    }

    public static SqlException SyntaxError(string text, bool isQuery) =>
        new(SqlState.SyntaxError, $"syntax error in {(isQuery ? "tsquery" : "tsvector")}: \"{text}\"");

    public static void Write(StringBuilder text, ReadOnlySpan<byte> lexeme)
    {
        text.Append('\'');
        foreach (char each in Texts.FromUtf8(lexeme))
            text.Append(each, each is '\'' or '\\' ? 2 : 1);
        Texts.CheckGrowth(text.Append('\''));
    }

    /// <exception cref="SqlException">54000: the lexeme is too long.</exception>
    public static string CheckLength(string lexeme) => Encoding.UTF8.GetByteCount(lexeme) is > TsVector.LexemeBytesMax and int bytes
        ? throw new SqlException(SqlState.LimitExceeded, $"word is too long ({bytes} bytes, max {TsVector.LexemeBytesMax} bytes)") : lexeme;
}
