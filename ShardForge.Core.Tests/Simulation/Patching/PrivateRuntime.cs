using System.Runtime.InteropServices;

namespace ShardForge.Tests.Simulation;

/// <summary>What is patched into the library beside its hooks, probes and knobs. A seed has the same history in each variant.</summary>
/// <param name="NotesBranches">Whether coverage is measured.</param>
/// <param name="Mutants">The mutants that can be switched on.</param>
internal sealed record Variant(bool NotesBranches, string[] Mutants)
{
    /// <summary>Whether instructions are counted, for a benchmark. This variant has no probes, and runs no seed with faults.</summary>
    public bool CountsWork { get; init; }

    public string Folder => CountsWork ? "scaling" : Mutants.Length > 0 ? "mutants" : NotesBranches ? "coverage" : "app";
}

/// <summary>The patched copies of the installed runtime and of this program, on which the seeds run.</summary>
/// <remarks>
/// <code>
/// private/runtime                            the runtime
/// private/app, coverage, mutants, scaling    this program and a variant of the library, with lists of what each assembly has got
/// </code>
/// Beside each patched file is a stamp that says what it was made from, so only what has changed is patched again.
/// </remarks>
internal static class PrivateRuntime
{
    private static readonly string s_installed = Path.TrimEndingDirectorySeparator(RuntimeEnvironment.GetRuntimeDirectory());
    private static readonly string s_folder = Path.Combine(AppContext.BaseDirectory, "private");

    public static string Host => Path.Combine(s_folder, "runtime", "dotnet");

    /// <summary>The folder of the variant that was prepared.</summary>
    public static string App { get; private set; } = "";

    public static bool IsSupported => OperatingSystem.IsLinux() && RuntimeInformation.ProcessArchitecture == Architecture.X64;

    /// <summary>Makes the copies that were not made from the present builds.</summary>
    public static void Prepare(Variant variant)
    {
        App = Path.Combine(s_folder, variant.Folder);
        string root = Path.GetFullPath(Path.Combine(s_installed, "..", "..", ".."));
        IEnumerable<string> host = Directory.EnumerateFiles(Path.Combine(root, "host"), "*", SearchOption.AllDirectories);
        foreach (string file in host.Concat(Directory.EnumerateFiles(s_installed)).Append(Path.Combine(root, "dotnet")))
            CopyOrPatch(file, Path.Combine(s_folder, "runtime", Path.GetRelativePath(root, file)), new(NotesBranches: false, []));

        foreach (string file in Directory.EnumerateFiles(AppContext.BaseDirectory))
        {
            if (Path.GetExtension(file) is ".dll" or ".json" && CopyOrPatch(file, Path.Combine(App, Path.GetFileName(file)), variant))
                File.Delete(Path.Combine(App, Journal.FileName));
        }
    }

    /// <returns>False if the target was up to date.</returns>
    private static bool CopyOrPatch(string source, string target, Variant variant)
    {
        string name = Path.GetFileNameWithoutExtension(source), stampFile = target + ".stamp";
        Directory.CreateDirectory(Path.GetDirectoryName(target)!);
        if (Probes.FirstSiteOf(name) is null && !(variant.CountsWork && WorkPatch.Assemblies.Contains(name))
            && HookAttribute.All.All(each => each.Hook.Assembly != name))
        {
            if (File.GetLastWriteTimeUtc(target) == File.GetLastWriteTimeUtc(source))
                return false;
            File.Copy(source, target, overwrite: true);
            File.SetLastWriteTimeUtc(target, File.GetLastWriteTimeUtc(source));
            return true;
        }

        string stamp = $"{File.GetLastWriteTimeUtc(source):O} {typeof(Patcher).Module.ModuleVersionId} {variant.NotesBranches} "
            + string.Join(' ', variant.Mutants);
        if (File.Exists(stampFile) && File.ReadAllText(stampFile) == stamp)
            return false;
        File.Delete(stampFile);
        Patcher.Patch(source, target, [s_installed, AppContext.BaseDirectory], variant);
        File.WriteAllText(stampFile, stamp);
        return true;
    }
}
