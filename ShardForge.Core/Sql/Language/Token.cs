namespace ShardForge.Sql.Language;

internal enum TokenKind
{
    /// <summary>Behind the last one; its text is empty.</summary>
    End,

    /// <summary>An unquoted word of <see cref="Keywords"/>, in lower case.</summary>
    Keyword,

    /// <summary>An operator or a mark of punctuation.</summary>
    Symbol,

    /// <summary>An unquoted name, folded and cut as <see cref="Identifiers"/> says.</summary>
    Identifier,

    /// <summary>A name in double quotes, without them.</summary>
    QuotedIdentifier,

    /// <summary>Digits without point and exponent, always decimal.</summary>
    Integer,

    /// <summary>A number with a point or an exponent.</summary>
    Decimal,

    /// <summary>A string of any notation; its text is what it stands for.</summary>
    String,

    /// <summary><c>B'0101'</c>: the digits.</summary>
    BitString,

    /// <summary><c>X'1F'</c>: the digits.</summary>
    HexString,

    /// <summary><c>$1</c>: the number.</summary>
    Parameter,

    /// <summary><c>@name</c> or <c>:name</c>: the name as the caller gave it.</summary>
    NamedParameter,

    /// <summary>Two of these stand for all of some <see cref="LiteralRows"/> but their first row: the first comma, the last bracket.
    /// </summary>
    MoreRows,

    /// <summary>Here the text stops being SQL. The parser reports it when it gets here: a mistake before it comes first.</summary>
    Error,
}

/// <summary><paramref name="Start"/>: index of its first char in the text.
/// <paramref name="End"/>: index behind its last char.
/// <paramref name="Position"/>: of its first character, from 1. Clients count characters, not chars: an emoji is one.</summary>
internal readonly record struct Token(TokenKind Kind, string Text, int Start, int End, int Position)
{
    /// <summary>Whether it is this key word or symbol.</summary>
    public bool Is(string word) => Kind is TokenKind.Keyword or TokenKind.Symbol && Text == word;
}
