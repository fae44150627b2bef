using System.Text;
using ShardForge.Sql.Syntax;

namespace ShardForge.Sql.Types.Patterns;

/// <summary>Reads the character-level syntax of a regular expression: literal characters, escapes and bracket expressions.</summary>
internal sealed class CharacterReader(string pattern)
{
    /// <summary>The index in the pattern of the next character to read.</summary>
    public int At { get; set; }

    public ReadOnlySpan<char> Rest => pattern.AsSpan(At);

    public static SqlException Invalid(string what) => new(SqlState.InvalidRegularExpression, $"invalid regular expression: {what}");

    private static SqlException BadEscape() => Invalid("invalid escape \\ sequence");

    public bool Accept(string text)
    {
        bool isNext = Rest.StartsWith(text);
        At += isNext ? text.Length : 0;
        return isNext;
    }

    public int ReadPlain()
    {
        Rune.DecodeFromUtf16(Rest, out Rune character, out int length);
        At += length;
        return character.Value;
    }

    /// <summary>Reads a class shorthand such as <c>\d</c> or <c>\W</c>, or returns null if none is next.</summary>
    public Func<Rune, bool>? TryReadShorthand()
    {
        if (Rest is not ['\\', ('d' or 's' or 'w' or 'D' or 'S' or 'W') and var letter, ..])
            return null;
        At += 2;
        Func<Rune, bool> members = CharacterSet.FindClass(letter is 'd' or 'D' ? "digit" : letter is 's' or 'S' ? "space" : "word")!;
        return char.IsLower(letter) ? members : each => !members(each);
    }

    /// <summary>Reads one literal or escaped character and returns its code point.</summary>
    public int ReadCharacter()
    {
        if (!Accept("\\"))
            return ReadPlain();
        if (Rest is [>= '0' and <= '7', ..])
            return ReadCode(digitsMin: 1, digitsMax: Rest[0] <= '3' ? 3 : 2, numberBase: 8);
        int letter = Rest.IsEmpty ? throw BadEscape() : ReadPlain();
        return letter switch
        {
            'a' => '\a',
            'b' => '\b',
            'B' => '\\',
            'e' => '\e',
            'f' => '\f',
            'n' => '\n',
            'r' => '\r',
            't' => '\t',
            'v' => '\v',
            'c' when !Rest.IsEmpty => ReadPlain() & 0x1F,
            'u' => ReadCode(digitsMin: 4, digitsMax: 4, numberBase: 16),
            'U' => ReadCode(digitsMin: 8, digitsMax: 8, numberBase: 16),
            'x' => ReadCode(digitsMin: 1, digitsMax: 255, numberBase: 16),
            _ => letter < 128 && char.IsAsciiLetterOrDigit((char)letter) ? throw BadEscape() : letter,
        };
    }

    private int ReadCode(int digitsMin, int digitsMax, int numberBase)
    {
        long code = 0;
        int count = 0;
        for (; count < digitsMax && Rest is [var next, ..]; count++, At++)
        {
            int digit = "0123456789abcdef".AsSpan(0, numberBase).IndexOf(char.ToLowerInvariant(next));
            if (digit < 0)
                break;
            code = Math.Min((code * numberBase) + digit, int.MaxValue);
        }

        return count < digitsMin || code == int.MaxValue ? throw BadEscape() : (int)code;
    }

    /// <summary>
    /// Reads a bracket expression after its <c>[</c>. If <paramref name="stopsAtLines"/> is set, a negated expression does not match a
    /// newline.
    /// </summary>
    public CharacterSet ReadBracketExpression(bool ignoresCase, bool stopsAtLines)
    {
        CharacterSet set = new(ignoresCase) { IsNegated = Accept("^") };
        for (int start = At; At == start || !Accept("]");)
        {
            if (At > start && IsRangeNext)
                throw BadRange();
            if (TryReadClass(ignoresCase) is { } members)
            {
                set.Add(members);
                continue;
            }

            int first = ReadMember(), last = first;
            if (IsRangeNext)
            {
                At++;
                last = TryReadClass(ignoresCase) is null ? ReadMember() : throw BadRange();
            }

            set.Add(first, last >= first ? last : throw BadRange());
        }

        return set.IsNegated && stopsAtLines ? set.Add('\n', '\n') : set;

        static SqlException BadRange() => Invalid("invalid character range");
    }

    private bool IsRangeNext => Rest is ['-', not ']', ..];

    private Func<Rune, bool>? TryReadClass(bool ignoresCase) => Accept("[:")
        ? CharacterSet.FindClass(ReadUpTo(":]"), ignoresCase) ?? throw Invalid("invalid character class") : TryReadShorthand();

    private int ReadMember()
    {
        string? name = Accept("[.") ? ReadUpTo(".]") : Accept("[=") ? ReadUpTo("=]") : null;
        if (name is null)
            return Rest.IsEmpty ? throw Invalid("brackets [] not balanced") : ReadCharacter();
        return Texts.CountCharacters(name) == 1 ? char.ConvertToUtf32(name, 0) : throw Invalid("invalid collating element");
    }

    private string ReadUpTo(string end)
    {
        int length = Rest.IndexOf(end);
        string text = length < 0 ? throw Invalid("brackets [] not balanced") : Rest[..length].ToString();
        At += length + end.Length;
        return text;
    }
}
