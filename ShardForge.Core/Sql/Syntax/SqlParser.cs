using ShardForge.Sql.Syntax.Parsing;
using ShardForge.Sql.Syntax.Tree;

namespace ShardForge.Sql.Syntax;

/// <summary>An infix operation, with the position of its first token and that of the token after it.</summary>
internal sealed record WrittenOperation(Expression Operation, int Start, int Next);

/// <summary>Returns the node that takes the place of an array or of a subscript in parentheses, given its tokens.</summary>
internal delegate Expression NodeConverter(Expression node, ReadOnlySpan<Token> tokens);

/// <summary>Parses SQL text into syntax trees, following PostgreSQL's grammar.</summary>
/// <remarks>
/// The stages are <see cref="Lexer"/> → <see cref="TokenReader"/> → <see cref="StatementParser"/> and the other parsers of
/// <see cref="Grammar"/> → the syntax records. The parser does not consult the catalog: the binder checks names and types later.
/// </remarks>
internal static class SqlParser
{
    /// <summary>
    /// The maximum height of a syntax tree. Later stages recurse over the tree, and a thread's stack holds this depth with room to spare.
    /// </summary>
    public const int NestingMax = 1000;

    /// <summary>Parses any number of statements that are separated by semicolons.</summary>
    /// <param name="text">The SQL text.</param>
    /// <param name="parameterNames">The names that are parameters after <c>@</c> or <c>:</c>. The wire protocol passes null, because both
    /// characters have other meanings in PostgreSQL.</param>
    /// <param name="convert">The converter for a text that the catalog stores.</param>
    /// <param name="allowsPast">Whether the caller obeys AS OF SYSTEM TIME, which is otherwise refused.</param>
    /// <exception cref="SqlException">A statement is invalid, so none is returned: 42601 for a syntax error, 54001 for too deep nesting, or
    /// 0A000 for an unsupported feature.</exception>
    public static IReadOnlyList<ParsedStatement> Parse(
        string text, IReadOnlySet<string>? parameterNames = null, NodeConverter? convert = null, bool allowsPast = false)
    {
        Grammar grammar = new(text, parameterNames) { Converter = convert, AllowsPast = allowsPast };
        IReadOnlyList<ParsedStatement> statements = grammar.Statements.ParseAll();
        grammar.Tokens.Close();
        return statements;
    }

    /// <summary>Parses a single expression. One that the catalog stores needs a converter, and is read by <c>StoredSpelling</c>.</summary>
    public static Expression ParseExpression(string text, NodeConverter? convert = null)
    {
        Grammar grammar = new(text, null) { IsStored = convert is not null, Converter = convert };
        Expression expression = grammar.Expressions.Parse();
        return grammar.Tokens.Current.Kind == TokenKind.End
            ? expression with { Seal = Seal.Read(text) } : throw grammar.Tokens.Unexpected();
    }

    /// <summary>Returns the infix operations of valid statements or of one stored expression, inner ones first.</summary>
    public static List<WrittenOperation> FindOperations(string text, bool isExpression)
    {
        Grammar grammar = new(text, null) { Operations = [], IsStored = isExpression };
        if (isExpression)
            grammar.Expressions.Parse();
        else
            grammar.Statements.ParseAll();
        return grammar.Operations;
    }

    /// <summary>Parses a single type name, as in <c>'numeric(10,2)'::regtype</c>.</summary>
    public static TypeReference ParseType(string text)
    {
        Grammar grammar = new(text, null);
        TypeReference type = grammar.Types.Parse();
        return grammar.Tokens.Current.Kind == TokenKind.End ? type : throw grammar.Tokens.Unexpected();
    }
}
