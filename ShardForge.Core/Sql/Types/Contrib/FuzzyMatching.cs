using System.Text;
using ShardForge.Sql.Syntax;
using ShardForge.Sql.Types.Overloads;

namespace ShardForge.Sql.Types.Contrib;

/// <summary>The extension fuzzystrmatch: edit distances, and codes for how an English word sounds.</summary>
internal static class FuzzyMatching
{
    private const int LengthMax = 255;
    private const int SoundexLength = 4;
    private const string SoundexDigits = "01230120022455012623010202";

    public static BuiltInExtension Extension { get; } =
        new("fuzzystrmatch", "1.2", "determine similarities and distance between strings", AddTo);

    private static void AddTo(FunctionCatalog table)
    {
        foreach (string signature in (string[])["levenshtein(text, text)", "levenshtein_less_equal(text, text, int4)"])
            table.Add($"{signature} int4", static (arguments, _) => Distance(arguments, insert: 1, delete: 1, replace: 1));
        foreach (string signature in (string[])["levenshtein(text, text", "levenshtein_less_equal(text, text, int4"])
        {
            table.Add($"{signature}, int4, int4, int4) int4",
                static (arguments, _) => Distance(arguments, arguments[2].Integer, arguments[3].Integer, arguments[4].Integer));
        }

        foreach (string name in (string[])["soundex", "text_soundex"])
            table.Add($"{name}(text) text", static (arguments, _) => SqlValue.From(Soundex(arguments[0].Text)));
        table.Add("difference(text, text) int4", static (arguments, _) => Cell.Number(Soundex(arguments[0].Text).PadRight(SoundexLength)
            .Zip(Soundex(arguments[1].Text).PadRight(SoundexLength)).Count(static pair => pair.First == pair.Second)));
        table.Add("metaphone(text, int4) text", static (arguments, _) => SqlValue.From(Metaphone(arguments[0].Text, arguments[1].Integer)));
        foreach ((string name, string result) in new[]
            { ("dmetaphone", "text"), ("dmetaphone_alt", "text"), ("daitch_mokotoff", "text[]") })
            table.AddBound($"{name}(text) {result}", _ => throw SqlException.NotSupported($"Function {name}"));
    }

    private static SqlValue Distance(ReadOnlySpan<SqlValue> arguments, long insert, long delete, long replace)
    {
        (int from, int to) = (Texts.CountCharacters(arguments[0].Text), Texts.CountCharacters(arguments[1].Text));
        if (from == 0 || to == 0)
            return Cell.Number((int)((to * insert) + (from * delete)));
        if (Math.Max(from, to) > LengthMax)
            throw new SqlException(SqlState.InvalidParameterValue,
                $"levenshtein argument exceeds maximum length of {LengthMax} characters");

        // The cost of turning each prefix of the source into the part of the target that has been read.
        Span<long> costs = stackalloc long[from + 1];
        for (int i = 0; i <= from; i++)
            costs[i] = i * delete;
        foreach (Rune wanted in arguments[1].Text.EnumerateRunes())
        {
            (long diagonal, int i) = (costs[0], 0);
            costs[0] += insert;
            foreach (Rune found in arguments[0].Text.EnumerateRunes())
            {
                long best = Math.Min(Math.Min(costs[i] + delete, costs[++i] + insert), diagonal + (found == wanted ? 0 : replace));
                (diagonal, costs[i]) = (costs[i], best);
            }
        }

        // PostgreSQL gives up once the limit is exceeded, and then returns one more than the limit.
        long limit = arguments.Length is 3 or 6 && arguments[^1].Integer >= 0 ? arguments[^1].Integer : long.MaxValue - 1;
        return Cell.Number((int)Math.Min(costs[from], limit + 1));
    }

    private static string Soundex(string text)
    {
        StringBuilder code = new();
        for (int i = 0; i < text.Length && code.Length < SoundexLength; i++)
        {
            if (char.IsAsciiLetter(text[i]) && (code.Length == 0 || (DigitOf(text[i]) != '0' && DigitOf(text[i]) != DigitOf(text[i - 1]))))
                code.Append(code.Length == 0 ? char.ToUpperInvariant(text[i]) : DigitOf(text[i]));
        }

        return code.Length == 0 ? "" : code.ToString().PadRight(SoundexLength, '0');

        static char DigitOf(char letter) => char.IsAsciiLetter(letter) ? SoundexDigits[(letter | 0x20) - 'a'] : letter;
    }

    /// <summary>Lawrence Philips's Metaphone (1990), in PostgreSQL's variant.</summary>
    private static string Metaphone(string text, long length)
    {
        if (text.Length == 0)
            return "";
        if (Math.Max(Encoding.UTF8.GetByteCount(text), length) > LengthMax)
            throw new SqlException(SqlState.InvalidParameterValue, $"argument or output exceeds the maximum length of {LengthMax} bytes");
        if (length <= 0)
            throw new SqlException(SqlState.EmptyString, "output cannot be empty string");

        // The spaces let the rules look before and after the word.
        IEnumerable<char> letters = Texts.ToUtf8(text).Select(static each => char.IsAsciiLetter((char)each) ? (char)(each & ~0x20) : ' ');
        string word = $"    {string.Concat(letters)}    ";
        int at = word.Length - word.AsSpan().TrimStart().Length;
        (string code, int taken) = word.AsSpan(at) switch
        {
            ['A', 'E', ..] or ['G' or 'K' or 'P', 'N', ..] or ['W', 'R', ..] => (word.Substring(at + 1, 1), 2),
            ['W', 'H' or 'A' or 'E' or 'I' or 'O' or 'U', ..] => (word[at + 1] == 'H' ? "H" : "W", 2),
            ['X', ..] => ("S", 1),
            ['A' or 'E' or 'I' or 'O' or 'U', ..] => (word.Substring(at, 1), 1),
            _ => ("", 0),
        };
        for (at += taken; at < word.Length; at += taken)
        {
            (string sound, taken) = word[at] == word[at - 1] && word[at] != 'C' ? ("", 1) : SoundOf(word.AsSpan(0, at), word.AsSpan(at));
            code += sound;
        }

        return code[..(int)Math.Min(code.Length, length)];
    }

    /// <summary>Returns the sound of the next letters, and how many of them it takes.</summary>
    private static (string Sound, int Taken) SoundOf(ReadOnlySpan<char> before, ReadOnlySpan<char> rest) => rest switch
    {
        ['B', ..] when before[^1] == 'M' => ("", 1),
        ['C', 'I', 'A', ..] => ("X", 2),
        ['C', 'E' or 'I' or 'Y', ..] => (before[^1] == 'S' ? "" : "S", 1),
        ['C', 'H', var next, ..] => (next == 'R' || before[^1] == 'S' ? "K" : "X", 2),
        ['D', 'G', 'E' or 'I' or 'Y', ..] => ("J", 2),
        ['G', 'H', ..] => before[^3] is 'B' or 'D' or 'H' || before[^4] == 'H' ? ("", 1) : ("F", 2),
        ['G', 'N', ' ', ..] or ['G', 'N', 'E', 'D', ..] => ("", 1),
        ['G', 'E' or 'I' or 'Y', ..] => ("J", 1),
        ['H', ..] when before[^1] is 'C' or 'G' or 'P' or 'S' or 'T' => ("", 1),
        ['H' or 'W' or 'Y', 'A' or 'E' or 'I' or 'O' or 'U', ..] => (rest[..1].ToString(), 1),
        ['K', ..] when before[^1] == 'C' => ("", 1),
        ['P', 'H', ..] or ['V', ..] => ("F", 1),
        ['S' or 'T', 'I', 'A' or 'O', ..] => ("X", 1),
        ['S', 'H', ..] => ("X", 2),
        ['S', 'C', 'H', 'W', ..] => ("X", 3),
        ['T', 'H', ..] => ("0", 2),
        ['C' or 'G' or 'Q', ..] => ("K", 1),
        ['D', ..] => ("T", 1),
        ['X', ..] => ("KS", 1),
        ['Z', ..] => ("S", 1),
        ['B' or 'F' or (>= 'J' and <= 'N') or 'P' or 'R' or 'S' or 'T', ..] => (rest[..1].ToString(), 1),
        _ => ("", 1),
    };
}
