namespace ShardForge.Sql.Language.Syntax;

/// <summary>What can be sent on its own. Changes of rows, definitions and everything about the session are in files of their own.</summary>
internal abstract record Statement(int Position) : SyntaxNode(Position);

/// <summary><paramref name="Text"/>: of this statement alone, without what surrounds it; positions count from the begin of the whole
/// text.</summary>
internal sealed record ParsedStatement(Statement Statement, string Text)
{
    /// <summary>The literal behind AS OF SYSTEM TIME; null: the statement reads the present.</summary>
    public string? AsOf { get; init; }
}
