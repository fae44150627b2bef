using System.Reflection;
using System.Runtime.InteropServices;

namespace ShardForge.RocksDb;

/// <summary>Loads RocksDB's native library once, so that a missing one is a configuration error before any file is touched.</summary>
internal static class RocksDbLibrary
{
    /// <summary>One of the newest functions that the engine calls. An older library of the operating system lacks it.</summary>
    private const string NewestFunction = "rocksdb_get_livefiles_storage_info";

    private static readonly Lazy<Exception?> s_problem = new(TryLoad);

    /// <summary>Whether the C library is musl. The runtime that Alpine builds itself has the distribution's name instead.</summary>
    private static bool IsMusl => RuntimeInformation.RuntimeIdentifier.Contains("musl", StringComparison.Ordinal)
        || RuntimeInformation.RuntimeIdentifier.StartsWith("alpine", StringComparison.Ordinal);

    private static string Name => IsMusl ? $"{RocksDbNative.Library}-musl" : RocksDbNative.Library;

    /// <exception cref="ConfigurationException">The library is missing or too old.</exception>
    public static void Load()
    {
        if (s_problem.Value is not { } problem)
            return;
        (string system, string file) = OperatingSystem.IsWindows() ? ("win", $"{Name}.dll")
            : OperatingSystem.IsMacOS() ? ("osx", $"lib{Name}.dylib") : ("linux", $"lib{Name}.so");
        string cpu = RuntimeInformation.ProcessArchitecture switch
        {
            Architecture.X64 => "x64",
            Architecture.Arm64 => "arm64",
            Architecture other => other.ToString(),
        };
        string inPackage = $"runtimes/{system}-{cpu}/native/{file}", home = AppContext.BaseDirectory;

        // For a library that is not there, the loader's message is only a long list of the paths that it has tried.
        bool isMissing = problem is DllNotFoundException
            && !File.Exists(Path.Combine(home, file)) && !File.Exists(Path.Combine(home, inPackage));
        throw new ConfigurationException("StorageEngine",
            $"RocksDB's native library for {RuntimeInformation.RuntimeIdentifier} {(isMissing ? "is missing" : "cannot be used")}. Copy "
            + $"{inPackage} from the NuGet package RocksDB (11.12 or later) into {home}. Nothing was changed."
            + (isMissing ? "" : $" {problem.Message}"));
    }

    private static Exception? TryLoad()
    {
        Assembly assembly = typeof(RocksDbLibrary).Assembly;
        try
        {
            nint library = NativeLibrary.Load(Name, assembly, searchPath: null);
            NativeLibrary.GetExport(library, NewestFunction);
            NativeLibrary.SetDllImportResolver(assembly, (_, _, _) => library);
            return null;
        }
        catch (Exception error) when (error is DllNotFoundException or BadImageFormatException or EntryPointNotFoundException)
        {
            return error;
        }
    }
}
