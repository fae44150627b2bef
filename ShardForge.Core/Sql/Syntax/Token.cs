namespace ShardForge.Sql.Syntax;

internal enum TokenKind
{
    /// <summary>The end of the input. Its text is empty.</summary>
    End,

    /// <summary>An unquoted word from <see cref="Keywords"/>, in lower case.</summary>
    Keyword,

    /// <summary>An operator or a punctuation mark.</summary>
    Symbol,

    /// <summary>An unquoted identifier, folded and truncated by <see cref="Identifiers"/>.</summary>
    Identifier,

    /// <summary>A double-quoted identifier. Its text excludes the quotes.</summary>
    QuotedIdentifier,

    /// <summary>An integer literal. Its text is decimal, whatever base it was written in.</summary>
    Integer,

    /// <summary>A number with a point or an exponent.</summary>
    Decimal,

    /// <summary>A string literal in any notation. Its text is the decoded value.</summary>
    String,

    /// <summary>A binary bit string such as <c>B'0101'</c>. Its text is the digits.</summary>
    BitString,

    /// <summary>A hexadecimal bit string such as <c>X'1F'</c>. Its text is the digits.</summary>
    HexString,

    /// <summary>A positional parameter such as <c>$1</c>. Its text is the number.</summary>
    Parameter,

    /// <summary>A named parameter, <c>@name</c> or <c>:name</c>. Its text is the name, with its case preserved.</summary>
    NamedParameter,

    /// <summary>
    /// A placeholder for the rows of a <see cref="LiteralRows"/> after the first. There are two: one at the first comma, and one at the
    /// last parenthesis.
    /// </summary>
    MoreRows,

    /// <summary>A lexical error. The parser reports it only on reaching it, so an earlier syntax error comes first.</summary>
    Error,
}

/// <summary>A token of SQL text.</summary>
/// <remarks>
/// <paramref name="Start"/> and <paramref name="End"/> delimit it as UTF-16 indexes, with the end exclusive. <paramref name="Position"/> is
/// one-based and counts code points as clients do, so an emoji is one character.
/// </remarks>
internal readonly record struct Token(TokenKind Kind, string Text, int Start, int End, int Position)
{
    /// <summary>Returns whether the token is the given keyword or symbol.</summary>
    public bool Is(string word) => Kind is TokenKind.Keyword or TokenKind.Symbol && Text == word;
}
