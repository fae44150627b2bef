using System.Text.RegularExpressions;
using ShardForge.Tests.Docs;

namespace ShardForge.Tests.Architecture;

/// <summary>Forced garbage collections pause the clusters of all tests in the process, which then lose their leaders.</summary>
public sealed partial class ForcedCollectionTests
{
    [Test]
    public void A_test_that_forces_collections_runs_alone()
    {
        string root = Path.Combine(RepositoryFiles.Root, "ShardForge.Core.Tests");
        IEnumerable<string> parallel = Directory.EnumerateFiles(root, "*Tests.cs", SearchOption.AllDirectories)
            .Where(static file => File.ReadAllText(file) is var text && ForcedCollection().IsMatch(text) && !RunsAlone().IsMatch(text));
        Assert.That(parallel.Select(Path.GetFileName), Is.Empty);
    }

    [GeneratedRegex(@"GC\.(Collect\(|GetTotalMemory\((forceFullCollection: )?true)", RegexOptions.ExplicitCapture, 1000)]
    private static partial Regex ForcedCollection();

    [GeneratedRegex(@"\bNonParallelizable\]", RegexOptions.ExplicitCapture, 1000)]
    private static partial Regex RunsAlone();
}
