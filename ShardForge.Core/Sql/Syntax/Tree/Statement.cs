namespace ShardForge.Sql.Syntax.Tree;

/// <summary>The base class of the syntax nodes for complete statements.</summary>
internal abstract record Statement(int Position) : SyntaxNode(Position);

/// <summary>
/// A statement with its own source text. Positions in the tree still count from the start of the whole text, which may hold several
/// statements.
/// </summary>
internal sealed record ParsedStatement(Statement Statement, string Text)
{
    /// <summary>The literal after AS OF SYSTEM TIME, or null if the statement reads current data.</summary>
    public string? AsOf { get; init; }

    /// <summary>The highest n of any <c>$n</c>.</summary>
    internal int ParameterCount { get; init; }

    /// <summary>The hash of the statement without its constants, or 0 if it was not computed.</summary>
    internal long Fingerprint { get; init; }

    /// <summary>The source with the comments and spaces around the statement, or empty for the statement inside PREPARE.</summary>
    internal ReadOnlyMemory<char> Surrounded { get; init; }
}
