using System.IO.Hashing;
using System.Text;
using Mono.Cecil;

namespace ShardForge.Tests.Simulation;

/// <summary>Draws <see cref="Mutation"/>s of the <see cref="Scope"/>. The share that the seeds find measures the simulation.</summary>
internal static class Mutants
{
    /// <summary>The sentence for each mutant that changes nothing which a user could notice.</summary>
    /// <remarks>The list is no part of the build, so a command can resume after a survivor has been explained.</remarks>
    public static IReadOnlyDictionary<string, string> Harmless => field ??= File
        .ReadLines(Path.Combine(SourceMap.Folder + ".Tests", "Simulation", "Measures", "Harmless.txt"))
        .Where(static line => line is [not '#', ..]).Select(static line => line.Split(": ", 2))
        .ToDictionary(static line => line[0], static line => line[1], StringComparer.Ordinal);

    public static bool IsName(string bug) => bug.Contains('-', StringComparison.Ordinal);

    /// <summary>Returns the names of some mutants, with their places. The kinds take turns, because fsyncs are few.</summary>
    /// <remarks>A mutant's rank depends only on its name and the seed, so a change of the library keeps most of a draw.</remarks>
    public static Dictionary<string, string> Draw(int count, long seed) => FindAll()
        .OrderBy(each => XxHash3.HashToUInt64(Encoding.UTF8.GetBytes(each.Name), seed))
        .GroupBy(static each => each.Kind, StringComparer.Ordinal).SelectMany(static kind => kind.Index())
        .OrderBy(static each => each.Index).Take(count)
        .ToDictionary(static each => each.Item.Name, static each => each.Item.Place, StringComparer.Ordinal);

    /// <summary>Returns some bugs, and for those that are mutants their places.</summary>
    public static Dictionary<string, string> Locate(IEnumerable<string> bugs)
    {
        Dictionary<string, string> places = FindAll().ToDictionary(static each => each.Name, static each => each.Place);
        return bugs.ToDictionary(static bug => bug, bug => places.GetValueOrDefault(bug, ""));
    }

    private static IEnumerable<(string Kind, string Name, string Place)> FindAll()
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

        return all.DistinctBy(static each => each.Name, StringComparer.Ordinal);
    }
}
