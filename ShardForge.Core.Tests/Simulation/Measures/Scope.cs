namespace ShardForge.Tests.Simulation;

/// <summary>The code that keeps data, as <c>Scope.txt</c> lists it.</summary>
internal static class Scope
{
    private static readonly string[] s_lines = [.. ReadLines("Scope.txt")];

    /// <summary>Whether a source file, whose path is relative to the library's folder, is measured.</summary>
    public static bool Contains(string path) => IsListed('+', path) && !IsListed('-', path);

    /// <summary>Returns the lines of one of this program's lists, without comments.</summary>
    public static IEnumerable<string> ReadLines(string list)
    {
        using StreamReader reader = new(typeof(Scope).Assembly.GetManifestResourceStream(list)!);
        while (reader.ReadLine() is { } line)
        {
            if (line.Split('#')[0].Trim() is [_, ..] entry)
                yield return entry;
        }
    }

    private static bool IsListed(char sign, string path) => Array.Exists(s_lines, line =>
        line[0] == sign && line[2..].Split(':')[0] is var start
        && path.StartsWith(start, StringComparison.Ordinal) && path[start.Length..] is ['/' or '.', ..]);
}
