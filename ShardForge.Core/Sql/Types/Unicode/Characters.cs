using System.Text;
using ShardForge.Sql.Syntax;

namespace ShardForge.Sql.Types.Unicode;

/// <summary>Case mapping and character classes as PostgreSQL has them under <c>LC_CTYPE=C.UTF-8</c>: one character maps to one.</summary>
/// <remarks>.NET's own mapping depends on the host: <c>"µ".ToUpperInvariant()</c> differs between ICU and invariant mode. An index on
/// <c>upper(name)</c> needs the same entry from every node, so these tables are part of the assembly.</remarks>
internal static class Characters
{
    public static string UnicodeVersion => Tables.Instance.Version;

    /// <summary>The characters that have an upper-case or a lower-case form other than themselves.</summary>
    public static IReadOnlyList<int> Cased => Tables.Instance.Cased;

    public static int ToUpper(int code) => code is >= 'a' and <= 'z' ? code - ('a' - 'A')
        : code < 0x80 ? code : Tables.Instance.ToUpper.GetValueOrDefault(code, code);

    public static int ToLower(int code) => code is >= 'A' and <= 'Z' ? code + ('a' - 'A')
        : code < 0x80 ? code : Tables.Instance.ToLower.GetValueOrDefault(code, code);

    public static string ToUpper(string text) => Ascii.IsValid(text) ? text.ToUpperInvariant() : Map(text, ToUpper);

    public static string ToLower(string text) => Ascii.IsValid(text) ? text.ToLowerInvariant() : Map(text, ToLower);

    /// <summary>Implements <c>initcap</c>. A word is a run of letters and digits.</summary>
    public static string Capitalize(string text)
    {
        bool isInWord = false;
        return Map(text, code =>
        {
            int mapped = isInWord ? ToLower(code) : ToUpper(code);
            isInWord = IsLetterOrDigit(mapped);
            return mapped;
        });
    }

    public static bool IsLetter(int code) => code < 0x80 ? char.IsAsciiLetter((char)code) : Tables.Instance.Alpha.Contains(code);

    public static bool IsLetterOrDigit(int code) => code is >= '0' and <= '9' || IsLetter(code);

    public static bool IsUpper(int code) => Tables.Instance.Upper.Contains(code);

    public static bool IsLower(int code) => Tables.Instance.Lower.Contains(code);

    public static bool IsSpace(int code) => code < 0x80 ? code is ' ' or (>= '\t' and <= '\r') : Tables.Instance.Space.Contains(code);

    public static bool IsPrintable(int code) => Tables.Instance.Print.Contains(code);

    public static void Append(StringBuilder text, int code)
    {
        if (code <= char.MaxValue)
            text.Append((char)code);
        else
            text.Append(char.ConvertFromUtf32(code));
    }

    private static string Map(string text, Func<int, int> map)
    {
        StringBuilder result = new(text.Length);
        foreach (Rune character in text.EnumerateRunes())
        {
            Interrupts.Spend(8);
            Append(result, map(character.Value));
        }

        return result.ToString();
    }

    /// <summary>The Unicode tables. They are in a separate class, so that ASCII text never loads them.</summary>
    private sealed class Tables(UnicodeTable table)
    {
        public static Tables Instance { get; } = new(new UnicodeTable("Characters.txt"));

        public string Version { get; } = table.GetText("version");

        public Dictionary<int, int> ToUpper { get; } = table.GetMapping("to_upper");

        public Dictionary<int, int> ToLower { get; } = table.GetMapping("to_lower");

        public int[] Cased => field ??= [.. ToUpper.Keys.Union(ToLower.Keys)];

        public CodePointSet Alpha { get; } = table.GetSet("alpha");

        public CodePointSet Upper { get; } = table.GetSet("upper");

        public CodePointSet Lower { get; } = table.GetSet("lower");

        public CodePointSet Space { get; } = table.GetSet("space");

        public CodePointSet Print { get; } = table.GetSet("print");
    }
}
