using System.Text;
using ShardForge.Sql.Syntax;

namespace ShardForge.Sql.Types.Unicode;

/// <summary>The four normalization forms of Unicode (UAX #15), from the embedded tables.</summary>
/// <remarks><see cref="string.Normalize()"/> needs ICU, and leaves text unchanged in invariant mode.</remarks>
internal sealed class Normalizer
{
    // Hangul syllables are computed: a leading consonant, a vowel, and an optional trailing consonant (Unicode, section 3.12).
    private const int FirstSyllable = 0xAC00, FirstLead = 0x1100, FirstVowel = 0x1161, NoTrail = 0x11A7;
    private const int Leads = 19, Vowels = 21, Trails = 28, Syllables = Leads * Vowels * Trails;

    private static readonly Lazy<Normalizer> s_instance = new(static () => new Normalizer(new UnicodeTable("Normalization.txt")));

    private readonly Dictionary<int, int> _classes;
    private readonly Dictionary<int, int[]> _canonical, _compatibility;
    private readonly Dictionary<(int First, int Second), int> _compositions;

    private Normalizer(UnicodeTable table)
    {
        _classes = table.GetMapping("combining_class");
        _canonical = table.GetSequences("canonical");
        _compatibility = table.GetSequences("compatibility");
        CodePointSet excluded = table.GetSet("not_composed");
        _compositions = _canonical.Where(each => !excluded.Contains(each.Key))
            .ToDictionary(static each => (each.Value[0], each.Value[1]), static each => each.Key);
    }

    public static string Normalize(string text, NormalizationForm form) => Ascii.IsValid(text) ? text : s_instance.Value.Apply(text, form);

    private string Apply(string text, NormalizationForm form)
    {
        List<int> codes = new(text.Length);
        foreach (Rune character in text.EnumerateRunes())
        {
            Interrupts.Spend(16);
            Decompose(character.Value, isCompatible: form is NormalizationForm.FormKC or NormalizationForm.FormKD, codes);
            Texts.CheckSize(codes.Count);
        }

        SortMarks(codes);
        StringBuilder result = new(codes.Count);
        foreach (int code in form is NormalizationForm.FormC or NormalizationForm.FormKC ? Compose(codes) : codes)
            Characters.Append(result, code);
        return result.ToString();
    }

    private int ClassOf(int code)
    {
        Interrupts.Spend(8);
        return _classes.GetValueOrDefault(code);
    }

    private void Decompose(int code, bool isCompatible, List<int> codes)
    {
        if (code - FirstSyllable is >= 0 and < Syllables and int syllable)
        {
            codes.Add(FirstLead + (syllable / (Vowels * Trails)));
            codes.Add(FirstVowel + (syllable / Trails % Vowels));
            if (syllable % Trails > 0)
                codes.Add(NoTrail + (syllable % Trails));
        }
        else if (_canonical.TryGetValue(code, out int[]? parts) || (isCompatible && _compatibility.TryGetValue(code, out parts)))
        {
            foreach (int part in parts)
                Decompose(part, isCompatible, codes);
        }
        else
        {
            codes.Add(code);
        }
    }

    /// <summary>Sorts each run of combining marks by class. Marks of one class keep their order.</summary>
    private void SortMarks(List<int> codes)
    {
        for (int start = 0, end = 0; start < codes.Count; start = ++end)
        {
            while (end < codes.Count && ClassOf(codes[end]) != 0)
                end++;
            if (end - start < 2)
                continue;
            foreach ((int index, int mark) in codes[start..end].OrderBy(ClassOf).Index())
                codes[start + index] = mark;
        }
    }

    /// <summary>
    /// Applies canonical composition. A character combines with the last starter unless a character of the same or a higher combining class
    /// is between them.
    /// </summary>
    private List<int> Compose(List<int> codes)
    {
        List<int> composed = new(codes.Count);
        int starter = -1;
        foreach (int code in codes)
        {
            if (starter >= 0 && (starter == composed.Count - 1 || ClassOf(composed[^1]) < ClassOf(code))
                && Compose(composed[starter], code) is { } both)
            {
                composed[starter] = both;
                continue;
            }

            if (ClassOf(code) == 0)
                starter = composed.Count;
            composed.Add(code);
        }

        return composed;
    }

    private int? Compose(int first, int second)
    {
        if (first - FirstLead is >= 0 and < Leads and int lead && second - FirstVowel is >= 0 and < Vowels and int vowel)
            return FirstSyllable + (((lead * Vowels) + vowel) * Trails);
        if (first - FirstSyllable is >= 0 and < Syllables and int syllable && syllable % Trails == 0
            && second - NoTrail is > 0 and < Trails and int trail)
            return first + trail;
        return _compositions.TryGetValue((first, second), out int both) ? both : null;
    }
}
