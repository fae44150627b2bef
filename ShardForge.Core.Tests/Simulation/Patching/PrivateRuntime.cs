using System.Runtime.InteropServices;

namespace ShardForge.Tests.Simulation;

/// <summary>The patched copies of the installed runtime and of this program, on which the seeds run.</summary>
/// <remarks>
/// <code>
/// private/dotnet, host, shared    the runtime
/// private/app                     this program and the library, with a list of probes beside each assembly that has some
/// </code>
/// </remarks>
internal static class PrivateRuntime
{
    private static readonly string s_installed = Path.TrimEndingDirectorySeparator(RuntimeEnvironment.GetRuntimeDirectory());
    private static readonly string s_folder = Path.Combine(AppContext.BaseDirectory, "private");

    public static string Host => Path.Combine(s_folder, "dotnet");

    public static string App => Path.Combine(s_folder, "app");

    public static bool IsSupported => OperatingSystem.IsLinux() && RuntimeInformation.ProcessArchitecture == Architecture.X64;

    /// <summary>Makes the copies, unless they were made from the present builds.</summary>
    public static void Prepare()
    {
        string[] own = [.. Directory.EnumerateFiles(AppContext.BaseDirectory).Order(StringComparer.Ordinal)];
        string stampFile = Path.Combine(s_folder, "stamp");
        string stamp = string.Join('\n', own.Append(s_installed).Select(static file => $"{file} {File.GetLastWriteTimeUtc(file):O}"));
        if (File.Exists(stampFile) && File.ReadAllText(stampFile) == stamp)
            return;
        if (Directory.Exists(s_folder))
            Directory.Delete(s_folder, recursive: true);
        string root = Path.GetFullPath(Path.Combine(s_installed, "..", "..", ".."));
        IEnumerable<string> host = Directory.EnumerateFiles(Path.Combine(root, "host"), "*", SearchOption.AllDirectories);
        foreach (string file in host.Concat(Directory.EnumerateFiles(s_installed)).Append(Path.Combine(root, "dotnet")))
            CopyOrPatch(file, Path.Combine(s_folder, Path.GetRelativePath(root, file)));
        foreach (string file in own.Where(static file => Path.GetExtension(file) is ".dll" or ".json"))
            CopyOrPatch(file, Path.Combine(App, Path.GetFileName(file)));
        File.WriteAllText(stampFile, stamp);
    }

    private static void CopyOrPatch(string source, string target)
    {
        string name = Path.GetFileNameWithoutExtension(source);
        Directory.CreateDirectory(Path.GetDirectoryName(target)!);
        if (Probes.FirstSiteOf(name) is null && HookAttribute.All.All(each => each.Hook.Assembly != name))
            File.Copy(source, target);
        else if (Patcher.Patch(source, target, [s_installed, AppContext.BaseDirectory]) is [_, ..] probes)
            File.WriteAllLines(Probes.ListOf(App, name), probes);
    }
}
