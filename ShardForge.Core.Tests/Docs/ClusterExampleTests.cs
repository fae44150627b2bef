using System.Text.RegularExpressions;

namespace ShardForge.Tests.Docs;

/// <summary>People copy examples, so each one that sets up a cluster keeps strangers out of it.</summary>
public sealed partial class ClusterExampleTests
{
    [Test]
    public void Every_example_of_a_cluster_has_a_secret()
    {
        IEnumerable<(string Path, string Text)> blocks =
            from page in RepositoryFiles.Pages
            from block in CodeBlock().Matches(File.ReadAllText(Path.Combine(RepositoryFiles.Root, page)))
            select (page, block.Value);
        IEnumerable<(string Path, string Text)> samples =
            from path in Directory.EnumerateFiles(Path.Combine(RepositoryFiles.Root, "samples"), "*", SearchOption.AllDirectories)
            where Path.GetExtension(path) is ".cs" or ".json" or ".yaml" && !path.Split(Path.DirectorySeparatorChar).Any(IsBuildOutput)
            select (path, File.ReadAllText(path));
        (string Path, string Text)[] clusters = [.. blocks.Concat(samples).Where(static example => Peers().IsMatch(example.Text))];
        Assert.That(clusters, Is.Not.Empty);
        Assert.That(
            clusters.Where(static example => !example.Text.Contains("ClusterSecret", StringComparison.Ordinal))
                .Select(static example => example.Path),
            Is.Empty);

        static bool IsBuildOutput(string folder) => folder is "bin" or "obj";
    }

    [GeneratedRegex("^ *```.*?^ *```", RegexOptions.Multiline | RegexOptions.Singleline)]
    private static partial Regex CodeBlock();

    [GeneratedRegex(@"(StorageNodes|Members|Join)(""?:| ?=|__|"",)|--(storage-nodes|members|join)\b", RegexOptions.ExplicitCapture)]
    private static partial Regex Peers();
}
