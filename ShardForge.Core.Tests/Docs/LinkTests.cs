using System.Text.RegularExpressions;

namespace ShardForge.Tests.Docs;

/// <summary>Every relative link in the documentation leads to a file, and its anchor to a heading of that file.</summary>
public sealed partial class LinkTests
{
    private static IEnumerable<string> Pages => RepositoryFiles.Pages.Append("CHANGELOG.md");

    [TestCaseSource(nameof(Pages))]
    public void Every_relative_link_resolves(string page)
    {
        string path = Path.Combine(RepositoryFiles.Root, page);
        IEnumerable<string> links = Link().Matches(ReadProse(path)).Select(static match => match.Groups["target"].Value);
        Assert.That(links.Where(link => !link.Contains("://", StringComparison.Ordinal) && !Resolves(path, link)), Is.Empty);
    }

    private static bool Resolves(string page, string link)
    {
        string[] parts = link.Split('#');
        string target = parts[0].Length == 0 ? page : Path.Combine(Path.GetDirectoryName(page)!, parts[0]);
        return parts.Length == 1 ? Path.Exists(target) : File.Exists(target) && Anchors(target).Contains(parts[1]);
    }

    /// <summary>GitHub makes an anchor from a heading by lowering its case, dropping punctuation and turning spaces into hyphens.</summary>
    private static IEnumerable<string> Anchors(string page) => Heading().Matches(ReadProse(page))
        .Select(static match => Punctuation().Replace(match.Groups["text"].Value.Trim().ToLowerInvariant(), "").Replace(' ', '-'));

    private static string ReadProse(string page) => CodeBlock().Replace(File.ReadAllText(page), "");

    [GeneratedRegex(@"\]\((?<target>[^)\s]+)\)")]
    private static partial Regex Link();

    [GeneratedRegex("^#+ (?<text>.+)$", RegexOptions.Multiline)]
    private static partial Regex Heading();

    [GeneratedRegex(@"[^\w\- ]")]
    private static partial Regex Punctuation();

    [GeneratedRegex("^ *```.*?^ *```", RegexOptions.Multiline | RegexOptions.Singleline)]
    private static partial Regex CodeBlock();
}
