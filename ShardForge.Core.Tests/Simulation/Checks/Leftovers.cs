using System.Runtime.CompilerServices;
using ShardForge.Common;
using ShardForge.Node;
using ShardForge.Node.Disks;
using ShardForge.Replication;
using ShardForge.Storage.Lsm;

namespace ShardForge.Tests.Simulation;

/// <summary>Checks that a healthy cluster without clients gives back the space, the files and the memory that nothing refers to.</summary>
internal static class Leftovers
{
    public static async Task CheckAsync(World world, Dice dice)
    {
        // An archive whose buffer is smaller than a segment sends one buffer every 30 seconds, and reads its backlog from a file.
        bool isSlow = world.Plan.Workloads.Contains("schedule")
            && LimitKnobs.Drawn.Contains("ArchiveSender.BufferBytesMax", StringComparison.Ordinal);
        foreach (Machine machine in world.Members)
        {
            await World.UntilAsync($"{machine.Name} keeps nothing that it does not need", () => machine.CallAsync(node =>
                Task.FromResult(node.IsOpen ? Find(node, isSlow).FirstOrDefault() : "it is opening"), otherwise: "it is down"));
        }

        Machine searched = dice.Pick(world.Serving);
        await World.UntilAsync($"{searched.Name} keeps nothing in memory that it does not need", () => searched.CallAsync(
            static node => Task.FromResult(node.IsOpen ? HeldMemory.Find(node.Db!.Node) : "it is opening"), otherwise: "it is down"));
    }

    /// <summary>Stops a node, which must end and close all its files, also if some steps of the stop are slow.</summary>
    public static async Task StopAsync(Machine machine, Dice dice)
    {
        using IDisposable? stalls = dice.OneIn(2) ? RarePaths.Stall(dice.Split(), longest: 20, oneIn: 8) : null;
        using IDisposable? neglect = stalls is null ? Neglect.Begin(dice.Split(), longest: 40) : null;
        SimulatedProcess? process = machine.Node?.Process;
        await Quiescence.StopAsync(machine);
        OpenFiles.RequireNone(process, "has stopped its node");
    }

    /// <summary>Lists the SSTables and manifests in the directory of an open engine that it does not use.</summary>
    public static IEnumerable<string> FindUnused(LsmEngine engine, IFileSystem files, string directory)
    {
        LsmContents contents = ContentsOf(engine);
        HashSet<ulong> tables = [.. contents.Versions.Current.Levels.SelectMany(static level => level).Select(static each => each.Number)];
        return LsmFiles.List(files, directory).Where(file => file.Kind == LsmFileKind.Table ? !tables.Contains(file.Number)
            : file.Kind == LsmFileKind.Manifest && file.Number != contents.Versions.ManifestNumber)
            .Select(static file => file.Path);
    }

    private static IEnumerable<string> Find(NodeProcess process, bool hasSlowFeed)
    {
        (NodeRuntime node, IFileSystem files) = (process.Db!.Node, process.Process.Disk!.Durability.Unsynced.Visible);
        OpenFiles.FreeRetired();
        IEnumerable<string> snapshots = node.Telemetry.GetStorageStatistics().OpenSnapshots > 0 ? ["a snapshot of an engine"] : [];
        return node.Disks.Present.Where(static disk => disk.Failure is null).SelectMany(OnDisk).Where(TakesSpace).Concat(snapshots);

        // An encrypted file whose header has found the disk full stays empty until the next open.
        bool TakesSpace(string path)
        {
            if (path.EndsWith(".changes", StringComparison.Ordinal) && hasSlowFeed)
                return false;
            using IFile? file = files.FileExists(path) ? files.Open(path, FileOpenMode.Read) : null;
            return file is not { Length: 0 };
        }

        IEnumerable<string> OnDisk(Disk disk) =>
        [
            .. files.ListDirectories(disk.TemporaryDirectory),
            .. files.ListFiles(disk.TemporaryDirectory).Where(path => node.Cold is null || Path.GetFileName(path) != "cold-cache"),

            // The next clean stop replaces a half-written end file.
            .. files.ListFiles(disk.LogDirectory).Where(path => disk != node.Disks.LogDisk
                || (Path.GetExtension(path) == ".new" && Path.GetFileName(path) != "end.new")),
            .. files.ListFiles(disk.LogDirectory).Where(static path => Path.GetExtension(path) == ".free").Skip(4),
            .. files.ListDirectories(disk.ShardsDirectory).SelectMany(folder => OfReplica(folder, files.ListDirectories(folder))),
        ];

        IEnumerable<string> OfReplica(string folder, IReadOnlyList<string> generations)
        {
            if (node.Metadata.Replica is { } metadata && folder == node.Disks.Home.DirectoryOf(metadata.Replica))
                return generations.Skip(1);
            if (node.Replicas.FirstOrDefault(each => each.Options.Directory == folder) is not ShardReplica replica)
                return generations;
            string current = $"{folder}/{replica.Handle.Generation}";
            return generations.Except([current]).Concat(replica.Engine is LsmEngine engine ? FindUnused(engine, files, current) : []);
        }
    }

    [UnsafeAccessor(UnsafeAccessorKind.Field, Name = "_contents")]
    private static extern ref LsmContents ContentsOf(LsmEngine engine);
}
