using System.Runtime.CompilerServices;
using ShardForge.Common;
using ShardForge.Consensus;
using ShardForge.Consensus.NodeLog;
using ShardForge.Metadata.Formats;
using ShardForge.Network;
using ShardForge.Node.Membership;
using ShardForge.Node.Purge;
using ShardForge.Storage.Lsm;
using ShardForge.Storage.Lsm.Cold;
using ShardForge.Storage.Lsm.Manifest;
using ShardForge.Testing;

namespace ShardForge.Tests.Simulation;

/// <summary>Checks on one volume that nothing relies on what a power cut could take away.</summary>
/// <remarks>
/// A power cut shows a missing fsync only if it strikes before the next one, and then loses the right change. These rules show it at once.
/// </remarks>
internal sealed class Durability
{
    private const string IncomingObjects = "/.incoming/";

    // A node does without these, or makes them again.
    private static readonly string[] s_volatileNames = ["peer-runs", "end", CurrentFile.ClosedName, DiskReserve.FileName];
    private static readonly Dictionary<IFileSystem, Durability> s_volumes = [];
    private static readonly Dictionary<FaultyContent, SimulatedProcess> s_lastWriters = [];

    // The directories that a thread must fsync before it changes anything else, and before its work ends.
    private static readonly List<(SimulatedThread Thread, Durability Volume, string Directory, string Path)> s_debts = [];

    // The process that has created each segment under its final name, which only a copy of the log does.
    private readonly Dictionary<string, SimulatedProcess> _copiers = new(StringComparer.Ordinal);

    // The files that the present process has opened during its recovery, and the changes of names that it has found.
    private readonly List<string> _opened = [];
    private NameChange[] _inherited = [];

    public Durability(FaultyFileSystem files) => (Unsynced, s_volumes[files]) = (new(files), this);

    public Unsynced Unsynced { get; }

    /// <summary>Whether an fsync has failed since the last boot. No rule holds then, because no later fsync makes up for it.</summary>
    public bool HasFailedFsync { get; set; }

    private IFileSystem Visible => Unsynced.Visible;

    public static void Reset()
    {
        s_volumes.Clear();
        s_lastWriters.Clear();
        s_debts.Clear();
    }

    /// <summary>Checks that the running thread has fsynced the directories in which it has published something.</summary>
    public static void CollectDebts()
    {
        for (int i = 0; i < s_debts.Count; i++)
        {
            (SimulatedThread thread, Durability volume, string directory, string path) = s_debts[i];
            if (thread != Scheduler.Current)
                continue;
            s_debts.RemoveAt(i--);
            if (volume.Unsynced.HasChange(path))
                volume.Fail($"changes the name {path}, and goes on without an fsync of {directory}");
        }
    }

    /// <summary>Notes that the running thread's operation fails, and so changes no name.</summary>
    public static void ForgiveDebts() => s_debts.RemoveAll(static debt => debt.Thread == Scheduler.Current);

    /// <summary>Checks an operation that is about to take effect.</summary>
    public void Check(FileOperation operation)
    {
        (FileOperationKind kind, string path) = (operation.Kind, operation.Path);
        if (kind is FileOperationKind.Look or FileOperationKind.Read)
            return;
        bool fillsNewFile = kind is FileOperationKind.Write or FileOperationKind.Flush && s_debts.Exists(debt => debt.Path == path);
        if (kind == FileOperationKind.FlushDirectory)
            s_debts.RemoveAll(debt => debt.Thread == Scheduler.Current && debt.Directory == path);
        else if (kind != FileOperationKind.Open && !IsIncoming(path) && !fillsNewFile)
            CollectDebts();

        // The link to an ingested file is private until a manifest names it.
        if (kind == FileOperationKind.Rename || (kind == FileOperationKind.Link && IsIncoming(path)))
            CheckPublication(path, operation.NewPath!, replaces: kind == FileOperationKind.Rename);
        else if (kind == FileOperationKind.Delete && Visible.FileExists(path))
            CheckDeletion(path);
        else if (kind == FileOperationKind.Open && !Visible.FileExists(path))
            NoteCreation(path);
        else if (kind == FileOperationKind.Open && _inherited.Length > 0)
            _opened.Add(path);
    }

    /// <summary>Fails the run unless a file is durable with its name.</summary>
    public void RequireFile(string path, string deed)
    {
        if (Unsynced.HasBytes(path) || Unsynced.MayVanish(path))
            Fail($"{deed}, although {path} is not durable");
    }

    /// <summary>Notes the names that the earlier processes have left without an fsync.</summary>
    public void Inherit()
    {
        _inherited = Unsynced.ListChanges();
        _opened.Clear();
    }

    /// <summary>Fails the run if a process that has recovered uses a file which a power cut would take from it.</summary>
    public void RequireInheritance()
    {
        RequireInherited(_opened, "has recovered");
        _inherited = [];
    }

    /// <summary>Fails the run if a stub that names an object of the cold store can come back.</summary>
    public void RequireNoStub(string name)
    {
        foreach (NameChange change in Unsynced.ListChanges().Where(each => each.Old is { } old && ReadStub(old)?.Name == name))
            Fail($"deletes the object {name}, although the removal of its stub {change.Path} is not durable");
    }

    /// <summary>Fails the run unless one of some directories is a durable copy of an engine or an image.</summary>
    public void RequireCopy(string deed, params string[] directories)
    {
        string?[] missing = [.. directories.Where(Visible.DirectoryExists).Select(FindVolatile)];
        if (missing.Length > 0 && !missing.Contains(null))
            Fail($"{deed}, although {missing[0]} is not durable");
    }

    [Hook(typeof(FaultyContent), nameof(FaultyContent.Write), Kind = HookKind.Observes)]
    public static void NoteWriter(FaultyContent content, ReadOnlySpan<byte> bytes, long offset) =>
        s_lastWriters[content] = Scheduler.Current.Process;

    [Hook(typeof(VersionSet), nameof(VersionSet.Apply), Kind = HookKind.Observes)]
    public static void CommitEdit(VersionSet versions, VersionEdit edit, object install)
    {
        foreach ((_, ulong number, _) in edit.Added)
            Of(FilesOf(versions))?.RequireFile(Path.Combine(DirectoryOf(versions), LsmFiles.TableName(number)), "commits a manifest edit");
    }

    [Hook(typeof(ManifestWriter), nameof(ManifestWriter.Append), Kind = HookKind.Observes)]
    public static void AppendEdit(ManifestWriter writer, object edit) => PromiseEdits(writer);

    // Each record of a manifest tells recovery how much of the file was durable when it was written.
    [Hook(typeof(ManifestWriter), "AppendPromise", Kind = HookKind.Observes)]
    public static void PromiseEdits(ManifestWriter writer)
    {
        if (Unsynced.ContentOf(FileOf(writer)) is { } content && Unsynced.DurableLengthOf(content) < writer.DurableOffset)
            Report.Fail($"{Scheduler.Current.Process.Name} promises bytes of {FileOf(writer).Path} that are not durable.");
    }

    // Recovery allows for one torn batch (R29), and the fsync of this one is all that its acknowledgement waits for.
    [Hook(typeof(LogWriter), "WriteOnceThereIsRoom", Kind = HookKind.Observes)]
    public static void WriteBatch(LogWriter writer, ReadOnlySpan<byte> bytes)
    {
        (LogSegmentStore store, string path) = (StoreOf(writer), SegmentOf(writer).Path);
        if (Of(store.Files) is not { } volume)
            return;
        string end = Path.Combine(store.Directory, "end");
        if ((volume.HasOwnBytes(path) ? path : volume.Unsynced.HasChange(end) ? end : volume.Unsynced.FindVanishing(path)) is { } found)
            volume.Fail($"writes a batch of its log, although {found} is not durable");
    }

    [Hook(typeof(ReplicaLog), nameof(ReplicaLog.ResetToSnapshotAsync), Kind = HookKind.Observes)]
    public static void RecordGeneration(
        ReplicaLog log, LogIndex index, Term term, ReadOnlyMemory<byte> configuration, long generation, object committed,
        CancellationToken cancellationToken) => RequireGeneration(log.Replica, generation);

    [Hook(typeof(Consensus.NodeLog.NodeLog), nameof(Consensus.NodeLog.NodeLog.CreateReplicaAsync), Kind = HookKind.Observes)]
    public static void RecordReplica(
        object log, ReplicaId replica, ReadOnlyMemory<byte> descriptor, ReadOnlyMemory<byte> configuration, LogIndex index, Term term,
        CancellationToken cancellationToken)
    {
        if (index != default)
            RequireGeneration(replica, generation: 1);
    }

    // Only the refusal keeps an old copy from serving when it starts again without the peers that knew better (R38).
    [Hook(typeof(RunFile), nameof(RunFile.TryWrite), Kind = HookKind.Wraps)]
    public static bool StoreRuns(RunFile file, DirectoryRun[] runs, string? refusal)
    {
        bool isWritten = HookAttribute.Original(file).TryWrite(runs, refusal);
        if (isWritten && refusal is not null)
            Scheduler.Current.Process.Disk?.Durability.RequireFile(PathOf(file), "has stored its refusal");
        return isWritten;
    }

    // A purge promises that what it has deleted is gone, and drops the keys of such files.
    [Hook(typeof(LeftoverPurge), nameof(LeftoverPurge.Step), Kind = HookKind.Wraps)]
    public static string? EndPurge(LeftoverPurge purge)
    {
        Durability? volume = Scheduler.Current.Process.Disk?.Durability;
        NameChange[] before = volume?.Unsynced.ListChanges() ?? [];
        string? obstacle = HookAttribute.Original(purge).Step();
        foreach (NameChange change in obstacle is null && volume is not null ? volume.Unsynced.ListChanges().Intersect(before) : [])
        {
            if (change.Old is not null && Path.GetExtension(change.Path) is ".sst" or ".seg")
                volume!.Fail($"ends a purge, although the removal of {change.Path} is not durable");
        }

        return obstacle;
    }

    private static void RequireGeneration(ReplicaId replica, long generation)
    {
        if (Invariants.Apply && Scheduler.Current.Process.Disk is { } disk)
        {
            disk.Durability.RequireCopy($"records generation {generation} of {replica} in its log",
                Array.ConvertAll(disk.ShardDirectories, root => $"{root}/shards/{replica}/{generation}"));
        }
    }

    private static Durability? Of(IFileSystem files) => s_volumes.GetValueOrDefault(files.Beneath());

    private static string NameOf(string path) => Path.GetFileName(path);

    private static bool IsIncoming(string path) => path.Contains(IncomingObjects, StringComparison.Ordinal);

    private static bool IsManifest(string path) => NameOf(path).StartsWith("MANIFEST-", StringComparison.Ordinal);

    private void CheckPublication(string source, string target, bool replaces)
    {
        if (!(Visible.FileExists(source) || Visible.DirectoryExists(source)) || (!replaces && Visible.FileExists(target)))
            return;

        // An engine's log is renamed when it is recycled, and has nothing of worth until its first fsync.
        if (Path.GetExtension(target) == ".log")
            return;
        (string directory, string deed) = (Path.GetDirectoryName(target)!, $"publishes {target}");
        if (Unsynced.HasBytes(source) && Path.GetExtension(target) != ".free")
            Fail($"{deed}, although the bytes of {source} are not durable");

        // A copy under a new key, or a stub, has the same content as the file that it replaces, so either may survive.
        bool isStub = Path.GetExtension(target) == ".sst" && ReadStub(source) is not null;
        if (isStub || source.EndsWith(".resealed.new", StringComparison.Ordinal))
            return;
        Owe(target);

        // What is published may depend on any file that was read, and the lock file shows whose the directory is. An open reads the
        // topology only for the node's role before it counts itself in the identity.
        RequireInherited(_opened.Except([source, target, $"{directory}/topology"]).Where(path => Path.GetDirectoryName(path) == directory),
            deed);
        if (Unsynced.MayVanish($"{directory}/LOCK") && NameOf(target) is "redo" or "image")
            Fail($"{deed}, although the lock file beside it is not durable");
        if (Visible.DirectoryExists(source))
            s_debts.Add((Scheduler.Current, this, Path.GetDirectoryName(source)!, target));
        if (!target.Contains("/tmp/", StringComparison.Ordinal) && Unsynced.FindVanishing(directory) is { } parent)
            Fail($"{deed}, although {parent} is not durable");

        // What a file names is durable before it: the manifest before CURRENT, and a moved log before the map of the disks.
        // So is the removal of the replicas from a disk that the map forgets.
        IEnumerable<string> named = NameOf(target) switch
        {
            CurrentFile.Name => Visible.ListFiles(directory).Where(IsManifest).Where(Unsynced.MayVanish),
            "disks" => Visible.ListDirectories("/").SelectMany(root => Visible.ListFiles($"{root}/log")).Where(IsVolatileCopy)
                .Concat(Visible.ListDirectories("/").Select(static root => $"{root}/shards")
                    .Where(path => _inherited.Length == 0 && !Visible.DirectoryExists(path) && Unsynced.HasChange(path))),
            _ => [],
        };
        foreach (string path in named)
            Fail($"{deed}, although {path} is not durable");
    }

    // The marker of an outvoted replica is empty, so its name is all that it has.
    private void NoteCreation(string path)
    {
        if (NameOf(path).StartsWith("differs-", StringComparison.Ordinal))
            Owe(path);
        else if (Path.GetExtension(path) == ".seg")
            _copiers[path] = Scheduler.Current.Process;
    }

    private void CheckDeletion(string path)
    {
        // Without its identity, what comes back in a directory would count as somebody else's.
        if (NameOf(path) == DiskIdentity.FileName && Unsynced.FindReturning(Path.GetDirectoryName(path)!) is { } deleted)
            Fail($"deletes {path}, although the deletion of {deleted} is not durable");

        // The old map would name a log that is gone.
        const string Map = $"{SimulatedDisk.DataDirectory}/disks";
        if (Path.GetExtension(path) == ".seg" && Visible.FileExists(Map) && Unsynced.HasChange(Map) && !_copiers.ContainsKey(path))
            Fail($"deletes {path}, although the map of the disks is not durable");
        bool isObject = path.StartsWith(SimulatedStore.Folder, StringComparison.Ordinal) && !IsIncoming(path);
        if (isObject || NameOf(path) == "node")
            Owe(path);
    }

    // An engine that has run in the directory has kept the other rules, and may have left SSTables that no manifest names.
    private string? FindVolatile(string directory) => Unsynced.FindVanishing(directory) ?? Visible.ListFiles(directory)
        .Where(path => NameOf(path) is "ENGINE" or "CURRENT" or "image"
            || (!Visible.FileExists($"{directory}/LOCK") && !NodeFiles.IsHalfWritten(path)))
        .FirstOrDefault(path => Unsynced.MayVanish(path) || (Unsynced.Find(path) is { HasUnflushed: true } content
            && (!IsManifest(path) || Unsynced.DurableLengthOf(content) == 0)));

    // What a killed process has left half done is nobody's promise.
    private bool HasOwnBytes(string path) =>
        Unsynced.Find(path) is { HasUnflushed: true } content && s_lastWriters.GetValueOrDefault(content) == Scheduler.Current.Process;

    private bool IsVolatileCopy(string path) => Unsynced.Find(path) is not { HandleCount: > 0 }
        && _copiers.GetValueOrDefault(path) == Scheduler.Current.Process && (Unsynced.HasBytes(path) || Unsynced.MayVanish(path));

    private void RequireInherited(IEnumerable<string> paths, string deed)
    {
        foreach (string path in paths.Where(Visible.FileExists))
        {
            if (Unsynced.FindVanishing(path, _inherited) is { } name && !s_volatileNames.Contains(NameOf(path)))
                Fail($"{deed} after reading {path}, although {name} is not durable");
        }
    }

    private ColdStub? ReadStub(string path)
    {
        using IFile? file = Visible.FileExists(path) ? Visible.Open(path, FileOpenMode.Read) : null;
        try
        {
            return file is null ? null : ColdStub.TryRead(file);
        }
        catch (CorruptionException)
        {
            return null;
        }
    }

    private void Owe(string path) => s_debts.Add((Scheduler.Current, this, Path.GetDirectoryName(path)!, path));

    private void Fail(string deed)
    {
        if (!HasFailedFsync)
            Report.Fail($"{Scheduler.Current.Process.Name} {deed}.");
    }

    [UnsafeAccessor(UnsafeAccessorKind.Field, Name = "_files")]
    private static extern ref IFileSystem FilesOf(VersionSet versions);

    [UnsafeAccessor(UnsafeAccessorKind.Field, Name = "_directory")]
    private static extern ref string DirectoryOf(VersionSet versions);

    [UnsafeAccessor(UnsafeAccessorKind.Field, Name = "<path>P")]
    private static extern ref string PathOf(RunFile file);

    [UnsafeAccessor(UnsafeAccessorKind.Field, Name = "_file")]
    private static extern ref IFile FileOf(ManifestWriter writer);

    [UnsafeAccessor(UnsafeAccessorKind.Field, Name = "_store")]
    private static extern ref LogSegmentStore StoreOf(LogWriter writer);

    [UnsafeAccessor(UnsafeAccessorKind.Field, Name = "_current")]
    private static extern ref LogSegment SegmentOf(LogWriter writer);
}
