using System.Diagnostics;
using System.Text.Json;
using ShardForge.Tests.Cluster;

namespace ShardForge.Tests.Docs;

/// <summary>How the library builds inside the build of an application that references its project.</summary>
public sealed class BuildTests
{
    [Test]
    public async Task The_build_of_an_application_elsewhere_runs_no_analyser_of_the_library_and_fails_for_none_of_its_warnings()
    {
        using TempFolder elsewhere = new();
        Assert.That(await EvaluateAsync(elsewhere), Is.EqualTo(("false", "False")));
        Assert.That(await EvaluateAsync(RepositoryFiles.Root), Is.EqualTo(("", "True")), "here both are on");
    }

    private static async Task<(string RunAnalyzers, string TreatWarningsAsErrors)> EvaluateAsync(string folder)
    {
        ProcessStartInfo start = new("dotnet",
            ["msbuild", Path.Combine(RepositoryFiles.Root, "ShardForge.Core", "ShardForge.Core.csproj"), "-p:Configuration=Release",
                "-getProperty:RunAnalyzers", "-getProperty:TreatWarningsAsErrors"])
        {
            WorkingDirectory = folder,
            RedirectStandardOutput = true,
            UseShellExecute = false,
            Environment = { ["CI"] = "true" },
        };
        using Process process = Process.Start(start)!;
        string text = await process.StandardOutput.ReadToEndAsync();
        await process.WaitForExitAsync();
        Assert.That(process.ExitCode, Is.Zero, text);
        JsonElement properties = JsonElement.Parse(text).GetProperty("Properties");
        return (properties.GetProperty("RunAnalyzers").GetString()!, properties.GetProperty("TreatWarningsAsErrors").GetString()!);
    }
}
