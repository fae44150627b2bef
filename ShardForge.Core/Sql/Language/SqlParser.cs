using ShardForge.Sql.Language.Parsing;
using ShardForge.Sql.Language.Syntax;

namespace ShardForge.Sql.Language;

/// <summary>Turns text into statements, as PostgreSQL's grammar has them.</summary>
/// <remarks>The way of a text: <see cref="Lexer"/> → <see cref="TokenReader"/> → <see cref="StatementParser"/> and the other parsers of
/// <see cref="Grammar"/> → the records in <c>Syntax</c>. No table is looked at: whether names exist and types fit, the binder
/// says.</remarks>
internal static class SqlParser
{
    /// <summary>How high a syntax tree may grow. Whoever walks it recurses, and a thread's stack holds that much with room to
    /// spare.</summary>
    public const int NestingMax = 1000;

    /// <summary><paramref name="text"/>: any number of statements, with semicolons between them.
    /// <paramref name="parameterNames"/>: what stands for a parameter behind <c>@</c> and <c>:</c>. Null, as from the wire: nothing,
    /// since both
    /// signs have another meaning in PostgreSQL.</summary>
    /// <exception cref="SqlException">One of them is wrong, so none counts: 42601 with its position, 54001 when it is nested too deeply,
    /// 0A000 for what is not supported.</exception>
    public static IReadOnlyList<ParsedStatement> Parse(string text, IReadOnlySet<string>? parameterNames = null)
    {
        Grammar grammar = new(text, parameterNames);
        IReadOnlyList<ParsedStatement> statements = grammar.Statements.ParseAll();
        grammar.Tokens.Close();
        return statements;
    }

    /// <summary>An expression alone, as the catalog keeps defaults and conditions.</summary>
    public static Expression ParseExpression(string text)
    {
        Grammar grammar = new(text, null) { IsStored = true };
        Expression expression = grammar.Expressions.Parse();
        return grammar.Tokens.Current.Kind == TokenKind.End ? expression : throw grammar.Tokens.Unexpected();
    }

    /// <summary>A type alone, as in <c>'numeric(10,2)'::regtype</c>.</summary>
    public static TypeReference ParseType(string text)
    {
        Grammar grammar = new(text, null);
        TypeReference type = grammar.Types.Parse();
        return grammar.Tokens.Current.Kind == TokenKind.End ? type : throw grammar.Tokens.Unexpected();
    }
}
