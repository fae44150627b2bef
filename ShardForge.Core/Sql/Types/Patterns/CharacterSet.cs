using System.Globalization;
using System.Text;

namespace ShardForge.Sql.Types.Patterns;

/// <summary>The characters that one place of a regular expression takes. Unchanged once the expression is read.</summary>
internal sealed class CharacterSet(bool ignoresCase)
{
    private readonly List<(int First, int Last)> _ranges = [];
    private readonly List<Func<Rune, bool>> _classes = [];

    public bool IsNegated { get; init; }

    public static bool IsWord(Rune character) => Rune.IsLetterOrDigit(character) || character.Value == '_';

    /// <summary>By the name in <c>[:alpha:]</c>; null: there is none.</summary>
    public static Func<Rune, bool>? FindClass(string name) => name switch
    {
        "alpha" => Rune.IsLetter,
        "digit" => static each => each.Value is >= '0' and <= '9',
        "alnum" => Rune.IsLetterOrDigit,
        "upper" => Rune.IsUpper,
        "lower" => Rune.IsLower,
        "space" => IsSpace,
        "blank" => static each => each.Value is ' ' or '\t',
        "xdigit" => static each => each.IsAscii && char.IsAsciiHexDigit((char)each.Value),
        "punct" => static each => IsPrintable(each) && !IsSpace(each) && !Rune.IsLetterOrDigit(each),
        "cntrl" => Rune.IsControl,
        "graph" => static each => IsPrintable(each) && !IsSpace(each),
        "print" => IsPrintable,
        "word" => IsWord,
        "ascii" => static each => each.IsAscii,
        _ => null,
    };

    // Blanks that forbid a break of the line are none for the C library.
    private static bool IsSpace(Rune character) =>
        Rune.IsWhiteSpace(character) && character.Value is not (0x85 or 0xA0 or 0x2007 or 0x202F);

    private static bool IsPrintable(Rune character) =>
        Rune.GetUnicodeCategory(character) is not (UnicodeCategory.Control or UnicodeCategory.OtherNotAssigned);

    public CharacterSet Add(int first, int last)
    {
        _ranges.Add((first, last));
        return this;
    }

    public CharacterSet Add(Func<Rune, bool> members)
    {
        _classes.Add(members);
        return this;
    }

    public bool Contains(Rune character) => IsNegated != (Lists(character)
        || (ignoresCase && (Lists(Rune.ToLowerInvariant(character)) || Lists(Rune.ToUpperInvariant(character)))));

    private bool Lists(Rune character) => _ranges.Exists(range => character.Value >= range.First && character.Value <= range.Last)
        || _classes.Exists(members => members(character));
}
