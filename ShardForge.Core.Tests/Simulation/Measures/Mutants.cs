using Mono.Cecil;

namespace ShardForge.Tests.Simulation;

/// <summary>Draws <see cref="Mutation"/>s of the <see cref="Scope"/>. The share that the seeds find measures the simulation.</summary>
internal static class Mutants
{
    /// <summary>The sentence for each mutant that changes nothing which a user could notice.</summary>
    public static IReadOnlyDictionary<string, string> Harmless { get; } = Scope.ReadLines("Harmless.txt")
        .Select(static line => line.Split(": ", 2)).ToDictionary(static line => line[0], static line => line[1], StringComparer.Ordinal);

    public static bool IsName(string bug) => bug.Contains('-', StringComparison.Ordinal);

    /// <summary>Returns the names of some mutants, with their places. The kinds take turns, because fsyncs are few.</summary>
    public static Dictionary<string, string> Draw(int count, Dice dice)
    {
        List<(string Kind, string Name, string Place)> all = [];
        using DefaultAssemblyResolver resolver = new();
        resolver.AddSearchDirectory(AppContext.BaseDirectory);
        foreach (string file in Probes.Assemblies.Select(static each => Path.Combine(AppContext.BaseDirectory, each + ".dll")))
        {
            using ModuleDefinition module = ModuleDefinition.ReadModule(file, new() { AssemblyResolver = resolver });
            all.AddRange(Mutation.FindAll(SourceMap.Read(module, file, Scope.Contains))
                .Select(static each => (each.Kind, each.Name, $"{each.Statement.File}:{each.Statement.Start.Line}")));
        }

        return dice.Some(all, all.Count).DistinctBy(static each => each.Name, StringComparer.Ordinal)
            .GroupBy(static each => each.Kind, StringComparer.Ordinal).SelectMany(static kind => kind.Index())
            .OrderBy(static each => each.Index).Take(count)
            .ToDictionary(static each => each.Item.Name, static each => each.Item.Place, StringComparer.Ordinal);
    }
}
