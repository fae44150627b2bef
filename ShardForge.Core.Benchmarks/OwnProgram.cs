using System.Diagnostics;

namespace ShardForge.Benchmarks;

/// <summary>Starts this program once more, in another process.</summary>
internal static class OwnProgram
{
    private const string ProfileVariable = "DOTNET_TieredPGO";

    /// <summary>Whether the environment says if hot code is compiled with a profile. Otherwise the project does: it is not.</summary>
    public static bool IsProfileChosen => Environment.GetEnvironmentVariable(ProfileVariable) is not null;

    public static ProcessStartInfo With(IEnumerable<string> args)
    {
        string file = Environment.ProcessPath ?? "dotnet";

        // Run through `dotnet run` this process is the program itself; run as `dotnet x.dll` it is the host, which needs to be told.
        bool isHost = Path.GetFileNameWithoutExtension(file).Equals("dotnet", StringComparison.OrdinalIgnoreCase);
        return new ProcessStartInfo(file, isHost ? args.Prepend(typeof(OwnProgram).Assembly.Location) : args);
    }

    /// <summary>Runs it as .NET runs an application by default: hot code is profiled, and then compiled.</summary>
    public static async Task<int> RunWithProfileAsync(string[] args)
    {
        ProcessStartInfo start = With(args);
        start.Environment[ProfileVariable] = "1";
        using Process child = Process.Start(start) ?? throw new InvalidOperationException("The process was not started.");
        await child.WaitForExitAsync();
        return child.ExitCode;
    }
}
