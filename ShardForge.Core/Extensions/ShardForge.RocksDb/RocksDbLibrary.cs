using System.Reflection;
using System.Runtime.InteropServices;

namespace ShardForge.RocksDb;

/// <summary>Loads RocksDB's native library once, so that a missing one is a configuration error before any file is touched.</summary>
internal static class RocksDbLibrary
{
    /// <summary>One of the newest functions that the engine calls. An older library of the operating system lacks it.</summary>
    private const string NewestFunction = "rocksdb_get_livefiles_storage_info";

    private static readonly Lazy<string?> s_problem = new(TryLoad);

    /// <exception cref="ConfigurationException">The library is missing or too old.</exception>
    public static void Load()
    {
        if (s_problem.Value is { } problem)
        {
            throw new ConfigurationException("StorageEngine",
                $"RocksDB's native library for {RuntimeInformation.RuntimeIdentifier} cannot be used. Copy it from the NuGet package "
                + $"RocksDB (11.12 or later) into {AppContext.BaseDirectory}. Nothing was changed. {problem}");
        }
    }

    private static string? TryLoad()
    {
        Assembly assembly = typeof(RocksDbLibrary).Assembly;
        bool isMusl = RuntimeInformation.RuntimeIdentifier.Contains("musl", StringComparison.Ordinal);
        try
        {
            nint library = NativeLibrary.Load(isMusl ? $"{RocksDbNative.Library}-musl" : RocksDbNative.Library, assembly, searchPath: null);
            NativeLibrary.GetExport(library, NewestFunction);
            NativeLibrary.SetDllImportResolver(assembly, (_, _, _) => library);
            return null;
        }
        catch (Exception error) when (error is DllNotFoundException or BadImageFormatException or EntryPointNotFoundException)
        {
            return error.Message;
        }
    }
}
