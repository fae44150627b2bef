using System.Runtime.CompilerServices;
using System.Text;

namespace ShardForge.Tests.Sql;

/// <summary>
/// Runs a file of golden test cases. Each case is the input, a line of four dashes, the expected output and an empty line.
/// </summary>
/// <remarks><c>SHARDFORGE_REWRITE=1</c> rewrites the expected output. Review the diff like code.</remarks>
internal static class GoldenCases
{
    private const string Divider = "----";

    public static void Check(string file, Func<string, string> answer, [CallerFilePath] string caller = "")
    {
        bool rewrites = Environment.GetEnvironmentVariable("SHARDFORGE_REWRITE") == "1";
        string source = Path.Combine(Path.GetDirectoryName(caller)!, file);
        string copy = Path.Combine(AppContext.BaseDirectory, "Sql", Path.GetFileName(Path.GetDirectoryName(caller)!), file);
        StringBuilder written = new();
        List<string> wrong = [];
        foreach ((string input, string? expected) in ReadWithComments(rewrites ? source : copy))
        {
            if (expected is null)
            {
                written.Append(input).Append("\n\n");
                continue;
            }

            string actual = answer(input).TrimEnd('\n');
            if (actual != expected)
                wrong.Add($"{input}\nexpected\n{expected}\nactual\n{actual}\n");
            written.Append(input).Append('\n').Append(Divider).Append('\n').Append(actual).Append("\n\n");
        }

        if (rewrites)
            File.WriteAllText(source, written.ToString().TrimEnd('\n') + "\n");
        else
            Assert.That(wrong, Is.Empty, $"{file}; SHARDFORGE_REWRITE=1 writes it anew");
    }

    /// <summary>Returns the cases of a file in their order.</summary>
    public static IEnumerable<(string Input, string Expected)> Read(string path) =>
        ReadWithComments(path).Where(static each => each.Expected is not null).Select(static each => (each.Input, each.Expected!));

    // A comment has no expected answer.
    private static IEnumerable<(string Input, string? Expected)> ReadWithComments(string path)
    {
        foreach (string part in File.ReadAllText(path).Split("\n\n", StringSplitOptions.RemoveEmptyEntries))
        {
            string[] lines = part.Trim('\n').Split('\n');
            int divider = Array.IndexOf(lines, Divider);
            yield return divider < 0 ? (string.Join('\n', lines), lines[0].StartsWith('#') ? null : "")
                : (string.Join('\n', lines[..divider]), string.Join('\n', lines[(divider + 1)..]));
        }
    }
}
