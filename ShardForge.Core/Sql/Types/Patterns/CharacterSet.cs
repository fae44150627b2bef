using System.Text;
using ShardForge.Sql.Types.Unicode;

namespace ShardForge.Sql.Types.Patterns;

/// <summary>The set of characters that match one position of a regular expression. Not modified after parsing.</summary>
internal sealed class CharacterSet(bool ignoresCase)
{
    private readonly List<(int First, int Last)> _ranges = [];
    private readonly HashSet<int> _otherCases = [];
    private readonly List<Func<Rune, bool>> _classes = [];
    private bool _isAscii;

    public bool IsNegated { get; init; }

    public static bool IsWord(Rune character) => Characters.IsLetterOrDigit(character.Value) || character.Value == '_';

    /// <summary>Finds a character class by its name, as in <c>[:alpha:]</c>. Returns null for an unknown name.</summary>
    public static Func<Rune, bool>? FindClass(string name, bool ignoresCase = false) => name switch
    {
        "alpha" => static each => Characters.IsLetter(each.Value),
        "upper" or "lower" when ignoresCase => FindClass("alpha"),
        "digit" => static each => each.Value is >= '0' and <= '9',
        "alnum" => static each => Characters.IsLetterOrDigit(each.Value),
        "upper" => static each => Characters.IsUpper(each.Value),
        "lower" => static each => Characters.IsLower(each.Value),
        "space" => static each => Characters.IsSpace(each.Value),
        "blank" => static each => each.Value is ' ' or '\t',
        "xdigit" => static each => each.IsAscii && char.IsAsciiHexDigit((char)each.Value),
        "punct" => static each => IsVisible(each) && !Characters.IsLetterOrDigit(each.Value),
        "cntrl" => static each => each.Value is < 0x20 or (>= 0x7F and < 0xA0),
        "graph" => IsVisible,
        "print" => static each => Characters.IsPrintable(each.Value),
        "word" => IsWord,
        "ascii" => static each => each.IsAscii,
        _ => null,
    };

    private static bool IsVisible(Rune character) => Characters.IsPrintable(character.Value) && !Characters.IsSpace(character.Value);

    /// <summary>
    /// Adds a range of code points. As in PostgreSQL, case-insensitive matching maps the pattern and not the text, so <c>s</c> matches S
    /// but not the long ſ.
    /// </summary>
    public CharacterSet Add(int first, int last)
    {
        _ranges.Add((first, last));
        IEnumerable<int> cased = !ignoresCase ? []
            : first == last ? [first] : Characters.Cased.Where(code => code >= first && code <= last);
        foreach (int code in cased)
            _otherCases.UnionWith([Characters.ToLower(code), Characters.ToUpper(code)]);
        return this;
    }

    public CharacterSet Add(Func<Rune, bool> members)
    {
        _classes.Add(members);
        return this;
    }

    /// <summary>Returns the members, or null if they may be more than <paramref name="countMax"/>.</summary>
    public int[]? TryList(int countMax) =>
        IsNegated || _classes.Count > 0 || _ranges.Sum(static range => range.Last - range.First + 1L) > countMax ? null
            : [.. _ranges.SelectMany(static range => Enumerable.Range(range.First, range.Last - range.First + 1)).Union(_otherCases)
                .Where(Rune.IsValid)];

    public CharacterSet Limit(bool toAscii)
    {
        _isAscii = toAscii;
        return this;
    }

    // U+FFFF is in no class, so it stands for any other character than ASCII under the C collation.
    public bool Contains(Rune character) => Contains(character, _isAscii && !character.IsAscii ? new Rune(0xFFFF) : character);

    private bool Contains(Rune character, Rune classified) => IsNegated != (_otherCases.Contains(classified.Value)
        || _ranges.Exists(range => character.Value >= range.First && character.Value <= range.Last)
        || _classes.Exists(members => members(classified)));
}
