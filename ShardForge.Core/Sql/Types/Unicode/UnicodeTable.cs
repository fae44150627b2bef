using System.Globalization;

namespace ShardForge.Sql.Types.Unicode;

/// <summary>Reads one of the Unicode tables that are embedded in the assembly. <c>generate.py</c> writes them.</summary>
/// <remarks><code>
/// [to_upper]           a section
/// 61:41 62:42 …        a mapping: a code point, then what it maps to; all numbers are hexadecimal
/// [space]
/// 9 E 20 21 …          a set: the first member of each range, then the first code point after that range
/// </code></remarks>
internal sealed class UnicodeTable
{
    private readonly Dictionary<string, List<string>> _sections = [];

    public UnicodeTable(string name)
    {
        using Stream stream = typeof(UnicodeTable).Assembly.GetManifestResourceStream(name)
            ?? throw new InvalidOperationException($"The embedded resource {name} is missing from the assembly.");
        using StreamReader reader = new(stream);
        List<string> section = [];
        while (reader.ReadLine() is { } line)
        {
            if (line is ['[', .. var title, ']'])
                _sections[title] = section = [];
            else if (line is not ['#', ..])
                section.AddRange(line.Split(' ', StringSplitOptions.RemoveEmptyEntries));
        }
    }

    public string GetText(string section) => _sections[section][0];

    public CodePointSet GetSet(string section) => new([.. _sections[section].Select(Parse)]);

    public Dictionary<int, int[]> GetSequences(string section) => _sections[section]
        .Select(static item => Array.ConvertAll(item.Split(':'), Parse)).ToDictionary(static item => item[0], static item => item[1..]);

    public Dictionary<int, int> GetMapping(string section) =>
        GetSequences(section).ToDictionary(static item => item.Key, static item => item.Value[0]);

    private static int Parse(string number) => int.Parse(number, NumberStyles.AllowHexSpecifier, CultureInfo.InvariantCulture);
}

/// <summary>An inversion list: a code point is a member if an odd number of boundaries are at or below it.</summary>
internal sealed class CodePointSet(int[] boundaries)
{
    public bool Contains(int code) => (Array.BinarySearch(boundaries, code) is var index && index >= 0 ? index + 1 : ~index) % 2 == 1;
}
