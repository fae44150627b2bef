using System.Diagnostics;
using ShardForge.Tests.Docs;

namespace ShardForge.Tests.Compatibility.Upgrade;

/// <summary>Builds the newest release, unless <c>SHARDFORGE_RELEASED</c> names a folder that has it, or is "none".</summary>
[SetUpFixture]
public sealed class PreviousBuild
{
    [OneTimeSetUp]
    public async Task BuildAsync()
    {
        if (!string.IsNullOrEmpty(Environment.GetEnvironmentVariable("SHARDFORGE_RELEASED")))
            return;
        using Process building = Process.Start(Path.Combine(RepositoryFiles.Root, ".ci", "released"), [Build.Folder]);
        await building.WaitForExitAsync();
        Assert.That(building.ExitCode, Is.Zero, "the released build could not be made; its output says why");
    }
}
