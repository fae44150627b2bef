using ShardForge.Storage.Lsm;
using ShardForge.Testing;

namespace ShardForge.Tests.Simulation;

/// <summary>The handles of files on simulated disks. A process that has closed its node or engine must have none left.</summary>
internal static class OpenFiles
{
    private static readonly Dictionary<object, (SimulatedProcess Process, string Path)> s_open = new(ReferenceEqualityComparer.Instance);

    public static void Reset() => s_open.Clear();

    /// <summary>Fails the run if a process has a file open.</summary>
    public static void RequireNone(SimulatedProcess? owner, string deed)
    {
        FreeRetired();
        foreach ((SimulatedProcess process, string path) in s_open.Values.Where(each => each.Process == owner))
            Report.Fail($"{process.Name} {deed}, and has left {path} open.");
    }

    /// <summary>Frees what readers have left. The processes share that work, and the one that was to do it may have been killed.</summary>
    public static void FreeRetired() => ReadEpoch.Retire(new Nothing());

    [Hook(typeof(FaultyFile), ".ctor", Kind = HookKind.Observes)]
    public static void OpenHandle(object file, object owner, string path, int life, object content, object reader)
    {
        // A store serves all processes.
        if (!path.StartsWith(SimulatedStore.Folder, StringComparison.Ordinal))
            s_open[file] = (Scheduler.Current.Process, path);
    }

    [Hook(typeof(FaultyFile), nameof(FaultyFile.Dispose), Kind = HookKind.Observes)]
    public static void CloseHandle(object file) => s_open.Remove(file);

    private sealed class Nothing : IRetired
    {
        public void OnUnreachable()
        {
        }
    }
}
