using System.Globalization;
using System.Runtime.CompilerServices;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Types.Unicode;

namespace ShardForge.Sql.Types.TextSearch.Analysis;

/// <summary>The classes of characters that <see cref="Tokenizer"/> tells apart.</summary>
[Flags]
internal enum CharacterKinds
{
    None = 0,
    AsciiLetter = 1,
    OtherLetter = 2,
    Digit = 4,

    /// <summary>A combining mark or an invisible character that is no letter. It continues a word, but does not begin one.</summary>
    Mark = 8,

    Letter = AsciiLetter | OtherLetter,
    AsciiLetterOrDigit = AsciiLetter | Digit,
    LetterOrDigit = Letter | Digit,
    LetterOrMark = Letter | Mark,
    InWord = LetterOrDigit | Mark,
}

/// <summary>
/// Recognizes the tokens that are not words. Each method takes an index, and returns where the token ends, or <see cref="Fail"/>.
/// </summary>
internal readonly struct TokenPatterns(string text)
{
    public const int Fail = -1;

    /// <summary>The character at an index, or NUL after the end.</summary>
    public char this[int at] => (uint)at < (uint)text.Length ? text[at] : '\0';

    [MethodImpl(MethodImplOptions.AggressiveInlining)]
    public CharacterKinds KindAt(int at) => this[at] is var character && char.IsAsciiLetter(character) ? CharacterKinds.AsciiLetter
        : char.IsAsciiDigit(character) ? CharacterKinds.Digit : char.IsAscii(character) ? CharacterKinds.None : KindOfOther(at);

    [MethodImpl(MethodImplOptions.AggressiveInlining)]
    public bool Is(int at, CharacterKinds kinds) => (KindAt(at) & kinds) != CharacterKinds.None;

    [MethodImpl(MethodImplOptions.AggressiveInlining)]
    public int Skip(int at, CharacterKinds kinds)
    {
        while (Is(at, kinds))
            at++;
        return at;
    }

    // Both halves of a surrogate pair have the kind of their character.
    private CharacterKinds KindOfOther(int at)
    {
        int code = char.IsSurrogatePair(this[at], this[at + 1]) ? char.ConvertToUtf32(text, at)
            : char.IsSurrogatePair(this[at - 1], this[at]) ? char.ConvertToUtf32(text, at - 1) : this[at];
        return Characters.IsLetter(code) ? CharacterKinds.OtherLetter
            : CharUnicodeInfo.GetUnicodeCategory(code) is UnicodeCategory.NonSpacingMark or UnicodeCategory.EnclosingMark
                or UnicodeCategory.SpacingCombiningMark or UnicodeCategory.Format ? CharacterKinds.Mark : CharacterKinds.None;
    }

    /// <summary>Matches <c>.25</c>.</summary>
    public int Fraction(int at) => this[at] == '.' ? Digits(at + 1) : Fail;

    /// <summary>Matches <c>e-10</c>.</summary>
    public int Exponent(int at) => this[at] is 'e' or 'E' ? Digits(at + (this[at + 1] is '+' or '-' ? 2 : 1)) : Fail;

    public int Digits(int at) => Is(at, CharacterKinds.Digit) ? Skip(at, CharacterKinds.Digit) : Fail;

    /// <summary>
    /// Continues a host name after its first letters or digits. It must end with a dot and at least two letters, and may have a port.
    /// <paramref name="stop"/> is where the characters of a name end, which is at the <c>@</c> of an email address.
    /// </summary>
    public int Host(int at, out int stop)
    {
        int end = Fail;
        for (stop = Skip(at, CharacterKinds.AsciiLetterOrDigit); this[stop] is '.' or '-' or '_';)
        {
            int label = stop + 1, letters = Skip(label, CharacterKinds.AsciiLetter),
                next = Skip(letters, CharacterKinds.AsciiLetterOrDigit);
            if (next == label)
                break;
            end = this[stop] == '.' && next == letters && next - label >= 2 ? next : end;
            stop = next;
        }

        Interrupts.Spend(stop - at);
        return end == stop && this[end] == ':' && Digits(end + 1) is not Fail and int port ? port : end;
    }

    /// <summary>Matches the <c>@example.com</c> of an email address.</summary>
    public int Domain(int at)
    {
        if (this[at++] != '@' || !Is(at, CharacterKinds.AsciiLetterOrDigit))
            return Fail;
        return Digits(at) is not Fail and int digits && Exponent(digits) != Fail ? Fail : Host(at, out _);
    }

    /// <summary>Matches the path and the query after the host of a URL.</summary>
    public int UrlPath(int at)
    {
        int end = at;
        while (this[at] == '/' && this[end] is > ' ' and <= '~' and not ('"' or '<' or '>' or '\\' or '^' or '`' or '{' or '|' or '}'))
            end++;
        return end > at + 1 ? end : Fail;
    }

    /// <summary>Matches a file path from the start of one of its segments.</summary>
    public int Path(int at)
    {
        int end = Fail, start = at;
        while (true)
        {
            if (this[at] == '.' && this[at + 1] == '.')
            {
                at += 2;
                end = this[at] is '\0' or '/' || Characters.IsSpace(this[at]) ? at : end;
            }
            else
            {
                bool hasPrefix = this[at] is '.' or '~';
                at += hasPrefix ? 1 : 0;
                if (BeginsFileName(at))
                    end = at = FileName(at);
                else if (!hasPrefix)
                    break;
            }

            if (this[at++] != '/')
                break;
        }

        Interrupts.Spend(at - start);
        return end;
    }

    public bool BeginsFileName(int at) => this[at] == '_' || Is(at, CharacterKinds.AsciiLetterOrDigit);

    private int FileName(int at)
    {
        while (this[at] == '-' || BeginsFileName(this[at] == '.' ? at + 1 : at))
            at++;
        return at;
    }

    /// <summary>Matches <c>&amp;nbsp;</c>, <c>&amp;#160;</c> or <c>&amp;#xA0;</c> after the ampersand.</summary>
    public int Entity(int at)
    {
        int end = at;
        if (this[at] == '#')
        {
            bool isHex = this[at + 1] is 'x' or 'X';
            for (end = at += isHex ? 2 : 1; isHex ? char.IsAsciiHexDigit(this[end]) : char.IsAsciiDigit(this[end]);)
                end++;
        }
        else if (BeginsXmlName(at))
        {
            end = XmlName(at);
        }

        return end > at && this[end] == ';' ? end + 1 : Fail;
    }

    /// <summary>
    /// Matches a tag, a comment or a declaration after its opening bracket. <paramref name="name"/> is the name of a tag, with the slash of
    /// a closing one, even if the rest does not match.
    /// </summary>
    public int Tag(int at, out ReadOnlySpan<char> name)
    {
        name = [];
        if (text.AsSpan(at).StartsWith("!--"))
        {
            int length = text.AsSpan(at + 3).IndexOf("-->");
            Interrupts.Spend(length < 0 ? text.Length - at : length);
            return length < 0 ? Fail : at + length + 6;
        }

        if ((this[at], this[at + 1]) is ('!', 'd' or 'D') or ('?', 'x'))
            return Attributes(at + 2);
        if (this[at] == '/' ? !Is(at + 1, CharacterKinds.AsciiLetter) : !BeginsXmlName(at))
            return Fail;
        int end = XmlName(at + 1);
        if (this[end] != '>' && !Characters.IsSpace(this[end]))
            return this[end] == '/' && this[end + 1] == '>' ? end + 2 : Fail;
        name = text.AsSpan(at, end - at);
        return Attributes(end);
    }

    private bool BeginsXmlName(int at) => this[at] is ':' or '_' || Is(at, CharacterKinds.AsciiLetter);

    private int XmlName(int at)
    {
        while (this[at] is ':' or '_' or '.' or '-' || Is(at, CharacterKinds.LetterOrDigit))
            at++;
        return at;
    }

    private int Attributes(int at)
    {
        for (; this[at] != '>'; at++)
        {
            if (this[at] is '\'' or '"' ? (at = ClosingQuote(at)) == Fail
                : this[at] is not ('=' or '-' or '_' or '#' or '/' or ':' or '.' or '&' or '?' or '%' or '~')
                    && !Is(at, CharacterKinds.AsciiLetterOrDigit) && !Characters.IsSpace(this[at]))
                return Fail;
        }

        return at + 1;
    }

    // As in PostgreSQL, a backslash directly after an escaped character escapes nothing.
    private int ClosingQuote(int open)
    {
        int at = open + 1;
        for (; at < text.Length && text[at] != text[open]; at++)
        {
            if (text[at] == '\\' && this[at += 2] == text[open])
                break;
        }

        Interrupts.Spend(at - open);
        return at < text.Length ? at : Fail;
    }
}
