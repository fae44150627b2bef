using System.Diagnostics;
using Microsoft.Win32.SafeHandles;
using ShardForge.Common;
using ShardForge.Storage.Lsm;

namespace ShardForge.Tests.Simulation;

/// <summary>Makes the real files of a test behave alike on every run and every machine. These hooks apply only to tests.</summary>
internal static class SuiteHooks
{
    private const long VolumeBytes = 100L << 30;

    /// <summary>Empties this process's temporary folder when the result is disposed, because a test that fails leaves its files.</summary>
    public static IDisposable UseTemporaryFolder() => new Undo(static () =>
    {
        Array.ForEach(Directory.GetDirectories(Path.GetTempPath()), static each => Directory.Delete(each, recursive: true));
        Array.ForEach(Directory.GetFiles(Path.GetTempPath()), File.Delete);
    });

    [Hook("ShardForge.Common.PhysicalFileSystem/Native", "Flush", "ShardForge.Core.Storage")]
    public static void TakeTimeOfFsync(SafeFileHandle file, string path)
    {
        ObjectDisposedException.ThrowIf(file.IsClosed, file);
        Scheduler.Sleep(Scheduler.Randomness.Milliseconds(0.1, 1));
    }

    [Hook(typeof(PhysicalFileSystem), nameof(PhysicalFileSystem.ListFiles), Kind = HookKind.Wraps)]
    public static IReadOnlyList<string> SortFiles(PhysicalFileSystem files, string path) =>
        [.. HookAttribute.Original(files).ListFiles(path).Order(StringComparer.Ordinal)];

    [Hook(typeof(PhysicalFileSystem), nameof(PhysicalFileSystem.ListDirectories), Kind = HookKind.Wraps)]
    public static IReadOnlyList<string> SortDirectories(PhysicalFileSystem files, string path) =>
        [.. HookAttribute.Original(files).ListDirectories(path).Order(StringComparer.Ordinal)];

    [Hook(typeof(PhysicalFileSystem), nameof(PhysicalFileSystem.GetFreeBytes))]
    public static long FixFreeBytes(object files, string path) => VolumeBytes / 2;

    [Hook(typeof(PhysicalFileSystem), nameof(PhysicalFileSystem.GetTotalBytes))]
    public static long? FixTotalBytes(object files, string directory) => VolumeBytes;

    [Hook(typeof(IoUringReader), nameof(IoUringReader.TryStart))]
    public static bool RefuseRing(QueuedReads reads, ReadOnlySpan<(int Index, NativeFileReader File)> parts) => false;

    // The engine has no probes, so a thread that only reads would never reach the end of its time slice.
    [Hook(typeof(ReadEpoch), nameof(ReadEpoch.Enter), Kind = HookKind.Observes)]
    public static void CountRead() => Probes.Pass(Probes.Clock);

    [Hook(typeof(Process), nameof(Process.Start), Kind = HookKind.Observes)]
    public static void StartProcess(object process) => SuiteRun.Refuse("It starts a process.");
}
