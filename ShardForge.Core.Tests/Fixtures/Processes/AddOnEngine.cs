using System.Diagnostics;

namespace ShardForge.Tests.Processes;

/// <summary>An engine for the NodeHost process, which does not reference the engine's package.</summary>
/// <param name="Name">The engine's name in settings files.</param>
/// <param name="DependenciesFile">The <c>.deps.json</c> of a project that does reference it.</param>
internal sealed record AddOnEngine(string Name, string DependenciesFile)
{
    /// <summary>Adds options of <c>dotnet exec</c>, which must come before the program's path.</summary>
    public void AddTo(ProcessStartInfo start)
    {
        start.ArgumentList.Add("--depsfile");
        start.ArgumentList.Add(DependenciesFile);
        start.Environment["NODEHOST_ENGINE"] = Name;
    }
}
