using System.Collections.Frozen;

namespace ShardForge.Sql.Types.TextSearch.Analysis;

/// <summary>Martin Porter's second English stemmer (Porter2), as described for Snowball 2.2, which PostgreSQL 16 uses.</summary>
/// <remarks>
/// R1 is the part of a word after the first consonant that follows a vowel, and R2 is the same part of R1. In "beautiful", R1 is "iful" and
/// R2 is "ul". Each step finds its longest suffix, and does nothing if that one fails its condition. A <c>y</c> that acts as a consonant is
/// written <c>Y</c> meanwhile. Stored vectors hold these stems, so the algorithm must never change.
/// </remarks>
internal readonly struct EnglishStemmer
{
    private static readonly FrozenDictionary<string, string>.AlternateLookup<ReadOnlySpan<char>> s_irregular = Pairs(
        "skis>ski skies>sky dying>die lying>lie tying>tie idly>idl gently>gentl ugly>ugli early>earli only>onli singly>singl sky>sky "
        + "news>news howe>howe atlas>atlas cosmos>cosmos bias>bias andes>andes")
        .ToFrozenDictionary(static each => each.Old, static each => each.New, StringComparer.Ordinal)
        .GetAlternateLookup<ReadOnlySpan<char>>();

    private static readonly (string Old, string New)[][] s_verbs = ByLastLetter("eed>ee eedly>ee ed edly ing ingly");

    private static readonly (string Old, string New)[][] s_step2 = ByLastLetter(
        "tional>tion enci>ence anci>ance abli>able entli>ent izer>ize ization>ize ational>ate ation>ate ator>ate alism>al aliti>al alli>al "
        + "fulness>ful ousli>ous ousness>ous iveness>ive iviti>ive biliti>ble bli>ble ogi>og fulli>ful lessli>less li");

    private static readonly (string Old, string New)[][] s_step3 =
        ByLastLetter("tional>tion ational>ate alize>al icate>ic iciti>ic ical>ic ful ness ative");

    private static readonly (string Old, string New)[][] s_step4 =
        ByLastLetter("al ance ence er ic able ible ant ement ment ent ism ate iti ous ive ize ion");

    private readonly WordBuffer _word;
    private readonly int _r1;
    private readonly int _r2;

    private EnglishStemmer(WordBuffer word)
    {
        _word = word;
        ReadOnlySpan<char> text = word.Span;
        _r1 = text.StartsWith("gener") || text.StartsWith("arsen") ? 5 : text.StartsWith("commun") ? 6 : RegionAfter(text, 0);
        _r2 = RegionAfter(text, _r1);
    }

    /// <summary>Replaces a word in lower case by its stem.</summary>
    public static void Stem(WordBuffer word)
    {
        if (word.Length < 3)
            return;
        if (s_irregular.TryGetValue(word.Span, out string? stem))
        {
            word.Replace(0, stem);
            return;
        }

        if (word.Span[0] == '\'')
            word.Replace(0, word.Span[1..]);
        Span<char> text = word.Span;
        for (int i = 0; i < text.Length; i++)
        {
            if (text[i] == 'y' && (i == 0 || IsVowel(text[i - 1])))
                text[i] = 'Y';
        }

        new EnglishStemmer(word).RemoveSuffixes();
        word.Span.Replace('Y', 'y');
    }

    private void RemoveSuffixes()
    {
        RemovePlural();
        if (_word.Span is "inning" or "outing" or "canning" or "herring" or "earring" or "proceed" or "exceed" or "succeed")
            return;
        RemoveVerbEnding();
        if (_word.Span is [_, .., var before, 'y' or 'Y'] && !IsVowel(before))
            _word.Span[^1] = 'i';
        if (Find(s_step2, out string old, out string next) is var at && at >= _r1
            && (old == "ogi" ? _word.Span[at - 1] == 'l'
                : old != "li" || "cdeghkmnrt".Contains(_word.Span[at - 1], StringComparison.Ordinal)))
            _word.Replace(at, next);
        if ((at = Find(s_step3, out old, out next)) >= (old == "ative" ? _r2 : _r1))
            _word.Replace(at, next);
        if ((at = Find(s_step4, out old, out _)) >= _r2 && (old != "ion" || _word.Span[at - 1] is 's' or 't'))
            _word.Length = at;
        at = _word.Length - 1;
        if (_word.Span is [.., 'e']
            ? at >= _r2 || (at >= _r1 && !EndsInShortSyllable(_word.Span[..at])) : at >= _r2 && _word.Span.EndsWith("ll"))
            _word.Length = at;
    }

    private void RemovePlural()
    {
        _word.Length -= _word.Span switch
        {
            [.., '\'', 's', '\''] => 3,
            [.., '\'', 's'] => 2,
            [.., '\''] => 1,
            _ => 0,
        };
        _word.Length -= _word.Span switch
        {
            [.., 's', 's', 'e', 's'] => 2,
            [.., 'i', 'e', 'd' or 's'] => _word.Length > 4 ? 2 : 1,
            [.. var stem, not ('u' or 's'), 's'] when HasVowel(stem) => 1,
            _ => 0,
        };
    }

    private void RemoveVerbEnding()
    {
        int at = Find(s_verbs, out _, out string next);
        if (at < 0 || (next.Length > 0 ? at < _r1 : !HasVowel(_word.Span[..at])))
            return;
        _word.Replace(at, next);
        ReadOnlySpan<char> stem = _word.Span;
        if (stem is [.., var before, 'b' or 'd' or 'f' or 'g' or 'm' or 'n' or 'p' or 'r' or 't'] && before == stem[^1])
            _word.Length--;
        else if (stem is [.., 'a', 't'] or [.., 'b', 'l'] or [.., 'i', 'z'] || (stem.Length == _r1 && EndsInShortSyllable(stem)))
            _word.Replace(stem.Length, "e");
    }

    /// <summary>Returns where the longest suffix of a step begins, or -1.</summary>
    private int Find((string Old, string New)[][] step, out string old, out string next)
    {
        ReadOnlySpan<char> text = _word.Span;
        foreach ((string Old, string New) rule in text is [.., >= 'a' and <= 'z'] ? step[text[^1] - 'a'] : [])
        {
            if (!text.EndsWith(rule.Old))
                continue;
            (old, next) = rule;
            return text.Length - old.Length;
        }

        old = next = "";
        return -1;
    }

    private static bool IsVowel(char letter) => letter is 'a' or 'e' or 'i' or 'o' or 'u' or 'y';

    private static bool HasVowel(ReadOnlySpan<char> text) => text.ContainsAny('a', 'e', 'i') || text.ContainsAny('o', 'u', 'y');

    private static bool EndsInShortSyllable(ReadOnlySpan<char> text) => text.Length >= 2 && IsVowel(text[^2]) && !IsVowel(text[^1])
        && (text.Length == 2 || (!IsVowel(text[^3]) && text[^1] is not ('w' or 'x' or 'Y')));

    private static int RegionAfter(ReadOnlySpan<char> text, int start)
    {
        for (int i = start + 1; i < text.Length; i++)
        {
            if (IsVowel(text[i - 1]) && !IsVowel(text[i]))
                return i + 1;
        }

        return text.Length;
    }

    private static IEnumerable<(string Old, string New)> Pairs(string rules) =>
        rules.Split(' ').Select(static rule => rule.Split('>')).Select(static parts => (parts[0], parts.Length > 1 ? parts[1] : ""));

    private static (string Old, string New)[][] ByLastLetter(string rules) => [.. Enumerable.Range('a', 26).Select(letter =>
        Pairs(rules).Where(rule => rule.Old[^1] == letter).OrderByDescending(static rule => rule.Old.Length).ToArray())];
}
