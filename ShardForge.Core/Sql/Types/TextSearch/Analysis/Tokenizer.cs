using ShardForge.Sql.Syntax;
using static ShardForge.Sql.Types.TextSearch.Analysis.TokenPatterns;

namespace ShardForge.Sql.Types.TextSearch.Analysis;

/// <summary>Splits a text into the tokens that PostgreSQL's default text search parser finds.</summary>
/// <remarks>
/// A token begins as a word or a number, and becomes a host, an email address, a path or a hyphenated word if the rest allows it. A URL and
/// a hyphenated word are followed by their parts: <c>up-to-date</c> gives <c>up-to-date</c>, <c>up</c>, <c>-</c>, <c>to</c>, <c>-</c> and
/// <c>date</c>. The contents of <c>script</c> and <c>style</c> elements are blank.
/// </remarks>
internal struct Tokenizer(string text)
{
    private readonly TokenPatterns _text = new(text);
    private bool _isInScript;
    private bool _isInCompound;

    // The end of the host of the current URL, until its path has been returned, and otherwise 0.
    private int _hostEnd;

    public TokenType Type { get; private set; }

    public int Start { get; private set; }

    public int End { get; private set; }

    public readonly ReadOnlySpan<char> Token => text.AsSpan(Start, End - Start);

    public bool MoveNext()
    {
        Start = TokenTypes.HasParts(Type) ? Start : End;
        if (Start >= text.Length)
            return false;
        if (_hostEnd > 0)
            (Type, End, _hostEnd) = Start < _hostEnd ? (TokenType.Host, _hostEnd, _hostEnd) : (TokenType.UrlPath, _text.UrlPath(Start), 0);
        else if (!_isInCompound || !(_isInCompound = TryReadPart()))
            (Type, End) = Read(Start);
        Interrupts.Spend(End - Start);
        return true;
    }

    private (TokenType Type, int End) Read(int at) => (_isInScript ? CharacterKinds.None : _text.KindAt(at)) switch
    {
        CharacterKinds.AsciiLetter => ReadAsciiWord(_text.Skip(at, CharacterKinds.AsciiLetter)),
        CharacterKinds.OtherLetter => ReadWord(at),
        CharacterKinds.Digit => ReadUnsigned(_text.Digits(at)),
        _ => ReadSymbol(at) is { End: not Fail } token ? token : (TokenType.Blank, SkipBlank(at + 1)),
    };

    private (TokenType Type, int End) ReadSymbol(int at) => _text[at] switch
    {
        '<' => (TokenType.Tag, ReadTag(at + 1)),
        _ when _isInScript => (TokenType.None, Fail),
        '-' or '+' => ReadSigned(_text.Digits(at + 1)),
        '&' => (TokenType.Entity, _text.Entity(at + 1)),
        '/' => (TokenType.File, _text.Path(at + 1)),
        '~' => (TokenType.File, _text.Path(at)),
        '.' when _text[at + 1] is '.' or '/' => (TokenType.File, _text.Path(at)),
        _ => (TokenType.None, Fail),
    };

    private readonly int SkipBlank(int at)
    {
        while (at < text.Length && text[at] != '<'
            && (_isInScript || (text[at] is not ('-' or '+' or '&' or '/') && !_text.Is(at, CharacterKinds.LetterOrDigit))))
            at++;
        return at;
    }

    private int ReadTag(int at)
    {
        int end = _text.Tag(at, out ReadOnlySpan<char> name);
        ReadOnlySpan<char> element = name.TrimStart('/');
        if (element.Equals("script", StringComparison.OrdinalIgnoreCase) || element.Equals("style", StringComparison.OrdinalIgnoreCase))
            _isInScript = name[0] != '/';
        return end;
    }

    private (TokenType Type, int End) ReadAsciiWord(int at)
    {
        if (_text[at] == ' ')
            return (TokenType.AsciiWord, at);
        if (ReadAddress(at) is { End: not Fail } address)
            return address;
        if (_text.Is(at, CharacterKinds.InWord))
            return ReadWord(at);
        return text.AsSpan(at).StartsWith("://") ? (TokenType.Protocol, at + 3)
            : ContinuePath(at) is not Fail and int path ? (TokenType.File, path) : ReadCompound(TokenType.AsciiWord, at);
    }

    private (TokenType Type, int End) ReadWord(int at)
    {
        at = _text.Skip(at, CharacterKinds.LetterOrMark);
        if (!_text.Is(at, CharacterKinds.Digit))
            return ReadCompound(TokenType.Word, at);
        return ReadNumberWord(at);
    }

    private (TokenType Type, int End) ReadNumberWord(int at)
    {
        at = _text.Skip(at, CharacterKinds.InWord);
        return _text.Domain(at) is not Fail and int email ? (TokenType.Email, email)
            : ContinuePath(at) is not Fail and int path ? (TokenType.File, path) : ReadCompound(TokenType.NumberWord, at);
    }

    private readonly int ContinuePath(int at) =>
        _text[at] == '/' || (_text[at] == '.' && _text.BeginsFileName(at + 1)) ? _text.Path(at + 1) : Fail;

    private (TokenType Type, int End) ReadAddress(int at)
    {
        int host = _text.Host(at, out int stop);
        if (_text.Domain(stop) is not Fail and int email)
            return (TokenType.Email, email);
        if (host == Fail || _text.UrlPath(host) is not (not Fail and int url))
            return (TokenType.Host, host);
        _hostEnd = host;
        return (TokenType.Url, url);
    }

    private (TokenType Type, int End) ReadUnsigned(int at)
    {
        if (_text.Exponent(at) == Fail && ReadAddress(at) is { End: not Fail } address)
            return address;
        if (_text.Fraction(at) is not Fail and int end && _text.Fraction(end) != Fail)
        {
            while (_text.Fraction(end) is not Fail and int next)
                end = next;
            return (TokenType.Version, end);
        }

        if (ReadNumber(TokenType.UnsignedInteger, at) is var number && number.End > at)
            return number;
        return _text.Is(at, CharacterKinds.LetterOrMark) ? ReadNumberWord(at)
            : _text[at] == '/' && _text.Path(at + 1) is not Fail and int path ? (TokenType.File, path) : number;
    }

    // A version has no sign, so the sign of -1.2.3 is a blank.
    private readonly (TokenType Type, int End) ReadSigned(int at) => at == Fail ? (TokenType.None, Fail)
        : _text.Fraction(_text.Fraction(at)) != Fail ? (TokenType.Blank, Start + 1) : ReadNumber(TokenType.SignedInteger, at);

    private readonly (TokenType Type, int End) ReadNumber(TokenType type, int at)
    {
        if (_text.Fraction(at) is not Fail and int fraction)
            (type, at) = (TokenType.Decimal, fraction);
        return _text.Exponent(at) is not Fail and int exponent ? (TokenType.Scientific, exponent) : (type, at);
    }

    /// <summary>Returns a word that ends at an index, or the hyphenated word that it begins.</summary>
    private (TokenType Type, int End) ReadCompound(TokenType word, int at)
    {
        int end = at;
        while (_text[end] == '-' && BeginsPart(end + 1))
            end = _text.Skip(end + 1, CharacterKinds.InWord);
        _isInCompound = end > at;
        return (!_isInCompound ? word : Classify(end, TokenType.AsciiCompound, TokenType.Compound, TokenType.NumberCompound), end);
    }

    // A number alone is not a part of a hyphenated word.
    private readonly bool BeginsPart(int at) =>
        _text.Digits(at) is not Fail and int after ? _text.Is(after, CharacterKinds.LetterOrMark) : _text.Is(at, CharacterKinds.Letter);

    private bool TryReadPart()
    {
        if (BeginsPart(Start))
        {
            End = _text.Skip(Start, CharacterKinds.InWord);
            Type = Classify(End, TokenType.AsciiPart, TokenType.Part, TokenType.NumberPart);
            return true;
        }

        (Type, End) = (TokenType.Blank, Start + 1);
        return _text[Start] == '-' && _text.Is(End, CharacterKinds.InWord);
    }

    private readonly TokenType Classify(int end, TokenType ascii, TokenType letters, TokenType withDigits) =>
        text.AsSpan(Start, end - Start).ContainsAnyInRange('0', '9') ? withDigits
        : System.Text.Ascii.IsValid(text.AsSpan(Start, end - Start)) ? ascii : letters;
}
