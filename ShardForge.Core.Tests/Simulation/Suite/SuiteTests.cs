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
/// <remarks>They are loaded from their projects' own output, so the workloads need not wait for those builds.</remarks>
internal static class SuiteTests
{
    private const string Name = "ShardForge.Core.Tests", BaseDirectory = "APP_CONTEXT_BASE_DIRECTORY";

    private static readonly string[] s_files =
    [
        FileOf("", Name),
        .. Directory.GetDirectories(Path.Combine(SourceMap.Folder + ".Tests", "Projects")).Select(Path.GetFileName)
            .Order(StringComparer.Ordinal).Select(static part => FileOf($"Projects/{part}", $"ShardForge.Core.{part}.Tests")),
    ];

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

    public static bool HasCategory(ITest? test, string category) =>
        test is not null && (test.Properties[PropertyNames.Category].Contains(category) || HasCategory(test.Parent, category));

    /// <summary>Lets a test find the files that are copied to its output, until the result is disposed.</summary>
    public static IDisposable UseFolder(Test test) =>
        UseFolder(Array.Find(s_files, file => Path.GetFileNameWithoutExtension(file) == test.TypeInfo!.Assembly.GetName().Name)!);

    private static IDisposable UseFolder(string assembly)
    {
        object? own = AppContext.GetData(BaseDirectory);
        AppContext.SetData(BaseDirectory, Path.GetDirectoryName(assembly) + '/');
        return new Undo(() => AppContext.SetData(BaseDirectory, own));
    }

    private static Dictionary<string, Test> Load()
    {
        if (Array.Find(s_files, static file => !File.Exists(file)) is { } missing)
            throw new InvalidOperationException($"{missing} is missing. Build the solution first.");

        // The tests may ask for a newer version of a package that this program has loaded.
        AssemblyLoadContext.Default.Resolving += static (context, name) =>
            context.Assemblies.FirstOrDefault(each => each.GetName().Name == name.Name)
            ?? s_files.SelectMany(file => Directory.GetFiles(Path.GetDirectoryName(file)!, name.Name + ".dll"))
                .Select(context.LoadFromAssemblyPath).FirstOrDefault();
        AssemblyLoadContext.Default.ResolvingUnmanagedDll += static (_, name) =>
            s_files.Select(file => Path.Combine(Path.GetDirectoryName(file)!, "runtimes", "linux-x64", "native", $"lib{name}.so"))
                .Select(static path => NativeLibrary.TryLoad(path, out nint handle) ? handle : 0).FirstOrDefault(static each => each != 0);

        // Some tests have a variable's value in their names, and a worker, which must find the same names, has no variables.
        foreach (string variable in Environment.GetEnvironmentVariables().Keys)
        {
            if (variable.StartsWith("SHARDFORGE_", StringComparison.Ordinal))
                Environment.SetEnvironmentVariable(variable, null);
        }

        Randomizer.InitialSeed = 1;
        Dictionary<string, Test> all = new(StringComparer.Ordinal);
        foreach (Test test in s_files.SelectMany(TestsOf))
        {
            // Cases can have the same name, as when their arguments are arrays or long texts.
            string? name = (string?)test.Properties.Get("NameInSimulation");
            while (name is not null && !all.TryAdd(name, test))
                name += '+';
        }

        return Scope.ReadLines("Tests.txt").FirstOrDefault(line => line[0] != '-'
            && !all.Keys.Any(name => name.AsSpan().StartsWith(line.AsSpan(2)))) is { } idle
            ? throw new InvalidOperationException($"No test matches the line '{idle}' of Tests.txt.") : all;
    }

    private static string FileOf(string project, string assembly) => Path.Combine(SourceMap.Folder + ".Tests", project, "bin",
        typeof(SuiteTests).Assembly.GetCustomAttribute<AssemblyConfigurationAttribute>()!.Configuration,
        $"net{Environment.Version.Major}.0", assembly + ".dll");

    private static IEnumerable<Test> TestsOf(string file)
    {
        using IDisposable folder = UseFolder(file);
        Assembly assembly = Assembly.Load(Path.GetFileNameWithoutExtension(file));
        return LeavesOf(new DefaultTestAssemblyBuilder().Build(assembly, new Dictionary<string, object>()));
    }

    private static IEnumerable<Test> LeavesOf(ITest test) => test.IsSuite ? test.Tests.SelectMany(LeavesOf) : [(Test)test];
}
