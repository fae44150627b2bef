namespace ShardForge.Sql.Types.TextSearch.Analysis;

/// <summary>The token types of PostgreSQL's default parser. The numbers are stored in configurations, and shown to clients.</summary>
internal enum TokenType
{
    None = 0,
    AsciiWord = 1,
    Word = 2,
    NumberWord = 3,
    Email = 4,
    Url = 5,
    Host = 6,
    Scientific = 7,
    Version = 8,
    NumberPart = 9,
    Part = 10,
    AsciiPart = 11,
    Blank = 12,
    Tag = 13,
    Protocol = 14,
    NumberCompound = 15,
    AsciiCompound = 16,
    Compound = 17,
    UrlPath = 18,
    File = 19,
    Decimal = 20,
    SignedInteger = 21,
    UnsignedInteger = 22,
    Entity = 23,
}

/// <summary>The names by which SQL refers to the token types.</summary>
internal static class TokenTypes
{
    private static readonly (string Alias, string Description)[] s_names =
    [
        ("asciiword", "Word, all ASCII"), ("word", "Word, all letters"), ("numword", "Word, letters and digits"),
        ("email", "Email address"), ("url", "URL"), ("host", "Host"), ("sfloat", "Scientific notation"), ("version", "Version number"),
        ("hword_numpart", "Hyphenated word part, letters and digits"), ("hword_part", "Hyphenated word part, all letters"),
        ("hword_asciipart", "Hyphenated word part, all ASCII"), ("blank", "Space symbols"), ("tag", "XML tag"),
        ("protocol", "Protocol head"), ("numhword", "Hyphenated word, letters and digits"), ("asciihword", "Hyphenated word, all ASCII"),
        ("hword", "Hyphenated word, all letters"), ("url_path", "URL path"), ("file", "File or path name"), ("float", "Decimal notation"),
        ("int", "Signed integer"), ("uint", "Unsigned integer"), ("entity", "XML entity"),
    ];

    public static IReadOnlyList<TokenType> All { get; } = Enum.GetValues<TokenType>()[1..];

    public static string AliasOf(TokenType type) => s_names[(int)type - 1].Alias;

    public static string Describe(TokenType type) => s_names[(int)type - 1].Description;

    /// <summary>Whether the parser goes on to return the parts of such a token.</summary>
    public static bool HasParts(TokenType type) =>
        type is TokenType.Url or TokenType.AsciiCompound or TokenType.Compound or TokenType.NumberCompound;
}
