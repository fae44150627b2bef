using System.Text.RegularExpressions;

namespace ShardForge.Tests.Docs;

/// <summary>A Markdown page in docs/reference, as the tests that compare it with the code read it.</summary>
internal sealed partial class ReferencePage(string name)
{
    private readonly string _path = Path.Combine(RepositoryFiles.Root, "docs", "reference", name);

    /// <summary>The contents of all code spans in a text.</summary>
    public static string[] CodeIn(string text) => [.. CodeSpan().Matches(text).Select(static match => match.Value.Trim('`'))];

    /// <summary>The text between a heading and the next heading of any level.</summary>
    public string Section(string heading)
    {
        string[] lines = [.. File.ReadLines(_path).SkipWhile(line => !line.EndsWith($"# {heading}", StringComparison.Ordinal))];
        Assert.That(lines, Is.Not.Empty, $"{name} has no heading '{heading}'.");
        return string.Join('\n', lines.Skip(1).TakeWhile(static line => !line.StartsWith('#')));
    }

    /// <summary>The cells of each row of a section's table, without the header.</summary>
    public string[][] Rows(string heading) =>
    [
        .. Section(heading).Split('\n').Where(static line => line.StartsWith('|')).Skip(2)
            .Select(static line => line[1..^1].Split('|', StringSplitOptions.TrimEntries)),
    ];

    /// <summary>
    /// Asserts that the text between <c>&lt;!-- marker --&gt;</c> and <c>&lt;!-- end of marker --&gt;</c> is this table. With
    /// <c>SHARDFORGE_REWRITE=1</c>, it writes the table there instead.
    /// </summary>
    public void AssertGenerated(string marker, string[] header, IEnumerable<string[]> rows)
    {
        IEnumerable<string> lines = rows.Select(Line).Prepend($"|{string.Concat(header.Select(static _ => "---|"))}").Prepend(Line(header));
        string expected = $"\n\n{string.Join('\n', lines)}\n\n", page = File.ReadAllText(_path), opening = $"<!-- {marker} -->";
        int begin = page.IndexOf(opening, StringComparison.Ordinal) + opening.Length;
        int end = page.IndexOf($"<!-- end of {marker} -->", StringComparison.Ordinal);
        if (Environment.GetEnvironmentVariable("SHARDFORGE_REWRITE") == "1")
            File.WriteAllText(_path, page[..begin] + expected + page[end..]);
        else
            Assert.That(page[begin..end], Is.EqualTo(expected), $"{name} is out of date. Run this test with SHARDFORGE_REWRITE=1.");

        static string Line(string[] cells) =>
            $"| {string.Join(" | ", cells.Select(static cell => cell.Replace("|", @"\|", StringComparison.Ordinal)))} |";
    }

    [GeneratedRegex("`[^`]+`")]
    private static partial Regex CodeSpan();
}
