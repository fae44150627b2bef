using System.Diagnostics;

namespace ShardForge.Benchmarks;

/// <summary>Starts this program again as a child process.</summary>
internal static class OwnProgram
{
    public static ProcessStartInfo With(IEnumerable<string> args)
    {
        string file = Environment.ProcessPath ?? "dotnet";

        // Under `dotnet x.dll` the process is the .NET host, which needs the assembly's path. Under `dotnet run` it is the program.
        bool isHost = Path.GetFileNameWithoutExtension(file).Equals("dotnet", StringComparison.OrdinalIgnoreCase);
        return new ProcessStartInfo(file, isHost ? args.Prepend(typeof(OwnProgram).Assembly.Location) : args);
    }
}
