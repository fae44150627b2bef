using System.IO.Hashing;
using System.Reflection;
using System.Runtime.InteropServices;
using System.Runtime.Loader;
using System.Text;
using NUnit.Framework.Api;
using NUnit.Framework.Interfaces;
using NUnit.Framework.Internal;

namespace ShardForge.Tests.Simulation;

/// <summary>The tests of <c>ShardForge.Core.Tests</c> that the simulation can run, as <c>Tests.txt</c> lists them.</summary>
/// <remarks>They are loaded from that project's own output, so the workloads need not wait for its build.</remarks>
internal static class SuiteTests
{
    private const string Name = "ShardForge.Core.Tests", Root = "ShardForge.Tests.", BaseDirectory = "APP_CONTEXT_BASE_DIRECTORY";

    private static readonly string[] s_lines = [.. Scope.ReadLines("Tests.txt")];
    private static readonly string s_folder = Path.Combine(SourceMap.Folder + ".Tests", "bin",
        typeof(SuiteTests).Assembly.GetCustomAttribute<AssemblyConfigurationAttribute>()!.Configuration,
        $"net{Environment.Version.Major}.0");

    public static string File => Path.Combine(s_folder, Name + ".dll");

    /// <summary>The tests, by their full names without the root namespace.</summary>
    /// <exception cref="InvalidOperationException">The tests were not built.</exception>
    public static IReadOnlyDictionary<string, Test> All => field ??= Load();

    /// <summary>Shares out the tests whose names contain a text among so many seeds. A test keeps its seed when others are added.</summary>
    /// <remarks>A vertical bar separates several texts.</remarks>
    public static Func<int, IEnumerable<string>> Deal(string text, int seeds)
    {
        string[] parts = [text, .. text.Split('|', StringSplitOptions.RemoveEmptyEntries)];
        ILookup<ulong, string> hands = All.Keys.Where(name => parts.Any(name.Contains)).Order(StringComparer.Ordinal)
            .ToLookup(name => XxHash3.HashToUInt64(Encoding.UTF8.GetBytes(name)) % (ulong)seeds);
        return hands.Count > 0 ? seed => hands[(ulong)(seed % seeds)]
            : throw new InvalidOperationException($"Tests.txt has no test whose name contains '{text}'.");
    }

    /// <summary>Lets the tests find the files that are copied to their output, until the result is disposed.</summary>
    public static IDisposable UseFolder()
    {
        object? own = AppContext.GetData(BaseDirectory);
        AppContext.SetData(BaseDirectory, s_folder + '/');
        return new Undo(() => AppContext.SetData(BaseDirectory, own));
    }

    private static Dictionary<string, Test> Load()
    {
        if (!System.IO.File.Exists(File))
            throw new InvalidOperationException($"{File} is missing. Build {Name} first.");

        // The tests may ask for a newer version of a package that this program has loaded.
        AssemblyLoadContext.Default.Resolving += static (context, name) =>
            context.Assemblies.FirstOrDefault(each => each.GetName().Name == name.Name)
            ?? Directory.GetFiles(s_folder, name.Name + ".dll").Select(context.LoadFromAssemblyPath).FirstOrDefault();
        AssemblyLoadContext.Default.ResolvingUnmanagedDll += static (_, name) =>
            NativeLibrary.TryLoad(Path.Combine(s_folder, "runtimes", "linux-x64", "native", $"lib{name}.so"), out nint handle) ? handle : 0;
        using IDisposable folder = UseFolder();
        Randomizer.InitialSeed = 1;
        Dictionary<string, Test> all =
            LeavesOf(new DefaultTestAssemblyBuilder().Build(Assembly.Load(Name), new Dictionary<string, object>()))
            .Select(static test => (Name: test.FullName[Root.Length..], Test: test))
            .Where(static each => IsListed(each.Name))
            .DistinctBy(static each => each.Name, StringComparer.Ordinal)
            .ToDictionary(static each => each.Name, static each => each.Test, StringComparer.Ordinal);
        return Array.Find(s_lines, line => line[0] == '+' && !all.Keys.Any(name => name.AsSpan().StartsWith(line.AsSpan(2)))) is { } idle
            ? throw new InvalidOperationException($"No test matches the line '{idle}' of Tests.txt.") : all;
    }

    private static IEnumerable<Test> LeavesOf(ITest test) =>
        test.RunState != RunState.Runnable ? [] : test.IsSuite ? test.Tests.SelectMany(LeavesOf) : [(Test)test];

    private static bool IsListed(string name) =>
        Array.Exists(s_lines, line => line[0] == '+' && name.AsSpan().StartsWith(line.AsSpan(2), StringComparison.Ordinal))
        && !Array.Exists(s_lines, line => line[0] == '-' && name.AsSpan().Contains(line.AsSpan(2), StringComparison.Ordinal));
}
