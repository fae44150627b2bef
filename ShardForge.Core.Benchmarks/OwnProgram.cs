using System.Diagnostics;

namespace ShardForge.Benchmarks;

/// <summary>Starts this program again as a child process.</summary>
internal static class OwnProgram
{
    private const string ProfileVariable = "DOTNET_TieredPGO";

    /// <summary>Whether the environment sets dynamic profile-guided optimization (PGO). If not, the project file turns it off.</summary>
    public static bool IsProfileChosen => Environment.GetEnvironmentVariable(ProfileVariable) is not null;

    public static ProcessStartInfo With(IEnumerable<string> args)
    {
        string file = Environment.ProcessPath ?? "dotnet";

        // Under `dotnet x.dll` the process is the .NET host, which needs the assembly's path. Under `dotnet run` it is the program.
        bool isHost = Path.GetFileNameWithoutExtension(file).Equals("dotnet", StringComparison.OrdinalIgnoreCase);
        return new ProcessStartInfo(file, isHost ? args.Prepend(typeof(OwnProgram).Assembly.Location) : args);
    }

    /// <summary>Runs the program with dynamic PGO, which is .NET's default for applications.</summary>
    public static async Task<int> RunWithProfileAsync(string[] args)
    {
        ProcessStartInfo start = With(args);
        start.Environment[ProfileVariable] = "1";
        using Process child = Process.Start(start) ?? throw new InvalidOperationException("The process was not started.");
        await child.WaitForExitAsync();
        return child.ExitCode;
    }
}
