using System.Globalization;

namespace ShardForge.Sql.Catalog;

/// <summary>Reads the data files next to this source file, which are embedded in the assembly as resources.</summary>
internal static class DataFile
{
    /// <summary>Returns a file's lines, without empty lines and comments.</summary>
    public static IEnumerable<string> ReadLines(string name)
    {
        using Stream stream = typeof(DataFile).Assembly.GetManifestResourceStream(name)
            ?? throw new InvalidOperationException($"The assembly lacks {name}.");
        using StreamReader reader = new(stream);
        while (reader.ReadLine() is { } line)
        {
            if (line.Length > 0 && line[0] != '#')
                yield return line;
        }
    }

    public static uint ToOid(string text) => uint.Parse(text, CultureInfo.InvariantCulture);
}
