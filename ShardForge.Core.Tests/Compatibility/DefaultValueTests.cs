using ShardForge.Tests.Docs;

namespace ShardForge.Tests.Compatibility;

/// <summary>A program that omits a setting must get the same default as in the release.</summary>
/// <remarks>A default that a release changes leaves the file, and gets an entry in the changelog.</remarks>
public sealed class DefaultValueTests
{
    [Test]
    public void Released_defaults_are_unchanged()
    {
        string[] released = File.ReadAllLines(
            Path.Combine(RepositoryFiles.Root, "ShardForge.Core.Tests", "Compatibility", "Released", "default-values.txt"));
        Assert.That(released, Has.Length.GreaterThan(100));
        Assert.That(released.Except(DefaultValues.Lines()), Is.Empty, "released values that are gone or others now");
    }
}
