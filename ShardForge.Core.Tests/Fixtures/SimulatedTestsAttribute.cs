using System.Runtime.InteropServices;
using NUnit.Framework.Interfaces;
using NUnit.Framework.Internal;

namespace ShardForge.Tests;

/// <summary>Marks the tests of an assembly that the simulation runs, as <c>Simulation/Suite/Tests.txt</c> lists them.</summary>
/// <remarks>
/// A test with the category <c>Simulated</c> gets its verdict in virtual time. Its own project leaves that category out, and the
/// simulation's project runs exactly that category, so no test can fall between them. Where the simulation cannot run, nothing is marked.
/// </remarks>
[AttributeUsage(AttributeTargets.Assembly)]
public sealed class SimulatedTestsAttribute : NUnitAttribute, IApplyToTest
{
    private const string Root = "ShardForge.Tests.";

    public void ApplyToTest(Test test)
    {
        if (!OperatingSystem.IsLinux() || RuntimeInformation.ProcessArchitecture != Architecture.X64)
            return;
        using StreamReader reader = new(typeof(SimulatedTestsAttribute).Assembly.GetManifestResourceStream("Tests.txt")!);
        ILookup<char, string> lines = reader.ReadToEnd().Split('\n', StringSplitOptions.RemoveEmptyEntries | StringSplitOptions.TrimEntries)
            .ToLookup(static line => line[0], static line => line[1..].TrimStart());
        foreach (ITest each in LeavesOf(test))
        {
            string name = each.FullName[Root.Length..];
            if (lines['-'].Any(part => name.Contains(part, StringComparison.Ordinal)))
                continue;
            bool isSimulated = lines['+'].Any(start => name.StartsWith(start, StringComparison.Ordinal));
            if (isSimulated)
                each.Properties.Add(PropertyNames.Category, "Simulated");
            if (isSimulated || lines['~'].Any(start => name.StartsWith(start, StringComparison.Ordinal)))
                each.Properties.Set("NameInSimulation", name);
        }
    }

    private static IEnumerable<ITest> LeavesOf(ITest test) =>
        test.RunState != RunState.Runnable ? [] : test.IsSuite ? test.Tests.SelectMany(LeavesOf) : [test];
}
