using System.Diagnostics;

namespace ShardForge.Tests.Compatibility.Upgrade;

/// <summary>A program that omits a setting gets the default that it had in each release.</summary>
[Category("Upgrade")]
[Category("Compatibility")]
public sealed class ReleasedDefaultTests
{
    [Test]
    public async Task No_default_has_changed([ValueSource(typeof(Builds), nameof(Builds.Releases))] string name)
    {
        string[] released = await ListAsync(Enum.Parse<Build>(name));
        Assert.That(released, Has.Length.GreaterThan(100));
        Assert.That(released.Except(await ListAsync(Build.Present)), Is.Empty);
    }

    private static async Task<string[]> ListAsync(Build build)
    {
        using Process driver = Process.Start(new ProcessStartInfo("dotnet", ["exec", Builds.Find(build), "defaults"])
        {
            RedirectStandardOutput = true,
            UseShellExecute = false,
        })!;
        return (await driver.StandardOutput.ReadToEndAsync()).Split('\n');
    }
}
